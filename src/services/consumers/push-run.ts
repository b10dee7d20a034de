/**
 * Delivers one consumer's messages to its webhook endpoint, one request per message. The state machine
 * decides which messages to send next, and whether a failure uses up one of a message's delivery attempts.
 */

import { limits } from "../../base/limits/limits.ts";
import { exponentialBackoffMs } from "../../base/runtime/backoff.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import { givenBounds } from "../../base/runtime/given-memory.ts";
import type { JobAcknowledgement, ReportPushCommand } from "../../state-machine/command.ts";
import {
  backoffMs,
  type Consumer,
  type ConsumerJob,
  hasOwnRetries,
} from "../../state-machine/consumers/consumer-view.ts";
import { type Lease, leaseOf } from "../../state-machine/effects.ts";
import { copyMessage } from "../../state-machine/message.ts";
import { submit } from "../queues/parts.ts";
import { hasExpired, readJobs } from "../queues/reading.ts";
import { evaluateLease, type Undelivered } from "./evaluate-lease.ts";
import { ackOf, beforeRetry, type ConsumerParts, pushReportOf, sanitizeReason } from "./parts.ts";
import { RefusalRatio } from "./refusal-ratio.ts";
import type { PushOutcome, PushSender } from "./sender.ts";
import { SentMessages } from "./sent-messages.ts";
import { Slowdown } from "./slowdown.ts";
import { Throttle } from "./throttle.ts";

/**
 * The fraction of the node's concurrent push capacity that one consumer may use, so that a hanging endpoint
 * does not block other consumers.
 */
const CONSUMER_RATIO_MAX = 1 / 4;

/**
 * The minimum and maximum pause between two requests to a webhook endpoint that keeps failing. Within these
 * bounds, the pause is 1% of how long it has been failing. Sending does not stop altogether, because the
 * endpoint may be rejecting only certain messages.
 */
const FIRST_TRY_GAP_MS_MIN = 50;
const FIRST_TRY_GAP_MS_MAX = 1_000;
/**
 * When the rate limiter's timer fires late, the consumer catches up by sending a burst of requests. This is
 * the most lost time that it makes up for.
 */
const BURST_MS = 20;

export const ENDPOINT_DOWN = "a consumer's endpoint is down: its messages wait";
export const ENDPOINT_GONE = "a consumer's endpoint is gone: the consumer is paused";

/**
 * The outcome of sending one message to a webhook endpoint. "retry" and "failed" both mean that the message
 * was not accepted. "retry" always uses up one of its limited delivery attempts, while "failed" leaves that
 * decision to the state machine.
 */
interface Verdict {
  readonly kind: "done" | "retry" | "failed" | "down" | "gone";
  readonly reason?: string;
  readonly isRateLimited?: boolean;
  readonly retryAfterMs?: number | undefined;
}

/** Tracks the number and total size of the webhook requests in flight. */
export class Load {
  readonly bytesMax: number = givenBounds().pushBytes;
  pushes = 0;
  bytes = 0;

  add(bytes: number, sign: 1 | -1): void {
    this.pushes += sign;
    this.bytes += sign * bytes;
  }

  isFull(ratio: number): boolean {
    return this.pushes >= ratio * limits.pushesMax || this.bytes >= ratio * this.bytesMax;
  }
}

/** What all webhook consumers on a node share, such as the sender and the count of requests in flight. */
export interface Shared {
  readonly parts: ConsumerParts;
  readonly sender: PushSender;
  readonly load: Load;
  /** The push consumers that are waiting for the node-wide `load` to drop below its limit, in FIFO order. */
  readonly blocked: Set<{ look(): void }>;
}

/** Resumes the webhooks that wait for the node's push capacity, for as long as there is some. */
export function wakeBlocked({ load, blocked }: Shared): void {
  for (const run of [...blocked]) {
    if (load.isFull(1)) return;
    blocked.delete(run);
    run.look();
  }
}

