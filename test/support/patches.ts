/** Builds a large retained JSON document and a small merge patch for it. The patch makes the node store the whole document again. */
import {
  immediateWrite,
  type PublishCommand,
  type TransactionCommand,
} from "../../src/state-machine/command.ts";
import { publishOf } from "../unit/commands/arbitrary-command.ts";

function retained(topic: string, json: object): PublishCommand {
  const command = publishOf(topic, JSON.stringify(json));
  return { ...command, messages: command.messages.map((message) => ({ ...message, retain: true })) };
}

export function documentOf(topic: string, bytes: number): PublishCommand {
  return retained(topic, { text: "x".repeat(bytes) });
}

export function patchOf(topic: string): TransactionCommand {
  const writes = [immediateWrite(retained(topic, { n: 1 }), null, 1024 * 1024)];
  return { kind: "transaction", conditions: [], writes, done: [], idempotency: null, clientId: "" };
}
