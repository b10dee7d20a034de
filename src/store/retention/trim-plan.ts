/**
 * Plans how many of each topic's oldest messages retention will remove. A plan changes nothing until the
 * message store applies it.
 */

import type { StoredMessage } from "../../state-machine/message.ts";
import type { BlockEntry } from "../messages/format/block.ts";
import { type StoredTopicState, uncompressedSizeOf } from "../messages/memory/topic-table.ts";
import { messagesAbove, partAbove } from "../messages/reading/block-reader.ts";
import {
  diskBytes,
  type Segment,
  type SegmentCatalog,
  type SegmentHandle,
} from "../messages/segments/segment-catalog.ts";
import type { SegmentDiskUsage } from "./disk-usage.ts";
import { PRELOAD_TOPICS_MIN, type SegmentUsage } from "./segment-usage.ts";

/** What retention plans to remove from one topic: its oldest messages, up to the position `floor`. */
export interface TopicTrim {
  readonly state: StoredTopicState;
  floor: number;
  /**
   * The number of messages that retention plans to remove from the topic. `bytes` is the size of their
   * payloads.
   */
  messages: number;
  bytes: number;
  /**
   * The position of the topic's oldest message on disk that will remain after retention's planned removal, or
   * 0 if none was found.
   */
  firstPosition: number;
  firstTimestampMs: number;
}

/**
 * Consecutive messages of one topic that retention considers for removal together: a single message, one
 * stored block, or all of the topic's messages in a segment.
 */
export interface Portion {
  readonly messages: number;
  readonly bytes: number;
  readonly firstPosition: number;
  readonly lastPosition: number;
  readonly newestTimestampMs: number;
  /** The expiry time of a single message that has been read, which is 0 if it never expires. */
  readonly expiresAtMs?: number;
  /**
   * Whether retention must remove either all of these messages or none. Otherwise, if it cannot remove them
   * all, it tries again with smaller parts.
   */
  readonly isIndivisible?: boolean;
}

/**
 * Returns whether retention should remove `portion`, the oldest remaining messages of a topic. `trim` has the
 * topic's removals planned so far. If the predicate declines all of the topic's messages in a segment, it is
 * asked again block by block.
 */
export type TrimPredicate = (portion: Portion, trim: TopicTrim) => boolean;

/**
 * The maximum number of damaged blocks whose remaining messages are counted in one retention run.
 *
 * Such a block cannot be read, so its count is computed as the topic's total minus the messages in all later
 * blocks. That is slow, and new messages cannot be written to disk meanwhile.
 */
const INFERRED_MAX = 8;

export class TrimPlan {
  /**
   * What retention plans to remove from each examined topic, by topic id. A topic that loses nothing has an
   * entry too, which refreshes the position and time of its oldest message.
   */
  readonly trims = new Map<number, TopicTrim>();
  /** The topics that cannot lose more messages until a damaged file is repaired. */
  readonly awaitingRepair = new Set<StoredTopicState>();
  /** The topics in which removal can stop at any message, and whose messages are read before one is kept. */
  readonly byMessage: Set<StoredTopicState>;
  readonly #catalog: SegmentCatalog;
  readonly #usage: SegmentUsage;
  /**
   * The disk usage that segments will have after retention's planned removals, by segment number. Only the
   * segments that lose messages are listed. `null` means that the usage still has to be measured.
   */
  readonly #touched = new Map<number, SegmentDiskUsage | null>();
  readonly #isExact: boolean;
  #inferred = 0;

  /** With `isExact`, removal can stop in the middle of any block. */
  constructor(
    catalog: SegmentCatalog,
    usage: SegmentUsage,
    isExact = false,
    byMessage = new Set<StoredTopicState>(),
  ) {
    this.byMessage = byMessage;
    this.#isExact = isExact;
    this.#catalog = catalog;
    this.#usage = usage;
  }

  floorOf(state: StoredTopicState): number {
    return this.trims.get(state.ref.id)?.floor ?? state.floor;
  }

  /**
   * Returns the position of the topic's oldest message that will remain after retention's planned removals,
   * or 0 if none was found.
   */
  firstOf(state: StoredTopicState): number {
    return (this.trims.get(state.ref.id) ?? state).firstPosition;
  }

  /** Returns the uncompressed size that a topic will have after retention's planned removals. */
  sizeOf(state: StoredTopicState): number {
    const trim = this.trims.get(state.ref.id);
    return uncompressedSizeOf(state) - (trim === undefined ? 0 : uncompressedSizeOf(trim));
  }

  /**
   * Returns the last position that retention plans to remove from each topic, by topic id. Topics that lose
   * nothing are omitted.
   */
  moved(): Map<number, number> {
    const moved = new Map<number, number>();
    for (const [id, { floor, state }] of this.trims) if (floor > state.floor) moved.set(id, floor);
    return moved;
  }

