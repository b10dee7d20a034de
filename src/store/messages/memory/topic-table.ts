/**
 * Tracks each topic's message counts, position range and floor. The floor is the position up to which the
 * topic is trimmed. Messages at or below it are no longer read, and a reader that starts below it is notified
 * of a gap.
 */

import type { Scheduler } from "../../../../common/scheduler.ts";
import type { TopicRef } from "../../../state-machine/message.ts";
import type { TopicSelection } from "../../message-store.ts";
import type { BacklogFloor } from "../format/trims.ts";
import { isBudgeted, ORDINARY, type RetentionAccount } from "./account.ts";
import { ENCODED_BYTES_MAX, PAYLOAD_BYTES, QOS, TIMESTAMP } from "./message-page.ts";
import { Qos0Runs, type TopicQos } from "./qos0-runs.ts";
import type { RecentMessages } from "./recent-messages.ts";
import { TopicBuckets } from "./topic-buckets.ts";

export interface StoredTopicState extends TopicQos {
  ref: TopicRef;
  /**
   * The number of the topic's messages that retention has not removed. `bytes` is the size of their payloads.
   */
  messages: number;
  bytes: number;
  /** The number of messages that were appended to the topic since the store was opened. */
  appended: number;
  /**
   * The stream position of the topic's oldest message that retention has not removed, or 0 if there is none.
   */
  firstPosition: number;
  /**
   * The approximate timestamp of the topic's oldest message. Retention compares it with the age limit to
   * decide whether to examine the topic. It can be later than the true value, because messages that were
   * written as one block are normally removed together, when the last of them is old enough.
   */
  firstTimestampMs: number;
  /**
   * The stream position of the topic's newest message, even if retention has removed it, or 0 if the topic
   * never had one.
   */
  lastPosition: number;
  /** The position of a message that is known never to expire, or 0. See retention/expiry-sweep.ts. */
  lastingPosition: number;
  floor: number;
  /**
   * The highest position at which retention may have removed a message that an offline persistent session
   * needed. A session that resumes below it has missed messages. Removing only QoS 0 messages need not raise
   * it, because offline sessions do not receive those.
   */
  backlogFloor: number;
  /**
   * The set of topics with which this topic shares a disk limit. It is updated each time that retention runs.
   */
  account: RetentionAccount;
}

/** The bytes that `uncompressedSizeOf` adds per message, so that messages with empty payloads count too. */
const MESSAGE_SIZE = 32;

/** Returns the uncompressed size of a set of messages. `bytes` is the size of their payloads. */
export function uncompressedSizeOf({
  messages,
  bytes,
}: Pick<StoredTopicState, "messages" | "bytes">): number {
  return bytes + MESSAGE_SIZE * messages;
}

type Floors = Pick<StoredTopicState, "floor" | "backlogFloor">;

