/**
 * Manages all consumers: it routes new messages to them and expires their leases. Jobs are leased to waiting
 * pull requests and to the pushing process at the end of each batch of commands, so that the batch's messages
 * are leased together.
 */

import { SortedSet } from "../../../common/sorted-set.ts";
import { limits } from "../../base/limits/limits.ts";
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import { DueTimes } from "../due-times.ts";
import type { EffectList, SessionOwner } from "../effects.ts";
import type { BacklogCursor } from "../holdings.ts";
import type { StoredMessage, TopicRef } from "../message.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  DROPS_SINCE,
  FULL_BACKLOGS_SINCE,
  LASTING_PROBES_SINCE,
  SET_ASIDE_SINCE,
  STORED_GROUPS_SINCE,
  UNCONFIRMED_SINCE,
} from "../replay-rules.ts";
import type { FullBacklogs } from "../retention/full-backlogs.ts";
import type { Topics } from "../topics/topics.ts";
import { cursorsOf } from "./consumer-cursors.ts";
import { writeAllOf, writeChangesOf } from "./consumer-records.ts";
import { ConsumerState } from "./consumer-state.ts";
import type { Consumer, ConsumerJob } from "./consumer-view.ts";
import { consumerCost } from "./costs.ts";
import { expire, keepProbing } from "./job-outcomes.ts";
import { leaseJobs, serve } from "./leasing.ts";
import { withholdPassed } from "./withholding.ts";

/** The number of topics at which the cache of matching consumers is cleared. */
const CACHED_TOPICS_MAX = 16_384;
const NONE: readonly ConsumerState[] = Object.freeze([]);

export class Consumers {
  /**
   * Lengthens a duration while the cluster's replicated clock runs fast to catch up, so that a timer does not
   * fire early. See `State.stretched`.
   */
  readonly stretched: (durationMs: number) => number;
  readonly #jobsMax: number;
  readonly #clusterVersion: () => number;
  readonly #fullBacklogs: FullBacklogs;
  readonly #state: { readonly topics: Pick<Topics, "byId">; readonly timeMs: number };
  readonly #byNumber = new Map<number, ConsumerState>();
  readonly #sorted = new SortedSet<ConsumerState>((one, other) => one.number - other.number);
  readonly #byName = new Map<string, ConsumerState>();
  readonly #byFilter = new TopicTrie<ConsumerState>();
  readonly #byTopic = new Map<number, readonly ConsumerState[]>();
  readonly #due = new DueTimes<ConsumerState>();
  /**
   * The consumers that the current batch of commands has changed. Each maps to when its next timer was due
   * before the change, so that the timer is rescheduled only if that time has moved.
   */
  readonly #touched = new Map<ConsumerState, number>();
  readonly #deletedTopics = new Set<number>();
  /** The consumers that were changed or deleted since the last checkpoint. */
  readonly #changed = new Set<ConsumerState>();
  /** The last computed memory use of each consumer, in bytes. `#memoryBytes` is the sum. */
  readonly #costs = new Map<ConsumerState, number>();
  #memoryBytes = 0;

  /**
   * `jobsMax` is the number of jobs that all consumers together may buffer in memory ahead of delivery. Each
   * consumer gets an equal share.
   */
  constructor(
    jobsMax: number,
    stretched: (durationMs: number) => number,
    clusterVersion: () => number,
    fullBacklogs: FullBacklogs,
    state: { readonly topics: Pick<Topics, "byId">; readonly timeMs: number },
  ) {
    this.#state = state;
    this.#fullBacklogs = fullBacklogs;
    this.stretched = stretched;
    this.#clusterVersion = clusterVersion;
    this.#jobsMax = jobsMax;
  }

  get size(): number {
    return this.#byNumber.size;
  }

