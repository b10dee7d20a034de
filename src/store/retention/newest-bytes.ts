/**
 * Finds the position at which the newest N bytes on disk of some topics begin. Eviction uses it to find the
 * topics that exceed a size, and to protect a pool's newest messages.
 */
import { type BlockEntry, diskBytesOf } from "../messages/format/block.ts";
import type { StoredTopicState } from "../messages/memory/topic-table.ts";
import { messagesAbove } from "../messages/reading/block-reader.ts";
import type { Segment, SegmentCatalog } from "../messages/segments/segment-catalog.ts";
import { largeTopicBytes, OVERHEAD_BYTES_MAX, topicBytes, topicBytesBound } from "./large-topics.ts";
import { diskBytesOfPart, PRELOAD_TOPICS_MIN } from "./segment-usage.ts";
import type { TrimPlan } from "./trim-plan.ts";

/**
 * A block is read to get the size of each message only if it exceeds this fraction of the bytes sought.
 * Otherwise it is precise enough to assume that its bytes are spread evenly over its positions.
 */
const ESTIMATED_RATIO_MAX = 1 / 16;

/**
 * The disk bytes of the topics measured so far in each segment, by topic id, including removed messages. It omits
 * the segment's large topics. An entry is valid until its segment grows beyond `lastPosition`.
 */
const TOPIC_BYTES = new WeakMap<Segment, { lastPosition: number; bytes: Map<number, number> }>();

/** A search for the start of the newest `bytes` on disk, among the messages that `plan` keeps. */
export class NewestBytes {
  readonly #catalog: SegmentCatalog;
  readonly #plan: TrimPlan;
  readonly #bytes: number;

  constructor(catalog: SegmentCatalog, plan: TrimPlan, bytes: number) {
    this.#catalog = catalog;
    this.#plan = plan;
    this.#bytes = bytes;
  }

