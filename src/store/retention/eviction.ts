/**
 * Plans which messages to evict when a set of topics exceeds its shared disk limit. The largest topics lose
 * their oldest messages first, until the disk usage fits; see docs/retention.md.
 *
 * Topics are ranked by uncompressed size, which is known without reading the disk. Sizes within a factor of
 * two count as equal. Similar topics thus lose their old messages together, which empties whole segment
 * files.
 */
import type { Scheduler } from "../../../common/scheduler.js";
import type { Segment, SegmentCatalog } from "../messages/segment-catalog.js";
import { type StoredTopicState, uncompressedSizeOf } from "../messages/topic-table.js";
import { CutSearch, findCuts } from "./cut-search.js";
import type { SegmentDiskUsage } from "./segment-usage.js";
import type { TrimPlan } from "./trim-plan.js";

/**
 * The fraction of a disk limit that is reserved for the newest segments. Their messages are not evicted, so
 * that slow subscribers can catch up.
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
   * How precisely old messages are evicted to meet the disk limit. With "message", eviction may stop in the
   * middle of a segment file. With "segment", it continues to the end of the file, and so may free more than
   * necessary.
   */
  readonly stopsAt: "message" | "segment";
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
    // Keep only the evictions that may have to free more disk space. Each was allowed to remove messages up
    // to the position `step.end` in this round. If it stopped earlier, at `cutOf(step)`, it has freed enough.
    evictions = [...steps].filter(([, step]) => cutOf(step) === step.end).map(([eviction]) => eviction);
    if (evictions.length > 0) usages = await plan.usages();
  }
}

/**
 * One step of freeing disk space, which removes the messages of `topics` up to the position `end`. A topic
 * stops losing messages once it has shrunk to `threshold` bytes.
 */
interface Step {
  readonly topics: readonly StoredTopicState[];
  readonly threshold: number;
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
  await plan.advance(byTopic.keys(), (portion, { state }) => {
    const step = byTopic.get(state);
    if (step === undefined || portion.lastPosition > cutOf(step)) return false;
    const surplus = plan.sizeOf(state) - step.threshold;
    return portion.isIndivisible ? surplus > 0 : surplus >= uncompressedSizeOf(portion);
  });
}

/**
 * Chooses, step by step, the messages to evict from one set of topics that exceeds its shared disk limit. A
 * new instance is created each time that retention runs.
 */
class Eviction {
  readonly #scheduler: Scheduler;
  readonly #plan: TrimPlan;
  readonly #pool: EvictionPool;
  readonly #topics: readonly StoredTopicState[];
  readonly #exemptAbove: number;
  /** The topics from which no more messages can be evicted until a damaged file is repaired. */
  readonly #blocked = new Set<StoredTopicState>();
  #threshold = 0;
  /**
   * The topics that are currently losing old messages to free disk space: those larger than `#threshold`
   * bytes. They should have no messages left up to the position `#trimmedThrough`. A topic that still has
   * some is held up by a damaged file.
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
   * Chooses which topics lose their oldest messages next, and up to which position. Returns `null` if the
   * topics fit their shared disk limit, or if nothing more can be evicted.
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
   * Chooses the topics to evict from, and stores them in `#largest`. They are those larger than `#threshold`
   * bytes that still have removable messages. Returns the position of the oldest message among them.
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
   * Returns the fraction of the topics' data that should be evicted, but has to stay until a damaged file is
   * repaired. The caller treats that data as already gone, so that healthy topics do not lose extra messages
   * in its place.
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

/**
 * Returns the position above which messages are too new to be evicted. This protects as many of the newest
 * segments as fit in `EXEMPT_RATIO` of the disk limit `capacity`.
 */
function exemptAbove({ capacity, bytesIn }: EvictionPool, usages: Usages): number {
  let bytes = 0;
  for (const [segment, usage] of [...usages].reverse()) {
    bytes += bytesIn(usage);
    if (bytes > capacity * EXEMPT_RATIO) return segment.lastPosition;
  }
  return 0;
}
