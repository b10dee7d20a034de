/**
 * Handles the acknowledgements, failures and timeouts of a consumer's jobs.
 *
 * When a push is acknowledged as "failed", either the message or the endpoint is at fault:
 *
 * - If the endpoint has accepted another job since this job last failed, the message is at fault. The failure
 *   uses up one of the job's attempts.
 * - Otherwise the job waits until the endpoint accepts one, so an outage produces a backlog instead of dead
 *   letters. The waiting jobs are retried in turn to test the endpoint. If it accepts nothing for `giveUpMs`,
 *   one of them becomes a dead letter.
 */
import { limits } from "../../base/limits/limits.ts";
import type { JobAcknowledgement } from "./commands.ts";
import type { ConsumerState } from "./consumer-state.ts";
import { backoffMs } from "./consumer-view.ts";
import type { JobState } from "./job-table.ts";

const EXPIRED = "no acknowledgement came within ackWaitSeconds";
const DEFAULT_REASONS = {
  retry: "the worker asked for a retry",
  dead: "the worker gave it up",
  failed: "the endpoint did not take it",
};
/**
 * The maximum number of a consumer's failed jobs that are queued for a retry while one log entry is applied.
 * If more retries are due, the rest wait for the next entry.
 */
const RESTS_ENDED_MAX = 50_000;

/**
 * Applies an acknowledgement to its job. Returns false if the acknowledgement refers to a lease that is no
 * longer valid.
 */
export function acknowledge(consumer: ConsumerState, ack: JobAcknowledgement, nowMs: number): boolean {
  const { lease, outcome, afterMs } = ack;
  const job = consumer.table.get(ack.job);
  if (job === undefined) return outcome === "done" && withdrawLetter(consumer, ack);
  if (job.lease !== lease || job.attempt === 0) return false;
  // Accept "done" even after the lease has expired, as long as the job has not been leased again.
  if (job.state !== "leased" && outcome !== "done") return false;
  switch (outcome) {
    case "extend":
      consumer.move(job, "leased", job.dueMs === 0 ? 0 : consumer.leaseEndMs(nowMs));
      break;
    case "release":
      consumer.release(job);
      break;
    case "retry":
    case "dead":
    case "failed":
      job.lease += 1;
      job.isAlone = false;
      noteFailure(consumer, job, ack.reason || DEFAULT_REASONS[outcome], nowMs);
      if (outcome === "dead") consumer.move(job, "dying");
      else if (outcome === "failed") blame(consumer, job, afterMs ?? 0, nowMs);
      else {
        if (consumer.table.isPipelined) markFailed(consumer, job);
        spendAttempt(consumer, job, afterMs ?? backoffMs(consumer.settings, job.attempt), nowMs);
      }
      break;
    default:
      finish(consumer, job, outcome, nowMs);
  }
  return true;
}

export function finish(
  consumer: ConsumerState,
  job: JobState,
  outcome: "done" | "unconfirmed" | "skip" | "unsent" | "lost",
  nowMs: number,
): void {
  consumer.table.remove(job);
  if (outcome === "unconfirmed") {
    if (!job.isRedriven) consumer.history.noteSentAtQos0(job.position, nowMs);
  } else if (outcome !== "done") {
    // A worker's lease has delivered nothing if its message is skipped or lost. A push is repeated under one lease.
    const mayBeSent = consumer.recordsPushes && outcome !== "unsent";
    consumer.noteDrop(
      job,
      outcome === "lost" ? "removed" : "skipped",
      job.lease - (mayBeSent ? 0 : 1),
      nowMs,
    );
  }
  if (outcome === "skip" || outcome === "unsent") return;
  consumer.counts[outcome === "lost" ? "lost" : "done"] += 1;
  if (outcome === "lost") consumer.noteLoss(nowMs);
  else if (consumer.failingSinceMs !== 0) consumer.endFailing();
}

/**
 * Schedules an immediate retry of a failing endpoint, overriding any `Retry-After`. An operator expects this
 * after changing or resuming the consumer.
 */
