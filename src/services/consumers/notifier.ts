/**
 * Delivers the messages of a webhook that has a preset. The waiting changes of one alarm rule are sent as one
 * notification, and the rules take turns, with one request at a time.
 *
 * Jobs stay leased until the service has accepted their notification. That keeps each topic's changes in
 * order, and after a failover the next leader sends whatever was waiting.
 */
import type { Preset } from "../../../common/notification-presets.js";
import { limits } from "../../base/limits/limits.js";
import { exponentialBackoffMs } from "../../base/runtime/backoff.js";
import type { Cancel } from "../../base/runtime/clock.js";
import type { JobAcknowledgement } from "../../state-machine/command.js";
import type { Consumer, ConsumerJob } from "../../state-machine/consumers/consumer-view.js";
import { type Lease, leaseOf } from "../../state-machine/effects.js";
import type { Original } from "./dead-letter.js";
import { evaluateLease, readJobs } from "./job-reader.js";
import { notificationText, ruleOfTopic } from "./notification-text.js";
import { ackOf, beforeRetry, pushReportOf, submit } from "./parts.js";
import { ENDPOINT_DOWN, ENDPOINT_GONE, type Shared, wakeBlocked } from "./push-run.js";
import { RuleSchedule } from "./rule-schedule.js";
import type { PushOutcome } from "./sender.js";
import { Slowdown } from "./slowdown.js";
import { Throttle } from "./throttle.js";

/** The maximum rate at which waiting messages are grouped by alarm rule. Each scan may sort thousands. */
const SCANS_PER_SECOND = 10;
/** The maximum total size of the messages that are read for one notification, unless it has only one. */
const BATCH_BYTES_MAX = 8 * 1024 * 1024;
/** The maximum number of commands in flight that requeue a failed job. */
const REQUEUES_MAX = 1_000;

/** The jobs of one notification. `rule` is "" for messages that are not alarms. */
interface Batch {
  readonly rule: string;
  readonly schedule: RuleSchedule;
  readonly jobs: ConsumerJob[];
  bytes: number;
  isFull: boolean;
}

type Failure = Exclude<PushOutcome, { kind: "done" }>;

const topicIdsOf = ({ jobs }: Batch): number[] => jobs.map(({ topicId }) => topicId);

export class Notifier {
  readonly #shared: Shared;
  readonly #number: number;
  readonly #preset: Preset;
  readonly #schedules = new Map<string, RuleSchedule>();
  readonly #slowdown: Slowdown;
  readonly #scans: Throttle;
  #revision = 0;
  /** The number of consecutive requests that found the service down. */
  #outages = 0;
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
    // Once the webhook has leased its maximum number of messages, it cannot see new alarms of any rule. Send
    // without the usual pauses then, to free some leases.
    const isAtLimit = consumer.open.size >= consumer.settings.maxOpen;
    let next: Batch | undefined;
    let earliestMs = Number.POSITIVE_INFINITY;
    for (const batch of this.#batchesOf(consumer)) {
      const { schedule, isFull } = batch;
      const skipsPause = (isAtLimit || isFull) && !schedule.isBackingOff;
      const dueMs = skipsPause ? nowMs : schedule.dueMs(topicIdsOf(batch), nowMs);
      earliestMs = Math.min(earliestMs, dueMs);
      if (dueMs <= nowMs && (next === undefined || schedule.triedAtMs < next.schedule.triedAtMs))
        next = batch;
    }
    if (next === undefined) this.#lookAfter(earliestMs - nowMs);
    else void this.#whileBusy(() => this.#deliver(next));
  }

  /** Groups the leased jobs by rule, oldest first. */
  #batchesOf({ open }: Consumer): Iterable<Batch> {
    const { topics } = this.#shared.parts.machine();
    const batches = new Map<string, Batch>();
    for (const job of [...open].sort((one, other) => one.position - other.position)) {
      const rule = ruleOfTopic(topics.byId(job.lane)?.name ?? "");
      let batch = batches.get(rule);
      if (batch === undefined) {
        const schedule = this.#schedules.get(rule) ?? new RuleSchedule();
        batch = { rule, schedule, jobs: [], bytes: 0, isFull: false };
        batches.set(rule, batch);
      } else batch.isFull ||= batch.bytes + job.bytes > BATCH_BYTES_MAX;
      if (batch.isFull) continue;
      batch.jobs.push(job);
      batch.bytes += job.bytes;
    }
    return batches.values();
  }

  async #deliver(batch: Batch): Promise<void> {
    const leases = batch.jobs.map(leaseOf);
    const acks: JobAcknowledgement[] = [];
    this.#shared.load.add(batch.bytes, 1);
    const outcome = await this.#send(batch.rule, leases, acks).catch((error: unknown): PushOutcome => {
      return { kind: "refused", reason: `this node cannot read the message: ${(error as Error).message}` };
    });
    this.#shared.load.add(batch.bytes, -1);
    wakeBlocked(this.#shared);
    const consumer = this.#consumer();
    if (consumer === undefined) return;
    if (outcome?.kind === "done") await this.#succeeded(consumer, batch, acks);
    else if (outcome === null) await this.#ack(acks.filter((ack) => ack.outcome !== "done"));
    // A failure is ignored if the settings have changed since, because it may be that of the old address.
    else if (consumer.revision === this.#revision) await this.#failed(consumer, batch, acks, outcome);
  }

  /**
   * Sends one notification, and appends to `acks` the acknowledgements that apply if it is accepted. Returns
   * `null` if there was nothing to send, or the request was cancelled.
   */
  async #send(
    rule: string,
    leases: readonly Lease[],
    acks: JobAcknowledgement[],
  ): Promise<PushOutcome | null> {
    const { parts, sender } = this.#shared;
    const stored = await readJobs(parts, leases);
    const consumer = this.#consumer();
    if (consumer === undefined) return null;
    const originals: Original[] = [];
    for (const lease of leases) {
      const verdict = evaluateLease(parts, consumer, lease, stored.get(lease.position));
      if (verdict === null) continue;
      acks.push(ackOf(lease, typeof verdict === "string" ? verdict : "done"));
      if (typeof verdict !== "string") originals.push(verdict);
    }
    const last = originals.at(-1);
    if (last === undefined) return null;
    const messages = originals.map(({ message }) => message);
    const push = {
      ...last,
      text: notificationText(this.#preset, rule, messages),
      attempt: 1,
      consumer: consumer.name,
      destination: consumer.settings.destination,
      timeoutMs: consumer.settings.ackWaitMs,
      dates: parts.broker.state.calendar,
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

  async #succeeded(consumer: Consumer, batch: Batch, acks: readonly JobAcknowledgement[]): Promise<void> {
    const { parts } = this.#shared;
    this.#outages = 0;
    this.#slowdown.succeeded();
    this.#pause(consumer, 0);
    batch.schedule.sent(topicIdsOf(batch), parts.clock.monotonicMs());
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
    this.#pause(consumer, askedMs ?? (kind === "down" ? backoffMs : 0));
    this.#outages = kind === "down" ? this.#outages + 1 : 0;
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
