/**
 * Reads segments to measure how much of the offline sessions' backlogs consists of QoS 0 messages, which
 * those sessions will not receive. It runs only when the backlogs exceed their disk limit.
 *
 * Ordinary retention cannot free that space, because it removes a topic's messages oldest first and stops at
 * the first one still needed. The segment has to be copied without the QoS 0 messages instead.
 */
import type { Scheduler } from "../../../common/scheduler.ts";
import { bodyBytes, type StoredMessage } from "../../state-machine/message.ts";
import { decodeBlock, decodeBlockEntry } from "../messages/format/block.ts";
import { isPiece, MESSAGE_PIECE, openPiece, PieceCursor, peekPieceRecord } from "../messages/format/piece.ts";
import { uncompressedSizeOf } from "../messages/memory/topic-table.ts";
import type { Segment, SegmentHandle } from "../messages/segments/segment-catalog.ts";
import { liveGroups } from "./copy-run.ts";

/**
 * The approximate number of segment bytes that are searched for QoS 0 messages each time that retention runs.
 * The search blocks writing new messages to disk, so any remainder is left for the next time.
 */
const ROUND_BYTES = 128 * 1024 * 1024;
/**
 * The threshold for scanning a segment for QoS 0 messages again. The previous result is reused until the
 * bytes that the segment keeps for offline sessions have changed by more than this fraction.
 */
const CHANGE_MAX = 1 / 8;
/**
 * A scan of a segment file measures what percentage of each topic's bytes has QoS 0. The percentage is stored
 * individually only for topics that make up at least this fraction of the scanned bytes. All smaller topics
 * share one average, which bounds the memory.
 */
const OWN_RESULT_MIN = 1 / 1024;

/** A range of one topic's positions in a segment, to be scanned for QoS 0 messages. */
export interface ScanRange {
  readonly above: number;
  readonly through: number;
  readonly diskBytes: number;
}

/**
 * The result of scanning a segment: returns the share of QoS 0 messages in a topic's scanned bytes, from 0 to
 * 1.
 */
type Qos0Ratio = (topicId: number) => number;

interface Sizes {
  all: number;
  qos0: number;
}

export class Qos0Scans {
  /**
   * Whether a segment was not scanned for QoS 0 messages because this retention run has read as many bytes as
   * it may. The next run scans it.
   */
  isUnfinished = false;
  readonly #scheduler: Scheduler;
  readonly #results = new WeakMap<Segment, { readonly diskBytes: number; readonly ratioOf: Qos0Ratio }>();
  #roundBytes = ROUND_BYTES;
  #readBytes = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /**
   * Resets the number of bytes that may be scanned for QoS 0 messages, for a new retention run. The allowance
   * doubles if the previous run could not finish, so that scanning catches up with any rate of traffic.
   */
  beginRound(): void {
    this.#roundBytes = this.isUnfinished ? 2 * this.#roundBytes : ROUND_BYTES;
    this.#readBytes = 0;
    this.isUnfinished = false;
  }

  /**
   * Scans a segment to measure what share of each topic's bytes belongs to QoS 0 messages. `ranges` has the
   * positions to scan, by topic id. Returns `null` if `ranges` is empty, or if this retention run has already
   * read as many bytes as it may.
   */
  async measure(
    segment: Segment,
    handle: SegmentHandle,
    ranges: ReadonlyMap<number, ScanRange>,
  ): Promise<Qos0Ratio | null> {
    if (ranges.size === 0) return null;
    let diskBytes = 0;
    for (const range of ranges.values()) diskBytes += range.diskBytes;
    const known = this.#results.get(segment);
    if (known !== undefined && Math.abs(diskBytes - known.diskBytes) <= known.diskBytes * CHANGE_MAX) {
      // Reuse the earlier measurement of how much of this file's unread data has QoS 0 and can be discarded.
      // The data may have grown a little, and `scanned` is the fraction that was measured. Count the rest as
      // QoS 0, because overestimating what sessions need could get some of their messages evicted.
      const scanned = Math.min(1, known.diskBytes / diskBytes);
      return (topicId) => 1 - scanned * (1 - known.ratioOf(topicId));
    }
    this.isUnfinished ||= this.#readBytes >= this.#roundBytes;
    if (this.isUnfinished) return null;
    this.#readBytes +=
      segment.kind === "sealed" ? Math.max(segment.bytes, segment.decompressedBytes) : segment.bytes;
    const ratioOf = ratiosOf(await this.#scan(segment, handle, ranges));
    this.#results.set(segment, { diskBytes, ratioOf });
    return ratioOf;
  }

  async #scan(
    segment: Segment,
    handle: SegmentHandle,
    ranges: ReadonlyMap<number, ScanRange>,
  ): Promise<Map<number, Sizes>> {
    const byTopic = new Map<number, Sizes>();
    const count = (message: StoredMessage): void => {
      const { topic, position, qos } = message;
      const range = ranges.get(topic.id);
      if (range === undefined || position <= range.above || position > range.through) return;
      const sizes = byTopic.get(topic.id) ?? { all: 0, qos0: 0 };
      const size = uncompressedSizeOf({ messages: 1, bytes: bodyBytes(message) });
      sizes.all += size;
      if (qos === 0) sizes.qos0 += size;
      byTopic.set(topic.id, sizes);
    };
    const floorOf = (id: number): number => ranges.get(id)?.above ?? Number.POSITIVE_INFINITY;
    for await (const { from, blocks } of liveGroups(this.#scheduler, handle, segment, floorOf, undefined)) {
      await this.#scheduler.each(blocks, (at) => {
        const id = decodeBlockEntry(from, at, at).topicId;
        if (!isPiece(id)) decodeBlock(from, at, { id, name: "" }, floorOf(id), segment.lastPosition, count);
        if (id !== MESSAGE_PIECE) return;
        const cursor = new PieceCursor(openPiece(from, at));
        while (cursor.next()) count(peekPieceRecord(cursor, { id: cursor.topicId, name: "" }));
      });
    }
    return byTopic;
  }
}

function ratiosOf(byTopic: ReadonlyMap<number, Sizes>): Qos0Ratio {
  let total = 0;
  for (const { all } of byTopic.values()) total += all;
  const large = new Map<number, number>();
  const rest: Sizes = { all: 0, qos0: 0 };
  for (const [id, { all, qos0 }] of byTopic) {
    if (all >= total * OWN_RESULT_MIN) large.set(id, qos0 / all);
    else {
      rest.all += all;
      rest.qos0 += qos0;
    }
  }
  return (topicId) => large.get(topicId) ?? rest.qos0 / Math.max(1, rest.all);
}
