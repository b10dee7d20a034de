/**
 * Reads a consumer's next jobs from the leader's message store, and builds the commands that add them to the
 * consumer's job table.
 */

import { limits } from "../../base/limits/limits.js";
import type { FillCommand, FillLanesCommand, JobSource, LaneFill } from "../../state-machine/command.js";
import {
  type Consumer,
  type ConsumerJob,
  deadTopicOf,
  publisherOf,
} from "../../state-machine/consumers/consumer-view.js";
import { bodyBytes, type StoredMessage } from "../../state-machine/effects.js";
import type { TopicSelection } from "../../store/message-store.js";
import { FilterSet } from "../../topics/filter-set.js";
import { originalOf } from "./dead-letter.js";
import { hasExpired, readPage } from "./job-reader.js";
import type { ConsumerParts } from "./parts.js";

/**
 * The maximum number of topics whose next messages one `fill-lanes` command queues for delivery to a
 * consumer. `PAGES_MAX` limits the store reads for building that command.
 */
const LANES_MAX = 256;
const PAGES_MAX = 16;

/**
 * Reads the next page of the consumer's backlog, or of its redriven dead letters if `isRedrive` is set.
 * Returns the command that adds the page's jobs, or `null` if there is nothing to add.
 */
export async function readFill(
  parts: ConsumerParts,
  consumer: Consumer,
  isRedrive: boolean,
): Promise<FillCommand | null> {
  const { number, revision, wanted, settings, bookmarks, nextNumber } = consumer;
  const range = isRedrive ? consumer.redrive : consumer.backlog;
  if (wanted === 0 || range === null) return null;
  const filters = filtersOf(isRedrive ? [deadTopicOf(consumer.name)] : settings.filters);
  const skips = !isRedrive && bookmarks.size > 0;
  const { messages, next } = await readPage(parts, {
    ...range,
    topics: skips ? without(parts.selection(filters), bookmarks) : parts.selection(filters),
    messagesMax: Math.min(wanted, limits.catchUpPageMessagesMax),
    bytesMax: limits.fillBytesMax,
  });
  // Do not advance an unauthorized consumer. It would skip every message, but its backlog must be preserved
  // until it is granted access.
  if (consumer.isUnauthorized) return null;
  return {
    kind: "fill",
    consumer: number,
    revision,
    isRedrive,
    after: range.after,
    through: Math.min(next, range.through),
    trimmedThrough: parts.broker.messages.trimmedThrough(filters, range.after, next),
    jobs: messages.flatMap((message) => jobOf(parts, consumer, message, isRedrive) ?? []),
    ...(skips && { asOf: nextNumber }),
  };
}

interface LaneRead {
  readonly bookmark: ConsumerJob;
  /**
   * How far this topic has been read from the message store: no message at or before this position is left to
   * read.
   */
  through: number;
  readonly jobs: JobSource[];
}

/**
 * Finds the topics that have few messages left in the consumer's delivery queue, and reads their next
 * messages from the store. Returns the command that queues them, or `null` if there is nothing to submit.
 * Topics at nearby positions share a read.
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
 * Returns whether retention has removed any of a topic's messages from position `bookmark.position` to
 * `through`. Also returns true if the topic no longer exists, because a topic expires only after retention
 * has removed all its messages.
 */
function isTrimmed({ machine, broker }: ConsumerParts, { bookmark, through }: LaneRead): boolean {
  const topic = machine().topics.byId(bookmark.topicId);
  const after = bookmark.position - 1;
  return (
    topic === undefined || broker.messages.trimmedThrough(filtersOf([topic.name]), after, through) > after
  );
}

function filtersOf(filters: readonly string[]): FilterSet {
  return new FilterSet(filters.map((filter) => ({ filter, qos: 0 })));
}

/**
 * Returns the selection `topics` without the topic ids in `excluded`. The store's topic index then lets a
 * read skip a long backlog of the excluded topics.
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
  const original = isRedrive ? originalOf(message, parts.broker.state.calendar).message : message;
  const { name } = original.topic;
  if (hasExpired(parts, original) || !consumer.reads(name)) return null;
  if (message.publisher === publisherOf(consumer)) return null;
  const lane = isRedrive ? (parts.machine().topics.byName(name) ?? topic).id : topic.id;
  return { position, topicId: topic.id, lane, bytes: bodyBytes(message) };
}