  /**
   * The maximum number of jobs that each consumer buffers in memory ahead of delivery. Jobs that are being
   * delivered do not count.
   */
  get window(): number {
    return Math.min(limits.consumerWindowMax, Math.ceil(this.#jobsMax / this.size));
  }

  get setsAside(): boolean {
    return this.#clusterVersion() >= SET_ASIDE_SINCE;
  }

  get isRecording(): boolean {
    return this.#clusterVersion() >= DROPS_SINCE;
  }

  get recordsUnconfirmed(): boolean {
    return this.#clusterVersion() >= UNCONFIRMED_SINCE;
  }

  get withholds(): boolean {
    return this.#clusterVersion() >= STORED_GROUPS_SINCE;
  }

  nameOf(topicId: number): string | undefined {
    return this.#state.topics.byId(topicId)?.name;
  }

  /** The estimated memory use of all consumers and their jobs, in bytes. See footprint.ts. */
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

  /** Returns all consumers, oldest first. */
  all(): Iterable<ConsumerState> {
    return this.#byNumber.values();
  }

  /** Returns up to `limit` consumers with a number above `after`, oldest first. */
  page(after: number, limit: number): readonly ConsumerState[] {
    const page: ConsumerState[] = [];
    for (const consumer of this.#sorted.from(({ number }) => number > after))
      if (page.push(consumer) >= limit) break;
    return page;
  }

  /**
   * Returns the earliest time at which a timer of any consumer may be due, on the cluster's replicated clock,
   * or 0 if there is none. The timers are for leases, retry delays and tests of a failing endpoint.
   */
  nextDueMs(): number {
    return this.#due.nextMs();
  }

  /** Creates a consumer without registering it. Pass it to `add` or `load` afterwards. */
  create(made: Pick<Consumer, "number" | "name" | "createdAtMs" | "settings">): ConsumerState {
    return new ConsumerState(made, this);
  }

  add(consumer: ConsumerState): void {
    this.#byNumber.set(consumer.number, consumer);
    this.#sorted.add(consumer);
    this.#byName.set(consumer.name, consumer);
    this.#listen(consumer, true);
  }

  /**
   * Registers a consumer that was loaded from storage. Consumers must be loaded in order of their numbers.
   */
  load(consumer: ConsumerState): void {
    this.add(consumer);
    this.#due.changed(consumer);
    this.#count(consumer);
  }

  delete(consumer: ConsumerState): void {
    this.touch(consumer);
    this.#byNumber.delete(consumer.number);
    this.#sorted.remove(consumer);
    this.#byName.delete(consumer.name);
    this.#listen(consumer, false);
    consumer.table.removeAll(() => true);
  }

  configure(consumer: ConsumerState, settings: Consumer["settings"]): void {
    this.#listen(consumer, false);
    consumer.configure(settings);
    this.#listen(consumer, true);
  }

  /**
   * Returns whether a consumer's backlog never loses a message. That is so for one that workers pull, because
   * its publishers expect every job to be done. A webhook or a bridge only forwards what others publish.
   */
  isLossless({ settings: { destination, dropsWhenFull } }: Consumer): boolean {
    return this.#clusterVersion() >= FULL_BACKLOGS_SINCE && destination === "" && dropsWhenFull !== true;
  }

  /** Begins or ends refusing publishes to a consumer's topics. Only a lossless consumer can be full. */
  setFull(consumer: ConsumerState, isFull: boolean): void {
    this.#listen(consumer, false);
    consumer.isFull = isFull && this.isLossless(consumer);
    if (!consumer.isFull) consumer.kept = null;
    this.#listen(consumer, true);
  }

  /**
   * Marks a consumer as changed in the current batch of commands. Call it before the change, because it notes
   * when the consumer's timer is due in order to detect later whether that time has moved.
   */
  touch(consumer: ConsumerState): void {
    if (!this.#touched.has(consumer)) this.#touched.set(consumer, consumer.dueMs);
  }

  /**
   * Marks a consumer to be written the next time the state is saved to disk. Use it for changes that no
   * command makes, such as those of an offline restore.
   */
  store(consumer: ConsumerState): void {
    this.#changed.add(consumer);
  }

  /** Returns whether any consumer's filters match `topic`. */
  hasMatching(topic: string): boolean {
    return this.#byNumber.size > 0 && this.#byFilter.match(topic).size > 0;
  }

  /** Gives a new message to the consumers whose filters match it. */
  offer(message: StoredMessage): void {
    if (this.#byNumber.size === 0) return;
    for (const consumer of this.#matching(message.topic)) if (consumer.take(message)) this.touch(consumer);
  }

  /**
   * Schedules the removal of a deleted topic's jobs. They are removed at the end of the batch of commands, so
   * that each job table is scanned only once for many deletions.
   */
  forgetTopic({ id }: TopicRef): void {
    if (this.#byNumber.size > 0) this.#deletedTopics.add(id);
    this.#byTopic.delete(id);
  }

  /**
   * Removes the withheld bookmarks of a topic that has lost all its messages to retention or eviction. Nothing else
   * would remove them while the permission is missing.
   */
  endTopic(topic: TopicRef): void {
    if (this.#byNumber.size === 0) return;
    for (const consumer of this.#byFilter.match(topic.name)) {
      const bookmark = consumer.table.bookmarks.get(topic.id);
      if (bookmark?.isWithheld !== true) continue;
      this.touch(consumer);
      consumer.table.remove(bookmark);
      consumer.counts.lost += 1;
    }
  }

  /**
   * Records a Raft leader change, so that the next batch of commands renews all job leases, which workers
   * could not extend without a leader. `lastMs` is the timestamp of the last batch before the change.
   */
  leaderChanged(lastMs: number): void {
    if (!this.setsAside) return;
    for (const consumer of this.all()) {
      const hasLeases = !consumer.isPushed && consumer.open.size > 0;
      if (consumer.leaderlessSinceMs !== 0 || (!hasLeases && consumer.failingSinceMs === 0)) continue;
      consumer.leaderlessSinceMs = lastMs;
      consumer.expect(lastMs);
      this.#due.changed(consumer);
      this.#changed.add(consumer);
    }
  }

  expire(nowMs: number): void {
    if (this.#byNumber.size === 0) return;
    // Collect the consumers with expired timers first, so that each is processed only once per log entry.
    // Processing handles a limited number of timers, so a consumer may still be due afterwards and would be
    // taken from the heap again.
    const due = new Set<ConsumerState>();
    for (let one = this.#due.take(nowMs); one !== undefined; one = this.#due.take(nowMs)) due.add(one);
    for (const consumer of due) {
      // Mark the consumer as changed only if one of its timers really expired. The time of this check is not
      // replicated, so one node may get here early while the others do not. Such a check must have no effect,
      // or the nodes' states could diverge.
      if (expire(consumer, nowMs)) this.touch(consumer);
      this.#due.changed(consumer);
    }
  }

  /**
   * Hands out available jobs at the end of a batch of commands, for each consumer that the batch changed.
   * `isUp` reports whether a broker process is alive, so that no job goes to a pull request that waits on a
   * dead one.
   */
  settle(nowMs: number, isUp: (owner: SessionOwner) => boolean, effects: EffectList): void {
    if (this.#deletedTopics.size > 0) this.#dropDeleted();
    if (this.#touched.size === 0) return;
    for (const [consumer, dueMsBefore] of [...this.#touched].sort(([a], [b]) => a.number - b.number)) {
      const { number, table } = consumer;
      const exists = this.#byNumber.has(number);
      if (exists && consumer.owner !== null) leaseJobs(consumer, Number.POSITIVE_INFINITY, nowMs);
      else if (exists) serve(consumer, nowMs, isUp, effects);
      if (exists && consumer.passedFor.length > 0) withholdPassed(consumer, nowMs);
      if (exists && this.#clusterVersion() >= LASTING_PROBES_SINCE) keepProbing(consumer, nowMs);
      if (!exists || table.open.size + table.resting.size + consumer.probeAtMs === 0) consumer.dueMs = 0;
      if (consumer.dueMs !== dueMsBefore) this.#due.changed(consumer);
      this.#changed.add(consumer);
      this.#count(consumer);
      effects.atEnd({ kind: "consumer-changed", consumer: number });
    }
    this.#touched.clear();
    this.#due.tidy(this.all(), this.size);
  }

  /**
   * Yields the messages that retention must keep for consumers, as pairs of a topic filter and a start
   * position.
   */
  *cursors(): Iterable<BacklogCursor> {
    for (const consumer of this.all())
      yield* cursorsOf(consumer, this.isLossless(consumer), this.#state.timeMs);
  }

  writeChanges(out: RecordBatch): void {
    for (const consumer of this.#changed) {
      if (!writeChangesOf(out, consumer, this.#byNumber.has(consumer.number))) return;
      this.#changed.delete(consumer);
    }
  }

  writeAll(out: RecordBatch): void {
    for (const consumer of this.all()) writeAllOf(out, consumer);
  }

  /**
   * Removes the jobs of deleted topics. It scans every consumer, because a consumer may have jobs from
   * filters that it no longer has.
   */
  #dropDeleted(): void {
    const isDeleted = ({ topicId }: ConsumerJob): boolean => this.#deletedTopics.has(topicId);
    for (const consumer of this.all()) {
      for (const job of consumer.table.all()) {
        if (!isDeleted(job)) continue;
        this.touch(consumer);
        consumer.table.remove(job);
      }
    }
    this.#deletedTopics.clear();
  }

  #count(consumer: ConsumerState): void {
    this.#memoryBytes -= this.#costs.get(consumer) ?? 0;
    this.#costs.delete(consumer);
    if (!this.#byNumber.has(consumer.number)) return;
    const bytes = consumerCost(consumer) + consumer.memoryBytes;
    this.#costs.set(consumer, bytes);
    this.#memoryBytes += bytes;
  }

  #listen(consumer: ConsumerState, isListening: boolean): void {
    for (const filter of new Set(consumer.settings.filters)) {
      if (isListening) this.#byFilter.add(filter, consumer);
      else this.#byFilter.remove(filter, consumer);
    }
    this.#byTopic.clear();
    const { name, isFull, permissions, settings } = consumer;
    if (isListening && isFull)
      this.#fullBacklogs.add(name, permissions.readable(settings.filters, []).filters);
    else this.#fullBacklogs.remove(name);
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
