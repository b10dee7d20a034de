/**
 * The topics by name, by id, and in name order for listing. Ids are never reused, so the messages of a
 * deleted topic cannot reappear under a new topic of the same name.
 */

import { firstIndex, firstIndexFrom } from "../../../common/search.ts";
import { filterMatches, isWildcard } from "../../base/topic-names/topic-name.ts";
import { isListedTopic, type TopicPool, topicPoolOf } from "../../base/topic-names/topic-pool.ts";
import { newTopicCost, topicCost } from "../footprint.ts";
import type { Holdings } from "../holdings.ts";
import type { TopicRef } from "../message.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { corruptStateError, recordKey, recordNumberOf, type StateRecord } from "../records/records.ts";
import type { RuledTopic } from "../retention/rule-set.ts";
import type { Retention } from "./commands.ts";
import { LevelIndex } from "./level-index.ts";
import { decodeTopic, encodeTopic, type TopicRecord } from "./topic-records.ts";
import { joinSection, moveToSection, type SectionedTopic, sumOfOffsets } from "./topic-sections.ts";

/** A read-only view of a topic. It is valid only until the next log entry is applied. */
export interface Topic extends TopicRef, RuledTopic, SectionedTopic {
  /** The topic's id and name, as one frozen object that all its messages and effects share. */
  readonly ref: TopicRef;
  readonly createdAtMs: number;
  /** The topic's own retention limits, which take precedence over retention rules and the node's default. */
  readonly retention: Retention;
  /** Offset that the next message gets. */
  readonly nextOffset: number;
  /** Position of the newest message ever appended, 0 for none. */
  readonly newestPosition: number;
  /**
   * Whether the topic was created or configured explicitly, rather than by a publish. Such a topic stays
   * until it is deleted. This is recorded from cluster version 2.
   */
  readonly isNamed: boolean;
  /** The user who created the topic and is charged for it. See holdings.ts. */
  readonly user: string;
  /**
   * When the newest message was appended, or 0 if this process does not know. It is saved only for messages
   * since cluster version 12, so the result of a command must not depend on it.
   */
  readonly writtenAtMs: number;
  /**
   * No message after this position has QoS 1 or 2, so a session that has read this far needs none of the
   * topic's messages. It is `null` until the topic has a message under cluster version 12.
   */
  readonly reliablePosition: number | null;
}

/** The mutable state of a topic. Every change must be followed by `Topics.touch`. */
export interface MutableTopic extends Topic {
  /** It changes only through `Topics.advance`. */
  nextOffset: number;
  newestPosition: number;
  isNamed: boolean;
  writtenAtMs: number;
  reliablePosition: number | null;
  /** Whether the topic's record is already queued for the next checkpoint. */
  changed: boolean;
  /**
   * A place for a feature to cache what it has looked up for this topic, which saves a lookup per message. It
   * is not replicated. Another feature may overwrite it, so check the value's class before using it.
   */
  cache: object | null;
}