export function tryNow(consumer: ConsumerState, nowMs: number): void {
  const { table, counts } = consumer;
  if (consumer.failingSinceMs !== 0) consumer.failingSinceMs = nowMs;
  if (table.resting.size > 0)
    for (const job of table.all())
      if (job.state === "resting" && job.blamedFrom > counts.done) table.move(job, "held", nowMs);
  if (table.held.size > 0) consumer.probeAtMs = nowMs;
  consumer.expect(consumer.probeAtMs);
}

/**
 * Fires a consumer's timers that are due at `nowMs`: lease timeouts, retry delays, and the next test of a
 * failing endpoint. Then sets `consumer.dueMs` to the time of its next timer. Returns whether anything
 * changed.
 */
export function expire(consumer: ConsumerState, nowMs: number): boolean {
  const { table } = consumer;
  let hasChanged = renewLeases(consumer, nowMs);
  consumer.dueMs = 0;
  for (let left = RESTS_ENDED_MAX; left > 0; left -= 1) {
    const job = table.resting.first;
    if (job === undefined || job.dueMs > nowMs) break;
    table.move(job, "waiting");
    hasChanged = true;
  }
  for (const job of [...table.open]) {
    if (job.dueMs === 0 || job.dueMs > nowMs) consumer.expect(job.dueMs);
    else {
      endLease(consumer, job, nowMs);
      hasChanged = true;
    }
  }
  if (consumer.probeAtMs !== 0 && consumer.probeAtMs <= nowMs) {
    probe(consumer, nowMs);
    hasChanged = true;
  }
  consumer.expect(table.resting.first?.dueMs ?? 0);
  consumer.expect(consumer.probeAtMs);
  return hasChanged;
}

/**
 * Adjusts a consumer's timers after a leader change, and returns false if there was none.
 *
 * - Job leases are renewed, because workers could not extend them while there was no leader.
 * - The time without a leader is subtracted from how long the push endpoint has been failing, because nothing
 *   was pushed then.
 */
function renewLeases(consumer: ConsumerState, nowMs: number): boolean {
  if (consumer.leaderlessSinceMs === 0) return false;
  if (consumer.failingSinceMs !== 0) consumer.failingSinceMs += nowMs - consumer.leaderlessSinceMs;
  consumer.leaderlessSinceMs = 0;
  for (const job of [...consumer.table.open])
    if (job.dueMs !== 0) consumer.move(job, "leased", Math.max(job.dueMs, consumer.leaseEndMs(nowMs)));
  return true;
}

/**
 * Handles a job that its worker did not acknowledge in time. From cluster version 7, the job is retried
 * alone, because it may have crashed the worker. A job from a batch gets that retry even if it has no
 * attempts left, because another job may be at fault.
 */
function endLease(consumer: ConsumerState, job: JobState, nowMs: number): void {
  // The worker has lost its permission, so the job is not at fault.
  if (job.isWithheld || (consumer.isUnauthorized && consumer.withholds)) {
    consumer.release(job);
    return;
  }
  noteFailure(consumer, job, EXPIRED, nowMs);
  job.isAlone = consumer.setsAside;
  if (job.isInBatch) retry(consumer, job, 0, nowMs);
  else spendAttempt(consumer, job, 0, nowMs);
}

function noteFailure(consumer: ConsumerState, job: JobState, reason: string, nowMs: number): void {
  consumer.note(reason, nowMs);
  consumer.table.setReason(job, reason);
}

function markFailed(consumer: ConsumerState, job: JobState): void {
  consumer.table.setBlamedFrom(job, consumer.counts.done + 1);
  consumer.releaseBehind(job);
}