  /**
   * Returns the disk usage that each segment will have after retention's planned removals, oldest segment
   * first.
   */
  async usages(): Promise<Map<Segment, SegmentDiskUsage>> {
    const usages = new Map<Segment, SegmentDiskUsage>();
    for (const segment of this.#catalog.filled()) {
      const known = this.#touched.get(segment.number);
      // Measure the segment again if its cached usage was invalidated or the file has grown. It can grow
      // because message writes resume between the steps of planning retention.
      if (known !== undefined && known?.total !== diskBytes(segment))
        this.#touched.set(segment.number, await this.#usage.measure(segment, (state) => this.floorOf(state)));
      usages.set(segment, this.#touched.get(segment.number) ?? (await this.#usage.of(segment)));
    }
    return usages;
  }

  /**
   * Plans to remove the oldest messages of each topic in `states`, for as long as `shouldTrim` returns true.
   * Opens only the segments that contain those messages.
   *
   * Messages are stored in blocks, and a block is normally removed entirely or not at all. Removal can stop
   * in the middle of a block only if the segment is compressed, or if the topic's retention rule limits the
   * message count or disk usage.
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
        this.#waitForRepair(trim);
        pending.delete(trim);
      }
    }
  }

  /**
   * Marks a topic's blocks in one segment for removal, oldest first, while `shouldTrim` returns true. The
   * result is recorded in `trim`. Returns true if it reached a message to keep, so that later segments need
   * not be examined.
   */
  async #takeBlocks(
    segment: Segment,
    handle: SegmentHandle,
    trim: TopicTrim,
    shouldTrim: TrimPredicate,
  ): Promise<boolean> {
    const { id } = trim.state.ref;
    const { rule } = trim.state.account;
    const isExact = this.#isExact || handle.index.isCompressed || (rule?.last ?? rule?.bytes) !== undefined;
    const summary = handle.index.summary(id);
    if (summary === undefined || summary.lastPosition <= trim.floor) return false;
    // Shortcut: try to remove all of the topic's messages in this file at once, using the totals in `summary`
    // instead of going block by block. Skip this if some were removed earlier, because the totals still
    // include those.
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
        this.#waitForRepair(trim);
        return true;
      }
      const whole = {
        ...part,
        isIndivisible: !this.byMessage.has(trim.state) && (!isExact || part.messages <= 1),
      };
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
   * Returns the index entry of an unreadable block of messages, reduced to the part that retention has not
   * removed yet. Returns `null` if the size of that part cannot be determined.
   *
   * Retention cannot remove messages without knowing their number and size, which it subtracts from the
   * topic's totals. It works oldest first, so it would otherwise be stuck at this block.
   */
  async #damagedPart(block: BlockEntry, { state, floor }: TopicTrim): Promise<BlockEntry | null> {
    let part = this.#usage.knownPart(state, block, floor) ?? null;
    if (part === null && floor === state.floor && this.#inferred < INFERRED_MAX) {
      this.#inferred += 1;
      part = await this.#catalog.suspects.unlessDamaged(this.#usage.inferPart(state, block));
    }
    return part && { ...block, ...part, firstPosition: Math.max(state.firstPosition, floor + 1) };
  }

  /**
   * Completes `trim`, retention's plan for one topic, when a damaged file keeps it from going further. The
   * plan must state the position and timestamp of the oldest message that stays. That message cannot be read,
   * so estimates are filled in until retention next runs.
   */
  #waitForRepair(trim: TopicTrim): void {
    this.awaitingRepair.add(trim.state);
    trim.firstPosition = Math.max(trim.state.firstPosition, trim.floor + 1);
    trim.firstTimestampMs = trim.state.firstTimestampMs;
  }
}

function mayHaveAbove(segment: Segment, { state, floor }: TopicTrim): boolean {
  return segment.lastPosition > floor && (segment.kind === "active" || segment.marks.mayHave(state.ref.id));
}

/**
 * Marks a topic's `messages` for removal, oldest first, while `shouldTrim` returns true, and records them in
 * `trim`. Returns the position and timestamp of the first message to keep, or `null` if there is none.
 */
function takeMessages(
  messages: readonly StoredMessage[],
  trim: TopicTrim,
  shouldTrim: TrimPredicate,
): Pick<BlockEntry, "firstPosition" | "newestTimestampMs"> | null {
  for (const { position, payload, timestampMs, expiresAtMs } of messages) {
    const one: Portion = {
      messages: 1,
      bytes: payload.length,
      firstPosition: position,
      lastPosition: position,
      newestTimestampMs: timestampMs,
      expiresAtMs,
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
