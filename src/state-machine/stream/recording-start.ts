/**
 * The stream position at which the cluster reached the version that records dropped messages. Whether an
 * earlier message was dropped is not known. The record exists only if there are such messages:
 *
 *     drops-since   position
 */
import type { RecordBatch } from "../records/record-batch.js";
import { openRecord, RECORD_VERSION_DROPS, type StateRecord } from "../records/records.js";

const KEY = "drops-since";

export class RecordingStart {
  #position = 0;
  #isChanged = false;

  get position(): number {
    return this.#position;
  }

  set(position: number): void {
    this.#position = position;
    this.#isChanged = true;
  }

  writeChanges(out: RecordBatch): void {
    if (this.#isChanged) this.writeAll(out);
    this.#isChanged = false;
  }

  writeAll(out: RecordBatch): void {
    if (this.#position === 0) return;
    out.writer.byte(RECORD_VERSION_DROPS);
    out.writer.varint(this.#position);
    out.put(KEY);
  }

  /** Loads the record, or returns false for any other record. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (key !== KEY) return false;
    const reader = openRecord(value, RECORD_VERSION_DROPS);
    this.#position = reader.varint();
    reader.end();
    return true;
  }
}
