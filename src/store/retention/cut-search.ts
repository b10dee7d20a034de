/**
 * Finds the position within a segment at which an eviction leaves its pool just full. A budget may be far
 * smaller than a segment.
 *
 * The index does not say where in a block its messages lie, so the blocks are read. A search begins with the
 * oldest positions and goes only as far as it must, because a full pool is cut a little in every round.
 */
import type { Scheduler } from "../../../common/scheduler.js";
import type { StoredMessage } from "../../state-machine/effects.js";
import { type BlockEntry, diskBytesOf } from "../messages/block.js";
import { messagesAbove } from "../messages/block-reader.js";
import type { Segment, SegmentCatalog, SegmentHandle } from "../messages/segment-catalog.js";
import { sizeOf, type TopicState } from "../messages/topic-table.js";
import { diskBytesOfPart, visitTopics } from "./segment-usage.js";
import type { TrimPlan } from "./trim-plan.js";

/** A search first looks a little further than it would have to under even traffic. */
const SPARE_FACTOR = 1.25;
const SHARE_MIN = 1 / 1024;
const WIDEN_FACTOR = 4;

interface CutQuery {
  readonly segment: Segment;
  /** These topics lose messages while their size is above the threshold. They have none in older segments. */
  readonly topics: readonly TopicState[];
  readonly threshold: number;
  readonly excessBytes: number;
  /** The bytes that the whole pool has in the segment. */
  readonly bytes: number;
}

/** Completes the searches. Those in the same segment share their passes over its index. */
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
  const wanted = new Map<number, { readonly search: CutSearch; readonly state: TopicState }>();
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
  /** The highest position that frees no more than the excess. It frees nothing if the index is damaged. */
  cut: number;
  readonly #scheduler: Scheduler;
  readonly #plan: TrimPlan;
  /** A pass covers this share of the positions from the oldest message on, and ends at `#through`. */
  #share: number;
  #through = 0;
  #positions: number[] = [];
  #bytes: number[] = [];

  constructor(scheduler: Scheduler, plan: TrimPlan, query: CutQuery) {
    this.#scheduler = scheduler;
    this.#plan = plan;
    this.query = query;
    this.cut = query.segment.basePosition;
    this.#share = Math.max(SHARE_MIN, (SPARE_FACTOR * query.excessBytes) / query.bytes);
  }

  /** Begins a pass, and calls `want` with each topic that has to be added. */
  async begin(want: (state: TopicState) => void): Promise<void> {
    const { segment, topics } = this.query;
    let first = segment.lastPosition;
    await this.#scheduler.each(topics, (state) => {
      first = Math.min(first, Math.max(this.#plan.firstOf(state), segment.basePosition));
    });
    this.#through = first + Math.ceil(Math.min(1, this.#share) * (segment.lastPosition - first));
    this.#positions = [];
    this.#bytes = [];
    await this.#scheduler.each(topics, (state) => {
      if (this.#plan.firstOf(state) <= this.#through) want(state);
    });
  }

  /** Notes the messages that a topic may lose. A block that cannot be read counts as one message. */
  async add(
    state: TopicState,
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
      if (messages === null) note(block.lastPosition, sizeOf(block), diskBytesOf(block, floor));
      for (const { position, payload } of messages ?? []) {
        const part = { messages: 1, bytes: payload.length };
        note(position, sizeOf(part), diskBytesOfPart(block, part));
      }
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
    }
  }

  /** Sets `cut` and returns true, unless the cut lies further on and needs another pass. */
  async finishOrWiden(): Promise<boolean> {
    const { excessBytes } = this.query;
    let high = this.#through;
    if (this.#share < 1 && this.#bytesThrough(high) <= excessBytes) {
      this.#share *= WIDEN_FACTOR;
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
