/** Rebuilds the state from the records of a checkpoint or snapshot. Inconsistent records stop the node. */
import { ownedCopy } from "../commands/codec/owned-copy.js";
import { canHold, type GivenMemory, type StateSize } from "../limits/limits.js";
import { NEWEST_BEHAVIOUR, unknownBehaviour } from "./behaviour.js";
import { decodeConsumer, decodePage, JOB_PAGE_PREFIX, loadJobs } from "./consumers/consumer-records.js";
import type { ConsumerState } from "./consumers/consumer-state.js";
import type { JobState } from "./consumers/job-table.js";
import { DELAY_PREFIX } from "./delays/delays.js";
import {
  COSTS,
  keyCost,
  retainedCost,
  retainedOutside,
  sessionCost,
  subscriptionsCost,
  tooLittleMemory,
  willCost,
} from "./footprint.js";
import { PRESENCE_PREFIX } from "./presence/presences.js";
import {
  corrupt,
  decodeIdempotency,
  decodeMeta,
  decodeOrigin,
  decodeRetained,
  type IdempotencyRecord,
  META_KEY,
  type Meta,
  numberOf,
  type RetainedRecord,
  type StateRecord,
} from "./records/records.js";
import { LAST_WORDS_PREFIX } from "./sessions/last-words.js";
import { NODE_PREFIX, ORIGIN_PREFIX } from "./sessions/nodes.js";
import {
  decodeNode,
  decodeProgress,
  decodeSession,
  type LoadedSession,
  type ProgressRecord,
} from "./sessions/session-records.js";
import { willBytesOf } from "./sessions/sessions.js";
import type { Waiting } from "./shares/shared-backlog.js";
import type { SharedGroup } from "./shares/shared-group.js";
import {
  decodeMember,
  decodeShare,
  decodeWaiting,
  type MemberRecord,
  parseShareKey,
  SHARE_PREFIX,
} from "./shares/shared-records.js";
import { State } from "./state.js";
import { DELAYS_TOPIC_ID } from "./topics/idempotency.js";
import { RetainedMessage } from "./topics/retained-message.js";

/** A record that is loaded after all topics, in sorted order. */
interface Numbered<Value> {
  readonly number: number;
  readonly value: Value;
}

/** Records that are counted together once the state is known to be too large. */
const COUNTED_AT_ONCE = 1_000;

/**
 * Fills an empty state from records in any order; keys that are not the machine's are passed over. Returns the applied index. Throws
 * `FatalError` `store_corrupt`, `store_version` when a newer release wrote them, or `memory_too_small` before they have filled the `memory`.
 */
export function loadState(state: State, records: Iterable<StateRecord>, memory?: GivenMemory): number {
  const parts = new Parts(state);
  const rest = records[Symbol.iterator]();
  for (const record of { [Symbol.iterator]: () => rest }) {
    parts.take(record);
    if (memory !== undefined && !canHold(memory, parts)) throw tooLittleMemory(memory, sizeWith(parts, rest));
  }
  return parts.count === 0 ? 0 : finish(state, parts, memory);
}

/** The decoded records that have to wait for others. It keeps no view: the store may use a value's bytes again for the next record. */
class Parts implements StateSize {
  meta: Meta | null = null;
  readonly retained: RetainedMessage[] = [];
  readonly idempotency: Numbered<IdempotencyRecord>[] = [];
  readonly past: StateRecord[] = [];
  readonly consumers: ConsumerState[] = [];
  /** By the number of their consumer. */
  readonly jobs = new Map<number, JobState[]>();
  readonly sessions: SessionLoader;
  readonly shares: SharedLoader;
  count = 0;
  readonly #state: State;
  #waitingBytes = 0;
  #waitingOutsideBytes = 0;

  constructor(state: State) {
    this.#state = state;
    this.sessions = new SessionLoader(state);
    this.shares = new SharedLoader(state);
  }

  /** No more than the finished state will count. */
  get memoryBytes(): number {
    return this.#state.memoryBytes + this.#waitingBytes + this.sessions.memoryBytes;
  }

  get outsideBytes(): number {
    return this.#waitingOutsideBytes + this.#state.delays.outsideBytes;
  }

  get topicCount(): number {
    return this.#state.topicCount;
  }

