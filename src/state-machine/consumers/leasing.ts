/** Chooses the jobs that a consumer hands to a worker, or to the process that pushes them. */
import { limits } from "../../base/limits/limits.ts";
import { type EffectList, type Lease, leaseOf, type SessionOwner } from "../effects.ts";
import { intersection, isSameList, NO_FILTERS } from "./consumer-permissions.ts";
import type { ConsumerState } from "./consumer-state.ts";
import type { JobState } from "./job-table.ts";

/**
 * Leases up to `max` of the consumer's jobs for delivery, oldest first, and passes over those whose topic matches
 * `denied`. If the broker pushes the jobs to an endpoint, the state machine does not time the leases out. It ends
 * them when another process takes over the pushing.
 */
export function leaseJobs(consumer: ConsumerState, max: number, nowMs: number, denied = NO_FILTERS): Lease[] {
  const { table, settings, isPushed } = consumer;
  const jobs: JobState[] = [];
  if (consumer.isPaused || consumer.isUnauthorized) return [];
  const dueMs = isPushed ? 0 : consumer.leaseEndMs(nowMs);
  const passed: JobState[] = [];
  let bytes = 0;
  while (jobs.length < max && table.open.size < settings.maxOpen) {
    const job = nextOf(consumer);
    if (job === undefined) break;
    if (denied.length > 0 && consumer.isDenied(job, denied)) {
      table.lift(job);
      passed.push(job);
      continue;
    }
    bytes += job.bytes;
    const [first] = jobs;
    if (!isPushed && first !== undefined && (bytes > limits.pullBytesMax || first.isAlone || job.isAlone))
      break;
    jobs.push(leaseOne(consumer, job, dueMs));
    if (table.isPipelined && job.blamedFrom > consumer.counts.done)
      for (const witness of witnessesOf(consumer, job)) jobs.push(leaseOne(consumer, witness, dueMs));
  }
  if (passed.length > 0) {
    table.putBack(passed);
    consumer.passedFor = consumer.passedFor.length === 0 ? denied : intersection(consumer.passedFor, denied);
  }
  const isBatch = consumer.setsAside && !isPushed && jobs.length > 1;
  for (const job of jobs) job.isInBatch = isBatch;
  return jobs.map(leaseOf);
}

/** Leases jobs to a consumer's waiting pull requests, oldest request first. */
export function serve(
  consumer: ConsumerState,
  nowMs: number,
  isUp: (owner: SessionOwner) => boolean,
  effects: EffectList,
): void {
  const { pulls } = consumer;
  let unserved = NO_FILTERS;
  for (let at = 0, next = pulls[0]; next !== undefined; next = pulls[at]) {
    const { owner, pull, max, untilMs, denied } = next;
    if (untilMs > nowMs && isUp(owner)) {
      const isInVain = denied.length > 0 && isSameList(denied, unserved);
      const leases = isInVain ? [] : leaseJobs(consumer, max, nowMs, denied);
      if (leases.length === 0) {
        // A later request can only get a job that a deny rule keeps from this one.
        if (denied.length === 0 || nextOf(consumer) === undefined) return;
        unserved = denied;
        at += 1;
        continue;
      }
      effects.atEnd({ kind: "leased", consumer: consumer.number, to: owner, pull, leases });
    }
    if (at === 0) pulls.shift();
    else pulls.splice(at, 1);
  }
}

/**
 * Returns the next job to deliver. A job whose push failed while the endpoint may have been down is
 * skipped, until the endpoint has shown that it works by accepting another job.
 */
function nextOf({ table, isPushed, counts }: ConsumerState): JobState | undefined {
  const ready = table.ready.first;
  const held = table.held.first;
  if (held === undefined || (isPushed && held.blamedFrom > counts.done)) return ready;
  return ready !== undefined && ready.number < held.number ? ready : held;
}

function leaseOne(consumer: ConsumerState, job: JobState, dueMs: number): JobState {
  job.lease += 1;
  // Count this delivery attempt, unless it is an extra one beyond `maxAttempts`. A job whose final attempt
  // timed out in a batch gets one extra attempt on its own, because another job of the batch may have been
  // at fault.
  if (!job.isAlone || job.attempt < consumer.settings.maxAttempts) job.attempt += 1;
  consumer.move(job, "leased", dueMs);
  return job;
}

/**
 * Returns the jobs queued behind the failed job `leased` in its topic, for an MQTT bridge to send together
 * with the retry.
 *
 * They test whether the remote broker works: if it accepts them, the failed message itself is at fault. The
 * bridge cannot rely on other topics for this test, because there may be none.
 */
function witnessesOf({ laneMax, settings, table }: ConsumerState, leased: JobState): readonly JobState[] {
  const jobs: JobState[] = [];
  const max = Math.min(laneMax - 1, settings.maxOpen - table.open.size);
  for (let next = leased.behind; next?.state === "waiting" && jobs.length < max; next = next.behind)
    jobs.push(next);
  return jobs;
}
