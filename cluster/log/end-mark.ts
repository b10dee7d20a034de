/**
 * Maintains `end.mark`, a small file that records how far the Raft log is known to be completely written. The
 * log is a sequence of numbered records, called frames. At startup, a damaged last frame looks like a write
 * interrupted by a crash. Without this file, it would be discarded even if its entries had been acknowledged.
 *
 * The file is updated when the log is idle, at least once a second under load, and at a clean shutdown.
 * Appends do not wait for that, so the newest frames are briefly unprotected.
 *
 * The file has two slots, 4 KiB apart. They are written alternately, so that a torn write leaves the other
 * intact. Slot layout, little-endian:
 *
 *     u32 magic, u32 version, f64 sequence of the last complete frame, u32 CRC-32 of the first 16 bytes
 */
import { join } from "node:path";
import { crc32 } from "node:zlib";
import { type Disk, type DiskFile, readFully, writeFully } from "../../common/disk.ts";
import { ClusterError } from "../base/errors.ts";

export const END_MARK_NAME = "end.mark";

/**
 * The format version of `end.mark`, the file that records how far the Raft log is completely written. This
 * release writes this version, and rejects newer ones.
 */
const END_MARK_VERSION = 1;

/**
 * The magic number of the records in `end.mark`, the file that says how far the Raft log is completely
 * written.
 */
const MAGIC_NUMBER = Buffer.from("JNGE", "latin1").readUInt32LE(0);
const SLOT_BYTES = 20;
const CHECKED_BYTES = 16;
const SLOT_STEP = 4096;
const FILE_BYTES = 2 * SLOT_STEP;
/**
 * How long the Raft log must be idle before `end.mark` is updated. If the log is never idle, the file is
 * updated after `WAITS_MAX` such periods.
 */
const IDLE_MS = 100;
const WAITS_MAX = 10;

/**
 * Encodes the content of `end.mark`, the file that says how far the Raft log is completely written.
 * `sequence` is the sequence number of the log's last complete on-disk record.
 */
export function encodeEndMark(sequence: number, version: number = END_MARK_VERSION): Buffer {
  const slot = Buffer.alloc(SLOT_BYTES);
  slot.writeUInt32LE(MAGIC_NUMBER, 0);
  slot.writeUInt32LE(version, 4);
  slot.writeDoubleLE(sequence, 8);
  slot.writeUInt32LE(crc32(slot.subarray(0, CHECKED_BYTES)), CHECKED_BYTES);
  return slot;
}

/**
 * Decodes one slot of `end.mark`, the file that says how far the Raft log is completely written. Returns the
 * sequence number of the log's last complete record, or 0 if the slot is empty or corrupt. Throws
 * `log_version` if its format is too new.
 */
export function decodeEndMark(slot: Buffer, path: string): number {
  if (slot.byteLength < SLOT_BYTES || slot.readUInt32LE(0) !== MAGIC_NUMBER) return 0;
  if (crc32(slot.subarray(0, CHECKED_BYTES)) !== slot.readUInt32LE(CHECKED_BYTES)) return 0;
  const version = slot.readUInt32LE(4);
  if (version > END_MARK_VERSION) {
    throw new ClusterError(
      "log_version",
      `${path}: format ${version} is newer than this program (${END_MARK_VERSION}): run the version that wrote it`,
    );
  }
  const sequence = slot.readDoubleLE(8);
  return Number.isSafeInteger(sequence) && sequence > 0 ? sequence : 0;
}

async function readSlots(file: DiskFile, path: string): Promise<readonly [number, number]> {
  const bytes = Buffer.alloc(FILE_BYTES);
  const got = bytes.subarray(0, await readFully(file, bytes, 0));
  const slotAt = (at: number): number => decodeEndMark(got.subarray(at, at + SLOT_BYTES), path);
  return [slotAt(0), slotAt(SLOT_STEP)];
}

/**
 * Returns the sequence number of the last Raft log record that is known to be completely written, or 0 if
 * there is none. It reads that number from the `end.mark` file in `directory`, without modifying the file.
 */
export async function readEndMark(disk: Disk, directory: string): Promise<number> {
  const path = join(directory, END_MARK_NAME);
  await using file = await disk.open(path, "read");
  return Math.max(...(await readSlots(file, path)));
}

export class EndMark {
  readonly #disk: Disk;
  readonly #file: DiskFile;
  #sequence: number;
  /** The sequence number that `writeSoon` was last given. */
  #wanted = 0;
  #isWaiting = false;
  #isStopped = false;
  /**
   * Which of the two slots in the `end.mark` file to write next. Writes alternate between them, so that a
   * crash during a write leaves the previous value intact in the other slot.
   */
  #slot: 0 | 1;
  #turn: Promise<void> = Promise.resolve();

  private constructor(disk: Disk, file: DiskFile, slots: readonly [number, number]) {
    this.#disk = disk;
    this.#file = file;
    this.#sequence = Math.max(...slots);
    this.#slot = slots[0] === this.#sequence ? 1 : 0;
  }

  /**
   * Opens `end.mark`, the file that records how far the Raft log is completely written. Creates the file
   * first if `exists` is false.
   */
  static async open(disk: Disk, directory: string, exists: boolean): Promise<EndMark> {
    const path = join(directory, END_MARK_NAME);
    if (!exists) {
      const created = await disk.open(path, "create");
      try {
        await writeFully(created, [Buffer.alloc(FILE_BYTES)], 0);
        await created.sync();
      } finally {
        await created.close();
      }
      await disk.syncDirectory(directory);
    }
    const file = await disk.open(path, "update-durable");
    try {
      return new EndMark(disk, file, await readSlots(file, path));
    } catch (error) {
      await file.close();
      throw error;
    }
  }

  /**
   * Saves in the `end.mark` file that the Raft log is completely written up to and including its record
   * number `sequence`. Resolves once that update is on disk.
   */
  write(sequence: number): Promise<void> {
    const done = this.#turn.then(async () => {
      if (sequence <= this.#sequence) return;
      await writeFully(this.#file, [encodeEndMark(sequence)], this.#slot * SLOT_STEP);
      this.#sequence = sequence;
      this.#slot = this.#slot === 0 ? 1 : 0;
    });
    this.#turn = done.catch(() => undefined);
    return done;
  }

  /**
   * Calls `write` in the background once the log is idle. A failure is ignored, because the number saved
   * earlier is still a valid lower bound.
   */
  writeSoon(sequence: number): void {
    this.#wanted = sequence;
    if (!this.#isWaiting) this.#writeWhenIdle().catch(() => undefined);
  }

  async #writeWhenIdle(): Promise<void> {
    this.#isWaiting = true;
    try {
      while (this.#sequence < this.#wanted) {
        let seen = 0;
        for (let waits = 0; waits < WAITS_MAX && seen !== this.#wanted; waits += 1) {
          seen = this.#wanted;
          await this.#disk.idle(IDLE_MS);
          if (this.#isStopped) return;
        }
        await this.write(this.#wanted);
      }
    } finally {
      this.#isWaiting = false;
    }
  }

  /** Stops the background updates, so that nothing more is written to a disk that has failed. */
  stop(): void {
    this.#isStopped = true;
  }

  async close(): Promise<void> {
    this.stop();
    await this.#turn;
    await this.#file.close();
  }
}