  take(record: StateRecord): void {
    const { key, value } = record;
    const state = this.#state;
    if (key === META_KEY) this.meta = decodeMeta(value);
    else if (key.startsWith("t/")) state.topics.load(record);
    else if (key.startsWith(DELAY_PREFIX)) state.delays.load(record);
    else if (key.startsWith("e/")) this.past.push({ key, value: ownedCopy(value) });
    else if (key.startsWith(PRESENCE_PREFIX)) state.presences.load(record);
    else if (key.startsWith(LAST_WORDS_PREFIX)) state.lastWords.load(record);
    else if (key.startsWith("c/")) this.#takeConsumer(record);
    else if (key.startsWith(JOB_PAGE_PREFIX)) this.#takeJobs(record);
    else if (key.startsWith("r/")) this.#takeRetained(numberOf("r", key), decodeRetained(value));
    else if (key.startsWith("i/")) this.#takeKey(numberOf("i", key), decodeIdempotency(value));
    else if (key.startsWith(ORIGIN_PREFIX)) {
      state.origins.load(key.slice(ORIGIN_PREFIX.length), decodeOrigin(value));
    } else if (!this.sessions.take(record) && !this.shares.take(record) && !state.accessRecords.take(record))
      return;
    this.count += 1;
  }

  #takeRetained(id: number, record: RetainedRecord): void {
    this.retained.push(new RetainedMessage({ id, name: "" }, record, record.user));
    this.#waitingBytes += retainedCost(record) + COSTS.leaf;
    this.#waitingOutsideBytes += retainedOutside(record);
  }

  #takeConsumer(record: StateRecord): void {
    const consumer = decodeConsumer(record, (made) => this.#state.consumers.create(made));
    this.consumers.push(consumer);
    this.#waitingBytes += COSTS.consumer + COSTS.job * consumer.size;
  }

  #takeJobs(record: StateRecord): void {
    const { consumer, jobs } = decodePage(record);
    const known = this.jobs.get(consumer);
    if (known === undefined) this.jobs.set(consumer, jobs);
    else known.push(...jobs);
    this.#waitingBytes += COSTS.job * jobs.length;
  }

  #takeKey(number: number, value: IdempotencyRecord): void {
    this.idempotency.push({ number, value });
    this.#waitingBytes += keyCost(value);
  }
}

/** Adds the size of the remaining records, without keeping them. */
function sizeWith(
  { memoryBytes, outsideBytes, topicCount }: StateSize,
  rest: Iterator<StateRecord>,
): StateSize {
  const size = { memoryBytes, outsideBytes, topicCount };
  for (let next = rest.next(); next.done !== true; ) {
    const parts = new Parts(new State({}));
    for (; next.done !== true && parts.count < COUNTED_AT_ONCE; next = rest.next()) parts.take(next.value);
    size.memoryBytes += parts.memoryBytes;
    size.outsideBytes += parts.outsideBytes;
    size.topicCount += parts.topicCount;
  }
  return size;
}

function finish(state: State, parts: Parts, memory: GivenMemory | undefined): number {
  const { meta, past, retained, idempotency, sessions, shares } = parts;
  if (meta === null) throw corrupt("its first record is missing");
  if (meta.behaviour > NEWEST_BEHAVIOUR) throw unknownBehaviour("store_version", meta.behaviour);
  if (meta.nextPosition === 0) throw corrupt("positions begin at 1");
  state.behaviour = meta.behaviour;
  state.timeMs = meta.timeMs;
  state.lagMs = meta.lagMs ?? 0;
  state.nextPosition = meta.nextPosition;
  state.streamTag = meta.streamTag;
  state.formerTags = meta.formerTags;
  if (state.topics.nextId > meta.nextTopicId) throw corrupt("a topic is newer than the state");
  state.topics.nextId = meta.nextTopicId;
  state.idempotency.nextNumber = meta.nextIdempotencyNumber;
  past.sort((a, b) => (a.key < b.key ? -1 : 1));
  for (const record of past) state.pastTopics.load(record);
  loadRetained(state, retained, memory);
  loadIdempotency(state, idempotency);
  sessions.finish(meta);
  shares.finish();
  state.delays.loaded();
  loadConsumers(state, parts.consumers, parts.jobs);
  for (const { number } of state.presences.all())
    if (number >= state.nextSource) throw corrupt("a presence is newer than the state");
  return meta.appliedIndex;
}

