/**
 * Maintains file-ids.json, which shows at startup whether the Raft log was put back from a copy. node.json
 * cannot show that alone, because `rsync` skips it if it is unchanged. The log is a copy if one of these
 * holds:
 *
 * 1. A recorded file exists, and is another file (file-id.ts). The record lists itself and the log's files.
 * 2. The type of the file system has changed.
 * 3. The hard link to `end.mark` has become a separate file. That link is made only where there are no birth
 *    times, and is the only evidence where inode numbers are unreliable too.
 *
 * A missing or damaged record proves nothing, so a crash while it is written is harmless.
 */
import { randomInt } from "node:crypto";
import type { BigIntStats } from "node:fs";
import { type FileHandle, link, open, readdir, readFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import { crc32 } from "node:zlib";
import * as z from "zod";
import { END_MARK_NAME } from "../../../cluster/log/end-mark.ts";
import { segmentNumber } from "../../../cluster/log/segment-file.ts";
import { type FileSystemTraits, fileIdOf, isOtherFile } from "./file-id.ts";

const RECORD_NAME = "file-ids.json";
const LINK_NAME = "end.link";
/** The bounds of the number of free inodes that a record skips where nothing else identifies it. */
const SKIPPED_INODES_MIN = 8;
const SKIPPED_INODES_MAX = 40;

const recordShape = z.object({
  fileSystem: z.number(),
  /** The id of each file, by its path within the Raft group's directory. */
  files: z.record(z.string(), z.string()),
  isLinked: z.boolean(),
});

type FileIdRecord = z.infer<typeof recordShape>;

export class LogFileIds {
  readonly #groupDir: string;
  readonly #logName: string;
  readonly #traits: FileSystemTraits;

  /** The Raft log's files are in the folder `groupDir/logName`. */
  constructor(groupDir: string, logName: string, traits: FileSystemTraits) {
    this.#groupDir = groupDir;
    this.#logName = logName;
    this.#traits = traits;
  }

  /** Returns whether the files were replaced since they were recorded. */
  async showsCopy(): Promise<boolean> {
    const record = await this.#read();
    return record !== null && (await this.#differsFrom(record));
  }

  /** Deletes the record. */
  async discard(): Promise<void> {
    await rm(this.#path(RECORD_NAME), { force: true });
  }

  /**
   * Records the present files. The record is a new file each time, so that even a restore that overwrites
   * files in place shows, if its source has an earlier record.
   *
   * It never rejects, because a node must be able to run and to stop on a full disk.
   */
  async record(): Promise<void> {
    // Keep the evidence of a restore that was made while this node was running.
    if (!(await this.showsCopy())) await this.#write().catch(() => undefined);
  }

  async #differsFrom({ fileSystem, files, isLinked }: FileIdRecord): Promise<boolean> {
    const { type } = this.#traits;
    if (fileSystem !== 0 && type !== 0 && fileSystem !== type) return true;
    for (const [name, id] of Object.entries(files)) {
      const stats = await this.#stat(name);
      if (stats !== null && isOtherFile(id, fileIdOf(stats, this.#traits), this.#traits)) return true;
    }
    return isLinked && (await this.#linkCounts()).every((count) => count === 1n);
  }

  async #read(): Promise<FileIdRecord | null> {
    try {
      const { check, ...fields } = JSON.parse(await readFile(this.#path(RECORD_NAME), "utf8"));
      return check === crc32(JSON.stringify(fields)) ? recordShape.parse(fields) : null;
    } catch {
      return null;
    }
  }

  async #write(): Promise<void> {
    const file = await this.#create();
    try {
      const isLinked = !this.#traits.hasBirthTimes && (await this.#link());
      const files: Record<string, string> = {};
      for (const name of [RECORD_NAME, ...(await this.#logFiles())]) {
        const stats = await this.#stat(name);
        if (stats !== null) files[name] = fileIdOf(stats, this.#traits);
      }
      const record: FileIdRecord = { fileSystem: this.#traits.type, files, isLinked };
      await file.writeFile(`${JSON.stringify({ ...record, check: crc32(JSON.stringify(record)) })}\n`);
      await file.sync();
    } finally {
      await file.close();
    }
  }

  /**
   * Creates the record under its final name, because a rename changes the id on some file systems.
   *
   * ext4 gives each new file the lowest free inode, so a directory that is deleted and copied back often gets
   * its old numbers. Without birth times, the record therefore leaves a gap, which a copy does not reproduce.
   */
  async #create(): Promise<FileHandle> {
    const { hasBirthTimes, keepsInodes } = this.#traits;
    const gap = keepsInodes && !hasBirthTimes ? randomInt(SKIPPED_INODES_MIN, SKIPPED_INODES_MAX) : 0;
    // A deleted file keeps its inode for as long as it is open.
    const skipped: FileHandle[] = [];
    try {
      for (;;) {
        await this.discard();
        const file = await open(this.#path(RECORD_NAME), "wx", 0o600);
        if (skipped.length === gap) return file;
        skipped.push(file);
      }
    } finally {
      for (const file of skipped) await file.close();
    }
  }

  /** Returns the log's files whose names are never used for a second file. That excludes the spare ones. */
  async #logFiles(): Promise<string[]> {
    const names = await readdir(this.#path(this.#logName)).catch((): string[] => []);
    return names
      .filter((name) => name === END_MARK_NAME || segmentNumber(name) !== null)
      .map((name) => join(this.#logName, name));
  }

  /** Makes the hard link, and returns whether the file system reports it. */
  async #link(): Promise<boolean> {
    await rm(this.#path(LINK_NAME), { force: true });
    await link(this.#path(this.#endMark), this.#path(LINK_NAME)).catch(() => undefined);
    const [linkCount = 0n] = await this.#linkCounts();
    return linkCount > 1n;
  }

  /** Returns the number of names of the link, and that of `end.mark`. It is 0 for a missing file. */
  async #linkCounts(): Promise<bigint[]> {
    const both = [await this.#stat(LINK_NAME), await this.#stat(this.#endMark)];
    return both.map((stats) => stats?.nlink ?? 0n);
  }

  get #endMark(): string {
    return join(this.#logName, END_MARK_NAME);
  }

  #stat(name: string): Promise<BigIntStats | null> {
    return stat(this.#path(name), { bigint: true }).catch(() => null);
  }

  #path(name: string): string {
    return join(this.#groupDir, name);
  }
}
