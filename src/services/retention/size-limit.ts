/**
 * Derives the default size limits from the disks, for a member without an explicit `--retention-bytes` or
 * `--session-backlog-bytes`. docs/internals/state.md#the-default-size-limit has the rules.
 *
 * A default limit can stop the history from growing, but never makes it smaller. The member therefore
 * records how large the history has become, and keeps each limit at least that high.
 */

import * as z from "zod";
import { AUTOMATIC } from "../../base/limits/limits.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { DataDirectory } from "../../replica/directory/data-directory.ts";
import type { Capacities, HeldBytes, RetentionLimits, UsedBytes } from "../../store/retention-store.ts";

/** The default size limit, as a fraction of the smallest member's disk. */
const DISK_RATIO = 1 / 5;
/** The default limit on backlogs, as a fraction of the size limit. */
const BACKLOG_RATIO = 1 / 2;
/** A history leaves this fraction of the disk free, or as much as its own size if that is less. */
const FREE_RATIO = 1 / 10;
/** The fraction of the space that topics without a rule keep, however much the rules and backlogs need. */
const ORDINARY_RATIO_MIN = 1 / 10;
/**
 * Eviction and compression make a full history fall below its limit by up to this fraction plus this many
 * files. A greater fall means that messages were deleted, and the recorded size then follows it.
 */
const DIP = { ratio: 1 / 8, files: 2 } as const;
/** The recorded sizes change in steps of this fraction of a file, so that they are seldom written. */
const STEP_RATIO = 1 / 4;
/**
 * A full history needs free space for this many more files: for the messages that arrive between two runs of
 * retention, for the copy that a rewrite makes, and for evicted files that the last snapshot still links.
 */
const WORKING_FILES = 4;
const UNLIMITED: Capacities = {
  protected: Number.POSITIVE_INFINITY,
  ordinary: Number.POSITIVE_INFINITY,
  held: Number.POSITIVE_INFINITY,
};

const noteShape = z.object({
  version: z.literal(1),
  /** The size of the smallest member's disk, which must stay known while that member is down. */
  diskBytes: z.number(),
  /** The size that all messages together have reached within their limits. */
  totalBytes: z.number(),
  /** The size that the topics without a rule have reached within their limit. */
  ordinaryBytes: z.number(),
  /** The size that the backlogs have reached beyond their retention, within their limit. */
  heldBytes: z.number(),
});
type Note = z.infer<typeof noteShape>;

/** The values of `--retention-bytes` and `--session-backlog-bytes`. Each may be `AUTOMATIC`. */
export interface SizeSettings {
  readonly bytes: number;
  readonly heldBytes: number;
}

/** What a member currently knows about its disk and those of its peers. */
export interface DiskFacts {
  /** The size of this member's disk, or 0 if the operating system does not report it. */
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** The free space above the threshold at which a full disk accepts writes again. It may be negative. */
  readonly spareBytes: number;
  /** The size of each other member's disk, or `undefined` for a member that is down. */
  readonly peers: readonly (number | undefined)[];
}

export interface SizeLimitOptions {
  readonly disks: () => DiskFacts;
  readonly store: { bytes(): number; readonly held: HeldBytes };
  /** Returns whether a consumer refuses publishes. Its backlog then cannot be made smaller. */
  readonly hasFullBacklog: () => boolean;
  readonly directory: Pick<DataDirectory, "sizeNote" | "keepSizeNote">;
  /** The size of a message file. */
  readonly fileBytes: number;
  /** The least value of each default limit, unless the disk is too small or too full for it. */
  readonly limitBytesMin: number;
  readonly logger: Pick<Logger, "warn">;
}

export class SizeLimit {
  readonly #options: SizeLimitOptions;
  /** It is `null` until the messages have been measured for the first time. Nothing is evicted until then. */
  #note: Note | null;
  #savedText: string;
  #isSaveFailing = false;

  constructor(options: SizeLimitOptions) {
    this.#options = options;
    this.#savedText = options.directory.sizeNote;
    this.#note = parsed(this.#savedText);
  }

