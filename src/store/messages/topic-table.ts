/**
 * Each topic's counts, range of positions and floor. Messages at or below the floor are trimmed: they are no longer read, and a
 * reader that starts below it is told of a gap.
 */
import type { Scheduler } from "../../../common/scheduler.js";
import type { TopicRef } from "../../state-machine/effects.js";
import type { TopicSelection } from "../message-store.js";
import { type Account, ORDINARY } from "./account.js";
import { PAYLOAD_BYTES, QOS, ROOM, TIMESTAMP } from "./message-page.js";
import { Qos0Runs, type TopicQos } from "./qos0-runs.js";
import type { RecentMessages } from "./recent-messages.js";

export interface TopicState extends TopicQos {
  ref: TopicRef;
  /** Above the floor. */
  messages: number;
  bytes: number;
  /** Of the oldest message above the floor; 0 when there is none. */
  firstPosition: number;
  /** Newest timestamp of the block that holds the oldest message: until that is too old there is nothing to trim by age. */
  firstTimestampMs: number;
  /** Of the newest message, whether trimmed or not; 0 when there was none. */
  lastPosition: number;
  floor: number;
  /** The floor as persistent sessions see it. It stays behind while they lose only QoS 0 messages. */
  backlogFloor: number;
  /** As of the last round of retention. */
  account: Account;
}

/** What a message adds to a size beside its payload, so that empty messages count too. */
const MESSAGE_SIZE = 32;

/** The uncompressed size of some messages, by which eviction compares topics. `bytes` are of payloads. */
export function sizeOf({ messages, bytes }: Pick<TopicState, "messages" | "bytes">): number {
  return bytes + MESSAGE_SIZE * messages;
}

export class TopicTable {
  readonly qos0: Qos0Runs;
  readonly #states = new Map<number, TopicState>();
  readonly #resolve: (topicId: number) => TopicRef | undefined;
  #floorMax = 0;
  #version = 0;
  #byFloor: TopicState[] | null = null;
  /** Floors of topics created after the mark, which the log's replay will create again. */
  readonly #floorsAhead = new Map<number, number>();

  #countedThrough: number;

  /** Recovery counts the messages up to `countedThrough`; `countThrough` counts later ones. */
  constructor(resolve: (topicId: number) => TopicRef | undefined, countedThrough: number) {
    this.#resolve = resolve;
    this.qos0 = new Qos0Runs(countedThrough);
    this.#countedThrough = countedThrough;
  }

  /** Restores stored floors (ids and floors alternate). An unknown topic's floor is kept only if it is above `position`. */
  restoreFloors(floors: Float64Array, position: number): void {
    for (let i = 0; i < floors.length; i += 2) {
      const topicId = floors[i] ?? 0;
      const floor = floors[i + 1] ?? 0;
      const state = this.found(topicId);
      if (state !== undefined) this.setFloor(state, floor);
      else if (floor > position) this.#floorsAhead.set(topicId, floor);
    }
  }

