/**
 * What one connection knows of the topics whose messages the other broker refuses in a PUBACK. The machine sets a refused job aside,
 * makes its topic wait, and has the rule of blame. A connection sees more than the machine: that a later message of the same topic was
 * accepted, and that a topic is refused as a whole.
 */
import type { Clock } from "../../../base/runtime/clock.js";
import type { Job } from "../../../state-machine/consumers/consumer-view.js";

type Which = Pick<Job, "number" | "lane">;

interface Refusal {
  /** The topic's last refused job, and how many messages had been accepted when it was first refused. */
  job: number;
  acceptedBefore: number;
  isBlamed: boolean;
  /** The jobs before it that were given up, in a row. */
  deaths: number;
  /** Later jobs that were accepted. They go again only if an earlier one is accepted after them. */
  readonly arrived: Set<number>;
}

/** A message that was accepted longer ago says nothing about the other broker's present state. */
const PROOF_MS = 60_000;
/** After so many dead letters in a row the topic itself is refused. Retrying each of its messages would let its backlog grow for ever. */
const DEATHS_TO_BAR = 3;
/** The oldest topics beyond this are forgotten, which leaves them to the machine's rule. */
const TOPICS_MAX = 10_000;

export class Refusals {
  readonly #clock: Clock;
  /** By lane, least recent first. */
  readonly #topics = new Map<number, Refusal>();
  #accepted = 0;
  #acceptedAtMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#topics.size === 0;
  }

  /** The other broker has accepted a message. `lane` is that of a job which it has accepted in its turn. */
  accepted(lane?: number): void {
    this.#accepted += 1;
    if (this.isEmpty) return;
    this.#acceptedAtMs = this.#clock.monotonicMs();
    if (lane !== undefined) this.#topics.delete(lane);
  }

  /** The job was accepted behind a refused one of its topic. */
  overtook({ number, lane }: Which): void {
    this.accepted();
    this.#topics.get(lane)?.arrived.add(number);
  }

  /** Whether later jobs of the topic are at the other broker already. */
  isOvertaken(lane: number): boolean {
    return (this.#topics.get(lane)?.arrived.size ?? 0) > 0;
  }

  /** For the oldest unfinished job of a topic: whether it is at the other broker already. It is asked once. */
  hasArrived({ number, lane }: Which): boolean {
    const arrived = this.#topics.get(lane)?.arrived;
    if (arrived?.delete(number) !== true) return false;
    if (arrived.size === 0) this.#topics.delete(lane);
    return true;
  }

  /** Returns whether the job is to be given up without a retry. */
  refused({ number, lane }: Which): boolean {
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
    return refusal.deaths >= DEATHS_TO_BAR && this.#hasProof();
  }

  /** Whether the topic's last refusal spends an attempt, whatever the machine has seen. */
  isToBlame(lane: number): boolean {
    const refusal = this.#topics.get(lane);
    if (refusal === undefined) return false;
    return refusal.arrived.size > 0 || (this.#accepted > refusal.acceptedBefore && this.#hasProof());
  }

  /** Like `isToBlame`, and notes that the attempt is spent. */
  blame(lane: number): boolean {
    const refusal = this.isToBlame(lane) && this.#topics.get(lane);
    if (refusal) refusal.isBlamed = true;
    return Boolean(refusal);
  }

  #hasProof(): boolean {
    return this.#clock.monotonicMs() - this.#acceptedAtMs <= PROOF_MS;
  }
}
