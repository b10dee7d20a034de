/**
 * In MQTT 3.1.1 a broker refuses a message by hanging up, and that message would hold up the bridge for ever. But a broker with a full
 * disk hangs up on all messages. So a message is a dead letter only if its last connection has delivered another. Otherwise it is set
 * aside, and the machine's rule of blame decides.
 */

import { limits } from "../../../base/limits/limits.js";
import type { Acknowledgement } from "../../../state-machine/command.js";
import type { Consumer } from "../../../state-machine/consumers/consumer-view.js";
import type { Lease } from "../../../state-machine/effects.js";
import { ackOf } from "../parts.js";

/** A job before which another one is sent as a probe, and the number of earlier probes. */
export interface Probing {
  readonly job: number;
  readonly probes: number;
}

/** A connection that ended while one job was the only one without a PUBACK. */
export interface HangUp {
  readonly lease: Lease;
  readonly lane: number;
  readonly reason: string;
  readonly hasDelivered: boolean;
}

/** One lost connection says nothing about a message. */
const ENDS_MIN = 2;
const TOPICS_MAX = 10_000;

function attemptsOf({ settings }: Consumer): number {
  return Math.max(ENDS_MIN, settings.maxAttempts);
}

export class Suspects {
  /** The job on which the last connections ended. `untilProbe` counts the further ends before a probe goes ahead of it. */
  #suspect = { job: 0, ends: 0, probes: 0, untilProbe: 0, wasProbed: false };
  /** The topics that had such a dead letter. Their next suspects are set aside early, since a whole topic may be refused. */
  readonly #topics = new Set<number>();

  /** Whether the last suspect has attempts left. */
  hasAttempts(consumer: Consumer): boolean {
    return this.#suspect.ends < attemptsOf(consumer);
  }

  /** Returns the job's answer, or `null` if it stays open. */
  endedOn(consumer: Consumer, hangUp: HangUp): Acknowledgement | null {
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

  /** For a new connection. After a probe that failed, the suspect has a connection to itself, in case the outage is over. */
  toProbe(): Probing | null {
    const { job, probes, untilProbe, wasProbed } = this.#suspect;
    if (job === 0 || untilProbe > 0 || wasProbed) return null;
    this.#suspect.probes += 1;
    this.#suspect.wasProbed = true;
    return { job, probes };
  }
}
