/** Reads the messages of jobs, and pages of a backlog, from this node's store. */
import { JangadaError, PAUSED } from "../../base/errors.js";
import { limits } from "../../base/limits/limits.js";
import type { Consumer } from "../../state-machine/consumers/consumer-view.js";
import type { Lease, StoredMessage } from "../../state-machine/effects.js";
import type { ReadPage, ReadQuery } from "../../store/message-store.js";
import { type Original, originalOf } from "./dead-letter.js";
import type { ConsumerParts } from "./parts.js";

type JobLocation = Pick<Lease, "topicId" | "position" | "isRedriven">;

/**
 * Reads a page of messages from the store. Rejects with `not_ready` unless the store was complete for the
 * whole read, so the caller can be sure that a missing message has been deleted.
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

/** Reads the messages of `jobs` and returns them keyed by position. Deleted messages are omitted. */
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
    // Limit the next read to twice the number of wanted messages that this one found. Messages being retried
    // may be far apart in the store, and each would otherwise cost a large read.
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

/**
 * Decides what to do with a leased job after its message has been read. Returns the message to deliver, an
 * outcome with which the node itself acknowledges the job, or `null` if the lease has ended. The consumer's
 * filters and permissions are checked again, because they may have changed since the job was added.
 */
export function evaluateLease(
  parts: ConsumerParts,
  consumer: Consumer,
  lease: Lease,
  message: StoredMessage | undefined,
): Original | "release" | "skip" | "lost" | null {
  const job = consumer.job(lease.number);
  if (job?.state !== "leased" || job.lease !== lease.lease) return null;
  if (consumer.isUnauthorized || consumer.isPaused) return "release";
  if (message === undefined) return "lost";
  const original = originalAt(parts, lease, message);
  return hasExpired(parts, original.message) || !consumer.reads(original.message.topic.name)
    ? "skip"
    : original;
}
