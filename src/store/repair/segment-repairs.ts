/**
 * Finds and repairs damaged message files while the store is running. A repair writes a copy of the segment,
 * and fills in the missing messages from memory or from other members. The damaged file is replaced only once
 * the copy is durable and verified, so after a crash the repair can simply start again.
 */

import { type Pace, readWhole } from "../../../common/disk.ts";
import { isDamage, unlessDamaged } from "../../../common/errors.ts";
import { firstIndex } from "../../../common/search.ts";
import { JangadaError } from "../../base/errors.ts";
import { scratch } from "../messages/format/block.ts";
import { topicRangeOf } from "../messages/format/piece.ts";
import { parseStoreFileName, type StoreFileKind, storeFileName } from "../messages/format/segment-format.ts";
import { encodeSidecar } from "../messages/format/sidecar.ts";
import { HoleList, isLive } from "../messages/memory/holes.ts";
import type { RecentMessages } from "../messages/memory/recent-messages.ts";
import type { TopicTable } from "../messages/memory/topic-table.ts";
import { checkStoreFile } from "../messages/recovery/file-check.ts";
import { countMessages } from "../messages/recovery/recovery.ts";
import { type GroupLocation, Salvage } from "../messages/recovery/salvage.ts";
import {
  diskBytes,
  type SealedSegment,
  type Segment,
  type SegmentCatalog,
  storeClosed,
} from "../messages/segments/segment-catalog.ts";
import { TRIMS } from "../messages/segments/suspects.ts";
import type { SegmentWriter } from "../messages/writing/segment-writer.ts";
import {
  type BlockPage,
  type BlockQuery,
  type DamagedFile,
  type Hole,
  type RepairOutcome,
  type RepairPolicy,
  type Repairs,
  type Shortfall,
  UNKNOWN_TOPIC,
} from "../repairs.ts";
import { type CompressionSizes, SegmentCompressor } from "../retention/compressor.ts";
import { type Copy, removeCopy, writeCopy } from "../retention/copy.ts";
import type { Reclaimer } from "../retention/reclaimer.ts";
import { holeOf, Refill } from "./refill.ts";
import { isIntactMessageSegment, type SegmentFiles, withSalvage } from "./segment-check.ts";

/**
 * The approximate number of segment bytes covered by one response to a peer that requests blocks for a
 * repair.
 */
const PAGE_BYTES = 256 * 1024;

export interface RepairParts {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly recent: RecentMessages;
  readonly writer: SegmentWriter;
  readonly reclaimer: Reclaimer;
  readonly compressionSizes: CompressionSizes;
  /**
   * Verifies a finished segment's files in a background task, and returns whether they are intact. It cannot
   * check the segment that is being written, whose index exists only in the main thread's memory.
   */
  readonly scrubSealed: (files: SegmentFiles, pace: Pace) => Promise<boolean>;
  readonly isHeld: () => boolean;
  /** Runs `work` while no retention or rewrite round is running. */
  readonly alone: <T>(work: () => Promise<T>) => Promise<T>;
}

interface Damage extends DamagedFile {
  /** The damaged parts of the segment by file offset, each with its number of missing messages. */
  readonly extents: ReadonlyMap<number, GroupLocation & { readonly messages: number }>;
}

/** Thrown to abort the repaired copy of a segment when it cannot be completed. */
class Incomplete extends Error {
  readonly kind: Shortfall | "busy";

  constructor(kind: Shortfall | "busy") {
    super(kind);
    this.kind = kind;
  }
}

export class SegmentRepairs implements Repairs {
  readonly #parts: RepairParts;
  /**
   * The damage found in each segment file, by segment number. The special key `TRIMS` stands for the `.trims`
   * file, which records what retention has removed.
   */
  readonly #damage = new Map<number, Damage>();

  constructor(parts: RepairParts) {
    this.#parts = parts;
    parts.catalog.suspects.confirmed = this.#damage;
  }

