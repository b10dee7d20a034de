/**
 * Finds how many of a segment's oldest messages must be evicted for a set of topics to fit their disk limit.
 * Evicting whole segments is too coarse, because the limit may be far smaller than a segment.
 *
 * The index does not describe individual messages, so the search has to read the segment itself. It reads
 * only as much of the oldest part as necessary. That is usually little, because the topics exceed their limit
 * only by what was published since retention last ran.
 */
import type { Scheduler } from "../../../common/scheduler.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import { type BlockEntry, diskBytesOf } from "../messages/format/block.ts";
import type { StoredTopicState } from "../messages/memory/topic-table.ts";
import { messagesAbove } from "../messages/reading/block-reader.ts";
import type { Segment, SegmentCatalog, SegmentHandle } from "../messages/segments/segment-catalog.ts";
import { diskBytesOfPart, visitTopics } from "./segment-usage.ts";
import type { TrimPlan } from "./trim-plan.ts";

/**
 * The safety margin when guessing how much of a segment to read to find enough messages to evict. To free 20%
 * of the bytes, the first attempt reads 25% of the positions, because traffic may be uneven.
 */
const SPARE_FACTOR = 1.25;
const SEARCH_RATIO_MIN = 1 / 1024;
const WIDEN_FACTOR = 4;

interface CutQuery {
  readonly segment: Segment;
  /**
   * The topics that are to lose their oldest messages to free disk space. Their remaining messages must all
   * be in the file being searched (`segment`) or in newer files.
   */
  readonly topics: readonly StoredTopicState[];
  /** Returns the last position that a topic may lose. */
  readonly limitOf: (state: StoredTopicState) => number;
  readonly excessBytes: number;
  /** How many bytes of `segment` count against the disk limit that has been exceeded. */
  readonly bytes: number;
}

/**
 * Determines how many old messages must be evicted to meet disk limits. Each of `searches` examines one
 * segment file for one limit, and stores the last position to evict in its `cut` field. Searches in the same
 * file share the reads of its index.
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
   * The result of the search: messages up to this position are to be evicted. It is the highest position that
   * frees at most `query.excessBytes`. It stays at the start of the segment if the index is damaged.
   */
  cut: number;
  readonly #scheduler: Scheduler;
  readonly #plan: TrimPlan;
  /**
   * The fraction of a segment file's remaining messages to examine for eviction, such as 0.25 for the oldest
   * quarter. It is raised if those would free too little space. The next field, `#through`, is the same limit
   * as a stream position.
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

  /**
   * Selects the oldest part of a segment file as candidates for eviction, and calls `want` for each topic
   * with messages in that part. The caller must pass those topics' index entries to `add`, which measures the
   * messages. `finishOrWiden` then tells whether they free enough space.
   */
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
    const through = Math.min(this.#through, this.query.limitOf(state));
    const note = (position: number, diskBytes: number): void => {
      if (position > through) return;
      this.#positions.push(position);
      this.#bytes.push(diskBytes);
    };
    for (const block of blocks) {
      if (block.firstPosition > through) break;
      if (block.lastPosition <= floor) continue;
      const messages = block.messages === 1 ? null : await read(block, floor);
      if (messages === null) note(block.lastPosition, diskBytesOf(block, floor));
      for (const { position, payload } of messages ?? [])
        note(position, diskBytesOfPart(block, { messages: 1, bytes: payload.length }));
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
  }

  /**
   * Decides how many of a segment file's oldest messages to evict, from the sizes measured so far. On
   * success, stores the last position to evict in `cut` and returns true.
   *
   * Returns false if more of the file must be measured to free enough space. The caller must then start again
   * with `begin`, which will select a larger part.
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
