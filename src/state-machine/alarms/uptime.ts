/**
 * A clock that runs only while the cluster can take messages. While an alarm waits, the leader has to write an entry by a known time. If
 * that comes late, or from another leader, the gap before it does not count: the cluster was down, asleep or without a majority, or its
 * clock has leapt.
 */
import type { ByteReader } from "../../base/codec/byte-reader.js";
import type { ByteWriter } from "../../base/codec/byte-writer.js";

/** A tick that is later than this shows that the leader stood still. */
const LATE_MS = 1_000;
/** A device notices a dead node after one and a half keep-alive periods, commonly 90 seconds, and backs off for up to two minutes. */
export const GRACE_MS = 300_000;
/** After a mere stall the connections are still there, and only what waits in them has to be read. */
const GRACE_PER_LATE_MS = 3;
/** A node that fails again and again must not hold back all alarms for ever. */
const HELD_MS_MAX = 3 * GRACE_MS;

export class Uptime {
  /** The log's time of the last envelope. */
  lastMs = 0;
  /** The gap up to the next envelope does not count. */
  isOutage = false;
  #downMs = 0;
  /** When clients last had to come back, and by when they should have. */
  #troubleMs = 0;
  #graceEndsMs = 0;

  get nowMs(): number {
    return this.lastMs - this.#downMs;
  }

  /** `owedMs` is 0 if no entry was owed. The log's time may have run fast by the fraction `slew`. */
  advance(timeMs: number, owedMs: number, slew: number): void {
    const { lastMs, isOutage } = this;
    const lateMs = owedMs === 0 ? 0 : timeMs - Math.max(owedMs, lastMs);
    this.lastMs = timeMs;
    this.isOutage = false;
    if (isOutage || lateMs > LATE_MS) {
      this.#downMs += timeMs - lastMs;
      this.beginGrace(isOutage ? GRACE_MS : Math.min(GRACE_MS, GRACE_PER_LATE_MS * lateMs));
    } else this.#downMs += Math.floor(slew * timeMs) - Math.floor(slew * lastMs);
  }

  /** Some clients have lost their connections. */
  beginGrace(graceMs = GRACE_MS, atMs = this.lastMs): void {
    this.#troubleMs = Math.max(this.#troubleMs, atMs);
    this.#graceEndsMs = Math.max(this.#graceEndsMs, atMs + graceMs);
  }

  /** The log's time at which a wait ends that began at `fromMs` of this clock. */
  endOf(fromMs: number, lengthMs: number, ruleSetMs: number): number {
    const endMs = fromMs + lengthMs + this.#downMs;
    const latestMs = Math.max(endMs, ruleSetMs) + HELD_MS_MAX;
    return Math.max(endMs, Math.min(this.#graceEndsMs, this.#troubleMs + lengthMs, latestMs));
  }

  write(writer: ByteWriter): void {
    for (const ms of [this.lastMs, this.#downMs, this.#troubleMs, this.#graceEndsMs]) writer.varint(ms);
    writer.byte(Number(this.isOutage));
  }

  read(reader: ByteReader): void {
    this.lastMs = reader.varint();
    this.#downMs = reader.varint();
    this.#troubleMs = reader.varint();
    this.#graceEndsMs = reader.varint();
    this.isOutage = reader.flag();
  }
}
