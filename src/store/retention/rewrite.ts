/**
 * One round of rewriting segments without their dead blocks. A run is copied beside the writer and the readers, and the copy is
 * renamed over the run's last segment. That rename decides: after a crash, recovery rebuilds an index that does not fit and
 * drops the segments that the copy covers.
 */
import { type DiskFile, unlessMissing, writeFully } from "../../../common/disk.js";
import { asError, isDiskFull, systemCode } from "../../../common/errors.js";
import type { RewriteOutcome, RewritePolicy } from "../message-store.js";
import {
  type BlockEntry,
  decodeBlockEntry,
  encodeGroupHeader,
  GROUP_HEADER_BYTES,
  scratch,
} from "../messages/block.js";
import { openGroup, readBytes } from "../messages/block-reader.js";
import {
  diskBytes,
  type SealedSegment,
  type SegmentCatalog,
  type SegmentHandle,
  sealedSegment,
  storeClosed,
} from "../messages/segment-catalog.js";
import { encodeSegmentHeader, SEGMENT_HEADER_BYTES } from "../messages/segment-format.js";
import { GrowingIndex } from "../messages/segment-index.js";
import { indexGroup } from "../messages/segment-walk.js";
import type { SegmentWriter } from "../messages/segment-writer.js";
import { encodeSidecar } from "../messages/sidecar.js";
import type { TopicTable } from "../messages/topic-table.js";
import type { Segments } from "./retention.js";
import { chooseRuns, isSound, isWasteful, type Run } from "./rewrite-choice.js";
import { liveBytes, type Usage, visitTopics } from "./segment-usage.js";

/** The active segment is sealed early only to free at least this part of a full one. */
const SEAL_SHARE_MIN = 1 / 16;
/** A round ends after this many runs, so that retention gets its turn. */
const RUNS_MAX = 16;
/** An index counts positions in 32 bits. */
const SPAN_MAX = 2 ** 32 - 1;
/** A release before behaviour 5 takes time for each position of a group, also for those without a message. */
const OLD_SPAN_MAX = 2 ** 22;

export interface RewriteParts extends Segments {
  readonly writer: SegmentWriter;
  readonly segmentBytes: number;
  readonly isSparseKnown: () => boolean;
  /** Whether a snapshot or a backup reads the files by their names. */
  readonly isHeld: () => boolean;
  /** Records segments as dropped and removes their files. */
  readonly drop: (numbers: ReadonlySet<number>) => Promise<void>;
}

export class RewriteRound implements RewriteOutcome {
  freedBytes = 0;
  writtenBytes = 0;
  /** A hold, damage or the bound on a round left work undone. */
  isUnfinished = false;
  readonly #parts: RewriteParts;
  readonly #policy: RewritePolicy;
  readonly #version: number;

  constructor(parts: RewriteParts, policy: RewritePolicy) {
    this.#parts = parts;
    this.#policy = policy;
    this.#version = parts.catalog.version;
  }

  /** The chosen segments may be gone, because retention dropped some or a snapshot reopened the store. */
  get isOvertaken(): boolean {
    const { catalog, writer } = this.#parts;
    return writer.isClosed || catalog.version !== this.#version;
  }

