/** Helpers that build delayed publish commands. */

import type { DelayCommand } from "../../../src/state-machine/command.ts";
import type { OutgoingMessage } from "../../../src/state-machine/message.ts";
import { publishOf } from "../commands/arbitrary-command.ts";

/** Builds a delayed publish. By default it is due in one second, and its payload is its key. */
export function delayOf(
  topic: string,
  key: string,
  changes: Partial<DelayCommand> = {},
  message: Partial<OutgoingMessage> = {},
): DelayCommand {
  const delay = { key, delayMs: 1_000, atMs: 0, expirySeconds: null, clientId: "" };
  return { ...publishOf(topic, key, {}, message), kind: "delay", ...delay, ...changes };
}

/** Builds a schedule that repeats every `everyMs`, and is first due after one period. */
export function everyOf(
  topic: string,
  key: string,
  everyMs: number,
  message: Partial<OutgoingMessage> = {},
): DelayCommand {
  return delayOf(topic, key, { delayMs: everyMs, schedule: { everyMs, startMs: everyMs } }, message);
}

export function cronOf(topic: string, key: string, cron: string, firstMs: number, startMs = 0): DelayCommand {
  return delayOf(topic, key, { delayMs: 0, atMs: firstMs, schedule: { cron, zone: "UTC", startMs } });
}
