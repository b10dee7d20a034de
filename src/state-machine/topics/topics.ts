/**
 * The topics by name, by id, and in name order for listing. Ids are never reused, so the messages of a deleted topic cannot reappear
 * under a new topic of the same name.
 */

import { firstIndex, firstIndexFrom } from "../../../common/search.js";
import type { AlarmedTopic } from "../alarms/alarms.js";
import type { TopicRef } from "../effects.js";
import { newTopicCost, topicCost } from "../footprint.js";
import type { Holdings } from "../holdings.js";
import type { RecordBatch } from "../records/record-batch.js";
import { corrupt, numberOf, recordKey, type StateRecord } from "../records/records.js";
import type { RuledTopic } from "../retention/rule-set.js";
import type { Retention } from "./commands.js";
import { type TopicPool, topicPoolOf } from "./topic-pool.js";
import { decodeTopic, encodeTopic, type TopicRecord } from "./topic-records.js";

/** The read-only view of a topic, valid between two envelopes. */
export interface Topic extends TopicRef, RuledTopic {
  /** The same frozen object in every message and effect of this topic. */
  readonly ref: TopicRef;
  readonly createdAtMs: number;
  /** The topic's own settings, which come before a rule and the node's default. */
  readonly retention: Retention;
  /** Offset that the next message gets. */
  readonly nextOffset: number;
  /** Position of the newest message ever appended, 0 for none. */
  readonly newestPosition: number;
  /** Made or changed by name, not by a publish: it stays until it is deleted. Known of topics since behaviour 2. */
  readonly isNamed: boolean;
}

/** The mutable state of a topic. Every change must be followed by `Topics.touch`. */
export interface TopicState extends Topic, AlarmedTopic {
  retention: Retention;
  nextOffset: number;
  newestPosition: number;
  isNamed: boolean;
  /** The user that made it; see holdings.ts. */
  readonly user: string;
  /** Already listed for the next checkpoint. */
  changed: boolean;
}

export class Topics {
  readonly #byName = new Map<string, TopicState>();
  readonly #byId = new Map<number, TopicState>();
  readonly #list = new TopicList();
  readonly #counts: Record<TopicPool, number> = { topics: 0, systemTopics: 0 };
  #nextId = 1;
  #memoryBytes = 0;
  readonly #changed: TopicState[] = [];
  readonly #deleted: number[] = [];
  readonly #holdings: Holdings;
  /** The missing topics that wills and delayed publishes will make. Each counts to the first user that named it. */
  readonly #expected = new Map<string, { readonly user: string; count: number }>();

  readonly #onName: (name: string, user: string, sign: 1 | -1) => void;

  /** `onName` hears of each name that comes to or goes from `names`. */
  constructor(holdings: Holdings, onName: (name: string, user: string, sign: 1 | -1) => void) {
    this.#onName = onName;
    this.#holdings = holdings;
  }

  get expectedCount(): number {
    return this.#expected.size;
  }

  /** Of the topics that exist or are expected. */
  *names(): Iterable<string> {
    yield* this.#byName.keys();
    yield* this.#expected.keys();
  }

