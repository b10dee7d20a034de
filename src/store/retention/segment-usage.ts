/**
 * Measures how much of a segment file is still in use, and how much belongs to messages that retention or a
 * topic deletion has removed. A result is cached until a topic in the segment changes.
 */

import type { Scheduler } from "../../../common/scheduler.ts";
import { type BlockEntry, diskBytesOf, GROUP_HEADER_BYTES, ROW_BYTES } from "../messages/format/block.ts";
import { SEGMENT_HEADER_BYTES } from "../messages/format/segment-format.ts";
import type { SegmentIndex } from "../messages/format/segment-index.ts";
import { GROUP_BYTES, SIDECAR_HEADER_BYTES, TOPIC_BYTES } from "../messages/format/sidecar.ts";
import {
  isBudgeted,
  ORDINARY,
  type RetentionAccount,
  TIERS,
  type Tier,
  tierOf,
} from "../messages/memory/account.ts";
import { PAYLOAD_BYTES } from "../messages/memory/message-page.ts";
import type { RecentMessages } from "../messages/memory/recent-messages.ts";
import type { StoredTopicState, TopicTable } from "../messages/memory/topic-table.ts";
import { partAbove } from "../messages/reading/block-reader.ts";
import {
  diskBytes,
  type SealedSegment,
  type Segment,
  type SegmentCatalog,
  type SegmentHandle,
} from "../messages/segments/segment-catalog.ts";
import type { HeldBytes } from "../retention-store.ts";
import type { SegmentDiskUsage } from "./disk-usage.ts";
import { type SavedUsages, validUsages } from "./saved-usage.ts";

/**
 * When at least this many topics are looked up in a segment, its whole index is loaded at once instead of
 * topic by topic.
 */
export const PRELOAD_TOPICS_MIN = 64;
/** The approximate size of a message in a block, excluding its payload. */
const RECORD_WEIGHT = 8;

type Part = Pick<BlockEntry, "messages" | "bytes">;

export type Spared = Pick<SegmentDiskUsage, Tier>;

export function liveBytes(usage: Spared): number {
  return usage.ordinary + usage.protected + usage.budgeted;
}

export function bytesByAccount(usages: Iterable<SegmentDiskUsage>): Map<RetentionAccount, number> {
  const sums = new Map<RetentionAccount, number>();
  for (const { accounts } of usages) for (const [account, bytes] of accounts) addTo(sums, account, bytes);
  return sums;
}

function addTo(sums: Map<RetentionAccount, number>, account: RetentionAccount, more: number): void {
  if (more > 0) sums.set(account, (sums.get(account) ?? 0) + more);
}

/** Estimates how many of a block's disk bytes belong to a subset of its messages. */
export function diskBytesOfPart(block: BlockEntry, part: Part): number {
  const weightOf = ({ messages, bytes }: Part): number => bytes + RECORD_WEIGHT * messages;
  return (diskBytesOf(block) * weightOf(part)) / weightOf(block);
}

function totalOf(accounts: ReadonlyMap<RetentionAccount, number>): number {
  return [...accounts.values()].reduce((sum, bytes) => sum + bytes, 0);
}

/**
 * Splits `live`, the bytes of a segment file that are still in use, among the three retention classes of
 * topics (`TIERS`). `live` includes headers that belong to no topic, so the split is proportional: a class
 * with half of the message bytes in `accounts` gets half of `live`.
 */
function tiersOf(accounts: ReadonlyMap<RetentionAccount, number>, live: number): Spared {
  const tiers = { ordinary: 0, protected: 0, budgeted: 0 };
  const total = totalOf(accounts);
  for (const [account, bytes] of accounts) tiers[tierOf(account)] += live * (bytes / total);
  let left = live;
  for (const tier of TIERS) {
    tiers[tier] = Math.min(left, Math.ceil(tiers[tier]));
    left -= tiers[tier];
  }
  return { ...tiers, ordinary: tiers.ordinary + left };
}

