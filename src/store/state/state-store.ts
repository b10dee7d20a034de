/** Port: the machine's records as keys and values, committed in one transaction with the applied index. lmdb-state-store.ts implements it. */
import { assertInvariant } from "../../base/errors.js";

/** One key of the small state; `null` deletes it. Keys are at most 511 bytes. */
export interface StateChange {
  readonly key: string;
  readonly value: Uint8Array | null;
}

/** The whole small state as of one commit, read while later commits go on. */
export interface StateView {
  /** Every key and value, ordered by key, in chunks small enough not to hold up the event loop. */
  entries(): AsyncIterable<readonly { readonly key: string; readonly value: Uint8Array }[]>;
  release(): void;
}

export interface StateStore {
  /** Opens; throws `FatalError` `store_corrupt` or `disk_failed`. Its host has locked the directory. */
  open(): Promise<void>;
  /** Every key and value, ordered by key. Called at start. */
  load(): Iterable<{ readonly key: string; readonly value: Uint8Array }>;
  /** One transaction, all or nothing; resolves when it is durable. One at a time. */
  commit(changes: Iterable<StateChange>): Promise<void>;
  /** A stable view of the last finished commit. */
  view(): StateView;
  /** Replaces all entries in one transaction, to install a snapshot. */
  replace(
    entries: AsyncIterable<readonly { readonly key: string; readonly value: Uint8Array }[]>,
  ): Promise<void>;
  /**
   * Moves the entries to a new file, since the old one keeps removed values in its free pages. Nothing else may be called meanwhile.
   * Returns why it has not: `isWanted` has become false or a view is open, or the copy needs more than `roomBytes`.
   */
  renew?(roomBytes: number, isWanted: () => boolean): Promise<"busy" | "room" | null>;
  close(): Promise<void>;
}

const KEY_BYTES_MAX = 511;
/** A chunk is handed over when it has this many entries or bytes: a turn of the event loop stays short. */
const CHUNK_ENTRIES_MAX = 500;
const CHUNK_BYTES_MAX = 256 * 1024;

/** Keys are 1 to 511 bytes of well-formed UTF-8: anything else would come back as another key, or not at all. */
export function checkKey(key: string): void {
  const bytes = Buffer.byteLength(key);
  assertInvariant(bytes > 0 && bytes <= KEY_BYTES_MAX, "a key of the state has 1 to 511 bytes");
  assertInvariant(key.isWellFormed(), "a key of the state is well-formed");
}

/** The first entries of a run: at least one if there is one, then as many as make a chunk. */
export function firstChunk<Entry extends { readonly key: string; readonly value: Uint8Array }>(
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
