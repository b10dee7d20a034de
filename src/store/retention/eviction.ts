/**
 * Plans which messages to evict when a set of topics exceeds its shared disk limit. The oldest messages go
 * first, but topics that use a large part of the limit go before the others; see docs/storage/retention.md.
 */
import type { Scheduler } from "../../../common/scheduler.ts";
import type { StoredTopicState } from "../messages/memory/topic-table.ts";
import type { Segment, SegmentCatalog } from "../messages/segments/segment-catalog.ts";
import { CutSearch, findCuts } from "./cut-search.ts";
import type { SegmentDiskUsage } from "./disk-usage.ts";
import { NewestBytes } from "./newest-bytes.ts";
import type { TrimPlan } from "./trim-plan.ts";

/**
 * Eviction makes these passes until the topics fit. A pass removes the oldest messages of the topics that each
 * use more than the fraction `each` of the disk limit, so the last one covers all topics. It is skipped unless
 * they use more than `together` in total, because every file would be rewritten for a small gain.
 *
 * Topics are not ranked against each other within a pass. A topic of readings looks much larger until its
 * newest file is compressed, and would lose its whole history for that.
 */
const PASSES = [
  { each: 1 / 4, together: 0 },
  { each: 1 / 32, together: 1 / 3 },
  { each: 0, together: 0 },
];
/**
 * The fraction of a disk limit that is reserved for the newest messages. They are not evicted, so that slow
 * subscribers can catch up.
 */
const EXEMPT_RATIO = 1 / 8;

/**
 * A disk limit of `capacity` bytes that several topics share. When they exceed it, old messages are evicted.
 */
export interface EvictionPool {
  readonly capacity: number;
  /**
   * Returns how many of a segment file's bytes count against this disk limit. A file mixes the messages of
   * many topics, and the limit may cover only some of them.
   */
  readonly bytesIn: (usage: SegmentDiskUsage) => number;
  /**
   * How far below `capacity` eviction may go to reach the end of a segment file. A whole file can be deleted,
   * whereas freeing a part of it needs a rewrite.
   */
  readonly slackBytes: number;
}

/** The disk usage of each segment, oldest segment first. */
type Usages = ReadonlyMap<Segment, SegmentDiskUsage>;

/**
 * Adds messages to `plan`, the list of what retention will remove, until each set of topics fits its disk
 * limit. `pools` maps each limit to the topics that share it. All sets are processed together, so that they
 * can share the reads of a segment's index.
 */
export async function evict(
  catalog: SegmentCatalog,
  plan: TrimPlan,
  pools: ReadonlyMap<EvictionPool, readonly StoredTopicState[]>,
): Promise<void> {
  const { scheduler } = catalog;
  let usages = await plan.usages();
  let evictions = Array.from(pools, ([pool, topics]) => new Eviction(catalog, plan, pool, topics, usages));
  while (evictions.length > 0) {
    const steps = new Map<Eviction, Step>();
    for (const eviction of evictions) {
      const step = await eviction.nextStep(usages);
      if (step !== null) steps.set(eviction, step);
    }
    const searches = [...steps.values()].flatMap(({ search }) => search ?? []);
    await findCuts(catalog, searches);
    await takeSteps(scheduler, plan, steps.values());
    // Keep only the evictions that may have to free more disk space. Each was allowed to remove messages up
    // to the position `step.end` in this round. If it stopped earlier, at `cutOf(step)`, it has freed enough.
    evictions = [...steps].filter(([, step]) => cutOf(step) === step.end).map(([eviction]) => eviction);
    if (evictions.length > 0) usages = await plan.usages();
  }
}

/** One step of freeing disk space, which removes the messages of `topics` up to the position `end`. */
interface Step {
  readonly topics: readonly StoredTopicState[];
  /** Returns the last position that a topic has to lose in order to shrink to the size of this pass. */
  readonly surplusThrough: (state: StoredTopicState) => number;
  /** The messages from this position on are too new to be evicted. */
  readonly exemptFrom: number;
  /**
   * The stream position up to which old messages are to be evicted. It is always the end of a segment file.
   * If only part of that file needs to go, the next field, `search`, supplies an earlier position that
   * overrides this one.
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
  await plan.advance(byTopic.keys(), ({ lastPosition, isIndivisible }, { state, floor }) => {
    const step = byTopic.get(state);
    if (step === undefined || lastPosition > cutOf(step) || lastPosition >= step.exemptFrom) return false;
    return (isIndivisible ? floor + 1 : lastPosition) <= step.surplusThrough(state);
  });
}

/** One sweep over the segments, from the oldest to the newest, for one of `PASSES`. */
interface Pass extends Pick<Step, "topics" | "surplusThrough"> {
  /** The end of the last segment that the pass has covered. */
  doneThrough: number;
}

/**
 * Chooses, step by step, the messages to evict from one set of topics that exceeds its shared disk limit. A
 * new instance is created each time that retention runs.
 */
class Eviction {
  readonly #catalog: SegmentCatalog;
  readonly #plan: TrimPlan;
  readonly #pool: EvictionPool;
  readonly #topics: readonly StoredTopicState[];
  readonly #passesLeft = [...PASSES];
  #pass: Pass | null = null;
  readonly #exemptSegment: ExemptSegment | null;
  #exemptFrom: number | null = null;

  constructor(
    catalog: SegmentCatalog,
    plan: TrimPlan,
    pool: EvictionPool,
    topics: readonly StoredTopicState[],
    usages: Usages,
  ) {
    this.#catalog = catalog;
    this.#plan = plan;
    this.#pool = pool;
    this.#topics = topics;
    this.#exemptSegment = exemptSegment(pool, usages);
  }

