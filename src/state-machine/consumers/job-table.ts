/**
 * The jobs of one consumer, indexed by what may happen to each next. All indexes follow from the jobs, so only those are stored.
 * No step but a rebuild takes longer with a million jobs that wait.
 */
import { COSTS, textCost } from "../footprint.js";
import { Heap } from "../heap.js";
import type { JobSource } from "./commands.js";
import type { Job } from "./consumer-view.js";

/** Jobs are stored in pages of so many numbers, so that a checkpoint writes only those that have changed. */
export const PAGE_JOBS = 64;

export class JobState implements Job {
  readonly number: number;
  readonly position: number;
  readonly topicId: number;
  readonly lane: number;
  readonly bytes: number;
  readonly isRedriven: boolean;
  state: Job["state"] = "waiting";
  lease = 0;
  attempt = 0;
  reason = "";
  dueMs = 0;
  isAlone = false;
  /** Its lease was given together with others. */
  isInBatch = false;
  /** 0 until a push of it fails. Then the count of jobs done at which the endpoint has taken another one since. */
  blamedFrom = 0;
  /** In its heap. */
  place = 0;
  /** The next job of its lane. */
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
 * With "topic" only the first job of a lane may be leased. With "pipelined" all may, since one connection keeps their order, until one
 * fails: then the others wait for that one.
 */
export type Order = "none" | "topic" | "pipelined";

/** The jobs of one topic, without its bookmark. */
interface Lane {
  first: JobState;
  last: JobState;
  size: number;
  /** The jobs whose push has failed. Only a pipelined table counts them. */
  failed: number;
}

/** A bookmark is followed up while its lane still has a job to work on. */
const LANE_LOW = 1;

const isOlder = (one: Job, other: Job): boolean => one.number < other.number;
const isDueSooner = (one: Job, other: Job): boolean =>
  one.dueMs === other.dueMs ? isOlder(one, other) : one.dueMs < other.dueMs;
const isHeldLonger = (one: JobState, other: JobState): boolean =>
  one.blamedFrom === other.blamedFrom ? isDueSooner(one, other) : one.blamedFrom < other.blamedFrom;

export class JobTable {
  nextNumber = 1;
  /** The bodies of all jobs and of the ready ones, which bound how far the leader reads ahead. */
  bytes = 0;
  readyBytes = 0;
  redrivenCount = 0;
  /** The waiting jobs that may be leased. */
  readonly ready = new Heap<JobState>(isOlder);
  readonly open = new Set<JobState>();
  readonly resting = new Heap<JobState>(isDueSooner);
  readonly held = new Heap<JobState>(isHeldLonger);
  readonly dying = new Set<JobState>();
  /** By topic. */
  readonly bookmarks = new Map<number, JobState>();
  /** The bookmarks whose lanes have run low. */
  readonly hungry = new Set<JobState>();
  /** The pages that have changed since the last checkpoint; `null` while the jobs are stored in the consumer's own record. */
  changedPages: Set<number> | null = null;
  readonly #jobs = new Map<number, JobState>();
  #order: Order = "none";
  /** By topic; `null` without an order. */
  #lanes: Map<number, Lane> | null = null;
  #reasonBytes = 0;

  /** With the bookmarks. */
  get size(): number {
    return this.#jobs.size;
  }

  get laneCount(): number {
    return this.#lanes?.size ?? 0;
  }

  /** See footprint.ts. */
  get memoryBytes(): number {
    return COSTS.job * this.size + COSTS.lane * (this.laneCount + this.bookmarks.size) + this.#reasonBytes;
  }

  get isPipelined(): boolean {
    return this.#order === "pipelined";
  }

  /** 0 unless the topic's jobs wait for each other. */
  laneSize(topicId: number): number {
    const lane = this.#lanes?.get(topicId);
    return lane === undefined || (this.isPipelined && lane.failed === 0) ? 0 : lane.size;
  }

  /** The topic's oldest job, or else its bookmark. Without an order only the bookmark is known. */
  firstOf(topicId: number): JobState | undefined {
    return this.#lanes?.get(topicId)?.first ?? this.bookmarks.get(topicId);
  }

  get(number: number): JobState | undefined {
    return this.#jobs.get(number);
  }

  /** Oldest first. */
  all(): Iterable<JobState> {
    return this.#jobs.values();
  }

  add(source: JobSource, isRedriven: boolean, state: Job["state"] = "waiting"): void {
    const job = new JobState(this.nextNumber, source, isRedriven);
    job.state = state;
    this.nextNumber += 1;
    this.load(job);
    this.touch(job);
  }

  /** Jobs must come in the order of their numbers. */
  load(job: JobState): void {
    this.#jobs.set(job.number, job);
    this.#count(job, 1);
    if (job.state !== "bookmark") this.#join(job);
    this.#enter(job);
  }

  /** A change of a job's other fields is stored with this. */
  move(job: JobState, state: Job["state"], dueMs = 0): void {
    this.#leave(job);
    job.state = state;
    job.dueMs = dueMs;
    this.#enter(job);
    this.touch(job);
  }

  setReason(job: JobState, reason: string): void {
    this.#count(job, -1);
    job.reason = reason;
    this.#count(job, 1);
  }

  /** For a job that is leased. */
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

  removeAll(test: (job: Job) => boolean): void {
    const kept: JobState[] = [];
    for (const job of this.all()) {
      if (test(job)) this.touch(job);
      else kept.push(job);
    }
    this.#rebuild(kept);
  }

  setOrder(order: Order): void {
    if (order === this.#order) return;
    this.#order = order;
    this.#lanes = order === "none" ? null : new Map();
    this.#rebuild([...this.all()]);
  }

  touch({ number }: Job): void {
    this.changedPages?.add(Math.floor(number / PAGE_JOBS));
  }

  #rebuild(jobs: readonly JobState[]): void {
    const { ready, open, resting, held, dying, bookmarks, hungry } = this;
    for (const index of [this.#jobs, ready, open, resting, held, dying, bookmarks, hungry, this.#lanes])
      index?.clear();
    this.bytes = 0;
    this.readyBytes = 0;
    this.redrivenCount = 0;
    this.#reasonBytes = 0;
    for (const job of jobs) this.load(job);
  }

  #count({ bytes, isRedriven, reason }: Job, sign: 1 | -1): void {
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

  /** The first failed job of a pipelined lane stops the others, and the last one to go lets them run again. */
  #countFailed({ lane: topicId }: Job, sign: 1 | -1): void {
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
    if (this.laneSize(topicId) <= LANE_LOW) this.hungry.add(bookmark);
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

  /** `null` for a job that waits for an earlier one of its lane. */
  #indexOf(job: JobState): Set<JobState> | Heap<JobState> | null {
    if (job.state === "leased") return this.open;
    if (job.state === "resting") return this.resting;
    if (job.state === "dying") return this.dying;
    if (this.#waitsInLane(job)) return null;
    return job.state === "held" ? this.held : this.ready;
  }

  #waitsInLane(job: JobState): boolean {
    if (this.#lanes === null) return false;
    const lane = this.#lanes.get(job.lane);
    return this.isPipelined ? job.blamedFrom === 0 && lane?.failed !== 0 : lane?.first !== job;
  }
}

/** A job can be under way behind another of its lane when topic order was turned on meanwhile. */
function isUnderWay({ state }: Job): boolean {
  return state !== "waiting" && state !== "held";
}