function loadRetained(state: State, messages: RetainedMessage[], memory: GivenMemory | undefined): void {
  messages.sort((a, b) => a.position - b.position);
  for (const message of messages) {
    const { id } = message.topic;
    const topic = state.topics.byId(id);
    if (topic === undefined) throw corrupt(`a retained message of topic ${id}, which does not exist`);
    if (message.position >= state.nextPosition) throw corrupt("a retained message is newer than the state");
    message.topic = topic.ref;
    state.retained.load(message);
    // Only now is the tree of names built.
    if (memory !== undefined && !canHold(memory, state)) throw tooLittleMemory(memory, state);
  }
}

function loadConsumers(state: State, consumers: ConsumerState[], jobs: Map<number, JobState[]>): void {
  for (const consumer of consumers.sort((a, b) => a.number - b.number)) {
    if (consumer.revision >= state.nextSource || consumer.newest > state.head)
      throw corrupt(`consumer ${consumer.number} is newer than the state`);
    if (state.consumers.byName(consumer.name) !== undefined)
      throw corrupt(`two consumers of one name, ${consumer.number} among them`);
    if (consumer.table.changedPages !== null) {
      loadJobs(consumer, jobs.get(consumer.number)?.sort((a, b) => a.number - b.number) ?? []);
      jobs.delete(consumer.number);
    }
    consumer.fitToRights(state.access);
    state.consumers.load(consumer);
  }
  if (jobs.size > 0) throw corrupt("jobs without a consumer");
}

function loadIdempotency(state: State, records: Numbered<IdempotencyRecord>[]): void {
  records.sort((a, b) => a.number - b.number);
  for (const { number, value } of records) {
    if (value.topicId !== DELAYS_TOPIC_ID && state.topics.byId(value.topicId) === undefined) {
      throw corrupt(`an idempotency key of topic ${value.topicId}, which does not exist`);
    }
    if (number >= state.idempotency.nextNumber) throw corrupt("an idempotency key is newer than the state");
    state.idempotency.load(number, value);
  }
}

/** Collects sessions until their progress and their nodes have been read too. */
class SessionLoader {
  /** Of the sessions that wait, without the bodies of their wills, which lie outside the heap. */
  memoryBytes = 0;
  readonly #state: State;
  readonly #sessions: LoadedSession[] = [];
  readonly #progress = new Map<number, ProgressRecord>();

  constructor(state: State) {
    this.#state = state;
  }

  /** Returns false unless the record is a session, its progress or a node. */
  take({ key, value }: StateRecord): boolean {
    if (key.startsWith("s/")) this.#takeSession(decodeSession(numberOf("s", key), value));
    else if (key.startsWith("p/")) this.#progress.set(numberOf("p", key), decodeProgress(value));
    else if (key.startsWith(NODE_PREFIX)) {
      this.#state.nodes.load(key.slice(NODE_PREFIX.length), decodeNode(value));
    } else return false;
    return true;
  }

