/**
 * The downtime that the log's time has missed, because the cluster started with clocks that had stood still.
 * The time cannot jump afterwards without cutting new durations short, so older durations are shortened
 * instead. Stored messages are not rewritten: readers get their expiry through `current`. Since behaviour 9.
 *
 *     downtime   count (stoppedMs lengthMs)...
 */
import { lowerBound } from "../../../common/search.js";
import type { StoredMessage } from "../effects.js";
import type { RecordBatch } from "../records/record-batch.js";
import { openRecord, type StateRecord } from "../records/records.js";
import type { CountDowntimeCommand } from "./commands.js";

type Stop = Pick<CountDowntimeCommand, "stoppedMs" | "lengthMs">;

const KEY = "downtime";
const RECORD_VERSION = 9;
/** Enough for a computer that is switched off every night for ten years. The oldest stop is dropped first. */
const STOPS_MAX = 4_096;

/** Returns the new end of a duration that began before the stop. An end of 0, which means never, stays. */
export function shortened(endMs: number, { stoppedMs, lengthMs }: Stop): number {
  return Math.min(endMs, Math.max(stoppedMs + 1, endMs - lengthMs));
}

export class MissedDowntime {
  /** Oldest first. */
  #stops: readonly Stop[] = [];
  #isChanged = false;

  /** The time of the latest stop; 0 for none. A cache of messages is out of date when this changes. */
  get lastStopMs(): number {
    return this.#stops.at(-1)?.stoppedMs ?? 0;
  }

  /** Returns messages from the store with their current expiry. It must be applied to each only once. */
  current(messages: readonly StoredMessage[]): readonly StoredMessage[] {
    if (this.#stops.length === 0) return messages;
    return messages.map((message) => {
      const expiresAtMs = message.expiresAtMs && this.#expiryOf(message);
      return expiresAtMs === message.expiresAtMs ? message : { ...message, expiresAtMs };
    });
  }

  add({ stoppedMs, lengthMs }: Stop): void {
    this.#stops = [...this.#stops, { stoppedMs, lengthMs }].slice(-STOPS_MAX);
    this.#isChanged = true;
  }

  writeChanges(out: RecordBatch): void {
    if (this.#isChanged) this.writeAll(out);
    this.#isChanged = false;
  }

  writeAll(out: RecordBatch): void {
    if (this.#stops.length === 0) return;
    const { writer } = out;
    writer.byte(RECORD_VERSION);
    writer.varint(this.#stops.length);
    for (const { stoppedMs, lengthMs } of this.#stops) {
      writer.varint(stoppedMs);
      writer.varint(lengthMs);
    }
    out.put(KEY);
  }

  /** See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (key !== KEY) return false;
    const reader = openRecord(value, RECORD_VERSION);
    this.#stops = reader.list(() => ({ stoppedMs: reader.varint(), lengthMs: reader.varint() }));
    reader.end();
    return true;
  }

  #expiryOf({ timestampMs, expiresAtMs }: StoredMessage): number {
    const stops = this.#stops;
    let endMs = expiresAtMs;
    for (let at = lowerBound(stops.length, (i) => (stops[i]?.stoppedMs ?? 0) >= timestampMs); ; at += 1) {
      const stop = stops[at];
      if (stop === undefined || endMs <= stop.stoppedMs) return endMs;
      endMs = shortened(endMs, stop);
    }
  }
}
