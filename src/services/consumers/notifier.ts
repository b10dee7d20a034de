/**
 * Delivers the messages of a webhook that has a preset. The waiting changes of one alarm rule are sent as one
 * notification, and the rules take turns, with one request at a time.
 *
 * Jobs stay leased until the service has accepted their notification. That keeps each topic's changes in
 * order, and after a failover the next leader sends whatever was waiting.
 */

import { limits } from "../../base/limits/limits.ts";
import { exponentialBackoffMs } from "../../base/runtime/backoff.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import type { Preset } from "../../base/texts/notification-presets.ts";
import { isRaising } from "../../state-machine/alarms/alarm-message.ts";
import type { JobAcknowledgement } from "../../state-machine/command.ts";
import type { Consumer, ConsumerJob } from "../../state-machine/consumers/consumer-view.ts";
import type { Original } from "../../state-machine/dead-letters/letter-format.ts";
import { leaseOf } from "../../state-machine/effects.ts";
import { submit } from "../queues/parts.ts";
import { readJobs } from "../queues/reading.ts";
import { evaluateLease } from "./evaluate-lease.ts";
import { type Batch, batchesOf } from "./notification-batches.ts";
import { notificationText } from "./notification-text.ts";
import { ackOf, beforeRetry, pushReportOf } from "./parts.ts";
import { ENDPOINT_DOWN, ENDPOINT_GONE, type Shared, wakeBlocked } from "./push-run.ts";
import type { RuleSchedule } from "./rule-schedule.ts";
import type { PushOutcome } from "./sender.ts";
import { Slowdown } from "./slowdown.ts";
import { Throttle } from "./throttle.ts";

/** The maximum rate at which waiting messages are grouped by alarm rule. Each scan may sort thousands. */
const SCANS_PER_SECOND = 10;
/** The maximum number of commands in flight that requeue a failed job. */
const REQUEUES_MAX = 1_000;

/** What a notification has told its reader, which decides when the rule's next one is due. */
interface Told {
  /** For each topic's id, whether its alarm is raised. */
  readonly states: Map<number, boolean>;
  isSlowed: boolean;
}

type Failure = Exclude<PushOutcome, { kind: "done" }>;

export class Notifier {
  readonly #shared: Shared;
  readonly #number: number;
  readonly #preset: Preset;
  readonly #schedules = new Map<string, RuleSchedule>();
  readonly #slowdown: Slowdown;
  readonly #scans: Throttle;
  #revision = 0;
  /** The number of consecutive requests that found the service down, or the address unusable. */
  #outages = 0;
  /** The rules whose notifications were denied since the last one that was accepted. */
  readonly #deniedRules = new Set<string>();
  /** The monotonic time from which the next request is allowed. */
  #nextRequestMs = Number.NEGATIVE_INFINITY;
  #cancelTimer: Cancel | null = null;
  #cancelRequest: Cancel | null = null;
  #hasRequeued = false;
  #isBusy = false;
  #isStopped = false;

  constructor(shared: Shared, number: number, preset: Preset) {
    this.#shared = shared;
    this.#number = number;
    this.#preset = preset;
    this.#slowdown = new Slowdown(shared.parts.clock);
    this.#scans = new Throttle(shared.parts.clock, 0, () => this.look());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancelTimer?.();
    this.#cancelRequest?.();
    this.#scans.reset();
    this.#shared.blocked.delete(this);
  }

