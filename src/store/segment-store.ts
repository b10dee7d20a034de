/**
 * The message store on disk. Messages of all topics are appended to shared segment files, in the background,
 * after they are in the Raft log. The newest messages are also kept in memory. This file coordinates writing,
 * reading, crash recovery and retention, whose components segment-parts.ts creates.
 *
 * A snapshot is installed in two steps. `replace` copies its files to a staging directory, while the old
 * messages remain readable. `open` then swaps the directories, and readers wait for it. The new files reuse
 * the old names, so operations begun before the swap must not access any file by name after it.
 */

import { nodeDisk } from "../../common/node-disk.ts";
import { systemScheduler } from "../../common/scheduler.ts";
import { assertInvariant, FatalError } from "../base/errors.ts";
import { limits, memoryBounds } from "../base/limits/limits.ts";
import { DEAD_PREFIX, isCacheable } from "../base/topic-names/topic-name.ts";
import type { StoredMessage, TopicRef } from "../state-machine/message.ts";
import { CACHED_SEGMENTS_MIN } from "./catalog-cache/saving.ts";
import type { Erasure, ErasureStep } from "./erasable-store.ts";
import { type DeletedNames, eraseDeadLetterIfDeleted } from "./erased-dead-letters.ts";
import { inlineMaintenanceRunner } from "./maintenance.ts";
import type { MemberStore, MessageStoreStats } from "./member-store.ts";
import type {
  HistoryStartQuery,
  ReadPage,
  ReadQuery,
  SizeSearch,
  StoreMark,
  TopicSelection,
  TopicStats,
} from "./message-store.ts";
import { BLOCK_HEADER_BYTES } from "./messages/format/block.ts";
import { diskError, parseStoreFileName, storeFileName } from "./messages/format/segment-format.ts";
import { holesFor, holesIn, withGaps } from "./messages/memory/holes.ts";
import { withSkipped } from "./messages/memory/qos0-runs.ts";
import { nextBlocks } from "./messages/reading/series-scan.ts";
import { type CheckedFile, checkStoreFile } from "./messages/recovery/file-check.ts";
import { CURRENT, settleReplacement, stageReplacement } from "./messages/recovery/replacement.ts";
import { diskBytes, OPEN_SEGMENTS_MAX } from "./messages/segments/segment-catalog.ts";
import { TRIMS } from "./messages/segments/suspects.ts";
import { recoverStore } from "./recover-store.ts";
import { type DamageListener, messagesDamaged, type Repairs } from "./repairs.ts";
import { COMPRESSION_SIZES } from "./retention/compressor.ts";
import { NO_HELD_BYTES, type Reclaimer } from "./retention/reclaimer.ts";
import type {
  HeldBytes,
  HistoryStats,
  HoldAbove,
  RetentionLimits,
  RetentionOutcome,
  RetentionPolicy,
  RetentionSurvey,
  RewriteOutcome,
  RewritePolicy,
} from "./retention-store.ts";
import {
  assembleParts,
  type SegmentParts,
  type SegmentStoreOptions,
  THREAD_TASK_BYTES_MIN,
} from "./segment-parts.ts";
import type { PositionRange, ScanPlan, ScanResult } from "./series/scan.ts";
import type { TopicIndex } from "./series/source.ts";
import type { SummaryIndex } from "./series-store.ts";
import type { StoreFile } from "./snapshot-files.ts";
import { SUMMARY_SIZES } from "./summaries/summaries.ts";

/** The upper bound on a segment's size, because its byte offsets are stored in 32 bits. */
const SEGMENT_BYTES_MAX = 2 ** 31;

/**
 * A time series query uses a worker thread only if the topic has enough data to fill this many compression
 * chunks. With the default chunk size of 12 KiB, that is 192 KiB.
 */
const SCAN_PIECES_MIN = 16;

export class SegmentStore implements MemberStore {
  readonly #options: Required<SegmentStoreOptions>;
  readonly #directory: string;
  #opened: SegmentParts | null = null;
  /** Resolves when the latest call of `open` has succeeded or failed. */
  #opening: Promise<unknown> = Promise.resolve();
  /**
   * Counts the calls of `open`. Installing a snapshot reopens the store with other messages, so cached
   * statistics are valid only while this number stays the same.
   */
  #openings = 0;
  #holds = 0;
  /** The paths of the files to delete once no snapshot needs them. */
  #removals: string[] = [];
  #removing: Promise<void> = Promise.resolve();
  /** Resolves when the current retention round ends. It is `null` while none is running. */
  #retaining: Promise<void> | null = null;
  #rewriting: Promise<unknown> = Promise.resolve();
  /** Resolves when the current repair step ends. It is `null` while none is running. */
  #repairing: Promise<void> | null = null;
  #listener: DamageListener | null = null;
  #deleted: DeletedNames = new Map();

