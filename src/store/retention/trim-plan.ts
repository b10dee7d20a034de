/**
 * Plans the positions up to which topics will be trimmed (their floors). A plan changes nothing until the
 * store applies it.
 */

import type { StoredMessage } from "../../state-machine/effects.js";
import type { BlockEntry } from "../messages/block.js";
import { messagesAbove, partAbove } from "../messages/block-reader.js";
import {
  diskBytes,
  type Segment,
  type SegmentCatalog,
  type SegmentHandle,
} from "../messages/segment-catalog.js";
import { type StoredTopicState, uncompressedSizeOf } from "../messages/topic-table.js";
import { PRELOAD_TOPICS_MIN, type SegmentDiskUsage, type SegmentUsage } from "./segment-usage.js";

/** The planned trim of one topic. */
export interface TopicTrim {
  readonly state: StoredTopicState;
  floor: number;
  /** The messages and payload bytes to remove. */
  messages: number;
  bytes: number;
  /** The position of the oldest written message that remains after the trim, or 0 if none was found. */
  firstPosition: number;
  firstTimestampMs: number;
}

/** A unit that may be trimmed: one message, one block, or all of a topic's blocks in a segment. */
export interface Portion {
  readonly messages: number;
  readonly bytes: number;
  readonly lastPosition: number;
  readonly newestTimestampMs: number;
  /**
   * Whether these messages are trimmed or kept as a whole, because the plan will not try smaller parts of
   * them.
   */
  readonly isIndivisible?: boolean;
}

/**
 * Returns whether to trim a topic's oldest portion of messages. If it returns false for all of a segment's
 * blocks together, it is called again for each block.
 */
export type TrimPredicate = (portion: Portion, trim: TopicTrim) => boolean;

/**
 * The maximum number of damaged blocks whose size one plan infers. Each requires an index lookup in every
 * later segment while writes are paused.
 */
const INFERRED_MAX = 8;

export class TrimPlan {
  /**
   * The planned trims by topic id. Topics that lose nothing are included too, to refresh the position and
   * time of their oldest block.
   */
  readonly trims = new Map<number, TopicTrim>();
  readonly #catalog: SegmentCatalog;
  readonly #usage: SegmentUsage;
  /**
   * The segments that the plan trims, by number. The value is the usage after the trim, or `null` if it has
   * to be measured again.
   */
  readonly #touched = new Map<number, SegmentDiskUsage | null>();
  #inferred = 0;

  constructor(catalog: SegmentCatalog, usage: SegmentUsage) {
    this.#catalog = catalog;
    this.#usage = usage;
  }

  floorOf(state: StoredTopicState): number {
    return this.trims.get(state.ref.id)?.floor ?? state.floor;
  }

  /**
   * Returns the position of the topic's oldest message that the plan keeps. See `TopicTrim.firstPosition`.
   */
  firstOf(state: StoredTopicState): number {
    return (this.trims.get(state.ref.id) ?? state).firstPosition;
  }

  /** Returns the uncompressed size of the messages that the plan leaves in a topic. */
  sizeOf(state: StoredTopicState): number {
    const trim = this.trims.get(state.ref.id);
    return uncompressedSizeOf(state) - (trim === undefined ? 0 : uncompressedSizeOf(trim));
  }

  /** Returns the new trim position of each topic that the plan trims further, by topic id. */
  moved(): Map<number, number> {
    const moved = new Map<number, number>();
    for (const [id, { floor, state }] of this.trims) if (floor > state.floor) moved.set(id, floor);
    return moved;
  }

  /** Returns the disk usage that each segment will have once the plan is applied, oldest first. */
  async usages(): Promise<Map<Segment, SegmentDiskUsage>> {
    const usages = new Map<Segment, SegmentDiskUsage>();
    for (const segment of this.#catalog.filled()) {
      const known = this.#touched.get(segment.number);
      // Also measure again if the size has changed. The active segment grows while a round waits to learn
      // what sessions still need.
      if (known !== undefined && known?.total !== diskBytes(segment))
        this.#touched.set(segment.number, await this.#usage.measure(segment, (state) => this.floorOf(state)));
      usages.set(segment, this.#touched.get(segment.number) ?? (await this.#usage.of(segment)));
    }
    return usages;
  }

  /**
   * Plans to trim each topic's oldest messages for as long as `shouldTrim` returns true. Opens only the
   * segments that contain those messages.
   *
   * Trimming normally stops at a block boundary. In a compressed segment, or under a rule with `last` or a
   * disk budget, the first remaining block is read and `shouldTrim` is called for each message.
   */
  async advance(states: Iterable<StoredTopicState>, shouldTrim: TrimPredicate): Promise<void> {
    const { scheduler } = this.#catalog;
    const pending = new Set<TopicTrim>();
    let oldest = Number.POSITIVE_INFINITY;
    for (const state of states) {
      if (scheduler.isDue()) await scheduler.nextTurn();
      const { floor, messages, bytes } = this.trims.get(state.ref.id) ?? {
        floor: state.floor,
        messages: 0,
        bytes: 0,
      };
      const trim = { state, floor, messages, bytes, firstPosition: 0, firstTimestampMs: 0 };
      this.trims.set(state.ref.id, trim);
      pending.add(trim);
      oldest = Math.min(oldest, Math.max(floor, state.firstPosition - 1));
    }
    for (const segment of this.#catalog.between(oldest, Number.POSITIVE_INFINITY)) {
      const here: TopicTrim[] = [];
      for (const trim of pending) {
        if (scheduler.isDue()) await scheduler.nextTurn();
        if (trim.floor >= trim.state.lastPosition) pending.delete(trim);
        else if (mayHaveAbove(segment, trim)) here.push(trim);
      }
      if (here.length === 0) continue;
      let done = 0;
      const reading = this.#catalog.use(segment, async (handle) => {
        if (here.length >= PRELOAD_TOPICS_MIN) await handle.index.preload();
        for (const trim of here) {
          if (scheduler.isDue()) await scheduler.nextTurn();
          const { floor } = trim;
          if (await this.#takeBlocks(segment, handle, trim, shouldTrim)) pending.delete(trim);
          if (trim.floor > floor) this.#touched.set(segment.number, null);
          done += 1;
        }
        handle.index.unload();
      });
      await this.#catalog.suspects.unlessDamaged(reading);
      for (const trim of here.slice(done)) {
        waitForRepair(trim);
        pending.delete(trim);
      }
    }
  }

