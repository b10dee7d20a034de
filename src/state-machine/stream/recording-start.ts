/**
 * The stream positions after which the records that a trace relies on are complete. They are set from cluster
 * version 10, and stored only if one of them is above 0. The fields in brackets were added in cluster version 11:
 *
 *     recording   drops clientEvents [unconfirmed count (filter position)...]
 */
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { openRecord, RECORD_VERSION_UNCONFIRMED, type StateRecord } from "../records/records.ts";

const KEY = "recording";
/** The limits on the ended shared subscriptions that are remembered with their filter. */
const ENDED_SHARES_MAX = 64;
const FILTER_LENGTH_MAX = 256;
/** Stands for every topic, including those that begin with `$`. No real filter is empty. */
const ANY_TOPIC = "";

export class RecordingStart {
  /** Where the cluster reached the version that records dropped messages. */
  drops = 0;
  /** The same position, or a later one at which the events under `$clients/` were last turned on. */
  clientEvents = 0;
  /** Where the cluster reached the version that records unconfirmed deliveries and ended shared subscriptions. */
  unconfirmed = 0;
  /** By filter, where a shared subscription last lost its last subscriber, and with it its history. Oldest first. */
  readonly #endedShares = new Map<string, number>();
  #isChanged = false;

  beginDrops(head: number): void {
    this.drops = head;
    this.beginClientEvents(head);
  }

  beginClientEvents(head: number): void {
    this.clientEvents = head;
    this.#isChanged = true;
  }

  beginUnconfirmed(head: number): void {
    this.unconfirmed = head;
    this.#isChanged = true;
  }

  /** Records the end of a shared subscription. An entry that does not fit counts for every topic instead. */
  noteEndedShare(filter: string, head: number): void {
    const ended = this.#endedShares;
    const key = filter.length > FILTER_LENGTH_MAX ? ANY_TOPIC : filter;
    ended.delete(key);
    ended.set(key, head);
    for (const [oldest, position] of ended) {
      if (ended.size <= ENDED_SHARES_MAX) break;
      if (oldest === ANY_TOPIC) continue;
      ended.delete(oldest);
      ended.set(ANY_TOPIC, Math.max(position, ended.get(ANY_TOPIC) ?? 0));
    }
    this.#isChanged = true;
  }

  /** Returns the position up to which a shared subscription that has ended may have had a topic's messages. */
  endedSharesOf(topic: string): number {
    let through = this.unconfirmed;
    for (const [filter, position] of this.#endedShares)
      if (filter === ANY_TOPIC || filterMatches(filter, topic)) through = Math.max(through, position);
    return through;
  }

  writeChanges(out: RecordBatch): void {
    if (this.#isChanged) this.writeAll(out);
    this.#isChanged = false;
  }

  writeAll(out: RecordBatch): void {
    const { writer } = out;
    if (this.clientEvents + this.unconfirmed + this.#endedShares.size === 0) return;
    writer.byte(RECORD_VERSION_UNCONFIRMED);
    writer.varint(this.drops);
    writer.varint(this.clientEvents);

    writer.varint(this.unconfirmed);
    writer.varint(this.#endedShares.size);
    for (const [filter, position] of this.#endedShares) {
      writer.text(filter);
      writer.varint(position);
    }
    out.put(KEY);
  }

  /** Loads the record, or returns false for any other record. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (key !== KEY) return false;
    const reader = openRecord(value, RECORD_VERSION_UNCONFIRMED);
    this.drops = reader.varint();
    this.clientEvents = reader.varint();
    if (value[0] === RECORD_VERSION_UNCONFIRMED) {
      this.unconfirmed = reader.varint();
      for (const [filter, position] of reader.list(() => [reader.text(), reader.varint()] as const))
        this.#endedShares.set(filter, position);
    }
    reader.end();
    return true;
  }
}
