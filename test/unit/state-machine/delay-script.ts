/** Delayed publishes in short. */
import type { DelayCommand, OutgoingMessage } from "../../../src/commands/command.js";
import { publishOf } from "../commands/arbitrary-command.js";

/** Due in a second, with its key as its payload, unless `changes` and `message` say otherwise. */
export function delayOf(
  topic: string,
  key: string,
  changes: Partial<DelayCommand> = {},
  message: Partial<OutgoingMessage> = {},
): DelayCommand {
  const delay = { key, delayMs: 1_000, atMs: 0, expirySeconds: null, clientId: "" };
  return { ...publishOf(topic, key, {}, message), kind: "delay", ...delay, ...changes };
}