  /**
   * Returns the topics that use more than the given bytes. Each is mapped to the position through which it
   * has to lose messages in order to fit.
   */
  async ofEach(topics: readonly StoredTopicState[]): Promise<Map<StoredTopicState, number>> {
    const { scheduler } = this.#catalog;
    const starts = new Map<StoredTopicState, number>();
    const newerBytes = new Map<StoredTopicState, number>();
    const boundOf = topicBytesBound(this.#catalog.filled());
    await scheduler.each(topics, (state) => {
      const most = Math.min(state.bytes + state.messages * OVERHEAD_BYTES_MAX, boundOf(state.ref.id));
      if (most > this.#bytes) newerBytes.set(state, 0);
    });
    for (const segment of this.#catalog.filled().reverse()) {
      for (const [state, newer] of newerBytes) {
        if (scheduler.isDue()) await scheduler.nextTurn();
        if (!this.#mayHave(segment, state)) continue;
        const bytes = newer + (await this.#topicBytesIn(segment, state));
        newerBytes.set(state, bytes);
        if (bytes <= this.#bytes) continue;
        newerBytes.delete(state);
        const start = await this.startIn(segment, [state], newer);
        if (start >= this.#plan.firstOf(state)) starts.set(state, start);
      }
    }
    return starts;
  }

  /**
   * Returns the highest position from which `topics` together use more than the given bytes, if they have
   * `newerBytes` in later segments. If `segment` does not have enough, returns the position before it.
   */
  async startIn(segment: Segment, topics: readonly StoredTopicState[], newerBytes: number): Promise<number> {
    const { scheduler, suspects } = this.#catalog;
    const extents = await suspects.unlessDamaged(this.#extentsIn(segment, topics));
    let low = segment.basePosition;
    let high = segment.lastPosition;
    while (extents !== null && low < high) {
      const middle = low + Math.ceil((high - low) / 2);
      if (newerBytes + extents.bytesFrom(middle) > this.#bytes) low = middle;
      else high = middle - 1;
      if (scheduler.isDue()) await scheduler.nextTurn();
    }
    return low;
  }

  /** Returns the disk bytes of all remaining messages of `topics`. */
  async totalOf(topics: readonly StoredTopicState[]): Promise<number> {
    let total = 0;
    for (const segment of this.#catalog.filled()) {
      for (const state of topics.filter((it) => this.#mayHave(segment, it))) {
        const floor = this.#plan.floorOf(state);
        if (floor <= segment.basePosition) total += await this.#topicBytesIn(segment, state);
        else {
          const extents = await this.#catalog.suspects.unlessDamaged(this.#extentsIn(segment, [state]));
          total += extents?.bytesFrom(floor + 1) ?? 0;
        }
      }
    }
    return total;
  }

  #mayHave(segment: Segment, state: StoredTopicState): boolean {
    const first = this.#plan.firstOf(state);
    if (first === 0 || first > segment.lastPosition || state.lastPosition <= segment.basePosition)
      return false;
    return segment.kind === "active" || segment.marks.mayHave(state.ref.id);
  }

  /** Returns a topic's disk bytes in a segment. An unreadable index counts as 0, as it does for the pool. */
  async #topicBytesIn(segment: Segment, { ref: { id } }: StoredTopicState): Promise<number> {
    const largeBytes = largeTopicBytes(segment, id);
    if (largeBytes !== undefined) return largeBytes;
    let known = TOPIC_BYTES.get(segment);
    if (known?.lastPosition !== segment.lastPosition) {
      known = { lastPosition: segment.lastPosition, bytes: new Map() };
      TOPIC_BYTES.set(segment, known);
    }
    const catalog = this.#catalog;
    const bytes =
      known.bytes.get(id) ??
      (await catalog.suspects.unlessDamaged(catalog.use(segment, ({ index }) => topicBytes(index, id))));
    if (bytes !== null) known.bytes.set(id, bytes);
    return bytes ?? 0;
  }

  #extentsIn(segment: Segment, topics: readonly StoredTopicState[]): Promise<Extents> {
    const { scheduler, suspects } = this.#catalog;
    return this.#catalog.use(segment, async (handle) => {
      const extents = new Extents();
      try {
        if (topics.length >= PRELOAD_TOPICS_MIN) await handle.index.preload();
        for (const state of topics) {
          if (scheduler.isDue()) await scheduler.nextTurn();
          if (!this.#mayHave(segment, state)) continue;
          const floor = this.#plan.floorOf(state);
          for (const block of await handle.index.blocks(state.ref.id, floor, Number.POSITIVE_INFINITY)) {
            const messages = this.#isTooLargeToEstimate(block)
              ? await suspects.unlessDamaged(messagesAbove(handle, block, floor), segment.number)
              : null;
            if (messages === null) extents.add(block.firstPosition, block.lastPosition, diskBytesOf(block));
            for (const { position, payload } of messages ?? [])
              extents.add(position, position, diskBytesOfPart(block, { messages: 1, bytes: payload.length }));
            if (scheduler.isDue()) await scheduler.nextTurn();
          }
        }
      } finally {
        handle.index.unload();
      }
      return extents;
    });
  }

  #isTooLargeToEstimate(block: BlockEntry): boolean {
    return block.messages > 1 && diskBytesOf(block) > this.#bytes * ESTIMATED_RATIO_MAX;
  }
}

/** Ranges of positions with their disk bytes. They are stored in columns, to avoid an object for each. */
class Extents {
  readonly #firsts: number[] = [];
  readonly #lasts: number[] = [];
  readonly #bytes: number[] = [];

  add(first: number, last: number, bytes: number): void {
    this.#firsts.push(first);
    this.#lasts.push(last);
    this.#bytes.push(bytes);
  }

  /** Returns the bytes at and above `position`. A range that contains it counts in proportion. */
  bytesFrom(position: number): number {
    let sum = 0;
    for (let at = 0; at < this.#bytes.length; at += 1) {
      const end = (this.#lasts[at] ?? 0) + 1;
      const ratio = (end - position) / (end - (this.#firsts[at] ?? 0));
      if (ratio > 0) sum += (this.#bytes[at] ?? 0) * Math.min(1, ratio);
    }
    return sum;
  }
}
