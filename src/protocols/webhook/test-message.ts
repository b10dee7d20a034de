/** Sends a test message to a webhook's destination, without storing anything. */

import { randomUUID } from "node:crypto";
import type { Push, PushOutcome, PushSender } from "../../services/consumers/sender.ts";
import { createMessage, transientMessage } from "../../state-machine/message.ts";

const TOPIC = "jangada/test";
const TEXT = "This is a test notification from Jangada.";
/** The timeout of a test. It is below the 10 s within which clients expect a node to respond. */
const TIMEOUT_MS = 8_000;

/**
 * Sends a test message to a webhook, and returns the outcome. The payload has the fields of an alarm message,
 * so that a receiver that expects alarms can show it.
 */
export function sendTestMessage(
  sender: PushSender,
  webhook: Pick<Push, "consumer" | "destination" | "dates">,
  nowMs: number,
): Promise<PushOutcome> {
  const payload = {
    state: "test",
    text: TEXT,
    topic: TOPIC,
    value: null,
    since: webhook.dates.dateOf(nowMs),
  };
  const content = { payload: Buffer.from(JSON.stringify(payload)), contentType: "application/json" };
  const message = transientMessage(TOPIC, nowMs, createMessage(content));
  const id = `test-${randomUUID()}`;
  return new Promise((resolve) =>
    sender.send(
      { ...webhook, message, id, text: TEXT, attempt: 1, timeoutMs: TIMEOUT_MS, isTest: true },
      resolve,
    ),
  );
}
