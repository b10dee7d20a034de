/**
 * The stream positions after which the records that a trace relies on are complete. They are set from cluster
 * version 10, and stored only if one of them is above 0:
 *
 *     recording   drops clientEvents
 */
import type { RecordBatch } from "../records/record-batch.js";
import { openRecord, RECORD_VERSION_DROPS, type StateRecord } from "../records/records.js";

const KEY = "recording";

export class RecordingStart {
  /** Where the cluster reached the version that records dropped messages. */
  drops = 0;
  /** The same position, or a later one at which the events under `$clients/` were last turned on. */
  clientEvents = 0;
  #isChanged = false;

  beginDrops(head: number): void {
    this.drops = head;
    this.beginClientEvents(head);
  }

  beginClientEvents(head: number): void {
    this.clientEvents = head;
    this.#isChanged = true;
  }

  writeChanges(out: RecordBatch): void {
    if (this.#isChanged) this.writeAll(out);
    this.#isChanged = false;
  }

  writeAll(out: RecordBatch): void {
    if (this.clientEvents === 0) return;
    out.writer.byte(RECORD_VERSION_DROPS);
    out.writer.varint(this.drops);
    out.writer.varint(this.clientEvents);
    out.put(KEY);
  }

  /** Loads the record, or returns false for any other record. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (key !== KEY) return false;
    const reader = openRecord(value, RECORD_VERSION_DROPS);
    this.drops = reader.varint();
    this.clientEvents = reader.varint();
    reader.end();
    return true;
  }
}