  /**
   * Adds a topic's oldest blocks in a segment to `trim` while `shouldTrim` returns true. Returns true if a
   * block remains, and records it as the topic's oldest.
   */
  async #takeBlocks(
    segment: Segment,
    handle: SegmentHandle,
    trim: TopicTrim,
    shouldTrim: TrimPredicate,
  ): Promise<boolean> {
    const { id } = trim.state.ref;
    const { rule } = trim.state.account;
    const isExact = handle.index.isCompressed || (rule?.last ?? rule?.bytes) !== undefined;
    const summary = handle.index.summary(id);
    if (summary === undefined || summary.lastPosition <= trim.floor) return false;
    // Skip reading the index rows if none of the topic's blocks in this segment is trimmed yet and all of
    // them will be.
    if (summary.firstPosition > trim.floor && shouldTrim(summary, trim)) {
      take(trim, summary);
      return false;
    }
    const { suspects } = this.#catalog;
    for (const block of await handle.index.blocks(id, trim.floor, Number.POSITIVE_INFINITY)) {
      const part =
        (await suspects.unlessDamaged(partAbove(handle, block, trim.floor), segment.number)) ??
        (await this.#damagedPart(block, trim));
      if (part === null) {
        waitForRepair(trim);
        return true;
      }
      const whole = { ...part, isIndivisible: !isExact || part.messages <= 1 };
      if (shouldTrim(whole, trim)) {
        take(trim, whole);
        continue;
      }
      const messages = whole.isIndivisible
        ? null
        : await suspects.unlessDamaged(messagesAbove(handle, block, trim.floor), segment.number);
      const oldest = messages === null ? whole : takeMessages(messages, trim, shouldTrim);
      if (oldest === null) continue;
      trim.firstPosition = oldest.firstPosition;
      trim.firstTimestampMs = oldest.newestTimestampMs;
      return true;
    }
    return false;
  }

  /**
   * Infers the untrimmed part of an unreadable block, or returns `null` if it cannot. This lets retention
   * trim the block as a whole. Otherwise its topic would keep every later file until an operator discards the
   * damaged messages.
   */
  async #damagedPart(block: BlockEntry, { state, floor }: TopicTrim): Promise<BlockEntry | null> {
    let part = this.#usage.knownPart(state, block, floor) ?? null;
    if (part === null && floor === state.floor && this.#inferred < INFERRED_MAX) {
      this.#inferred += 1;
      part = await this.#catalog.suspects.unlessDamaged(this.#usage.inferPart(state, block));
    }
    return part && { ...block, ...part, firstPosition: Math.max(state.firstPosition, floor + 1) };
  }
}

function mayHaveAbove(segment: Segment, { state, floor }: TopicTrim): boolean {
  return segment.lastPosition > floor && (segment.kind === "active" || segment.marks.mayHave(state.ref.id));
}

/**
 * Stops trimming a topic in this round because a file is damaged. The next round looks up its oldest message
 * again.
 */
function waitForRepair(trim: TopicTrim): void {
  trim.firstPosition = Math.max(trim.state.firstPosition, trim.floor + 1);
  trim.firstTimestampMs = trim.state.firstTimestampMs;
}

/**
 * Adds messages to `trim` while `shouldTrim` returns true. Returns the position and timestamp of the first
 * message that remains, or `null` if none does.
 */
function takeMessages(
  messages: readonly StoredMessage[],
  trim: TopicTrim,
  shouldTrim: TrimPredicate,
): Pick<BlockEntry, "firstPosition" | "newestTimestampMs"> | null {
  for (const { position, payload, timestampMs } of messages) {
    const one: Portion = {
      messages: 1,
      bytes: payload.length,
      lastPosition: position,
      newestTimestampMs: timestampMs,
      isIndivisible: true,
    };
    if (!shouldTrim(one, trim)) return { firstPosition: position, newestTimestampMs: timestampMs };
    take(trim, one);
  }
  return null;
}

function take(trim: TopicTrim, portion: Portion): void {
  trim.floor = portion.lastPosition;
  trim.messages += portion.messages;
  trim.bytes += portion.bytes;
}
