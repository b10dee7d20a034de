/**
 * Compresses segment files, and compacts them to free the space of removed messages.
 *
 * Adjacent segments are copied into one new file while writes and reads continue. Renaming that file over the
 * last of them commits the change. If the node crashes right after that, startup completes the work: it
 * rebuilds the new file's index and deletes the other old segments.
 */

import type { Pace } from "../../../common/disk.ts";
import { asError, isDiskFull, systemCode, unlessDamaged } from "../../../common/errors.ts";
import { DEAD_PREFIX } from "../../base/topic-names/topic-name.ts";
import type { Erasure, ErasureStep } from "../erasable-store.ts";
import type { RecentMessages } from "../messages/memory/recent-messages.ts";
import {
  diskBytes,
  type SealedSegment,
  type Segment,
  storeClosed,
} from "../messages/segments/segment-catalog.ts";
import { TopicBitmap } from "../messages/segments/topic-bitmap.ts";
import type { SegmentWriter } from "../messages/writing/segment-writer.ts";
import type { Hole } from "../repairs.ts";
import type { RewriteOutcome, RewritePolicy } from "../retention-store.ts";
import { type CompressionSizes, isWorthCompressing } from "./compressor.ts";
import { removeCopy } from "./copy.ts";
import { type Copied, type CopyJob, holesOf } from "./copy-run.ts";
import type { SegmentDiskUsage } from "./disk-usage.ts";
import { findLargeTopics } from "./large-topics.ts";
import type { OmissionChoice, PendingOmissions } from "./omission-choice.ts";
import type { Omissions } from "./omissions.ts";
import type { Segments } from "./retention.ts";
import { chooseRuns, isIntactRun, isWasteful, runOf, type SegmentRun } from "./rewrite-choice.ts";
import { liveBytes } from "./segment-usage.ts";

/**
 * The segment that is being written must be closed before it can be compacted. It is closed early only if
 * compaction would free at least this fraction of the maximum segment size.
 */
const SEAL_RATIO_MIN = 1 / 16;
/**
 * Compaction stops after writing `RUNS_MAX` new segments, or after compressing `COMPRESSION_INPUT_BYTES_MAX`
 * bytes, and continues later. Retention waits for compaction, so these limits keep it from being delayed for
 * long.
 */
const RUNS_MAX = 16;
const COMPRESSION_INPUT_BYTES_MAX = 128 * 1024 * 1024;
/**
 * If more than this many bytes were published since the previous compaction began, the next one skips
 * compression. Messages are then arriving faster than they could be compressed.
 */
const FLOOD_BYTES = 256 * 1024 * 1024;

export interface RewriteParts extends Segments {
  readonly writer: SegmentWriter;
  readonly recent: RecentMessages;
  readonly segmentBytes: number;
  readonly omissionChoice: OmissionChoice;
  readonly compressionSizes: CompressionSizes;
  /**
   * Copies the remaining messages of adjacent segments into one temporary segment, as a background task that
   * may run in a worker thread.
   */
  readonly copy: (job: CopyJob, pace: Pace) => Promise<Copied>;
  /**
   * Returns whether a snapshot or backup is accessing the files by name, so that they must not be replaced.
   */
  readonly isHeld: () => boolean;
  /**
   * Deletes the segment files with these numbers. The deletion is first recorded durably, so that a restart
   * does not mistake the missing files for damage.
   */
  readonly drop: (numbers: ReadonlySet<number>) => Promise<void>;
  /**
   * Durably records which ranges of messages (`holes`) and which segments (`dropped`) were removed, so that
   * the store still knows after a restart.
   */
  readonly record: (holes: readonly Hole[], dropped: readonly number[]) => Promise<void>;
  /** Saves the topics' message counts for the next startup, after segments have changed. */
  readonly saveCounts: () => Promise<void>;
}

type Edits = Pick<CopyJob, "letters" | "omissions">;

/** Thrown to cancel a segment copy that is no longer wanted. */
class CopyCancelled extends Error {}

export class RewriteRound implements RewriteOutcome {
  freedBytes = 0;
  writtenBytes = 0;
  /**
   * Whether this compaction run left work for the next one, for example because a snapshot was using the
   * files, a file was damaged, or the run reached its limit on work.
   */
  isUnfinished = false;
  readonly #parts: RewriteParts;
  readonly #policy: RewritePolicy;
  #version: number;
  #onLaterJobs: PendingOmissions["onLaterJobs"];
  readonly #appendedBytes: number;
  readonly #isFlooded: boolean;

