/** What the parts of a plan fill in: the settings file, and remarks that belong to no line. */
import { ConfigError } from "../../../base/errors.js";
import type { Line, Verdict, VerdictKind } from "../conf/line.js";
import { UnusableFile } from "../conf/paths.js";

export type SettingValue = string | number | boolean;

export class Draft {
  readonly settings = new Map<string, SettingValue>();
  readonly remarks: Verdict[] = [];

  /** `line` is the one that the setting comes from. */
  set(name: string, value: SettingValue, line?: Line): void {
    this.settings.set(name, value);
    line?.say("carried", `${name}: ${value}`);
  }

  /** Without a line, the verdict is about one of mosquitto's defaults. */
  say(line: Line | undefined, kind: VerdictKind, detail: string): void {
    if (line !== undefined) line.say(kind, detail);
    else if (!this.remarks.some((one) => one.detail === detail)) this.remarks.push({ kind, detail });
  }
}

/** Reads the file that a line names. One that cannot be used fails the line. */
export function fileOfLine<Result>(line: Line, read: () => Result): Result | undefined {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof UnusableFile || error instanceof ConfigError)) throw error;
    line.say("failed", error.message);
    return undefined;
  }
}
