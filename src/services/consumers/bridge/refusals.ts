/**
 * Tracks, for one bridge connection, the topics whose messages the remote broker rejects in a PUBACK.
 *
 * A rejected message is retried later, and the rest of its topic waits. The rejection should use up a
 * delivery attempt only if the message is at fault, and not during an outage. This file collects the
 * evidence: whether the broker accepts other messages, and whether it rejects the whole topic.
 */
import type { Clock } from "../../../base/runtime/clock.ts";
import type { ConsumerJob } from "../../../state-machine/consumers/consumer-view.ts";

type JobRef = Pick<ConsumerJob, "number" | "lane">;

interface Refusal {
  /**
   * Identifies the last message that the remote broker rejected on this topic, by its number in the delivery
   * queue. `acceptedBefore` is the connection's count of accepted messages at the first rejection. If the
   * count has grown since, the broker is working and the message is probably at fault.
   */
  job: number;
  acceptedBefore: number;
  isBlamed: boolean;
  /**
   * How many messages in a row on this topic have become dead letters because the remote broker kept
   * rejecting them. A high count suggests that the broker forbids the whole topic. The message now being
   * retried is not counted.
   */
  deaths: number;
  /**
   * The numbers of this topic's messages that reached the remote broker ahead of a rejected one. For example,
   * if it rejects message 1 but accepts 2 and 3, this holds 2 and 3. If a retry of 1 then succeeds, 2 and 3
   * are sent again, so that they end up after it.
   */
  readonly arrived: Set<number>;
}

/**
 * How long an accepted message counts as proof that the remote broker is working. If the broker keeps
 * rejecting some other message during that time, the bridge concludes that this other message is at fault.
 */
const PROOF_MS = 60_000;
/**
 * After this many messages in a row on one topic have become dead letters, the bridge assumes that the remote
 * broker forbids the topic. Further rejected messages on it then become dead letters at once. Retrying each
 * one would be so slow that the topic's backlog could grow without bound.
 */
const CONSECUTIVE_DEAD_LETTERS_MAX = 3;
/**
 * The maximum number of topics for which a bridge connection remembers that the remote broker rejected a
 * message. Beyond that, the topic with the oldest rejection is forgotten, and its next rejection is handled
 * like a first one.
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
   * Records that the remote broker accepted a message. If all earlier messages on its topic are finished,
   * pass the topic's id as `lane`. The topic then counts as working again, and its past rejections are
   * forgotten.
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
   * Returns whether the remote broker has already accepted this queued message, so that it need not be sent
   * again. For example, if it rejected message 1 of a topic but accepted message 2, both stay queued while 1
   * is retried.
   *
   * It returns true only once per message, so call it only when the message is first in its topic's queue.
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
   * Returns whether the message that the remote broker last rejected on a topic is itself at fault. That is
   * assumed if the broker has accepted other messages since, which rules out an outage. The rejection then
   * uses up one of the message's delivery attempts. `lane` is the topic id.
   */
  isToBlame(lane: number): boolean {
    const refusal = this.#topics.get(lane);
    if (refusal === undefined) return false;
    return refusal.arrived.size > 0 || (this.#accepted > refusal.acceptedBefore && this.#hasProof());
  }

  /**
   * Decides whether the message that the remote broker last rejected on a topic is itself at fault, and
   * records and returns the answer. It is at fault if the broker has accepted other messages since, which
   * rules out an outage. `lane` is the topic id.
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
