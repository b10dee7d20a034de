/** Reads a shared subscription's next messages from the leader's store, and builds the commands that queue them. */
import { limits } from "../../base/limits/limits.ts";
import { isFinalDeadTopic } from "../../base/topic-names/topic-name.ts";
import { originalOf } from "../../state-machine/dead-letters/letter-format.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { Bookmark } from "../../state-machine/shared-subscriptions/bookmarks.ts";
import type {
  FillGroupCommand,
  FillLettersCommand,
  FoundMessage,
} from "../../state-machine/shared-subscriptions/commands.ts";
import type { SharedGroupView } from "../../state-machine/shared-subscriptions/group-view.ts";
import type { TopicSelection } from "../../store/message-store.ts";
import { filterSetOf } from "../../topics/filter-set.ts";
import type { QueueParts } from "../queues/parts.ts";
import { hasExpired, readPage } from "../queues/reading.ts";

/** The most store reads for one command. A read may find few messages that the subscription needs. */
const PAGES_MAX = 16;
/** The most topics that are read from their bookmarks at once, which bounds the work of applying the command. */
const TOPICS_MAX = 8_192;
/** A topic is read with another only if its bookmark is at most this far ahead, or its messages would be read in vain. */
const BOOKMARKS_APART_MAX = 100_000;

interface Reading {
  readonly topics: TopicSelection;
  readonly after: number;
  readonly through: number;
  readonly wanted: number;
  /** Returns whether a message is among those that the subscription has left on disk. */
  readonly isUnread: (message: StoredMessage) => boolean;
}

/** Reads on from the group's cursor. Returns `null` if the group needs no messages now. */
export async function readFromCursor(
  parts: QueueParts,
  group: SharedGroupView,
): Promise<FillGroupCommand | null> {
  const { revision, due, qos0From } = group.stored;
  if (due === null) return null;
  const { after } = due;
  const filters = filterSetOf([group.filter]);
  const { through, messages } = await read(parts, group, {
    ...due,
    topics: parts.selection(filters),
    wanted: group.queue.wanted,
    isUnread: ({ topic }) => !isFinalDeadTopic(topic.name),
  });
  const hasGap = parts.broker.messages.trimmedThrough(filters, after, through, qos0From === 0) > after;
  return {
    kind: "fill-group",
    group: group.number,
    revision,
    topics: null,
    after,
    through,
    hasGap,
    messages,
  };
}

/** Reads up to `wanted` messages from the oldest of these bookmarks. Returns `null` if there are none. */
export async function readFromBookmarks(
  parts: QueueParts,
  group: SharedGroupView,
  all: Iterable<Readonly<Bookmark>>,
  wanted: number,
): Promise<FillGroupCommand | null> {
  const { revision, qos0From } = group.stored;
  const sorted = [...all].sort((a, b) => a.position - b.position);
  const after = (sorted[0]?.position ?? 0) - 1;
  const bookmarks = sorted
    .slice(0, TOPICS_MAX)
    .filter(({ position }) => position - after <= BOOKMARKS_APART_MAX);
  if (bookmarks.length === 0) return null;
  const starts = new Map(bookmarks.map(({ topicId, position }) => [topicId, position]));
  const topics = [...starts.keys()];
  const { through, messages } = await read(parts, group, {
    topics: { ids: topics },
    after,
    through: bookmarks.reduce((highest, { last }) => Math.max(highest, last), 0),
    wanted,
    isUnread: ({ topic, position }) => position >= (starts.get(topic.id) ?? 0),
  });
  const hasGap = bookmarks.some(
    ({ topicId, position }) =>
      parts.store.trimmedThrough({ ids: [topicId] }, position - 1, through, qos0From === 0) >= position,
  );
  return { kind: "fill-group", group: group.number, revision, topics, after, through, hasGap, messages };
}

async function read(
  parts: QueueParts,
  { stored }: SharedGroupView,
  { topics, after, through, wanted, isUnread }: Reading,
): Promise<Pick<FillGroupCommand, "through" | "messages">> {
  const messagesMax = Math.min(wanted, limits.catchUpPageMessagesMax);
  const found: FoundMessage[] = [];
  let at = after;
  for (let pages = 0; pages < PAGES_MAX && at < through && 2 * found.length < messagesMax; pages += 1) {
    const { messages, next } = await readPage(parts, {
      topics,
      after: at,
      through,
      messagesMax: messagesMax - found.length,
      bytesMax: limits.fillBytesMax,
      isBacklog: at >= stored.replayThrough && stored.qos0From === 0,
    });
    for (const message of messages) {
      const { position, topic, qos } = message;
      if ((qos === 0 && !stored.includesQos0At(position)) || !isUnread(message)) continue;
      const isExpired = hasExpired(parts, message);
      found.push({ position, topicId: topic.id, qos: isExpired ? 0 : qos, isExpired });
    }
    at = Math.min(next, through);
  }
  return { through: at, messages: found };
}

/** Reads the next dead letters of a redrive of all of them. Returns `null` if the group needs none now. */
export async function readLetters(
  parts: QueueParts,
  group: SharedGroupView,
): Promise<FillLettersCommand | null> {
  const range = group.outcomes.dead?.letters.redrive;
  if (!range || !group.wantsLetters) return null;
  const { messages, next } = await readPage(parts, {
    ...range,
    topics: parts.selection(filterSetOf([group.deadTopic])),
    messagesMax: Math.min(Math.ceil(parts.machine().shares.window / 2), limits.catchUpPageMessagesMax),
    bytesMax: limits.fillBytesMax,
  });
  const letters = messages.map((letter) => ({
    position: letter.position,
    topicId: letter.topic.id,
    topic: originalOf(letter, parts.broker.state.calendar).message.topic.name,
  }));
  const { after, through } = range;
  return {
    kind: "fill-group-letters",
    group: group.number,
    after,
    through: Math.min(next, through),
    letters,
  };
}
