/**
 * The small state in LMDB: one environment in `state/`, binary keys and values.
 *
 * The store relies on these properties of lmdb-js 3.5:
 * - `overlappingSync: false`. Then a commit is LMDB's own: the data pages are written and fdatasynced, then the meta page is written
 *   synchronously, all on a thread of the pool; the promise of the batch resolves after that, so a resolved commit is on disk. Two
 *   meta pages take turns, so a power loss at any point leaves the state of this commit or of the one before. (The default, overlapping
 *   sync, resolves a commit before it is flushed and defers reuse of pages instead; nothing here would gain from it, as there
 *   is one commit at a time.)
 * - `batch` gathers its puts and removes in memory and hands them to the write thread as one transaction, all or nothing. It must
 *   not throw halfway (the changes gathered so far would be written), so keys are checked before. The write thread reads values
 *   until the commit ends, so it gets copies.
 * - The map starts small and LMDB grows it and the file by itself, also under read transactions that are held.
 * - `keyEncoding: "binary"`: keys are our UTF-8 bytes, ordered by byte, NUL and all (the default encoding is another order). With
 *   `encoding: "binary"` a value that is read is a copy outside the map.
 * - `eventTurnBatching: false`: there is nothing to gather but a batch, and with it a failed commit would also reject a promise that
 *   has no handler.
 * - A failed commit rejects with an error whose `commitError` is a second promise that rejects too.
 *
 * LMDB has no checksums. Every value has one behind it, and all entries have a sum (state-sum.ts) in the same transaction.
 *
 * Two processes must not share the directory; the node's data directory is locked before this is opened.
 */
import { access, mkdir, open as openFile } from "node:fs/promises";
import { setImmediate as nextTurn } from "node:timers/promises";
import { crc32 } from "node:zlib";
import { open, type RangeOptions, type RootDatabase, type Transaction } from "lmdb";
import { asError } from "../../common/errors.js";
import { nodeDisk } from "../../common/node-disk.js";
import { assertInvariant, FatalError, JangadaError } from "../errors.js";
import { isFull } from "./file-system.js";
import { checkLmdbFile } from "./lmdb-file.js";
import { corrupt } from "./segment-format.js";
import {
  checkChanges,
  firstChunk,
  type StateChange,
  type StateStore,
  type StateView,
} from "./state-store.js";
import { StateSum } from "./state-sum.js";

interface Entry {
  readonly key: string;
  readonly value: Uint8Array;
}

/** An entry with the checksum that is stored with it. */
interface Checked extends Entry {
  readonly crc: number;
}

type Environment = RootDatabase<Uint8Array, Uint8Array>;

/** The lowest key: lmdb-js would otherwise leave out keys that begin with control characters. */
const FIRST_KEY = Buffer.from([0]);
/** The key of the `StateSum`. It is invalid UTF-8, so it sorts after every key of the state and equals none. */
const SUM_KEY = Buffer.from([0xff, 0xff]);
/** A marker file: the store must have a sum. Stores of earlier releases have neither. */
const SUMMED = "summed";
const CRC_BYTES = 4;

/** A read transaction with several users; ends with the last. */
class SharedView {
  readonly transaction: Transaction;
  #users = 1;

  constructor(transaction: Transaction) {
    this.transaction = transaction;
  }

  use(): this {
    this.#users += 1;
    return this;
  }

  release(): void {
    this.#users -= 1;
    if (this.#users === 0) this.transaction.done();
  }
}

export class LmdbStateStore implements StateStore {
  readonly #path: string;
  #environment: Environment | null = null;
  /** While a commit is under way: the state before it, as LMDB shows the new one a little before the promise says so. */
  #settled: SharedView | null = null;
  #busy = false;
  /** The sum as of the last commit; `null` in a store of an earlier release. */
  #sum: StateSum | null = null;
  #isMarked = false;

  /** `dir` must exist; the store keeps to `state/` in it. */
  constructor(options: { readonly dir: string }) {
    this.#path = `${options.dir}/state`;
  }

  async open(): Promise<void> {
    assertInvariant(this.#environment === null, "the state store is opened once");
    try {
      await mkdir(this.#path, { recursive: true, mode: 0o700 });
      await checkLmdbFile(`${this.#path}/data.mdb`);
      this.#environment = open<Uint8Array, Uint8Array>({
        path: this.#path,
        noSubdir: false,
        overlappingSync: false,
        eventTurnBatching: false,
        encoding: "binary",
        keyEncoding: "binary",
        cache: false,
        ...FILE_MODE,
      });
      this.#isMarked = await isThere(`${this.#path}/${SUMMED}`);
      this.#sum = this.#keptSum(this.#environment, {});
    } catch (error) {
      throw await failure(error, `cannot open`, this.#path);
    }
  }

  load(): Iterable<Entry> {
    return this.#summed(this.#env, this.#sum);
  }

  async commit(changes: readonly StateChange[]): Promise<void> {
    checkChanges(changes);
    const environment = this.#env;
    await this.#transaction((settled) => {
      const sum = this.#sum?.copy() ?? this.#counted(environment, settled);
      const crcs = checksums(environment, changes, sum, settled);
      return [sum, environment.batch(() => putAll(environment, changes, crcs, sum))];
    });
  }