  /** The user to whom one of `names` counts. */
  userOf(name: string): string | undefined {
    return (this.#byName.get(name) ?? this.#expected.get(name))?.user;
  }

  /** Whether the topic neither exists nor is expected. */
  isNew(name: string): boolean {
    return !this.#byName.has(name) && !this.#expected.has(name);
  }

  /** Counts a will or a delayed publish in or out. Nothing can refuse its topic once it is due, so that takes its room now. */
  expect(name: string, user: string, sign: 1 | -1): void {
    const expected = this.#expected.get(name);
    if (expected !== undefined) {
      expected.count += sign;
      if (expected.count === 0) this.#endExpectation(name);
    } else if (sign === 1 && !this.#byName.has(name)) {
      this.#expected.set(name, { user, count: 1 });
      this.#holdings.count(user, 1).topics += 1;
      this.#onName(name, user, 1);
    }
  }

  get size(): number {
    return this.#byName.size;
  }

  /** The number of existing topics in a pool. */
  countIn(pool: TopicPool): number {
    return this.#counts[pool];
  }

  /** See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /** The id that the next topic gets; set once, after the topics are loaded. */
  get nextId(): number {
    return this.#nextId;
  }

  set nextId(id: number) {
    this.#nextId = id;
  }

  byName(name: string): TopicState | undefined {
    return this.#byName.get(name);
  }

  byId(id: number): TopicState | undefined {
    return this.#byId.get(id);
  }

  /** Every topic, in no particular order. */
  all(): Iterable<Topic> {
    return this.#byId.values();
  }

  /** Topics whose name starts with `prefix`, in name order (UTF-16 code units), after the name `after`. */
  page(prefix: string, after: string | null, limit: number): readonly Topic[] {
    return this.#list.page(prefix, after, limit);
  }

  /** See `TopicList.inOrder`. */
  inOrder(newMax: number): readonly Topic[] | null {
    return this.#list.inOrder(newMax);
  }

  /** The name must be valid and free. */
  create(
    name: string,
    fields: Pick<TopicState, "user" | "retention" | "createdAtMs" | "nextOffset" | "isNamed">,
  ): TopicState {
    const id = this.#nextId;
    this.#nextId += 1;
    const topic = topicState(id, { ...fields, name, newestPosition: 0 });
    this.#add(topic);
    this.touch(topic);
    return topic;
  }

  delete(topic: TopicState): void {
    this.#byName.delete(topic.name);
    this.#byId.delete(topic.id);
    this.#list.remove(topic);
    this.#count(topic, -1);
    this.#deleted.push(topic.id);
  }

  /** The topic changed: the next checkpoint writes it, once however often it changes until then. */
  touch(topic: TopicState): void {
    if (topic.changed) return;
    topic.changed = true;
    this.#changed.push(topic);
  }

  /** About how many records `writeChanges` has to write. */
  get changedCount(): number {
    return this.#deleted.length + this.#changed.length;
  }

  writeChanges(out: RecordBatch): void {
    out.drain(this.#deleted, (id) => out.remove(recordKey("t", id)));
    out.drain(this.#changed, (topic) => {
      topic.changed = false;
      if (!out.isDropped && this.#byId.get(topic.id) === topic) writeTopic(out, topic);
    });
  }

  writeAll(out: RecordBatch): void {
    for (const topic of this.#byId.values()) writeTopic(out, topic);
  }

  /** Takes a record that `writeChanges` wrote. Throws `FatalError` `store_corrupt`. */
  load(record: StateRecord): void {
    const topic = topicState(numberOf("t", record.key), decodeTopic(record.value));
    if (this.#byName.has(topic.name)) throw corrupt(`two topics of one name, ${topic.id} among them`);
    this.#add(topic);
    if (topic.id >= this.#nextId) this.#nextId = topic.id + 1;
  }

  #add(topic: TopicState): void {
    this.#byName.set(topic.name, topic);
    this.#byId.set(topic.id, topic);
    this.#list.add(topic);
    this.#count(topic, 1);
    this.#endExpectation(topic.name);
  }

  #count({ name, user }: TopicState, sign: 1 | -1): void {
    this.#memoryBytes += sign * topicCost(name);
    const holding = this.#holdings.count(user, sign);
    const pool = topicPoolOf(name);
    if (pool !== null) {
      this.#counts[pool] += sign;
      holding[pool] += sign;
    }
    holding.topicMemory += sign * newTopicCost(name);
    this.#onName(name, user, sign);
  }

  #endExpectation(name: string): void {
    const expected = this.#expected.get(name);
    if (expected === undefined) return;
    this.#expected.delete(name);
    this.#onName(name, expected.user, -1);
    this.#holdings.count(expected.user, -1).topics -= 1;
  }
}

function writeTopic(out: RecordBatch, topic: TopicState): void {
  encodeTopic(out.writer, topic);
  out.put(recordKey("t", topic.id));
}

function topicState(id: number, fields: TopicRecord): TopicState {
  const { name, createdAtMs, retention, nextOffset, newestPosition, isNamed, user } = fields;
  const ref = Object.freeze({ id, name });
  return {
    id,
    name,
    ref,
    createdAtMs,
    retention,
    nextOffset,
    newestPosition,
    isNamed,
    user,
    changed: false,
    ruleMatch: null,
    alarmMatch: null,
  };
}

/** Topics in name order. Changes are merged in when a page is requested, so a burst of new topics costs one merge. */
export class TopicList {
  #sorted: Topic[] = [];
  readonly #added = new Set<Topic>();
  /** Only topics from `#sorted`. They leave it when they are a quarter, or deleting would free no memory until the next listing. */
  readonly #removed = new Set<Topic>();

  add(topic: Topic): void {
    this.#added.add(topic);
  }

  remove(topic: Topic): void {
    if (this.#added.delete(topic)) return;
    this.#removed.add(topic);
    if (this.#removed.size > this.#sorted.length / 4) this.#dropRemoved();
  }

  /** At most `limit` topics whose name starts with `prefix` and is greater than `after`, by UTF-16 code units. */
  page(prefix: string, after: string | null, limit: number): readonly Topic[] {
    this.#settle();
    const sorted = this.#sorted;
    const isAfter = ({ name }: Topic): boolean =>
      after !== null && after >= prefix ? name > after : name >= prefix;
    const page: Topic[] = [];
    for (let i = firstIndex(sorted, isAfter); i < sorted.length && page.length < limit; i += 1) {
      const topic = sorted[i];
      if (topic === undefined || !topic.name.startsWith(prefix)) break;
      page.push(topic);
    }
    return page;
  }

  /**
   * All topics. The array never changes, and is the same one until a topic is created or deleted. A call sorts in at most `newMax`
   * new topics and returns `null` if more are left, so that the caller can let other work go on in between.
   */
  inOrder(newMax: number): readonly Topic[] | null {
    this.#settle(newMax);
    return this.#added.size === 0 ? this.#sorted : null;
  }

  #settle(newMax = Number.POSITIVE_INFINITY): void {
    if (this.#removed.size > 0) this.#dropRemoved();
    if (this.#added.size === 0) return;
    const added: Topic[] = [];
    for (const topic of this.#added) if (added.push(topic) >= newMax) break;
    if (added.length === this.#added.size) this.#added.clear();
    else for (const topic of added) this.#added.delete(topic);
    added.sort((a, b) => (a.name < b.name ? -1 : 1));
    this.#sorted = merge(this.#sorted, added);
  }

  #dropRemoved(): void {
    this.#sorted = this.#sorted.filter((topic) => !this.#removed.has(topic));
    this.#removed.clear();
  }
}

/** Two lists in name order, with no name in both, as one. Most names of a long `left` are not compared, only copied. */
function merge(left: Topic[], right: Topic[]): Topic[] {
  if (left.length === 0) return right;
  const merged = new Array<Topic>(left.length + right.length);
  let from = 0;
  let to = 0;
  const copyUpTo = (end: number): void => {
    while (from < end) merged[to++] = left[from++] as Topic;
  };
  for (const topic of right) {
    copyUpTo(firstIndexFrom(left, from, ({ name }) => name > topic.name));
    merged[to++] = topic;
  }
  copyUpTo(left.length);
  return merged;
}