  get damaged(): readonly DamagedFile[] {
    const { table } = this.#parts;
    return [...this.#damage.values()].map(({ name, holes }) => ({
      name,
      holes: holes.filter((hole) => isLive(table, hole)),
    }));
  }

  get isIntact(): boolean {
    const { numbers, miscounted } = this.#parts.catalog.suspects;
    return this.#damage.size + numbers.size + miscounted.size === 0;
  }

  awaitsRepair(name: string): boolean {
    const parsed = parseStoreFileName(name);
    return parsed !== null && this.#damage.has(parsed.kind === "trims" ? TRIMS : parsed.number);
  }

  async scrub(pace: Pace): Promise<void> {
    const { catalog, writer, reclaimer, scrubSealed } = this.#parts;
    for (const { number } of this.#segments()) {
      // Look the segment up again, because a scrub takes long and a rewrite may have replaced it.
      const segment = this.#segment(number);
      if (segment === undefined || this.#damage.has(number)) continue;
      const files = this.#filesOf(segment);
      const check =
        segment.kind === "sealed" ? scrubSealed(files, pace) : isIntactMessageSegment(catalog, files, pace);
      if (!(await check)) catalog.suspects.add(number);
    }
    if (writer.isClosed) return;
    if (!(await this.#hasIntactTrims())) catalog.suspects.add(TRIMS);
    await pace(reclaimer.trimsFile.bytes);
  }

  async examine(): Promise<void> {
    if (this.isIntact) return;
    const { catalog, alone } = this.#parts;
    const { numbers } = catalog.suspects;
    await alone(async () => {
      for (const number of this.#damage.keys()) {
        // Forget the damage of a segment that retention has dropped.
        if (number !== TRIMS && this.#segment(number) === undefined) this.#damage.delete(number);
      }
      for (const number of [...numbers]) {
        await this.#examine(number);
        numbers.delete(number);
      }
      await this.#recount();
    });
  }

  async repair(name: string, policy: RepairPolicy): Promise<RepairOutcome> {
    const { catalog, table, recent, writer, reclaimer, alone, isHeld } = this.#parts;
    const parsed = parseStoreFileName(name);
    if (parsed?.kind === "trims") {
      await writer.exclusive(() => reclaimer.record([], []));
      this.#damage.delete(TRIMS);
      return { kind: "repaired", lost: [] };
    }
    const number = parsed?.number ?? TRIMS;
    const segment = this.#segment(number);
    const damage = this.#damage.get(number);
    if (segment?.kind !== "sealed" || damage === undefined) return { kind: "busy" };
    const refill = new Refill(this.#parts.catalog.scheduler, table, recent, policy.sources);
    const shortfall = await this.#shortfall(segment, damage, refill, policy);
    if (shortfall !== null) return { kind: shortfall };
    if (diskBytes(segment) > policy.freeSpaceBytes) return { kind: "no-room" };
    return alone(async () => {
      if (this.#segment(number) !== segment || isHeld()) return { kind: "busy" };
      const lost = new HoleList();
      // Lost messages with `UNKNOWN_TOPIC` mean that the segment's index was lost too, so it is unknown
      // whether the segment was compressed. The next line then assumes that it was. An uncompressed copy
      // could be much larger than the original, and force retention to evict other messages.
      const isUnknown = damage.holes.some(({ topicId }) => topicId === UNKNOWN_TOPIC);
      const isCompressed = segment.isCompressed || isUnknown;
      try {
        const copy = await this.#verifiedCopy(segment, isCompressed, (salvage, to) =>
          this.#fill(salvage, to, { damage, refill, policy, lost, isCompressed }),
        );
        if (!(await this.#swap(segment, copy, lost.holes, policy))) return { kind: "busy" };
        this.#damage.delete(number);
        await this.#recount();
        return { kind: "repaired", lost: lost.holes };
      } catch (error) {
        if (!(error instanceof Incomplete)) throw error;
        await this.#examine(number);
        return { kind: error.kind };
      } finally {
        await writer.beside(() => removeCopy(catalog, number));
      }
    });
  }

  async blocks({ after, through, topicIds }: BlockQuery): Promise<BlockPage> {
    const { catalog, recent, writer } = this.#parts;
    if (through > recent.lastPosition) throw new JangadaError("not_ready", "this member is behind");
    if (through > writer.writtenThrough) await writer.exclusive(async () => undefined);
    const segment = catalog.firstAbove(after);
    if (segment === null || segment.basePosition >= through)
      return { bytes: new Uint8Array(0), next: through, isDamaged: false };
    const wanted = topicIds && [...topicIds].sort((a, b) => a - b);
    const isWanted = (block: Buffer): boolean => {
      const [lowest, highest] = topicRangeOf(block);
      return wanted === null || (wanted[firstIndex(wanted, (id) => id >= lowest)] ?? highest + 1) <= highest;
    };
    return catalog.use(segment, async ({ file, index }) => {
      const group = index.groupAt(after + 1);
      const from = { offset: index.groupOffset(group), after: index.groupFirst(group) - 1 };
      const found: Buffer[] = [];
      let next = after;
      let isDamaged = false;
      for await (const extent of new Salvage(this.#parts.catalog.scheduler, file, segment, index).extents(
        from,
      )) {
        for (const { bytes } of extent.blocks) if (isWanted(bytes)) found.push(bytes);
        isDamaged ||= !extent.isIntact;
        next = Math.min(through, extent.through);
        if (next === through || extent.end - from.offset >= PAGE_BYTES) break;
      }
      if (isDamaged) catalog.suspects.add(segment.number);
      return { bytes: Buffer.concat(found), next, isDamaged };
    });
  }

  #segments(): Segment[] {
    const { sealed, active } = this.#parts.catalog;
    return active === null ? [...sealed] : [...sealed, active];
  }

  #segment(number: number): Segment | undefined {
    const { sealed, active } = this.#parts.catalog;
    return active?.number === number ? active : sealed.find((segment) => segment.number === number);
  }

  #filesOf(segment: Segment): SegmentFiles {
    const { number, bytes, basePosition, lastPosition } = segment;
    const rest =
      segment.kind === "active" ? { index: segment.index } : { isCompressed: segment.isCompressed };
    return { directory: this.#parts.catalog.directory, number, bytes, basePosition, lastPosition, ...rest };
  }

  #salvaging<T>(
    segment: Segment,
    work: (salvage: Salvage, hasIntactEnds: boolean) => Promise<T>,
  ): Promise<T> {
    return withSalvage(this.#parts.catalog, this.#filesOf(segment), work);
  }

  async #hasIntactTrims(): Promise<boolean> {
    const { catalog, reclaimer } = this.#parts;
    const { number, bytes } = reclaimer.trimsFile;
    return (await unlessDamaged(this.#check(number, "trims", catalog.path(number, "trims"), bytes))) !== null;
  }

  #check(number: number, kind: StoreFileKind, path: string, bytes: number): Promise<void> {
    return checkStoreFile(this.#parts.catalog, {
      name: storeFileName(number, kind),
      path,
      from: 0,
      bytes,
    });
  }

  async #examine(number: number): Promise<void> {
    const { catalog, writer, reclaimer } = this.#parts;
    if (number === TRIMS) {
      const name = storeFileName(reclaimer.trimsFile.number, "trims");
      if (!(await this.#hasIntactTrims())) this.#damage.set(TRIMS, { name, holes: [], extents: new Map() });
      return;
    }
    const suspect = this.#segment(number);
    const damage = suspect === undefined ? null : await this.#damageOf(suspect);
    // If the damaged segment is still being written, finish it and start a new one, because a repair can
    // replace only a finished file. Finishing it also writes its index to disk, from which the repair can
    // tell which messages are missing.
    if (damage !== null) await this.#leave(number);
    const segment = this.#segment(number);
    if (writer.isClosed) throw storeClosed();
    if (segment?.kind === "sealed") segment.isDamaged = damage !== null;
    if (damage === null) this.#damage.delete(number);
    else this.#damage.set(number, damage);
    catalog.reopen(number);
  }

  /**
   * Ensures that no more messages are appended to segment `number`, by starting a new segment if necessary.
   */
  #leave(number: number): Promise<void> {
    const { catalog, writer } = this.#parts;
    return writer.exclusive(async () => {
      if ((catalog.active?.number ?? number) === number) await writer.roll();
    });
  }

  #damageOf(segment: Segment): Promise<Damage | null> {
    const { catalog } = this.#parts;
    const { number } = segment;
    return this.#salvaging(segment, async (salvage, hasIntactEnds) => {
      const list = new HoleList();
      const extents = new Map<number, GroupLocation & { readonly messages: number }>();
      const index = await salvage.index(({ offset, after, through, missing }) => {
        extents.set(offset, { offset, after, messages: messagesIn(missing) });
        list.add({ after, through }, missing.map(holeOf));
      });
      const damage = (kind: StoreFileKind): Damage => ({
        name: storeFileName(number, kind),
        holes: list.holes,
        extents,
      });
      if (extents.size > 0) return damage("seg");
      if (segment.kind === "sealed") {
        // Compare the index file with an index rebuilt from the segment, because valid checksums do not prove
        // that it is current. A repair replaces the segment first and its index second, so a crash in between
        // leaves the old index.
        const stored = await unlessDamaged(readWhole(catalog.disk, catalog.path(number, "idx")));
        if (!stored?.equals(await encodeSidecar(index, segment, this.#parts.catalog.scheduler)))
          return damage("idx");
      }
      const isListed = segment.kind === "sealed" || !catalog.suspects.miscounted.has(number);
      return hasIntactEnds && isListed ? null : damage("seg");
    });
  }

  /**
   * Does a dry run of repairing a segment file. Returns `null` if every lost message can be recovered, or may
   * be abandoned according to `givesUp`. Otherwise returns the obstacle, such as a peer that does not
   * respond. This avoids copying the file on every attempt while the repair cannot succeed.
   */
  #shortfall(
    segment: Segment,
    { extents }: Damage,
    refill: Refill,
    { givesUp }: RepairPolicy,
  ): Promise<Shortfall | null> {
    return this.#salvaging(segment, async (salvage) => {
      for (const place of extents.values()) {
        for await (const { holes, shortfall } of refill.groups(await salvage.extentAt(place)))
          if (holes.length > 0 && !givesUp.includes(shortfall)) return shortfall;
      }
      return null;
    });
  }

  #verifiedCopy(
    segment: SealedSegment,
    isCompressed: boolean,
    fill: (salvage: Salvage, copy: Copy) => Promise<void>,
  ): Promise<SealedSegment | null> {
    const { catalog, writer } = this.#parts;
    const { number } = segment;
    return writer.beside(async () => {
      const copy = await writeCopy(catalog, { ...segment, isCompressed }, (to) =>
        this.#salvaging(segment, (from) => fill(from, to)),
      );
      if (copy === null) return null;
      await this.#check(number, "seg", catalog.temporaryPath(number, "seg"), copy.bytes);
      await this.#check(number, "idx", catalog.temporaryPath(number, "idx"), copy.indexBytes);
      return copy;
    });
  }

  async #fill(
    salvage: Salvage,
    copy: Copy,
    {
      damage,
      refill,
      policy,
      lost,
      isCompressed,
    }: { damage: Damage; refill: Refill; policy: RepairPolicy; lost: HoleList; isCompressed: boolean },
  ): Promise<void> {
    const { writer, catalog, table, compressionSizes } = this.#parts;
    // The last argument tells the compressor up to which position it may discard each topic's messages.
    // Always answer 0, so that it discards nothing. File damage can make an existing topic look deleted, and
    // the repair must not drop that topic's messages.
    const compressor = isCompressed
      ? new SegmentCompressor(
          copy,
          { compressionSizes, budgets: table.topicsByBudget() },
          catalog.scheduler,
          () => 0,
        )
      : null;
    const add = (after: number, bodies: readonly Buffer[], isWhole = false): Promise<void> => {
      if (writer.isClosed) throw storeClosed();
      if (compressor === null) return copy.addGroup(after + 1, bodies);
      const from = scratch(Buffer.concat(bodies));
      const blocks: number[] = [];
      for (let at = 0; at < from.bytes.length; at += from.view.getUint32(at, true)) blocks.push(at);
      return compressor.add({ firstPosition: after + 1, from, blocks, isWhole });
    };
    for await (const extent of salvage.extents()) {
      if (extent.isIntact) {
        const bodies = extent.blocks.map(({ bytes }) => bytes);
        await add(extent.after, bodies, true);
        continue;
      }
      // Check that this part of the file has lost no more messages since the damage was reported. An
      // operator's permission to discard unrecoverable messages covers only the reported ones.
      const isListed = messagesIn(extent.missing) <= (damage.extents.get(extent.offset)?.messages ?? 0);
      for await (const group of refill.groups(extent)) {
        if (group.holes.length > 0 && !policy.givesUp.includes(group.shortfall))
          throw new Incomplete(group.shortfall);
        if (group.holes.length > 0 && !isListed) throw new Incomplete("busy");
        lost.add(group, group.holes);
        await add(group.after, group.blocks);
      }
    }
    await compressor?.finish();
  }

  /**
   * Replaces a damaged segment with its repaired copy, or deletes it if `copy` is `null` because no message
   * is left. `lost` lists the unrecoverable messages. Returns false if the segment cannot be replaced now.
   *
   * The state machine is checkpointed first, because the copy may omit the messages of deleted topics. A
   * restart from an older checkpoint would bring such a topic back without its messages.
   */
  #swap(
    segment: SealedSegment,
    copy: SealedSegment | null,
    lost: readonly Hole[],
    policy: RepairPolicy,
  ): Promise<boolean> {
    const { catalog, writer, reclaimer, isHeld } = this.#parts;
    const { number } = segment;
    return policy.atCheckpoint(async (mark) => {
      if (isHeld() || mark.segment <= number) return false;
      await writer.exclusive(async () => {
        // Durably record which messages are unrecoverable before replacing the file. In the opposite order, a
        // crash in between would make readers skip those messages without being told.
        if (copy === null || lost.length > 0) await reclaimer.record(lost, copy === null ? [number] : []);
        if (lost.length > 0) catalog.suspects.miscounted.add(number);
        if (copy !== null) await catalog.replace([segment], copy);
      });
      return true;
    });
  }

  /**
   * Recounts each topic's stored messages after segments were repaired, and lets readers access the repaired
   * ranges again.
   */
  async #recount(): Promise<void> {
    const { catalog, table, recent, writer, reclaimer } = this.#parts;
    const { suspects } = catalog;
    const done = [...suspects.miscounted].filter((it) => !this.#damage.has(it) && !suspects.numbers.has(it));
    if (done.length === 0) return;
    await writer.exclusive(async () => {
      const counted = table.uncounted(writer.writtenThrough);
      try {
        await countMessages(catalog, counted);
      } catch (error) {
        // Try again later: another damaged segment has to be repaired first.
        if (isDamage(error)) return;
        throw error;
      }
      table.takeCounts(counted, recent);
      reclaimer.recounted();
      for (const number of done) suspects.miscounted.delete(number);
      for (const segment of catalog.sealed) if (done.includes(segment.number)) segment.isDamaged = false;
      suspects.unlisted = suspects.unlisted.filter(({ number }) => !done.includes(number));
    });
  }
}

function messagesIn(blocks: readonly { readonly messages: number }[]): number {
  return blocks.reduce((sum, { messages }) => sum + messages, 0);
}