  /**
   * Chooses which topics lose their oldest messages next, and up to which position. Returns `null` if the
   * topics fit their shared disk limit, or if nothing more can be evicted.
   */
  async nextStep(usages: Usages): Promise<Step | null> {
    const { capacity, bytesIn } = this.#pool;
    let usedBytes = 0;
    for (const usage of usages.values()) usedBytes += bytesIn(usage);
    const excessBytes = usedBytes * (1 - (await this.#blockedRatio())) - capacity;
    if (excessBytes <= 0) return null;
    for (;;) {
      const step = this.#pass && (await this.#stepOf(this.#pass, usages, excessBytes));
      if (step !== null) return step;
      const ratios = this.#passesLeft.shift();
      if (ratios === undefined) return null;
      this.#pass = await this.#beginPass(ratios.each * capacity, ratios.together * capacity);
    }
  }

  async #beginPass(topicBytesMax: number, totalBytesMin: number): Promise<Pass | null> {
    if (topicBytesMax === 0)
      return { topics: this.#topics, surplusThrough: () => Number.POSITIVE_INFINITY, doneThrough: 0 };
    const sizes = new NewestBytes(this.#catalog, this.#plan, topicBytesMax);
    const large = await sizes.ofEach(this.#topics);
    const topics = [...large.keys()];
    if (totalBytesMin > 0 && (await sizes.totalOf(topics)) <= totalBytesMin) return null;
    return { topics, surplusThrough: (state) => large.get(state) ?? 0, doneThrough: 0 };
  }

  /** Returns the next step of a pass, or `null` if its topics have nothing more to lose. */
  async #stepOf(pass: Pass, usages: Usages, excessBytes: number): Promise<Step | null> {
    const { scheduler } = this.#catalog;
    const { bytesIn, slackBytes } = this.#pool;
    const { surplusThrough, doneThrough } = pass;
    const topics: StoredTopicState[] = [];
    let oldest = Number.POSITIVE_INFINITY;
    await scheduler.each(pass.topics, (state) => {
      const first = this.#plan.firstOf(state);
      if (first <= doneThrough || first > surplusThrough(state)) return;
      topics.push(state);
      oldest = Math.min(oldest, first);
    });
    let step: Step | null = null;
    let leftBytes = excessBytes;
    for (const [segment, usage] of usages) {
      const end = segment.lastPosition;
      if (end < oldest) continue;
      const bytes = bytesIn(usage);
      const isPartial = bytes > leftBytes + slackBytes;
      // A search needs the exact excess, which is known only after the earlier segments have been handled.
      if (leftBytes <= 0 || (isPartial && step !== null)) break;
      const exemptFrom = await this.#exemptFromIn(segment);
      if (exemptFrom < oldest) break;
      step = { topics, surplusThrough, exemptFrom, end };
      pass.doneThrough = end;
      if (isPartial) {
        // The search counts the first exempt message, which can be of any size. If that message alone explains
        // the excess, eviction ends there, instead of making the small topics pay for it.
        const limitOf = (state: StoredTopicState): number => Math.min(surplusThrough(state), exemptFrom);
        const query = { segment, topics, limitOf, excessBytes: leftBytes + slackBytes, bytes };
        return { ...step, search: new CutSearch(scheduler, this.#plan, query) };
      }
      leftBytes -= bytes;
    }
    return step;
  }

  /**
   * Returns the position from which messages are too new to be evicted, or Infinity if it is after `segment`.
   * Finding it reads an index, and most evictions end long before they reach it.
   */
  async #exemptFromIn(segment: Segment): Promise<number> {
    const exempt = this.#exemptSegment;
    if (exempt === null || segment.lastPosition <= exempt.segment.basePosition)
      return Number.POSITIVE_INFINITY;
    const newest = new NewestBytes(this.#catalog, this.#plan, this.#pool.capacity * EXEMPT_RATIO);
    this.#exemptFrom ??= await newest.startIn(exempt.segment, this.#topics, exempt.newerBytes);
    return this.#exemptFrom;
  }

  /**
   * Estimates the fraction of the topics' data that cannot be evicted until a damaged file is repaired. The
   * caller treats that data as already gone, so that healthy topics do not lose extra messages in its place.
   */
  async #blockedRatio(): Promise<number> {
    const { awaitingRepair } = this.#plan;
    if (awaitingRepair.size === 0) return 0;
    let total = 0;
    let blocked = 0;
    await this.#catalog.scheduler.each(this.#topics, (state) => {
      const size = this.#plan.sizeOf(state);
      total += size;
      if (awaitingRepair.has(state)) blocked += size;
    });
    return blocked / Math.max(1, total);
  }
}

/** The segment in which a pool's exempt messages begin, and the pool's bytes in all later segments. */
interface ExemptSegment {
  readonly segment: Segment;
  readonly newerBytes: number;
}

/** Finds where the newest `EXEMPT_RATIO` of a pool begins. Returns `null` if it may keep nothing. */
function exemptSegment({ capacity, bytesIn }: EvictionPool, usages: Usages): ExemptSegment | null {
  if (capacity === 0) return null;
  let newerBytes = 0;
  for (const [segment, usage] of [...usages].reverse()) {
    if (newerBytes + bytesIn(usage) > capacity * EXEMPT_RATIO) return { segment, newerBytes };
    newerBytes += bytesIn(usage);
  }
  return null;
}
