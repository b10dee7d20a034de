/**
 * Finds the position within a segment up to which a pool of topics has to be evicted to reach its capacity.
 * Evicting whole segments is too coarse, because a disk budget may be far smaller than a segment.
 *
 * The index does not record the positions within a block, so the blocks are read. The search starts at the
 * oldest position and reads only as far as necessary, because a full pool is trimmed a little in every round.
 */
import type { Scheduler } from "../../../common/scheduler.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import { type BlockEntry, diskBytesOf } from "../messages/block.js";
import { messagesAbove } from "../messages/block-reader.js";
import type { Segment, SegmentCatalog, SegmentHandle } from "../messages/segment-catalog.js";
import { type StoredTopicState, uncompressedSizeOf } from "../messages/topic-table.js";
import { diskBytesOfPart, visitTopics } from "./segment-usage.js";
import type { TrimPlan } from "./trim-plan.js";

/**
 * The safety margin of the first search pass, as a multiple of the range that would suffice if traffic were
 * even.
 */
const SPARE_FACTOR = 1.25;
const SEARCH_RATIO_MIN = 1 / 1024;
const WIDEN_FACTOR = 4;

interface CutQuery {
  readonly segment: Segment;
  /**
   * The topics to evict from, each while its size is above `threshold`. They have no messages in older
   * segments.
   */
  readonly topics: readonly StoredTopicState[];
  readonly threshold: number;
  readonly excessBytes: number;
  /** The disk usage in this segment of all topics that share the byte limit. */
  readonly bytes: number;
}

/**
 * Runs the searches for eviction positions to completion. Searches in the same segment share their passes
 * over its index.
 */
export async function findCuts(catalog: SegmentCatalog, searches: readonly CutSearch[]): Promise<void> {
  for (const segment of new Set(searches.map(({ query }) => query.segment))) {
    const open = new Set(searches.filter(({ query }) => query.segment === segment));
    const reading = catalog.use(segment, async (handle) => {
      while (open.size > 0) {
        await collect(catalog, segment, handle, open);
        for (const search of open) if (await search.finishOrWiden()) open.delete(search);
      }
    });
    await catalog.suspects.unlessDamaged(reading);
  }
}

async function collect(
  { scheduler, suspects }: SegmentCatalog,
  segment: Segment,
  handle: SegmentHandle,
  searches: Iterable<CutSearch>,
): Promise<void> {
  const wanted = new Map<number, { readonly search: CutSearch; readonly state: StoredTopicState }>();
  for (const search of searches) await search.begin((state) => wanted.set(state.ref.id, { search, state }));
  await visitTopics(
    scheduler,
    handle.index,
    (id) => wanted.has(id),
    (id, blocks) => {
      const topic = wanted.get(id);
      return topic?.search.add(topic.state, blocks, (block, floor) =>
        suspects.unlessDamaged(messagesAbove(handle, block, floor), segment.number),
      );
    },
  );
}

export class CutSearch {
  readonly query: CutQuery;
  /**
   * The result of the search: the highest position up to which eviction frees no more than the excess bytes.
   * It stays at the start of the segment if the index is damaged.
   */
  cut: number;
  readonly #scheduler: Scheduler;
  readonly #plan: TrimPlan;
  /**
   * The fraction of the segment's positions, from the oldest message on, that the current search pass covers.
   * The pass ends at `#through`.
   */
  #searchRatio: number;
  #through = 0;
  #positions: number[] = [];
  #bytes: number[] = [];

  constructor(scheduler: Scheduler, plan: TrimPlan, query: CutQuery) {
    this.#scheduler = scheduler;
    this.#plan = plan;
    this.query = query;
    this.cut = query.segment.basePosition;
    this.#searchRatio = Math.max(SEARCH_RATIO_MIN, (SPARE_FACTOR * query.excessBytes) / query.bytes);
  }

  /** Starts a search pass, and calls `want` for each topic whose blocks must be passed to `add`. */
  async begin(want: (state: StoredTopicState) => void): Promise<void> {
    const { segment, topics } = this.query;
    let first = segment.lastPosition;
    await this.#scheduler.each(topics, (state) => {
      first = Math.min(first, Math.max(this.#plan.firstOf(state), segment.basePosition));
    });
    this.#through = first + Math.ceil(Math.min(1, this.#searchRatio) * (segment.lastPosition - first));
    this.#positions = [];
    this.#bytes = [];
    await this.#scheduler.each(topics, (state) => {
      if (this.#plan.firstOf(state) <= this.#through) want(state);
    });
  }

  /**
   * Records the position and disk usage of each message that may be evicted from a topic. An unreadable block
   * counts as one message.
   */
  async add(
    state: StoredTopicState,
    blocks: readonly BlockEntry[],
    read: (block: BlockEntry, floor: number) => Promise<readonly StoredMessage[] | null>,
  ): Promise<void> {
    const floor = this.#plan.floorOf(state);
    let surplus = this.#plan.sizeOf(state) - this.query.threshold;
    const note = (position: number, size: number, diskBytes: number): void => {
      if (position > this.#through || surplus <= 0) return;
      surplus -= size;
      this.#positions.push(position);
      this.#bytes.push(diskBytes);
    };
    for (const block of blocks) {
      if (block.firstPosition > this.#through || surplus <= 0) break;
      if (block.lastPosition <= floor) continue;
      const messages = block.messages === 1 ? null : await read(block, floor);
      if (messages === null) note(block.lastPosition, uncompressedSizeOf(block), diskBytesOf(block, floor));
      for (const { position, payload } of messages ?? []) {
        const part = { messages: 1, bytes: payload.length };
        note(position, uncompressedSizeOf(part), diskBytesOfPart(block, part));
      }
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
  }

  /**
   * Ends a search pass. Sets `cut` and returns true if the pass reached the eviction position. Otherwise
   * widens the range for another pass and returns false.
   */
  async finishOrWiden(): Promise<boolean> {
    const { excessBytes } = this.query;
    let high = this.#through;
    if (this.#searchRatio < 1 && this.#bytesThrough(high) <= excessBytes) {
      this.#searchRatio *= WIDEN_FACTOR;
      return false;
    }
    while (this.cut < high) {
      const middle = this.cut + Math.ceil((high - this.cut) / 2);
      if (this.#bytesThrough(middle) <= excessBytes) this.cut = middle;
      else high = middle - 1;
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
    return true;
  }

  #bytesThrough(position: number): number {
    let sum = 0;
    for (let at = 0; at < this.#bytes.length; at += 1)
      if ((this.#positions[at] ?? 0) <= position) sum += this.#bytes[at] ?? 0;
    return sum;
  }
}
