/**
 * A clock for alarms that runs only while the cluster can accept messages. While an alarm is waiting, the
 * leader must write a log entry by a known time. If that entry is late or comes from a new leader, the gap
 * before it is not counted: the cluster was down, suspended or without a quorum, or its clock jumped.
 */
import type { ByteReader } from "../../base/codec/byte-reader.js";
import type { ByteWriter } from "../../base/codec/byte-writer.js";

/** How late an expected log entry may be before the leader is considered to have stalled. */
const LATE_MS = 1_000;
/**
 * How long alarms are postponed after an outage, so that devices can reconnect. A device detects a dead node
 * after 1.5 keep-alive periods, commonly 90 seconds, and then backs off for up to two minutes.
 */
export const GRACE_MS = 300_000;
/**
 * The grace period after a stall, as a multiple of the stall's length. It can be short, because connections
 * survive a stall and only their buffered data has to be read.
 */
const GRACE_PER_LATE_MS = 3;
/**
 * The longest that grace periods can postpone an alarm, so that a repeatedly failing node cannot suppress all
 * alarms forever.
 */
const HELD_MS_MAX = 3 * GRACE_MS;

export class Uptime {
  /** The log time of the last applied batch of commands. */
  lastMs = 0;
  /** Whether the time until the next batch of commands counts as downtime. */
  isOutage = false;
  #downMs = 0;
  /**
   * The log time at which clients were last forced to reconnect. They are expected back by `#graceEndsMs`.
   */
  #troubleMs = 0;
  #graceEndsMs = 0;

  get nowMs(): number {
    return this.lastMs - this.#downMs;
  }

  /**
   * Advances the clock to log time `timeMs`, excluding downtime. `expectedMs` is the time by which a log
   * entry was expected, or 0 if none was. `slew` is the fraction by which log time may have run fast.
   */
  advance(timeMs: number, expectedMs: number, slew: number): void {
    const { lastMs, isOutage } = this;
    const lateMs = expectedMs === 0 ? 0 : timeMs - Math.max(expectedMs, lastMs);
    this.lastMs = timeMs;
    this.isOutage = false;
    if (isOutage || lateMs > LATE_MS) {
      this.#downMs += timeMs - lastMs;
      this.beginGrace(isOutage ? GRACE_MS : Math.min(GRACE_MS, GRACE_PER_LATE_MS * lateMs));
    } else this.#downMs += Math.floor(slew * timeMs) - Math.floor(slew * lastMs);
  }

  /**
   * Starts or extends the grace period in which alarms are postponed while disconnected clients reconnect.
   */
  beginGrace(graceMs = GRACE_MS, atMs = this.lastMs): void {
    this.#troubleMs = Math.max(this.#troubleMs, atMs);
    this.#graceEndsMs = Math.max(this.#graceEndsMs, atMs + graceMs);
  }

  /**
   * Returns the log time at which a wait of `lengthMs` ends, allowing for downtime and any grace period.
   * `fromMs` is the start of the wait on this clock.
   */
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
