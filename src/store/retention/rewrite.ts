/**
 * One round of packing segments and freeing their dead bytes. A run is copied beside the writer and the readers, and the copy is
 * renamed over the run's last segment. That rename decides: after a crash, recovery rebuilds an index that does not fit and
 * drops the segments that the copy covers.
 */

import type { Pace } from "../../../common/disk.js";
import { asError, isDiskFull, systemCode, unlessDamaged } from "../../../common/errors.js";
import { DEAD_PREFIX } from "../../base/topic-names/topic-name.js";
import type { Erasure, ErasureStep, RewriteOutcome, RewritePolicy } from "../message-store.js";
import { qos0Hole } from "../messages/holes.js";
import type { RecentMessages } from "../messages/recent-messages.js";
import {
  diskBytes,
  type SealedSegment,
  type Segment,
  storeClosed,
  TopicMarks,
} from "../messages/segment-catalog.js";
import type { SegmentWriter } from "../messages/segment-writer.js";
import type { Hole } from "../repairs.js";
import { removeCopy } from "./copy.js";
import type { Copied, CopyJob } from "./copy-run.js";
import { isWorthPacking, type PackSizes } from "./packer.js";
import type { Segments, UnneededQos0 } from "./retention.js";
import { chooseRuns, isSound, isWasteful, type Run, runOf } from "./rewrite-choice.js";
import { liveBytes, type Usage } from "./segment-usage.js";

/** The active segment is sealed early only to free at least this part of a full one. */
const SEAL_SHARE_MIN = 1 / 16;
/** A segment is rewritten for its unneeded QoS 0 messages once they take this part of it. */
const QOS0_SHARE_MIN = 1 / 8;
/** A round ends after this many runs, or when it has packed this much, so that retention gets its turn. */
const RUNS_MAX = 16;
const PACKED_BYTES_MAX = 128 * 1024 * 1024;
/** While so much arrives from one round to the next, packing could not keep up, and waits. */
const FLOOD_BYTES = 256 * 1024 * 1024;
/** An index counts positions in 32 bits. */
const SPAN_MAX = 2 ** 32 - 1;
/** A release before behaviour 5 takes time for each position of a group, also for those without a message. */
const OLD_SPAN_MAX = 2 ** 22;

export interface RewriteParts extends Segments {
  readonly writer: SegmentWriter;
  readonly recent: RecentMessages;
  readonly segmentBytes: number;
  readonly packSizes: PackSizes;
  /** `copyRun` as a chore. */
  readonly copy: (job: CopyJob, pace: Pace) => Promise<Copied>;
  readonly isSparseKnown: () => boolean;
  /** Whether a snapshot or a backup reads the files by their names. */
  readonly isHeld: () => boolean;
  /** Records segments as dropped and removes their files. */
  readonly drop: (numbers: ReadonlySet<number>) => Promise<void>;
  /** See `Reclaimer.record`. */
  readonly record: (holes: readonly Hole[], dropped: readonly number[]) => Promise<void>;
}

type Edits = Pick<CopyJob, "letters" | "qos0Through">;

/** Ends a copy that is not wanted any more. */
class GivenUp extends Error {}

export class RewriteRound implements RewriteOutcome {
  freedBytes = 0;
  writtenBytes = 0;
  /** A hold, damage or the bound on a round left work undone. */
  isUnfinished = false;
  readonly #parts: RewriteParts;
  readonly #policy: RewritePolicy;
  #version: number;
  readonly #appendedBytes: number;
  readonly #isFlooded: boolean;

  constructor(parts: RewriteParts, policy: RewritePolicy, previous: RewriteRound | null) {
    this.#appendedBytes = parts.writer.appendedBytes;
    this.#isFlooded = previous?.isOutrun === true;
    this.#parts = parts;
    this.#policy = policy;
    this.#version = parts.catalog.version;
  }

  /** The chosen segments may be gone, because retention dropped some or a snapshot reopened the store. */
  get isOvertaken(): boolean {
    const { catalog, writer } = this.#parts;
    return writer.isClosed || catalog.version !== this.#version;
  }

  /** A flood has arrived since the round began. */
  get isOutrun(): boolean {
    return this.#parts.writer.appendedBytes - this.#appendedBytes > FLOOD_BYTES;
  }

