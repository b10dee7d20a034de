/**
 * Plans eviction from pools of topics that exceed their capacity. docs/retention.md states the rule.
 *
 * Disk usage determines how much is evicted. The topics' uncompressed sizes determine which topics lose
 * messages, because those sizes are available in memory. Sizes within a factor of two count as equal, so a
 * fleet of similar devices loses whole segments.
 */
import type { Scheduler } from "../../../common/scheduler.js";
import type { Segment, SegmentCatalog } from "../messages/segment-catalog.js";
import { type StoredTopicState, uncompressedSizeOf } from "../messages/topic-table.js";
import { CutSearch, findCuts } from "./cut-search.js";
import type { SegmentDiskUsage } from "./segment-usage.js";
import type { TrimPlan } from "./trim-plan.js";

/**
 * The newest segments are exempt from eviction up to this fraction of the capacity, so that slow subscribers
 * can catch up.
 */
const EXEMPT_RATIO = 1 / 8;

/** Topics that compete for the same bytes on disk. */
export interface EvictionPool {
  readonly capacity: number;
  /** Returns the bytes of a segment that count against the pool's capacity. */
  readonly bytesIn: (usage: SegmentDiskUsage) => number;
  /**
   * The granularity of eviction: it stops at the message at which the pool reaches its capacity, or continues
   * to the end of the segment.
   */
  readonly stopsAt: "message" | "segment";
}

/** The disk usage of each segment, oldest segment first. */
type Usages = ReadonlyMap<Segment, SegmentDiskUsage>;

/**
 * Adds evictions to the trim plan until each pool of topics fits its capacity. The pools are processed
 * together, so that they share index reads.
 */
export async function evict(
  catalog: SegmentCatalog,
  plan: TrimPlan,
  pools: ReadonlyMap<EvictionPool, readonly StoredTopicState[]>,
): Promise<void> {
  const { scheduler } = catalog;
  let usages = await plan.usages();
  let evictions = Array.from(pools, ([pool, topics]) => new Eviction(scheduler, plan, pool, topics, usages));
  while (evictions.length > 0) {
    const steps = new Map<Eviction, Step>();
    for (const eviction of evictions) {
      const step = await eviction.nextStep(usages);
      if (step !== null) steps.set(eviction, step);
    }
    const searches = [...steps.values()].flatMap(({ search }) => search ?? []);
    await findCuts(catalog, searches);
    await takeSteps(scheduler, plan, steps.values());
    // Continue only with the pools that were evicted to the end of a segment. A pool that stopped within a
    // segment has reached its capacity.
    evictions = [...steps].filter(([, step]) => cutOf(step) === step.end).map(([eviction]) => eviction);
    if (evictions.length > 0) usages = await plan.usages();
  }
}

/**
 * One eviction step, which trims topics up to a position, each for as long as its size is above `threshold`.
 */
interface Step {
  readonly topics: readonly StoredTopicState[];
  readonly threshold: number;
  /**
   * The position up to which the step trims, which is the end of a segment. `search` may choose a lower
   * position.
   */
  readonly end: number;
  readonly search?: CutSearch;
}

function cutOf({ search, end }: Step): number {
  return search?.cut ?? end;
}

async function takeSteps(scheduler: Scheduler, plan: TrimPlan, steps: Iterable<Step>): Promise<void> {
  const byTopic = new Map<StoredTopicState, Step>();
  for (const step of steps) {
    await scheduler.each(step.topics, (state) => {
      if (plan.firstOf(state) <= cutOf(step)) byTopic.set(state, step);
    });
  }
  await plan.advance(byTopic.keys(), (portion, { state }) => {
    const step = byTopic.get(state);
    if (step === undefined || portion.lastPosition > cutOf(step)) return false;
    const surplus = plan.sizeOf(state) - step.threshold;
    return portion.isIndivisible ? surplus > 0 : surplus >= uncompressedSizeOf(portion);
  });
}

/** Tracks the eviction from one pool of topics during one retention round. */
class Eviction {
  readonly #scheduler: Scheduler;
  readonly #plan: TrimPlan;
  readonly #pool: EvictionPool;
  readonly #topics: readonly StoredTopicState[];
  readonly #exemptAbove: number;
  /** The topics that cannot be trimmed further until a file is repaired. */
  readonly #blocked = new Set<StoredTopicState>();
  #threshold = 0;
  /**
   * The topics whose size is above the eviction threshold. `#trimmedThrough` is the position up to which the
   * previous step trimmed them.
   */
  #largest: readonly StoredTopicState[] = [];
  #trimmedThrough = 0;

