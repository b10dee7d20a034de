/**
 * All consumers: matches new messages to them, and ends leases that are due. Jobs go to waiting pulls and to the pushing
 * process at the end of an envelope, so that a batch of messages is leased together.
 */

import { limits } from "../../limits/limits.js";
import { TopicTrie } from "../../topic-names/topic-trie.js";
import { DueTimes } from "../due-times.js";
import type { EffectList, SessionOwner, StoredMessage, TopicRef } from "../effects.js";
import { COSTS, consumerCost } from "../footprint.js";
import type { BacklogHold } from "../holdings.js";
import type { RecordBatch } from "../records/record-batch.js";
import { recordKey } from "../records/records.js";
import { encodeConsumer } from "./consumer-records.js";
import { ConsumerState } from "./consumer-state.js";
import type { Consumer, Job } from "./consumer-view.js";

/** The cache of consumers by topic is cleared at this size. */
const CACHED_TOPICS_MAX = 16_384;
const NONE: readonly ConsumerState[] = Object.freeze([]);

export class Consumers {
  /** See `State.stretched`. */
  readonly stretched: (durationMs: number) => number;
  readonly #jobsMax: number;
  readonly #byNumber = new Map<number, ConsumerState>();
  readonly #byName = new Map<string, ConsumerState>();
  readonly #byFilter = new TopicTrie<ConsumerState>();
  readonly #byTopic = new Map<number, readonly ConsumerState[]>();
  readonly #due = new DueTimes<ConsumerState>();
  /** Changed in this envelope, each with its `dueMs` from before. */
  readonly #touched = new Map<ConsumerState, number>();
  readonly #deletedTopics = new Set<number>();
  /** The numbers of those that changed since the last checkpoint. */
  readonly #changed = new Set<number>();
  /** The memory of each consumer when it was last settled, and the sum. */
  readonly #costs = new Map<ConsumerState, number>();
  #memoryBytes = 0;

  /** `jobsMax` is shared equally between the consumers. */
  constructor(jobsMax: number, stretched: (durationMs: number) => number) {
    this.stretched = stretched;
    this.#jobsMax = jobsMax;
  }

  get size(): number {
    return this.#byNumber.size;
  }