  /** Replaces `AUTOMATIC` with the limits that apply while there is enough free space. */
  resolve({ bytes, heldBytes }: SizeSettings): SizeSettings {
    const { limitBytesMin, fileBytes } = this.#options;
    const ofDisk = Math.max(limitBytesMin, 3 * fileBytes, Math.floor(DISK_RATIO * this.#smallestDisk()));
    const limit = bytes === AUTOMATIC ? Math.max(ofDisk, this.#note?.ordinaryBytes ?? 0) : bytes;
    const ofBacklogs = Math.max(limitBytesMin, Math.floor(BACKLOG_RATIO * limit));
    const reachedBytes = bytes === AUTOMATIC ? (this.#note?.heldBytes ?? 0) : 0;
    return {
      bytes: limit,
      heldBytes: heldBytes === AUTOMATIC ? Math.max(ofBacklogs, reachedBytes) : heldBytes,
    };
  }

  /** Returns the size limits for a run of retention that starts now. */
  limits(settings: SizeSettings): Pick<RetentionLimits, "bytesMax" | "heldBytesMax" | "capacities"> {
    const { store, limitBytesMin } = this.#options;
    const { bytes, heldBytes } = this.resolve(settings);
    if (settings.bytes === AUTOMATIC)
      return { bytesMax: bytes, heldBytesMax: heldBytes, capacities: this.#capacities(settings) };
    if (settings.heldBytes !== AUTOMATIC) return { bytesMax: bytes, heldBytesMax: heldBytes };
    // The operator has sized the disk for the explicit limit, so backlogs get only the space that it leaves.
    const leftBytes = Math.max(limitBytesMin, this.#totalLimit() - store.held.rule - bytes);
    return { bytesMax: bytes, heldBytesMax: Math.min(heldBytes, leftBytes) };
  }

  /** Returns the size of all message files at which the limits are reached, given what the rules use now. */
  filesBytesMax(settings: SizeSettings): number {
    const { rule, topic } = this.#options.store.held;
    if (settings.bytes !== AUTOMATIC) return settings.bytes + rule;
    return Math.min(this.resolve(settings).bytes + topic + rule, this.#totalLimit());
  }

  /** Returns the limit on backlogs that applies with the present free space. */
  heldBytesMax(settings: SizeSettings): number {
    const { heldBytesMax = 0 } = this.limits(settings);
    return Math.min(heldBytesMax, this.lastCapacities(settings)?.held ?? heldBytesMax);
  }

  /** Returns the default limits for the sizes that were last measured, or `undefined` if the limit is explicit. */
  lastCapacities(settings: SizeSettings): Capacities | undefined {
    const { retention, sessions, topic, rule } = this.#options.store.held;
    return this.limits(settings).capacities?.({
      ordinary: retention + sessions,
      protected: topic,
      budgeted: rule,
    });
  }

  /**
   * Whether the messages have outgrown the free space that they may use. Retention should then not wait for
   * its next period, in which publishers could fill the disk.
   */
  get isExceeded(): boolean {
    return this.#note !== null && this.#options.store.bytes() > this.#totalLimit();
  }

  /**
   * Records the size of the history. Call it after retention has run with `settings`, and the store has
   * measured its files. Never rejects, because a full disk must not stop retention.
   */
  async record(settings: SizeSettings): Promise<void> {
    const { store, directory, logger } = this.#options;
    const { retention, sessions, dead } = store.held;
    const before = this.#note;
    const hasLimits = before !== null && settings.bytes === AUTOMATIC;
    const totalLimit = hasLimits ? this.#totalLimit() : Number.POSITIVE_INFINITY;
    const { bytes, heldBytes } = hasLimits
      ? this.resolve(settings)
      : { bytes: totalLimit, heldBytes: totalLimit };
    // Backlogs may borrow what the topics without a rule leave of their limit.
    const borrowedBytes = Math.max(0, sessions - heldBytes);
    this.#note = {
      version: 1,
      diskBytes: this.#smallestDisk(),
      totalBytes: this.#reached(before?.totalBytes ?? 0, store.bytes(), totalLimit),
      ordinaryBytes: this.#reached(before?.ordinaryBytes ?? 0, retention + dead + borrowedBytes, bytes),
      heldBytes: this.#reached(before?.heldBytes ?? 0, sessions, heldBytes),
    };
    const text = JSON.stringify(this.#note);
    try {
      if (text !== this.#savedText) await directory.keepSizeNote(text);
      this.#savedText = text;
      this.#isSaveFailing = false;
    } catch (error) {
      if (!this.#isSaveFailing) logger.warn({ error }, "the node could not record the size of its history");
      this.#isSaveFailing = true;
    }
  }

  /**
   * Divides the disk under the default size limit. Budgets come first, then the other topics with a rule,
   * and the topics without one share the rest with the backlogs. The result is a function, because retention
   * measures what each kind of topic uses as it runs.
   */
  #capacities(settings: SizeSettings): (used: UsedBytes) => Capacities {
    if (this.#note === null) return () => UNLIMITED;
    const { store, fileBytes, hasFullBacklog } = this.#options;
    const nominal = this.resolve(settings);
    const heldUsed = store.held.sessions;
    return (used) => {
      const diskLimit = this.#totalLimit(used.budgeted) - used.budgeted;
      const reservedBytes = Math.min(used.ordinary, ORDINARY_RATIO_MIN * Math.min(nominal.bytes, diskLimit));
      const protectedLimit = diskLimit - reservedBytes;
      const sharedBytes = Math.max(
        diskLimit - Math.min(used.protected, protectedLimit),
        STEP_RATIO * fileBytes,
      );
      const held =
        settings.heldBytes === AUTOMATIC
          ? Math.min(nominal.heldBytes, Math.max(BACKLOG_RATIO * sharedBytes, sharedBytes - nominal.bytes))
          : settings.heldBytes;
      const takenBytes = hasFullBacklog() ? heldUsed : Math.min(heldUsed, held);
      const leftBytes = Math.max(sharedBytes - takenBytes, ORDINARY_RATIO_MIN * sharedBytes);
      return { protected: protectedLimit, ordinary: Math.min(nominal.bytes, leftBytes), held };
    };
  }

  /**
   * Returns how large all messages together may become on this member, if `budgetedBytes` of them are in
   * the budgets of retention rules.
   */
  #totalLimit(budgetedBytes = this.#options.store.held.rule): number {
    const { store, disks, fileBytes, limitBytesMin } = this.#options;
    const { totalBytes, freeBytes } = disks();
    const availableBytes = store.bytes() + freeBytes;
    const comfortableBytes = Math.min(
      Math.max(availableBytes / 2, availableBytes - FREE_RATIO * totalBytes),
      // Any member may have to install a snapshot with this member's messages.
      (1 - FREE_RATIO) * this.#smallestDisk(),
    );
    const leastBytes = budgetedBytes + limitBytesMin + Math.min(store.held.sessions, limitBytesMin);
    const growsTo = Math.min(Math.max(comfortableBytes, leastBytes), store.bytes() + this.#usableBytes());
    return Math.floor(Math.max(growsTo, budgetedBytes + fileBytes, this.#note?.totalBytes ?? 0));
  }

  /** Returns the free space that the history can take without the disk ever becoming full. */
  #usableBytes(): number {
    return this.#options.disks().spareBytes - WORKING_FILES * this.#options.fileBytes;
  }

  /** Returns the size of the smallest member's disk, or 0 if this member does not know that of its own. */
  #smallestDisk(): number {
    const { disks, fileBytes } = this.#options;
    const { totalBytes, peers } = disks();
    const known = peers.map((bytes) => (bytes ?? this.#note?.diskBytes) || Number.POSITIVE_INFINITY);
    // The size is rounded, because file systems such as ZFS report a slightly different one all the time.
    return Math.floor(Math.min(totalBytes, ...known) / fileBytes) * fileBytes;
  }

  /** Returns the new value of a recorded size. Bytes beyond `limit` do not count, as they will be evicted. */
  #reached(before: number, usedBytes: number, limit: number): number {
    const { fileBytes } = this.#options;
    const step = Math.ceil(STEP_RATIO * fileBytes);
    const inSteps = (bytes: number): number => Math.ceil(bytes / step) * step;
    const kept = Math.min(before, inSteps(usedBytes / (1 - DIP.ratio) + DIP.files * fileBytes));
    return Math.max(kept, Math.min(inSteps(usedBytes), limit));
  }
}

/** Parses the recorded sizes. Returns `null` for invalid text, as if nothing had been recorded. */
function parsed(text: string): Note | null {
  try {
    return noteShape.parse(JSON.parse(text));
  } catch {
    return null;
  }
}
