/**
 * The collections that every job passes through on every node: the jobs that are ready, and those that are
 * leased. In the usual case, adding and removing a job takes constant time and computes no hash.
 */
import { Heap } from "../../../common/heap.ts";

interface Listed {
  readonly number: number;
  /** The job's index in the one list or `Heap` that contains it. */
  place: number;
}

/** A list may have this many empty slots, besides one for each job, before it is compacted. */
const EMPTY_SLOTS_MIN = 256;

/** Jobs in the order in which they were added. An iteration does not see later changes. */
export class JobList<Job extends Listed> {
  /** The jobs, with `null` in the slots of those that were deleted. */
  #slots: (Job | null)[] = [];
  /** The index of the first slot that is not empty. */
  #start = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  get first(): Job | undefined {
    return this.#size === 0 ? undefined : (this.#slots[this.#start] as Job);
  }

  has(job: Job): boolean {
    return job.place < this.#slots.length && this.#slots[job.place] === job;
  }

  add(job: Job): void {
    job.place = this.#slots.length;
    this.#slots.push(job);
    this.#size += 1;
  }

  /** Removes a job, which must be in the list. */
  delete(job: Job): void {
    const slots = this.#slots;
    slots[job.place] = null;
    this.#size -= 1;
    if (this.#size === 0) this.clear();
    else if (slots.length > 2 * this.#size + EMPTY_SLOTS_MIN) this.#compact();
    else while (slots[this.#start] === null) this.#start += 1;
  }

  clear(): void {
    this.#slots = [];
    this.#start = 0;
    this.#size = 0;
  }

  [Symbol.iterator](): Iterator<Job> {
    return this.#jobs().values();
  }

  #jobs(): Job[] {
    return this.#slots.filter((job) => job !== null);
  }

  #compact(): void {
    const jobs = this.#jobs();
    this.clear();
    for (const job of jobs) this.add(job);
  }
}

/**
 * Jobs by ascending number. New jobs arrive in that order and need no sorting, so only those that arrive out
 * of order, such as retries, go into a heap.
 */
export class OldestFirst<Job extends Listed> {
  readonly #inOrder = new JobList<Job>();
  readonly #outOfOrder = new Heap<Job>((one, other) => one.number < other.number);
  /** The number of the job that was last added to `#inOrder`. */
  #lastNumber = 0;

  get size(): number {
    return this.#inOrder.size + this.#outOfOrder.size;
  }

  get first(): Job | undefined {
    const listed = this.#inOrder.first;
    if (this.#outOfOrder.size === 0) return listed;
    const sorted = this.#outOfOrder.first as Job;
    return listed !== undefined && listed.number < sorted.number ? listed : sorted;
  }

  add(job: Job): void {
    if (job.number < this.#lastNumber && this.#inOrder.size > 0) {
      this.#outOfOrder.add(job);
      return;
    }
    this.#lastNumber = job.number;
    this.#inOrder.add(job);
  }

  /** Removes a job, which must be in the collection. */
  delete(job: Job): void {
    if (this.#inOrder.has(job)) this.#inOrder.delete(job);
    else this.#outOfOrder.delete(job);
  }

  clear(): void {
    this.#inOrder.clear();
    this.#outOfOrder.clear();
  }
}
