/**
 * Tracks outages that the cluster noticed only some time after restarting. For example, a computer without a
 * battery-backed clock starts with the time at which it was switched off, and learns the real time later.
 *
 * Moving the cluster's clock forward at that point would also cut short the timers started since the restart.
 * So the clock stays as it is, and only the timers from before the outage are shortened. Stored messages are
 * not rewritten; their expiry is shortened when they are read.
 *
 * One key-value record lists the start and length of each outage:
 *
 *     downtime   count (stoppedMs lengthMs)...
 */
import { lowerBound } from "../../../common/search.ts";
import type { StoredMessage } from "../message.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { openRecord, type StateRecord } from "../records/records.ts";
import type { CountDowntimeCommand } from "./commands.ts";

type Stop = Pick<CountDowntimeCommand, "stoppedMs" | "lengthMs">;

const KEY = "downtime";
const RECORD_VERSION = 9;
/**
 * The maximum number of recorded outages, beyond which the oldest is dropped. It is enough for a computer
 * that is switched off every night for ten years.
 */
const STOPS_MAX = 4_096;

/**
 * Returns a timer's corrected end time after an outage during which the cluster's clock stood still. For
 * example, a one-hour outage makes it up to an hour earlier. The timer must have started before the outage.
 * An end time of 0 means never, and is unchanged.
 */
export function shortened(endMs: number, { stoppedMs, lengthMs }: Stop): number {
  return Math.min(endMs, Math.max(stoppedMs + 1, endMs - lengthMs));
}

export class MissedDowntime {
  /**
   * The outages that the cluster's replicated clock did not count, because they were noticed only after the
   * restart. The oldest comes first.
   */
  #stops: readonly Stop[] = [];
  #isChanged = false;

  /**
   * The start time of the latest outage that the cluster noticed only after restarting, or 0 if there is
   * none. Noticing such an outage makes older messages expire sooner. Code that caches messages watches this
   * value to learn that its expiry times are out of date.
   */
  get lastStopMs(): number {
    return this.#stops.at(-1)?.stoppedMs ?? 0;
  }

  /**
   * Corrects the expiry times of messages that were just read from disk. If the cluster's clock stood still
   * during a one-hour outage, messages from before it must expire an hour earlier than stored. Do not pass
   * the result in again, or the hour is subtracted twice.
   */
  current(messages: readonly StoredMessage[]): readonly StoredMessage[] {
    if (this.#stops.length === 0) return messages;
    return messages.map((message) => {
      const expiresAtMs = message.expiresAtMs && this.expiryOf(message);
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

  /** Loads the downtime record, or returns false for any other record. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (key !== KEY) return false;
    const reader = openRecord(value, RECORD_VERSION);
    this.#stops = reader.list(() => ({ stoppedMs: reader.varint(), lengthMs: reader.varint() }));
    reader.end();
    return true;
  }

  /** Returns the corrected expiry time of a message that was just read from disk. */
  expiryOf({ timestampMs, expiresAtMs }: Pick<StoredMessage, "timestampMs" | "expiresAtMs">): number {
    const stops = this.#stops;
    let endMs = expiresAtMs;
    for (let at = lowerBound(stops.length, (i) => (stops[i]?.stoppedMs ?? 0) >= timestampMs); ; at += 1) {
      const stop = stops[at];
      if (stop === undefined || endMs <= stop.stoppedMs) return endMs;
      endMs = shortened(endMs, stop);
    }
  }
}
