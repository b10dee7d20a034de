/**
 * Reads segments to measure the QoS 0 messages among those kept for sessions. Trimming cannot remove a QoS 0
 * message that follows a needed message, so that requires a rewrite. The scan runs only when the sessions'
 * backlogs exceed their limit.
 */
import type { Scheduler } from "../../../common/scheduler.js";
import { bodyBytes, type StoredMessage } from "../../state-machine/effects.js";
import { decodeBlock, decodeBlockEntry } from "../messages/block.js";
import { isPiece, MESSAGE_PIECE, openPiece, PieceCursor, peekPieceRecord } from "../messages/piece.js";
import type { Segment, SegmentHandle } from "../messages/segment-catalog.js";
import { uncompressedSizeOf } from "../messages/topic-table.js";
import { liveGroups } from "./copy-run.js";

/**
 * The approximate number of bytes scanned per retention round. Writes are paused during a scan, so the rest
 * is left to the next round.
 */
const ROUND_BYTES = 128 * 1024 * 1024;
/**
 * A cached scan result is reused until the bytes to measure in the segment have changed by more than this
 * fraction.
 */
const CHANGE_MAX = 1 / 8;
/**
 * The fraction of the scanned bytes that a topic needs to get its own QoS 0 ratio. Smaller topics share one
 * average, which bounds the memory of a result.
 */
const OWN_RESULT_MIN = 1 / 1024;

/** The messages of one topic in a segment that no reader needs if they have QoS 0. */
export interface ScanRange {
  readonly above: number;
  readonly through: number;
  readonly diskBytes: number;
}

/** Returns the fraction of a topic's scanned bytes that belongs to QoS 0 messages, from 0 to 1. */
type Qos0Ratio = (topicId: number) => number;

interface Sizes {
  all: number;
  qos0: number;
}

export class Qos0Scans {
  /** Whether this round reached its scan limit and left a segment to the next round. */
  isUnfinished = false;
  readonly #scheduler: Scheduler;
  readonly #results = new WeakMap<Segment, { readonly diskBytes: number; readonly ratioOf: Qos0Ratio }>();
  #roundBytes = ROUND_BYTES;
  #readBytes = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /**
   * Resets the scan limit for a new round. The limit doubles after an unfinished round, so that the scans
   * catch up with any rate of traffic.
   */
  beginRound(): void {
    this.#roundBytes = this.isUnfinished ? 2 * this.#roundBytes : ROUND_BYTES;
    this.#readBytes = 0;
    this.isUnfinished = false;
  }

  /**
   * Measures the QoS 0 ratio of each topic's range in a segment. `ranges` is keyed by topic id. Returns
   * `null` if it is empty, or if this round's scan limit has been reached.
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
      // Count the bytes added since the scan as QoS 0, so that they cause no eviction before they have been
      // scanned.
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
