/**
 * The interface of the key-value store for the state machine's records, which are committed in one
 * transaction with the applied index. lmdb-state-store.ts implements it.
 */
import { assertInvariant } from "../../base/errors.ts";

/** A change to one key of the state store. A `null` value deletes the key. Keys are at most 511 bytes. */
export interface StateStoreChange {
  readonly key: string;
  readonly value: Uint8Array | null;
}

/** A key and its value as they are stored. */
export interface StoredEntry {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** A consistent view of the state store as of one commit, which stays readable during later commits. */
export interface StateView {
  /** Every key and value, ordered by key, in chunks small enough not to hold up the event loop. */
  entries(): AsyncIterable<readonly { readonly key: string; readonly value: Uint8Array }[]>;
  /**
   * Like `entries`, but yields the stored bytes without decoding them. It runs the same checks, so it suits a
   * search for corruption. A store that does not encode its entries omits it.
   */
  storedEntries?(): AsyncIterable<readonly StoredEntry[]>;
  release(): void;
}

export interface StateStore {
  /**
   * Opens the store. The caller must have locked the directory. Throws `FatalError` `store_corrupt` or
   * `disk_failed`.
   */
  open(): Promise<void>;
  /** Returns every key and value, ordered by key. Called at startup. */
  load(): Iterable<{ readonly key: string; readonly value: Uint8Array }>;
  /** Applies the changes atomically, and resolves when they are durable. Calls must not overlap. */
  commit(changes: Iterable<StateStoreChange>): Promise<void>;
  /** A stable view of the last finished commit. */
  view(): StateView;
  /** Replaces all entries in one transaction, to install a snapshot. */
  replace(
    entries: AsyncIterable<readonly { readonly key: string; readonly value: Uint8Array }[]>,
  ): Promise<void>;
  /**
   * Moves the entries to a new file, because the old file still has deleted values in its free pages. No
   * other method may be called meanwhile.
   *
   * Returns `null` on success, "busy" if a view is open or `isWanted` returned false, and "room" if the copy
   * needs more disk space than `freeSpaceBytes`.
   */
  renew?(freeSpaceBytes: number, isWanted: () => boolean): Promise<"busy" | "room" | null>;
  close(): Promise<void>;
}

const KEY_BYTES_MAX = 511;
/**
 * The state store's entries are read in chunks of about this many entries or bytes, whichever comes first.
 * Reading the whole store thus never blocks the event loop for long.
 */
const CHUNK_ENTRIES_MAX = 500;
const CHUNK_BYTES_MAX = 256 * 1024;

/**
 * Asserts that a key is 1 to 511 bytes of well-formed UTF-8. Any other key would be read back differently, or
 * not at all.
 */
export function assertStateKey(key: string): void {
  const bytes = Buffer.byteLength(key);
  assertInvariant(bytes > 0 && bytes <= KEY_BYTES_MAX, "a key of the state has 1 to 511 bytes");
  assertInvariant(key.isWellFormed(), "a key of the state is well-formed");
}

/**
 * Takes key-value pairs from the start of `entries` until they reach `CHUNK_ENTRIES_MAX` pairs or
 * `CHUNK_BYTES_MAX` bytes. The first pair is always taken, however large it is.
 */
export function firstChunk<Entry extends { readonly key: string | Uint8Array; readonly value: Uint8Array }>(
  entries: Iterable<Entry>,
): readonly Entry[] {
  const chunk: Entry[] = [];
  let bytes = 0;
  for (const entry of entries) {
    chunk.push(entry);
    bytes += entry.key.length + entry.value.length;
    if (chunk.length >= CHUNK_ENTRIES_MAX || bytes >= CHUNK_BYTES_MAX) break;
  }
  return chunk;
}
