/** Rebuilds the state from the records of a checkpoint or snapshot. Inconsistent records stop the node. */
import { checkMemory } from "../../common/memory-check.ts";
import { canHold, type GivenMemory, type StateSize } from "../base/limits/limits.ts";
import { NEWEST_CLUSTER_VERSION, unknownClusterVersion } from "./cluster-version.ts";
import type { Loader, Loading } from "./feature.ts";
import { FEATURES, HOOKS, stateSizeOf } from "./features.ts";
import { tooLittleMemory } from "./footprint.ts";
import { corruptStateError, decodeMeta, META_KEY, type Meta, type StateRecord } from "./records/records.ts";
import { State } from "./state.ts";

/** The number of records loaded at a time to measure the size of a state that is too large for memory. */
const COUNTED_AT_ONCE = 1_000;
/**
 * The memory is checked after every so many bytes of records. Adding up the estimates of all features takes
 * longer than loading a small record.
 */
const BYTES_PER_CHECK = 4_096;

/**
 * Loads records, in any order, into an empty state, and returns the applied log index. Keys that do not
 * belong to the state machine are skipped. Throws `FatalError` `store_corrupt`, `store_version` if a newer
 * release wrote the records, or `memory_too_small` before they exhaust `memory`.
 */
export function loadState(state: State, records: Iterable<StateRecord>, memory?: GivenMemory): number {
  const loader = new StateLoader(state, memory);
  const rest = records[Symbol.iterator]();
  let uncheckedBytes = 0;
  const check = (): void => {
    uncheckedBytes = 0;
    // The state that a snapshot replaces is garbage by now, and both may not fit beside the clients' buffers.
    checkMemory();
    if (memory !== undefined && !canHold(memory, loader.size))
      throw tooLittleMemory(memory, sizeWith(loader.size, rest));
  };
  for (const record of { [Symbol.iterator]: () => rest }) {
    loader.take(record);
    uncheckedBytes += record.key.length + record.value.byteLength;
    if (uncheckedBytes >= BYTES_PER_CHECK) check();
  }
  check();
  return loader.count === 0 ? 0 : loader.finish();
}

/** Loads the state by passing each record to the features' loaders until one accepts it. */
class StateLoader implements Loading {
  /**
   * The number of records loaded so far. Records in the store that do not belong to the state machine are not
   * counted.
   */
  count = 0;
  readonly #state: State;
  readonly #memory: GivenMemory | undefined;
  readonly #loaders: readonly Loader[];
  #meta: Meta | null = null;
  #waitingBytes = 0;
  #waitingOutsideBytes = 0;

  constructor(state: State, memory?: GivenMemory) {
    this.#state = state;
    this.#memory = memory;
    this.#loaders = FEATURES.flatMap(({ loader }) => loader?.(state, this) ?? []);
  }

  /**
   * The estimated memory use of the records loaded so far. It is a lower bound on the memory that the fully
   * loaded state needs. Do not read it after calling `finish`.
   */
  get size(): StateSize {
    const { memoryBytes, outsideBytes, topicCount } = stateSizeOf(this.#state);
    return {
      memoryBytes: memoryBytes + this.#waitingBytes,
      outsideBytes: outsideBytes + this.#waitingOutsideBytes,
      topicCount,
    };
  }

  waits(memoryBytes: number, outsideBytes = 0): void {
    this.#waitingBytes += memoryBytes;
    this.#waitingOutsideBytes += outsideBytes;
  }

  checkMemory(): void {
    checkMemory();
    if (this.#memory === undefined) return;
    const size = stateSizeOf(this.#state);
    if (!canHold(this.#memory, size)) throw tooLittleMemory(this.#memory, size);
  }

  take(record: StateRecord): void {
    if (record.key === META_KEY) this.#meta = decodeMeta(record.value);
    else if (!this.#loaders.some((loader) => loader.take(record))) return;
    this.count += 1;
  }

  /** Completes the loading of all features, and returns the applied log index. */
  finish(): number {
    const state = this.#state;
    const meta = this.#meta;
    if (meta === null) throw corruptStateError("its first record is missing");
    if (meta.clusterVersion > NEWEST_CLUSTER_VERSION)
      throw unknownClusterVersion("store_version", meta.clusterVersion);
    if (meta.nextPosition === 0) throw corruptStateError("positions begin at 1");
    state.clusterVersion = meta.clusterVersion;
    state.timeMs = meta.timeMs;
    state.lagMs = meta.lagMs;
    state.nextPosition = meta.nextPosition;
    state.nextSource = meta.nextSource;
    state.streamTag = meta.streamTag;
    state.formerTags = meta.formerTags;
    for (const loader of this.#loaders) loader.finish(meta);
    return meta.appliedIndex;
  }
}

/**
 * Estimates the total memory of a state that is too large to load. `soFar` is the size of the records already
 * loaded. Those in `rest` are loaded a few at a time, measured and discarded.
 */
function sizeWith(soFar: StateSize, rest: Iterator<StateRecord>): StateSize {
  const size = { ...soFar };
  for (let next = rest.next(); next.done !== true;) {
    const loader = new StateLoader(new State({}, HOOKS));
    for (; next.done !== true && loader.count < COUNTED_AT_ONCE; next = rest.next()) loader.take(next.value);
    const { memoryBytes, outsideBytes, topicCount } = loader.size;
    size.memoryBytes += memoryBytes;
    size.outsideBytes += outsideBytes;
    size.topicCount += topicCount;
  }
  return size;
}
