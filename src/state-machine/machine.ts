/**
 * The replicated state machine. It applies batches of commands in log order, and produces the same results
 * and effects on every node. It uses no clock, randomness or I/O. The replica persists the records that
 * `takeChanges` returns.
 */

import { invariantError } from "../../common/errors.ts";
import type { GivenMemory, StateSize } from "../base/limits/limits.ts";
import { ActiveFeatures } from "./active-features.ts";
import { applyCommand } from "./apply-command.ts";
import { BASE_FORMAT_VERSION } from "./cluster-version.ts";
import type { Command, Envelope, PublishCommand } from "./command.ts";
import { type Applied, type CommandResult, EffectList, type Failed, LATE } from "./effects.ts";
import type { StoredPart } from "./feature.ts";
import {
  FEATURES,
  HOOKS,
  MESSAGE_HOOKS,
  needsOf,
  type Queries,
  rulesOf,
  sinceOfCommand,
} from "./features.ts";
import { RecordSetHash } from "./hash.ts";
import type { Holdings, MemoryParts } from "./holdings.ts";
import { leaveCluster } from "./leave-cluster.ts";
import { loadState } from "./load-state.ts";
import type { Needs } from "./needs.ts";
import { announceClients } from "./presence/rules/presence-commands.ts";
import { RecordBatch, type RecordChange } from "./records/record-batch.ts";
import { encodeMeta, type FormerTag, META_KEY, type StateRecord } from "./records/records.ts";
import { CORRECTIONS_SINCE, MAJORITY_TIME_SINCE, PUBLISHERS_SINCE } from "./replay-rules.ts";
import { type MachineOptions, State } from "./state.ts";
import { checkRetentionBudgets } from "./topics/rules/capacity.ts";

export type { RecordChange as StateChange } from "./records/record-batch.ts";
export type { StateRecord } from "./records/records.ts";

export type { MachineOptions } from "./state.ts";
export type { Topic } from "./topics/topics.ts";

/**
 * Records are hashed in portions of about this many bytes, so that a large state is never encoded at once.
 */
const HASH_CHUNK_BYTES = 1024 * 1024;
/** The leader appends an entry to an idle log every minute, so a gap of twice that length was an outage. */
const OUTAGE_GAP_MS = 120_000;
const NOTHING: readonly never[] = Object.freeze([]);

export interface Machine extends Queries {}

// biome-ignore lint/suspicious/noUnsafeDeclarationMerging: the constructor assigns the queries of the table that gives their type.
export class Machine {
  readonly #state: State;
  readonly #active: ActiveFeatures;
  readonly #storedParts: readonly StoredPart[];
  #appliedIndex = 0;
  /** The applied log index at the time of the last `takeChanges` call. */
  #takenIndex = 0;
  /** The value of `changedCount` after the last `takeSomeChanges`, or Infinity if that took all changes. */
  #leftCount = Number.POSITIVE_INFINITY;
  /** The time of the last batch, or 0 if an outage has begun since. See `State.resumedMs`. */
  #lastWorkingMs = 0;

