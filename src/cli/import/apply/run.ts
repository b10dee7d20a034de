/** The state and output helpers shared by the steps that import data into a node. */

import type { Consumers } from "../../../../clients/js/src/administration/consumers.ts";
import { note, oneLine, print } from "../../base/output.ts";
import { clientOf } from "../../remote/api.ts";

const NAMED_MAX = 5;

/** Formats the first few `names` for a message, followed by "and N more" if there are others. */
export function abbreviateNames(names: readonly string[]): string {
  const shown = names.slice(0, NAMED_MAX).map((name) => JSON.stringify(name.slice(0, 200)));
  return shown.join(", ") + (names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : "");
}

export class ImportRun {
  readonly base: URL;
  readonly consumers: Consumers;
  readonly isDry: boolean;
  /**
   * Whether mosquitto's passwords, bridges and retained messages overwrite those on the node (`--replace`).
   */
  readonly replaces: boolean;
  hasChanged = false;
  /**
   * Whether the node has rejected anything imported from mosquitto, such as a bridge or a retained message.
   * The import still continues, but exits with code 1.
   */
  hasFailed = false;

  constructor(base: URL, isDry: boolean, replaces: boolean) {
    this.base = base;
    this.consumers = clientOf(base).consumers;
    this.isDry = isDry;
    this.replaces = replaces;
  }

  say(text: string): Promise<void> {
    return print(`${oneLine(text)}\n`);
  }

  did(text: string): Promise<void> {
    this.hasChanged = true;
    return this.say(text);
  }

  fail(text: string): void {
    this.hasFailed = true;
    note(oneLine(text));
  }
}
