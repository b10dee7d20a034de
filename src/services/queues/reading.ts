/**
 * Loads the messages of a consumer or a shared subscription from this node's message store, either by position
 * or a page at a time.
 */
import { JangadaError, PAUSED } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { isAlarmTopic } from "../../base/topic-names/topic-name.ts";
import { type Original, originalOf } from "../../state-machine/dead-letters/letter-format.ts";
import type { Lease } from "../../state-machine/effects.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { ReadPage, ReadQuery } from "../../store/message-store.ts";
import { readFirstPositions, readPositions } from "../../store/read-positions.ts";
import type { QueueParts } from "./parts.ts";

type JobLocation = Pick<Lease, "topicId" | "position" | "isRedriven">;

/**
 * Reads a page of messages from the store. Rejects with `not_ready` if this node lacks some of the cluster's
 * messages, or installs a snapshot during the read. A message that is absent from a returned page has
 * therefore really been deleted.
 */
export async function readPage(parts: QueueParts, query: ReadQuery): Promise<ReadPage> {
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
 * Loads the stored messages for `jobs`, which are entries of a delivery queue. Returns them keyed
 * by sequence number, without those that have been deleted.
 */
export async function readJobs(
  parts: QueueParts,
  jobs: readonly JobLocation[],
): Promise<ReadonlyMap<number, StoredMessage>> {
  const found = await readPositions((query) => readPage(parts, query), jobs, limits.pullBytesMax);
  // An alarm can stay raised for longer than retention keeps its message, but that is still retained.
  const retained = jobs.flatMap(({ topicId, position }) => {
    const kept = found.has(position) ? undefined : parts.machine().retained.get(topicId, parts.clock.nowMs());
    return kept?.position === position && isAlarmTopic(kept.topic.name) ? [[position, kept] as const] : [];
  });
  return retained.length === 0 ? found : new Map([...found, ...retained]);
}

/** Like `readJobs`, for jobs whose size is not known. It reads only the first of them; see `readFirstPositions`. */
export function readFirstJobs(
  parts: QueueParts,
  jobs: readonly JobLocation[],
): Promise<ReadonlyMap<number, StoredMessage | null>> {
  return readFirstPositions((query) => readPage(parts, query), jobs, limits.fillBytesMax);
}

export function originalAt({ broker }: QueueParts, job: JobLocation, message: StoredMessage): Original {
  return job.isRedriven
    ? originalOf(message, broker.state.calendar)
    : { message, id: broker.eventId(message.position) };
}

export function hasExpired({ clock }: QueueParts, { expiresAtMs }: StoredMessage): boolean {
  return expiresAtMs !== 0 && expiresAtMs <= clock.nowMs();
}
