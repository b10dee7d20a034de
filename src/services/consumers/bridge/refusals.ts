/**
 * Tracks, for one bridge connection, the topics whose messages the remote broker rejects in a PUBACK.
 *
 * The state machine postpones a rejected message and the rest of its topic. It also decides whether the
 * rejection uses up one of the message's delivery attempts. This file adds two facts to that decision:
 * whether a later message of the same topic was accepted, and whether the whole topic is being rejected.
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
   * How many messages of this topic in a row became dead letters before the one that is now being rejected.
   */
  deaths: number;
  /**
   * The job numbers of this topic's messages that the remote broker accepted after rejecting an earlier one.
   * If it accepts the earlier one on a retry, they are sent again to restore the order.
   */
  readonly arrived: Set<number>;
}

/** How long an accepted message counts as evidence that the remote broker is working. */
const PROOF_MS = 60_000;
/**
 * The number of consecutive dead letters after which the whole topic is considered rejected. Its messages are
 * then no longer retried, because retrying each of them would let the backlog grow without bound.
 */
const CONSECUTIVE_DEAD_LETTERS_MAX = 3;
/**
 * The maximum number of topics whose rejections are tracked. The oldest are evicted, and the state machine
 * alone then decides whether their failures count as attempts.
 */
const TOPICS_MAX = 10_000;

export class Refusals {
  readonly #clock: Clock;
  /** The rejection state of each topic, keyed by lane (topic id), least recently rejected first. */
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
   * Records that the remote broker accepted a message. If the message was next in its topic's order, pass the
   * topic id as `lane`, so that the topic's earlier rejections are forgotten.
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
   * Returns whether the remote broker has already accepted this job, which must be the oldest unfinished job
   * of its topic. The call removes the record, so it returns true only once per job.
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
   * Returns whether the topic's latest rejection counts as a delivery attempt, regardless of what the state
   * machine has seen. It counts if other messages have been accepted since, which rules out an outage.
   */
  isToBlame(lane: number): boolean {
    const refusal = this.#topics.get(lane);
    if (refusal === undefined) return false;
    return refusal.arrived.size > 0 || (this.#accepted > refusal.acceptedBefore && this.#hasProof());
  }

  /**
   * Returns whether the remote broker's latest rejection on a topic uses up one of the message's delivery
   * attempts (see `isToBlame`), and records it if so. `lane` is the topic id.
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