export class TopicTable {
  readonly qos0: Qos0Runs;
  readonly #states = new Map<number, StoredTopicState>();
  readonly buckets = new TopicBuckets(this.#states);
  /**
   * Identifies the retention rules (`ruleSet`) and per-topic settings (`ownVersion`) that were in force when retention
   * last examined every topic. While both are unchanged, it can skip most topics. It is `undefined` during a pass.
   */
  assignedBy: { readonly ruleSet: object | undefined; readonly ownVersion: object | undefined } | undefined;
  /** See `ReadableStore.emptiedVersion`. */
  emptiedVersion: object = {};
  readonly #resolve: (topicId: number) => TopicRef | undefined;
  #floorMax = 0;
  #version = 0;
  #byFloor: StoredTopicState[] | null = null;
  /**
   * The last position that retention removed from each topic that does not exist yet after a restart, by
   * topic id. These topics were created after the last checkpoint. Each value is applied when replaying the
   * Raft log creates its topic again.
   */
  readonly #floorsAhead = new Map<number, Floors>();

  #countedThrough: number;

  /**
   * Creates an empty table of per-topic message counts. `resolve` looks up a topic by id.
   *
   * `countedThrough` is the position of the last message that is already on disk. The caller must add the
   * messages up to there with `countBlock`.
   */
  constructor(resolve: (topicId: number) => TopicRef | undefined, countedThrough: number) {
    this.#resolve = resolve;
    this.qos0 = new Qos0Runs(countedThrough);
    this.#countedThrough = countedThrough;
  }

  /**
   * Restores at startup how far retention has removed each topic's messages. `floors` has the form
   * `[topic id, last removed position, ...]`. `backlogFloors` lists the topics in which sessions have lost less
   * than that; see the method of that name.
   *
   * The state loaded at startup reaches only up to the stream position `position`, so it lacks topics that
   * were created later. Their entries are kept until replaying the Raft log creates those topics again.
   */
  restoreFloors(floors: Float64Array, position: number, backlogFloors: readonly BacklogFloor[] = []): void {
    const lower = new Map(backlogFloors);
    for (let i = 0; i < floors.length; i += 2) {
      const topicId = floors[i] ?? 0;
      const floor = floors[i + 1] ?? 0;
      const state = this.found(topicId);
      const both = { floor, backlogFloor: lower.get(topicId) ?? floor };
      if (state !== undefined) this.#setFloors(state, both);
      else if (floor > position) this.#floorsAhead.set(topicId, both);
    }
  }

  /**
   * Returns how far retention has removed each topic's messages, for saving to disk, as
   * `[topic id, last removed position, ...]`. `moved` has the new positions of the topics that are about to
   * lose more. Topics that have lost nothing are omitted.
   */
  floors(moved: ReadonlyMap<number, { readonly floor: number }>): Float64Array {
    const floors = new Float64Array((this.#states.size + this.#floorsAhead.size) * 2);
    let at = 0;
    const add = (topicId: number, floor: number): void => {
      if (floor === 0) return;
      floors[at] = topicId;
      floors[at + 1] = floor;
      at += 2;
    };
    for (const [topicId, { floor }] of this.#floorsAhead) add(topicId, floor);
    for (const [topicId, { floor }] of this.#states) add(topicId, moved.get(topicId)?.floor ?? floor);
    return floors.subarray(0, at);
  }

  /**
   * Lists the topics whose most recently removed messages all had QoS 0, which offline sessions do not
   * receive anyway. The list is saved to disk, so that a restarted node does not report those messages to
   * such sessions as lost. `[7, 100]` means that this applies to topic 7 after position 100.
   *
   * Removals that retention is about to make are included. `moved` has the last position to remove from each
   * topic, and `onlyQos0` the topics in which sessions will miss only QoS 0 messages.
   */
  backlogFloors(
    moved: ReadonlyMap<number, { readonly floor: number }>,
    onlyQos0: ReadonlySet<number>,
  ): BacklogFloor[] {
    const floors: BacklogFloor[] = [];
    for (const [topicId, { floor, backlogFloor }] of this.#floorsAhead)
      if (backlogFloor < floor) floors.push([topicId, backlogFloor]);
    for (const [topicId, { floor, backlogFloor }] of this.#states) {
      const rises = (moved.get(topicId)?.floor ?? floor) > floor;
      if (rises ? onlyQos0.has(topicId) : backlogFloor < floor) floors.push([topicId, backlogFloor]);
    }
    return floors;
  }

  /**
   * Returns how far retention has removed each topic's messages, as `[topic id, last removed position, ...]`.
   * A topic that has lost nothing is included, with position 0.
   */
  allFloors(): Float64Array {
    const floors = new Float64Array(2 * this.#states.size);
    let at = 0;
    for (const { ref, floor } of this.#states.values()) {
      floors[at++] = ref.id;
      floors[at++] = floor;
    }
    return floors;
  }

  /** Returns the ids of the topics that share each budget, the disk limit of a retention rule. */
  topicsByBudget(): Uint32Array[] {
    const ids = new Map<object, number[]>();
    for (const { ref, account } of this.#states.values())
      if (isBudgeted(account)) ids.getOrInsertComputed(account.rule, () => []).push(ref.id);
    return Array.from(ids.values(), (some) => Uint32Array.from(some));
  }

  /**
   * A counter that increases whenever retention removes messages, a topic is deleted, or the messages are
   * recounted after a repair. Readers use it to detect such a change during a read.
   */
  get version(): number {
    return this.#version;
  }

  get(topicId: number): StoredTopicState | undefined {
    return this.#states.get(topicId);
  }

  states(): IterableIterator<StoredTopicState> {
    return this.#states.values();
  }

  get size(): number {
    return this.#states.size;
  }

  /** Returns the distinct topics among `ids` that have messages above `after`. */
  above(ids: readonly number[], after: number): StoredTopicState[] {
    const found = new Set<StoredTopicState>();
    for (const id of ids) {
      const state = this.#states.get(id);
      if (state !== undefined && hasAbove(state, after)) found.add(state);
    }
    return [...found];
  }

  /**
   * Returns up to `foundMax` topics that satisfy `accepts` and have messages above `after`. Yields to the
   * event loop while it searches.
   */
  async accepted(
    scheduler: Scheduler,
    accepts: (topicId: number) => boolean,
    after: number,
    foundMax = Number.POSITIVE_INFINITY,
  ): Promise<StoredTopicState[]> {
    const found: StoredTopicState[] = [];
    for (const state of this.#states.values()) {
      if (hasAbove(state, after) && accepts(state.ref.id) && found.push(state) >= foundMax) break;
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    return found;
  }

  /**
   * Returns the state of a topic whose id was found on disk, creating it if necessary. Returns `undefined` if
   * the topic was deleted.
   */
  found(topicId: number): StoredTopicState | undefined {
    const known = this.#states.get(topicId);
    if (known !== undefined) return known;
    const ref = this.#resolve(topicId);
    return ref === undefined ? undefined : this.#create(ref);
  }

  /**
   * Adds the newly appended messages up to `position` to their topics' counts, and links each to the previous
   * message of its topic. This work is deferred until the messages are written or first queried, to keep
   * appending cheap.
   */
  countThrough(recent: RecentMessages, position: number): void {
    for (let at = this.#countedThrough + 1; at <= position; at += 1) {
      const topic = recent.topicAt(at);
      const state = this.#states.get(topic.id) ?? this.#create(topic);
      recent.link(at, state.lastPosition);
      this.qos0.add(state, at, recent.fieldAt(at, QOS), recent.fieldAt(at, ENCODED_BYTES_MAX));
      this.#count(state, recent, at);
    }
    this.#countedThrough = Math.max(this.#countedThrough, position);
  }

  /**
   * Adds a block of messages found on disk to a topic's message and byte counts. The caller must exclude
   * messages that retention has removed.
   */
  countBlock(
    state: StoredTopicState,
    block: { readonly messages: number; readonly bytes: number; readonly firstPosition: number },
    timestampMs: number,
  ): void {
    if (state.messages === 0) this.setOldest(state, block.firstPosition, timestampMs);
    state.messages += block.messages;
    state.bytes += block.bytes;
    this.buckets.grew(state);
  }

  /** Records the position and timestamp of a topic's oldest message. The position is 0 if it has none. */
  setOldest(state: StoredTopicState, position: number, timestampMs: number): void {
    state.firstPosition = position;
    state.firstTimestampMs = timestampMs;
    this.buckets.oldestChanged(state);
  }

  setAccount(state: StoredTopicState, account: RetentionAccount): void {
    if (account !== state.account) this.buckets.oldestChanged(state);
    state.account = account;
    this.buckets.assigned(state);
  }

  /**
   * Returns a copy of this table with all message counts at zero, for recounting the messages on disk up to
   * `position` after a repair. The copy still knows which messages retention has removed.
   */
  uncounted(position: number): TopicTable {
    const table = new TopicTable(this.#resolve, position);
    table.restoreFloors(this.floors(new Map()), position);
    return table;
  }

  /**
   * Replaces each topic's message counts with those in `counted`, a recount of the messages on disk after a
   * repair. Newer messages, which the recount did not cover, are added from `recent`.
   */
  takeCounts(counted: TopicTable, recent: RecentMessages): void {
    this.countThrough(recent, recent.lastPosition);
    for (const topicId of counted.#states.keys()) this.found(topicId);
    for (const [topicId, state] of this.#states) {
      const found = counted.get(topicId);
      state.messages = found?.messages ?? 0;
      state.bytes = found?.bytes ?? 0;
      this.buckets.grew(state);
      this.setOldest(state, found?.firstPosition ?? 0, found?.firstTimestampMs ?? 0);
      state.lastPosition = Math.max(state.lastPosition, found?.lastPosition ?? 0);
    }
    for (let at = counted.#countedThrough + 1; at <= recent.lastPosition; at += 1) {
      const state = this.#states.get(recent.topicAt(at).id);
      if (state !== undefined) this.#count(state, recent, at);
    }
    recent.linkToDisk();
    this.emptiedVersion = {};
    this.#version += 1;
  }

  /**
   * Records that retention has removed a topic's messages up to the position `floor`, so that reads no longer
   * return them. Set `sparesBacklogs` if no persistent session needed any of them. Reconnecting sessions are
   * then not told that they missed messages.
   */
  setFloor(state: StoredTopicState, floor: number, sparesBacklogs = false): void {
    if (floor <= state.floor) return;
    state.floor = floor;
    if (!sparesBacklogs) state.backlogFloor = floor;
    this.qos0.forget(state.ref.id, floor);
    this.#floorMax = Math.max(this.#floorMax, floor);
    this.#byFloor = null;
    this.#version += 1;
  }

  /** Takes removed messages out of a topic's counts. The caller must record its new oldest message. */
  subtract(state: StoredTopicState, bytes: number, messages: number): void {
    state.bytes -= bytes;
    state.messages -= messages;
    if (messages > 0 && state.messages <= 0) this.emptiedVersion = {};
  }

  /**
   * Lowers a topic's counts of payload bytes and messages after compaction has omitted messages or
   * erased dead letters' payloads. Do not include messages that retention had already removed.
   */
  shrink(topicId: number, bytes: number, messages = 0): void {
    const state = this.#states.get(topicId);
    if (state === undefined) return;
    this.subtract(state, bytes, messages);
    // If the topic still has messages, `firstPosition` may now refer to a removed one. Retention corrects it
    // when it next runs.
    if (state.messages === 0) this.setOldest(state, 0, state.firstTimestampMs);
  }

  forget(topicId: number): void {
    if (!this.#states.delete(topicId)) return;
    this.buckets.removed(topicId);
    this.qos0.forget(topicId, Number.POSITIVE_INFINITY);
    this.#byFloor = null;
    this.#version += 1;
  }

  /**
   * Returns the highest position that retention has removed from any of `topics`, or 0 if that is not beyond
   * the reader's cursor `after`. Set `isBacklog` if the reader is a session that was offline. Removals that
   * cost it only QoS 0 messages are then ignored, because it would not receive those.
   */
  trimmedThrough(topics: TopicSelection, after: number, isBacklog = false): number {
    if (this.#floorMax <= after) return 0;
    const kind = isBacklog ? "backlogFloor" : "floor";
    let highest = after;
    if ("ids" in topics) {
      for (const id of topics.ids) highest = Math.max(highest, this.#states.get(id)?.[kind] ?? 0);
    } else {
      this.#byFloor ??= [...this.#states.values()]
        .filter((s) => s.floor > 0)
        .sort((a, b) => b.floor - a.floor);
      for (const state of this.#byFloor) {
        if (state.floor <= highest) break;
        if (state[kind] > highest && topics.accepts(state.ref.id)) highest = state[kind];
      }
    }
    return highest > after ? highest : 0;
  }

  #count(state: StoredTopicState, recent: RecentMessages, position: number): void {
    state.lastPosition = position;
    // Do not count a message that retention has already removed. Replaying the Raft log after a restart can
    // append such a message again.
    if (position <= state.floor) return;
    if (state.messages === 0) this.setOldest(state, position, recent.fieldAt(position, TIMESTAMP));
    state.messages += 1;
    state.appended += 1;
    state.bytes += recent.fieldAt(position, PAYLOAD_BYTES);
    this.buckets.grew(state);
  }

  #setFloors(state: StoredTopicState, { floor, backlogFloor }: Floors): void {
    this.setFloor(state, floor, true);
    state.backlogFloor = Math.max(state.backlogFloor, backlogFloor);
  }

  #create(ref: TopicRef): StoredTopicState {
    const state: StoredTopicState = {
      ref,
      messages: 0,
      bytes: 0,
      appended: 0,
      firstPosition: 0,
      firstTimestampMs: 0,
      lastPosition: 0,
      lastingPosition: 0,
      floor: 0,
      backlogFloor: 0,
      qos0Above: this.qos0.knownAbove,
      latestQos0Run: null,
      account: ORDINARY,
    };
    this.#states.set(ref.id, state);
    this.buckets.added(ref.id);
    const ahead = this.#floorsAhead.get(ref.id);
    if (ahead !== undefined) this.#setFloors(state, ahead);
    this.#floorsAhead.delete(ref.id);
    return state;
  }
}

function hasAbove({ messages, lastPosition }: StoredTopicState, after: number): boolean {
  return messages > 0 && lastPosition > after;
}