  constructor(options: SegmentStoreOptions) {
    const { disk = nodeDisk, scheduler = systemScheduler } = options;
    const bounds = memoryBounds(Number.POSITIVE_INFINITY);
    this.#options = {
      segmentBytes: limits.messageSegmentBytes,
      recentBytesMax: bounds.recentMessageBytes,
      cacheBytesMax: bounds.readCacheBytes,
      openSegmentsMax: OPEN_SEGMENTS_MAX,
      cachedSegmentsMin: CACHED_SEGMENTS_MIN,
      compressionSizes: COMPRESSION_SIZES,
      summarySizes: SUMMARY_SIZES,
      syncLog: async () => undefined,
      disk,
      scheduler,
      runMaintenance: inlineMaintenanceRunner({ disk, scheduler }),
      ...options,
    };
    this.#directory = `${options.dir}/${CURRENT}`;
    assertInvariant(this.#options.segmentBytes < SEGMENT_BYTES_MAX, "a segment is smaller than 2 GiB");
  }

  tolerateDamage(listener: DamageListener): void {
    this.#listener = listener;
  }

  get repairs(): Repairs | undefined {
    return this.#opened?.repairs;
  }

  get summaries(): SummaryIndex | undefined {
    return this.#opened?.summaries;
  }

  open(mark: StoreMark, resolve: (topicId: number) => TopicRef | undefined): Promise<void> {
    const opening = this.#open(mark, resolve);
    this.#opening = opening.catch(() => undefined);
    return opening;
  }