function blame(consumer: ConsumerState, job: JobState, askedMs: number, nowMs: number): void {
  const { counts, settings } = consumer;
  const hasFailedBefore = job.blamedFrom !== 0;
  const isBlamed = hasFailedBefore && job.blamedFrom <= counts.done;
  markFailed(consumer, job);
  if (isBlamed) {
    spendAttempt(consumer, job, Math.max(askedMs, backoffMs(settings, job.attempt)), nowMs);
    return;
  }
  consumer.failingSinceMs ||= nowMs;
  if (hasFailedBefore && nowMs - consumer.failingSinceMs >= (settings.giveUpMs ?? limits.giveUpMs)) {
    consumer.failingSinceMs = nowMs;
    consumer.move(job, "dying");
    return;
  }
  job.attempt -= 1;
  if (askedMs > 0) rest(consumer, job, askedMs, nowMs);
  else consumer.table.move(job, "held", nowMs);
  if (consumer.probeAtMs === 0) awaitProbe(consumer, nowMs);
}

/**
 * Retries one failed message to find out whether the consumer's push endpoint has recovered. No push has
 * succeeded since the failures began, so the endpoint is reported as down in the meantime.
 */
function probe(consumer: ConsumerState, nowMs: number): void {
  const { table } = consumer;
  consumer.probeAtMs = 0;
  consumer.downSinceMs ||= consumer.failingSinceMs;
  if (table.held.first !== undefined) table.move(table.held.first, "waiting");
  if (table.held.size > 0) awaitProbe(consumer, nowMs);
}

/**
 * Makes sure that a retry is scheduled if a failed job is waiting for the consumer's push endpoint to
 * recover.
 *
 * The retry timer stops while no job can be sent, for example because each is queued behind another job of
 * its topic. Without this call, a job that later reaches the front of its queue would wait forever.
 */
export function keepProbing(consumer: ConsumerState, nowMs: number): void {
  const isHeld = consumer.isPushed && (consumer.table.held.first?.blamedFrom ?? 0) > consumer.counts.done;
  if (isHeld && consumer.probeAtMs === 0) awaitProbe(consumer, nowMs);
}

/**
 * Schedules the next test delivery to a consumer's failing push endpoint. Within fixed bounds, the delay
 * equals the time for which the endpoint has been failing, so it doubles with each test.
 */
function awaitProbe(consumer: ConsumerState, nowMs: number): void {
  const sinceMs = consumer.failingSinceMs || consumer.downSinceMs || nowMs;
  consumer.probeAtMs = nowMs + Math.min(Math.max(nowMs - sinceMs, limits.outageFirstMs), limits.outageMsMax);
  consumer.expect(consumer.probeAtMs);
}

function spendAttempt(consumer: ConsumerState, job: JobState, restMs: number, nowMs: number): void {
  if (job.attempt >= consumer.settings.maxAttempts) consumer.move(job, "dying");
  else retry(consumer, job, restMs, nowMs);
}

function retry(consumer: ConsumerState, job: JobState, restMs: number, nowMs: number): void {
  consumer.counts.retried += 1;
  // Forget why the job failed if the cluster is still at version 6, which is what `!setsAside` means. That
  // version does not save the reason to disk, so keeping it would make this node's state differ from that of
  // a restarted node.
  if (!consumer.setsAside) consumer.table.setReason(job, "");
  if (restMs === 0) consumer.move(job, "waiting");
  else rest(consumer, job, restMs, nowMs);
}

function rest(consumer: ConsumerState, job: JobState, restMs: number, nowMs: number): void {
  consumer.move(job, "resting", nowMs + consumer.stretched(Math.min(restMs, limits.consumerWaitMsMax)));
}

/**
 * Handles a worker's "done" that arrives after the job has timed out and become a dead letter. The job
 * succeeded after all, so the dead letter is discarded. Returns whether there was such a dead letter.
 */
function withdrawLetter({ letters, counts }: ConsumerState, { job, lease }: JobAcknowledgement): boolean {
  const letter = letters.late.get(job);
  if (letter?.lease !== lease || !letters.isDead(letter.through)) return false;
  letters.late.delete(job);
  letters.settle(letter);
  counts.dead -= 1;
  counts.done += 1;
  return true;
}
