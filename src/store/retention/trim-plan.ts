/** New floors for topics. A plan changes nothing until the store applies it. */

import type { StoredMessage } from "../../state-machine/effects.js";
import type { BlockEntry } from "../messages/block.js";
import { messagesAbove, partAbove } from "../messages/block-reader.js";
import {
  diskBytes,
  type Segment,
  type SegmentCatalog,
  type SegmentHandle,
} from "../messages/segment-catalog.js";
import { sizeOf, type TopicState } from "../messages/topic-table.js";
import { PRELOAD_TOPICS_MIN, type SegmentUsage, type Usage } from "./segment-usage.js";

/** The planned trim of one topic. */
export interface TopicTrim {
  readonly state: TopicState;
  floor: number;
  /** The messages and payload bytes to remove. */
  messages: number;
  bytes: number;
  /** Of the oldest message that stays and is written; 0 when none was found. */
  firstPosition: number;
  firstTimestampMs: number;
}

/** One message, one block, or all of a topic's blocks in a segment. */
export interface Portion {
  readonly messages: number;
  readonly bytes: number;
  readonly lastPosition: number;
  readonly newestTimestampMs: number;
  /** The plan will not offer its parts, so it goes or stays as a whole. */
  readonly isIndivisible?: boolean;
}

/** Decides on a topic's oldest portion. After a no for all blocks of a segment, it is asked block by block. */
export type Goes = (portion: Portion, trim: TopicTrim) => boolean;

/** Damaged blocks that one plan counts. Each takes a look at the index of every later file, while no message is written. */
const INFERRED_MAX = 8;

export class TrimPlan {
  /** Also has topics that lose nothing, to refresh the position and time of their oldest block. */
  readonly trims = new Map<number, TopicTrim>();
  readonly #catalog: SegmentCatalog;
  readonly #usage: SegmentUsage;
  /** By number, the segments that lose messages, with their usage if it was measured since. */
  readonly #touched = new Map<number, Usage | null>();
  #inferred = 0;

  constructor(catalog: SegmentCatalog, usage: SegmentUsage) {
    this.#catalog = catalog;
    this.#usage = usage;
  }

  floorOf(state: TopicState): number {
    return this.trims.get(state.ref.id)?.floor ?? state.floor;
  }

  /** See `TopicTrim.firstPosition`. */
  firstOf(state: TopicState): number {
    return (this.trims.get(state.ref.id) ?? state).firstPosition;
  }

  /** The size of the messages that the plan leaves in a topic. */
  sizeOf(state: TopicState): number {
    const trim = this.trims.get(state.ref.id);
    return sizeOf(state) - (trim === undefined ? 0 : sizeOf(trim));
  }

  /** By topic id, the floors that rise. */
  moved(): Map<number, number> {
    const moved = new Map<number, number>();
    for (const [id, { floor, state }] of this.trims) if (floor > state.floor) moved.set(id, floor);
    return moved;
  }

  /** Each segment's usage once the plan is applied, oldest first. */
  async usages(): Promise<Map<Segment, Usage>> {
    const usages = new Map<Segment, Usage>();
    for (const segment of this.#catalog.filled()) {
      const known = this.#touched.get(segment.number);
      // The active segment grows while a round waits for the holds.
      if (known !== undefined && known?.total !== diskBytes(segment))
        this.#touched.set(segment.number, await this.#usage.measure(segment, (state) => this.floorOf(state)));
      usages.set(segment, this.#touched.get(segment.number) ?? (await this.#usage.of(segment)));
    }
    return usages;
  }

  /**
   * Raises each topic's floor while `goes` says so. Opens only the segments with these topics' oldest messages. Under a rule with
   * `last` or a budget, and in a packed segment, the block that stays is read, and `goes` is asked message by message.
   */
  async advance(states: Iterable<TopicState>, goes: Goes): Promise<void> {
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
          if (await this.#takeBlocks(segment, handle, trim, goes)) pending.delete(trim);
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

  /** Takes a topic's oldest blocks in a segment while `goes` says so. True when one stays, which is then noted as the oldest. */
  async #takeBlocks(segment: Segment, handle: SegmentHandle, trim: TopicTrim, goes: Goes): Promise<boolean> {
    const { id } = trim.state.ref;
    const { rule } = trim.state.account;
    const isExact = handle.index.isPacked || (rule?.last ?? rule?.bytes) !== undefined;
    const summary = handle.index.summary(id);
    if (summary === undefined || summary.lastPosition <= trim.floor) return false;
    // The summary suffices when all of the topic's blocks here are untrimmed and all are to go.
    if (summary.firstPosition > trim.floor && goes(summary, trim)) {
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
      if (goes(whole, trim)) {
        take(trim, whole);
        continue;
      }
      const messages = whole.isIndivisible
        ? null
        : await suspects.unlessDamaged(messagesAbove(handle, block, trim.floor), segment.number);
      const oldest = messages === null ? whole : takeMessages(messages, trim, goes);
      if (oldest === null) continue;
      trim.firstPosition = oldest.firstPosition;
      trim.firstTimestampMs = oldest.newestTimestampMs;
      return true;
    }
    return false;
  }

  /** Lets a damaged block go once all of it is due. Otherwise its topic would keep every later file until someone gives it up. */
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

/** The topic goes no further in this round. Its oldest message is looked up again in the next. */
function waitForRepair(trim: TopicTrim): void {
  trim.firstPosition = Math.max(trim.state.firstPosition, trim.floor + 1);
  trim.firstTimestampMs = trim.state.firstTimestampMs;
}

/** Gives the first message of the block that stays. */
function takeMessages(
  messages: readonly StoredMessage[],
  trim: TopicTrim,
  goes: Goes,
): Pick<BlockEntry, "firstPosition" | "newestTimestampMs"> | null {
  for (const { position, payload, timestampMs } of messages) {
    const one: Portion = {
      messages: 1,
      bytes: payload.length,
      lastPosition: position,
      newestTimestampMs: timestampMs,
      isIndivisible: true,
    };
    if (!goes(one, trim)) return { firstPosition: position, newestTimestampMs: timestampMs };
    take(trim, one);
  }
  return null;
}

function take(trim: TopicTrim, portion: Portion): void {
  trim.floor = portion.lastPosition;
  trim.messages += portion.messages;
  trim.bytes += portion.bytes;
}
