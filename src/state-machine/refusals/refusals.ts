/**
 * Holds which dead letters of refused publishes have been handled, and limits the new ones while their backlog is
 * full. It has one record, which exists once it differs from the initial state:
 *
 *     z   cursor count [after through]... isFull dropped count [client bytes]... count [topic clients]...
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
 * it soon adds nothing, and the others still keep theirs. Only some of the clients may begin with the same topic,
 * because a broken device may connect with a new client id each time.
 */
const WHILE_FULL = { clients: 1_000, clientsPerTopic: 100, bytes: 256 * 1024 } as const;

export class Refusals {
  readonly letters = new DeadLetters();
  /** The number of messages that got no letter, because their client had used up its part of a full backlog. */
  dropped = 0;
  #isFull = false;
  /** The bytes that each client has added since the backlog became full, by a hash of the publisher. */
  readonly #addedBytes = new Map<number, number>();
  /** The number of those clients whose first letter was for each topic, by a hash of its name. */
  readonly #clientsOfTopic = new Map<number, number>();
  #isChanged = false;

  get isFull(): boolean {
    return this.#isFull;
  }

  get memoryBytes(): number {
    const entries = this.letters.settled.length + this.#addedBytes.size + this.#clientsOfTopic.size;
    return COSTS.lane * (entries + Number(this.#isFull));
  }

  /** Records that `letters` has changed. */
  touch(): void {
    this.#isChanged = true;
  }

  setFull(isFull: boolean): void {
    if (isFull === this.#isFull) return;
    this.#isFull = isFull;
    this.#addedBytes.clear();
    this.#clientsOfTopic.clear();
    this.touch();
  }

  /** Returns whether a publisher may add a letter of this size, and counts it either way. */
  admit(publisher: Publisher | null, topic: string, bytes: number): boolean {
    if (!this.#isFull) return true;
    this.touch();
    const client = clientNumberOf(nameOf(publisher));
    const total = (this.#addedBytes.get(client) ?? 0) + bytes;
    const fits = total <= WHILE_FULL.bytes && (this.#addedBytes.has(client) || this.#admitNewClient(topic));
    if (fits) this.#addedBytes.set(client, total);
    else this.dropped += 1;
    return fits;
  }

  #admitNewClient(topic: string): boolean {
    const key = clientNumberOf(topic);
    const clients = this.#clientsOfTopic.get(key) ?? 0;
    if (this.#addedBytes.size >= WHILE_FULL.clients || clients >= WHILE_FULL.clientsPerTopic) return false;
    this.#clientsOfTopic.set(key, clients + 1);
    return true;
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
    writer.varint(this.dropped);
    for (const counts of [this.#addedBytes, this.#clientsOfTopic])
      for (const value of [counts.size, ...[...counts].flat()]) writer.varint(value);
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
    for (const counts of [this.#addedBytes, this.#clientsOfTopic])
      reader.list(() => counts.set(reader.varint(), reader.varint()));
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