  /** After the last record. Throws `FatalError` `store_corrupt`. */
  finish(meta: Meta): void {
    const { sessions } = this.#state;
    this.#sessions.sort((a, b) => a.session.number - b.session.number);
    for (const loaded of this.#sessions) this.#add(loaded);
    this.#state.passes.loaded();
    if (this.#progress.size > 0) throw corrupt("a session is missing whose progress is there");
    if ((this.#sessions.at(-1)?.session.number ?? 0) >= meta.nextSessionNumber) {
      throw corrupt("a session is newer than the state");
    }
    sessions.nextNumber = meta.nextSessionNumber;
    this.#state.nextSource = meta.nextSource;
  }

  #takeSession(loaded: LoadedSession): void {
    const { clientId, subscriptions, will } = loaded.session;
    this.#sessions.push(loaded);
    this.memoryBytes +=
      sessionCost(clientId) + subscriptionsCost(subscriptions) + willCost(will) - willBytesOf(will);
  }

  #add({ session, node }: LoadedSession): void {
    const { nodes, sessions } = this.#state;
    const { number } = session;
    const progress = this.#progress.get(number);
    this.#progress.delete(number);
    if ((progress !== undefined) !== session.isKept)
      throw corrupt(`session ${number} and its progress differ`);
    if (progress !== undefined) {
      session.sentThrough = progress.sentThrough;
      session.live = progress.live;
      session.inflight = progress.inflight;
      if (progress.passes.length > 0) session.passes = progress.passes;
      for (const packetId of progress.incoming) session.addIncoming(packetId);
    } else session.live.through = session.openedAt;
    if (node !== null) {
      const owner = nodes.get(node);
      if (owner === undefined)
        throw corrupt(`session ${number} is connected to node ${node}, which is not known`);
      session.owner = owner.owner;
      owner.sessions.add(session);
    }
    sessions.load(session);
    this.#state.passes.load(session);
  }
}

/** The messages that one member holds in one share. */
interface Held extends MemberRecord {
  readonly session: number;
}

interface Chunk {
  readonly number: number;
  readonly items: Waiting[];
}

/** Collects shares until the sessions, which hold the memberships, are loaded. */
class SharedLoader {
  readonly #state: State;
  readonly #groups: SharedGroup[] = [];
  readonly #held = new Map<number, Held[]>();
  readonly #chunks = new Map<number, Chunk[]>();

  constructor(state: State) {
    this.#state = state;
  }

  /** Returns false unless the record belongs to a share. */
  take({ key, value }: StateRecord): boolean {
    if (!key.startsWith(SHARE_PREFIX)) return false;
    const { share, part, number } = parseShareKey(key);
    if (part === "share") {
      const record = decodeShare(value);
      const group = this.#state.shares.newGroup(share, record.share, record.filter);
      group.ring.last = record.lastGiven;
      group.backlog.nextChunk = record.nextChunk;
      this.#groups.push(group);
    } else if (part === "member") {
      listOf(this.#held, share).push({ session: number, ...decodeMember(value, share) });
    } else listOf(this.#chunks, share).push({ number, items: decodeWaiting(value) });
    return true;
  }

  /** After the sessions are there. Throws `FatalError` `store_corrupt`. */
  finish(): void {
    const { shares, nextSource } = this.#state;
    this.#groups.sort((a, b) => a.number - b.number);
    for (const group of this.#groups) {
      if (group.number >= nextSource) throw corrupt("a share is newer than the state");
      if (!shares.loadGroup(group)) throw corrupt(`two shares of one name, ${group.number} among them`);
    }
    this.#joinAll();
    for (const group of this.#groups) {
      const { number } = group;
      for (const held of this.#held.get(number) ?? []) this.#loadHeld(group, held);
      this.#loadChunks(group, this.#chunks.get(number) ?? []);
      if (group.isOver) throw corrupt(`share ${number} has no members`);
      this.#held.delete(number);
      this.#chunks.delete(number);
    }
    if (this.#held.size + this.#chunks.size > 0) throw corrupt("a share is missing whose messages are there");
  }

  #joinAll(): void {
    const { sessions, shares } = this.#state;
    for (const session of sessions.all()) {
      for (const subscription of session.subscriptions) {
        // A narrowed subscription is out of its share until the right returns.
        if (subscription.share === "" || subscription.within !== undefined) continue;
        if (!shares.loadSubscription(session, subscription)) {
          throw corrupt(`session ${session.number} is in share ${subscription.source}, which does not fit`);
        }
      }
    }
  }

  #loadHeld(group: SharedGroup, { session, window, items }: Held): void {
    const of = this.#state.sessions.byNumber(session);
    const isNewer = items.some(({ asOf }) => asOf > this.#state.head);
    if (of === undefined || isNewer) throw corrupt(`session ${session} cannot hold what it does`);
    group.loadMember(of, { window, items });
  }

  #loadChunks(group: SharedGroup, chunks: readonly Chunk[]): void {
    const isNewer = chunks.some(({ items }) => (items.at(-1)?.position ?? 0) > this.#state.head);
    if (isNewer || !group.loadWaiting(chunks))
      throw corrupt(`what waits in share ${group.number} does not fit`);
  }
}

function listOf<Item>(lists: Map<number, Item[]>, number: number): Item[] {
  const present = lists.get(number);
  if (present !== undefined) return present;
  const list: Item[] = [];
  lists.set(number, list);
  return list;
}
