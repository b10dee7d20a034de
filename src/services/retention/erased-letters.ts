/**
 * Counts the dead letters whose payloads a deletion of topics erases. Only a letter itself says from which topic it
 * came, so each is read once. After that, a count reads only where letters of the deleted topics lie.
 */

import { LRUCache } from "lru-cache";
import { systemScheduler } from "../../../common/scheduler.ts";
import { ANY_SUFFIX } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker, TopicView } from "../../replica/broker.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { readMessageProperties } from "../../state-machine/message-properties.ts";
import { losesPayload, originsOfLetter } from "../../store/erased-dead-letters.ts";

interface Broker {
  readonly head: number;
  readonly messages: Pick<NodeBroker["messages"], "history">;
}

type DeadTopic = Pick<TopicView, "id" | "name" | "messages" | "newestPosition">;

/** A range of stream positions, from `after` (exclusive) to `through` (inclusive). */
interface Range {
  readonly after: number;
  readonly through: number;
}

/** Where the letters of one dead-letter topic came from. Stored letters never get another origin. */
interface Origins {
  /** The position up to which the letters have been read. */
  through: number;
  /** For each original topic, a range that includes all its letters. */
  readonly ranges: Map<string, Range>;
  /** The estimated memory use. */
  bytes: number;
}

const READ_PER_STEP = 1_000;
const CACHED_BYTES_MAX = 8 * 2 ** 20;
/** The memory that an entry of a map takes, apart from its name. */
const ENTRY_BYTES = 128;
const NAMES_PER_CHECK = 256;

/** The origins that each node knows, by the id of the dead-letter topic. */
const KNOWN = new WeakMap<Broker["messages"], LRUCache<number, Origins>>();

/** `pattern` is the name under which the deletion erases dead letters. See `DeletedNames`. */
export async function countErasedLetters(
  broker: Broker,
  deadTopics: readonly DeadTopic[],
  pattern: string,
): Promise<number> {
  const known =
    KNOWN.get(broker.messages) ??
    new LRUCache<number, Origins>({ maxSize: CACHED_BYTES_MAX, sizeCalculation: ({ bytes }) => bytes });
  KNOWN.set(broker.messages, known);
  const deleted = new Map([[pattern, broker.head]]);
  const prefix = pattern.endsWith(ANY_SUFFIX) ? pattern.slice(0, -ANY_SUFFIX.length) : null;
  const isDeleted = (name: string): boolean => (prefix === null ? name === pattern : name.startsWith(prefix));
  let count = 0;
  for (const topic of deadTopics.filter(({ messages }) => messages > 0)) {
    // Take the entry out while it changes, so that a concurrent count or a failed read cannot leave it incomplete.
    const origins = known.get(topic.id) ?? { through: 0, ranges: new Map(), bytes: ENTRY_BYTES };
    known.delete(topic.id);
    const unread = { after: origins.through, through: topic.newestPosition };
    for (const range of [await rangeOf(origins, isDeleted), unread])
      await readLetters(broker, topic, range, (letter) => {
        const names = [...originsOfLetter(readMessageProperties(letter.properties).userProperties)];
        for (const [name] of names) note(origins, name, letter.position);
        if (names.some(([name]) => isDeleted(name)) && losesPayload(letter, deleted)) count += 1;
      });
    origins.through = Math.max(origins.through, unread.through);
    known.set(topic.id, origins);
  }
  return count;
}

function note(origins: Origins, name: string, position: number): void {
  // An entry that has outgrown the cache is not stored, so it need not be complete.
  if (origins.bytes > CACHED_BYTES_MAX) return;
  const range = origins.ranges.get(name);
  if (range === undefined) origins.bytes += ENTRY_BYTES + 2 * name.length;
  if (position > (range?.through ?? 0))
    origins.ranges.set(name, { after: range?.after ?? position - 1, through: position });
}

/** Returns a range that includes all known letters from the topics that `isDeleted` selects. */
async function rangeOf({ ranges }: Origins, isDeleted: (name: string) => boolean): Promise<Range> {
  const all = { after: Number.POSITIVE_INFINITY, through: 0 };
  const include = ([name, { after, through }]: [string, Range]): void => {
    if (!isDeleted(name)) return;
    all.after = Math.min(all.after, after);
    all.through = Math.max(all.through, through);
  };
  await systemScheduler.each(ranges, include, NAMES_PER_CHECK);
  return all;
}

async function readLetters(
  broker: Broker,
  topic: DeadTopic,
  range: Range,
  visit: (letter: StoredMessage) => void,
): Promise<void> {
  for (let { after } = range; after < range.through;) {
    const page = await broker.messages.history(topic, after, READ_PER_STEP, range.through);
    await systemScheduler.each(page.messages, visit);
    after = page.next;
  }
}
