/**
 * The replicated state machine: envelopes go in, in log order, and results and effects come out, the same on every node. It uses no
 * clock, randomness or I/O. The replica stores the records from `takeChanges`.
 */

import type { Login } from "../base/access/model.js";
import type { AccessRules } from "../base/access/rules.js";
import { assertInvariant } from "../base/errors.js";
import type { GivenMemory, StateSize } from "../base/limits/limits.js";
import type { AlarmsView } from "./alarms/alarms.js";
import { applyCommand } from "./apply-command.js";
import { CORRECTIONS_SINCE, LOGIN_SERVICES_SINCE } from "./behaviour.js";
import type { Command, Envelope } from "./command.js";
import type { Consumer } from "./consumers/consumer-view.js";
import type { DelayedView } from "./delays/delay-view.js";
import { type SchedulesView, schedulesOf } from "./delays/rules/recur.js";
import {
  type Applied,
  type CommandResult,
  EffectList,
  type Failed,
  LATE,
  type SessionOwner,
  type StoredMessage,
} from "./effects.js";
import type { StoredPart } from "./feature.js";
import { FEATURES, needsOf, PUBLISH, rulesOf, STEPS, sizeOf } from "./features.js";
import { RecordSetHash } from "./hash.js";
import type { BacklogHold, Holdings, MemoryParts } from "./holdings.js";
import { leaveCluster } from "./leave-cluster.js";
import { loadState } from "./load-state.js";
import type { Needs } from "./needs.js";
import type { Presences } from "./presence/presences.js";
import { announceClients } from "./presence/rules/presence-commands.js";
import { RecordBatch, type StateChange } from "./records/record-batch.js";
import { encodeMeta, type FormerTag, META_KEY, type StateRecord } from "./records/records.js";
import type { RetentionRules } from "./retention/retention-rules.js";
import type { NodeUp } from "./sessions/nodes.js";
import type { Session } from "./sessions/session-view.js";
import type { ShareView } from "./shares/shared-groups.js";
import { type MachineOptions, State } from "./state.js";
import type { CalendarView } from "./stream/calendar.js";
import { refusalOfBudgets } from "./topics/rules/room.js";
import { mayEnd } from "./topics/rules/topic-commands.js";
import type { Topic } from "./topics/topics.js";

export type { StateChange } from "./records/record-batch.js";
export type { StateRecord } from "./records/records.js";
export type { NodeUp } from "./sessions/nodes.js";
export type { MachineOptions } from "./state.js";
export type { Topic } from "./topics/topics.js";

/** Records are hashed in portions of about this many bytes, so that a large state is never encoded at once. */
const HASH_CHUNK_BYTES = 1024 * 1024;
const NOTHING: readonly never[] = Object.freeze([]);

export interface ConsumersView {
  readonly size: number;
  byName(name: string): Consumer | undefined;
  byNumber(number: number): Consumer | undefined;
  /** Oldest first. */
  all(): Iterable<Consumer>;
  /** As `sharedHolds`. */
  holds(): Iterable<BacklogHold>;
}

/** Session figures for metrics. */
export interface SessionCounts {
  readonly sessions: number;
  readonly connected: number;
  readonly subscriptions: number;
  readonly willsPublished: number;
  /** Wills that were refused for a limit, an invalid topic or a missing right. */
  readonly willsDropped: number;
}

/** Figures of shared subscriptions for metrics; `SharedTally` explains the last three. */
export interface SharedCounts {
  readonly shares: number;
  /** Messages that members have not acknowledged, and messages that wait for a member with room. */
  readonly held: number;
  readonly waiting: number;
  readonly lost: number;
  readonly ended: number;
  readonly unheard: number;
}

/** Figures of delayed messages for metrics. The last four count those whose time came, since the machine was constructed. */
export interface DelayedCounts {
  readonly messages: number;
  readonly bytes: number;
  /** The names to which they go. */
  readonly topics: number;
  readonly published: number;
  /** The publisher had lost the right to write the topic. */
  readonly unauthorized: number;
  /** The topic could not be made, or retained messages were at their ceiling. */
  readonly refused: number;
  /** Occurrences that were later than their expiry. */
  readonly expired: number;
}

/** The earlier of two due times, of which 0 means never. */
function earlier(oneMs: number, otherMs: number): number {
  return oneMs === 0 || (otherMs !== 0 && otherMs < oneMs) ? otherMs : oneMs;
}

export class Machine {
  readonly schedules: SchedulesView;
  readonly #state: State;
  readonly #storedParts: readonly StoredPart[];
  #appliedIndex = 0;
  /** The applied index of the last `takeChanges`. */
  #takenIndex = 0;
  /** Kept until the state changes, because every publish that books memory asks for it. */
  #size: StateSize | null = null;

