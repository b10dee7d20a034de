/** Pushes one consumer's messages, each in a request of its own. The machine decides which jobs are open, and which failure counts. */

import { limits } from "../../base/limits/limits.js";
import { exponentialBackoffMs } from "../../base/runtime/backoff.js";
import type { Cancel } from "../../base/runtime/clock.js";
import type { Acknowledgement, ReportPushCommand } from "../../state-machine/command.js";
import {
  backoffMs,
  type Consumer,
  hasOwnRetries,
  type Job,
} from "../../state-machine/consumers/consumer-view.js";
import { type Lease, leaseOf } from "../../state-machine/effects.js";
import { hasExpired, judge, readJobs } from "./job-reader.js";
import { ackOf, beforeRetry, type ConsumerParts, printable, reportOf, submit } from "./parts.js";
import type { PushOutcome, PushSender } from "./sender.js";
import { Throttle } from "./throttle.js";

/** One consumer may take this part of the node's pushes, so that an endpoint that hangs does not hold up the others. */
const SHARE_MAX = 1 / 4;

/**
 * While an endpoint is down, a message that it has not seen may be the one that it takes. Such first tries are this far apart: a
 * hundredth of the outage so far, within these bounds.
 */
const FIRST_TRY_GAP_MS_MIN = 50;
const FIRST_TRY_GAP_MS_MAX = 1_000;
/** See `Throttle`. */
const BURST_MS = 20;

/** With "retry" the failure spends an attempt, and with "failed" the machine decides that. */
interface Verdict {
  readonly kind: "done" | "retry" | "failed" | "down" | "gone";
  readonly reason?: string;
  readonly retryAfterMs?: number | undefined;
}

/** Counts pushes that are under way. */
export class Load {
  pushes = 0;
  bytes = 0;

  add(bytes: number, sign: 1 | -1): void {
    this.pushes += sign;
    this.bytes += sign * bytes;
  }

  isFull(share: number): boolean {
    return this.pushes >= share * limits.pushesMax || this.bytes >= share * limits.pushBytesMax;
  }
}

/** What all runs of a node share. */
export interface Shared {
  readonly parts: ConsumerParts;
  readonly sender: PushSender;
  readonly load: Load;
  /** The runs that wait for `load` to fall, in turn. */
  readonly blocked: Set<PushRun>;
}

export class PushRun {
  readonly #shared: Shared;
  readonly #number: number;
  readonly #load = new Load();
  /** The jobs that are being read, sent or acknowledged, by number. */
  readonly #busy = new Map<number, Cancel>();
  /** Jobs that met an outage, oldest first. They go last, so that an answer about one message cannot hold up the others. */
  readonly #bounced = new Set<number>();
  /** The job of the last answer, if that was a failure; otherwise 0. */
  #lastFailed = 0;
  #downSinceMs = 0;
  #rate = 0;
  readonly #throttle: Throttle;
  #revision = 0;
  /** The tries that have found the endpoint down; 0 while it is up. */
  #outages = 0;
  /** Ends the pause before the next try; `null` when there is none. */
  #cancelPause: Cancel | null = null;
  /** Grows with each pause, so that pushes which fail together count once. */
  #round = 0;
  #isStopped = false;
  #isLooking = false;

