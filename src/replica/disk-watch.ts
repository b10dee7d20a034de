/**
 * Refuses writes before the disk is full: a failed log append stops the node, while a refused publisher only has to
 * wait. Commands that free space are still accepted.
 */
import type { Command } from "../commands/command.js";
import { needsRoom } from "../commands/room.js";
import type { Cancel, Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import { type DiskSpace, diskSpace } from "../store/file-system.js";

/** Free bytes below which writes are refused: a prepared log segment, a checkpoint and a snapshot's state still fit. */
const FREE_BYTES_MIN = 192 * 1024 * 1024;
/** Free bytes above which writes are accepted again. */
const FREE_BYTES_ENOUGH = 256 * 1024 * 1024;
/** Free bytes below which every command is refused: the log may need one more segment for accepted entries. */
const FREE_BYTES_LAST = 64 * 1024 * 1024;
const PERIOD_MS = 500;

export class DiskWatch {
  readonly #path: string;
  readonly #logger: Logger;
  readonly #measure: (path: string) => Promise<DiskSpace | null>;
  #full = false;
  #isReserveSpent = false;
  #freeBytes = 0;
  #cancel: Cancel = () => undefined;

  constructor(path: string, logger: Logger, measure = diskSpace) {
    this.#path = path;
    this.#logger = logger;
    this.#measure = measure;
  }

  /** Whether commands that need space are refused. */
  get full(): boolean {
    return this.#full;
  }

  /** Free bytes while the disk counts as full, otherwise `null`. */
  get leftBytes(): number | null {
    return this.#full ? this.#freeBytes : null;
  }

  refuses(command: Command): boolean {
    return this.#full && (this.#isReserveSpent || needsRoom(command));
  }

  /** Looks once, then every half second. */
  async start(clock: Clock): Promise<void> {
    await this.#look();
    this.#cancel = clock.every(PERIOD_MS, () => void this.#look());
  }

  stop(): void {
    this.#cancel();
  }

  async #look(): Promise<void> {
    const space = await this.#measure(this.#path);
    if (space === null) return;
    const { freeBytes, totalBytes } = space;
    // On a small disk the bounds shrink with it.
    const min = Math.min(FREE_BYTES_MIN, totalBytes / 10);
    const enough = Math.min(FREE_BYTES_ENOUGH, totalBytes / 8);
    this.#freeBytes = freeBytes;
    this.#isReserveSpent = freeBytes < Math.min(FREE_BYTES_LAST, totalBytes / 40);
    if (!this.#full && freeBytes < min) {
      this.#full = true;
      this.#logger.error(
        { code: "disk_full", freeBytes, path: this.#path },
        "the disk is almost full: writes are refused",
      );
    } else if (this.#full && freeBytes > enough) {
      this.#full = false;
      this.#logger.info({ freeBytes, path: this.#path }, "there is room on the disk again: writes are taken");
    }
  }
}
