/** An external merge sort, which orders the values of a file by topic and time without holding them all. */
import { type SourceValue, textLengthOf } from "./source.ts";
import { TemporaryFile } from "./temporary-file.ts";

/** One value of the file. Its topic and field are indexes into the tables of `Mapping`. */
export type Entry = readonly [topic: number, timeMs: number, line: number, field: number, value: SourceValue];

/** The approximate memory that an entry takes, without its text. */
const ENTRY_BYTES = 128;
/** How much is sorted in memory before it is written to disk as a sorted run. */
const RUN_BYTES = 8 * 1_024 * 1_024;
/** How much of each run is in memory during the merge. */
const BLOCK_BYTES = 8 * 1_024;
const LENGTH_BYTES = 4;

interface Run {
  readonly start: number;
  readonly end: number;
}

/** A run that is being merged, with its smallest remaining entry. */
interface Cursor {
  readonly head: Entry;
  readonly rest: Iterator<Entry>;
}

export class Sorter {
  count = 0;
  readonly #runBytes: number;
  readonly #runs: Run[] = [];
  #file: TemporaryFile | undefined;
  #entries: Entry[] = [];
  #bytes = 0;

  constructor(runBytes: number = RUN_BYTES) {
    this.#runBytes = runBytes;
  }

  add(entry: Entry): void {
    this.count += 1;
    this.#entries.push(entry);
    this.#bytes += sizeOf(entry);
    if (this.#bytes >= this.#runBytes) this.#writeRun();
  }

  /** Yields all entries by topic, time and line. It can be called repeatedly. */
  *sorted(): Generator<Entry> {
    if (this.#file === undefined) return yield* this.#entries.sort(compare);
    this.#writeRun();
    const cursors: Cursor[] = [];
    for (const run of this.#runs) advance(cursors, entriesOf(this.#file, run));
    for (let cursor = cursors.pop(); cursor !== undefined; cursor = cursors.pop()) {
      yield cursor.head;
      advance(cursors, cursor.rest);
    }
  }

  close(): void {
    this.#file?.close();
  }

  /** Writes the entries in memory as a sorted run of blocks. A block is a length and a JSON array. */
  #writeRun(): void {
    this.#file ??= new TemporaryFile();
    const start = this.#file.size;
    let block: Entry[] = [];
    let bytes = 0;
    for (const entry of this.#entries.sort(compare)) {
      block.push(entry);
      bytes += sizeOf(entry);
      if (bytes < BLOCK_BYTES && entry !== this.#entries.at(-1)) continue;
      const encoded = Buffer.from(" ".repeat(LENGTH_BYTES) + JSON.stringify(block));
      encoded.writeUInt32BE(encoded.length - LENGTH_BYTES);
      this.#file.append(encoded);
      block = [];
      bytes = 0;
    }
    this.#runs.push({ start, end: this.#file.size });
    this.#entries = [];
    this.#bytes = 0;
  }
}

function sizeOf(entry: Entry): number {
  return ENTRY_BYTES + textLengthOf(entry[4]);
}

function compare(one: Entry, other: Entry): number {
  return one[0] - other[0] || one[1] - other[1] || one[2] - other[2] || one[3] - other[3];
}

function* entriesOf(file: TemporaryFile, { start, end }: Run): Generator<Entry> {
  for (let position = start; position < end;) {
    const length = file.read(position, LENGTH_BYTES).readUInt32BE();
    const block: Entry[] = JSON.parse(file.read(position + LENGTH_BYTES, length).toString());
    yield* block;
    position += LENGTH_BYTES + length;
  }
}

/** Reads the next entry of a run, and inserts the run into `cursors`, which has the smallest head last. */
function advance(cursors: Cursor[], rest: Iterator<Entry>): void {
  const next = rest.next();
  if (next.done) return;
  const at = cursors.findLastIndex(({ head }) => compare(head, next.value) > 0);
  cursors.splice(at + 1, 0, { head: next.value, rest });
}
