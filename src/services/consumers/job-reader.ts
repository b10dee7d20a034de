/**
 * Loads the messages that a consumer is to receive from this node's message store, either by position or a
 * page at a time.
 */
import { JangadaError, PAUSED } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import type { Consumer } from "../../state-machine/consumers/consumer-view.js";
import type { Lease } from "../../state-machine/effects.js";
import type { StoredMessage } from "../../state-machine/message.js";
import type { ReadPage, ReadQuery } from "../../store/message-store.js";
import { type Original, originalOf } from "./dead-letter.js";
import { keptReasonOf, obstacleTo } from "./obstacles.js";
import type { ConsumerParts } from "./parts.js";

type JobLocation = Pick<Lease, "topicId" | "position" | "isRedriven">;

/**
 * Reads a page of messages from the store. Rejects with `not_ready` if this node lacks some of the cluster's
 * messages, or installs a snapshot during the read. A message that is absent from a returned page has
 * therefore really been deleted.
 */
export async function readPage(parts: ConsumerParts, query: ReadQuery): Promise<ReadPage> {
  const { store, hasMessages, machine } = parts;
  const before = machine();
  if (!hasMessages() || store.lastPosition < query.through) throw new JangadaError("not_ready", PAUSED);
  if ("ids" in query.topics && query.topics.ids.length === 0)
    return { messages: [], next: query.through, trimmedThrough: 0 };
  const page = store.readRecent(query) ?? (await store.read(query));
  if (!hasMessages() || machine() !== before) throw new JangadaError("not_ready");
  return page;
}

/**
 * Loads the stored messages for `jobs`, which are entries of a consumer's delivery queue. Returns them keyed
 * by sequence number, without those that have been deleted.
 */
export async function readJobs(
  parts: ConsumerParts,
  jobs: readonly JobLocation[],
): Promise<ReadonlyMap<number, StoredMessage>> {
  const found = new Map<number, StoredMessage>();
  const wanted = new Set(jobs.map(({ position }) => position));
  let rest = [...jobs].sort((a, b) => a.position - b.position);
  let messagesMax = rest.length;
  for (let first = rest[0]; first !== undefined; first = rest[0]) {
    const { messages, next } = await readPage(parts, {
      topics: { ids: [...new Set(rest.map(({ topicId }) => topicId))] },
      after: first.position - 1,
      through: rest.at(-1)?.position ?? first.position,
      messagesMax,
      bytesMax: limits.pullBytesMax,
    });
    const foundBefore = found.size;
    for (const message of messages) if (wanted.has(message.position)) found.set(message.position, message);
    rest = rest.filter(({ position }) => position > next);
    // Adapt the size of the next read: twice as many messages as were useful in this one. If the wanted
    // messages are far apart in the store, as retries often are, large reads would mostly load unwanted ones.
    messagesMax = Math.max(1, 2 * (found.size - foundBefore));
  }
  return found;
}

export function originalAt({ broker }: ConsumerParts, job: JobLocation, message: StoredMessage): Original {
  return job.isRedriven
    ? originalOf(message, broker.state.calendar)
    : { message, id: broker.eventId(message.position) };
}

export function hasExpired({ clock }: ConsumerParts, { expiresAtMs }: StoredMessage): boolean {
  return expiresAtMs !== 0 && expiresAtMs <= clock.nowMs();
}

/** How a lease ends without a delivery. `reason` is stored in the dead letter if the outcome is "dead". */
export interface Undelivered {
  readonly outcome: "release" | "skip" | "lost" | "dead";
  readonly reason: string;
}

/**
 * Checks, just before delivery, whether a consumer should still get a message. Returns the message if so,
 * `null` if `lease`, the right to deliver the message, has ended, and otherwise one of these outcomes:
 *
 * - "release" if the consumer is paused or has lost its permission.
 * - "lost" if the message is no longer stored.
 * - "skip" if the message has expired, or the consumer no longer reads its topic.
 * - "dead" instead of "skip" for a redriven dead letter, because a redrive must not discard it.
 */
export function evaluateLease(
  parts: ConsumerParts,
  consumer: Consumer,
  lease: Lease,
  message: StoredMessage | undefined,
): Original | Undelivered | null {
  const job = consumer.job(lease.number);
  if (job?.state !== "leased" || job.lease !== lease.lease) return null;
  if (consumer.isUnauthorized || consumer.isPaused) return { outcome: "release", reason: "" };
  if (message === undefined) return { outcome: "lost", reason: "" };
  const original = originalAt(parts, lease, message);
  const obstacle = obstacleTo(consumer, original.message, lease.isRedriven, parts.clock.nowMs());
  if (obstacle === null) return original;
  return lease.isRedriven
    ? { outcome: "dead", reason: keptReasonOf(message, obstacle) }
    : { outcome: "skip", reason: "" };
}