  /** Sends the next notification if one is due, and otherwise sets a timer for it. */
  look(): void {
    const consumer = this.#consumer();
    if (consumer === undefined || this.#isBusy) return;
    this.#cancelTimer?.();
    if (consumer.revision !== this.#revision) this.#restart(consumer);
    if (!this.#hasRequeued) {
      void this.#whileBusy(() => this.#requeueFailed(consumer));
      return;
    }
    if (consumer.open.size === 0) return;
    const { parts, load, blocked } = this.#shared;
    const nowMs = parts.clock.monotonicMs();
    if (consumer.isPaused || consumer.isUnauthorized)
      void this.#whileBusy(() => this.#ack([...consumer.open].map((job) => ackOf(job, "release"))));
    else if (nowMs < this.#nextRequestMs) this.#lookAfter(this.#nextRequestMs - nowMs);
    else if (load.isFull(1)) blocked.add(this);
    else if (this.#scans.take(SCANS_PER_SECOND)) this.#sendNext(consumer, nowMs);
  }

  /**
   * Resets all backoff and rate limit delays, because an operator who changes or resumes a webhook expects an
   * immediate attempt.
   */
  #restart({ revision }: Consumer): void {
    this.#revision = revision;
    this.#outages = 0;
    this.#deniedRules.clear();
    this.#nextRequestMs = Number.NEGATIVE_INFINITY;
    this.#schedules.clear();
    this.#slowdown.reset();
  }

  /**
   * Requeues the jobs that failed before the webhook had a preset, and still wait for a retry. They would
   * otherwise be sent after newer changes of their topics, and the last notification would show an old state.
   */
  async #requeueFailed(consumer: Consumer): Promise<void> {
    const { parts } = this.#shared;
    const jobs = [...consumer.failing()].filter(({ state }) => state === "held" || state === "resting");
    this.#hasRequeued = jobs.length === 0;
    const requeue = ({ number: target }: ConsumerJob) =>
      submit(parts, { kind: "steer-job", consumer: this.#number, action: "redrive", target });
    const results = await Promise.all(jobs.slice(0, REQUEUES_MAX).map(requeue));
    if (results.some(({ kind }) => kind === "failed")) await beforeRetry(parts);
  }

  #consumer(): Consumer | undefined {
    return this.#isStopped ? undefined : this.#shared.parts.machine().consumers.byNumber(this.#number);
  }

  #lookAfter(delayMs: number): void {
    this.#cancelTimer = this.#shared.parts.clock.after(Math.ceil(delayMs), () => this.look());
  }

  async #whileBusy(work: () => Promise<void>): Promise<void> {
    this.#isBusy = true;
    await work();
    this.#isBusy = false;
    this.look();
  }

  /** Of the rules that are due, sends the notification of the one whose last request is the oldest. */
  #sendNext(consumer: Consumer, nowMs: number): void {
    for (const [rule, schedule] of this.#schedules)
      if (schedule.hasExpired(nowMs)) this.#schedules.delete(rule);
    let next: Batch | undefined;
    let earliestMs = Number.POSITIVE_INFINITY;
    for (const batch of batchesOf(this.#shared.parts.machine(), consumer, this.#schedules, nowMs)) {
      const { schedule, dueMs } = batch;
      earliestMs = Math.min(earliestMs, dueMs);
      if (dueMs <= nowMs && (next === undefined || schedule.triedAtMs < next.schedule.triedAtMs))
        next = batch;
    }
    if (next === undefined) this.#lookAfter(earliestMs - nowMs);
    else void this.#whileBusy(() => this.#deliver(next));
  }

  async #deliver(batch: Batch): Promise<void> {
    const told: Told = { states: new Map(), isSlowed: false };
    const acks: JobAcknowledgement[] = [];
    this.#shared.load.add(batch.bytes, 1);
    const outcome = await this.#send(batch, acks, told).catch((error: unknown): PushOutcome => {
      return { kind: "refused", reason: `this node cannot read the message: ${(error as Error).message}` };
    });
    this.#shared.load.add(batch.bytes, -1);
    wakeBlocked(this.#shared);
    const consumer = this.#consumer();
    if (consumer === undefined) return;
    if (outcome?.kind === "done") await this.#succeeded(consumer, batch, acks, told);
    else if (outcome === null) await this.#ack(acks.filter((ack) => ack.outcome !== "done"));
    // A failure is ignored if the settings have changed since, because it may be that of the old address.
    else if (consumer.revision === this.#revision) await this.#failed(consumer, batch, acks, outcome);
  }

  /**
   * Sends one notification, and fills in `acks` and `told`, which apply if it is accepted. Returns `null` if
   * there was nothing to send, or the request was cancelled.
   */
  async #send(
    { rule, schedule, jobs }: Batch,
    acks: JobAcknowledgement[],
    told: Told,
  ): Promise<PushOutcome | null> {
    const { parts, sender } = this.#shared;
    const leases = jobs.map((job) => ({ ...leaseOf(job), lane: job.lane }));
    const stored = await readJobs(parts, leases);
    const consumer = this.#consumer();
    if (consumer === undefined) return null;
    const originals: Original[] = [];
    for (const lease of leases) {
      const verdict = evaluateLease(parts, consumer, lease, stored.get(lease.position));
      if (verdict === null) continue;
      if ("outcome" in verdict) {
        acks.push(ackOf(lease, verdict.outcome, verdict.reason));
        continue;
      }
      acks.push(ackOf(lease, "done"));
      originals.push(verdict);
      told.states.set(lease.lane, rule !== "" && isRaising(Buffer.from(verdict.message.payload).toString()));
    }
    const last = originals.at(-1);
    if (last === undefined) return null;
    const messages = originals.map(({ message }) => message);
    const isSlowed = schedule.isSlowedBy([...told.states.keys()], parts.clock.monotonicMs());
    told.isSlowed = isSlowed;
    const dates = parts.broker.state.calendar;
    const push = {
      ...last,
      text: notificationText(this.#preset, { rule, messages, isSlowed, nowMs: parts.clock.nowMs(), dates }),
      attempt: 1,
      consumer: consumer.name,
      destination: consumer.settings.destination,
      timeoutMs: consumer.settings.ackWaitMs,
      dates,
    };
    const outcome = await new Promise<PushOutcome | null>((resolve) => {
      const cancel = sender.send(push, resolve);
      this.#cancelRequest = () => {
        cancel();
        resolve(null);
      };
    });
    this.#cancelRequest = null;
    return outcome;
  }

