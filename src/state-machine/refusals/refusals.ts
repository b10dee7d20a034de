/**
 * Holds which dead letters of refused publishes have been handled, and limits the new ones while their backlog is
 * full. It has one record, which exists once it differs from the initial state:
 *
 *     z   cursor count [after through]... isFull dropped count [client bytes]...
 */
import { DeadLetters } from "../dead-letters/dead-letters.ts";
import { clientNumberOf } from "../effects.ts";
import { COSTS } from "../footprint.ts";
import type { Publisher } from "../publisher.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { openRecord, type StateRecord } from "../records/records.ts";

const KEY = "z";
const RECORD_VERSION_REFUSALS = 13;

/**
 * While the backlog is full, this many clients may each add this many bytes of letters. So the client that has filled
 * it soon adds nothing, and the others still keep theirs.
 */
const WHILE_FULL = { clients: 1_000, bytes: 256 * 1024 } as const;

export class Refusals {
  readonly letters = new DeadLetters();
  /** The number of messages that got no letter, because their client had used up its part of a full backlog. */
  dropped = 0;
  #isFull = false;
  /** The bytes that each client has added since the backlog became full, by a hash of the publisher. */
  readonly #addedBytes = new Map<number, number>();
  #isChanged = false;

  get isFull(): boolean {
    return this.#isFull;
  }

  get memoryBytes(): number {
    return COSTS.lane * (this.letters.settled.length + this.#addedBytes.size + Number(this.#isFull));
  }

  /** Records that `letters` has changed. */
  touch(): void {
    this.#isChanged = true;
  }

  setFull(isFull: boolean): void {
    if (isFull === this.#isFull) return;
    this.#isFull = isFull;
    this.#addedBytes.clear();
    this.touch();
  }

  /** Returns whether a publisher may add a letter of this size, and counts it either way. */
  admit(publisher: Publisher | null, bytes: number): boolean {
    if (!this.#isFull) return true;
    this.touch();
    const client = clientNumberOf(nameOf(publisher));
    const added = this.#addedBytes.get(client);
    const fits = added === undefined ? this.#addedBytes.size < WHILE_FULL.clients : added < WHILE_FULL.bytes;
    if (fits) this.#addedBytes.set(client, (added ?? 0) + bytes);
    else this.dropped += 1;
    return fits;
  }

  writeChanges(out: RecordBatch): void {
    if (!this.#isChanged) return;
    this.#isChanged = false;
    if (this.#isInitial) out.remove(KEY);
    else this.writeAll(out);
  }

  writeAll(out: RecordBatch): void {
    if (this.#isInitial) return;
    const { writer } = out;
    const { cursor, settled } = this.letters;
    writer.byte(RECORD_VERSION_REFUSALS);
    for (const value of [cursor, settled.length]) writer.varint(value);
    for (const { after, through } of settled) for (const value of [after, through]) writer.varint(value);
    writer.byte(Number(this.#isFull));
    for (const value of [this.dropped, this.#addedBytes.size]) writer.varint(value);
    for (const value of [...this.#addedBytes].flat()) writer.varint(value);
    out.put(KEY);
  }

  /** Loads the record, or returns false for any other. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (key !== KEY) return false;
    const reader = openRecord(value, RECORD_VERSION_REFUSALS);
    this.letters.cursor = reader.varint();
    reader.list(() => this.letters.settled.push({ after: reader.varint(), through: reader.varint() }));
    this.#isFull = reader.flag();
    this.dropped = reader.varint();
    reader.list(() => this.#addedBytes.set(reader.varint(), reader.varint()));
    reader.end();
    return true;
  }

  get #isInitial(): boolean {
    return this.letters.cursor + this.letters.settled.length + this.dropped === 0 && !this.#isFull;
  }
}

function nameOf(publisher: Publisher | null): string {
  if (publisher?.kind === "client") return `${publisher.user}\n${publisher.clientId}`;
  return publisher?.kind === "bridge" ? publisher.name : "";
}