  async #open(mark: StoreMark, resolve: (topicId: number) => TopicRef | undefined): Promise<void> {
    const { disk, dir } = this.#options;
    this.#openings += 1;
    await this.#closeOpened();
    try {
      await settleReplacement(disk, dir, mark);
      await disk.makeDirectory(this.#directory);
      // Sync the parent directory. This makes it durable that the message directory exists, and that the
      // directories left over from installing a snapshot are deleted.
      await disk.syncDirectory(dir);
      // Sync the message directory before recovery deletes obsolete files. After a process crash, the names
      // of their replacements may exist only in the OS cache. A power loss could then lose both the old and
      // the new files.
      await disk.syncDirectory(this.#directory);
      const onSuspect = this.#listener && (() => this.#listener?.onSuspect());
      this.#opened = assembleParts(
        this.#options,
        await recoverStore({ options: this.#options, directory: this.#directory, mark, resolve, onSuspect }),
        {
          store: this,
          isHeld: () => this.#holds > 0,
          remove: (paths) => {
            this.#removals = this.#removals.concat(paths);
            this.#removeFiles();
          },
          alone: (work) => this.#alone(work),
        },
      );
      if (!this.#opened.repairs.isIntact) this.#listener?.onSuspect();
    } catch (error) {
      throw diskError(error, `opening ${this.#directory}`);
    }
  }

  /** Stops all file operations of the store that is open. */
  async #closeOpened(): Promise<void> {
    await this.#opened?.writer.close();
    // Cancel the pending deletions of obsolete files. If they ran after the store is reopened with a
    // snapshot's files, they could delete new files that have the same names. This must come before the next
    // `await`, during which a deletion could start.
    this.#removals = [];
    await this.#removing;
    await this.#opened?.summaries.close();
    await this.#opened?.catalog.close();
  }

  append(messages: readonly StoredMessage[]): void {
    const first = messages[0];
    const last = messages.at(-1);
    if (first === undefined || last === undefined) return;
    const { recent, writer } = this.#state;
    const follows = first.position === recent.lastPosition + 1;
    assertInvariant(
      follows && last.position - first.position === messages.length - 1,
      "appended positions are contiguous",
    );
    writer.appended(messages.length, recent.append(messages));
  }

  sync(): Promise<StoreMark> {
    return this.#state.writer.sync();
  }

  checkpointed(mark: StoreMark): void {
    this.#opened?.cache.checkpointed(mark);
  }

  get lastPosition(): number {
    return this.#state.recent.lastPosition;
  }

  get unwrittenBytes(): number {
    return this.#state.writer.unwrittenBytes;
  }

  readRecent(query: ReadQuery): ReadPage | null {
    const opened = this.#counted();
    const skip = query.isBacklog ? opened.table.qos0.skip(query) : null;
    const page = opened.reader.readRecent(skip?.query ?? query);
    return page && withSkipped(this.#shown(opened, page, query), skip);
  }

  read(query: ReadQuery): Promise<ReadPage> {
    return this.#reading(async (opened) => {
      const skip = query.isBacklog ? opened.table.qos0.skip(query) : null;
      const page = await opened.reader.read(skip?.query ?? query);
      return withSkipped(this.#shown(opened, page, query), skip);
    });
  }

  async scan(topicId: number, ranges: readonly PositionRange[], plan: ScanPlan): Promise<ScanResult | null> {
    const { catalog, table } = this.#counted();
    const { compressionSizes, runMaintenance } = this.#options;
    const state = table.get(topicId);
    const bytesMin = SCAN_PIECES_MIN * compressionSizes.pieceBytes;
    if (state === undefined || state.bytes + state.messages * BLOCK_HEADER_BYTES < bytesMin) return null;
    const kept = ranges
      .map(({ after, through }) => ({ after: Math.max(after, state.floor), through }))
      .filter(({ after, through }) => after < through);
    const mayHideLetters = this.#deleted.size > 0 && state.ref.name.startsWith(DEAD_PREFIX);
    if (mayHideLetters || kept.some((it) => catalog.suspects.unlistedIn(it.after, it.through))) return null;
    try {
      const list = await nextBlocks(catalog, topicId, kept);
      if (!list.isFull && list.bytes < bytesMin) return null;
      return { pages: await runMaintenance("scan", { list, plan }), next: list.next };
    } catch {
      // Ignore the error and return nothing, which makes the caller fall back to an ordinary `read`. If the
      // file is damaged, that read reports it. If compaction merely replaced the file, that read succeeds.
      return null;
    }
  }

  async index(topicId: number): Promise<TopicIndex | null> {
    await this.#opening;
    const { table, summaries } = this.#counted();
    const state = table.get(topicId);
    if (state === undefined || !isCacheable(state.ref)) return null;
    const openings = this.#openings;
    const topics = { ids: [topicId] };
    return {
      key: `${openings} ${topicId}`,
      summaries: summaries.of(topicId),
      isValid: ({ after, through }) =>
        openings === this.#openings && this.trimmedThrough(topics, after, through) === 0,
    };
  }

  hideLetters(deleted: DeletedNames): void {
    this.#deleted = deleted;
  }

  #shown({ reclaimer }: SegmentParts, read: ReadPage, query: ReadQuery): ReadPage {
    const page = withGaps(read, query, reclaimer.trimsFile.trims.lost);
    if (this.#deleted.size === 0) return page;
    return {
      ...page,
      messages: page.messages.map((message) => eraseDeadLetterIfDeleted(message, this.#deleted)),
    };
  }

  startOfHistory(query: HistoryStartQuery): Promise<number> {
    return this.#reading(({ history }) => history.start(query));
  }

  async #reading<T>(work: (opened: SegmentParts) => Promise<T>, mayWait = true): Promise<T> {
    const opened = this.#counted();
    try {
      return await work(opened);
    } catch (error) {
      await this.#opening;
      if (this.#opened === opened && opened.catalog.suspects.explains(error)) {
        if (mayWait) await this.#listener?.repaired();
        if (!mayWait || this.#opened === null) throw messagesDamaged(error);
        return this.#reading(work, false);
      }
      if (this.#opened === null || this.#opened === opened) throw error;
      // Retry, because a snapshot replaced the store during the read.
      return this.#reading(work);
    }
  }

  pageBytes(query: ReadQuery): number {
    return this.#counted().reader.pageBytes(query);
  }

  stats(topicId: number): TopicStats {
    const state = this.#counted().table.get(topicId);
    if (state === undefined) return { messages: 0, bytes: 0, firstPosition: 0 };
    return { messages: state.messages, bytes: state.bytes, firstPosition: state.firstPosition };
  }

  get emptiedVersion(): object | undefined {
    return this.#opened?.table.emptiedVersion;
  }

  visitLargest(search: SizeSearch): Promise<void> {
    const { catalog, table } = this.#counted();
    return table.buckets.visitLargest(catalog.scheduler, search);
  }

  qos0Messages(topicId: number, after: number): number {
    const { table } = this.#counted();
    const state = table.get(topicId);
    if (state === undefined) return 0;
    const above = Math.max(after, state.firstPosition - 1);
    if (state.qos0Above <= above) return Number.POSITIVE_INFINITY;
    // Count only the QoS 0 messages after the topic's last removed message (`trimmedThrough`). The counts in
    // `table.qos0` still include messages that compaction has dropped, so starting earlier could give too
    // high a result.
    return table.qos0.countAbove(state, Math.max(above, this.trimmedThrough({ ids: [topicId] }, above)));
  }

  trimmedThrough(
    topics: TopicSelection,
    after = 0,
    through = Number.POSITIVE_INFINITY,
    isBacklog = false,
  ): number {
    const { table, reclaimer } = this.#state;
    const { lost } = reclaimer.trimsFile.trims;
    const floor = table.trimmedThrough(topics, after, isBacklog);
    if (!lost?.length || through <= after) return floor;
    const holes = holesFor(holesIn(lost, topics, after, through), isBacklog);
    return holes.reduce((most, hole) => Math.max(most, hole.through), floor);
  }

  retain(policy: RetentionPolicy): Promise<RetentionOutcome> {
    // Expire unused cache entries here, because the store has no timer and retention runs periodically.
    this.#opened?.catalog.sweep();
    this.#opened?.scan.cache.sweep();
    this.#opened?.recent.sweep(this.#opened.writer.writtenThrough);
    return this.#round(async (reclaimer) => {
      const outcome = await reclaimer.retain(policy);
      await reclaimer.saveCache();
      return outcome;
    });
  }

  survey(
    limits: readonly RetentionLimits[],
    holds?: RetentionPolicy["holds"],
  ): Promise<readonly RetentionSurvey[]> {
    return this.#round((reclaimer) => reclaimer.survey(limits, holds));
  }

  history(after: number, through: number): Promise<HistoryStats> {
    return this.#round((reclaimer) => reclaimer.history(after, through));
  }

  backlogBytes(holdAbove: HoldAbove): Promise<number> {
    return this.#state.reclaimer.backlogBytes(holdAbove);
  }

  /**
   * Calls `run`, which applies or previews retention. First waits until no other such call and no repair of a
   * file is in progress.
   */
  async #round<T>(run: (reclaimer: Reclaimer) => Promise<T>): Promise<T> {
    const { reclaimer } = this.#state;
    while ((this.#retaining ?? this.#repairing) !== null) await (this.#retaining ?? this.#repairing);
    const round = run(reclaimer);
    const end = (): void => {
      this.#retaining = null;
    };
    this.#retaining = round.then(end, end);
    const outcome = await round;
    await this.#removing;
    return outcome;
  }

  rewrite(policy: RewritePolicy): Promise<RewriteOutcome> {
    return this.#rewriteRound((reclaimer) => reclaimer.rewrite(policy));
  }

  async erase(erasure: Erasure, policy: RewritePolicy): Promise<ErasureStep> {
    const step = await this.#rewriteRound((reclaimer) => reclaimer.erase(erasure, policy));
    // Evict the erased range from the buffer of recent messages, so that the payloads erased from the files
    // do not survive in memory.
    if (erasure.deleted.size > 0)
      this.#opened?.recent.evict(Math.min(step.erasedThrough, this.#opened.writer.writtenThrough), 0);
    await this.#opened?.summaries.prune().catch((error: unknown) => {
      throw diskError(error, "erasing summaries");
    });
    return step;
  }

  async #rewriteRound<T>(run: (reclaimer: Reclaimer) => Promise<T>): Promise<T> {
    while (this.#repairing !== null) await this.#repairing;
    const round = run(this.#state.reclaimer);
    this.#rewriting = round.catch(() => undefined);
    const outcome = await round;
    await this.#removing;
    return outcome;
  }

  /**
   * Runs `work`, a step of repairing a file, once any retention or compaction in progress has finished.
   * Neither can start again until `work` is done.
   */
  #alone<T>(work: () => Promise<T>): Promise<T> {
    assertInvariant(this.#repairing === null, "one step of a repair at a time");
    const result = Promise.all([this.#retaining, this.#rewriting]).then(work);
    const end = (): void => {
      this.#repairing = null;
    };
    this.#repairing = result.then(end, end);
    return result;
  }

  get wantsRound(): boolean {
    return this.#holds === 0 && this.#opened?.reclaimer.hasWork === true;
  }

  get held(): HeldBytes {
    return this.#opened?.reclaimer.held ?? NO_HELD_BYTES;
  }

  forget(topicId: number): void {
    this.#state.reclaimer.forget(topicId);
  }

  bytes(): number {
    return this.#state.catalog.bytes();
  }

  get figures(): MessageStoreStats {
    if (this.#opened === null) return { compressedBytes: 0, cacheBytes: 0 };
    const { catalog, scan } = this.#opened;
    const compressedBytes = catalog.sealed.reduce(
      (sum, it) => sum + (it.isCompressed ? diskBytes(it) : 0),
      0,
    );
    return { compressedBytes, cacheBytes: catalog.cacheBytes + scan.cache.bytes };
  }

  files(mark: StoreMark): readonly StoreFile[] {
    const { catalog, reclaimer } = this.#state;
    const { trimsFile } = reclaimer;
    const files: StoreFile[] = [];
    const add = (number: number, kind: "seg" | "idx" | "trims", bytes: number): void => {
      files.push({ name: storeFileName(number, kind), path: catalog.path(number, kind), bytes });
    };
    for (const { number, bytes, indexBytes } of catalog.sealed) {
      if (number > mark.segment) break;
      add(number, "seg", number === mark.segment ? mark.bytes : bytes);
      if (number < mark.segment) add(number, "idx", indexBytes);
    }
    if (catalog.active?.number === mark.segment) add(mark.segment, "seg", mark.bytes);
    if (trimsFile.number > 0) add(trimsFile.number, "trims", trimsFile.bytes);
    return files;
  }

  async check(file: CheckedFile): Promise<void> {
    const parsed = parseStoreFileName(file.name);
    const number = parsed === null || parsed.kind === "trims" ? TRIMS : parsed.number;
    try {
      // Throw if this segment is damaged and has lost its index, so that it cannot get into a snapshot.
      // Verifying checksums is not enough, because startup replaces a missing segment with a valid but empty
      // file. A peer that installed the snapshot would overwrite its own intact messages with that file.
      this.#opened?.catalog.suspects.assertWhole(number);
      const { disk, runMaintenance } = this.#options;
      await (file.bytes - file.from < THREAD_TASK_BYTES_MIN
        ? checkStoreFile({ disk }, file)
        : runMaintenance("check", file));
    } catch (error) {
      const failure = diskError(error, `checking ${file.path}`);
      throw this.#opened?.catalog.suspects.note(number, error) ? messagesDamaged(failure) : failure;
    }
  }

  hold(): () => void {
    // Do not let a snapshot use the files after a disk write has failed. A compaction may have stopped
    // between replacing a segment and replacing its index, so the files may not match the in-memory list of
    // segments.
    const failure = this.#opened?.writer.failure;
    if (failure) throw failure;
    this.#holds += 1;
    let isHeld = true;
    return () => {
      if (!isHeld) return;
      isHeld = false;
      this.#holds -= 1;
      this.#removeFiles();
    };
  }

  async replace(
    files: readonly { readonly name: string; readonly bytes: number }[],
    read: (name: string, offset: number, length: number) => Promise<Uint8Array>,
    link: (name: string, path: string) => Promise<boolean> = async () => false,
  ): Promise<void> {
    try {
      await stageReplacement(this.#options.disk, this.#options.dir, files, { read, link });
    } catch (error) {
      throw diskError(error, "installing a snapshot");
    }
  }

  async close(): Promise<void> {
    if (this.#opened === null) return;
    const { catalog, writer, summaries, reclaimer } = this.#opened;
    await summaries.close();
    await this.#retaining;
    await writer.sync().catch(() => undefined);
    await reclaimer.saveCache(true);
    await writer.close();
    this.#opened = null;
    await this.#removing;
    this.#removals = [];
    await catalog.close();
  }

  get #state(): SegmentParts {
    if (this.#opened === null) throw new FatalError("invariant", "the message store is not open");
    return this.#opened;
  }

  /**
   * Returns the open store's components, after bringing the per-topic message counts up to date with all
   * appended messages.
   */
  #counted(): SegmentParts {
    const opened = this.#state;
    opened.table.countThrough(opened.recent, opened.recent.lastPosition);
    return opened;
  }

  /**
   * Deletes the files that retention or compaction has made obsolete, unless a snapshot is using the store's
   * files. If the node crashes first, they are deleted at startup.
   */
  #removeFiles(): void {
    if (this.#holds > 0 || this.#opened === null) return;
    const paths = this.#removals.splice(0);
    this.#removing = this.#removing.then(async () => {
      for (const path of paths) await this.#options.disk.unlink(path).catch(() => undefined);
    });
  }
}
