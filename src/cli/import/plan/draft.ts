/**
 * Collects the results of planning an import: the node's settings, and remarks that do not belong to any line
 * of mosquitto.conf.
 */
import { ConfigError } from "../../../base/errors.ts";
import type { ConfLine, Verdict, VerdictKind } from "../conf/line.ts";
import { UnusableFile } from "../conf/paths.ts";

export type SettingValue = string | number | boolean;

export class Draft {
  readonly settings = new Map<string, SettingValue>();
  readonly remarks: Verdict[] = [];

  /**
   * Stores an imported Jangada setting. `line` is the mosquitto.conf line that it comes from, which the
   * import report then shows as "carried over".
   */
  set(name: string, value: SettingValue, line?: ConfLine): void {
    this.settings.set(name, value);
    line?.addVerdict("carried", `${name}: ${value}`);
  }

  /**
   * Adds an entry to the report of a mosquitto import: an outcome such as "dropped" (`kind`), and its
   * explanation (`detail`). The entry is listed under `line` of mosquitto.conf. If `line` is undefined, it
   * becomes a general remark.
   */
  addVerdict(line: ConfLine | undefined, kind: VerdictKind, detail: string): void {
    if (line !== undefined) line.addVerdict(kind, detail);
    else if (!this.remarks.some((one) => one.detail === detail)) this.remarks.push({ kind, detail });
  }
}

/**
 * Calls `read` to load the file that `line` names. If the file is unusable, marks the line as failed and
 * returns `undefined`.
 */
export function fileOfLine<Result>(line: ConfLine, read: () => Result): Result | undefined {
  try {
    return read();
  } catch (error) {
    if (!(error instanceof UnusableFile || error instanceof ConfigError)) throw error;
    line.addVerdict("failed", error.message);
    return undefined;
  }
}
