/**
 * An in-memory Raft log. Its durable state is an image, on which a new log can be opened to simulate a restart. A write reaches
 * the image only after its sync, which a test or the simulator can delay or fail.
 */
import { toDiskError } from "../../cluster/base/errors.ts";
import {
  EMPTY_HARD_STATE,
  type HardState,
  isCommand,
  type LogIndex,
  type RaftEntry,
  type SnapshotMeta,
  type Term,
} from "../../cluster/base/types.ts";
import { ByteBudget } from "../../cluster/log/entry-reader.ts";
import { checkAppend, checkCompact, checkRange, checkTerm } from "../../cluster/log/log-state.ts";
import type { LogAppend, LogStore, RecoveredLog } from "../../cluster/log/log-store.ts";

/** The durable state. `entries` follow the snapshot marker without a gap. */
export interface MemoryLogImage {
  hardState: HardState;
  snapshot: SnapshotMeta | null;
  readonly entries: RaftEntry[];
}

/** The image of an empty log. */
export function emptyLogImage(): MemoryLogImage {
  return { hardState: EMPTY_HARD_STATE, snapshot: null, entries: [] };
}

/** The framing overhead of an entry, roughly as on disk. */
const ENTRY_BYTES = 16;

function bytesOf(entries: readonly RaftEntry[]): number {
  let bytes = 0;
  for (const entry of entries) bytes += ENTRY_BYTES + entry.data.byteLength;
  return bytes;
}

export class MemoryLog implements LogStore {
  readonly #image: MemoryLogImage;
  readonly #sync: () => Promise<void>;
  #bytes: number;
  #turn: Promise<void> = Promise.resolve();
  #failure: Error | null = null;

  /** `sync` simulates the disk: an append is durable when it resolves, and the log fails when it rejects. */
  constructor(image: MemoryLogImage = emptyLogImage(), sync: () => Promise<void> = async () => undefined) {
    this.#image = image;
    this.#sync = sync;
    this.#bytes = bytesOf(image.entries);
  }

  async open(): Promise<RecoveredLog> {
    const { hardState, snapshot } = this.#image;
    return {
      hardState,
      snapshot,
      firstIndex: this.firstIndex(),
      lastIndex: this.lastIndex(),
      tornBytes: 0,
    };
  }

  firstIndex(): LogIndex {
    return (this.#image.snapshot?.index ?? 0) + 1;
  }

  lastIndex(): LogIndex {
    return this.firstIndex() - 1 + this.#image.entries.length;
  }

  term(index: LogIndex): Term {
    const first = this.firstIndex();
    checkTerm(index, first, this.lastIndex());
    return this.#image.entries[index - first]?.term ?? this.#image.snapshot?.term ?? 0;
  }

  entries(lo: LogIndex, hi: LogIndex, bytesMax: number): readonly RaftEntry[] {
    const first = this.firstIndex();
    checkRange(lo, hi, first, this.lastIndex());
    const budget = new ByteBudget(bytesMax);
    const wanted = this.#image.entries.slice(lo - first, hi - first);
    const over = wanted.findIndex((entry) => !budget.take(entry.data.byteLength));
    return over < 0 ? wanted : wanted.slice(0, over);
  }

  membershipChanges(lo: LogIndex, hi: LogIndex): readonly LogIndex[] {
    return this.#image.entries
      .filter((entry) => entry.index >= lo && entry.index < hi && !isCommand(entry))
      .map(({ index }) => index);
  }

  isCached(_index: LogIndex): boolean {
    return true;
  }

  async load(lo: LogIndex, bytes: number): Promise<readonly RaftEntry[]> {
    return this.entries(lo, Math.max(lo, this.lastIndex()) + 1, bytes);
  }

  append(batch: LogAppend): Promise<void> {
    return this.#exclusive(async () => {
      const { hardState, snapshot, entries } = batch;
      checkAppend({ ...this.#image, lastIndex: this.lastIndex() }, batch);
      await this.#durably(() => {
        if (hardState !== undefined) this.#image.hardState = hardState;
        if (snapshot !== undefined) {
          this.#image.snapshot = snapshot;
          this.#remove(0, this.#image.entries.length);
        }
        const from = entries[0]?.index;
        if (from === undefined) return;
        this.#remove(from - this.firstIndex(), this.#image.entries.length);
        for (const entry of entries) this.#image.entries.push(entry);
        this.#bytes += bytesOf(entries);
      });
    });
  }

  compact(marker: SnapshotMeta): Promise<void> {
    return this.#exclusive(async () => {
      const bounds = { ...this.#image, lastIndex: this.lastIndex() };
      if (!checkCompact(bounds, marker, (index) => this.term(index))) return;
      await this.#durably(() => {
        this.#remove(0, marker.index - this.firstIndex() + 1);
        this.#image.snapshot = marker;
      });
    });
  }

  bytes(from: LogIndex = 0): number {
    const skipped = from - this.firstIndex();
    return skipped > 0 ? bytesOf(this.#image.entries.slice(skipped)) : this.#bytes;
  }

  async close(): Promise<void> {
    await this.#turn;
  }

  #remove(from: number, to: number): void {
    this.#bytes -= bytesOf(this.#image.entries.splice(from, to - from));
  }

  #exclusive(task: () => Promise<void>): Promise<void> {
    const done = this.#turn.then(() => {
      if (this.#failure !== null) throw this.#failure;
      return task();
    });
    this.#turn = done.catch(() => undefined);
    return done;
  }

  /** Applies the change to the image if the sync succeeds. */
  async #durably(change: () => void): Promise<void> {
    try {
      await this.#sync();
    } catch (error) {
      this.#failure = toDiskError(error, "appending to the log in memory");
      throw this.#failure;
    }
    change();
  }
}