  constructor(options: MachineOptions = {}) {
    this.#state = new State(options);
    this.schedules = schedulesOf(this.#state);
    this.#storedParts = FEATURES.flatMap(({ stored }) => stored.map((name) => this.#state[name]));
  }

  /**
   * Builds a machine from its records; no records give an empty one. Foreign keys are skipped and values are copied. Throws
   * `FatalError` `store_corrupt`, `store_version` for records of a newer release, or `memory_too_small`.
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

  /** The log's time, milliseconds since 1970: the latest that any applied envelope brought. */
  get timeMs(): number {
    return this.#state.timeMs;
  }

  /** See `Envelope.lagMs`. */
  get lagMs(): number {
    return this.#state.lagMs;
  }

  /** See `LogTime`. */
  get offsetMs(): number {
    return this.#state.calendar.offsetMs;
  }

  get calendar(): CalendarView {
    return this.#state.calendar;
  }

  /** The stream's identity; "" before genesis. */
  get streamTag(): string {
    return this.#state.streamTag;
  }

  /** The stream's earlier tags, oldest first. */
  get formerTags(): readonly FormerTag[] {
    return this.#state.formerTags;
  }

  /** Position of the newest message; 0 before the first. */
  get head(): number {
    return this.#state.nextPosition - 1;
  }

  /** The version of the rules in force (behaviour.ts). */
  get behaviour(): number {
    return this.#state.behaviour;
  }

  get access(): AccessRules {
    return this.#state.access;
  }

  get topicCount(): number {
    return this.#state.topics.size;
  }

  /** Retained messages and their payload bytes, expired ones counted. */
  get retainedCount(): number {
    return this.#state.retained.count;
  }

  get retainedBytes(): number {
    return this.#state.retained.bytes;
  }

  /** See footprint.ts. */
  get size(): StateSize {
    this.#size ??= sizeOf(this.#state);
    return this.#size;
  }

  /** That of `size`, without counting the rest. */
  get reservedBytes(): number {
    return this.#state.delays.reservedBytes;
  }

  /** Whether the group has adopted the behaviour that the command needs, and the login that becomes its actor. */
  supports(command: Command, login: Login | null | undefined = command.actor?.login): boolean {
    if (login?.by === "service" && this.#state.behaviour < LOGIN_SERVICES_SINCE) return false;
    const since = command.kind === "publish" ? PUBLISH.since(command) : rulesOf(command).since(command);
    return this.#state.behaviour >= since;
  }

  needsOf(command: Command): Needs {
    return needsOf(this.#state, command);
  }

  /** The refusal that the machine would give, as far as it is known before. A possible repeat is left to the log. */
  refusalOf(needs: Needs): Failed | null {
    return needs.contradiction ?? (needs.mayBeRepeat ? null : refusalOfBudgets(this.#state, needs));
  }

  /** The missing topics that wills and delayed publishes will make. */
  get expectedTopicCount(): number {
    return this.#state.topics.expectedCount;
  }

  get memoryParts(): MemoryParts {
    return this.#state.memoryParts;
  }

  get holdings(): Pick<Holdings, "of" | "all" | "written"> {
    return this.#state.holdings;
  }

  get idempotencyKeyCount(): number {
    return this.#state.idempotency.size;
  }

  /** Whether a publish to the topic with this idempotency key would be a repeat. */
  knowsKey(topic: string, key: string): boolean {
    const id = this.topicByName(topic)?.id;
    return id !== undefined && this.#state.idempotency.find(id, key, this.#state.timeMs) !== undefined;
  }

  /**
   * Applies one committed envelope. A proposal that was applied before, or whose predecessor was not, changes nothing but the
   * applied index. Messages in the effects hold views of the envelope's payloads.
   */
  apply(envelope: Envelope, index: number): Applied {
    this.#advance(index);
    const { origin, incarnation, sequence, deadline } = envelope;
    const state = this.#state;
    const followsLate = deadline?.follows === true && state.origins.lastOf(origin).isLate === true;
    const outcome = state.origins.admit(origin, incarnation, sequence);
    if (outcome !== "applied") {
      return { origin, incarnation, sequence, outcome, results: NOTHING, effects: NOTHING };
    }
    if (envelope.timeMs > state.timeMs) {
      if (state.behaviour >= CORRECTIONS_SINCE) state.calendar.advance(state.timeMs, envelope.timeMs);
      state.timeMs = envelope.timeMs;
    }
    state.lagMs = envelope.lagMs ?? state.lagMs;
    const isLate = followsLate || (deadline !== undefined && state.timeMs > deadline.atMs);
    if (isLate) state.origins.markLate(origin);
    state.nodes.heard(origin, incarnation);
    const effects = new EffectList();
    effects.lacksRoom = envelope.lacksRoom === true;
    for (const expire of STEPS.expire) expire(state);
    for (const runDue of effects.lacksRoom ? STEPS.runDueWithoutRoom : STEPS.runDue) runDue(state, effects);
    const results: CommandResult[] = [];
    const { clientEvents } = state.presences;
    for (const command of envelope.commands) {
      const isRefused = isLate && !rulesOf(command).outlivesDeadline(command);
      results.push(isRefused ? LATE : applyCommand(state, command, envelope, effects));
      if (clientEvents.length > 0) announceClients(state, effects);
    }
    for (const settle of STEPS.settle) settle(state, effects);
    return { origin, incarnation, sequence, outcome, isLate, results, effects: effects.finish() };
  }

  /** Takes note of a log entry without an envelope (a new leader's, a change of membership). */
  skip(index: number): void {
    this.#advance(index);
    this.#state.consumers.leaderChanged(this.#state.timeMs);
    this.#state.alarms.deafened();
  }

  #advance(index: number): void {
    assertInvariant(index > this.#appliedIndex, `entry ${index} comes after entry ${this.#appliedIndex}`);
    this.#appliedIndex = index;
    this.#size = null;
  }

  /** Only while no node runs on this state; see leave-cluster.ts. The change is stored with the next entry. */
  leaveCluster(): void {
    leaveCluster(this.#state);
    this.#size = null;
  }

  topicByName(name: string): Topic | undefined {
    return this.#state.topics.byName(name);
  }

  topicById(id: number): Topic | undefined {
    return this.#state.topics.byId(id);
  }

  /** Whether a topic ends when none of its messages is kept any more. */
  mayEnd(topic: Topic): boolean {
    return mayEnd(this.#state, topic);
  }

  /** The highest position of an ended topic that one of the filters matches; 0 for none. A wildcard finds only the latest of them. */
  pastThrough(filters: readonly string[]): number {
    const { pastTopics, forgottenNames } = this.#state;
    let through = pastTopics.newestOf(filters);
    if (pastTopics.forgottenThrough > through)
      for (const name of filters) through = Math.max(through, forgottenNames.positionOf(name));
    return through;
  }

  /** No ended topic whose name is forgotten had a message above this position. */
  get forgottenThrough(): number {
    return this.#state.pastTopics.forgottenThrough;
  }

  /** Every topic, in no particular order. */
  allTopics(): Iterable<Topic> {
    return this.#state.topics.all();
  }

  session(number: number): Session | undefined {
    return this.#state.sessions.byNumber(number);
  }

  sessionOf(clientId: string): Session | undefined {
    return this.#state.sessions.byClientId(clientId);
  }

  sessionsAwayOf(user: string): number {
    return this.#state.sessions.awayOf(user);
  }

  /** At most `limit` sessions whose number comes after `after`, in the order of their numbers. */
  sessions(after: number, limit: number): readonly Session[] {
    return this.#state.sessions.page(after, limit);
  }

  /** The sessions that are connected to this process, in no particular order. */
  sessionsAt({ node, incarnation }: SessionOwner): readonly Session[] {
    const known = this.#state.nodes.get(node);
    return known === undefined || known.owner.incarnation !== incarnation ? [] : [...known.sessions];
  }

  /** When the next will, session expiry, delayed publish, alarm, or end of a lease or a presence is due; 0 for none. It takes effect with the first envelope from then on. */
  nextDueMs(hasRoom = true): number {
    let dueMs = 0;
    for (const { nextDueMs, dueNeedsRoom } of FEATURES)
      if (hasRoom || dueNeedsRoom !== true) dueMs = earlier(dueMs, nextDueMs(this.#state));
    return dueMs;
  }

  /** The bytes of all delayed messages and wills, which no command has to ask room for when their time comes. */
  get owedBytes(): number {
    return this.#state.delays.bytes + this.#state.sessions.willBytes;
  }

  /** The delayed publishes that wait, of one topic or of all, in no particular order. Entries may be applied during the walk. */
  delayed(topic: string | null = null): Iterable<DelayedView> {
    const { delays } = this.#state;
    return topic === null ? delays.all() : delays.ofTopic(topic);
  }

  delayedCounts(): DelayedCounts {
    const { messages, bytes, topics, tally } = this.#state.delays;
    return { messages, bytes, topics, ...tally };
  }

  /** Whether a delayed publish to the topic waits. */
  isAwaited(topic: string): boolean {
    return this.#state.delays.hasTopic(topic);
  }

  /** The nodes that count as up, by name. */
  nodesUp(): readonly NodeUp[] {
    return this.#state.nodes.up();
  }

  get edgeCount(): number {
    return this.#state.nodes.edgeCount;
  }

  /** Wills are counted since this machine was constructed. */
  sessionCounts(): SessionCounts {
    const { sessions, counters } = this.#state;
    const { size, connected, subscriptions } = sessions;
    return { sessions: size, connected, subscriptions, ...counters };
  }

  /** By the `source` of their subscriptions. */
  get shares(): ReadonlyMap<number, ShareView> {
    return this.#state.shares.byNumber;
  }

  /** Losses are counted since this machine was constructed. */
  sharedCounts(): SharedCounts {
    const { shares } = this.#state;
    return { shares: shares.size, ...shares.counts };
  }

  /** The messages that retention must keep for shares: all that match the filter, from the position on. */
  sharedHolds(): Iterable<BacklogHold> {
    return this.#state.shares.holds();
  }

  get presences(): Pick<Presences, "size" | "holders" | "announcesClients" | "byTopic" | "all"> {
    return this.#state.presences;
  }

  get retention(): Pick<RetentionRules, "size" | "current" | "get" | "uses" | "isRefusing"> {
    return this.#state.retention;
  }

  get alarms(): AlarmsView {
    return this.#state.alarms;
  }

  get consumers(): ConsumersView {
    return this.#state.consumers;
  }

  /** The last proposal of a node that was applied; zeros when there is none. */
  lastProposalOf(origin: string): { readonly incarnation: number; readonly sequence: number } {
    return this.#state.origins.lastOf(origin);
  }

  /**
   * At most `limit` topics whose name starts with `prefix` and comes after the name `after`, in the order of UTF-16 code units.
   */
  listTopics(prefix: string, after: string | null, limit: number): readonly Topic[] {
    return this.#state.topics.page(prefix, after, limit);
  }

  /** See `TopicList.inOrder`. */
  topicsInOrder(newMax: number): readonly Topic[] | null {
    return this.#state.topics.inOrder(newMax);
  }

  /** The retained message of one topic; `undefined` when there is none or it is expired at `nowMs`. */
  retained(topicName: string, nowMs: number): StoredMessage | undefined {
    const topic = this.#state.topics.byName(topicName);
    return topic === undefined ? undefined : this.#state.retained.get(topic.id, nowMs);
  }

  /** The retained messages that match one of the filters, in position order; those expired at `nowMs` are left out. */
  retainedMatching(filters: readonly string[], nowMs: number): StoredMessage[] {
    return this.#state.retained.matching(filters, nowMs);
  }

  /** About how many records `takeChanges` would give. */
  get changedCount(): number {
    return this.#storedParts.reduce((count, { changedCount = 0 }) => count + changedCount, 0);
  }

  /**
   * The records changed since the last call, one for each key, to be stored in one transaction. Each change is returned only once,
   * so a caller that fails to store it must stop or add it to the next transaction.
   */
  takeChanges(): readonly StateChange[] {
    return this.takeSomeChanges(Number.POSITIVE_INFINITY).changes;
  }

  /** Forgets the changes, for a copy of the state that is not stored. */
  dropChanges(): void {
    const out = new RecordBatch(HASH_CHUNK_BYTES);
    out.isDropped = true;
    for (const part of this.#storedParts) part.writeChanges(out);
  }

  /**
   * `takeChanges` in parts of about `recordsMax` records, between which entries may be applied: a record that changes again comes
   * again. All parts up to one that `isLast` make one transaction, in their order, with the state as of that last call.
   */
  takeSomeChanges(recordsMax: number): {
    readonly changes: readonly StateChange[];
    readonly isLast: boolean;
  } {
    if (this.#takenIndex === this.#appliedIndex) return { changes: NOTHING, isLast: true };
    const out = new RecordBatch();
    out.recordsMax = recordsMax;
    this.#writeMeta(out, this.#appliedIndex);
    for (const part of this.#storedParts) {
      part.writeChanges(out);
      if (out.isFull) return { changes: out.take(), isLast: false };
    }
    this.#takenIndex = this.#appliedIndex;
    return { changes: out.take(), isLast: true };
  }

  /**
   * Sixteen hexadecimal digits that are the same for the same state, however it came about. The applied index is not part of
   * it: entries that change nothing do not change the hash. Walks the whole state.
   */
  stateHash(): string {
    const hash = new RecordSetHash();
    const addAll = (changes: readonly StateChange[]): void => {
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
      behaviour,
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
      behaviour,
      lagMs: this.lagMs,
    });
    out.put(META_KEY);
  }
}