  async run(): Promise<void> {
    const { catalog, usage, segmentBytes, isHeld, isSparseKnown } = this.#parts;
    const { roomBytes, bytesMax } = this.#policy;
    // Messages that the table does not know of would pass for dead ones.
    for (const segment of catalog.sealed)
      segment.isDamaged ||= catalog.suspects.miscounted.has(segment.number);
    const isPressed = catalog.bytes() > bytesMax;
    await this.#sealIfWasteful(isPressed);
    const usages = new Map<SealedSegment, Usage>();
    for (const segment of [...catalog.sealed]) usages.set(segment, await usage.of(segment));
    const spanMax = isSparseKnown() ? SPAN_MAX : OLD_SPAN_MAX;
    const runs = chooseRuns(usages, { isPressed, bytesMax: Math.min(segmentBytes / 2, roomBytes), spanMax });
    let done = 0;
    for (const run of runs) {
      // The next round of retention drops a run that a deletion has just emptied.
      this.isUnfinished ||= run.liveBytes === 0;
      // The room that this round frees lets the next one go on.
      this.isUnfinished ||= done > 0 && this.writtenBytes + run.liveBytes > roomBytes;
      if (run.liveBytes === 0 || this.writtenBytes + run.liveBytes > roomBytes) continue;
      const mustWait = done === RUNS_MAX || isHeld();
      this.isUnfinished ||= mustWait;
      if (mustWait || !(await this.#rewrite(run))) return;
      done += 1;
    }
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
  async #rewrite(run: Run): Promise<boolean> {
    const { catalog, writer } = this.#parts;
    const number = run.segments.at(-1)?.number ?? 0;
    const copy = await writer
      .beside(() => copyRun(this.#parts, run, number))
      .catch((error: unknown) => {
        if (isDiskFull(error) || this.isOvertaken) return null;
        if (isSound(run)) throw error;
        // A node that stopped here would stop again after each start.
        this.#policy.onDamaged?.(asError(error));
        this.isUnfinished = true;
        return null;
      });
    if (copy !== null && (await this.#swap(run, copy))) {
      this.writtenBytes += diskBytes(copy);
      this.freedBytes += run.totalBytes - diskBytes(copy);
      return true;
    }
    await writer.beside(async () => {
      for (const kind of ["seg", "idx"] as const)
        await unlessMissing(catalog.disk.unlink(catalog.temporaryPath(number, kind)));
    });
    return false;
  }

  /** The checkpoint makes the deletions durable that the copy relies on. */
  #swap(run: Run, copy: SealedSegment): Promise<boolean> {
    const { catalog, writer, isHeld, drop } = this.#parts;
    if (writer.isClosed) throw storeClosed();
    return this.#policy.atCheckpoint(async (mark) => {
      // A start cuts the mark's segment to the mark's bytes, so that file must stay as it is.
      const mustWait = isHeld() || mark.segment <= copy.number;
      this.isUnfinished ||= mustWait;
      if (mustWait) return false;
      return writer.exclusive(async () => {
        if (this.isOvertaken) return false;
        await catalog.replace(run.segments, copy);
        const covered = run.segments.slice(0, -1).map(({ number }) => number);
        if (covered.length > 0) await drop(new Set(covered));
        return true;
      });
    });
  }
}

/** Bytes read and checked in one turn, and gathered for one write. */
const STEP_BYTES = 1024 * 1024;
/** The copy is synced in steps, because one long sync would stall the log's appends. */
const SYNC_BYTES = 4 * STEP_BYTES;

/**
 * Copies the live blocks of a run, byte for byte, into a temporary segment with its index. Each group is stretched over the
 * positions of the dead groups after it, so the copy is an ordinary segment whose groups follow each other without a hole.
 */
function copyRun({ catalog, table }: Segments, run: Run, number: number): Promise<SealedSegment | null> {
  return writeCopy(catalog, { ...run, number }, async (copy) => {
    for (const segment of run.segments)
      await catalog
        .use(segment, (from) => copyLive(from, segment, table, copy))
        .catch((error: unknown) => {
          if (systemCode(error) === "store_corrupt") segment.isDamaged = true;
          throw error;
        });
  });
}

/** Writes the temporary files of a segment durably. `null` when `fill` gives it no block. */
export async function writeCopy(
  catalog: SegmentCatalog,
  { number, basePosition, lastPosition }: Pick<SealedSegment, "number" | "basePosition" | "lastPosition">,
  fill: (copy: Copy) => Promise<void>,
): Promise<SealedSegment | null> {
  const writing = async <T>(kind: "seg" | "idx", write: (file: DiskFile) => Promise<T>): Promise<T> => {
    const file = await catalog.disk.open(catalog.temporaryPath(number, kind), "replace");
    try {
      const result = await write(file);
      await file.sync();
      return result;
    } finally {
      await file.close();
    }
  };
  const { index, bytes } = await writing("seg", async (file) => {
    const copy = new Copy(file, number, basePosition);
    await fill(copy);
    copy.endGroup(lastPosition);
    await copy.flush(0);
    return copy;
  });
  if (index.groupCount === 0) return null;
  const facts = { number, basePosition, lastPosition, bytes };
  const sidecar = await encodeSidecar(index, facts);
  await writing("idx", (file) => writeFully(file, [sidecar], 0));
  return sealedSegment(facts, bytes, sidecar.length, index);
}

/** Reads only the groups in which the index shows a live block. */
async function copyLive(
  from: SegmentHandle,
  segment: SealedSegment,
  table: TopicTable,
  copy: Copy,
): Promise<void> {
  const { index } = from;
  const floorOf = (id: number): number => table.get(id)?.floor ?? Number.POSITIVE_INFINITY;
  const isLive = (block: BlockEntry): boolean => block.lastPosition > floorOf(block.topicId);
  const wanted = new Uint8Array(index.groupCount);
  await visitTopics(
    index,
    (id) => floorOf(id) < segment.lastPosition,
    (_, blocks) => {
      for (const block of blocks.filter(isLive)) wanted[index.groupAt(block.firstPosition)] = 1;
    },
  );
  const offsetOf = (group: number): number =>
    group < wanted.length ? index.groupOffset(group) : segment.bytes;
  for (let group = wanted.indexOf(1); group !== -1; group = wanted.indexOf(1, group)) {
    const start = offsetOf(group);
    let end = group + 1;
    for (let next = end; next < wanted.length && offsetOf(next + 1) - start <= STEP_BYTES; next += 1) {
      if (wanted[next] === 1) end = next + 1;
    }
    const chunk = await readBytes(from, start, offsetOf(end));
    for (; group < end; group += 1) {
      if (wanted[group] !== 1) continue;
      const { head, blocks } = openGroup(from, chunk, offsetOf(group) - start, start);
      const live = blocks.map((at) => decodeBlockEntry(chunk, at, at)).filter(isLive);
      const bodies = live.map(({ offset, length }) => chunk.bytes.subarray(offset, offset + length));
      if (bodies.length > 0) copy.beginGroup(head.firstPosition, bodies);
    }
    await copy.flush(STEP_BYTES);
  }
}

/** The new segment. A group's end is known only when the next one begins. */
export class Copy {
  readonly index = new GrowingIndex();
  bytes = SEGMENT_HEADER_BYTES;
  readonly #file: DiskFile;
  readonly #unwritten: Buffer[];
  #writtenBytes = 0;
  #syncedBytes = 0;
  #through: number;
  #blocks: readonly Buffer[] = [];

  constructor(file: DiskFile, number: number, basePosition: number) {
    this.#file = file;
    this.#through = basePosition;
    this.#unwritten = [encodeSegmentHeader({ number, basePosition })];
  }

  beginGroup(firstPosition: number, blocks: readonly Buffer[]): void {
    this.endGroup(firstPosition - 1);
    this.#blocks = blocks;
  }

  endGroup(lastPosition: number): void {
    if (this.#blocks.length === 0) return;
    const group = scratch(Buffer.concat([Buffer.alloc(GROUP_HEADER_BYTES), ...this.#blocks]));
    const firstPosition = this.#through + 1;
    const head = { bytes: group.bytes.length, blocks: this.#blocks.length, firstPosition, lastPosition };
    encodeGroupHeader(group, 0, head);
    indexGroup(group, 0, this.bytes, head, this.index);
    this.#unwritten.push(group.bytes);
    this.bytes += head.bytes;
    this.#through = lastPosition;
  }

  /** Writes the ended groups if they have more than `bytesMin`. */
  async flush(bytesMin: number): Promise<void> {
    if (this.bytes - this.#writtenBytes <= bytesMin) return;
    await writeFully(this.#file, [Buffer.concat(this.#unwritten.splice(0))], this.#writtenBytes);
    this.#writtenBytes = this.bytes;
    if (this.bytes - this.#syncedBytes < SYNC_BYTES) return;
    await this.#file.sync();
    this.#syncedBytes = this.bytes;
  }
}
