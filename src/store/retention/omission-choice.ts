/**
 * Chooses the segments to rewrite without omitted messages (omissions.ts). A few such messages are reason enough,
 * because they can be read until then. To limit the writes, a segment is not rewritten for them again at once.
 */

import type { TopicTable } from "../messages/memory/topic-table.ts";
import { messagesAbove } from "../messages/reading/block-reader.ts";
import { diskBytes, type Segment, type SegmentCatalog } from "../messages/segments/segment-catalog.ts";
import type { RetentionPolicy } from "../retention-store.ts";
import { mayOmit, type Omissions, omissionOf } from "./omissions.ts";

/** A segment is rewritten without any pause once omitted messages make up this fraction of its size. */
const URGENT_RATIO = 1 / 8;
/** The same holds for the segment that is being written, if they also make up this fraction of a full one. */
const SEAL_RATIO_MIN = 1 / 16;
/** After a rewrite, a segment pauses for one millisecond for this many of its bytes, or 17 minutes for 64 MiB. */
const PAUSE_BYTES_PER_MS = 64;
/** The segment that is being written is closed for a few messages at most this often. */
const SEAL_PAUSE_MS = 30_000;

/** What a round of retention leaves for the next rewrite. */
export interface PendingOmissions extends Omissions {
  /** The estimated disk bytes of the `held` omissions, by segment number. */
  readonly bytes: ReadonlyMap<number, number>;
  /** The time of the round. */
  readonly nowMs: number;
  readonly onLaterJobs: RetentionPolicy["onLaterJobs"];
}

interface Parts {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly segmentBytes: number;
}

export class OmissionChoice {
  readonly #parts: Parts;
  /** When each segment's pause ends, by segment number. */
  readonly #pauses = new Map<number, number>();

  constructor(parts: Parts) {
    this.#parts = parts;
  }

  /** Returns the numbers of the segments to rewrite, oldest first. */
  async due(pending: PendingOmissions): Promise<number[]> {
    const { catalog, segmentBytes } = this.#parts;
    for (const [number, untilMs] of this.#pauses) if (untilMs <= pending.nowMs) this.#pauses.delete(number);
    const topicIds = [...pending.gone.keys()];
    for (const [id, { after, through }] of pending.held) if (after < through) topicIds.push(id);
    const numbers: number[] = [];
    for (const segment of catalog.filled()) {
      const sealBytes = segment.kind === "active" ? segmentBytes * SEAL_RATIO_MIN : 0;
      const bytesMin = Math.max(sealBytes, diskBytes(segment) * URGENT_RATIO);
      const isDue =
        (pending.bytes.get(segment.number) ?? 0) >= bytesMin ||
        (!this.#pauses.has(segment.number) && (await this.#hasOmitted(segment, pending, topicIds)));
      if (isDue) numbers.push(segment.number);
    }
    return numbers;
  }

  /** Notes that the segment with this number was begun in order to rewrite the one before it. */
  began(number: number, nowMs: number): void {
    this.#pauses.set(number, nowMs + SEAL_PAUSE_MS);
  }

  rewrote(number: number, bytes: number, nowMs: number): void {
    this.#pauses.set(number, nowMs + bytes / PAUSE_BYTES_PER_MS);
  }

  async #hasOmitted(segment: Segment, omissions: Omissions, topicIds: readonly number[]): Promise<boolean> {
    const { catalog, table } = this.#parts;
    const here: number[] = [];
    await catalog.scheduler.each(topicIds, (id) => {
      const first = Math.max(segment.basePosition, table.get(id)?.floor ?? segment.lastPosition) + 1;
      const mayHave = segment.kind === "active" || segment.marks.mayHave(id);
      if (mayHave && mayOmit(omissions, id, first, segment.lastPosition)) here.push(id);
    });
    if (here.length === 0) return false;
    const search = catalog.use(segment, async (handle) => {
      for (const id of here) {
        if (catalog.scheduler.isDue()) await catalog.scheduler.nextTurn();
        const floor = table.get(id)?.floor ?? segment.lastPosition;
        for (const block of await handle.index.blocks(id, floor, Number.POSITIVE_INFINITY)) {
          if (!mayOmit(omissions, id, Math.max(floor + 1, block.firstPosition), block.lastPosition)) continue;
          const messages = await messagesAbove(handle, block, floor);
          if (messages.some((message) => omissionOf(omissions, message) !== null)) return true;
        }
      }
      return false;
    });
    return (await catalog.suspects.unlessDamaged(search)) === true;
  }
}
