/**
 * Stores the state machine's records in LMDB: one environment in `state/`, with binary keys and values.
 *
 * The store relies on these properties of lmdb-js 3.5:
 * - With `overlappingSync: false`, a commit is LMDB's native commit. A pool thread writes and fdatasyncs the
 *   data pages, then writes the meta page synchronously. The batch's promise resolves after that, so a
 *   resolved commit is durable. The two meta pages alternate, so a power loss leaves either this commit or
 *   the previous one. (The default resolves a commit before it is flushed, and defers the reuse of pages.
 *   That gains nothing here, because there is one commit at a time.)
 * - `batch` collects its puts and removes in memory, and passes them to the write thread as one atomic
 *   transaction. Its callback must not throw, or the changes collected so far would be written, so keys are
 *   validated first. The write thread reads the values until the commit ends, so it gets copies. Its
 *   transaction cannot stay open across turns of the event loop, because `process.exit` would wait for it
 *   forever.
 * - `transactionSync` stays open on the main thread while its callback's promise is pending, and buffers no
 *   change in the heap. Until it ends, every read uses it, even a read that specifies its own transaction, so
 *   views have to wait. Its commit blocks the event loop.
 * - The memory map starts small. LMDB grows the map and the file automatically, even while read transactions
 *   are open.
 * - With `keyEncoding: "binary"`, keys are UTF-8 bytes in byte order, including NUL. The default encoding
 *   sorts differently. With `encoding: "binary"`, a read returns a copy outside the memory map.
 * - `eventTurnBatching` is off. All writes are batched already, and with that option a failed commit would
 *   also reject a promise that has no handler.
 * - A failed commit rejects with an error whose `commitError` is a second promise, which also rejects.
 *
 * LMDB has no checksums. The store appends one to every value, and writes a digest of all entries
 * (state-sum.ts) in the same transaction.
 *
 * Two processes must not share the directory. The node locks its data directory before it opens the store.
 */

import { access, mkdir, open as openFile, rename, rm } from "node:fs/promises";
import { crc32 } from "node:zlib";
import { open, type RangeOptions, type RootDatabase, type Transaction } from "lmdb";
import { asError } from "../../../common/errors.ts";
import { nodeDisk } from "../../../common/node-disk.ts";
import { systemScheduler } from "../../../common/scheduler.ts";
import { assertInvariant, FatalError, JangadaError } from "../../base/errors.ts";
import { isFull } from "../file-system.ts";
import { storeCorrupt } from "../messages/format/segment-format.ts";
import { checkLmdbFile } from "./lmdb-file.ts";
import {
  assertStateKey,
  firstChunk,
  type StateStore,
  type StateStoreChange,
  type StateView,
  type StoredEntry,
} from "./state-store.ts";
import { StateSum } from "./state-sum.ts";

interface Entry {
  readonly key: string;
  readonly value: Uint8Array;
}

type Environment = RootDatabase<Uint8Array, Uint8Array>;

/**
 * The lowest possible key, from which full scans start. Without it, lmdb-js would skip keys that begin with
 * control characters.
 */
const FIRST_KEY = Buffer.from([0]);
/**
 * The name of a marker file which records that the state store has a checksum over all its keys and values.
 * With the marker, a missing checksum means corruption. Stores written by earlier releases have neither.
 */
const SUMMED = "summed";
/** The name of the directory in which `renew` builds the new data file. */
const RENEWED = "renewed";

