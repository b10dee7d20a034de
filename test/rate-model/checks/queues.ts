/** Works out from a history how each connection's queue developed. All checks build on this. */
import type { ConnectionRecord, History, Moment, Publish } from "../history.ts";

/** The size of a full queue, and what each publish adds to it besides its body. */
export const QUEUE_BYTES_MAX = 1024 * 1024;
const OVERHEAD_BYTES = 128;
const RATE_LIMITED = 0x97;
const NEVER: Moment = { ms: Number.POSITIVE_INFINITY, step: Number.POSITIVE_INFINITY };

/**
 * How a publish left its queue:
 *
 * - "submitted": it went to the cluster.
 * - "refused": it got `rate_limited`.
 * - "recognised": it was acknowledged as the resend of an earlier publish.
 * - "overflowed": it was dropped on arrival.
 * - "unanswered": it is left for the client to resend, because the cluster failed an earlier command.
 * - "dropped": it was still queued when the connection closed.
 */
type Fate = "submitted" | "refused" | "recognised" | "overflowed" | "unanswered" | "dropped";

export interface Entry {
  readonly publish: Publish;
  readonly fate: Fate;
  readonly read: Moment;
  /** When it reached the head of the queue. */
  readonly first: Moment;
  readonly left: Moment;
  /** When its connection began to end, if it was still queued then. */
  readonly end: Moment | undefined;
  /** The size and the cost of the queue that it found on arrival. */
  readonly aheadBytes: number;
  readonly aheadMs: number;
}

export interface Queue {
  readonly connection: ConnectionRecord;
  readonly entries: readonly Entry[];
  /** When it first became full, after which the server may stop reading. */
  readonly fullAtMs: number;
}

function later(one: Moment, other: Moment): Moment {
  return one.step > other.step ? one : other;
}

/** Returns whether an earlier publish of the same message was submitted, so that the server may recognise this one. */
function isRepeat(publish: Publish): boolean {
  return (
    publish.isDup &&
    publish.message.publishes.some((other) => other !== publish && other.submitted !== undefined)
  );
}

function queueOf(connection: ConnectionRecord): Queue {
  const { ending = NEVER, closed = NEVER, publishes, device } = connection;
  const ends = [...connection.flushes, ending].sort((one, other) => one.step - other.step);
  const refusals = [...connection.refusals];
  const entries: Entry[] = [];
  // A refusal whose acknowledgement was never written belongs to the first publish that can be refused.
  let unwritten =
    refusals.length - publishes.filter(({ acknowledged }) => acknowledged?.reason === RATE_LIMITED).length;
  let previous: Moment = connection.begun;
  let [oldest, aheadBytes, aheadMs, fullAtMs] = [0, 0, 0, NEVER.ms];
  for (const publish of publishes) {
    const { read, submitted, acknowledged, message } = publish;
    if (read === undefined) break;
    for (let entry = entries[oldest]; entry && entry.left.step < read.step; entry = entries[++oldest]) {
      if (entry.fate === "overflowed") continue;
      aheadBytes -= entry.publish.bodyBytes + OVERHEAD_BYTES;
      aheadMs -= entry.publish.costMs;
    }
    const first = later(read, previous);
    const mayBeRefused = device.level === 5 && message.qos > 0 && acknowledged === undefined;
    let fate: Fate = connection.hasTimedOut && message.qos > 0 ? "unanswered" : "dropped";
    const end = ends.find(({ step }) => step > read.step) ?? closed;
    let left = later({ ms: end.ms, step: end.step + 0.5 }, first);
    if (submitted !== undefined) [fate, left] = ["submitted", submitted];
    else if (publish.isDroppedOnArrival) [fate, left] = ["overflowed", read];
    else if (acknowledged?.reason === RATE_LIMITED || (mayBeRefused && !isRepeat(publish) && unwritten-- > 0))
      [fate, left] = ["refused", refusals.shift() ?? first];
    else if (acknowledged !== undefined || isRepeat(publish)) [fate, left] = ["recognised", first];
    else if (fate === "unanswered") left = first;

    entries.push({
      publish,
      fate,
      read,
      first,
      left,
      end: left.step > end.step ? end : undefined,
      aheadBytes,
      aheadMs,
    });
    if (fate === "overflowed") continue;
    previous = later(previous, left);
    aheadBytes += publish.bodyBytes + OVERHEAD_BYTES;
    aheadMs += publish.costMs;
    if (aheadBytes > QUEUE_BYTES_MAX) fullAtMs = Math.min(fullAtMs, read.ms);
  }
  return { connection, entries, fullAtMs };
}

export function queuesOf(history: History): Queue[] {
  return [...history.connections.values()].map(queueOf);
}

/**
 * Returns whether a packet was still unread when its client connected again. That happens with or without a rate limit,
 * under backpressure or before CONNACK. The packet was never queued, and may reach the cluster after the takeover.
 */
export function isReadLate(
  sameClient: readonly Queue[],
  { begun }: ConnectionRecord,
  read: Moment | undefined,
): boolean {
  return sameClient.some(
    ({ connection: next }) => begun.step < next.begun.step && next.begun.step < (read?.step ?? 0),
  );
}

/** Groups queues by a property of their connections. */
export function grouped(
  queues: readonly Queue[],
  keyOf: (connection: ConnectionRecord) => string,
): Queue[][] {
  const groups = new Map<string, Queue[]>();
  for (const queue of queues) {
    const key = keyOf(queue.connection);
    if (groups.get(key)?.push(queue) === undefined) groups.set(key, [queue]);
  }
  return [...groups.values()];
}

/** Groups the queues that share a rate limit, which are those of one user on one node. */
export function byAccount(queues: readonly Queue[]): Queue[][] {
  return grouped(queues, ({ device, node }) => `${device.user.name} ${node}`);
}

/** Returns the cost of the publishes that were still queued at `end`, or at any end if it is omitted. */
export function endingCostMs({ entries }: Queue, end?: Moment): number {
  return entries.reduce(
    (sum, entry) => sum + (entry.end && entry.end === (end ?? entry.end) ? entry.publish.costMs : 0),
    0,
  );
}

/** Returns the cost of the most expensive publish in the queues. */
export function largestCostMs(queues: readonly Queue[]): number {
  return queues.reduce(
    (most, { entries }) => entries.reduce((ms, { publish }) => Math.max(ms, publish.costMs), most),
    0,
  );
}

/** Returns the publish that was at the head of a queue at some step. */
export function headAt({ entries, connection }: Queue, step: number): Entry | undefined {
  if (connection.begun.step > step || (connection.closed ?? NEVER).step < step) return undefined;
  return entries.find(({ read, left }) => read.step < step && left.step > step);
}
