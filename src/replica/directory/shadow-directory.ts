/**
 * A temporary copy of a data directory, on which `serve --check` runs the real startup code. The state and
 * the log are copied. Message and snapshot files can be many gigabytes, so they are symbolic links, and
 * `disk` copies such a file before writing to it. Only code that uses `disk` ever opens a linked file.
 *
 * A node may be running in the original directory. The copy then equals what a crash at one instant would
 * have left: copying is repeated until no checkpoint was written and no file was added, replaced or removed
 * during it.
 */
import fs from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, relative, resolve, sep } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { END_MARK_NAME } from "../../../cluster/log/end-mark.ts";
import { isSpareName } from "../../../cluster/log/segment-pool.ts";
import type { Disk } from "../../../common/disk.ts";
import { asError, isDiskFull, systemCode } from "../../../common/errors.ts";
import { nodeDisk } from "../../../common/node-disk.ts";
import { FatalError } from "../../base/errors.ts";
import { openFilesMax } from "../../base/runtime/open-files.ts";
import { CURRENT } from "../../store/messages/recovery/replacement.ts";
import { GROUP, NAMES, unusableDirectoryError } from "./data-directory.ts";

const { R_OK, W_OK, X_OK } = fs.constants;
const GROUP_DIR = join(NAMES.groups, String(GROUP));
const LOG_DIR = join(GROUP_DIR, NAMES.log);
const STATE_DIR = join(GROUP_DIR, "state");
const STATE_DATA = join(STATE_DIR, "data.mdb");
/**
 * `serve --check` tries out startup on a temporary copy of the data directory, in which large files are only
 * symbolic links. The files listed here must be real copies. Otherwise the check could write to the
 * originals, or a running node could change them during the check.
 */
const COPIED: readonly string[] = [
  NAMES.identity,
  NAMES.recovering,
  join(GROUP_DIR, NAMES.restored),
  join(GROUP_DIR, NAMES.retention),
  join(GROUP_DIR, NAMES.sizes),
  join(STATE_DIR, "summed"),
  join(LOG_DIR, END_MARK_NAME),
  STATE_DATA,
];
/**
 * How many bytes at the start of the LMDB file are compared before and after copying it. They contain LMDB's
 * two meta pages, one of which changes on every commit. If neither changed, the copy is consistent, because
 * LMDB does not overwrite the pages of its latest commit.
 */
const STATE_HEAD_BYTES = 128 * 1024;
const CHUNK_BYTES = 256 * 1024;
const COPY_TIMEOUT_MS = 30_000;
const PAUSE_MS = 20;

/** File metadata keyed by path within the data directory. Directories come before their contents. */
type Entries = ReadonlyMap<string, fs.BigIntStats>;

