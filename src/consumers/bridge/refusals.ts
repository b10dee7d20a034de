/**
 * Decides what becomes of messages that the other broker refuses in a PUBACK. A refusal holds its topic, whose oldest message is then
 * tried alone, in rounds. A try spends an attempt only if the other broker has taken some message since the topic was held.
 */
import { limits } from "../../limits/limits.js";
import type { Cancel, Clock } from "../../runtime/clock.js";
import type { Consumer, Job } from "../../state-machine/consumers/consumer-view.js";
import type { Patience } from "./patience.js";

type Which = Pick<Job, "number" | "lane">;

interface Hold {
  /** How many messages had been taken when it began. */
  readonly takenBefore: number;
  /** Whose turn it is: the oldest message's, or that of a later one which may show that the topic is not refused as a whole. */
  due: "oldest" | "later" | null;
  /** The oldest message, while it is being tried. */
  trying: number | null;
  attempts: number;
  deaths: number;
  /** The later messages that have been answered. */
  readonly refused: Set<number>;
  readonly arrived: Set<number>;
}

/** A message that was taken longer ago says nothing about the other broker's present state. */
const PROOF_MS = 60_000;
/** After so many dead letters in a row the topic itself is refused. Trying each message alone would let its backlog hold up the others. */
const DEATHS_TO_BAR = 3;

export class Refusals {
  readonly #clock: Clock;
  readonly #patience: Patience;
  readonly #roundBegins: () => void;
  /** All by lane. */
  readonly #holds = new Map<number, Hold>();
  readonly #barred = new Set<number>();
  /** Messages that were taken behind one that then died. They need not go again. */
  readonly #arrived = new Map<number, Set<number>>();
  #taken = 0;
  #takenAtMs = 0;
  /** The rounds since a message was taken. */
  #rounds = 0;
  #cancelRound: Cancel | null = null;

  constructor(clock: Clock, patience: Patience, roundBegins: () => void) {
    this.#clock = clock;
    this.#patience = patience;
    this.#roundBegins = roundBegins;
  }

  stop(): void {
    this.#cancelRound?.();
  }

  holds(lane: number): boolean {
    return this.#holds.has(lane);
  }

  /** Those of the jobs that may be sent now. They must be given oldest first, and each that is returned must be sent. */
  *sendable(jobs: readonly Job[]): Generator<Job> {
    for (const job of jobs) {
      const hold = this.#holds.get(job.lane);
      if (hold?.due === null || (hold?.due === "later" && hold.refused.has(job.number))) continue;
      if (hold?.due === "oldest") hold.trying = job.number;
      if (hold !== undefined) hold.due = null;
      yield job;
    }
  }

  /** Whether a job that is about to be sent is at the other broker already, and in its order. */
  hasArrived({ number, lane }: Which): boolean {
    const arrived = this.#arrived.get(lane);
    if (arrived === undefined) return false;
    const has = arrived.delete(number);
    if (!has || arrived.size === 0) this.#arrived.delete(lane);
    return has;
  }

  /** The other broker has taken a message. */
  proven(): void {
    this.#taken += 1;
    this.#patience.renew();
    if (this.#holds.size === 0) return;
    this.#takenAtMs = this.#clock.monotonicMs();
    if (this.#rounds > 1) {
      this.#cancelRound?.();
      this.#cancelRound = null;
    }
    this.#rounds = 0;
    this.#planRound();
  }

  /** `null` leaves the job open. */
  accepted({ number, lane }: Which): "done" | null {
    const hold = this.#holds.get(lane);
    if (hold?.trying === number) this.#holds.delete(lane);
    else hold?.arrived.add(number);
    this.#barred.delete(lane);
    this.proven();
    return this.#holds.has(lane) ? null : "done";
  }

  /** `null` leaves the job open. */
  refused({ number, lane }: Which, consumer: Consumer): "dead" | null {
    if (this.#barred.has(lane)) return "dead";
    const hold = this.#holds.get(lane) ?? this.#hold(lane);
    const isFirst = hold.refused.size === 0;
    hold.refused.add(number);
    this.#planRound();
    if (!isFirst && hold.trying !== number) return null;
    hold.trying = null;
    if (this.#taken === hold.takenBefore || this.#clock.monotonicMs() - this.#takenAtMs > PROOF_MS) {
      if (this.#patience.endsWith(consumer)) return "dead";
      if (!isFirst) hold.due = "later";
      return null;
    }
    hold.attempts += 1;
    this.#rounds = 0;
    if (hold.attempts < consumer.settings.maxAttempts) return null;
    this.#died(lane, hold);
    return "dead";
  }

  #hold(lane: number): Hold {
    const hold: Hold = {
      takenBefore: this.#taken,
      due: null,
      trying: null,
      attempts: 1,
      deaths: 0,
      refused: new Set(),
      arrived: new Set(),
    };
    this.#holds.set(lane, hold);
    return hold;
  }

  #died(lane: number, hold: Hold): void {
    hold.deaths += 1;
    hold.attempts = 0;
    hold.due = "oldest";
    if (hold.arrived.size > 0) this.#arrived.set(lane, hold.arrived);
    else if (hold.deaths === DEATHS_TO_BAR) this.#barred.add(lane);
    else return;
    this.#holds.delete(lane);
  }

  /** Forgets the topics that have no open job. */
  keepOnly(open: Iterable<Job>): void {
    const lanes = new Set([...open].map(({ lane }) => lane));
    for (const lane of this.#holds.keys()) if (!lanes.has(lane)) this.#holds.delete(lane);
  }

  /** Whether topics are held, and nothing has been taken for some rounds. */
  get lacksProof(): boolean {
    return this.#holds.size > 0 && this.#rounds > 1;
  }

  #planRound(): void {
    if (this.#cancelRound !== null) return;
    const pauseMs = Math.min(limits.bridgePauseFirstMs * 2 ** this.#rounds, limits.bridgePauseMsMax);
    this.#cancelRound = this.#clock.after(pauseMs, () => {
      this.#cancelRound = null;
      this.#rounds += 1;
      for (const hold of this.#holds.values()) hold.due = "oldest";
      this.#roundBegins();
      if (this.#holds.size > 0) this.#planRound();
    });
  }
}
