/**
 * Measures the QoS 0 messages among held ones by reading their segments. A topic's floor cannot remove those
 * that follow a held message, so they take a rewrite. This runs only when the backlogs exceed their limit.
 */
import type { Scheduler } from "../../../common/scheduler.js";
import { bodyBytes, type StoredMessage } from "../../state-machine/effects.js";
import { decodeBlock, decodeBlockEntry } from "../messages/block.js";
import { isPiece, MESSAGE_PIECE, openPiece, PieceCursor, peek } from "../messages/piece.js";
import type { Segment, SegmentHandle } from "../messages/segment-catalog.js";
import { sizeOf } from "../messages/topic-table.js";
import { liveGroups } from "./copy-run.js";

/** No message is written during a scan, so a round reads about this much and leaves the rest to the next. */
const ROUND_BYTES = 128 * 1024 * 1024;
/** A segment is scanned again when the bytes in question have changed by this part. */
const CHANGE_MAX = 1 / 8;
/** Topics with a smaller part of a scan get their common average, which bounds the memory of a result. */
const OWN_RESULT_MIN = 1 / 1024;

/** The messages of one topic in a segment that no reader needs if they have QoS 0. */
export interface ScanRange {
  readonly above: number;
  readonly through: number;
  readonly diskBytes: number;
}

/** Gives the part of a topic's range that has QoS 0, from 0 to 1. */
type Qos0Ratio = (topicId: number) => number;

interface Sizes {
  all: number;
  qos0: number;
}

export class Qos0Scans {
  /** Whether this round has left a segment to the next. */
  isUnfinished = false;
  readonly #scheduler: Scheduler;
  readonly #results = new WeakMap<Segment, { readonly diskBytes: number; readonly ratioOf: Qos0Ratio }>();
  #roundBytes = ROUND_BYTES;
  #readBytes = 0;

  constructor(scheduler: Scheduler) {
    this.#scheduler = scheduler;
  }

  /** Doubles the allowance after an unfinished round, so that the scans catch up with any traffic. */
  beginRound(): void {
    this.#roundBytes = this.isUnfinished ? 2 * this.#roundBytes : ROUND_BYTES;
    this.#readBytes = 0;
    this.isUnfinished = false;
  }

  /** `ranges` are by topic id. Returns `null` if there are none, or if the segment has to wait. */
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
      // Bytes that were added since the scan count as QoS 0, so that they evict nothing before they are read.
      const scanned = Math.min(1, known.diskBytes / diskBytes);
      return (topicId) => 1 - scanned * (1 - known.ratioOf(topicId));
    }
    this.isUnfinished ||= this.#readBytes >= this.#roundBytes;
    if (this.isUnfinished) return null;
    this.#readBytes +=
      segment.kind === "sealed" ? Math.max(segment.bytes, segment.unpackedBytes) : segment.bytes;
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
      const size = sizeOf({ messages: 1, bytes: bodyBytes(message) });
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
        while (cursor.next()) count(peek(cursor, { id: cursor.topicId, name: "" }));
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