  constructor(
    scheduler: Scheduler,
    plan: TrimPlan,
    pool: EvictionPool,
    topics: readonly StoredTopicState[],
    usages: Usages,
  ) {
    this.#scheduler = scheduler;
    this.#plan = plan;
    this.#pool = pool;
    this.#topics = topics;
    this.#exemptAbove = exemptAbove(pool, usages);
  }

  /**
   * Plans the next eviction step. Returns `null` if the pool fits its capacity or nothing more can be
   * evicted.
   */
  async nextStep(usages: Usages): Promise<Step | null> {
    const { capacity, bytesIn, stopsAt } = this.#pool;
    let usedBytes = 0;
    for (const usage of usages.values()) usedBytes += bytesIn(usage);
    if (usedBytes <= capacity) return null;
    let oldest = await this.#selectLargest(this.#largest);
    if (this.#largest.length === 0) {
      await this.#lowerThreshold();
      oldest = await this.#selectLargest(this.#topics);
    }
    let excessBytes = usedBytes * (1 - (await this.#blockedRatio())) - capacity;
    const targets = { topics: this.#largest, threshold: this.#threshold };
    let step: Step | null = null;
    for (const [segment, usage] of usages) {
      const end = segment.lastPosition;
      if (end < oldest) continue;
      if (excessBytes <= 0 || end > this.#exemptAbove) break;
      const bytes = bytesIn(usage);
      if (stopsAt === "message" && bytes > excessBytes) {
        const query = { ...targets, segment, excessBytes, bytes };
        step ??= { ...targets, end, search: new CutSearch(this.#scheduler, this.#plan, query) };
        break;
      }
      step = { ...targets, end };
      excessBytes -= bytes;
    }
    this.#trimmedThrough = step?.end ?? 0;
    return step;
  }

  /**
   * Stores in `#largest` the topics that are above the size threshold and can still be trimmed. Returns the
   * position of their oldest message.
   */
  async #selectLargest(topics: readonly StoredTopicState[]): Promise<number> {
    const largest: StoredTopicState[] = [];
    let oldest = Number.POSITIVE_INFINITY;
    await this.#scheduler.each(topics, (state) => {
      if (this.#plan.sizeOf(state) <= this.#threshold || !this.#canLose(state)) return;
      const first = this.#plan.firstOf(state);
      if (first <= this.#trimmedThrough) this.#blocked.add(state);
      else {
        largest.push(state);
        oldest = Math.min(oldest, first);
      }
    });
    this.#largest = largest;
    return oldest;
  }

  async #lowerThreshold(): Promise<void> {
    let sizeMax = 0;
    await this.#scheduler.each(this.#topics, (state) => {
      if (this.#canLose(state)) sizeMax = Math.max(sizeMax, this.#plan.sizeOf(state));
    });
    this.#threshold = sizeMax / 2;
    this.#trimmedThrough = 0;
  }

  #canLose(state: StoredTopicState): boolean {
    const first = this.#plan.firstOf(state);
    return first > 0 && first <= this.#exemptAbove && !this.#blocked.has(state);
  }

  /**
   * Returns the fraction of the pool that would be evicted if no file were damaged. It counts as freed, so
   * that other topics are not evicted in its place.
   */
  async #blockedRatio(): Promise<number> {
    if (this.#blocked.size === 0) return 0;
    let total = 0;
    let blocked = 0;
    await this.#scheduler.each(this.#topics, (state) => {
      const size = this.#plan.sizeOf(state);
      total += size;
      if (this.#blocked.has(state)) blocked += Math.max(0, size - this.#threshold);
    });
    return blocked / total;
  }
}

/** Returns the position above which the pool's messages are exempt from eviction. */
function exemptAbove({ capacity, bytesIn }: EvictionPool, usages: Usages): number {
  let bytes = 0;
  for (const [segment, usage] of [...usages].reverse()) {
    bytes += bytesIn(usage);
    if (bytes > capacity * EXEMPT_RATIO) return segment.lastPosition;
  }
  return 0;
}