  constructor(options: MachineOptions = {}) {
    this.#state = new State(options, HOOKS);
    this.#active = new ActiveFeatures(this.#state);
    for (const feature of FEATURES) Object.assign(this, feature.queries?.(this.#state));
    this.#storedParts = FEATURES.flatMap(({ stored }) => stored.map((name) => this.#state[name]));
  }

  /**
   * Builds a state machine from its stored records, or an empty one if there are none. Unrelated keys are
   * skipped, and values are copied. Throws `FatalError` `store_corrupt`, `store_version` for records of a
   * newer release, or `memory_too_small`.
   */
  static load(records: Iterable<StateRecord>, options: MachineOptions = {}, memory?: GivenMemory): Machine {
    const machine = new Machine(options);
    machine.#appliedIndex = loadState(machine.#state, records, memory);
    machine.#takenIndex = machine.#appliedIndex;
    return machine;
  }

  /** Index of the last log entry that was applied or skipped; 0 before the first. */
  get appliedIndex(): number {
    return this.#appliedIndex;
  }

  /**
   * The current time on the cluster's replicated clock, in milliseconds since 1970. It is the latest
   * timestamp of any applied log entry.
   */
  get timeMs(): number {
    return this.#state.timeMs;
  }

  /**
   * How far the cluster's replicated clock may be behind real time. After an outage, it advances only by the
   * downtime on which a majority of the nodes agree. If the outage may have lasted 60 seconds but they agree
   * on only 50, this is 10 seconds. See `Envelope.lagMs`.
   */
  get lagMs(): number {
    return this.#state.lagMs;
  }

  /** The offset to add to the cluster's replicated clock to get wall-clock time. See `LogTime`. */
  get offsetMs(): number {
    return this.#state.calendar.offsetMs;
  }

  /**
   * The random suffix of this cluster's event ids, which tells them apart from ids of another cluster or from
   * before a restore. It is "" until the first leader has chosen it.
   */
  get streamTag(): string {
    return this.#state.streamTag;
  }

  /**
   * The suffixes that event ids had earlier, oldest first. Each restore from a backup starts a new suffix,
   * and the old ones are kept so that clients can still resume from old event ids.
   */
  get formerTags(): readonly FormerTag[] {
    return this.#state.formerTags;
  }

  /** Position of the newest message; 0 before the first. */
  get head(): number {
    return this.#state.nextPosition - 1;
  }

  /** The cluster version currently in effect. See cluster-version.ts. */
  get clusterVersion(): number {
    return this.#state.clusterVersion;
  }

  /** The estimated memory use of the state. See footprint.ts. */
  get size(): StateSize {
    return this.#active.size;
  }

  /** Returns whether the cluster version is high enough for this command. */
  supports(command: Command): boolean {
    const since = command.kind === "publish" ? BASE_FORMAT_VERSION : sinceOfCommand(command);
    return this.#state.clusterVersion >= since;
  }

  needsOf(command: Command): Needs {
    return needsOf(this.#state, command);
  }

  /**
   * Returns the error with which a command is expected to fail, or `null`, so that a node can reject it
   * without proposing it to Raft. `needs` describes the command's writes, which may conflict with each other
   * or go to full topics.
   *
   * A possible retry is not rejected for a full topic, because its message may already be stored.
   */
  predictFailure(needs: Needs): Failed | null {
    return needs.contradiction ?? (needs.mayBeRepeat ? null : checkRetentionBudgets(this.#state, needs));
  }

  /** Returns whether a feature's reaction to a publish at QoS 0 needs a synced write. See `MessageHooks`. */
  reactionNeedsSync(publish: PublishCommand): boolean {
    return MESSAGE_HOOKS.some(({ needsSync }) => needsSync(this.#state, publish));
  }

  /** Returns whether a feature's reaction to a publish could start a timer. See `MessageHooks`. */
  reactionMayStartTimer(): boolean {
    return MESSAGE_HOOKS.some(({ mayStartTimer }) => mayStartTimer(this.#state));
  }

  get memoryParts(): MemoryParts {
    return this.#state.memoryParts;
  }

  get holdings(): Pick<Holdings, "of" | "all" | "written"> {
    return this.#state.holdings;
  }

  /**
   * Applies one committed batch of commands. A batch that is a duplicate, lacks its predecessor or was checked
   * against other schemas changes only the applied index. Messages in the returned effects are views into the batch's payloads.
   */
  apply(envelope: Envelope, index: number): Applied {
    this.#advance(index);
    const { origin, incarnation, sequence, deadline } = envelope;
    const state = this.#state;
    const followsLate = deadline?.follows === true && state.origins.lastOf(origin).isLate === true;
    const isOutdated =
      (envelope.schemaRevision ?? 0) !== state.schemas.revision && envelope.commands.length > 0;
    const outcome = isOutdated ? "outdated" : state.origins.admit(origin, incarnation, sequence);
    if (outcome !== "applied") {
      return { origin, incarnation, sequence, outcome, results: NOTHING, effects: NOTHING };
    }
    if (envelope.timeMs > state.timeMs) {
      if (state.clusterVersion >= CORRECTIONS_SINCE) state.calendar.advance(state.timeMs, envelope.timeMs);
      state.timeMs = envelope.timeMs;
    }
    state.lagMs = envelope.lagMs ?? state.lagMs;
    state.maySlew = state.clusterVersion < MAJORITY_TIME_SINCE;
    const isLate = followsLate || (deadline !== undefined && state.timeMs > deadline.atMs);
    if (isLate) state.origins.markLate(origin);
    state.nodes.markUp(origin, incarnation);
    const effects = new EffectList();
    effects.lacksCapacity = envelope.lacksCapacity === true;
    if (state.timeMs - this.#lastWorkingMs > OUTAGE_GAP_MS) state.resumedMs = state.timeMs;
    this.#lastWorkingMs = effects.lacksCapacity ? 0 : state.timeMs;
    effects.recordsPublishers =
      envelope.recordsPublishers === true && state.clusterVersion >= PUBLISHERS_SINCE;
    const isTimerDue = this.#active.begin(envelope.commands);
    for (const { expire } of this.#active.list) expire?.(state);
    if (isTimerDue) this.#runTimers(effects);
    const results: CommandResult[] = [];
    const { clientEvents } = state.presences;
    for (const command of envelope.commands) {
      const isRefused = isLate && !rulesOf(command).outlivesDeadline(command);
      results.push(isRefused ? LATE : applyCommand(state, command, envelope, effects));
      if (clientEvents.length > 0) announceClients(state, effects);
    }
    for (const { settle } of this.#active.list) settle?.(state, effects);
    return { origin, incarnation, sequence, outcome, isLate, results, effects: effects.finish() };
  }

  #runTimers(effects: EffectList): void {
    for (const { runDue, dueNeedsCapacity } of FEATURES)
      if (!effects.lacksCapacity || dueNeedsCapacity !== true) runDue?.(this.#state, effects);
  }

  /** Advances past a log entry without commands: a new leader's first entry, or a membership change. */
  skip(index: number): void {
    this.#advance(index);
    this.#lastWorkingMs = 0;
    for (const { leaderChanged } of FEATURES) leaderChanged?.(this.#state);
    this.#active.activateAll();
  }

  #advance(index: number): void {
    if (index <= this.#appliedIndex)
      throw invariantError(`entry ${index} comes after entry ${this.#appliedIndex}`);
    this.#appliedIndex = index;
  }

  /**
   * Prepares the state for starting a new cluster (see leave-cluster.ts). Call it only while the node is
   * offline. The change is persisted with the next log entry.
   */
  leaveCluster(): void {
    leaveCluster(this.#state);
    this.#active.activateAll();
  }

  /**
   * Returns when the state machine's earliest timer is due, on the cluster's replicated clock, or 0 if there
   * is none. The timer fires with the first batch of commands at or after that time. If `hasCapacity` is
   * false, the disks are full and timers that store messages are ignored.
   */
  nextDueMs(hasCapacity = true): number {
    return this.#active.nextDueMs(hasCapacity);
  }

  /** The approximate number of records that `takeChanges` would return. */
  get changedCount(): number {
    return this.#storedParts.reduce((count, { changedCount = 0 }) => count + changedCount, 0);
  }

  /**
   * Returns the records changed since the last call, one per key, to be stored in one transaction. Each
   * change is returned only once, so a caller that fails to store it must stop or add it to the next
   * transaction.
   */
  takeChanges(): readonly RecordChange[] {
    return this.takeSomeChanges(Number.POSITIVE_INFINITY).changes;
  }

  /** Discards the pending record changes. It is used for a copy of the state that is never persisted. */
  dropChanges(): void {
    const out = new RecordBatch(HASH_CHUNK_BYTES);
    out.isDropped = true;
    for (const part of this.#storedParts) part.writeChanges(out);
  }

  /**
   * Works like `takeChanges`, but returns about `recordsMax` records per call. Entries may be applied between
   * calls, and a record that changes again is returned again. Store all parts up to the one with `isLast` in
   * one transaction, in order; the result is the state as of that last call.
   *
   * A call also takes twice as many records as have changed since the previous one. Otherwise a flood of new
   * and evicted topics would outrun the checkpoint, and the changes would fill the memory.
   */
  takeSomeChanges(recordsMax: number): {
    readonly changes: readonly RecordChange[];
    readonly isLast: boolean;
  } {
    if (this.#takenIndex === this.#appliedIndex) return { changes: NOTHING, isLast: true };
    const out = new RecordBatch();
    out.recordsMax = recordsMax + 2 * Math.max(0, this.changedCount - this.#leftCount);
    this.#writeMeta(out, this.#appliedIndex);
    for (const part of this.#storedParts) {
      part.writeChanges(out);
      if (!out.isFull) continue;
      this.#leftCount = this.changedCount;
      return { changes: out.take(), isLast: false };
    }
    this.#leftCount = Number.POSITIVE_INFINITY;
    this.#takenIndex = this.#appliedIndex;
    return { changes: out.take(), isLast: true };
  }

  /**
   * Returns a hash of the state as 16 hexadecimal digits. Equal states have equal hashes, however they were
   * reached. The applied index is excluded, so entries that change nothing do not change the hash. It
   * traverses the whole state.
   */
  stateHash(): string {
    const hash = new RecordSetHash();
    const addAll = (changes: readonly RecordChange[]): void => {
      for (const { key, value } of changes) if (value !== null) hash.add(key, value);
    };
    const out = new RecordBatch(HASH_CHUNK_BYTES, addAll);
    this.#writeMeta(out, 0);
    for (const part of this.#storedParts) part.writeAll(out);
    addAll(out.take());
    return hash.digest();
  }

  #writeMeta(out: RecordBatch, appliedIndex: number): void {
    const {
      timeMs,
      nextPosition,
      streamTag,
      formerTags,
      topics,
      idempotency,
      sessions,
      nextSource,
      clusterVersion,
    } = this.#state;
    encodeMeta(out.writer, {
      appliedIndex,
      timeMs,
      nextPosition,
      nextTopicId: topics.nextId,
      nextIdempotencyNumber: idempotency.nextNumber,
      streamTag,
      nextSessionNumber: sessions.nextNumber,
      nextSource,
      formerTags,
      clusterVersion,
      lagMs: this.lagMs,
    });
    out.put(META_KEY);
  }
}
