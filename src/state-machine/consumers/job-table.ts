/**
 * The jobs of one consumer, indexed by state. The indexes are derived from the jobs, so only the jobs are
 * stored. Every operation except a rebuild stays fast with a million waiting jobs.
 */

import { Heap } from "../../../common/heap.ts";
import { COSTS, textCost } from "../footprint.ts";
import type { JobSource } from "./commands.ts";
import type { ConsumerJob } from "./consumer-view.ts";
import { JobList, OldestFirst } from "./job-lists.ts";

/**
 * A consumer's jobs are saved to disk in pages, each covering this many consecutive job ids. Only the pages
 * that have changed need to be written again.
 */
export const PAGE_JOBS = 64;

export class JobState implements ConsumerJob {
  readonly number: number;
  readonly position: number;
  readonly topicId: number;
  readonly lane: number;
  readonly bytes: number;
  readonly isRedriven: boolean;
  state: ConsumerJob["state"] = "waiting";
  lease = 0;
  attempt = 0;
  reason = "";
  dueMs = 0;
  isAlone = false;
  isWithheld = false;
  /** Whether the job was last leased together with other jobs. */
  isInBatch = false;
  /**
   * Keeps an outage of the push endpoint from using up this job's retries. If the job fails when the consumer
   * has completed 7 jobs, this is set to 8. Its next failure counts only if an 8th job has succeeded by then,
   * which shows that the endpoint works. It is 0 if the job has never failed.
   */
  blamedFrom = 0;
  /** The job's index in the `JobList` or `Heap` that contains it. */
  place = 0;
  /** The next job in the same topic's queue, or `null` if there is none. */
  behind: JobState | null = null;

  constructor(number: number, { position, topicId, lane, bytes }: JobSource, isRedriven: boolean) {
    this.number = number;
    this.position = position;
    this.topicId = topicId;
    this.lane = lane;
    this.bytes = bytes;
    this.isRedriven = isRedriven;
  }
}

/**
 * How the jobs of one topic are ordered. With "topic", only the first job may be leased. With "pipelined",
 * all may be leased, because a single connection preserves their order; but once a job fails, the others wait
 * for it.
 */
export type JobOrder = "none" | "topic" | "pipelined";

/**
 * The queue of a consumer's jobs for one topic, as a linked list. It holds only real jobs, not the
 * placeholder that records where reading of the topic stopped.
 */
interface Lane {
  first: JobState;
  last: JobState;
  size: number;
  /**
   * The number of jobs in this topic's queue whose delivery has failed. It is counted only for MQTT bridges,
   * which send several jobs of a topic at once ("pipelined" order).
   */
  failed: number;
}

/**
 * The length at which a topic's job queue is refilled from the store. It is above 0, so that a job is still
 * available during the refill.
 */
const LANE_LOW = 1;

const isOlder = (one: ConsumerJob, other: ConsumerJob): boolean => one.number < other.number;
const isDueSooner = (one: ConsumerJob, other: ConsumerJob): boolean =>
  one.dueMs === other.dueMs ? isOlder(one, other) : one.dueMs < other.dueMs;
const isHeldLonger = (one: JobState, other: JobState): boolean =>
  one.blamedFrom === other.blamedFrom ? isDueSooner(one, other) : one.blamedFrom < other.blamedFrom;

export class JobTable {
  nextNumber = 1;
  /**
   * The total size of the messages of all the consumer's jobs. `readyBytes` counts only the jobs that can be
   * delivered now. Both are used to limit how many more messages the consumer buffers.
   */
  bytes = 0;
  readyBytes = 0;
  redrivenCount = 0;
  /** The numbers of jobs and of bookmarks that wait for a permission. */
  withheldJobs = 0;
  withheldBookmarks = 0;
  /**
   * The jobs that can be handed out now, oldest first. Jobs that must wait for an earlier job of their topic
   * are not included.
   */
  readonly ready = new OldestFirst<JobState>();
  readonly open = new JobList<JobState>();
  readonly resting = new Heap<JobState>(isDueSooner);
  readonly held = new Heap<JobState>(isHeldLonger);
  readonly dying = new Set<JobState>();
  /**
   * The topics that the consumer stopped reading because their job queue was full, keyed by topic id. Each
   * value is a placeholder job with the stream position at which to resume.
   */
  readonly bookmarks = new Map<number, JobState>();
  /**
   * The topics that the consumer should resume reading, because their once full job queue is now nearly
   * empty. Each is a placeholder job with the stream position at which to resume.
   */
  readonly hungry = new Set<JobState>();
  /**
   * Jobs are stored on disk in pages of `PAGE_JOBS`. These are the numbers of the pages that have changed
   * since the last checkpoint, or `null` while the jobs are still stored inside the consumer's own record.
   */
  changedPages: Set<number> | null = null;
  readonly #jobs = new Map<number, JobState>();
  #order: JobOrder = "none";
  /** The job queue of each topic, keyed by topic id, or `null` if the consumer is unordered. */
  #lanes: Map<number, Lane> | null = null;
  #reasonBytes = 0;