  view(): StateView {
    const environment = this.#env;
    const view = this.#settled?.use() ?? latest(environment);
    let isHeld = true;
    return {
      entries: () => this.#chunks(environment, view.transaction),
      release() {
        if (isHeld) view.release();
        isHeld = false;
      },
    };
  }

  async replace(chunks: AsyncIterable<readonly Entry[]>): Promise<void> {
    const environment = this.#env;
    const all: Entry[] = [];
    for await (const chunk of chunks) {
      checkChanges(chunk);
      for (const entry of chunk) all.push(entry);
    }
    await this.#transaction(() => {
      const sum = new StateSum();
      const crcs = checksums(environment, all, sum, null);
      const batch = environment.batch(() => {
        void environment.clearAsync();
        putAll(environment, all, crcs, sum);
      });
      return [sum, batch];
    });
  }

  async close(): Promise<void> {
    const environment = this.#environment;
    this.#environment = null;
    await environment?.close();
  }

  /** Every chunk is a range of its own: no cursor is left open when the reader stops, or the store is closed, in between. */
  async *#chunks(environment: Environment, transaction: Transaction): AsyncIterable<readonly Entry[]> {
    const sum = new StateSum();
    let range: RangeOptions | null = { start: FIRST_KEY, transaction };
    while (range !== null) {
      if (this.#environment !== environment) throw new JangadaError("shutting_down");
      const chunk: readonly Checked[] = firstChunk(this.#entries(environment, range));
      const last = chunk.at(-1);
      for (const { crc } of chunk) sum.add(crc);
      if (last === undefined) this.#compare(sum, this.#keptSum(environment, { transaction }));
      range = last === undefined ? null : { start: Buffer.from(last.key), exclusiveStart: true, transaction };
      if (chunk.length > 0) yield chunk;
      await nextTurn();
    }
  }

  *#entries(environment: Environment, range: RangeOptions): Iterable<Checked> {
    let last: Uint8Array = new Uint8Array(0);
    try {
      for (const { key, value } of environment.getRange({ ...range, end: SUM_KEY })) {
        // Swapped pages leave the sum intact but break lookups by key.
        if (Buffer.compare(key, last) <= 0) throw corrupt(this.#path, "entries are out of order");
        last = key;
        const content = value.subarray(0, Math.max(0, value.length - CRC_BYTES));
        const crc = crc32(content, crc32(key));
        if (crc !== storedCrc(value)) {
          const name = JSON.stringify(Buffer.from(key).toString());
          throw corrupt(this.#path, `the value of ${name} does not check`);
        }
        yield { key: Buffer.from(key).toString("utf8"), value: content, crc };
      }
    } catch (error) {
      if (error instanceof FatalError || error instanceof JangadaError) throw error;
      throw corrupt(this.#path, `it cannot be read: ${asError(error).message}`);
    }
  }

  /** Yields all entries, then compares their sum to detect missing or stale ones. */
  *#summed(environment: Environment, expected: StateSum | null): Iterable<Entry> {
    const sum = new StateSum();
    for (const entry of this.#entries(environment, { start: FIRST_KEY })) {
      sum.add(entry.crc);
      yield entry;
    }
    this.#compare(sum, expected);
  }

  /** For the first commit on a store that has no sum. */
  #counted(environment: Environment, transaction: Transaction): StateSum {
    const sum = new StateSum();
    for (const { crc } of this.#entries(environment, { start: FIRST_KEY, transaction })) sum.add(crc);
    return sum;
  }

  #keptSum(environment: Environment, options: { readonly transaction?: Transaction }): StateSum | null {
    const bytes = environment.get(SUM_KEY, options);
    return bytes === undefined ? null : StateSum.decode(bytes);
  }

  #compare(found: StateSum, kept: StateSum | null): void {
    if (kept === null && !this.#isMarked) return;
    if (kept === null || !kept.equals(found)) {
      throw corrupt(this.#path, "entries are missing, or old ones are in their place");
    }
  }

  /** From now on a store without its sum is a damaged one. */
  async #mark(): Promise<void> {
    const file = await openFile(`${this.#path}/${SUMMED}`, "w", 0o600);
    await file.close();
    await nodeDisk.syncDirectory(this.#path);
    this.#isMarked = true;
  }

  get #env(): Environment {
    if (this.#environment === null) throw new FatalError("invariant", "the state store is not open");
    return this.#environment;
  }

  /** `write` gives the sum after its batch. */
  async #transaction(write: (settled: Transaction) => readonly [StateSum, Promise<boolean>]): Promise<void> {
    assertInvariant(!this.#busy, "one transaction of the state store at a time");
    this.#busy = true;
    const settled = latest(this.#env);
    this.#settled = settled;
    try {
      const [sum, written] = write(settled.transaction);
      await written;
      if (process.platform === "darwin") await flush(this.#env);
      this.#sum = sum;
      if (!this.#isMarked) await this.#mark();
    } catch (error) {
      throw await failure(await reasonOf(error), "cannot write", this.#path);
    } finally {
      this.#busy = false;
      this.#settled = null;
      settled.release();
    }
  }
}

/** Permissions of the data file; lmdb-js knows the option, its types do not. */
const FILE_MODE: { readonly permissionsMode: number } = { permissionsMode: 0o600 };

/**
 * Returns each change's checksum (`null` for a removal) and updates `sum`. `settled` has the previous values, or is `null` when all
 * are replaced. Reading may throw, so this runs before the batch begins.
 */
function checksums(
  environment: Environment,
  changes: readonly StateChange[],
  sum: StateSum,
  settled: Transaction | null,
): readonly (number | null)[] {
  const changed = new Map<string, number | null>();
  return changes.map(({ key, value }) => {
    const keyBytes = Buffer.from(key);
    const before = changed.has(key) ? changed.get(key) : crcBefore(environment, keyBytes, settled);
    if (before !== undefined && before !== null) sum.remove(before);
    const crc = value === null ? null : crc32(value, crc32(keyBytes));
    if (crc !== null) sum.add(crc);
    changed.set(key, crc);
    return crc;
  });
}

/**
 * Hands changes and their sum over to the batch. A value is stored with a CRC of key and value behind it, as LMDB has no checksums; all of a
 * transaction's values are in one buffer, as lmdb-js looks up the address of each that it meets.
 */
function putAll(
  environment: Environment,
  changes: readonly StateChange[],
  crcs: readonly (number | null)[],
  sum: StateSum,
): void {
  const bytes = Buffer.allocUnsafeSlow(
    changes.reduce((total, { value }) => total + (value === null ? 0 : value.length + CRC_BYTES), 0),
  );
  let at = 0;
  for (const [place, { key, value }] of changes.entries()) {
    const keyBytes = Buffer.from(key);
    // The batch's own promise stands for those of its parts.
    if (value === null) {
      void environment.remove(keyBytes);
      continue;
    }
    bytes.set(value, at);
    const end = at + value.length;
    bytes.writeUInt32LE(crcs[place] ?? 0, end);
    void environment.put(keyBytes, bytes.subarray(at, end + CRC_BYTES));
    at = end + CRC_BYTES;
  }
  void environment.put(SUM_KEY, sum.encode());
}

/** The checksum stored with the value that a key had. */
function crcBefore(environment: Environment, key: Buffer, settled: Transaction | null): number | null {
  if (settled === null) return null;
  const value = environment.get(key, { transaction: settled });
  return value === undefined ? null : storedCrc(value);
}

/** The checksum at the end of a stored value; `null` when the value is too short. */
function storedCrc(value: Uint8Array): number | null {
  const at = value.length - CRC_BYTES;
  return at < 0 ? null : new DataView(value.buffer, value.byteOffset, value.byteLength).getUint32(at, true);
}

async function isThere(path: string): Promise<boolean> {
  return access(path).then(
    () => true,
    () => false,
  );
}

/** LMDB writes its meta page with O_DSYNC, which on macOS ends in the drive's cache; its `sync` (not in the types) is F_FULLFSYNC there. */
function flush(environment: Environment): Promise<void> {
  const syncing = environment as Environment & { sync(done: (error?: Error) => void): void };
  return new Promise((resolve, reject) => syncing.sync((error) => (error ? reject(error) : resolve())));
}

function latest(environment: Environment): SharedView {
  environment.resetReadTxn();
  return new SharedView(environment.useReadTransaction());
}

/** The cause of a failed commit: lmdb-js hides it in a promise of its own. */
async function reasonOf(error: unknown): Promise<unknown> {
  if (!(error instanceof Error) || !("commitError" in error)) return error;
  try {
    await error.commitError;
    return error;
  } catch (cause) {
    return cause;
  }
}

/** LMDB gives EIO when a write comes out short, which it does on a full disk: the free space tells which it was. */
async function failure(error: unknown, what: string, path: string): Promise<FatalError> {
  if (error instanceof FatalError) return error;
  const cause = asError(error);
  const text = `${what} ${path}: ${cause.message}`;
  if (await isFull(path)) {
    return new FatalError("disk_full", `${text}; the disk is full: make room and start again`, { cause });
  }
  if (/MDB_(INVALID|CORRUPTED|PAGE_NOTFOUND|VERSION_MISMATCH)/.test(cause.message))
    return corrupt(path, cause.message);
  return new FatalError("disk_failed", text, { cause });
}
