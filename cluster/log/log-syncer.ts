/**
 * Syncs a Raft log whose files are opened without O_DSYNC, and maintains the empty file `unsynced.mark`.
 *
 * That file is made durable before the first append whose sync is deferred, and is removed at a clean
 * shutdown. If it exists at startup, a power cut may have lost any of the unsynced pages, in any order, even
 * though their entries were applied. Recovery then accepts a hole after the last frame that `end.mark`
 * covers.
 */
import { join } from "node:path";
import { type Disk, type DiskFile, unlessMissing } from "../../common/disk.ts";

export const UNSYNCED_MARK_NAME = "unsynced.mark";

export class LogSyncer {
  /** The sequence number of the last frame that is known to be on disk. */
  synced = 0;
  /** Whether `unsynced.mark` exists, and if so, which run of the node created it. */
  mark: "none" | "own" | "inherited" = "none";
  readonly #disk: Disk;
  readonly #directory: string;
  #file: DiskFile | null = null;
  #written = 0;
  /**
   * The last queued sync. Syncs run one at a time, and all fail once one has failed: the kernel reports a
   * write error only once, so a later success would prove nothing.
   */
  #turn: Promise<void> = Promise.resolve();

  constructor(disk: Disk, directory: string) {
    this.#disk = disk;
    this.#directory = directory;
  }

  /** Notes a frame that the next `sync` must cover. Call `sync` before switching to another file. */
  wrote(file: DiskFile, sequence: number): void {
    this.#file = file;
    this.#written = sequence;
  }

  /** Resolves once all frames noted so far are on disk. Appends may continue in the meantime. */
  sync(withTimes = false): Promise<void> {
    const needed = this.#written;
    this.#turn = this.#turn.then(async () => {
      if (this.synced >= needed) return;
      const covered = this.#written;
      await this.#file?.sync(withTimes);
      this.synced = covered;
    });
    return this.#turn;
  }

  /**
   * Creates `unsynced.mark`. A failure, such as running out of file descriptors, is ignored, because appends
   * are then simply synced at once.
   */
  async tryMark(): Promise<void> {
    try {
      await (await this.#disk.open(this.#path, "replace")).close();
      await this.#disk.syncDirectory(this.#directory);
      this.mark = "own";
    } catch {
      // The next append whose sync may be deferred tries again.
    }
  }

  /** Syncs the log and removes `unsynced.mark`. No append may be in progress. */
  async unmark(): Promise<void> {
    await this.sync();
    await unlessMissing(this.#disk.unlink(this.#path));
    this.mark = "none";
    await this.#disk.syncDirectory(this.#directory);
  }

  get #path(): string {
    return join(this.#directory, UNSYNCED_MARK_NAME);
  }
}
