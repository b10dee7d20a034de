/** The jobs of one consumer, indexed by what may happen to each next. All indexes follow from the jobs, so only those are stored. */
import { lowerBound } from "../../../common/search.js";
import type { JobSource } from "../../commands/command.js";
import type { Job } from "./consumer-view.js";

export interface JobState extends Job {
  state: Job["state"];
  lease: number;
  attempt: number;
  reason: string;
  /** When its lease or its rest ends; 0 for never. */
  dueMs: number;
}

export class JobTable {
  nextNumber = 1;
  /** The bodies of the jobs, which bound how far the leader reads ahead. */
  bytes = 0;
  readonly open = new Set<JobState>();
  readonly resting = new Set<JobState>();
  readonly dying = new Set<JobState>();
  readonly #jobs = new Map<number, JobState>();
  /** The waiting jobs that may be leased, oldest first, from `#first` on. Removing the first of a long array would move all others. */
  #ready: JobState[] = [];
  #first = 0;
  /** With topic order, the jobs of each topic. Only the first may be leased. */
  #lanes: Map<number, JobState[]> | null = null;

  get size(): number {
    return this.#jobs.size;
  }

  /** The job that is to be leased next. */
  get next(): JobState | undefined {
    return this.#ready[this.#first];
  }

  get(number: number): JobState | undefined {
    return this.#jobs.get(number);
  }

  /** Oldest first. */
  all(): Iterable<JobState> {
    return this.#jobs.values();
  }

  add({ position, topicId, lane, bytes }: JobSource, isRedriven: boolean): void {
    const number = this.nextNumber;
    this.nextNumber += 1;
    this.load({
      number,
      position,
      topicId,
      lane,
      bytes,
      isRedriven,
      state: "waiting",
      lease: 0,
      attempt: 0,
      reason: "",
      dueMs: 0,
    });
  }

  /** Jobs must come in the order of their numbers. */
  load(job: JobState): void {
    this.#jobs.set(job.number, job);
    this.bytes += job.bytes;
    const lane = this.#lanes?.get(job.lane);
    if (lane === undefined) this.#lanes?.set(job.lane, [job]);
    else lane.push(job);
    this.#enter(job);
  }

  move(job: JobState, state: Job["state"], dueMs = 0): void {
    this.#leave(job);
    job.state = state;
    job.dueMs = dueMs;
    this.#enter(job);
  }

  remove(job: JobState): void {
    this.#leave(job);
    this.#jobs.delete(job.number);
    this.bytes -= job.bytes;
    const lane = this.#lanes?.get(job.lane);
    if (lane === undefined) return;
    if (lane[0] !== job) {
      lane.splice(lane.indexOf(job), 1);
      return;
    }
    lane.shift();
    const [following] = lane;
    if (following === undefined) this.#lanes?.delete(job.lane);
    else if (following.state === "waiting") this.#enter(following);
  }

  removeAll(test: (job: Job) => boolean): void {
    this.#rebuild([...this.all()].filter((job) => !test(job)));
  }

  setOrdered(isOrdered: boolean): void {
    if (isOrdered === (this.#lanes !== null)) return;
    this.#lanes = isOrdered ? new Map() : null;
    this.#rebuild([...this.all()]);
  }

  #rebuild(jobs: readonly JobState[]): void {
    for (const index of [this.#jobs, this.open, this.resting, this.dying, this.#lanes]) index?.clear();
    this.#ready = [];
    this.#first = 0;
    this.bytes = 0;
    for (const job of jobs) this.load(job);
  }

  #enter(job: JobState): void {
    if (job.state !== "waiting") this.#setOf(job).add(job);
    else if (!this.#isFirstOfLane(job)) return;
    else if ((this.#ready.at(-1)?.number ?? 0) < job.number) this.#ready.push(job);
    else this.#ready.splice(this.#placeOf(job), 0, job);
  }

  #leave(job: JobState): void {
    if (job.state !== "waiting") this.#setOf(job).delete(job);
    else if (this.next === job) this.#dropFirst();
    else if (this.#isFirstOfLane(job)) this.#ready.splice(this.#placeOf(job), 1);
  }

  #dropFirst(): void {
    this.#first += 1;
    if (2 * this.#first < this.#ready.length) return;
    this.#ready = this.#ready.slice(this.#first);
    this.#first = 0;
  }

  #isFirstOfLane(job: JobState): boolean {
    return this.#lanes === null || this.#lanes.get(job.lane)?.[0] === job;
  }

  #placeOf({ number }: JobState): number {
    const isPast = (at: number): boolean => at >= this.#first && (this.#ready[at]?.number ?? 0) >= number;
    return lowerBound(this.#ready.length, isPast);
  }

  #setOf({ state }: JobState): Set<JobState> {
    if (state === "leased") return this.open;
    return state === "resting" ? this.resting : this.dying;
  }
}