  constructor(shared: Shared, number: number) {
    this.#shared = shared;
    this.#number = number;
    this.#throttle = new Throttle(shared.parts.clock, BURST_MS, () => this.look());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPause?.();
    this.#throttle.reset();
    this.#shared.blocked.delete(this);
    for (const cancel of this.#busy.values()) cancel();
  }

  /** Begins the pushes that there is room for. */
  look(): void {
    const consumer = this.#consumer();
    if (consumer === undefined) return;
    if (consumer.revision !== this.#revision) this.#begin(consumer);
    this.#logOutage(consumer);
    if (consumer.isPaused || consumer.isUnauthorized) {
      for (const job of this.#idle(consumer))
        void this.#whileBusy(job, () => this.#ack(ackOf(job, "release")));
      return;
    }
    if (this.#cancelPause !== null) return;
    for (const job of this.#idle(consumer)) {
      // One push finds out whether the endpoint is back.
      if (this.#load.isFull(SHARE_MAX) || (this.#outages > 0 && this.#load.pushes > 0)) return;
      if (this.#shared.load.isFull(1)) {
        this.#shared.blocked.add(this);
        return;
      }
      if (!this.#takesTurn(consumer)) return;
      const lease = leaseOf(job);
      void this.#whileBusy(job, () => this.#push(lease, job.bytes));
    }
  }

  /** An operator who has changed or resumed the consumer expects a try now. */
  #begin({ revision, settings }: Consumer): void {
    this.#revision = revision;
    this.#rate = this.#shared.sender.rateOf?.(settings.destination) ?? 0;
    this.#cancelPause?.();
    this.#cancelPause = null;
    this.#throttle.reset();
    this.#outages = 0;
  }

  #logOutage({ name, downSinceMs, lastError }: Consumer): void {
    if (downSinceMs !== 0 && downSinceMs !== this.#downSinceMs) {
      const facts = { consumer: name, reason: lastError?.message };
      this.#shared.parts.logger.warn(facts, "a consumer's endpoint is down: its messages wait");
    }
    this.#downSinceMs = downSinceMs;
  }

  /** Spaces the pushes for `maxRate`, and in an outage. If it is too early, the run looks again in time. */
  #takesTurn({ downSinceMs }: Consumer): boolean {
    const { clock } = this.#shared.parts;
    const isFailing = downSinceMs !== 0 && this.#lastFailed !== 0;
    const outageGapMs = isFailing
      ? Math.min(Math.max((clock.nowMs() - downSinceMs) / 100, FIRST_TRY_GAP_MS_MIN), FIRST_TRY_GAP_MS_MAX)
      : 0;
    return this.#throttle.take(this.#rate, outageGapMs);
  }

  #consumer(): Consumer | undefined {
    return this.#isStopped ? undefined : this.#shared.parts.machine().consumers.byNumber(this.#number);
  }

  /** The open jobs with which nothing is being done. */
  #idle({ open }: Consumer): readonly Job[] {
    const idle = new Map(
      [...open].filter(({ number }) => !this.#busy.has(number)).map((it) => [it.number, it]),
    );
    for (const number of this.#bounced) {
      const job = idle.get(number);
      if (job !== undefined && idle.delete(number)) idle.set(number, job);
      else this.#bounced.delete(number);
    }
    return [...idle.values()];
  }

  /** Keeps a job from being begun again while `work` runs. */
  async #whileBusy({ number }: Job, work: () => Promise<void>): Promise<void> {
    this.#busy.set(number, () => undefined);
    this.#bounced.delete(number);
    await work();
    this.#busy.delete(number);
    this.#lookSoon();
  }

  /** The answers of one entry come together, and one look serves them all. */
  #lookSoon(): void {
    if (this.#isLooking) return;
    this.#isLooking = true;
    queueMicrotask(() => {
      this.#isLooking = false;
      this.look();
    });
  }

  async #push(lease: Lease, bytes: number): Promise<void> {
    const round = this.#round;
    const revision = this.#revision;
    this.#count(bytes, 1);
    const outcome = await this.#send(lease).catch((error: unknown): Verdict => {
      return { kind: "down", reason: `this node cannot read the message: ${(error as Error).message}` };
    });
    const isAnswer = outcome !== null && typeof outcome !== "string";
    // An answer from before a change of the consumer says nothing about its present address.
    const reported = isAnswer && revision === this.#revision ? this.#heard(lease, outcome, round) : undefined;
    this.#count(bytes, -1);
    if (typeof outcome === "string") await this.#ack(ackOf(lease, outcome));
    else if (outcome?.kind === "down" || outcome?.kind === "gone") this.#bounced.add(lease.number);
    else if (outcome !== null)
      await this.#ack({
        ...ackOf(lease, outcome.kind, outcome.reason),
        afterMs: this.#restMs(lease, outcome),
      });
    if (isAnswer && outcome.kind === "gone") await reported;
  }

  async #send(lease: Lease): Promise<Verdict | "release" | "skip" | "lost" | null> {
    const { parts, sender } = this.#shared;
    const messages = await readJobs(parts, [lease]);
    const consumer = this.#consumer();
    if (consumer === undefined) return null;
    const verdict = judge(parts, consumer, lease, messages.get(lease.position));
    if (verdict === null || typeof verdict === "string") return verdict;
    const { destination, ackWaitMs: timeoutMs } = consumer.settings;
    const push = { ...verdict, attempt: lease.attempt, consumer: consumer.name, destination, timeoutMs };
    return new Promise((resolve) => {
      // Connecting may take seconds.
      const onConnected = (): void => {
        if (!hasExpired(parts, verdict.message)) return;
        cancel();
        resolve("skip");
      };
      const cancel = sender.send({ ...push, dates: parts.broker.state.calendar, onConnected }, (outcome) =>
        resolve(this.#verdictOn(consumer, outcome)),
      );
      this.#busy.set(lease.number, () => {
        cancel();
        resolve(null);
      });
    });
  }

  #verdictOn({ settings, setsAside }: Consumer, outcome: PushOutcome): Verdict {
    if (outcome.kind !== "failed" && outcome.kind !== "refused") return outcome;
    if (outcome.kind === "failed" && (!setsAside || hasOwnRetries(settings)))
      return { ...outcome, kind: "retry" };
    return { ...outcome, kind: setsAside ? "failed" : "down" };
  }

  /** `Retry-After` makes the consumer's back-off longer, and never shorter. */
  #restMs({ attempt }: Lease, { kind, retryAfterMs = 0 }: Verdict): number | null {
    const settings = kind === "retry" ? this.#consumer()?.settings : undefined;
    const askedMs = Math.min(retryAfterMs, limits.retryAfterMsMax);
    return askedMs > (settings === undefined ? 0 : backoffMs(settings, attempt)) ? askedMs : null;
  }

  #count(bytes: number, sign: 1 | -1): void {
    const { load, blocked } = this.#shared;
    load.add(bytes, sign);
    this.#load.add(bytes, sign);
    if (sign === 1) return;
    for (const run of [...blocked]) {
      if (load.isFull(1)) return;
      blocked.delete(run);
      run.look();
    }
  }

  /** Learns from an outcome how the endpoint is doing. */
  async #heard(
    { number }: Lease,
    { kind, reason = "", retryAfterMs }: Verdict,
    round: number,
  ): Promise<void> {
    const consumer = this.#consumer();
    if (consumer === undefined || (round !== this.#round && kind !== "gone")) return;
    const hasOtherFailed = this.#lastFailed !== 0 && this.#lastFailed !== number;
    this.#lastFailed = kind === "failed" ? number : 0;
    // One message's `Retry-After` holds up only that message.
    const isPaused =
      kind === "failed" ? hasOtherFailed && retryAfterMs !== undefined : kind === "down" || kind === "gone";
    if (!isPaused) {
      this.#outages = 0;
      if (kind !== "failed" && consumer.downSinceMs !== 0) await this.#report(consumer, "up", "");
      return;
    }
    const doubledMs = exponentialBackoffMs(this.#outages, limits.outageFirstMs, limits.outageMsMax);
    this.#pause(Math.min(Math.max(retryAfterMs ?? doubledMs, limits.outageFirstMs), limits.retryAfterMsMax));
    if (kind === "down" || kind === "gone") await this.#report(consumer, kind, printable(reason));
  }

  #pause(pauseMs: number): void {
    this.#cancelPause?.();
    this.#outages += 1;
    this.#round += 1;
    this.#cancelPause = this.#shared.parts.clock.after(pauseMs, () => {
      this.#cancelPause = null;
      this.look();
    });
  }

  /** A report that is lost is made again after the next push. */
  async #report(consumer: Consumer, endpoint: ReportPushCommand["endpoint"], reason: string): Promise<void> {
    const { parts } = this.#shared;
    const { name, isPaused } = consumer;
    if (endpoint === "gone" && !isPaused)
      parts.logger.warn({ consumer: name, reason }, "a consumer's endpoint is gone: the consumer is paused");
    await submit(parts, reportOf(consumer, endpoint, reason));
  }

  /** Repeats the answer until it is committed, because a push has no deadline in the machine. */
  async #ack(ack: Acknowledgement): Promise<void> {
    const { parts } = this.#shared;
    while (this.#consumer() !== undefined) {
      const result = await submit(parts, { kind: "ack", consumer: this.#number, acks: [ack] });
      if (result.kind !== "failed") return;
      await beforeRetry(parts);
    }
  }
}
