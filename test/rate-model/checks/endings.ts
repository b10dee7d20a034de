/**
 * Rule 3: the end of a connection loses nothing that was queued, and causes few duplicates. What the overdraft's limit
 * drops is judged in overdraft.ts.
 */
import { limits } from "../../../src/base/limits/limits.ts";
import type { ConnectionRecord, History, Publish } from "../history.ts";
import { isInOutage, PROMPT_MS, seconds, type Violation } from "./check.ts";
import { grouped, isReadLate, type Queue } from "./queues.ts";

function isStored({ position }: Publish): boolean {
  return position !== undefined;
}

/**
 * Returns whether the guarantees about order forbid storing a publish. That needs a takeover that could not wait
 * for it, because it was on another node, or because the publish was still unread.
 */
function isTooLate(
  history: History,
  { connection, message, read }: Publish,
  sameClient: readonly Queue[],
): boolean {
  const { device, node, begun } = connection;
  const successors = sameClient.filter(
    (other) =>
      other.connection !== connection &&
      other.connection.closed?.step !== undefined &&
      other.connection.closed.step > begun.step,
  );
  const isLate = isReadLate(sameClient, connection, read);
  if (successors.every((other) => other.connection.node === node) && !isLate) return false;
  return (
    device.will === "same topic" ||
    (message.qos === 2 && device.isPersistent) ||
    successors.some(({ entries }) =>
      entries.some(
        ({ publish }) => publish.submitted !== undefined && (isLate || couldNotWait(history, publish)),
      ),
    )
  );
}

/** Returns whether a publish was submitted because its connection was being closed, or the cluster had stalled. */
function couldNotWait(history: History, { connection: { flushes, closed }, submitted }: Publish): boolean {
  const ms = submitted?.ms ?? Number.NaN;
  return (
    [...flushes, closed].some((end) => end?.ms === ms) || isInOutage(history, ms - limits.handoverMsMax, ms)
  );
}

function* checkLosses(history: History, queue: Queue, sameClient: readonly Queue[]): Iterable<Violation> {
  const { connection, entries, fullAtMs } = queue;
  const { name, left, closed, ending, publishes } = connection;
  for (const { publish, fate, end } of entries) {
    const { message, acknowledged, submitted, failure } = publish;
    const detail = `${name} #${message.number} (${failure ?? fate})`;
    if (message.publishes.some(isStored)) continue;
    if (acknowledged !== undefined && acknowledged.reason < 0x80)
      yield { rule: "3: an acknowledged message is missing", detail };
    if (submitted === undefined) continue;
    const isExcused =
      failure === "session_displaced"
        ? isTooLate(history, publish, sameClient)
        : failure !== undefined && isInOutage(history, submitted.ms, submitted.ms + 10_000);
    if (!isExcused) yield { rule: `3: a ${end ? "queued" : "submitted"} publish is lost`, detail };
  }
  const isOrderly = left?.how === "disconnect" || left?.how === "close";
  const isReadToEnd = closed?.code === "disconnected" || closed?.code === "connection_lost";
  if (isOrderly && isReadToEnd && connection.opened !== undefined && entries.length < publishes.length)
    yield {
      rule: "3: publishes before an orderly close are not read",
      detail: `${name}, from #${publishes[entries.length]?.message.number}`,
    };
  if (ending !== undefined && closed !== undefined && history.workingMs(ending.ms, closed.ms) > 2 * PROMPT_MS)
    yield {
      rule: "3: the queue delays the close",
      detail: `${name}, from ${seconds(ending.ms)} to ${seconds(closed.ms)}`,
    };
  if (closed === undefined && connection.opened !== undefined)
    yield { rule: "3: a connection never closes", detail: `${name}, full at ${seconds(fullAtMs)}` };
}

function isNext(earlier: ConnectionRecord, next: ConnectionRecord): boolean {
  return (earlier.opened?.epoch ?? Number.NaN) + 1 === next.opened?.epoch;
}

function* checkDuplicates({ connection, entries }: Queue, atEnd: ReadonlySet<Publish>): Iterable<Violation> {
  if (!connection.device.isPersistent) return;
  for (const { publish } of entries) {
    const { qos, number, publishes } = publish.message;
    const copies = publishes.filter(
      (other) => other !== publish && (other.position ?? Number.NaN) < (publish.position ?? 0),
    );
    if (qos === 2 && copies.length > 0)
      yield { rule: "3: a QoS 2 message is stored twice", detail: `${connection.name} #${number}` };
    const wasStoredAtEnd = (copy: Publish): boolean => atEnd.has(copy) && isNext(copy.connection, connection);
    const copy = qos === 1 && publish.isDup ? copies.find(wasStoredAtEnd) : undefined;
    if (copy === undefined) continue;
    const rule = `3: a ${copy.isDup ? "second " : ""}resend with DUP is stored again`;
    yield { rule, detail: `${connection.name} #${number}` };
  }
}

export function* checkEndings(history: History, queues: readonly Queue[]): Iterable<Violation> {
  for (const sameClient of grouped(queues, ({ clientId }) => clientId)) {
    const atEnd = new Set(
      sameClient.flatMap(({ entries }) => entries.filter(({ end }) => end).map(({ publish }) => publish)),
    );
    for (const queue of sameClient) {
      yield* checkLosses(history, queue, sameClient);
      yield* checkDuplicates(queue, atEnd);
    }
  }
}