export class Topics {
  readonly #byName = new Map<string, MutableTopic>();
  readonly #byId = new Map<number, MutableTopic>();
  readonly #list = new TopicList();
  readonly #levels = new LevelIndex({
    size: () => this.#byId.size,
    forEach: (visit) => {
      for (const { ref } of this.#byId.values()) visit(ref);
    },
    has: ({ id }) => this.#byId.has(id),
  });
  readonly #counts: Record<TopicPool, number> = { topics: 0, systemTopics: 0 };
  #nextId = 1;
  #retentionVersion: object = {};
  #memoryBytes = 0;
  readonly #changed: MutableTopic[] = [];
  readonly #deleted: number[] = [];
  readonly #holdings: Holdings;
  /**
   * The topics that do not exist yet but that pending will messages and delayed publishes will create. Each
   * is charged to the first user who named it.
   */
  readonly #expected = new Map<string, { readonly user: string; count: number }>();

  readonly #onName: (name: string, user: string, sign: 1 | -1) => void;

  /**
   * Creates an empty set of topics. `onName` is called whenever a topic name is added (`sign` is 1) or
   * removed (`sign` is -1). This includes the names that pending will messages and delayed publishes reserve.
   */
  constructor(holdings: Holdings, onName: (name: string, user: string, sign: 1 | -1) => void) {
    this.#onName = onName;
    this.#holdings = holdings;
  }

  get expectedCount(): number {
    return this.#expected.size;
  }

  /**
   * Yields the names of all existing topics, and of those that pending will messages and delayed publishes
   * will create.
   */
  *names(): Iterable<string> {
    yield* this.#byName.keys();
    yield* this.#expected.keys();
  }

  /** Returns those of `names` that match a filter, in no particular order. */
  namesMatching(filter: string): readonly string[] {
    if (!isWildcard(filter)) return this.isNew(filter) ? [] : [filter];
    const indexed = this.#levels.matching(filter)?.map(({ name }) => name);
    const names = indexed === undefined ? this.names() : new Set([...indexed, ...this.#expected.keys()]);
    return [...names].filter((name) => filterMatches(filter, name));
  }

  /** Returns the user who is charged for an existing or reserved topic. */
  userOf(name: string): string | undefined {
    return (this.#byName.get(name) ?? this.#expected.get(name))?.user;
  }

  /** Returns whether a topic neither exists nor is reserved by a pending will message or delayed publish. */
  isNew(name: string): boolean {
    return !this.#byName.has(name) && !this.#expected.has(name);
  }

  /**
   * Reserves (`sign` is 1) or releases (`sign` is -1) the topic of a will message or delayed publish. The
   * topic counts against the limits now, because it cannot be rejected once the message is due.
   */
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

  /** Returns the number of existing topics in a category: ordinary topics or system topics. */
  countIn(pool: TopicPool): number {
    return this.#counts[pool];
  }

  /** The estimated memory use of all topics, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  /**
   * The id that the next created topic will get. Creating a topic increments it. The setter is used only to
   * restore the saved value when the state is loaded from disk.
   */
  get nextId(): number {
    return this.#nextId;
  }

  set nextId(id: number) {
    this.#nextId = id;
  }

  byName(name: string): MutableTopic | undefined {
    return this.#byName.get(name);
  }

  byId(id: number): MutableTopic | undefined {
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

  /** Returns the topics that match a filter with a `+`, or `null`. See `LevelIndex.matching`. */
  matching(filter: string, looksMax: number): readonly TopicRef[] | null {
    return this.#levels.matching(filter, looksMax);
  }

  /**
   * Returns all topics in name order. Each call sorts at most `newMax` newly created topics into the list. If
   * more remain, it returns `null` and must be called again.
   */
  inOrder(newMax: number): readonly Topic[] | null {
    return this.#list.inOrder(newMax);
  }

  /** Returns the number of messages ever published to the listed topics whose names start with `prefix`. */
  publishedUnder(prefix: string): number {
    return this.#list.publishedUnder(prefix);
  }

  /** Raises a topic's `nextOffset` by the number of appended messages. */
  advance(topic: MutableTopic, messages: number): void {
    topic.nextOffset += messages;
    if (topic.section) topic.section.published += messages;
  }

  /**
   * A marker that becomes a new object whenever `setRetention` changes a topic's settings. Retention compares it with
   * the one from its last round, to know whether it must read every topic's settings again. It is not replicated.
   */
  get retentionVersion(): object {
    return this.#retentionVersion;
  }

  /** Changes a topic's own retention. Nothing else may, because the message store relies on `retentionVersion`. */
  setRetention(topic: MutableTopic, retention: Retention): void {
    Object.assign(topic, { retention });
    this.#retentionVersion = {};
  }

  /** Creates a topic with a new id. The name must be valid and unused. */
  create(
    name: string,
    fields: Pick<MutableTopic, "user" | "retention" | "createdAtMs" | "nextOffset" | "isNamed">,
  ): MutableTopic {
    const id = this.#nextId;
    this.#nextId += 1;
    const topic = topicState(id, {
      ...fields,
      name,
      newestPosition: 0,
      writtenAtMs: 0,
      reliablePosition: null,
    });
    this.#add(topic);
    this.touch(topic);
    return topic;
  }

  delete(topic: MutableTopic): void {
    this.#byName.delete(topic.name);
    this.#byId.delete(topic.id);
    if (isListedTopic(topic.name)) this.#list.remove(topic);
    this.#count(topic, -1);
    this.#deleted.push(topic.id);
  }

  /**
   * Marks a topic as changed, so that the next checkpoint writes it once, however often it changes until
   * then.
   */
  touch(topic: MutableTopic): void {
    if (topic.changed) return;
    topic.changed = true;
    this.#changed.push(topic);
  }

  /** Supplies a `writtenAtMs` that this process does not know, after it was read from the message store. */
  noteWrittenAt(id: number, writtenAtMs: number): void {
    const topic = this.#byId.get(id);
    if (topic?.writtenAtMs === 0) topic.writtenAtMs = writtenAtMs;
  }

  /** The approximate number of records that `writeChanges` has to write. */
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

  /** Loads a topic record that `writeChanges` wrote. Throws `FatalError` `store_corrupt`. */
  load(record: StateRecord): void {
    const topic = topicState(recordNumberOf("t", record.key), decodeTopic(record.value));
    if (this.#byName.has(topic.name))
      throw corruptStateError(`two topics of one name, ${topic.id} among them`);
    this.#add(topic);
    if (topic.id >= this.#nextId) this.#nextId = topic.id + 1;
  }

  #add(topic: MutableTopic): void {
    this.#byName.set(topic.name, topic);
    this.#byId.set(topic.id, topic);
    if (isListedTopic(topic.name)) this.#list.add(topic);
    this.#count(topic, 1);
    this.#endExpectation(topic.name);
  }

  #count({ name, user, ref }: MutableTopic, sign: 1 | -1): void {
    this.#levels.changed(ref, sign);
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

function writeTopic(out: RecordBatch, topic: MutableTopic): void {
  encodeTopic(out.writer, topic);
  out.put(recordKey("t", topic.id));
}

function topicState(id: number, fields: TopicRecord): MutableTopic {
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
    writtenAtMs: fields.writtenAtMs,
    reliablePosition: fields.reliablePosition,
    changed: false,
    ruleMatch: null,
    cache: null,
    section: null,
  };
}

/**
 * Topics in name order. Changes are merged in when a page is requested, so a burst of new topics costs one
 * merge.
 */
export class TopicList {
  #sorted: Topic[] = [];
  readonly #added = new Set<Topic>();
  /**
   * The deleted topics that have not been taken out of the array `#sorted` yet. They are taken out when
   * topics are next listed. To free their memory even if nobody lists topics, that also happens once they
   * make up a quarter of the array.
   */
  readonly #removed = new Set<Topic>();

  add(topic: Topic): void {
    this.#added.add(topic);
  }

  remove(topic: Topic): void {
    if (this.#added.delete(topic)) return;
    moveToSection(topic, null);
    this.#removed.add(topic);
    if (this.#removed.size > this.#sorted.length / 4) this.#dropRemoved();
  }

  /**
   * At most `limit` topics whose name starts with `prefix` and is greater than `after`, by UTF-16 code units.
   */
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
   * Returns all topics in name order, as an immutable array that is reused until a topic is created or
   * deleted. Each call merges in at most `newMax` new topics and returns `null` if more remain, so that the
   * caller can yield to other work between calls.
   */
  inOrder(newMax: number): readonly Topic[] | null {
    this.#settle(newMax);
    return this.#added.size === 0 ? this.#sorted : null;
  }

  publishedUnder(prefix: string): number {
    this.#settle();
    const start = firstIndex(this.#sorted, ({ name }) => name >= prefix);
    const end = firstIndexFrom(this.#sorted, start, ({ name }) => !name.startsWith(prefix));
    return sumOfOffsets(this.#sorted, start, end);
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
    let at = -1;
    for (const topic of added) {
      at = firstIndexFrom(this.#sorted, at + 1, ({ name }) => name >= topic.name);
      joinSection(this.#sorted, at);
    }
  }

  #dropRemoved(): void {
    this.#sorted = this.#sorted.filter((topic) => !this.#removed.has(topic));
    this.#removed.clear();
  }
}

/**
 * Merges two lists of topics that are sorted by name and have no topic in common. It searches `left` for the
 * place of each topic of `right`, so adding a few topics to a long list takes few name comparisons.
 */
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