export class PushRun {
  readonly #shared: Shared;
  readonly #number: number;
  readonly #load = new Load();
  /**
   * The webhook deliveries in progress, each with a function that cancels it. The key is the message's number
   * in the consumer's queue. A delivery lasts from loading the message until its outcome is committed.
   */
  readonly #busy = new Map<number, Cancel>();
  /**
   * The job numbers of the messages whose last request ended as if the webhook endpoint were down, oldest
   * first. The message itself may have caused that error, so these are retried last, where they cannot block
   * the others.
   */
  readonly #bounced = new Set<number>();
  /**
   * The number of the message whose webhook request has just ended as "failed", or 0 after any other outcome.
   * It is used to notice two different messages failing in a row, which points to a problem with the
   * endpoint.
   */
  #lastFailed = 0;
  #downSinceMs = 0;
  #rate = 0;
  readonly #throttle: Throttle;
  readonly #slowdown: Slowdown;
  readonly #sent: SentMessages;
  #refusals = new RefusalRatio();
  #revision = 0;
  /** The number of consecutive attempts that found the endpoint down, or 0 while it is up. */
  #outages = 0;
  /** Cancels the backoff timer before the next attempt, or is `null` when not backing off. */
  #cancelPause: Cancel | null = null;
  /**
   * Counts the backoffs from the webhook endpoint, so that ten concurrent requests that fail together cause
   * one backoff and not ten. Each request notes the count when it starts. If the count has changed by the
   * time it fails, another request has already started the backoff.
   */
  #round = 0;
  #isStopped = false;
  #isLooking = false;

  constructor(shared: Shared, number: number) {
    this.#shared = shared;
    this.#number = number;
    this.#sent = new SentMessages(shared.parts);
    this.#slowdown = new Slowdown(shared.parts.clock);
    this.#throttle = new Throttle(shared.parts.clock, BURST_MS, () => this.look());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelPause?.();
    this.#throttle.reset();
    this.#shared.blocked.delete(this);
    for (const cancel of this.#busy.values()) cancel();
  }

  /**
   * Sends the consumer's waiting messages to its webhook, starting as many requests as the concurrency and
   * rate limits allow.
   */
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
      // Stop when this consumer has used up its share of the node's concurrent webhook requests. During an
      // outage, allow only one request, to test whether the endpoint is back.
      if (this.#load.isFull(CONSUMER_RATIO_MAX) || (this.#outages > 0 && this.#load.pushes > 0)) return;
      if (this.#shared.load.isFull(1)) {
        this.#shared.blocked.add(this);
        return;
      }
      if (!this.#takesTurn(consumer)) return;
      const lease = leaseOf(job);
      void this.#whileBusy(job, () => this.#push(lease, job.bytes));
    }
  }

  /**
   * Adopts the webhook's current settings after an operator has changed or resumed it. Also cancels any
   * backoff, because the operator expects an immediate attempt.
   */
  #begin({ revision, settings }: Consumer): void {
    this.#revision = revision;
    this.#rate = this.#shared.sender.rateOf?.(settings.destination) ?? 0;
    this.#cancelPause?.();
    this.#cancelPause = null;
    this.#throttle.reset();
    this.#slowdown.reset();
    this.#refusals = new RefusalRatio();
    this.#outages = 0;
  }

