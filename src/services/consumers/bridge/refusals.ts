/**
 * Tracks, for one bridge connection, the topics whose messages the remote broker rejects in a PUBACK.
 *
 * A rejected message is retried later, and the rest of its topic waits. The rejection should use up a
 * delivery attempt only if the message is at fault, and not during an outage. This file collects the
 * evidence: whether the broker accepts other messages, and whether it rejects the whole topic.
 */
import type { Clock } from "../../../base/runtime/clock.js";
import type { ConsumerJob } from "../../../state-machine/consumers/consumer-view.js";

type JobRef = Pick<ConsumerJob, "number" | "lane">;

interface Refusal {
  /**
   * The job number of the last message that the remote broker rejected on this topic. `acceptedBefore` is how
   * many messages it had accepted on this connection when it first rejected that one.
   */
  job: number;
  acceptedBefore: number;
  isBlamed: boolean;
  /**
   * How many consecutive messages of this topic the remote broker has rejected until they became dead
   * letters. The message that is currently being retried is not counted.
   */
  deaths: number;
  /**
   * The job numbers of this topic's messages that the remote broker accepted after rejecting an earlier one.
   * If it accepts the earlier one on a retry, they are sent again to restore the order.
   */
  readonly arrived: Set<number>;
}

/**
 * For this long after the remote broker has accepted a message, the broker is assumed to be healthy. If it
 * again rejects an earlier message during that time, that message is blamed instead of an outage.
 */
const PROOF_MS = 60_000;
/**
 * The number of consecutive dead letters after which the whole topic is considered rejected. Its messages are
 * then no longer retried, because retrying each of them would let the backlog grow without bound.
 */
const CONSECUTIVE_DEAD_LETTERS_MAX = 3;
/**
 * The maximum number of topics for which a bridge connection remembers the remote broker's rejections. The
 * oldest entries are evicted. For those topics, the state machine decides without this history whether a
 * rejection uses up a delivery attempt.
 */
const TOPICS_MAX = 10_000;

export class Refusals {
  readonly #clock: Clock;
  /**
   * The topics on which the remote broker has rejected messages, keyed by topic id. The topic with the most
   * recent rejection comes last.
   */
  readonly #topics = new Map<number, Refusal>();
  #accepted = 0;
  #acceptedAtMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#topics.size === 0;
  }

  /**
   * Records that the remote broker accepted a message. Passing its topic id as `lane` also clears the
   * rejections recorded for that topic. Do so only if no earlier message of the topic is still undelivered.
   */
  accepted(lane?: number): void {
    this.#accepted += 1;
    if (this.isEmpty) return;
    this.#acceptedAtMs = this.#clock.monotonicMs();
    if (lane !== undefined) this.#topics.delete(lane);
  }

  /**
   * Records that the remote broker accepted a message although it had rejected an earlier message of the same
   * topic.
   */
  overtook({ number, lane }: JobRef): void {
    this.accepted();
    this.#topics.get(lane)?.arrived.add(number);
  }

  /**
   * Returns whether the remote broker rejected a message of a topic but accepted later ones. `lane` is the
   * topic id.
   */
  isOvertaken(lane: number): boolean {
    return (this.#topics.get(lane)?.arrived.size ?? 0) > 0;
  }

  /**
   * Returns whether a message need not be sent again, because the remote broker accepted it while rejecting
   * an earlier one. Call this only for the oldest unfinished message of a topic. It returns true at most once
   * per message.
   */
  hasArrived({ number, lane }: JobRef): boolean {
    const arrived = this.#topics.get(lane)?.arrived;
    if (arrived?.delete(number) !== true) return false;
    if (arrived.size === 0) this.#topics.delete(lane);
    return true;
  }

  /**
   * Records that the remote broker rejected a message. Returns true if the broker seems to reject the whole
   * topic, in which case the message should become a dead letter without a retry.
   */
  refused({ number, lane }: JobRef): boolean {
    const first = { job: number, acceptedBefore: this.#accepted, isBlamed: false };
    const refusal = this.#topics.get(lane) ?? { ...first, deaths: 0, arrived: new Set() };
    if (refusal.job !== number) {
      if (refusal.arrived.size > 0) refusal.deaths = 0;
      else if (refusal.isBlamed) refusal.deaths += 1;
      Object.assign(refusal, first);
    }
    this.#topics.delete(lane);
    this.#topics.set(lane, refusal);
    for (const oldest of this.#topics.keys()) {
      if (this.#topics.size <= TOPICS_MAX) break;
      this.#topics.delete(oldest);
    }
    return refusal.deaths >= CONSECUTIVE_DEAD_LETTERS_MAX && this.#hasProof();
  }

  /**
   * Returns whether the remote broker's latest rejection on a topic was the message's own fault, and so uses
   * up a delivery attempt. That is assumed if the broker has accepted other messages since, which rules out
   * an outage. `lane` is the topic id.
   */
  isToBlame(lane: number): boolean {
    const refusal = this.#topics.get(lane);
    if (refusal === undefined) return false;
    return refusal.arrived.size > 0 || (this.#accepted > refusal.acceptedBefore && this.#hasProof());
  }

  /**
   * Marks the message that the remote broker last rejected on a topic as being at fault, provided that the
   * broker has accepted other messages since. Returns whether it was marked. `lane` is the topic id.
   */
  blame(lane: number): boolean {
    const refusal = this.isToBlame(lane) && this.#topics.get(lane);
    if (refusal) refusal.isBlamed = true;
    return Boolean(refusal);
  }

  #hasProof(): boolean {
    return this.#clock.monotonicMs() - this.#acceptedAtMs <= PROOF_MS;
  }
}
