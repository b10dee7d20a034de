/** Rule 1: a limit only delays a connection's publishes, in order. Its other packets are still noticed. */
import type { History } from "../history.ts";
import { isInOutage, PROMPT_MS, seconds, type Violation } from "./check.ts";
import { byAccount, largestCostMs, QUEUE_BYTES_MAX, type Queue } from "./queues.ts";

/** A full queue that takes less than this, or than the keep-alive, pauses the socket and drops nothing. */
const PAUSE_MS = 60_000;
/** The codes with which the server may close a connection that has done nothing wrong. */
const ORDINARY_ENDS = /^(disconnected|connection_lost|taken_over|session_displaced|kicked|shutting_down)$/;

function* checkOrder({ connection, entries }: Queue): Iterable<Violation> {
  let step = 0;
  for (const { publish } of entries) {
    if (publish.submitted === undefined) continue;
    if (publish.submitted.step < step)
      yield { rule: "1: publishes are reordered", detail: `${connection.name} #${publish.message.number}` };
    step = publish.submitted.step;
  }
}

function* checkOverflow({ connection, entries }: Queue): Iterable<Violation> {
  const { keepAliveSeconds } = connection.device;
  for (const { publish, fate, aheadBytes, aheadMs } of entries) {
    const isTooLong = keepAliveSeconds > 0 && aheadMs > Math.max(PAUSE_MS, 1_000 * keepAliveSeconds) - 1;
    const detail = `${connection.name} #${publish.message.number}, behind ${aheadBytes} bytes or ${seconds(aheadMs)}`;
    if (fate === "overflowed" && (publish.message.qos > 0 || aheadBytes <= QUEUE_BYTES_MAX || !isTooLong))
      yield { rule: "1: a publish is dropped on arrival", detail };
    if (aheadBytes > 2 * QUEUE_BYTES_MAX + publish.bodyBytes)
      yield { rule: "1: a queue grows without bound", detail };
  }
}

function* checkAnswers(history: History, { connection, fullAtMs }: Queue): Iterable<Violation> {
  const { name, requests, ending, closed, left, lastSentMs, device } = connection;
  for (const { kind, sent, answered } of requests) {
    if (kind !== "PINGREQ" && kind !== "PUBREC") continue;
    const untilMs = Math.min(fullAtMs, (answered ?? ending ?? closed ?? sent).ms);
    if (history.workingMs(sent.ms, untilMs) > PROMPT_MS)
      yield {
        rule: "1: a packet waits behind publishes",
        detail: `${name}'s ${kind} at ${seconds(sent.ms)}`,
      };
  }
  if (closed === undefined || connection.opened === undefined || ORDINARY_ENDS.test(closed.code)) return;
  const isSilent = left !== undefined && closed.ms - lastSentMs >= 1_500 * device.keepAliveSeconds;
  if (closed.code === "keep_alive_timeout" ? !isSilent : !isInOutage(history, connection.begun.ms, closed.ms))
    yield { rule: "1: a client is disconnected", detail: `${name} with ${closed.code}` };
}

/** The connections of a user take turns, at no less than half the rate. */
function* checkProgress(history: History, account: readonly Queue[]): Iterable<Violation> {
  const devices = new Set(account.map(({ connection }) => connection.device)).size;
  const turnMs = 2 * (devices + 1) * largestCostMs(account) + PROMPT_MS;
  for (const { connection, entries } of account) {
    for (const { publish, first, left, end } of entries) {
      const waitedMs = history.workingMs(first.ms, (end ?? left).ms);
      if (waitedMs > turnMs && !connection.hasTimedOut) {
        const detail = `${connection.name} #${publish.message.number} is first for ${seconds(waitedMs)}`;
        yield { rule: "1: a publish does not get its turn", detail };
      }
    }
  }
}

export function* checkDelay(history: History, queues: readonly Queue[]): Iterable<Violation> {
  for (const queue of queues) {
    yield* checkOrder(queue);
    yield* checkOverflow(queue);
    yield* checkAnswers(history, queue);
  }
  for (const account of byAccount(queues)) yield* checkProgress(history, account);
}