  constructor(parts: RewriteParts, policy: RewritePolicy, previous: RewriteRound | null) {
    this.#appendedBytes = parts.writer.appendedBytes;
    this.#isFlooded = previous?.isOutrun === true;
    this.#parts = parts;
    this.#policy = policy;
    this.#version = parts.catalog.version;
  }

  /**
   * Whether this compaction must be abandoned because the segments that it is copying may be gone. That is so
   * if retention has deleted any segment meanwhile, or if the store was closed, for example to install a
   * snapshot.
   */
  get isOvertaken(): boolean {
    const { catalog, writer } = this.#parts;
    return writer.isClosed || catalog.version !== this.#version;
  }

  /**
   * Whether messages are being published faster than they can be compressed: more than `FLOOD_BYTES` were
   * appended since this compaction run began.
   */
  get isOutrun(): boolean {
    return this.#parts.writer.appendedBytes - this.#appendedBytes > FLOOD_BYTES;
  }

  async run(omissions: PendingOmissions | null): Promise<void> {
    const { catalog, usage, segmentBytes, isHeld } = this.#parts;
    const { freeSpaceBytes, bytesMax } = this.#policy;
    // Do not compact a damaged segment whose messages could not be counted. Its topics may be missing from
    // the per-topic counts, and compaction would discard their messages as if the topics were deleted.
    for (const segment of catalog.sealed)
      segment.isDamaged ||= catalog.suspects.miscounted.has(segment.number);
    if (omissions !== null) await this.#omit(omissions);
    const isPressed = catalog.bytes() > bytesMax;
    await this.#sealIfWasteful(isPressed);
    const usages = new Map<SealedSegment, SegmentDiskUsage>();
    for (const segment of [...catalog.sealed]) {
      // The first run after an upgrade or a snapshot reads every index, and must not delay a shutdown.
      if (this.#policy.isWanted?.() === false) return;
      usages.set(segment, await usage.of(segment));
      if (segment.largeTopics === undefined && !segment.isDamaged)
        segment.largeTopics =
          (await catalog.suspects.unlessDamaged(findLargeTopics(catalog, segment))) ?? undefined;
    }
    const mayCompress = this.#policy.mayCompress !== false && !this.#isFlooded;
    if (mayCompress) await this.#sample();
    const runs = chooseRuns(usages, {
      isPressed,
      mayCompress,
      bytesMax: Math.min(segmentBytes / 2, freeSpaceBytes),
    });
    let done = 0;
    let compressionInputBytes = 0;
    for (const run of runs) {
      if (this.#isFlooded && run.isCompressed && !run.isWasteful) continue;
      // A topic deletion may have left these segments without any message. Empty segments are deleted by
      // retention, not by compaction, so ask for retention to run again soon.
      this.isUnfinished ||= run.liveBytes === 0;
      // If there is too little free disk space to compact these segments, ask to run again. The segments
      // already compacted will have freed some by then.
      this.isUnfinished ||= done > 0 && this.writtenBytes + run.liveBytes > freeSpaceBytes;
      if (run.liveBytes === 0 || this.writtenBytes + run.liveBytes > freeSpaceBytes) continue;
      const mustWait =
        done === RUNS_MAX ||
        compressionInputBytes >= COMPRESSION_INPUT_BYTES_MAX ||
        (compressionInputBytes > 0 && this.isOutrun) ||
        isHeld();
      this.isUnfinished ||= mustWait;
      if (mustWait || !(await this.#rewrite(run))) return;
      done += 1;
      if (run.isCompressed) compressionInputBytes += run.decompressedBytes;
    }
  }

  /**
   * Erases deleted topics' data from one segment file, by replacing it with a copy without that data. It
   * takes the first affected segment between the positions `after` and `through`, and returns the position
   * reached.
   *
   * While a snapshot or backup is using the files, the result is "busy" even if all segments are clean. The
   * snapshot's hard links may still keep the old files on disk.
   */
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
      // If payloads must be erased from dead letters, compress the new segment. Only compression decodes
      // individual messages and can alter them; a plain copy transfers whole blocks unchanged.
      const run = runOf(segment, await usage.of(segment), { hasWaste: true, shouldCompress: hasLetters });
      if (run.liveBytes > this.#policy.freeSpaceBytes) return { erasedThrough, obstacle: "room" };
      const letters = hasLetters ? { topics: letterTopics, deleted } : undefined;
      // Do not rewrite a segment that has no message left. Retention deletes the whole file when it next
      // runs.
      if (run.liveBytes === 0 || isHeld() || !(await this.#rewrite(run, { letters })))
        return { erasedThrough, obstacle: "busy" };
      if (segment.lastPosition < through) return { erasedThrough: segment.lastPosition };
    }
    return { erasedThrough: through, ...(isHeld() && { obstacle: "busy" }) };
  }

  /** Rewrites the segments that have messages to remove from the middle of their topics. */
  async #omit(pending: PendingOmissions): Promise<void> {
    const { catalog, usage, writer, omissionChoice, isHeld } = this.#parts;
    const { held, gone, bytes, nowMs, onLaterJobs } = pending;
    this.#onLaterJobs = onLaterJobs;
    if (held.size + gone.size === 0 || isHeld()) return;
    const due = new Set(await omissionChoice.due(pending));
    // Only a segment that has a successor can be replaced.
    const last = catalog.active ?? catalog.sealed.at(-1);
    if (last !== undefined && due.has(last.number) && !this.isOvertaken) {
      await writer.exclusive(() => writer.roll());
      omissionChoice.began(last.number + 1, nowMs);
    }
    for (const segment of catalog.sealed.filter((it) => due.has(it.number) && !it.isDamaged)) {
      const run = runOf(segment, await usage.of(segment), { hasWaste: true, shouldCompress: true });
      const copyBytes = run.liveBytes - (bytes.get(segment.number) ?? 0);
      if (this.writtenBytes + copyBytes > this.#policy.freeSpaceBytes) continue;
      const copy = isHeld() ? null : await this.#rewrite(run, { omissions: { held, gone } });
      if (copy === null) return;
      omissionChoice.rewrote(segment.number, copy.segment?.bytes ?? 0, nowMs);
      this.#reportLosses(copy, held);
      // Ask for retention to run again soon. It has to measure the backlogs again, and report what they have lost.
      this.isUnfinished = true;
      if (this.writtenBytes >= COMPRESSION_INPUT_BYTES_MAX) return;
    }
  }

  #reportLosses({ removed }: Copied, omitted: Omissions["held"]): void {
    const ranges = [...removed.values()].flatMap(({ held }) => held ?? []);
    const lost = ranges.filter(
      ({ topicId, through }) => through > (omitted.get(topicId)?.lostAbove ?? through),
    );
    const messages = lost.reduce((sum, range) => sum + range.messages, 0);
    if (messages > 0) this.#policy.onBacklogLoss?.({ messages, topics: lost.length });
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
    for (const segment of catalog.sealed.filter((it) => !it.isCompressed && !it.isDamaged)) {
      if (this.#policy.isWanted?.() === false) return;
      segment.isWorthCompressing ??=
        (await unlessDamaged(catalog.use(segment, (handle) => isWorthCompressing(segment, handle)))) ?? true;
    }
  }

  async #copy(run: SegmentRun, number: number, edits: Edits): Promise<Copied> {
    const { catalog, writer, table, compressionSizes, copy } = this.#parts;
    const { basePosition, lastPosition, isCompressed } = run;
    const segments = run.segments.map(({ kind, number, bytes }) => ({ kind, number, bytes }));
    const floors = table.allFloors();
    // Copying these segments is cancelled once the count of published bytes passes `outrunAt`. Retention
    // waits for the copy, so heavy publishing could otherwise fill the disk. There is no such limit if the
    // copy itself frees the space of removed messages (`isWasteful`).
    const outrunAt = run.isWasteful
      ? Number.POSITIVE_INFINITY
      : writer.appendedBytes + Math.max(FLOOD_BYTES, 2 * run.totalBytes);
    const pace = async (): Promise<void> => {
      if (this.isOvertaken || this.#policy.isWanted?.() === false || writer.appendedBytes > outrunAt)
        throw new CopyCancelled();
    };
    const header = { number, basePosition, lastPosition, isCompressed };
    const layout = { compressionSizes, budgets: table.topicsByBudget() };
    const job = { ...header, ...layout, directory: catalog.directory, segments, floors, ...edits };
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
    const isWorthIt = used.total - live >= segmentBytes * SEAL_RATIO_MIN && isWasteful(used, isPressed);
    if (!isWorthIt || live > this.#policy.freeSpaceBytes) return;
    await writer.exclusive(async () => {
      if (catalog.active === active) await writer.roll();
    });
  }

  /**
   * Replaces the adjacent segment files in `run` with one compacted copy. `edits` names any messages to
   * omit or dead letters to erase while copying. Returns the copy, or `null` if the files were left unchanged.
   */
  async #rewrite(run: SegmentRun, edits: Edits = {}): Promise<Copied | null> {
    const { catalog, table, writer } = this.#parts;
    const topicIds = [...(edits.omissions?.held.keys() ?? []), ...(edits.omissions?.gone.keys() ?? [])];
    const floors = new Map(topicIds.map((id) => [id, table.get(id)?.floor]));
    const number = run.segments.at(-1)?.number ?? 0;
    const copy = await writer
      .beside(() => this.#copy(run, number, edits))
      .catch((error: unknown) => {
        if (error instanceof CopyCancelled || isDiskFull(error) || this.isOvertaken) return null;
        if (isIntactRun(run)) throw error;
        // A file being compacted is damaged. Report that instead of throwing, which would stop the node.
        // After each restart, it would try to compact the same file and stop again.
        this.#policy.onDamaged?.(asError(error));
        this.isUnfinished = true;
        return null;
      });
    const hasResult = copy !== null && (copy.segment !== null || copy.removed.size > 0);
    const isSwapped = hasResult && (await this.#swap(run, copy, floors, holesOf(copy, edits.omissions)));
    if (!isSwapped || copy.segment === null) await writer.beside(() => removeCopy(catalog, number));
    return isSwapped ? copy : null;
  }

  /**
   * Replaces the adjacent segment files in `run` with their compacted copy, and returns whether it did. It
   * saves the state machine first. Otherwise a restart could bring back a deleted topic whose messages the
   * copy omits.
   *
   * The copy is discarded if it omits messages from a topic that has meanwhile lost messages to
   * retention. The same message could otherwise be counted as removed twice. To detect this, `floors` has
   * each such topic's last removed position from before the copying.
   */
  #swap(
    run: SegmentRun,
    copied: Copied,
    floors: ReadonlyMap<number, number | undefined>,
    holes: readonly Hole[],
  ): Promise<boolean> {
    const { table, writer, isHeld } = this.#parts;
    if (writer.isClosed) throw storeClosed();
    return this.#policy.atCheckpoint(async (mark) => {
      // Replace only segments older than `mark.segment`, the one that was being written at the checkpoint. A
      // restart truncates that segment to the byte length saved in the checkpoint, and the length would be
      // wrong for a compacted file.
      const mustWait = isHeld() || run.segments.some(({ number }) => mark.segment <= number);
      this.isUnfinished ||= mustWait;
      if (mustWait) return false;
      return writer.exclusive(async () => {
        if (this.isOvertaken) return false;
        for (const [id, floor] of floors) if ((table.get(id)?.floor ?? floor) !== floor) return false;
        await this.#replace(run, copied, holes);
        return true;
      });
    });
  }

  async #replace(
    run: SegmentRun,
    { segment, topicIds, removed }: Copied,
    holes: readonly Hole[],
  ): Promise<void> {
    const { catalog, table, usage, recent, drop, record, saveCounts } = this.#parts;
    const copy = segment && { ...segment, marks: TopicBitmap.of(topicIds) };
    const numbers = run.segments.map(({ number }) => number);
    if (holes.length > 0) {
      // Durably record which messages the copy omits before replacing the file. In the opposite order,
      // a crash in between would make readers skip those messages without being told.
      await record(holes, copy === null ? numbers : []);
      this.#version = catalog.version;
      recent.evict(run.lastPosition, 0);
    }
    // Report this before a worker can miss one of the messages. Its job would then be counted as lost twice.
    this.#onLaterJobs?.([...removed.values()].flatMap(({ held }) => held ?? []));
    if (copy !== null) await catalog.replace(run.segments, copy);
    const copyBytes = copy === null ? 0 : diskBytes(copy);
    this.writtenBytes += copyBytes;
    this.freedBytes += run.totalBytes - copyBytes;
    for (const [id, { bytes, messages }] of removed) table.shrink(id, bytes, messages);
    if (removed.size > 0) usage.outdateParts();
    if (numbers.length > 1) await drop(new Set(numbers.slice(0, -1)));
    await saveCounts();
  }
}
