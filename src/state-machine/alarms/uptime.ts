/**
 * The clock for alarm timers. It stops while the cluster cannot accept messages, so that an outage raises no
 * false alarms.
 *
 * While an alarm timer is running, the leader writes log entries at regular times as a heartbeat. If an entry
 * is late or comes from a new leader, the time since the previous entry is not counted. The cluster may have
 * been down, suspended or without a quorum, or its clock may have jumped.
 */
import type { ByteReader } from "../../base/codec/byte-reader.ts";
import type { ByteWriter } from "../../base/codec/byte-writer.ts";

/**
 * While an alarm timer is running, the leader must write log entries at known times. If an entry is more than
 * this late, the leader is considered to have stalled.
 */
const LATE_MS = 1_000;
/**
 * The longest time for which one outage postpones alarms, so that devices can reconnect. A device detects a
 * dead node after 1.5 keep-alive periods, commonly 90 seconds, and then backs off for up to two minutes.
 */
export const GRACE_MS = 300_000;
/**
 * After the leader process has frozen, alarms are postponed for this many times the length of the freeze.
 * That gives the node time to read the publishes that piled up in its sockets. Clients stay connected during
 * a freeze, so they need no time to reconnect.
 */
const GRACE_PER_LATE_MS = 3;
/**
 * The longest total time for which an alarm is postponed to let clients reconnect after outages. Without this
 * limit, a repeatedly failing node could suppress all alarms forever.
 */
const HELD_MS_MAX = 3 * GRACE_MS;

export class Uptime {
  /**
   * The sequence number of the most recently started alarm timer. It orders timers that start at the same
   * time.
   */
  turn = 0;
  /** The timestamp of the last applied batch of commands, on the cluster's replicated clock. */
  lastMs = 0;
  /**
   * Whether the cluster is unable to accept messages. If so, alarm timers do not count the time until the
   * next batch of commands is applied.
   */
  isOutage = false;
  #downMs = 0;
  /**
   * When a disruption last forced clients to reconnect, on the cluster's replicated clock. They are expected
   * to have reconnected by `#graceEndsMs`.
   */
  #troubleMs = 0;
  #graceEndsMs = 0;

  get nowMs(): number {
    return this.lastMs - this.#downMs;
  }

  /**
   * Advances the alarm timers to `timeMs`, the timestamp of a new Raft log entry.
   *
   * `expectedMs` is when that entry was expected, or 0. If it came much later, the cluster was down and
   * devices could not publish, so the timers do not advance.
   *
   * `slew` is how much too fast the leader's clock may run, such as 0.05 for 5%. The timers are slowed by
   * that much, so that no alarm is early.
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
   * Returns when an alarm timer fires, on the cluster's replicated clock. The timer started when `this.nowMs`
   * was `fromMs`, and runs for `lengthMs`, not counting outages.
   *
   * After an outage, it also waits for devices to reconnect. That wait ends at most `HELD_MS_MAX` after the
   * timer's normal end, or after the alarm rule's last edit (`ruleSetMs`) if that is later.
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
