/**
 * Identifies messages that make the remote broker disconnect.
 *
 * An MQTT 3.1.1 broker rejects a message by closing the connection, so one bad message could block the bridge
 * forever. However, a broker with a full disk disconnects on every message. A message therefore becomes a
 * dead letter only if the last connection that it failed on delivered another message. Otherwise its job is
 * deferred, and the state machine decides whether the failure counts as an attempt.
 */

import { limits } from "../../../base/limits/limits.js";
import type { JobAcknowledgement } from "../../../state-machine/command.js";
import type { Consumer } from "../../../state-machine/consumers/consumer-view.js";
import type { Lease } from "../../../state-machine/effects.js";
import { ackOf } from "../parts.js";

/**
 * A request to send another job as a test (probe) ahead of `job`, which is suspected of causing disconnects.
 * `probes` is the number of earlier probes for that job.
 */
export interface Probing {
  readonly job: number;
  readonly probes: number;
}

/** Describes a connection that closed while exactly one job was awaiting a PUBACK. */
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
   * Tracks the message (`job`) that is suspected of making the remote broker disconnect. `ends` counts the
   * connections that closed while it was in flight. After `untilProbe` more, another message is sent ahead of
   * it to test whether the broker accepts anything.
   */
  #suspect = { job: 0, ends: 0, probes: 0, untilProbe: 0, wasProbed: false };
  /**
   * The ids of the topics in which a message became a dead letter for making the remote broker disconnect.
   * The broker may reject the whole topic, so the bridge postpones its other messages after fewer
   * disconnects.
   */
  readonly #topics = new Set<number>();

  /** Returns whether the job suspected of causing disconnects has delivery attempts left. */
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
    if (!consumer.setsAside || !(wasProbed || isEarly)) return null;
    suspect.untilProbe = wasProbed ? 1 : Math.max(1, suspect.untilProbe);
    return { ...ackOf(lease, "failed", reason), afterMs: isEarly ? limits.bridgePauseMsMax : null };
  }

  /**
   * Decides whether a new connection should first test the remote broker with a message other than the one
   * suspected of causing disconnects. Returns `null` if not. After a failed test, the next connection tries
   * the suspected message itself, in case the outage is over.
   */
  toProbe(): Probing | null {
    const { job, probes, untilProbe, wasProbed } = this.#suspect;
    if (job === 0 || untilProbe > 0 || wasProbed) return null;
    this.#suspect.probes += 1;
    this.#suspect.wasProbed = true;
    return { job, probes };
  }
}
