/**
 * Identifies messages that make the remote broker disconnect.
 *
 * An MQTT 3.1.1 broker rejects a message by closing the connection, so one bad message could block the bridge
 * forever. But a disconnect does not prove that the message is bad: a broker with a full disk disconnects on
 * every message.
 *
 * So this code makes a message a dead letter only if the broker accepted another one on the same connection.
 * Otherwise the message is retried later.
 */

import { limits } from "../../../base/limits/limits.ts";
import type { JobAcknowledgement } from "../../../state-machine/command.ts";
import type { Consumer } from "../../../state-machine/consumers/consumer-view.ts";
import type { Lease } from "../../../state-machine/effects.ts";
import { ackOf } from "../parts.ts";

/**
 * Tells a new bridge connection to test the remote broker by first sending a message other than the one
 * suspected of causing disconnects. `job` is the number of the suspected message, and `probes` counts the
 * earlier tests.
 */
export interface Probing {
  readonly job: number;
  readonly probes: number;
}

/**
 * Describes a bridge connection that closed while exactly one message was awaiting a PUBACK, so that message
 * may be the cause.
 */
export interface HangUp {
  readonly lease: Lease;
  readonly lane: number;
  readonly reason: string;
  readonly hasDelivered: boolean;
}

/**
 * The minimum number of disconnects before a message is treated as their cause. A single one proves nothing.
 */
const ENDS_MIN = 2;
const TOPICS_MAX = 10_000;

function attemptsOf({ settings }: Consumer): number {
  return Math.max(ENDS_MIN, settings.maxAttempts);
}

export class PoisonMessageDetector {
  /**
   * Tracks the message that is suspected of making the remote broker disconnect. To rule out a general
   * outage, the bridge sometimes sends a different message first, as a test.
   *
   * - `job`: the suspected message's number in the delivery queue.
   * - `ends`: how many connections have closed on it.
   * - `probes`: how many tests have been started.
   * - `untilProbe`: how many more disconnects to wait for before the next test.
   * - `wasProbed`: whether the latest connection was told to run a test.
   */
  #suspect = { job: 0, ends: 0, probes: 0, untilProbe: 0, wasProbed: false };
  /**
   * The ids of the topics that the remote broker may forbid. On each, the bridge has already given up on a
   * message that kept making that broker disconnect. If another message on such a topic causes disconnects,
   * the bridge postpones it after fewer attempts.
   */
  readonly #topics = new Set<number>();

  /**
   * Returns whether the message suspected of making the remote broker disconnect has delivery attempts left.
   * Each disconnect uses up one.
   */
  hasAttempts(consumer: Consumer): boolean {
    return this.#suspect.ends < attemptsOf(consumer);
  }

  /**
   * Records that the remote broker disconnected while exactly one message was awaiting a PUBACK. Returns the
   * acknowledgement to submit for that message, which marks it as failed or makes it a dead letter. Returns
   * `null` if the bridge should simply send it again.
   */
  endedOn(consumer: Consumer, hangUp: HangUp): JobAcknowledgement | null {
    const { lease, lane, hasDelivered } = hangUp;
    if (this.#suspect.job !== lease.number)
      this.#suspect = {
        job: lease.number,
        ends: 0,
        probes: 0,
        untilProbe: attemptsOf(consumer) - 1,
        wasProbed: false,
      };
    const suspect = this.#suspect;
    const { wasProbed } = suspect;
    suspect.wasProbed = false;
    suspect.ends += 1;
    suspect.untilProbe = Math.max(0, suspect.untilProbe - 1);
    const reason = `${suspect.ends} connections ended on this message: ${hangUp.reason}`;
    if (hasDelivered && !this.hasAttempts(consumer)) {
      if (this.#topics.size === TOPICS_MAX) this.#topics.clear();
      this.#topics.add(lane);
      return ackOf(lease, "dead", reason);
    }
    const isEarly = this.#topics.has(lane) && suspect.ends >= ENDS_MIN;
    if (!wasProbed && !isEarly) return null;
    suspect.untilProbe = wasProbed ? 1 : Math.max(1, suspect.untilProbe);
    return { ...ackOf(lease, "failed", reason), afterMs: isEarly ? limits.bridgePauseMsMax : null };
  }

  /**
   * Called for each new bridge connection. If one message keeps making the remote broker disconnect, returns
   * an instruction to send a different message first, as a test. Otherwise returns `null`. Two connections in
   * a row never both test, so the suspected message is still retried in case the broker has recovered.
   */
  toProbe(): Probing | null {
    const { job, probes, untilProbe, wasProbed } = this.#suspect;
    if (job === 0 || untilProbe > 0 || wasProbed) return null;
    this.#suspect.probes += 1;
    this.#suspect.wasProbed = true;
    return { job, probes };
  }
}
