/**
 * Keeps a summary of each bucket of 32 consecutive topic ids. A query over all topics, such as for the largest
 * ones, can then skip most buckets. Unlike a sorted index, a summary costs an append only a few comparisons.
 */

import type { Scheduler } from "../../../../common/scheduler.ts";
import type { SizeFigure, SizeSearch } from "../../message-store.ts";
import { ORDINARY, type RetentionAccount } from "./account.ts";
import { Bound, Bounded, BoundTree } from "./bound-tree.ts";

/** The number of ids in a bucket, which has one bit of a mask for each. */
const BUCKET_IDS = 32;

interface Summarized extends Readonly<Record<SizeFigure, number>> {
  readonly ref: { readonly id: number; readonly name: string };
  readonly firstPosition: number;
  readonly firstTimestampMs: number;
  readonly account: RetentionAccount;
}

class Bucket extends Bounded {
  readonly firstId: number;
  /** The mask of the topics that exist. */
  members = 0;
  /** The mask of the topics that have a retention rule or their own retention, or that have no account yet. */
  configured = 0;
  /** The timestamp of the oldest message in the ordinary account, or `null` if it must be computed again. */
  oldestMs: number | null = null;

  constructor(firstId: number) {
    super();
    this.firstId = firstId;
  }
}

const numberOf = (id: number): number => Math.floor(id / BUCKET_IDS);
const bitOf = (id: number): number => 1 << (id % BUCKET_IDS);

export class TopicBuckets<State extends Summarized> {
  readonly #states: ReadonlyMap<number, State>;
  readonly #buckets = new Map<number, Bucket>();
  readonly #tree = new BoundTree<Bucket>();

  /** `states` has the topics by id. Its owner must report each change to them. */
  constructor(states: ReadonlyMap<number, State>) {
    this.#states = states;
  }

  added(id: number): void {
    let bucket = this.#buckets.get(numberOf(id));
    if (bucket === undefined) {
      bucket = new Bucket(numberOf(id) * BUCKET_IDS);
      this.#buckets.set(numberOf(id), bucket);
      this.#tree.add(numberOf(id), bucket);
    }
    bucket.members |= bitOf(id);
    bucket.configured |= bitOf(id);
  }

  removed(id: number): void {
    const bucket = this.#buckets.get(numberOf(id));
    if (bucket === undefined) return;
    bucket.members &= ~bitOf(id);
    bucket.configured &= ~bitOf(id);
    bucket.oldestMs = null;
    if (bucket.members !== 0) return;
    this.#buckets.delete(numberOf(id));
    this.#tree.remove(numberOf(id), bucket);
  }

  /** Reports that a topic's counts have risen. A fall needs no report, because the bounds still hold. */
  grew({ ref, messages, bytes }: State): void {
    const bucket = this.#buckets.get(numberOf(ref.id));
    if (bucket === undefined) return;
    bucket.messages.include(messages, ref.name);
    bucket.bytes.include(bytes, ref.name);
    bucket.changed();
  }

  /** Reports that a topic's oldest message is another one now. */
  oldestChanged({ ref }: State): void {
    const bucket = this.#buckets.get(numberOf(ref.id));
    if (bucket !== undefined) bucket.oldestMs = null;
  }

  /** Reports that retention has assigned a topic to an account. */
  assigned({ ref: { id }, account }: State): void {
    const bucket = this.#buckets.get(numberOf(id));
    if (bucket === undefined) return;
    if (account === ORDINARY) bucket.configured &= ~bitOf(id);
    else bucket.configured |= bitOf(id);
  }

  /** Yields the topics that have a retention rule or their own retention, and those without an account yet. */
  *configured(): Iterable<State> {
    for (const bucket of this.#buckets.values())
      if (bucket.configured !== 0) yield* this.#statesIn(bucket, bucket.configured);
  }

  /**
   * Returns the topics that `configured` yields, and those in the ordinary account that may have a message from
   * before `cutoffMs`.
   */
  async configuredOrOlder(scheduler: Scheduler, cutoffMs: number): Promise<State[]> {
    const states: State[] = [];
    const visit = (bucket: Bucket): void => {
      const mask = this.#oldestIn(bucket) < cutoffMs ? bucket.members : bucket.configured;
      if (mask !== 0) states.push(...this.#statesIn(bucket, mask));
    };
    await scheduler.each(this.#buckets.values(), visit, BUCKET_IDS);
    return states;
  }

  /** Returns the timestamp of the oldest message in the ordinary account, or Infinity if there is none. */
  async oldestMs(scheduler: Scheduler): Promise<number> {
    let oldestMs = Number.POSITIVE_INFINITY;
    const visit = (bucket: Bucket): void => {
      oldestMs = Math.min(oldestMs, this.#oldestIn(bucket));
    };
    await scheduler.each(this.#buckets.values(), visit, BUCKET_IDS);
    return oldestMs;
  }

  /** See `ReadableStore.visitLargest`. */
  async visitLargest(scheduler: Scheduler, { figure, isWanted, visit }: SizeSearch): Promise<void> {
    for (const bucket of this.#tree.highest(figure, isWanted)) {
      const exact = new Bound();
      for (const state of this.#statesIn(bucket)) {
        exact.include(state[figure], state.ref.name);
        if (state[figure] > 0) visit(state.ref, state[figure]);
      }
      if (exact.value !== bucket[figure].value || exact.name !== bucket[figure].name) {
        bucket[figure] = exact;
        bucket.changed();
      }
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
  }

  #oldestIn(bucket: Bucket): number {
    bucket.oldestMs ??= Math.min(
      ...this.#statesIn(bucket)
        .filter(({ account, firstPosition }) => account === ORDINARY && firstPosition > 0)
        .map(({ firstTimestampMs }) => firstTimestampMs),
    );
    return bucket.oldestMs;
  }

  #statesIn({ firstId, members }: Bucket, mask = members): State[] {
    const states: State[] = [];
    for (let at = 0; at < BUCKET_IDS; at += 1) {
      const state = mask & (1 << at) ? this.#states.get(firstId + at) : undefined;
      if (state !== undefined) states.push(state);
    }
    return states;
  }
}