  async run(unneededQos0: UnneededQos0 | null): Promise<void> {
    const { catalog, usage, segmentBytes, isHeld, isSparseKnown } = this.#parts;
    const { roomBytes, bytesMax } = this.#policy;
    // Messages that the table does not know of would pass for dead ones.
    for (const segment of catalog.sealed)
      segment.isDamaged ||= catalog.suspects.miscounted.has(segment.number);
    if (unneededQos0 !== null) await this.#removeQos0(unneededQos0);
    const isPressed = catalog.bytes() > bytesMax;
    await this.#sealIfWasteful(isPressed);
    const usages = new Map<SealedSegment, Usage>();
    for (const segment of [...catalog.sealed]) usages.set(segment, await usage.of(segment));
    const spanMax = isSparseKnown() ? SPAN_MAX : OLD_SPAN_MAX;
    const mayPack = this.#policy.mayPack === true && !this.#isFlooded;
    if (mayPack) await this.#sample();
    const runs = chooseRuns(usages, {
      isPressed,
      mayPack,
      bytesMax: Math.min(segmentBytes / 2, roomBytes),
      spanMax,
    });
    let done = 0;
    let packedBytes = 0;
    for (const run of runs) {
      if (this.#isFlooded && run.isPacked && !run.isWasteful) continue;
      // The next round of retention drops a run that a deletion has just emptied.
      this.isUnfinished ||= run.liveBytes === 0;
      // The room that this round frees lets the next one go on.
      this.isUnfinished ||= done > 0 && this.writtenBytes + run.liveBytes > roomBytes;
      if (run.liveBytes === 0 || this.writtenBytes + run.liveBytes > roomBytes) continue;
      const mustWait =
        done === RUNS_MAX ||
        packedBytes >= PACKED_BYTES_MAX ||
        (packedBytes > 0 && this.isOutrun) ||
        isHeld();
      this.isUnfinished ||= mustWait;
      if (mustWait || !(await this.#rewrite(run))) return;
      done += 1;
      if (run.isPacked) packedBytes += run.unpackedBytes;
    }
  }

  /** Also the end needs a moment without a hold: the snapshot or backup that has one links files that were dropped meanwhile. */
  async erase({ after, through, deleted }: Erasure): Promise<ErasureStep> {
    const { catalog, usage, writer, isHeld } = this.#parts;
    for (const segment of catalog.between(after, through)) {
      const erasedThrough = Math.max(after, segment.basePosition);
      const { hasDeleted, letterTopics } = await this.#contentOf(segment);
      const hasLetters = deleted.size > 0 && letterTopics.size > 0;
      if (!hasDeleted && !hasLetters) continue;
      if (segment.kind === "active" || catalog.active === null) await writer.exclusive(() => writer.roll());
      if (segment.kind === "active") return { erasedThrough };
      if (segment.isDamaged || catalog.suspects.miscounted.has(segment.number))
        return { erasedThrough, obstacle: "damage" };
      // Only the packer writes each message anew.
      const run = runOf(segment, await usage.of(segment), { hasWaste: true, isToPack: hasLetters });
      if (run.liveBytes > this.#policy.roomBytes) return { erasedThrough, obstacle: "room" };
      const letters = hasLetters ? { topics: letterTopics, deleted } : undefined;
      // The next round of retention drops a file without live messages.
      if (run.liveBytes === 0 || isHeld() || !(await this.#rewrite(run, { letters })))
        return { erasedThrough, obstacle: "busy" };
      if (segment.lastPosition < through) return { erasedThrough: segment.lastPosition };
    }
    return { erasedThrough: through, ...(isHeld() && { obstacle: "busy" }) };
  }

  /** Rewrites the segments in which QoS 0 messages that no reader needs lie among held ones. */
  async #removeQos0({ through, bytes }: UnneededQos0): Promise<void> {
    const { catalog, usage, writer, segmentBytes, isHeld } = this.#parts;
    const isDue = (segment: Segment): boolean =>
      (bytes.get(segment.number) ?? 0) >= diskBytes(segment) * QOS0_SHARE_MIN;
    const { active } = catalog;
    if (active !== null && isDue(active) && (bytes.get(active.number) ?? 0) >= segmentBytes * SEAL_SHARE_MIN)
      await writer.exclusive(() => writer.roll());
    for (const segment of catalog.sealed.filter((it) => isDue(it) && !it.isDamaged)) {
      const run = runOf(segment, await usage.of(segment), { hasWaste: true, isToPack: true });
      const copyBytes = run.liveBytes - (bytes.get(segment.number) ?? 0);
      if (this.writtenBytes + copyBytes > this.#policy.roomBytes) continue;
      if (isHeld() || !(await this.#rewrite(run, { qos0Through: through }))) return;
      // The next round of retention counts the held bytes again.
      this.isUnfinished = true;
      if (this.writtenBytes >= PACKED_BYTES_MAX) return;
    }
  }

  #contentOf(segment: Segment): Promise<{ hasDeleted: boolean; letterTopics: Map<number, string> }> {
    const { catalog, table } = this.#parts;
    return catalog.use(segment, async ({ index }) => {
      const content = { hasDeleted: false, letterTopics: new Map<number, string>() };
      await catalog.scheduler.each(index.topicIds(), (id) => {
        const name = table.get(id)?.ref.name;
        if (name === undefined) content.hasDeleted = true;
        else if (name.startsWith(DEAD_PREFIX)) content.letterTopics.set(id, name);
      });
      return content;
    });
  }

  async #sample(): Promise<void> {
    const { catalog } = this.#parts;
    for (const segment of catalog.sealed.filter((it) => !it.isPacked && !it.isDamaged)) {
      segment.isWorthPacking ??=
        (await unlessDamaged(catalog.use(segment, (handle) => isWorthPacking(segment, handle)))) ?? true;
    }
  }

  async #copy(run: Run, number: number, edits: Edits): Promise<Copied> {
    const { catalog, writer, table, packSizes, copy } = this.#parts;
    const { basePosition, lastPosition, isPacked } = run;
    const segments = run.segments.map(({ kind, number, bytes }) => ({ kind, number, bytes }));
    const floors = table.allFloors();
    // Retention waits for this round, so a run that only packs is given up when the publishers outrun it.
    const outrunAt = run.isWasteful
      ? Number.POSITIVE_INFINITY
      : writer.appendedBytes + Math.max(FLOOD_BYTES, 2 * run.totalBytes);
    const pace = async (): Promise<void> => {
      if (this.isOvertaken || this.#policy.isWanted?.() === false || writer.appendedBytes > outrunAt)
        throw new GivenUp();
    };
    const header = { number, basePosition, lastPosition, isPacked };
    const job = { ...header, directory: catalog.directory, segments, floors, packSizes, ...edits };
    return copy(job, pace).catch((error: Error & { segment?: number }) => {
      const source = run.segments.find(({ number }) => number === error.segment);
      if (source !== undefined) catalog.suspects.note(source.number, error);
      if (source !== undefined && systemCode(error) === "store_corrupt") source.isDamaged = true;
      throw error;
    });
  }

  async #sealIfWasteful(isPressed: boolean): Promise<void> {
    const { catalog, usage, writer, segmentBytes } = this.#parts;
    const active = catalog.filled().at(-1);
    if (active?.kind !== "active") return;
    const used = await usage.of(active);
    const live = liveBytes(used);
    const isWorthIt = used.total - live >= segmentBytes * SEAL_SHARE_MIN && isWasteful(used, isPressed);
    if (!isWorthIt || live > this.#policy.roomBytes) return;
    await writer.exclusive(async () => {
      if (catalog.active === active) await writer.roll();
    });
  }

  /** False when the run stays as it is. */
  async #rewrite(run: Run, edits: Edits = {}): Promise<boolean> {
    const { catalog, table, writer } = this.#parts;
    const floors = new Map(Array.from(edits.qos0Through?.keys() ?? [], (id) => [id, table.get(id)?.floor]));
    const number = run.segments.at(-1)?.number ?? 0;
    const copy = await writer
      .beside(() => this.#copy(run, number, edits))
      .catch((error: unknown) => {
        if (error instanceof GivenUp || isDiskFull(error) || this.isOvertaken) return null;
        if (isSound(run)) throw error;
        // A node that stopped here would stop again after each start.
        this.#policy.onDamaged?.(asError(error));
        this.isUnfinished = true;
        return null;
      });
    const hasResult = copy !== null && (copy.segment !== null || copy.removed.size > 0);
    const isSwapped = hasResult && (await this.#swap(run, copy, floors));
    if (!isSwapped || copy.segment === null) await writer.beside(() => removeCopy(catalog, number));
    return isSwapped;
  }

  /**
   * The checkpoint makes the deletions durable that the copy relies on. The copy is given up if one of
   * `floors` has moved, because the messages that it has left out would be subtracted twice.
   */
  #swap(run: Run, copied: Copied, floors: ReadonlyMap<number, number | undefined>): Promise<boolean> {
    const { table, writer, isHeld } = this.#parts;
    if (writer.isClosed) throw storeClosed();
    return this.#policy.atCheckpoint(async (mark) => {
      // A start cuts the mark's segment to the mark's bytes, so that file must stay as it is.
      const mustWait = isHeld() || run.segments.some(({ number }) => mark.segment <= number);
      this.isUnfinished ||= mustWait;
      if (mustWait) return false;
      return writer.exclusive(async () => {
        if (this.isOvertaken) return false;
        for (const [id, floor] of floors) if ((table.get(id)?.floor ?? floor) !== floor) return false;
        await this.#replace(run, copied);
        return true;
      });
    });
  }

  async #replace(run: Run, { segment, topicIds, removed }: Copied): Promise<void> {
    const { catalog, table, usage, recent, drop, record } = this.#parts;
    const copy = segment && { ...segment, marks: new TopicMarks(topicIds, topicIds.length) };
    const numbers = run.segments.map(({ number }) => number);
    const holes = [...removed].flatMap(([id, it]) => (it.messages > 0 ? qos0Hole(id, it.lastPosition) : []));
    if (holes.length > 0) {
      // The holes are durable first, so that no message is missing without a gap after a crash.
      await record(holes, copy === null ? numbers : []);
      this.#version = catalog.version;
      recent.evict(run.lastPosition, 0);
    }
    if (copy !== null) await catalog.replace(run.segments, copy);
    const copyBytes = copy === null ? 0 : diskBytes(copy);
    this.writtenBytes += copyBytes;
    this.freedBytes += run.totalBytes - copyBytes;
    for (const [id, { bytes, messages }] of removed) table.shrink(id, bytes, messages);
    if (removed.size > 0) usage.outdateAll();
    if (numbers.length > 1) await drop(new Set(numbers.slice(0, -1)));
  }
}