  /**
   * The number of the consumer's jobs, including the placeholders that record where reading of a topic
   * stopped.
   */
  get size(): number {
    return this.#jobs.size;
  }

  get laneCount(): number {
    return this.#lanes?.size ?? 0;
  }

  /** The estimated memory use of the job table, in bytes. See footprint.ts. */
  get memoryBytes(): number {
    return COSTS.job * this.size + COSTS.lane * (this.laneCount + this.bookmarks.size) + this.#reasonBytes;
  }

  get isPipelined(): boolean {
    return this.#order === "pipelined";
  }

  /**
   * Returns the length of a topic's job queue, or 0 if the topic's jobs do not have to wait for each other.
   */
  laneSize(topicId: number): number {
    const lane = this.#lanes?.get(topicId);
    return lane === undefined || (this.isPipelined && lane.failed === 0) ? 0 : lane.size;
  }

  /**
   * Returns a topic's oldest queued job, for a consumer that delivers each topic in order. If none is queued
   * but more of the topic's messages wait on disk, it returns a placeholder job with the position of those
   * messages.
   */
  firstOf(topicId: number): JobState | undefined {
    return this.#lanes?.get(topicId)?.first ?? this.bookmarks.get(topicId);
  }

  get(number: number): JobState | undefined {
    return this.#jobs.get(number);
  }

  /**
   * Returns all of the consumer's jobs, oldest first, including the placeholders that record where reading of
   * a topic stopped.
   */
  all(): Iterable<JobState> {
    return this.#jobs.values();
  }

  add(source: JobSource, isRedriven: boolean, state: ConsumerJob["state"] = "waiting"): JobState {
    const job = new JobState(this.nextNumber, source, isRedriven);
    job.state = state;
    this.nextNumber += 1;
    this.load(job);
    this.touch(job);
    return job;
  }

  /**
   * Inserts a job (a message that the consumer has to process) into this table, without marking the job as
   * needing to be saved to disk. Jobs must be inserted in ascending order of `job.number`.
   */
  load(job: JobState): void {
    this.#jobs.set(job.number, job);
    this.#count(job, 1);
    if (job.state !== "bookmark") this.#join(job);
    this.#enter(job);
  }

  /**
   * Changes a job's state, and marks the whole job as needing to be saved to disk. `dueMs` is the time that
   * goes with the new state, such as when a retry is due.
   */
  move(job: JobState, state: ConsumerJob["state"], dueMs = 0): void {
    this.#leave(job);
    job.state = state;
    job.dueMs = dueMs;
    this.#enter(job);
    this.touch(job);
  }

  setWithheld(job: JobState, isWithheld: boolean): void {
    if (job.isWithheld === isWithheld) return;
    const isQueued = job.state === "bookmark" || !isUnderWay(job);
    if (isQueued) this.#leave(job);
    this.#count(job, -1);
    job.isWithheld = isWithheld;
    this.#count(job, 1);
    if (isQueued) this.#enter(job);
    this.touch(job);
  }

  /** Takes a job out of line while others are leased. Call `putBack` before any other change to it. */
  lift(job: JobState): void {
    this.#leave(job);
  }

  putBack(jobs: readonly JobState[]): void {
    for (const job of jobs) this.#enter(job);
  }

  setReason(job: JobState, reason: string): void {
    this.#count(job, -1);
    job.reason = reason;
    this.#count(job, 1);
  }

  /**
   * Records that pushing `job` to the consumer's endpoint has failed. The endpoint may simply be down, so the
   * job uses up no retries until some other job succeeds. `blamedFrom` is the consumer's total of completed
   * jobs once that has happened.
   */
  setBlamedFrom(job: JobState, blamedFrom: number): void {
    const isFirstFailure = job.blamedFrom === 0;
    job.blamedFrom = blamedFrom;
    if (isFirstFailure) this.#countFailed(job, 1);
  }

  remove(job: JobState): void {
    this.#leave(job);
    this.#jobs.delete(job.number);
    this.#count(job, -1);
    if (job.state !== "bookmark") this.#part(job);
    this.touch(job);
  }

  removeAll(test: (job: ConsumerJob) => boolean): void {
    const kept: JobState[] = [];
    for (const job of this.all()) {
      if (test(job)) this.touch(job);
      else kept.push(job);
    }
    this.#rebuild(kept);
  }