/** A reference-counted read transaction, which ends when its last user releases it. */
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
  /**
   * While a commit is in progress, a read transaction on the state before it; otherwise `null`. Readers use
   * it so that they see only finished commits. A new read transaction could see the changes before the
   * commit's promise has resolved.
   */
  #settled: SharedView | null = null;
  /** The commit that is under way. */
  #running: Promise<void> | null = null;
  #replacing: Promise<void> | null = null;
  /**
   * The combined checksum of all keys and values as of the last commit. It is `null` if the store was written
   * by an earlier release that did not keep one.
   */
  #sum: StateSum | null = null;
  #isMarked = false;
  #views = 0;

  /** Creates a store in the subdirectory `state/` of `dir`, which must exist. */
  constructor(options: { readonly dir: string }) {
    this.#path = `${options.dir}/state`;
  }

  async open(): Promise<void> {
    assertInvariant(this.#environment === null, "the state store is opened once");
    try {
      await mkdir(this.#path, { recursive: true, mode: 0o700 });
      await checkLmdbFile(`${this.#path}/data.mdb`);
      this.#environment = openEnvironment(this.#path);
      this.#isMarked = await isThere(`${this.#path}/${SUMMED}`);
      this.#sum = this.#storedSum(this.#environment, {});
    } catch (error) {
      throw await failure(error, `cannot open`, this.#path);
    }
  }

  load(): Iterable<Entry> {
    return this.#summed(this.#env, this.#sum);
  }

  async commit(changes: Iterable<StateStoreChange>): Promise<void> {
    const environment = this.#env;
    await this.#transaction(async (transaction) => {
      const sum = this.#sum?.copy() ?? this.#counted(environment, transaction);
      const batch = new StateBatch(sum, (key) => environment.get(key, { transaction }));
      for (const change of changes) {
        batch.add(change);
        if (systemScheduler.isDue()) await systemScheduler.nextTurn();
      }
      await environment.batch(() => batch.writeTo(environment));
      return sum;
    });
  }

  view(): StateView {
    const environment = this.#env;
    const view = this.#settled?.use() ?? latest(environment);
    let isHeld = true;
    this.#views += 1;
    return {
      entries: () => decodeChunks(this.#chunks(environment, view.transaction)),
      storedEntries: () => this.#chunks(environment, view.transaction),
      release: () => {
        if (!isHeld) return;
        isHeld = false;
        this.#views -= 1;
        view.release();
      },
    };
  }

  /**
   * Replaces the LMDB file with a fresh copy, to erase the deleted values that remain in its free pages. Both
   * files have the same entries, so a crash may safely leave either.
   *
   * Returns `null` on success, "busy" if the store is being read or `isWanted` returns false, and "room" if
   * the copy would exceed `freeSpaceBytes`.
   */
  async renew(freeSpaceBytes: number, isWanted: () => boolean): Promise<"busy" | "room" | null> {
    const dir = `${this.#path}/${RENEWED}`;
    const removeCopy = (): Promise<void> =>
      rm(dir, { recursive: true, force: true }).catch(async (error: unknown) => {
        throw await failure(error, "cannot remove a copy in", this.#path);
      });
    await removeCopy();
    if (this.#views > 0) return "busy";
    if (usedBytesOf(this.#env) > freeSpaceBytes) return "room";
    try {
      if (!(await this.#copyTo(new LmdbStateStore({ dir }), isWanted))) return "busy";
      await this.close();
      await rename(`${dir}/state/data.mdb`, `${this.#path}/data.mdb`);
      await nodeDisk.syncDirectory(this.#path);
      this.#environment = openEnvironment(this.#path);
      this.#sum = this.#storedSum(this.#environment, {});
      return null;
    } catch (error) {
      const fault = await failure(error, "cannot renew", this.#path);
      if (fault.code === "disk_full" && this.#environment !== null) return "room";
      throw fault;
    } finally {
      await removeCopy();
    }
  }

  /**
   * Copies all entries to another store, and returns false if cancelled. Each chunk is committed separately,
   * because the single commit of `replace` would block the event loop.
   */
  async #copyTo(copy: LmdbStateStore, isWanted: () => boolean): Promise<boolean> {
    const view = this.view();
    try {
      await copy.open();
      for await (const chunk of view.entries()) {
        if (!isWanted()) return false;
        await copy.commit(chunk);
      }
      return true;
    } finally {
      view.release();
      await copy.close();
    }
  }

  /**
   * Replaces all entries in one transaction. Each chunk is written as it arrives, because a batch of all
   * entries would use more heap than the state itself.
   */
  async replace(chunks: AsyncIterable<readonly Entry[]>): Promise<void> {
    const environment = this.#env;
    const sum = new StateSum();
    const unread: unknown[] = [];
    async function* batches(): AsyncIterable<StateBatch> {
      try {
        for await (const chunk of chunks) {
          const batch = new StateBatch(sum, () => undefined);
          for (const entry of chunk) batch.add(entry);
          yield batch;
        }
      } catch (error) {
        unread.push(error);
        throw error;
      }
    }
    const writeAll = async (): Promise<StateSum> => {
      environment.clearSync();
      environment.putSync(SUM_KEY, sum.encode());
      for await (const batch of batches()) batch.writeTo(environment);
      return sum;
    };
    this.#replacing = this.#transaction(async () => environment.transactionSync(writeAll));
    try {
      await this.#replacing;
    } catch (error) {
      // If reading `chunks` failed, throw that error, so that it is not reported as a failure of the local
      // disk.
      throw unread[0] ?? error;
    } finally {
      this.#replacing = null;
    }
  }

  async close(): Promise<void> {
    await this.#running?.catch(() => undefined);
    const environment = this.#environment;
    this.#environment = null;
    await environment?.close();
  }

  /**
   * Yields all entries in chunks. Each chunk is a separate range query, so that no cursor stays open if the
   * reader stops or the store is closed between chunks.
   */
  async *#chunks(environment: Environment, transaction: Transaction): AsyncIterable<readonly StoredEntry[]> {
    const sum = new StateSum();
    let range: RangeOptions | null = { start: FIRST_KEY, transaction };
    while (range !== null) {
      while (this.#replacing !== null) await this.#replacing.catch(() => systemScheduler.nextTurn());
      if (this.#environment !== environment) throw new JangadaError("shutting_down");
      const chunk: readonly StoredEntry[] = firstChunk(this.#entries(environment, range, sum));
      const last = chunk.at(-1);
      if (last === undefined) this.#compare(sum, this.#storedSum(environment, { transaction }));
      range = last === undefined ? null : { start: Buffer.from(last.key), exclusiveStart: true, transaction };
      if (chunk.length > 0) yield chunk;
      await systemScheduler.nextTurn();
    }
  }

  /** Verifies and yields the entries in `range`, and adds their checksums to `sum`. */
  *#entries(environment: Environment, range: RangeOptions, sum: StateSum): Iterable<StoredEntry> {
    let last: Uint8Array = new Uint8Array(0);
    try {
      for (const entry of environment.getRange({ ...range, end: SUM_KEY })) {
        const { key, value } = entry;
        // Check that the keys are in ascending order. If corruption has swapped two LMDB pages, lookups by
        // key fail. The checksum over all entries would not reveal that, because it does not depend on their
        // order.
        if (Buffer.compare(key, last) <= 0) throw storeCorrupt(this.#path, "entries are out of order");
        last = key;
        const crc = storedCrc(value);
        if (crc === null || crc32(value, crc32(key)) !== CRC_RESIDUE) {
          const name = JSON.stringify(KEY_DECODER.decode(key));
          throw storeCorrupt(this.#path, `the value of ${name} has a wrong checksum`);
        }
        sum.add(crc);
        yield entry;
      }
    } catch (error) {
      if (error instanceof FatalError || error instanceof JangadaError) throw error;
      throw storeCorrupt(this.#path, `it cannot be read: ${asError(error).message}`);
    }
  }

  /**
   * Yields all keys and values in the state store. At the end, it throws if their combined checksum differs
   * from `expected`, which means that entries are missing or stale.
   */
  *#summed(environment: Environment, expected: StateSum | null): Iterable<Entry> {
    const sum = new StateSum();
    for (const entry of this.#entries(environment, { start: FIRST_KEY }, sum)) yield decodeStored(entry);
    this.#compare(sum, expected);
  }

  /**
   * Computes the combined checksum of all keys and values in the state store, by reading them all. This is
   * needed only for the first commit to a store that has no such checksum yet.
   */
  #counted(environment: Environment, transaction: Transaction): StateSum {
    const sum = new StateSum();
    for (const _entry of this.#entries(environment, { start: FIRST_KEY, transaction }, sum)) {
      // Reading an entry adds it to the sum.
    }
    return sum;
  }

  #storedSum(environment: Environment, options: { readonly transaction?: Transaction }): StateSum | null {
    const bytes = environment.get(SUM_KEY, options);
    return bytes === undefined ? null : StateSum.decode(bytes);
  }

  #compare(found: StateSum, expected: StateSum | null): void {
    if (expected === null && !this.#isMarked) return;
    if (expected === null || !expected.equals(found)) {
      throw storeCorrupt(this.#path, "entries are missing, or old ones are in their place");
    }
  }

  /**
   * Creates a marker file which records that this store has a checksum over all its entries. From then on, a
   * missing checksum means corruption, and not that an earlier release wrote the store.
   */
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

  /**
   * Calls `write`, which performs one LMDB write transaction, and waits until that is durable. Calls must not
   * overlap. `write` receives a read transaction on the previous state, and must return the new checksum over
   * all entries.
   */
  async #transaction(write: (settled: Transaction) => Promise<StateSum>): Promise<void> {
    assertInvariant(this.#running === null, "one transaction of the state store at a time");
    const settled = latest(this.#env);
    this.#settled = settled;
    this.#running = this.#durably(write(settled.transaction)).finally(() => {
      this.#running = null;
      this.#settled = null;
      settled.release();
    });
    await this.#running;
  }

  async #durably(written: Promise<StateSum>): Promise<void> {
    try {
      const sum = await written;
      if (process.platform === "darwin") await flush(this.#env);
      this.#sum = sum;
      if (!this.#isMarked) await this.#mark();
    } catch (error) {
      throw await failure(await reasonOf(error), "cannot write", this.#path);
    }
  }
}

/** The permissions of the data file. lmdb-js supports this option, but its type declarations lack it. */
const FILE_MODE: { readonly permissionsMode: number } = { permissionsMode: 0o600 };

function openEnvironment(path: string): Environment {
  return open<Uint8Array, Uint8Array>({
    path,
    noSubdir: false,
    overlappingSync: false,
    eventTurnBatching: false,
    encoding: "binary",
    keyEncoding: "binary",
    cache: false,
    ...FILE_MODE,
  });
}

function usedBytesOf(environment: Environment): number {
  const stats = environment.getStats() as Record<"pageSize" | "treeLeafPageCount" | "overflowPages", number>;
  return stats.pageSize * (stats.treeLeafPageCount + stats.overflowPages);
}

async function isThere(path: string): Promise<boolean> {
  return access(path).then(
    () => true,
    () => false,
  );
}

/**
 * Makes the last LMDB commit durable on macOS. There, the commit's final write (with O_DSYNC) reaches only
 * the drive's volatile cache. The `sync` method of lmdb-js flushes that cache with F_FULLFSYNC. It needs a
 * cast, because the type declarations lack it.
 */
function flush(environment: Environment): Promise<void> {
  const syncing = environment as Environment & { sync(done: (error?: Error) => void): void };
  return new Promise((resolve, reject) => syncing.sync((error) => (error ? reject(error) : resolve())));
}

function latest(environment: Environment): SharedView {
  environment.resetReadTxn();
  return new SharedView(environment.useReadTransaction());
}

/** Returns the cause of a failed commit, which lmdb-js reports through the separate `commitError` promise. */
async function reasonOf(error: unknown): Promise<unknown> {
  if (!(error instanceof Error) || !("commitError" in error)) return error;
  try {
    await error.commitError;
    return error;
  } catch (cause) {
    return cause;
  }
}

/**
 * Converts an LMDB error into a `FatalError`. LMDB reports a short write on a full disk as EIO, so the free
 * space is checked to distinguish `disk_full` from `disk_failed`.
 */
async function failure(error: unknown, what: string, path: string): Promise<FatalError> {
  if (error instanceof FatalError) return error;
  const cause = asError(error);
  const text = `${what} ${path}: ${cause.message}`;
  if (await isFull(path)) {
    return new FatalError("disk_full", `${text}; the disk is full: free some space and restart`, { cause });
  }
  if (/MDB_(INVALID|CORRUPTED|PAGE_NOTFOUND|VERSION_MISMATCH)/.test(cause.message))
    return storeCorrupt(path, cause.message);
  return new FatalError("disk_failed", text, { cause });
}

/**
 * The LMDB key under which the checksum over all entries is stored. All other keys are UTF-8, which never
 * contains the byte 0xff, so this key collides with none and sorts last.
 */
const SUM_KEY = Buffer.from([0xff, 0xff]);
const CRC_BYTES = 4;
/** The CRC-32 of any bytes followed by their own CRC-32 in little-endian order. */
const CRC_RESIDUE = 0x2144_df1c;

/**
 * The size of the buffers that hold a transaction's values until LMDB writes them. Packing many values into
 * one buffer is faster, because lmdb-js has to look up the memory address of each distinct buffer.
 */
const BUFFER_BYTES = 64 * 1024;

const KEY_DECODER = new TextDecoder("utf-8", { ignoreBOM: true });
const KEY_BUFFER = Buffer.alloc(512);
/**
 * `KEY_VIEWS[n]` is a view of the first `n` bytes of `KEY_BUFFER`. The views are reused, because allocating
 * one for each key would double the heap used per write to LMDB.
 */
const KEY_VIEWS = Array.from({ length: KEY_BUFFER.length }, (_, length) => KEY_BUFFER.subarray(0, length));

/**
 * Encodes a validated key into a shared buffer. The result is valid until the next call, which suffices
 * because lmdb-js copies keys immediately.
 */
function bytesOf(key: string): Uint8Array {
  return KEY_VIEWS[KEY_BUFFER.write(key)] ?? KEY_BUFFER;
}

interface Writable {
  put(key: Uint8Array, value: Uint8Array): unknown;
  remove(key: Uint8Array): unknown;
}

/**
 * The changes of one transaction, encoded for LMDB. `add` can be spread over turns of the event loop, while
 * `writeTo` cannot and so does minimal work. Each value is followed by a CRC of its key and value, because
 * LMDB has no checksums.
 */
class StateBatch {
  readonly #sum: StateSum;
  readonly #storedBefore: (key: Uint8Array) => Uint8Array | undefined;
  /** The last value of each key, with its checksum; `null` for a removal. */
  readonly #changes = new Map<string, Uint8Array | null>();
  #buffer = Buffer.allocUnsafeSlow(0);
  #used = 0;

  /**
   * Creates an empty batch of changes for one transaction. `sum` is the digest of all entries in the store,
   * which the batch updates with each change. `storedBefore` returns a key's value before the transaction.
   */
  constructor(sum: StateSum, storedBefore: (key: Uint8Array) => Uint8Array | undefined) {
    this.#sum = sum;
    this.#storedBefore = storedBefore;
  }

  /**
   * Adds a change, and copies its value. Throws if the key is invalid or its previous value cannot be read.
   */
  add({ key, value }: StateStoreChange): void {
    assertStateKey(key);
    const keyBytes = bytesOf(key);
    const earlier = this.#changes.get(key);
    const before = earlier === undefined ? this.#storedBefore(keyBytes) : earlier;
    const crcBefore = before === undefined || before === null ? null : storedCrc(before);
    if (crcBefore !== null) this.#sum.remove(crcBefore);
    this.#changes.set(key, value && this.#stored(keyBytes, value));
  }

  /**
   * Writes these changes to the LMDB database, together with the updated checksum of all its entries. Call
   * this inside LMDB's `transactionSync` or `batch`. The individual writes are not awaited, because the
   * promise that `batch` returns resolves only when all of them are done.
   */
  writeTo(environment: Writable): void {
    this.#changes.forEach((stored, key) => {
      if (stored === null) environment.remove(bytesOf(key));
      else environment.put(bytesOf(key), stored);
    });
    environment.put(SUM_KEY, this.#sum.encode());
  }

  #stored(key: Uint8Array, value: Uint8Array): Uint8Array {
    const crc = crc32(value, crc32(key));
    this.#sum.add(crc);
    const stored = this.#take(value.length + CRC_BYTES);
    stored.set(value);
    stored.writeUInt32LE(crc, value.length);
    return stored;
  }

  #take(bytes: number): Buffer {
    if (this.#used + bytes > this.#buffer.length) {
      this.#buffer = Buffer.allocUnsafeSlow(Math.max(bytes, BUFFER_BYTES));
      this.#used = 0;
    }
    this.#used += bytes;
    return this.#buffer.subarray(this.#used - bytes, this.#used);
  }
}

function decodeStored({ key, value }: StoredEntry): Entry {
  return { key: KEY_DECODER.decode(key), value: value.subarray(0, -CRC_BYTES) };
}

async function* decodeChunks(chunks: AsyncIterable<readonly StoredEntry[]>): AsyncIterable<readonly Entry[]> {
  for await (const chunk of chunks) yield chunk.map(decodeStored);
}

/** The checksum at the end of a stored value; `null` when the value is too short. */
function storedCrc(value: Uint8Array): number | null {
  const at = value.length - CRC_BYTES;
  if (at < 0) return null;
  let crc = 0;
  for (let byte = CRC_BYTES - 1; byte >= 0; byte -= 1) crc = crc * 256 + (value[at + byte] ?? 0);
  return crc;
}