export class ShadowDirectory {
  readonly original: string;
  readonly root: string;
  /**
   * File access for the temporary copy of the data directory. Before a file is written, its symbolic link is
   * replaced with a real copy, so the original stays unchanged. Nothing is synced, because that would slow
   * the Raft log writes of a node running on the same disk.
   */
  readonly disk: Disk = {
    ...nodeDisk,
    open: async (path, mode) => {
      if (mode.startsWith("update")) assertAccess(this.#originalOf(path), W_OK);
      if (mode !== "read" && isLink(path)) this.#ownCopy(path);
      const file = await nodeDisk.open(path, mode === "update-durable" ? "update" : mode);
      return Object.assign(file, { sync: async () => undefined });
    },
    // If `from` is a symbolic link into the real data directory, create another symbolic link. On some
    // systems, a hard link would point at the real file, and later writes would modify it.
    link: async (from, to) =>
      isLink(from) ? fs.symlinkSync(fs.readlinkSync(from), to) : nodeDisk.link(from, to),
    syncDirectory: async () => undefined,
  };
  readonly #descriptors: number[] = [];
  readonly #descriptorsMax = process.platform === "linux" ? openFilesMax() / 2 : 0;

  /** Creates an empty temporary directory, which `fill` populates. Throws `FatalError` `check_failed`. */
  constructor(dataDir: string) {
    this.original = resolve(dataDir);
    if (`${realPathOf(tmpdir())}${sep}`.startsWith(`${realPathOf(this.original)}${sep}`))
      throw cannotCopyError(new Error("it lies in the data directory"));
    this.root = inTemporary(() => fs.mkdtempSync(join(tmpdir(), "jangada-check-")));
    process.on("exit", this.remove);
  }

  /**
   * Copies the data directory, and retries until the copy is consistent. Throws `FatalError`
   * `directory_unusable` if this user account could not run a node there, or `check_failed` if the copy
   * cannot be made.
   */
  async fill(): Promise<void> {
    const deadlineMs = performance.now() + COPY_TIMEOUT_MS;
    while (!this.#tryFill()) {
      if (performance.now() > deadlineMs)
        throw new FatalError(
          "check_failed",
          `the node in ${this.original} changes its files faster than they can be read: check again under less load, or stop it first`,
        );
      await sleep(PAUSE_MS);
    }
  }

  /** Returns `text` with the paths of the temporary copy replaced by those of the real data directory. */
  translated(text: string): string {
    return text.replaceAll(this.root, () => this.original);
  }

  /**
   * Rewrites a startup error so that it refers to the real data directory. Returns `check_failed` instead if
   * the temporary copy ran out of disk space.
   */
  explained(thrown: unknown): Error {
    const error = asError(thrown);
    for (let cause: unknown = error; cause instanceof Error; cause = cause.cause) {
      if (systemCode(cause) === "check_failed") return cause;
      if (systemCode(cause) === "disk_full" || isDiskFull(cause)) return cannotCopyError(cause);
    }
    error.message = this.translated(error.message);
    return error;
  }

  readonly remove = (): void => {
    process.off("exit", this.remove);
    this.#clear();
    fs.rmSync(this.root, { recursive: true, force: true });
  };

  #clear(): void {
    for (const name of fs.existsSync(this.root) ? fs.readdirSync(this.root) : [])
      fs.rmSync(join(this.root, name), { recursive: true, force: true });
    for (const descriptor of this.#descriptors.splice(0)) fs.closeSync(descriptor);
  }

  /**
   * Makes one attempt to copy the directory, and returns false if the original changed meanwhile. It is
   * synchronous, to keep that window short.
   */
  #tryFill(): boolean {
    this.#clear();
    const entries = this.#entries();
    const before = this.#fingerprint(entries);
    const hasChanged = (): boolean => this.#fingerprint(this.#entries()) !== before;
    try {
      for (const [path, stats] of entries) this.#add(path, stats);
    } catch (error) {
      if (hasChanged()) return false;
      throw error;
    }
    if (hasChanged()) return false;
    // Replace the symbolic links to Raft log files with real copies, because a running node reuses old log
    // files for new entries. Do this after copying the file that records where the log ends. In the opposite
    // order, that file could refer to new entries that the copied log lacks.
    for (const path of entries.keys())
      if (dirname(path) === LOG_DIR && isLink(join(this.root, path))) this.#ownCopy(join(this.root, path));
    return true;
  }

