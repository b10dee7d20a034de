/**
 * The time for which the cluster has been able to hear its clients. While an alarm waits, the leader owes an entry by a known time. If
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

export class Hearing {
  /** The log's time of the last envelope. */
  lastMs = 0;
  /** The gap up to the next envelope does not count. */
  isDeaf = false;
  #deafMs = 0;
  /** When clients last had to come back, and by when they should have. */
  #troubleMs = 0;
  #graceEndsMs = 0;

  get nowMs(): number {
    return this.lastMs - this.#deafMs;
  }

  /** `owedMs` is 0 if no entry was owed. The log's time may have run fast by the fraction `slew`. */
  advance(timeMs: number, owedMs: number, slew: number): void {
    const { lastMs, isDeaf } = this;
    const lateMs = owedMs === 0 ? 0 : timeMs - Math.max(owedMs, lastMs);
    this.lastMs = timeMs;
    this.isDeaf = false;
    if (isDeaf || lateMs > LATE_MS) {
      this.#deafMs += timeMs - lastMs;
      this.disturbed(isDeaf ? GRACE_MS : Math.min(GRACE_MS, GRACE_PER_LATE_MS * lateMs));
    } else this.#deafMs += Math.floor(slew * timeMs) - Math.floor(slew * lastMs);
  }

  /** Some clients have lost their connections. */
  disturbed(graceMs = GRACE_MS, atMs = this.lastMs): void {
    this.#troubleMs = Math.max(this.#troubleMs, atMs);
    this.#graceEndsMs = Math.max(this.#graceEndsMs, atMs + graceMs);
  }

  /** The log's time at which a wait ends that began at `fromMs` of this clock. */
  endOf(fromMs: number, lengthMs: number, ruleSetMs: number): number {
    const endMs = fromMs + lengthMs + this.#deafMs;
    const latestMs = Math.max(endMs, ruleSetMs) + HELD_MS_MAX;
    return Math.max(endMs, Math.min(this.#graceEndsMs, this.#troubleMs + lengthMs, latestMs));
  }

  write(writer: ByteWriter): void {
    for (const ms of [this.lastMs, this.#deafMs, this.#troubleMs, this.#graceEndsMs]) writer.varint(ms);
    writer.byte(Number(this.isDeaf));
  }

  read(reader: ByteReader): void {
    this.lastMs = reader.varint();
    this.#deafMs = reader.varint();
    this.#troubleMs = reader.varint();
    this.#graceEndsMs = reader.varint();
    this.isDeaf = reader.flag();
  }
}
