/** A will is published once, on time, and after its connection's messages. DISCONNECT discards it. */
import type { History } from "../history.ts";
import { isInOutage, PROMPT_MS, seconds, type Violation } from "./check.ts";
import { grouped, isReadLate, type Queue } from "./queues.ts";

/** Returns when the server could know that the connection had ended, or infinity if it could not. */
function dueMs({ program }: History, { connection, fullAtMs }: Queue): number {
  const { left, ending, lastSentMs, device, opened } = connection;
  const knownMs = ending?.ms ?? Number.POSITIVE_INFINITY;
  if (left === undefined || opened === undefined || Number.isFinite(fullAtMs)) return knownMs;
  if (left.how !== "silence") return Math.min(knownMs, Math.max(left.ms, opened.ms));
  if (device.keepAliveSeconds === 0) return knownMs;
  // The keep-alive timeout starts again after the cluster's backpressure.
  const allowedMs = 1_500 * device.keepAliveSeconds;
  const timeoutMs = program.stalls.reduce(
    (ms, stall) => (stall.fromMs < ms + PROMPT_MS ? Math.max(ms, stall.toMs + allowedMs) : ms),
    Math.max(lastSentMs, opened.ms) + allowedMs,
  );
  return Math.min(knownMs, timeoutMs);
}

function* checkWill(history: History, queue: Queue, sameClient: readonly Queue[]): Iterable<Violation> {
  const { name, device, wills, node, closed, disconnectRead, opened } = queue.connection;
  const [will] = wills;
  if (device.will === "none" || opened === undefined || closed === undefined) return;
  if (wills.length > 1) yield { rule: "wills: a will is published twice", detail: name };
  if (will === undefined) {
    // A node that shuts down while the cluster is stalled leaves its wills to the leader, which the model lacks.
    const isCutShort =
      closed.step > (history.shutdown?.step ?? 0) ||
      history.workingMs(closed.ms, history.shutdown?.ms ?? 0) < PROMPT_MS;
    if (!disconnectRead && !(isCutShort && history.program.stalls.length > 0))
      yield { rule: "wills: a will is missing", detail: name };
    return;
  }
  // A takeover on another node publishes the will without waiting for this node.
  const isTakenElsewhere = sameClient.some(
    ({ connection }) =>
      connection.node !== node &&
      connection.begun.step < will.step &&
      (connection.closed?.step ?? will.step) >= will.step,
  );
  // In an outage, the command that discards the will can fail, and a takeover can come before it is retried.
  const isDiscarded =
    disconnectRead &&
    !isReadLate(sameClient, queue.connection, disconnectRead) &&
    !isInOutage(history, closed.ms, will.ms);
  if (isDiscarded && !isTakenElsewhere)
    yield { rule: "wills: a will is published after DISCONNECT", detail: name };
  const lateMs = history.workingMs(Math.min(will.ms, dueMs(history, queue)), will.ms);
  if (lateMs > 2 * PROMPT_MS)
    yield { rule: "wills: a will is late", detail: `${name}, by ${seconds(lateMs)}` };
  const after = queue.entries.find(
    ({ publish, read }) =>
      (publish.position ?? 0) > will.position &&
      (device.will === "same topic" || !(isTakenElsewhere || isReadLate(sameClient, queue.connection, read))),
  );
  if (after !== undefined)
    yield { rule: "wills: a message follows the will", detail: `${name} #${after.publish.message.number}` };
}

export function* checkWills(history: History, queues: readonly Queue[]): Iterable<Violation> {
  for (const sameClient of grouped(queues, ({ clientId }) => clientId))
    for (const queue of sameClient) yield* checkWill(history, queue, sameClient);
}