  /** The floors to store, with `moved` applied; ids and floors alternate. */
  floors(moved: ReadonlyMap<number, { readonly floor: number }>): Float64Array {
    const floors = new Float64Array((this.#states.size + this.#floorsAhead.size) * 2);
    let at = 0;
    const add = (topicId: number, floor: number): void => {
      if (floor === 0) return;
      floors[at] = topicId;
      floors[at + 1] = floor;
      at += 2;
    };
    for (const [topicId, floor] of this.#floorsAhead) add(topicId, floor);
    for (const [topicId, { floor }] of this.#states) add(topicId, moved.get(topicId)?.floor ?? floor);
    return floors.subarray(0, at);
  }

  /** Of all topics that exist, also those with a floor of 0; ids and floors alternate. */
  allFloors(): Float64Array {
    const floors = new Float64Array(2 * this.#states.size);
    let at = 0;
    for (const { ref, floor } of this.#states.values()) {
      floors[at++] = ref.id;
      floors[at++] = floor;
    }
    return floors;
  }

  /** Grows whenever a floor moves or a topic goes. */
  get version(): number {
    return this.#version;
  }

  get(topicId: number): TopicState | undefined {
    return this.#states.get(topicId);
  }

  states(): IterableIterator<TopicState> {
    return this.#states.values();
  }

  get size(): number {
    return this.#states.size;
  }

  /** The distinct topics among `ids` with messages above `after`. */
  above(ids: readonly number[], after: number): TopicState[] {
    const found = new Set<TopicState>();
    for (const id of ids) {
      const state = this.#states.get(id);
      if (state !== undefined && hasAbove(state, after)) found.add(state);
    }
    return [...found];
  }

  /** The accepted topics with messages above `after`, found over several turns. Stops once there are `foundMax`. */
  async accepted(
    scheduler: Scheduler,
    accepts: (topicId: number) => boolean,
    after: number,
    foundMax = Number.POSITIVE_INFINITY,
  ): Promise<TopicState[]> {
    const found: TopicState[] = [];
    for (const state of this.#states.values()) {
      if (hasAbove(state, after) && accepts(state.ref.id) && found.push(state) >= foundMax) break;
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    return found;
  }

  /** The state of a topic that was found on disk; `undefined` when it was deleted. */
  found(topicId: number): TopicState | undefined {
    const known = this.#states.get(topicId);
    if (known !== undefined) return known;
    const ref = this.#resolve(topicId);
    return ref === undefined ? undefined : this.#create(ref);
  }

  /**
   * Counts the recent messages up to `position` and links each to its topic's previous one. It runs when they are written or first
   * queried, to keep `append` cheap.
   */
  countThrough(recent: RecentMessages, position: number): void {
    for (let at = this.#countedThrough + 1; at <= position; at += 1) {
      const topic = recent.topicAt(at);
      const state = this.#states.get(topic.id) ?? this.#create(topic);
      recent.link(at, state.lastPosition);
      this.qos0.add(state, at, recent.figureAt(at, QOS), recent.figureAt(at, ROOM));
      count(state, recent, at);
    }
    this.#countedThrough = Math.max(this.#countedThrough, position);
  }

  /** Counts messages that were found on disk, all of them above the floor. */
  countBlock(
    state: TopicState,
    block: { readonly messages: number; readonly bytes: number; readonly firstPosition: number },
    timestampMs: number,
  ): void {
    if (state.messages === 0) {
      state.firstPosition = block.firstPosition;
      state.firstTimestampMs = timestampMs;
    }
    state.messages += block.messages;
    state.bytes += block.bytes;
  }

  /** A table with these floors and no messages, in which those up to `position` are to be counted from the disk. */
  uncounted(position: number): TopicTable {
    const table = new TopicTable(this.#resolve, position);
    table.restoreFloors(this.floors(new Map()), position);
    return table;
  }

  /** Replaces the counts with those of a table from `uncounted`, and adds the later messages. */
  takeCounts(counted: TopicTable, recent: RecentMessages): void {
    this.countThrough(recent, recent.lastPosition);
    for (const topicId of counted.#states.keys()) this.found(topicId);
    for (const [topicId, state] of this.#states) {
      const found = counted.get(topicId);
      state.messages = found?.messages ?? 0;
      state.bytes = found?.bytes ?? 0;
      state.firstPosition = found?.firstPosition ?? 0;
      state.firstTimestampMs = found?.firstTimestampMs ?? 0;
      state.lastPosition = Math.max(state.lastPosition, found?.lastPosition ?? 0);
    }
    for (let at = counted.#countedThrough + 1; at <= recent.lastPosition; at += 1) {
      const state = this.#states.get(recent.topicAt(at).id);
      if (state !== undefined) count(state, recent, at);
    }
    recent.linkToDisk();
    this.#version += 1;
  }

  /** `sparesBacklogs` says that no persistent session waits for any of the trimmed messages. */
  setFloor(state: TopicState, floor: number, sparesBacklogs = false): void {
    if (floor <= state.floor) return;
    state.floor = floor;
    if (!sparesBacklogs) state.backlogFloor = floor;
    this.qos0.forget(state.ref.id, floor);
    this.#floorMax = Math.max(this.#floorMax, floor);
    this.#byFloor = null;
    this.#version += 1;
  }

  /** A rewrite has removed payload bytes or whole messages above the topic's floor. */
  shrink(topicId: number, bytes: number, messages = 0): void {
    const state = this.#states.get(topicId);
    if (state === undefined) return;
    state.bytes -= bytes;
    state.messages -= messages;
    // Otherwise the first position may now be too low, until the next round of retention looks it up.
    if (state.messages === 0) state.firstPosition = 0;
  }

  forget(topicId: number): void {
    if (!this.#states.delete(topicId)) return;
    this.qos0.forget(topicId, Number.POSITIVE_INFINITY);
    this.#byFloor = null;
    this.#version += 1;
  }

  /** The highest floor (or backlog floor) of the selected topics that is above `after`; 0 when none is. */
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

  #create(ref: TopicRef): TopicState {
    const state: TopicState = {
      ref,
      messages: 0,
      bytes: 0,
      firstPosition: 0,
      firstTimestampMs: 0,
      lastPosition: 0,
      floor: 0,
      backlogFloor: 0,
      qos0Above: this.qos0.knownAbove,
      latestQos0Run: null,
      account: ORDINARY,
    };
    this.#states.set(ref.id, state);
    this.setFloor(state, this.#floorsAhead.get(ref.id) ?? 0);
    this.#floorsAhead.delete(ref.id);
    return state;
  }
}

function hasAbove({ messages, lastPosition }: TopicState, after: number): boolean {
  return messages > 0 && lastPosition > after;
}

function count(state: TopicState, recent: RecentMessages, position: number): void {
  state.lastPosition = position;
  // A message replayed after a restart may already be trimmed.
  if (position <= state.floor) return;
  if (state.messages === 0) {
    state.firstPosition = position;
    state.firstTimestampMs = recent.figureAt(position, TIMESTAMP);
  }
  state.messages += 1;
  state.bytes += recent.figureAt(position, PAYLOAD_BYTES);
}
