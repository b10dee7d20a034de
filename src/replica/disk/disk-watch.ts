/**
 * Monitors free disk space, and rejects writes before the disk is full: a failed log append stops the node,
 * whereas a rejected publisher only has to wait. Commands that free space are still accepted. It also manages
 * a placeholder file that is deleted to gain space in an emergency (reserve.ts).
 */
import type { FreeSpaceThreshold } from "../../../cluster/disk-pressure.ts";
import { IdleAwareTimer } from "../../../common/idle-aware-timer.ts";
import { type DiskBounds, diskBounds } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Command } from "../../state-machine/command.ts";
import { freesDiskSpace, needsDiskSpace } from "../../state-machine/disk-space.ts";
import type { DiskSpace } from "../../store/file-system.ts";
import type { Reserve } from "./reserve.ts";

export interface DiskWatchOptions {
  readonly path: string;
  readonly logger: Logger;
  readonly measure: (path: string) => Promise<DiskSpace | null>;
  readonly reserve: Pick<Reserve, "bytes" | "open" | "fill" | "spend" | "stop">;
}

const PERIOD_MS = 500;
/**
 * How fast other programs are assumed to be able to fill the disk: about 2 GiB per second. It determines how
 * long an idle node may wait between checks of the free space. With 4 GiB to spare, that is about two
 * seconds.
 */
const FOREIGN_BYTES_PER_MS = 2 * 1024 ** 2;
const REST_MS_MAX = 5_000;
/**
 * Once the node has written this fraction of its free disk space, it measures the free space again without
 * waiting for the next periodic check.
 */
const WRITTEN_RATIO = 1 / 32;
/**
 * The node reserves disk space for emergencies by writing a placeholder file. With more than this much free,
 * it waits a minute before doing so, so that a node that runs only briefly never writes the file.
 */
const AMPLE_BYTES = 2 * 1024 ** 3;
const AMPLE_PERIODS = 120;
/**
 * How much the placeholder file that reserves emergency disk space grows at each periodic check, while space
 * is plentiful. Writing it all at once would delay syncs of the Raft log.
 */
const AMPLE_STEP_BYTES = 1024 ** 2;

export class DiskWatch {
  readonly #options: DiskWatchOptions;
  #space: DiskSpace | null = null;
  #bounds = diskBounds(Number.POSITIVE_INFINITY);
  #full = false;
  #isTight = false;
  /** The bytes that this node has written since the last free space measurement began. */
  #writtenBytes = 0;
  #looking: Promise<void> | null = null;
  #periods = 0;
  #timer: IdleAwareTimer | null = null;

  constructor(options: DiskWatchOptions) {
    this.#options = options;
  }

  /** Whether commands that need space are refused. */
  get full(): boolean {
    return this.#full;
  }

  /**
   * The disk's size and free space as last measured, or `null` if the operating system does not report them.
   */
  get space(): DiskSpace | null {
    return this.#space;
  }

  get bounds(): DiskBounds {
    return this.#bounds;
  }

  get reserveBytes(): number {
    return this.#options.reserve.bytes;
  }

  /** The free bytes if disk space is low, otherwise `null`. */
  get leftBytes(): number | null {
    return this.#isTight ? this.freeBytes : null;
  }

  /**
   * The estimated free disk space: the last measurement, minus what this node has written since. At least
   * this much is really free, unless other programs have written to the disk.
   */
  get freeBytes(): number {
    return (this.#space?.freeBytes ?? Number.POSITIVE_INFINITY) - this.#writtenBytes;
  }

  bytesAbove(floor: FreeSpaceThreshold): number {
    return this.freeBytes - this.#bounds[floor] + (floor === "last" ? this.reserveBytes : 0);
  }

  refuses(command: Command): boolean {
    if (!this.#full) return false;
    return this.bytesAbove("last") < 0 ? !freesDiskSpace(command) : needsDiskSpace(command);
  }

  /**
   * Records a write by this node, and measures the disk early if needed. Publishers can fill a small disk
   * between two periodic measurements.
   */
  wrote(bytes: number): void {
    this.#writtenBytes += bytes;
    if (this.#timer?.wake() || this.#writtenBytes > this.freeBytes * WRITTEN_RATIO) void this.look();
  }

  /** Measures the free space now, and then periodically. */
  async start(clock: Clock): Promise<void> {
    await this.#options.reserve.open();
    await this.look();
    const task = (periods: number): void => {
      this.#periods += periods;
      void this.look().then(() => this.#fillReserve());
    };
    this.#timer = new IdleAwareTimer({ clock, periodMs: PERIOD_MS, task, restMs: () => this.#restMs() });
    await this.#fillReserve();
  }

  async stop(): Promise<void> {
    this.#timer?.stop();
    this.#timer = null;
    await this.#options.reserve.stop();
  }

  look(): Promise<void> {
    this.#looking ??= this.#look().finally(() => {
      this.#looking = null;
    });
    return this.#looking;
  }

  #restMs(): number {
    return this.#writtenBytes > 0 ? 0 : Math.min(REST_MS_MAX, this.freeBytes / FOREIGN_BYTES_PER_MS);
  }

  async #look(): Promise<void> {
    const { path, measure, reserve } = this.#options;
    const writtenBytes = this.#writtenBytes;
    let space = await measure(path);
    if (space !== null && space.freeBytes < this.#bounds.last && this.#space !== null && reserve.bytes > 0) {
      await reserve.spend();
      space = await measure(path);
    }
    this.#writtenBytes -= writtenBytes;
    if (space === null) return;
    this.#space = space;
    this.#bounds = diskBounds(space.totalBytes);
    this.#updateStatus(space.freeBytes);
    if (space.freeBytes < AMPLE_BYTES) this.#timer?.wake();
  }

  #updateStatus(freeBytes: number): void {
    const { path, logger } = this.#options;
    this.#isTight = freeBytes < this.#bounds.tight;
    if (!this.#full && freeBytes < this.#bounds.full) {
      this.#full = true;
      logger.error({ code: "disk_full", freeBytes, path }, "the disk is almost full: writes are refused");
    } else if (this.#full && freeBytes > this.#bounds.resume) {
      this.#full = false;
      logger.info({ freeBytes, path }, "the disk has free space again: writes are accepted");
    }
  }

  async #fillReserve(): Promise<void> {
    const { reserve } = this.#options;
    const { reserveBytes } = this.#bounds;
    if (this.#timer === null || this.#space === null || this.#full || reserve.bytes >= reserveBytes) return;
    const dueBytes =
      this.freeBytes > AMPLE_BYTES ? (this.#periods - AMPLE_PERIODS) * AMPLE_STEP_BYTES : reserveBytes;
    if (dueBytes <= reserve.bytes) return;
    // Grow the placeholder file that reserves disk space for emergencies. Leave enough free that the node
    // keeps accepting writes.
    await reserve.fill(Math.min(reserveBytes, dueBytes, reserve.bytes + this.bytesAbove("resume")));
    await this.look();
  }
}
