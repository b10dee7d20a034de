/** What the steps of an import against a node share. */

import type { Consumers } from "../../../../clients/js/src/consumers.js";
import { note, oneLine, print } from "../../base/output.js";
import { clientOf } from "../../remote/api.js";

const NAMED_MAX = 5;

/** The first few of many names, for a message. */
export function some(names: readonly string[]): string {
  const shown = names.slice(0, NAMED_MAX).map((name) => JSON.stringify(name.slice(0, 200)));
  return shown.join(", ") + (names.length > NAMED_MAX ? ` and ${names.length - NAMED_MAX} more` : "");
}

export class Run {
  readonly base: URL;
  readonly consumers: Consumers;
  readonly isDry: boolean;
  /** mosquitto's passwords, bridges and retained messages replace those that the node has. */
  readonly replaces: boolean;
  hasChanged = false;
  /** Something was refused, and the rest was imported. */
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
