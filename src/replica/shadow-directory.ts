/**
 * A stand-in for a data directory, among the temporary files, on which `serve --check` lets a start do all that it does. The state
 * and the log are copies. The files of messages and snapshots may be many gigabytes, so they are links, and `disk` copies one before
 * it is written to. Only code that uses `disk` ever meets a link.
 *
 * A node may run in the original meanwhile. The shadow is then what a crash at one moment would have left: it is made again until no
 * checkpoint came and no file was added, replaced or removed while it was made.
 */
import fs from "node:fs";
import { tmpdir } from "node:os";
import { basename, dirname, join, relative, resolve, sep } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { END_MARK_NAME } from "../../cluster/log/end-mark.js";
import { isSpareName } from "../../cluster/log/segment-pool.js";
import type { Disk } from "../../common/disk.js";
import { asError, isDiskFull, systemCode } from "../../common/errors.js";
import { nodeDisk } from "../../common/node-disk.js";
import { FatalError } from "../base/errors.js";
import { openFilesMax } from "../base/runtime/open-files.js";
import { CURRENT } from "../store/messages/replacement.js";
import { GROUP, NAMES, unusable } from "./data-directory.js";

const { R_OK, W_OK, X_OK } = fs.constants;
const GROUP_DIR = join(NAMES.groups, String(GROUP));
const LOG_DIR = join(GROUP_DIR, NAMES.log);
const STATE_DIR = join(GROUP_DIR, "state");
const STATE_DATA = join(STATE_DIR, "data.mdb");
/** Read without `disk`, and so never linked. */
const COPIED: readonly string[] = [
  NAMES.identity,
  NAMES.recovering,
  join(GROUP_DIR, NAMES.restored),
  join(GROUP_DIR, NAMES.retention),
  join(STATE_DIR, "summed"),
  join(LOG_DIR, END_MARK_NAME),
  STATE_DATA,
];
/** Both meta pages of LMDB at their largest. A commit ends by writing one, and until then overwrites no page of the one before. */
const STATE_HEAD_BYTES = 128 * 1024;
const CHUNK_BYTES = 256 * 1024;
const PATIENCE_MS = 30_000;
const PAUSE_MS = 20;

/** By their path in the data directory, parents first. */
type Entries = ReadonlyMap<string, fs.BigIntStats>;

export class ShadowDirectory {
  readonly original: string;
  readonly root: string;
  /** Nothing is synced: that would hold up the log of a node on the same disk. */
  readonly disk: Disk = {
    ...nodeDisk,
    open: async (path, mode) => {
      if (mode.startsWith("update")) assertAccess(this.#originalOf(path), W_OK);
      if (mode !== "read" && isLink(path)) this.#ownCopy(path);
      const file = await nodeDisk.open(path, mode === "update-durable" ? "update" : mode);
      return Object.assign(file, { sync: async () => undefined });
    },
    // Some systems would link the original itself.
    link: async (from, to) =>
      isLink(from) ? fs.symlinkSync(fs.readlinkSync(from), to) : nodeDisk.link(from, to),
    syncDirectory: async () => undefined,
  };
  readonly #descriptors: number[] = [];
  readonly #descriptorsMax = process.platform === "linux" ? openFilesMax() / 2 : 0;

  /** Empty until `fill`. Throws `FatalError` `check_failed`. */
  constructor(dataDir: string) {
    this.original = resolve(dataDir);
    if (`${realPathOf(tmpdir())}${sep}`.startsWith(`${realPathOf(this.original)}${sep}`))
      throw noRoom(new Error("it lies in the data directory"));
    this.root = inTemporary(() => fs.mkdtempSync(join(tmpdir(), "jangada-check-")));
    process.on("exit", this.remove);
  }

  /** Throws `FatalError` `directory_unusable` where this account could not run a node, and `check_failed`. */
  async fill(): Promise<void> {
    const deadlineMs = performance.now() + PATIENCE_MS;
    while (!this.#tryFill()) {
      if (performance.now() > deadlineMs)
        throw new FatalError(
          "check_failed",
          `the node in ${this.original} changes its files faster than they can be read: check again under less load, or stop it first`,
        );
      await sleep(PAUSE_MS);
    }
  }

  /** The text with the paths of the original. */
  translated(text: string): string {
    return text.replaceAll(this.root, () => this.original);
  }

  /** The error of a start on the shadow as the original would have caused it, or `check_failed` if only the shadow lacks room. */
  explained(thrown: unknown): Error {
    const error = asError(thrown);
    for (let cause: unknown = error; cause instanceof Error; cause = cause.cause) {
      if (systemCode(cause) === "check_failed") return cause;
      if (systemCode(cause) === "disk_full" || isDiskFull(cause)) return noRoom(cause);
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

  /** It blocks, so that the moment is short. */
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
    // After its end mark, which must not be ahead of it. A node writes new entries over the files that it has dropped.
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
      throw unusable(this.original, error);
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
    // A start fails at a file that is in the place of one of its directories.
    else inTemporary(() => fs.writeFileSync(to, ""));
  }

  /** A name that outlasts the file's removal by a running node, where the system has one. */
  #pinned(path: string): string {
    if (this.#descriptors.length >= this.#descriptorsMax || !fs.existsSync("/proc/self/fd")) return path;
    try {
      this.#descriptors.push(fs.openSync(path, "r"));
      return `/proc/self/fd/${this.#descriptors.at(-1)}`;
    } catch {
      // The start meets the same error, and decides what it means.
      return path;
    }
  }

  #ownCopy(path: string): void {
    const target = fs.readlinkSync(path);
    fs.unlinkSync(path);
    this.#copy(target, path);
  }

  /** From the end to the beginning: a log that grows meanwhile must not show a frame without all those before it. */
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
            for (let done = 0; done < bytes.length; )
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

/** What a start reads. It only removes the spare files of the log and unfinished snapshots, of which a node keeps making new ones. */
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
    throw unusable(path, error);
  }
}

function realPathOf(path: string): string {
  return fs.existsSync(path) ? fs.realpathSync(path) : path;
}

/** A missing file is fine. Without `root`, the system's error is thrown as it is. */
function assertAccess(path: string, mode: number, root?: string): void {
  try {
    fs.accessSync(path, mode);
  } catch (error) {
    if (systemCode(error) !== "ENOENT") throw root === undefined ? error : unusable(root, error);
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
    throw noRoom(error);
  }
}

function noRoom(cause: unknown): FatalError {
  return new FatalError(
    "check_failed",
    `the check cannot copy the state and the log to ${tmpdir()} (${asError(cause).message}): set TMPDIR to another folder with room for them`,
    { cause },
  );
}