  #logOutage({ name, downSinceMs, lastError }: Consumer): void {
    if (downSinceMs !== 0 && downSinceMs !== this.#downSinceMs) {
      const facts = { consumer: name, reason: lastError?.message };
      this.#shared.parts.logger.warn(facts, ENDPOINT_DOWN);
    }
    this.#downSinceMs = downSinceMs;
  }

  /**
   * Returns whether the rate limit allows another request to the endpoint now. While the endpoint is down,
   * and after many 429 responses, a minimum pause between requests applies too. If the result is false, a timer
   * resumes sending when it is allowed.
   */
  #takesTurn({ downSinceMs }: Consumer): boolean {
    const { clock } = this.#shared.parts;
    const isFailing = downSinceMs !== 0 && this.#lastFailed !== 0;
    const outageGapMs = isFailing
      ? Math.min(Math.max((clock.nowMs() - downSinceMs) / 100, FIRST_TRY_GAP_MS_MIN), FIRST_TRY_GAP_MS_MAX)
      : 0;
    return this.#throttle.take(this.#rate, Math.max(outageGapMs, this.#slowdown.intervalMs));
  }

  #consumer(): Consumer | undefined {
    return this.#isStopped ? undefined : this.#shared.parts.machine().consumers.byNumber(this.#number);
  }

  /**
   * Returns the messages that are assigned to this process for delivery to the webhook, but are not being
   * delivered right now.
   */
  #idle({ open }: Consumer): readonly ConsumerJob[] {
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

  /**
   * Marks a message in the webhook's queue as busy while `work` handles it, so that a second delivery of it
   * does not start meanwhile.
   */
  async #whileBusy({ number }: ConsumerJob, work: () => Promise<void>): Promise<void> {
    this.#busy.set(number, () => undefined);
    this.#bounced.delete(number);
    await work();
    this.#busy.delete(number);
    this.#lookSoon();
  }

  /**
   * Schedules a check for more messages to send. Calls are coalesced, so that all acknowledgements committed
   * in one log entry cause only one check.
   */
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
    const isResponse = outcome !== null && "kind" in outcome;
    // Use the response to mark the webhook endpoint as up or down. Skip that if the consumer's settings
    // changed during the request, since the response may then come from a URL that is no longer in use.
    const reported =
      isResponse && revision === this.#revision ? this.#updateHealth(lease, outcome, round) : undefined;
    this.#count(bytes, -1);
    if (outcome !== null && "outcome" in outcome)
      await this.#ack(this.#sent.ackOf(lease, outcome.outcome, outcome.reason));
    else if (outcome?.kind === "down" || outcome?.kind === "gone") this.#bounced.add(lease.number);
    else if (outcome !== null)
      await this.#ack({
        ...ackOf(lease, outcome.kind, outcome.reason),
        afterMs: this.#retryDelayMs(lease, outcome),
      });
    if (isResponse && outcome.kind === "gone") await reported;
  }

  async #send(lease: Lease): Promise<Verdict | Undelivered | null> {
    const { parts, sender } = this.#shared;
    const messages = await readJobs(parts, [lease]);
    const consumer = this.#consumer();
    if (consumer === undefined) return null;
    const evaluate = () => evaluateLease(parts, consumer, lease, messages.get(lease.position));
    const verdict = evaluate();
    if (verdict === null || "outcome" in verdict) return verdict;
    const { destination, ackWaitMs: timeoutMs } = consumer.settings;
    const isHidden = !consumer.maySeePublisher(verdict.message.topic.name);
    const message = isHidden ? copyMessage(verdict.message, { publisher: null }) : verdict.message;
    const push = {
      ...verdict,
      message,
      attempt: lease.attempt,
      consumer: consumer.name,
      destination,
      timeoutMs,
    };
    this.#sent.note(lease.position);
    return new Promise((resolve) => {
      // Check the message's expiry again once connected, because connecting may take seconds.
      const onConnected = (): void => {
        if (!hasExpired(parts, verdict.message)) return;
        cancel();
        const now = evaluate();
        resolve(now !== null && "outcome" in now ? now : null);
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

  #verdictOn({ settings }: Consumer, outcome: PushOutcome): Verdict {
    if (outcome.kind !== "failed" && outcome.kind !== "refused") return outcome;
    if (outcome.kind === "failed" && hasOwnRetries(settings)) return { ...outcome, kind: "retry" };
    return { ...outcome, kind: "failed" };
  }

  /**
   * Returns the retry delay that the endpoint requested with `Retry-After`, or `null` to use the consumer's
   * backoff. The header can lengthen the backoff but never shorten it.
   */
  #retryDelayMs({ attempt }: Lease, { kind, retryAfterMs = 0 }: Verdict): number | null {
    const settings = kind === "retry" ? this.#consumer()?.settings : undefined;
    const askedMs = Math.min(retryAfterMs, limits.retryAfterMsMax);
    return askedMs > (settings === undefined ? 0 : backoffMs(settings, attempt)) ? askedMs : null;
  }

  #count(bytes: number, sign: 1 | -1): void {
    this.#shared.load.add(bytes, sign);
    this.#load.add(bytes, sign);
    if (sign === -1) wakeBlocked(this.#shared);
  }

  /**
   * Starts or resets a webhook's backoff according to the result of one request, and tells the cluster when
   * the endpoint goes down or comes back.
   *
   * `round` is how many backoffs had begun when the request started. It lets concurrent requests that fail
   * together cause only one backoff.
   */
  async #updateHealth(
    { number }: Lease,
    { kind, reason = "", retryAfterMs, isRateLimited }: Verdict,
    round: number,
  ): Promise<void> {
    const consumer = this.#consumer();
    if (consumer === undefined) return;
    const isStale = round !== this.#round;
    if (isRateLimited) this.#countRefusal();
    else if (kind === "done") this.#countSuccess(isStale);
    if (isStale && kind !== "gone") return;
    const hasOtherFailed = this.#lastFailed !== 0 && this.#lastFailed !== number;
    this.#lastFailed = kind === "failed" ? number : 0;
    // Decide whether to pause all requests to the endpoint. A `Retry-After` header normally delays only the
    // message that failed. But two different messages failing in a row suggest a problem with the endpoint,
    // so the header then delays all messages.
    const isPaused =
      kind === "failed" ? hasOtherFailed && retryAfterMs !== undefined : kind === "down" || kind === "gone";
    if (!isPaused) {
      this.#outages = 0;
      if (kind !== "failed" && consumer.downSinceMs !== 0) await this.#report(consumer, "up", "");
      return;
    }
    const doubledMs = exponentialBackoffMs(this.#outages, limits.outageFirstMs, limits.outageMsMax);
    this.#pause(Math.min(Math.max(retryAfterMs ?? doubledMs, limits.outageFirstMs), limits.retryAfterMsMax));
    if (kind === "down" || kind === "gone") await this.#report(consumer, kind, sanitizeReason(reason));
  }

  /** Records a 429 response, and slows the webhook down if they are frequent. */
  #countRefusal(): void {
    this.#refusals.refused();
    if (this.#refusals.isHigh) this.#slowdown.limited();
  }

  /** Records a success. A stale one, whose request began before the last backoff, shows no recovery. */
  #countSuccess(isStale: boolean): void {
    this.#refusals.accepted();
    if (isStale) return;
    if (this.#outages > 0) this.#refusals.recovered();
    this.#slowdown.succeeded();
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

  /**
   * Reports the endpoint's health to the cluster. A lost report is not retried here, as the next push repeats
   * it.
   */
  async #report(consumer: Consumer, endpoint: ReportPushCommand["endpoint"], reason: string): Promise<void> {
    const { parts } = this.#shared;
    const { name, isPaused } = consumer;
    if (endpoint === "gone" && !isPaused) parts.logger.warn({ consumer: name, reason }, ENDPOINT_GONE);
    await submit(parts, pushReportOf(consumer, endpoint, reason));
  }

  /**
   * Reports the outcome of a webhook request to the cluster, and retries until that is committed. The state
   * machine has no timeout for these deliveries, so a lost report would leave the message in progress
   * forever.
   */
  async #ack(ack: JobAcknowledgement): Promise<void> {
    const { parts } = this.#shared;
    while (this.#consumer() !== undefined) {
      const result = await submit(parts, { kind: "ack", consumer: this.#number, acks: [ack] });
      if (result.kind !== "failed") return;
      await beforeRetry(parts);
    }
  }
}
