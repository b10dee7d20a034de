/**
 * Measures writes by what they cost a node. The unit is the work for one byte of payload, and the other weights
 * follow from the CPU time for large messages, for batches of tiny ones, and for single small ones.
 */
import type { Command } from "../../state-machine/command.ts";

const MESSAGE_WORK = 200;
const COMMAND_WORK = 300;

/** Returns the work of one command with this size and number of messages. */
export function workOf(bytes: number, messages = 1): number {
  return COMMAND_WORK + MESSAGE_WORK * messages + bytes;
}

export function messagesIn(command: Command): number {
  if (command.kind === "publish" || command.kind === "delay") return command.messages.length;
  return command.kind === "transaction" ? command.writes.length : 0;
}