  #entries(): Entries {
    const entries = new Map<string, fs.BigIntStats>();
    const visit = (directory: string): void => {
      for (const name of this.#namesIn(directory)) {
        const path = join(directory, name);
        const stats = isWanted(path) && statOf(join(this.original, path));
        if (!stats) continue;
        entries.set(path, stats);
        if (stats.isDirectory()) visit(path);
      }
    };
    let existing = this.original;
    while (statOf(existing) === undefined) existing = dirname(existing);
    if (existing === this.original) visit("");
    else assertAccess(existing, W_OK | X_OK, this.original);
    return entries;
  }

  #namesIn(directory: string): string[] {
    const path = join(this.original, directory);
    try {
      const names = fs.readdirSync(path);
      fs.accessSync(path, W_OK | X_OK);
      return names.sort();
    } catch (error) {
      if (systemCode(error) === "ENOENT") return [];
      throw unusableDirectoryError(this.original, error);
    }
  }

  #fingerprint(entries: Entries): string {
    const head = Buffer.alloc(STATE_HEAD_BYTES);
    if (entries.get(STATE_DATA)?.isFile()) {
      const path = join(this.original, STATE_DATA);
      for (const file of [path, join(dirname(path), "lock.mdb")])
        assertAccess(file, R_OK | W_OK, this.original);
      using(fs.openSync(path, "r"), (file) => fs.readSync(file, head, 0, head.length, 0));
    }
    return [...Array.from(entries, ([path, { ino }]) => `${path} ${ino}`), head.toString("latin1")].join(
      "\n",
    );
  }

  #add(path: string, stats: fs.BigIntStats): void {
    const from = join(this.original, path);
    const to = join(this.root, path);
    if (stats.isDirectory()) inTemporary(() => fs.mkdirSync(to));
    else if (stats.isFile() && COPIED.includes(path)) this.#copy(from, to);
    else if (stats.isFile() && isLinked(path)) inTemporary(() => fs.symlinkSync(this.#pinned(from), to));
    // Represent any other file by an empty one in the temporary copy of the data directory. Startup does not
    // read its contents, but its presence can matter. For example, a file where a directory belongs makes
    // startup fail, and `serve --check` must detect that.
    else inTemporary(() => fs.writeFileSync(to, ""));
  }

  /**
   * Opens the file at `path`, and returns a /proc/self/fd path for it. `serve --check` can then still read
   * the file if a node running in the same data directory deletes it. Returns `path` itself where that is not
   * possible.
   */
  #pinned(path: string): string {
    if (this.#descriptors.length >= this.#descriptorsMax || !fs.existsSync("/proc/self/fd")) return path;
    try {
      this.#descriptors.push(fs.openSync(path, "r"));
      return `/proc/self/fd/${this.#descriptors.at(-1)}`;
    } catch {
      // The file could not be opened. Ignore that here: the startup code will hit the same error and handle
      // it.
      return path;
    }
  }

  #ownCopy(path: string): void {
    const target = fs.readlinkSync(path);
    fs.unlinkSync(path);
    this.#copy(target, path);
  }

  /**
   * Copies a file backwards, from its end to its beginning. A running node may be appending to it. Copying
   * forwards could pass a region just before it is written and still pick up later records, leaving a hole in
   * the copy.
   */
  #copy(from: string, to: string): void {
    assertAccess(from, R_OK, this.original);
    const chunk = Buffer.alloc(CHUNK_BYTES);
    const zeros = Buffer.alloc(CHUNK_BYTES);
    using(fs.openSync(from, "r"), (source) =>
      using(
        inTemporary(() => fs.openSync(to, "wx", 0o600)),
        (copy) => {
          const { size } = fs.fstatSync(source);
          inTemporary(() => fs.ftruncateSync(copy, size));
          for (let at = size - (size % CHUNK_BYTES); at >= 0; at -= CHUNK_BYTES) {
            const bytes = chunk.subarray(0, fs.readSync(source, chunk, 0, CHUNK_BYTES, at));
            if (bytes.equals(zeros)) continue;
            for (let done = 0; done < bytes.length;)
              done += inTemporary(() => fs.writeSync(copy, bytes, done, bytes.length - done, at + done));
          }
        },
      ),
    );
  }

  #originalOf(path: string): string {
    return join(this.original, relative(this.root, path));
  }
}

function isLinked(path: string): boolean {
  const [part = "", ...below] = relative(GROUP_DIR, path).split(sep);
  return below.length > 0 && (part === NAMES.log || part === NAMES.snapshots || part.startsWith(CURRENT));
}

/**
 * Returns whether startup reads this path, so that it has to be copied. Spare log files and unfinished
 * snapshots are excluded: startup only deletes them, and a running node keeps creating new ones.
 */
function isWanted(path: string): boolean {
  if ([NAMES.groups, NAMES.restoring, GROUP_DIR, ...COPIED].includes(path)) return true;
  if (isSpareName(basename(path)) || /^tmp-\d+$/.test(basename(path))) return false;
  return path === STATE_DIR || isLinked(path) || isLinked(join(path, "file"));
}

function isLink(path: string): boolean {
  return fs.lstatSync(path, { throwIfNoEntry: false })?.isSymbolicLink() === true;
}

function statOf(path: string): fs.BigIntStats | undefined {
  try {
    return fs.statSync(path, { bigint: true });
  } catch (error) {
    if (systemCode(error) === "ENOENT") return undefined;
    throw unusableDirectoryError(path, error);
  }
}

function realPathOf(path: string): string {
  return fs.existsSync(path) ? fs.realpathSync(path) : path;
}

/**
 * Throws if `path` exists but this process lacks the access permissions in `mode`. The error names the data
 * directory `root` as unusable. Without `root`, the system's error is thrown unchanged.
 */
function assertAccess(path: string, mode: number, root?: string): void {
  try {
    fs.accessSync(path, mode);
  } catch (error) {
    if (systemCode(error) !== "ENOENT")
      throw root === undefined ? error : unusableDirectoryError(root, error);
  }
}

function using(descriptor: number, work: (descriptor: number) => unknown): void {
  try {
    work(descriptor);
  } finally {
    fs.closeSync(descriptor);
  }
}

function inTemporary<Result>(write: () => Result): Result {
  try {
    return write();
  } catch (error) {
    throw cannotCopyError(error);
  }
}

function cannotCopyError(cause: unknown): FatalError {
  return new FatalError(
    "check_failed",
    `the check cannot copy the state and the log to ${tmpdir()} (${asError(cause).message}): set TMPDIR to another folder with enough free space`,
    { cause },
  );
}