  async #succeeded(
    consumer: Consumer,
    batch: Batch,
    acks: readonly JobAcknowledgement[],
    told: Told,
  ): Promise<void> {
    const { parts } = this.#shared;
    this.#outages = 0;
    this.#deniedRules.clear();
    this.#slowdown.succeeded();
    this.#pause(consumer, 0);
    batch.schedule.sent(told.states, told.isSlowed, parts.clock.monotonicMs());
    this.#schedules.set(batch.rule, batch.schedule);
    const report = consumer.downSinceMs === 0 ? null : pushReportOf(consumer, "up", "");
    await this.#ack(acks);
    if (report !== null) await submit(parts, report);
  }

  /** Backs off and reports the failure. If the notification may be at fault, only its own rule backs off. */
  async #failed(
    consumer: Consumer,
    batch: Batch,
    acks: readonly JobAcknowledgement[],
    failure: Failure,
  ): Promise<void> {
    const { parts } = this.#shared;
    const { kind, reason } = failure;
    const askedMs = kind === "gone" ? undefined : failure.retryAfterMs;
    if (kind === "down" && failure.isRateLimited) this.#slowdown.limited();
    const backoffMs = exponentialBackoffMs(this.#outages, limits.outageFirstMs, limits.outageMsMax);
    // All rules share the credentials, and a service may lock out a client after many failed logins. One
    // rule's denial is not enough to back off the others, because a firewall may deny only its text.
    const isDenied = kind === "refused" && failure.isDenied === true;
    if (isDenied && this.#deniedRules.size < 2) this.#deniedRules.add(batch.rule);
    const isOutage = kind === "down" || (isDenied && this.#deniedRules.size > 1);
    this.#pause(consumer, askedMs ?? (isOutage ? backoffMs : 0));
    if (isOutage) this.#outages += 1;
    else if (!isDenied) this.#outages = 0;
    const nowMs = parts.clock.monotonicMs();
    batch.schedule.triedAtMs = nowMs;
    if (kind !== "down") batch.schedule.backOff(nowMs);
    this.#schedules.set(batch.rule, batch.schedule);
    if (kind === "gone" || consumer.downSinceMs === 0)
      parts.logger.warn({ consumer: consumer.name, reason }, kind === "gone" ? ENDPOINT_GONE : ENDPOINT_DOWN);
    const lastDeadJob = kind === "failed" ? this.#countRejection(consumer, batch, nowMs) : 0;
    await submit(parts, pushReportOf(consumer, kind === "gone" ? "gone" : "down", reason));
    const unsent = acks.filter(({ outcome }) => outcome !== "done");
    const dead = acks.filter(({ outcome, job }) => outcome === "done" && job <= lastDeadJob);
    await this.#ack([
      ...unsent,
      ...dead.map(({ job, lease }) => ackOf({ number: job, lease }, "dead", reason)),
    ]);
  }

  /**
   * Records that the service rejected a notification. If it has run out of retries, returns the highest job
   * number to turn into a dead letter. Otherwise returns 0.
   */
  #countRejection({ settings, counts }: Consumer, { rule, schedule, jobs }: Batch, nowMs: number): number {
    const newestJob = jobs.reduce((newest, { number }) => Math.max(newest, number), 0);
    const { attempts, sinceMs, lastJob } = schedule.rejected(counts.done, newestJob, nowMs);
    if (attempts < settings.maxAttempts && nowMs - sinceMs < (settings.giveUpMs ?? limits.giveUpMs)) return 0;
    this.#schedules.delete(rule);
    return lastJob;
  }

  /** Delays the next request by `pauseMs`, or by more if a rate limit requires it. */
  #pause({ settings }: Consumer, pauseMs: number): void {
    const { parts, sender } = this.#shared;
    const rate = sender.rateOf?.(settings.destination) || Number.POSITIVE_INFINITY;
    const intervalMs = Math.max(this.#preset.intervalMs, 1_000 / rate) + this.#slowdown.intervalMs;
    this.#nextRequestMs =
      parts.clock.monotonicMs() + Math.max(intervalMs, Math.min(pauseMs, limits.retryAfterMsMax));
  }

  /** Commits acknowledgements, and retries until that succeeds, because these leases never time out. */
  async #ack(acks: readonly JobAcknowledgement[]): Promise<void> {
    const { parts } = this.#shared;
    while (acks.length > 0 && this.#consumer() !== undefined) {
      const result = await submit(parts, { kind: "ack", consumer: this.#number, acks });
      if (result.kind !== "failed") return;
      await beforeRetry(parts);
    }
  }
}