  setOrder(order: JobOrder): void {
    if (order === this.#order) return;
    this.#order = order;
    this.#lanes = order === "none" ? null : new Map();
    this.#rebuild([...this.all()]);
  }

  touch({ number }: ConsumerJob): void {
    this.changedPages?.add(Math.floor(number / PAGE_JOBS));
  }

  #rebuild(jobs: readonly JobState[]): void {
    const { ready, open, resting, held, dying, bookmarks, hungry } = this;
    for (const index of [this.#jobs, ready, open, resting, held, dying, bookmarks, hungry, this.#lanes])
      index?.clear();
    this.bytes = 0;
    this.readyBytes = 0;
    this.redrivenCount = 0;
    this.withheldJobs = 0;
    this.withheldBookmarks = 0;
    this.#reasonBytes = 0;
    for (const job of jobs) this.load(job);
  }

  #count({ bytes, isRedriven, isWithheld, state, reason }: ConsumerJob, sign: 1 | -1): void {
    if (isWithheld) this[state === "bookmark" ? "withheldBookmarks" : "withheldJobs"] += sign;
    this.bytes += sign * bytes;
    if (isRedriven) this.redrivenCount += sign;
    if (reason !== "") this.#reasonBytes += sign * textCost(reason);
  }

  #join(job: JobState): void {
    job.behind = null;
    const lane = this.#lanes?.get(job.lane);
    if (lane === undefined) this.#lanes?.set(job.lane, { first: job, last: job, size: 1, failed: 0 });
    else {
      lane.last.behind = job;
      lane.last = job;
      lane.size += 1;
      this.#lookAtBookmark(job.lane);
    }
    if (job.blamedFrom !== 0) this.#countFailed(job, 1);
  }

  #part(job: JobState): void {
    const lane = this.#lanes?.get(job.lane);
    if (lane === undefined) return;
    lane.size -= 1;
    if (lane.first !== job) {
      let before = lane.first;
      while (before.behind !== job && before.behind !== null) before = before.behind;
      before.behind = job.behind;
      if (lane.last === job) lane.last = before;
    } else if (job.behind === null) this.#lanes?.delete(job.lane);
    else {
      lane.first = job.behind;
      if (!this.isPipelined && !isUnderWay(lane.first)) this.#enter(lane.first);
    }
    job.behind = null;
    if (job.blamedFrom !== 0) this.#countFailed(job, -1);
    this.#lookAtBookmark(job.lane);
  }

  /**
   * Adds `sign` to the number of one topic's jobs that an MQTT bridge has failed to forward. While that
   * number is above 0, the topic's other jobs are not sent, so that they do not overtake a failed one.
   */
  #countFailed({ lane: topicId }: ConsumerJob, sign: 1 | -1): void {
    const lane = this.isPipelined ? this.#lanes?.get(topicId) : undefined;
    if (lane === undefined) return;
    const others: JobState[] = [];
    if (lane.failed === 0 || lane.failed + sign === 0)
      for (let job: JobState | null = lane.first; job !== null; job = job.behind)
        if (job.blamedFrom === 0 && !isUnderWay(job)) others.push(job);
    for (const job of others) this.#leave(job);
    lane.failed += sign;
    for (const job of others) this.#enter(job);
    this.#lookAtBookmark(topicId);
  }

  #lookAtBookmark(topicId: number): void {
    const bookmark = this.bookmarks.size === 0 ? undefined : this.bookmarks.get(topicId);
    if (bookmark === undefined) return;
    if (!bookmark.isWithheld && this.laneSize(topicId) <= LANE_LOW) this.hungry.add(bookmark);
    else this.hungry.delete(bookmark);
  }

  #enter(job: JobState): void {
    if (job.state === "bookmark") {
      this.bookmarks.set(job.topicId, job);
      this.#lookAtBookmark(job.topicId);
      return;
    }
    const index = this.#indexOf(job);
    index?.add(job);
    if (index === this.ready) this.readyBytes += job.bytes;
  }

  #leave(job: JobState): void {
    if (job.state === "bookmark") {
      this.bookmarks.delete(job.topicId);
      this.hungry.delete(job);
      return;
    }
    const index = this.#indexOf(job);
    index?.delete(job);
    if (index === this.ready) this.readyBytes -= job.bytes;
  }

  /**
   * Returns the collection in which a job belongs, given its state: for example, the set of leased jobs.
   * Returns `null` for a job that must wait for a permission, or for an earlier job of the same topic.
   */
  #indexOf(job: JobState): Pick<Heap<JobState>, "add" | "delete"> | null {
    if (job.state === "leased") return this.open;
    if (job.state === "resting") return this.resting;
    if (job.state === "dying") return this.dying;
    if (job.isWithheld || this.#waitsInLane(job)) return null;
    return job.state === "held" ? this.held : this.ready;
  }

  #waitsInLane(job: JobState): boolean {
    if (this.#lanes === null) return false;
    const lane = this.#lanes.get(job.lane);
    return this.isPipelined ? job.blamedFrom === 0 && lane?.failed !== 0 : lane?.first !== job;
  }
}

/**
 * Returns whether processing of a job has begun: it is being delivered, waits for its retry delay to end, or
 * is about to become a dead letter. Do not assume that such a job is first in its topic's queue, because
 * per-topic ordering may have been turned on after processing began.
 */
function isUnderWay({ state }: ConsumerJob): boolean {
  return state !== "waiting" && state !== "held";
}
