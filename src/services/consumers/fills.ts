/**
 * Reads a consumer's next messages from the leader's message store, and builds the Raft commands that add
 * them to the consumer's delivery queue.
 */

import { limits } from "../../base/limits/limits.ts";
import type { FillCommand, FillLanesCommand, JobSource, LaneFill } from "../../state-machine/command.ts";
import {
  type Consumer,
  type ConsumerJob,
  deadTopicOf,
  sessionNumberOf,
} from "../../state-machine/consumers/consumer-view.ts";
import { originalOf } from "../../state-machine/dead-letters/letter-format.ts";
import { bodyBytes, type StoredMessage } from "../../state-machine/message.ts";
import type { TopicSelection } from "../../store/message-store.ts";
import { filterSetOf } from "../../topics/filter-set.ts";
import { hasExpired, readPage } from "../queues/reading.ts";
import type { ConsumerParts } from "./parts.ts";

/**
 * Limits on one refill of a consumer's delivery queue from the message store. A refill covers at most
 * `LANES_MAX` topics, and makes at most `PAGES_MAX` store reads.
 */
const LANES_MAX = 256;
const PAGES_MAX = 16;

/**
 * Reads the consumer's next page of stored messages, and returns the command that queues them for delivery,
 * or `null` if none are needed. With `isRedrive`, it reads the dead letters that were sent back for another
 * try instead.
 */
export async function readFill(
  parts: ConsumerParts,
  consumer: Consumer,
  isRedrive: boolean,
): Promise<FillCommand | null> {
  const { number, revision, wanted, settings, bookmarks, nextNumber } = consumer;
  const range = isRedrive ? consumer.redrive : consumer.backlog;
  if (wanted === 0 || range === null) return null;
  const filters = filterSetOf(isRedrive ? [deadTopicOf(consumer.name)] : settings.filters);
  const skips = !isRedrive && bookmarks.size > 0;
  // Retention does not keep the withheld topics like the others, so their removal is no loss for this read.
  const readable = consumer.permissions.readable(settings.filters);
  const kept = isRedrive || !consumer.withholds ? filters : filterSetOf(readable.filters, readable.except);
  // A new permission makes the read outdated, just as the end of a bookmark does.
  const mayOutdate = skips || (!isRedrive && consumer.withholds && settings.user !== "");
  const { messages, next } = await readPage(parts, {
    ...range,
    topics: skips ? without(parts.selection(filters), bookmarks) : parts.selection(filters),
    messagesMax: Math.min(wanted, limits.catchUpPageMessagesMax),
    bytesMax: limits.fillBytesMax,
  });
  // Do not move the read position of a consumer that lacks read permission. All messages just read would be
  // filtered out and skipped for good, but they must be delivered once permission is granted.
  if (consumer.isUnauthorized) return null;
  return {
    kind: "fill",
    consumer: number,
    revision,
    isRedrive,
    after: range.after,
    through: Math.min(next, range.through),
    // A redrive ignores the holes that discarded letters have left, as the backlog of a session does.
    trimmedThrough: parts.broker.messages.trimmedThrough(kept, range.after, next, isRedrive),
    jobs: messages.flatMap((message) => jobOf(parts, consumer, message, isRedrive) ?? []),
    ...(mayOutdate && { asOf: nextNumber }),
  };
}

interface LaneRead {
  readonly bookmark: ConsumerJob;
  /** The position up to which this topic's messages have been read from the message store, inclusive. */
  through: number;
  readonly jobs: JobSource[];
}

/**
 * Refills the consumer's delivery queue for the topics that have few messages left in it. Reads their next
 * messages from the store, several topics at a time. Returns the command that queues those messages, or
 * `null` if there is nothing to submit.
 */
export async function readLanes(parts: ConsumerParts, consumer: Consumer): Promise<FillLanesCommand | null> {
  const { number, revision, laneMax, cursor } = consumer;
  const readings: LaneRead[] = [];
  for (const bookmark of consumer.hungry)
    if (readings.push({ bookmark, through: bookmark.position - 1, jobs: [] }) === LANES_MAX) break;
  let rest = readings;
  for (let pages = 0; pages < PAGES_MAX && rest.length > 0; pages += 1) {
    const byTopic = new Map(rest.map((reading) => [reading.bookmark.topicId, reading]));
    const { messages, next } = await readPage(parts, {
      topics: { ids: [...byTopic.keys()] },
      after: Math.min(...rest.map(({ through }) => through)),
      through: cursor,
      messagesMax: Math.min(laneMax * rest.length, limits.catchUpPageMessagesMax),
      bytesMax: limits.fillBytesMax,
    });
    for (const message of messages) {
      const reading = byTopic.get(message.topic.id);
      if (reading === undefined || message.position <= reading.through || reading.jobs.length === laneMax)
        continue;
      const job = jobOf(parts, consumer, message, false);
      if (job !== null) reading.jobs.push(job);
      reading.through = message.position;
    }
    rest = rest.filter(({ jobs }) => jobs.length < laneMax);
    for (const reading of rest) reading.through = Math.max(reading.through, Math.min(next, cursor));
    rest = rest.filter(({ through }) => through < cursor);
  }
  const read = readings.filter(({ bookmark, through }) => through >= bookmark.position);
  if (read.length === 0 || consumer.isUnauthorized) return null;
  const lanes = read.map(
    ({ bookmark, through, jobs }): LaneFill => ({ bookmark: bookmark.number, through, jobs }),
  );
  const hasLoss = read.some((reading) => isTrimmed(parts, reading));
  return { kind: "fill-lanes", consumer: number, revision, hasLoss, lanes };
}

/**
 * Returns whether retention removed messages of a topic before the consumer could read them. It checks the
 * positions from `bookmark.position` to `through`. It also returns true if the topic is gone, since a topic
 * disappears automatically only when retention has removed all its messages.
 */
function isTrimmed({ machine, broker }: ConsumerParts, { bookmark, through }: LaneRead): boolean {
  const topic = machine().topics.byId(bookmark.topicId);
  const after = bookmark.position - 1;
  return (
    topic === undefined || broker.messages.trimmedThrough(filterSetOf([topic.name]), after, through) > after
  );
}

/**
 * Returns the selection `topics` without the topic ids in `excluded`. Excluding them before a read is faster
 * than filtering its result, because the store can skip their messages by using its index.
 */
function without(topics: TopicSelection, excluded: ReadonlyMap<number, unknown>): TopicSelection {
  if ("ids" in topics) return { ids: topics.ids.filter((id) => !excluded.has(id)) };
  return { accepts: (id) => !excluded.has(id) && topics.accepts(id) };
}

function jobOf(
  parts: ConsumerParts,
  consumer: Consumer,
  message: StoredMessage,
  isRedrive: boolean,
): JobSource | null {
  const { position, topic } = message;
  const job = { position, topicId: topic.id, lane: topic.id, bytes: bodyBytes(message) };
  // Every redriven dead letter gets a job. If it cannot be delivered, the job makes it a dead letter again.
  if (isRedrive) {
    const { name } = originalOf(message, parts.broker.state.calendar).message.topic;
    return { ...job, lane: (parts.machine().topics.byName(name) ?? topic).id };
  }
  if (hasExpired(parts, message) || !consumer.queues(topic.name)) return null;
  return message.sessionNumber === sessionNumberOf(consumer) ? null : job;
}