/** Calls `visit` with all blocks of each topic that `wants` selects. */
export async function visitTopics(
  scheduler: Scheduler,
  index: SegmentIndex,
  wants: (topicId: number) => boolean,
  visit: (topicId: number, blocks: readonly BlockEntry[]) => Promise<void> | void,
): Promise<void> {
  let visited = 0;
  try {
    for (const id of index.topicIds()) {
      if (scheduler.isDue()) await scheduler.nextTurn();
      if (!wants(id)) continue;
      visited += 1;
      if (visited === PRELOAD_TOPICS_MIN) await index.preload();
      const blocks = await index.blocks(id, 0, Number.POSITIVE_INFINITY);
      await visit(id, blocks);
    }
  } finally {
    index.unload();
  }
}

/**
 * The disk usage assumed for a segment file whose index cannot be read: zero for all topics. Retention cannot
 * free that file's space. If it counted against a disk limit, retention would evict intact messages from
 * other files to make up for it.
 */
const UNREADABLE = {
  ordinary: 0,
  protected: 0,
  budgeted: 0,
  accounts: new Map<RetentionAccount, number>(),
  deleted: 0,
};

interface Measurement {
  readonly total: number;
  readonly result: Promise<SegmentDiskUsage>;
}

export class SegmentUsage {
  readonly #catalog: SegmentCatalog;
  readonly #table: TopicTable;
  readonly #recent: RecentMessages;
  /** The cached usage of each segment, or the measurement in progress. */
  #known = new WeakMap<Segment, SegmentDiskUsage | Measurement>();
  /** Adds the usages saved before the last restart to `#known`. It is `null` once it has run. */
  #restore: (() => void) | null = null;
  /**
   * Caches, per topic, the number and size of the messages left in a block that retention has partly removed.
   * The index describes only whole blocks, so these figures are costly to compute. They are used to enforce a
   * retention rule's disk limit, and to remove a block that has become unreadable.
   */
  #parts = new WeakMap<StoredTopicState, Part & { readonly floor: number; readonly lastPosition: number }>();

  constructor(catalog: SegmentCatalog, table: TopicTable, recent: RecentMessages) {
    this.#recent = recent;
    this.#catalog = catalog;
    this.#table = table;
  }