  /** The number of jobs that a table may hold besides the open ones. */
  get window(): number {
    return Math.min(limits.consumerWindowMax, Math.ceil(this.#jobsMax / this.size));
  }

  /** See footprint.ts. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  get changedCount(): number {
    return this.#changed.size;
  }

  byNumber(number: number): ConsumerState | undefined {
    return this.#byNumber.get(number);
  }

  byName(name: string): ConsumerState | undefined {
    return this.#byName.get(name);
  }

  /** Oldest first. */
  all(): Iterable<ConsumerState> {
    return this.#byNumber.values();
  }

  /** When the next lease or rest may end; 0 for none. */
  nextDueMs(): number {
    return this.#due.nextMs();
  }

  /** The consumer counts once it is given to `add` or `load`. */
  create(made: Pick<Consumer, "number" | "name" | "createdAtMs" | "settings">): ConsumerState {
    return new ConsumerState(made, this);
  }

  add(consumer: ConsumerState): void {
    this.#byNumber.set(consumer.number, consumer);
    this.#byName.set(consumer.name, consumer);
    this.#listen(consumer, true);
  }

  /** Consumers must come in the order of their numbers. */
  load(consumer: ConsumerState): void {
    this.add(consumer);
    this.#due.changed(consumer);
    this.#count(consumer);
  }

  delete(consumer: ConsumerState): void {
    this.touch(consumer);
    this.#byNumber.delete(consumer.number);
    this.#byName.delete(consumer.name);
    this.#listen(consumer, false);
  }

  configure(consumer: ConsumerState, settings: Consumer["settings"]): void {
    this.#listen(consumer, false);
    consumer.settings = settings;
    consumer.table.setOrdered(settings.order === "topic");
    this.#listen(consumer, true);
  }

  /** Must be called before a command changes the consumer. */
  touch(consumer: ConsumerState): void {
    if (!this.#touched.has(consumer)) this.#touched.set(consumer, consumer.dueMs);
  }

  /** Has a consumer stored that was changed while no node runs. */
  store(consumer: ConsumerState): void {
    this.#changed.add(consumer.number);
  }

  /** Gives a new message to the consumers whose filters match it. */
  offer(message: StoredMessage): void {
    if (this.#byNumber.size === 0) return;
    for (const consumer of this.#matching(message.topic)) if (consumer.take(message)) this.touch(consumer);
  }

  /** The jobs of a deleted topic go at the end of the envelope, so that a table is searched once for many topics. */
  forgetTopic({ id }: TopicRef): void {
    if (this.#byNumber.size > 0) this.#deletedTopics.add(id);
    this.#byTopic.delete(id);
  }

  expire(nowMs: number): void {
    for (let consumer = this.#due.take(nowMs); consumer !== undefined; consumer = this.#due.take(nowMs)) {
      // `dueMs` may be too early on one node and exact on another, so being due must not count as a change.
      if (consumer.expire(nowMs)) this.touch(consumer);
      this.#due.changed(consumer);
    }
  }

  /** Ends an envelope. `isUp` says whether a process can still answer its pulls. */
  settle(nowMs: number, isUp: (owner: SessionOwner) => boolean, effects: EffectList): void {
    if (this.#deletedTopics.size > 0) this.#dropDeleted();
    if (this.#touched.size === 0) return;
    for (const [consumer, dueMsBefore] of [...this.#touched].sort(([a], [b]) => a.number - b.number)) {
      const { number, table } = consumer;
      const exists = this.#byNumber.has(number);
      if (exists && consumer.owner !== null) consumer.lease(Number.POSITIVE_INFINITY, nowMs);
      else if (exists) serve(consumer, nowMs, isUp, effects);
      if (!exists || table.open.size + table.resting.size === 0) consumer.dueMs = 0;
      if (consumer.dueMs !== dueMsBefore) this.#due.changed(consumer);
      this.#changed.add(number);
      this.#count(consumer);
      effects.atEnd({ kind: "consumer-changed", consumer: number });
    }
    this.#touched.clear();
    this.#due.tidy(this.all(), this.size);
  }

  /** The messages that retention must keep: all that match the filter, from the position on. */
  *holds(): Iterable<BacklogHold> {
    for (const consumer of this.all()) {
      let position = consumer.backlog === null ? Number.POSITIVE_INFINITY : consumer.cursor + 1;
      let dead = consumer.redriveCursor + 1;
      for (const job of consumer.table.all()) {
        if (job.isRedriven) dead = Math.min(dead, job.position);
        else position = Math.min(position, job.position);
      }
      const {
        number: reader,
        settings: { filters, user },
      } = consumer;
      for (const filter of filters) yield { filter, position, reader, user };
      yield { filter: consumer.deadTopic, position: dead, reader, user };
    }
  }

  writeChanges(out: RecordBatch): void {
    for (const number of this.#changed) {
      if (out.isFull) return;
      const consumer = this.#byNumber.get(number);
      if (consumer === undefined) out.remove(recordKey("c", number));
      else write(out, consumer);
      this.#changed.delete(number);
    }
  }

  writeAll(out: RecordBatch): void {
    for (const consumer of this.all()) write(out, consumer);
  }

  /** Every table is searched, because a consumer may have jobs from filters that it no longer has. */
  #dropDeleted(): void {
    const isDeleted = ({ topicId }: Job): boolean => this.#deletedTopics.has(topicId);
    for (const consumer of this.all()) {
      if (![...consumer.table.all()].some(isDeleted)) continue;
      this.touch(consumer);
      consumer.table.removeAll(isDeleted);
    }
    this.#deletedTopics.clear();
  }

  #count(consumer: ConsumerState): void {
    this.#memoryBytes -= this.#costs.get(consumer) ?? 0;
    this.#costs.delete(consumer);
    if (!this.#byNumber.has(consumer.number)) return;
    const bytes = consumerCost(consumer) + COSTS.job * (consumer.size + consumer.pulls.length);
    this.#costs.set(consumer, bytes);
    this.#memoryBytes += bytes;
  }

  #listen(consumer: ConsumerState, isListening: boolean): void {
    for (const filter of new Set(consumer.settings.filters)) {
      if (isListening) this.#byFilter.add(filter, consumer);
      else this.#byFilter.remove(filter, consumer);
    }
    this.#byTopic.clear();
  }

  #matching({ id, name }: TopicRef): readonly ConsumerState[] {
    let consumers = this.#byTopic.get(id);
    if (consumers === undefined) {
      const found = this.#byFilter.match(name);
      consumers = found.size === 0 ? NONE : [...found];
      if (this.#byTopic.size === CACHED_TOPICS_MAX) this.#byTopic.clear();
      this.#byTopic.set(id, consumers);
    }
    return consumers;
  }
}

/** Leases jobs to the pulls that wait, the oldest pull first. */
function serve(
  consumer: ConsumerState,
  nowMs: number,
  isUp: (owner: SessionOwner) => boolean,
  effects: EffectList,
): void {
  const { pulls } = consumer;
  for (let first = pulls[0]; first !== undefined; first = pulls[0]) {
    const { owner, pull, max, untilMs } = first;
    if (untilMs > nowMs && isUp(owner)) {
      const leases = consumer.lease(max, nowMs);
      if (leases.length === 0) return;
      effects.atEnd({ kind: "leased", consumer: consumer.number, to: owner, pull, leases });
    }
    pulls.shift();
  }
}

function write(out: RecordBatch, consumer: ConsumerState): void {
  encodeConsumer(out.writer, consumer);
  out.put(recordKey("c", consumer.number));
}