  /**
   * Returns a segment's size on disk, and how much of it belongs to messages that have not been removed. The
   * result is cached.
   */
  of(segment: Segment): Promise<SegmentDiskUsage> {
    this.#restore?.();
    const known = this.#known.get(segment);
    const total = diskBytes(segment);
    if (known?.total === total) return "result" in known ? known.result : Promise.resolve(known);
    const measurement = { total, result: this.measure(segment, ({ floor }) => floor) };
    this.#known.set(segment, measurement);
    const end = (usage?: SegmentDiskUsage): void => {
      if (this.#known.get(segment) !== measurement) return;
      if (usage === undefined || usage.accounts === UNREADABLE.accounts) this.#known.delete(segment);
      else this.#known.set(segment, usage);
    };
    measurement.result.then(end, () => end());
    return measurement.result;
  }

  /** Returns a segment's usage if it is cached. */
  known(segment: SealedSegment): SegmentDiskUsage | undefined {
    this.#restore?.();
    const known = this.#known.get(segment);
    return known === undefined || "result" in known ? undefined : known;
  }

  /**
   * Takes over the usages that were saved before a restart, and calls `onValid` for each that still holds. That
   * happens when one is first needed, because the topics have no accounts until retention has begun.
   */
  restore(saved: SavedUsages, onValid: (segment: SealedSegment, usage: SegmentDiskUsage) => void): void {
    this.#restore = () => {
      this.#restore = null;
      for (const [segment, usage] of validUsages(saved, this.#catalog, this.#table)) {
        this.#known.set(segment, usage);
        onValid(segment, usage);
      }
    };
  }

  /**
   * Returns the disk usage of all segments, broken down by why the bytes are kept. `spared` gives the bytes
   * that retention would have removed if sessions or shared subscriptions did not need them.
   */
  async held(spared: Spared): Promise<HeldBytes> {
    const sessions = liveBytes(spared);
    let retention = -spared.ordinary;
    let topic = -spared.protected;
    let rule = -spared.budgeted;
    let dead = 0;
    for (const segment of this.#catalog.filled()) {
      const usage = await this.of(segment);
      retention += usage.ordinary;
      topic += usage.protected;
      rule += usage.budgeted;
      dead += usage.total - liveBytes(usage);
    }
    return {
      retention: Math.max(0, retention),
      topic: Math.max(0, topic),
      rule: Math.max(0, rule),
      sessions,
      dead,
    };
  }

  /**
   * Invalidates the cached disk usage of every segment that may hold messages of this topic up to the
   * position `through`. Call it before retention or a topic deletion removes those messages.
   */
  outdate({ ref, messages, firstPosition }: StoredTopicState, through: number): void {
    if (messages === 0) return;
    for (const segment of this.#catalog.between(firstPosition - 1, through)) {
      if (segment.kind === "active" || segment.marks.mayHave(ref.id)) this.#known.delete(segment);
    }
  }

  /**
   * Discards the cached disk usage of all segment files from the stream position `firstPosition` on.
   *
   * Call it with the position of a topic's oldest message when the topic's retention rule or eviction
   * priority changes. The cache has totals per rule and priority, so it would count the topic under the old
   * ones.
   */
  outdateFrom(firstPosition: number): void {
    for (const segment of this.#catalog.between(firstPosition - 1, Number.POSITIVE_INFINITY))
      this.#known.delete(segment);
  }

  outdateAll(): void {
    this.#known = new WeakMap();
    this.#restore = null;
    this.outdateParts();
  }

  /** Discards the cached sizes of partly removed blocks. Call it when a rewrite has dropped or shortened messages. */
  outdateParts(): void {
    this.#parts = new WeakMap();
  }

  /**
   * Returns the cached count and size of the messages in `block` that come after `floor`, the last position
   * that retention removed. Returns `undefined` if they are not cached.
   */
  knownPart(state: StoredTopicState, block: BlockEntry, floor: number): Part | undefined {
    const part = this.#parts.get(state);
    if (part?.floor !== floor || part.lastPosition !== block.lastPosition) return undefined;
    return { messages: part.messages, bytes: part.bytes };
  }

  /**
   * Computes how many messages and bytes remain in a topic's oldest block, which is damaged and cannot be
   * read. The result is the topic's totals minus all of its later messages. The caller must pause message
   * writes, so that none moves from memory to disk during the count.
   */
  async inferPart(state: StoredTopicState, { lastPosition }: BlockEntry): Promise<Part> {
    const { id } = state.ref;
    let messages = 0;
    let bytes = 0;
    let writtenThrough = lastPosition;
    for (const segment of this.#catalog.between(lastPosition, Number.POSITIVE_INFINITY)) {
      writtenThrough = segment.lastPosition;
      if (segment.kind === "sealed" && !segment.marks.mayHave(id)) continue;
      const blocks = await this.#catalog.use(segment, ({ index }) =>
        index.blocks(id, lastPosition, Number.POSITIVE_INFINITY),
      );
      for (const block of blocks) {
        messages = messages + block.messages;
        bytes = bytes + block.bytes;
      }
    }
    for (let at = writtenThrough + 1; at <= state.lastPosition; at += 1)
      if (this.#recent.topicAt(at).id === id)
        [messages, bytes] = [messages + 1, bytes + this.#recent.fieldAt(at, PAYLOAD_BYTES)];
    const part = { messages: state.messages - messages, bytes: state.bytes - bytes };
    this.#parts.set(state, { ...part, floor: state.floor, lastPosition });
    return part;
  }

  async measure(segment: Segment, floorOf: (state: StoredTopicState) => number): Promise<SegmentDiskUsage> {
    const usage = await this.#catalog.suspects.unlessDamaged(this.#measure(segment, floorOf));
    return usage ?? { ...UNREADABLE, total: diskBytes(segment) };
  }

  /**
   * Measures how many bytes of a segment file the known topics use, excluding shared headers. Each topic is
   * looked up in the file's index, which is fast when a retention preview covers only a few topics. `floorOf`
   * returns the position up to which a topic's messages count as removed.
   */
  protected async measureByTopic(
    segment: Segment,
    floorOf: (state: StoredTopicState) => number,
  ): Promise<SegmentDiskUsage> {
    const { scheduler, suspects } = this.#catalog;
    const accounts = new Map<RetentionAccount, number>();
    const reading = this.#catalog.use(segment, async (handle) => {
      const { index } = handle;
      let visited = 0;
      try {
        for (const state of this.#table.states()) {
          if (scheduler.isDue()) await scheduler.nextTurn();
          const floor = floorOf(state);
          const summary = index.summary(state.ref.id);
          if (summary === undefined || summary.lastPosition <= floor) continue;
          let bytes = index.isCompressed && floor < summary.firstPosition ? summary.diskBytes : undefined;
          if (bytes === undefined) {
            visited += 1;
            if (visited === PRELOAD_TOPICS_MIN) await index.preload();
            const blocks = await index.blocks(state.ref.id, floor, Number.POSITIVE_INFINITY);
            bytes = await this.#bytesAbove(segment, handle, blocks, state, floor);
          }
          addTo(accounts, state.account, bytes);
        }
      } finally {
        index.unload();
      }
    });
    await suspects.unlessDamaged(reading);
    return { total: diskBytes(segment), ...tiersOf(accounts, totalOf(accounts)), accounts, deleted: 0 };
  }

  /**
   * Measures how much of a segment file is still in use, and against which disk limits that counts. `floorOf`
   * returns the position up to which a topic's messages count as removed.
   *
   * To save index reads, it starts from the file's size and adjusts only for the exceptions: topics that have
   * lost messages, or that fall under a different limit than the rest.
   */
  #measure(segment: Segment, floorOf: (state: StoredTopicState) => number): Promise<SegmentDiskUsage> {
    return this.#catalog.use(segment, async (handle) => {
      const { index } = handle;
      const { lastPosition, kind } = segment;
      const total = diskBytes(segment);
      if (index.isCompressed) return this.#measureCompressed(segment, handle, floorOf);
      const indexed = kind === "sealed" ? 1 : 0;
      const headerBytes = (groups: number): number =>
        SEGMENT_HEADER_BYTES +
        groups * GROUP_HEADER_BYTES +
        indexed * (SIDECAR_HEADER_BYTES + groups * GROUP_BYTES);
      const { groupCount, blockCount, topicCount } = index;
      const ofBlocks = total - headerBytes(groupCount);
      let liveBlocks = blockCount;
      // To save index lookups, the loop below measures only some of the segment's topics individually. The
      // disk usage of the others is found by subtraction: `remainder` starts as the usage of all topics, and
      // each measured topic is deducted.
      let remainder = ofBlocks + (indexed ? -topicCount * TOPIC_BYTES : blockCount * ROW_BYTES);
      const sums = { trimmed: 0, deleted: 0 };
      const accounts = new Map<RetentionAccount, number>();
      const common = await this.#mostCommon(index);
      const wants = (id: number): boolean => {
        const state = this.#table.get(id);
        if (state?.account !== common) return true;
        const floor = floorOf(state);
        return floor > segment.basePosition && floor >= (index.summary(id)?.firstPosition ?? 0);
      };
      await visitTopics(this.#catalog.scheduler, index, wants, async (id, all) => {
        const state = this.#table.get(id);
        const floor = state === undefined ? lastPosition : floorOf(state);
        // Ignore the blocks that were added to the active segment during the measurement.
        const blocks = all.filter((block) => block.lastPosition <= lastPosition);
        for (const block of blocks) {
          remainder -= diskBytesOf(block);
          if (block.lastPosition > floor) continue;
          sums[state === undefined ? "deleted" : "trimmed"] +=
            block.length + indexed * (ROW_BYTES + (block === blocks.at(-1) ? TOPIC_BYTES : 0));
          liveBlocks -= 1;
        }
        if (state !== undefined)
          addTo(accounts, state.account, await this.#bytesAbove(segment, handle, blocks, state, floor));
      });
      const { trimmed, deleted } = sums;
      if (liveBlocks === 0) return { total, ordinary: 0, protected: 0, budgeted: 0, accounts, deleted };
      addTo(accounts, common, remainder);
      const live = ofBlocks - trimmed - deleted + headerBytes(Math.min(groupCount, liveBlocks));
      return { total, ...tiersOf(accounts, live), accounts, deleted };
    });
  }

  /**
   * Returns the disk usage of a topic's `blocks`, excluding the removed messages up to the position `floor`.
   *
   * For a partly removed block, an estimate normally suffices. If the topic's retention rule has a disk
   * limit, the block is read to count what remains. An overestimate could make that limit seem exceeded, so
   * that messages would be evicted or rejected needlessly.
   */
  async #bytesAbove(
    { number }: Segment,
    handle: SegmentHandle,
    blocks: readonly BlockEntry[],
    state: StoredTopicState,
    floor: number,
  ): Promise<number> {
    let sum = 0;
    for (const block of blocks) {
      const { firstPosition, lastPosition } = block;
      if (floor < firstPosition || floor >= lastPosition || !isBudgeted(state.account)) {
        sum += diskBytesOf(block, floor);
        continue;
      }
      const part =
        this.knownPart(state, block, floor) ??
        (await this.#catalog.suspects.unlessDamaged(partAbove(handle, block, floor), number));
      if (part !== null)
        this.#parts.set(state, { floor, lastPosition, messages: part.messages, bytes: part.bytes });
      sum += diskBytesOfPart(block, part ?? { messages: 1, bytes: 0 });
    }
    return sum;
  }

  async #mostCommon(index: SegmentIndex): Promise<RetentionAccount> {
    const topics = new Map<RetentionAccount, number>();
    await this.#catalog.scheduler.each(index.topicIds(), (id) =>
      addTo(topics, this.#table.get(id)?.account ?? ORDINARY, 1),
    );
    return [...topics].reduce((most, next) => (next[1] > most[1] ? next : most), [ORDINARY, 0])[0];
  }

  /**
   * Measures the disk usage of a compressed segment. `floorOf` returns the last position that retention
   * removed from a topic. The index's per-topic totals suffice, except for a topic that has lost only some of
   * its messages here. Its blocks are looked up individually.
   */
  async #measureCompressed(
    segment: Segment,
    handle: SegmentHandle,
    floorOf: (state: StoredTopicState) => number,
  ): Promise<SegmentDiskUsage> {
    const total = diskBytes(segment);
    const accounts = new Map<RetentionAccount, number>();
    let deleted = 0;
    const { index } = handle;
    const add = ({ account }: StoredTopicState, bytes: number): void => addTo(accounts, account, bytes);
    const isCut = (id: number): boolean => {
      const state = this.#table.get(id);
      const { diskBytes = 0, firstPosition = 0, lastPosition = 0 } = index.summary(id) ?? {};
      if (state === undefined) deleted += diskBytes;
      else if (floorOf(state) < firstPosition) add(state, diskBytes);
      else return floorOf(state) < lastPosition;
      return false;
    };
    await visitTopics(this.#catalog.scheduler, index, isCut, async (id, blocks) => {
      const state = this.#table.get(id);
      if (state !== undefined)
        add(state, await this.#bytesAbove(segment, handle, blocks, state, floorOf(state)));
    });
    // Round up, because a segment with zero live bytes is treated as empty.
    const live = Math.min(total, Math.ceil(totalOf(accounts)));
    return { total, ...tiersOf(accounts, live), accounts, deleted: Math.floor(deleted) };
  }
}
