/**
 * Runs on the leader and publishes recurring scheduled messages when they are due. Users take turns, and each
 * user's schedules are published in order of their latest due time.
 *
 * The state machine publishes one-time delayed messages by itself. A schedule, however, produces messages
 * forever, so the leader first checks the disk space and the user's rate limit.
 */

import type { Cancel, Clock } from "../../base/runtime/clock.js";
import { LATE_OCCURRENCES_SINCE } from "../../state-machine/cluster-version.js";
import type { Command, Occurrence } from "../../state-machine/command.js";
import { identityIn } from "../../state-machine/delays/delay-records.js";
import type { RepeatingPublish } from "../../state-machine/delays/delays.js";
import { isLate, lastOnGrid, UNTIMED } from "../../state-machine/delays/schedule-times.js";
import type { CommandResult } from "../../state-machine/effects.js";
import type { Machine } from "../../state-machine/machine.js";
import { hasRates, UsageTracker, type UserAccount } from "../security/usage.js";
import type { AdjacentOccurrences, CronTimes } from "./cron-times.js";
import { ScheduleQueue } from "./schedule-queue.js";

export interface ScheduleKeeperOptions {
  /**
   * A clock whose `nowMs` returns the cluster-wide time that is recorded in Raft log entries, instead of this
   * node's wall-clock time.
   */
  readonly clock: Clock;
  readonly submit: (command: Command, done: (result: CommandResult) => void) => void;
  readonly isLeader: () => boolean;
  /**
   * Returns the current state machine. This is a function because installing a snapshot replaces the
   * instance.
   */
  readonly machine: () => Pick<Machine, "schedules" | "access" | "clusterVersion" | "offsetMs">;
  readonly cronTimes: Pick<CronTimes, "around">;
  /** Returns the number of bytes left in a user's disk quota. See `DiskQuotas.freeSpaceOf`. */
  readonly freeQuotaOf?: (user: string) => number;
}

/**
 * Limits how many scheduled messages the leader publishes in one command, and how long it spends selecting
 * them, so that the event loop is not blocked for long. Messages that were scheduled as one batch are never
 * split.
 */
const STEP = { messages: 1_024, bytes: 1024 * 1024, ms: 5 } as const;
/**
 * The maximum number of due schedules moved at a time from the shared list into the per-user queues.
 * Schedules are moved faster than they can be published. Otherwise one user's many schedules would clog the
 * shared list and delay other users.
 */
const QUEUED_PER_STEP = 8 * STEP.messages;
/**
 * The minimum interval between two commands that publish scheduled messages, since each causes a disk write.
 */
const GAP_MS = 10;
/** The delay before retrying a scheduled message that was due but could not be published. */
const RETRY_MS = 1_000;
/**
 * The maximum sleep between checks for due schedules. A limit is needed because the cluster's replicated
 * clock can advance faster than a local timer.
 */
const REST_MS_MAX = 1_000;
/**
 * For this long after an outage, overdue scheduled messages are held back until they can be published in the
 * order in which they were due. The time is limited because one user with many overdue schedules delays all
 * other users meanwhile.
 */
const CATCH_UP_MS = 5_000;

/** The due schedules selected so far for the next `recur` command, which publishes their messages. */
interface Batch {
  readonly occurrences: Occurrence[];
  messages: number;
  bytes: number;
}

const emptyBatch = (): Batch => ({ occurrences: [], messages: 0, bytes: 0 });

export class ScheduleKeeper {
  readonly #options: ScheduleKeeperOptions;
  readonly #usage: UsageTracker;
  /**
   * The queues of due schedules, keyed by user. A queued schedule may since have been removed or published.
   */
  readonly #queues = new Map<string, ScheduleQueue>();
  /**
   * The ids of the schedules whose due message could not be published. They are all retried at the same time,
   * to preserve their order.
   */
  #retries = new Set<number>();
  /**
   * The ids of the schedules that failed to publish and whose retry delay is over. They wait here to be moved
   * back into the per-user queues of due schedules.
   */
  #returning = new Set<number>();
  /**
   * The topics on which a scheduled message is blocked by a retention rule's size limit or a user's disk
   * quota. Other schedules on these topics wait too, so that they do not overtake it.
   */
  readonly #fullTopics = new Set<string>();
  #retryMs = Number.POSITIVE_INFINITY;
  #batch = emptyBatch();
  /**
   * When this node last processed due schedules. A long time since then indicates an interruption, such as an
   * outage. `#resumedMs` is when processing last resumed after one.
   */
  #workedMs = 0;
  #resumedMs = 0;
  #catchesUpUntilMs = 0;
  /** After a command to publish scheduled messages has failed, no schedule is published until this time. */
  #pausedUntilMs = 0;
  #alarm: { readonly dueMs: number; readonly cancel: Cancel } | null = null;
  #isRunning = false;
  #isProposing = false;

  constructor(options: ScheduleKeeperOptions) {
    this.#options = options;
    this.#usage = new UsageTracker(options.clock);
  }

  start(): void {
    this.#isRunning = true;
    this.wake();
  }

  stop(): void {
    this.#isRunning = false;
    this.#alarm?.cancel();
  }

  /**
   * Sets the timer for when the next scheduled message is due. Called after each applied batch of commands
   * and each election.
   */
  wake(): void {
    const { clock, isLeader, machine } = this.#options;
    if (!this.#isRunning || this.#isProposing || !isLeader()) return;
    const { schedules } = machine();
    const hasWork =
      this.#queues.size + this.#returning.size + this.#batch.messages > 0 || schedules.holdsDelays();
    const workMs = hasWork ? 0 : Math.min(this.#retryMs, schedules.nextDueMs() || this.#retryMs);
    const dueMs = Math.max(workMs, this.#pausedUntilMs);
    if (dueMs >= (this.#alarm?.dueMs ?? Number.POSITIVE_INFINITY)) return;
    this.#alarm?.cancel();
    const nowMs = clock.nowMs();
    const waitMs = Math.min(Math.max(GAP_MS, dueMs - nowMs), REST_MS_MAX);
    const cancel = clock.after(waitMs, () => {
      this.#alarm = null;
      if (isLeader()) this.#step();
      this.wake();
    });
    // This method restarts the timer whenever work is due before the recorded `dueMs`. If the timer already
    // has the shortest delay, record 0 to prevent that. Otherwise frequent calls could keep restarting it,
    // and it would never fire.
    this.#alarm = { dueMs: waitMs === GAP_MS ? 0 : nowMs + waitMs, cancel };
  }

  #step(): void {
    const { clock, machine } = this.#options;
    const { schedules } = machine();
    const nowMs = clock.nowMs();
    // Publishing pauses for `RETRY_MS` after a failed command. If the pause seems to end later than that, the
    // clock has moved backwards, so end the pause now.
    if (nowMs < this.#pausedUntilMs && this.#pausedUntilMs <= nowMs + RETRY_MS) return;
    this.#pausedUntilMs = 0;
    const isBehind = (): boolean => isLate(schedules.nextDueMs() || nowMs, nowMs);
    const wasStopped = isLate(this.#workedMs, nowMs);
    if (wasStopped) this.#resumedMs = nowMs;
    if (wasStopped || (this.#queues.size === 0 && this.#batch.messages === 0)) {
      const hasOverdue = isBehind() || schedules.holdsDelays() || this.#queues.size > 0;
      this.#catchesUpUntilMs = hasOverdue ? nowMs + CATCH_UP_MS : 0;
    }
    const catchesUp = nowMs < this.#catchesUpUntilMs;
    this.#enqueueDue(nowMs);
    // After an outage, overdue scheduled messages should be published oldest first. So publish nothing until
    // all of them have been added to the queues that sort them.
    const isReady = !(catchesUp && isBehind()) && (this.#choose(nowMs) || !catchesUp);
    this.#workedMs = clock.nowMs();
    if (isReady) this.#propose(catchesUp && this.#queues.size > 0 ? 0 : nowMs);
  }

  #propose(delaysThroughMs: number): void {
    const { clock, machine, submit } = this.#options;
    const { occurrences } = this.#batch;
    if (occurrences.length === 0 && !(delaysThroughMs > 0 && machine().schedules.holdsDelays())) return;
    this.#batch = emptyBatch();
    this.#isProposing = true;
    const isOrdered = machine().clusterVersion >= LATE_OCCURRENCES_SINCE;
    submit({ kind: "recur", occurrences, ...(isOrdered && { delaysThroughMs }) }, ({ kind }) => {
      this.#isProposing = false;
      this.#workedMs = clock.nowMs();
      // If publishing failed, for example on a full disk, pause all schedules and not just the failed ones.
      // Otherwise a newly due schedule could be published while earlier ones still wait for their retry.
      if (kind !== "done") this.#pausedUntilMs = this.#workedMs + RETRY_MS;
      for (const { number, dueMs } of occurrences) {
        const left = machine().schedules.byNumber(number);
        if (left?.dueMs === dueMs) this.#add(left);
      }
      this.wake();
    });
  }

  #add({ user, number, dueMs }: RepeatingPublish): void {
    const queue = this.#queues.get(user) ?? new ScheduleQueue();
    queue.add({ number, dueMs, foundMs: 0 });
    this.#queues.set(user, queue);
  }

  #enqueueDue(nowMs: number): void {
    const { schedules } = this.#options.machine();
    for (let left = QUEUED_PER_STEP; left > 0; left -= 1) {
      const due = schedules.takeDue(nowMs);
      if (due === undefined) break;
      this.#add(due);
    }
    if (this.#retryMs <= nowMs && this.#returning.size === 0) {
      [this.#returning, this.#retries] = [this.#retries, this.#returning];
      this.#fullTopics.clear();
      this.#retryMs = Number.POSITIVE_INFINITY;
    }
    let left = QUEUED_PER_STEP;
    for (const number of this.#returning) {
      if (left === 0) return;
      left -= 1;
      this.#returning.delete(number);
      const due = schedules.byNumber(number);
      if (due !== undefined) this.#add(due);
    }
  }

  /**
   * Selects due schedules for the next command, taking one from each user in turn. Stops when the command is
   * full, or when every user is rate limited or has none left. Returns false if the time limit `STEP.ms` was
   * reached first.
   */
  #choose(nowMs: number): boolean {
    const { clock } = this.#options;
    const endMs = clock.monotonicMs() + STEP.ms;
    let slowed = 0;
    for (const [user, queue] of this.#queues) {
      const { messages, bytes } = this.#batch;
      if (slowed >= this.#queues.size || messages >= STEP.messages || bytes >= STEP.bytes) break;
      if (clock.monotonicMs() >= endMs) return false;
      slowed = this.#takeTurn(queue, nowMs) ? 0 : slowed + 1;
      this.#queues.delete(user);
      if (queue.size > 0) this.#queues.set(user, queue);
    }
    return true;
  }

  /**
   * Takes the next due schedule from one user's `queue`, and adds its message to the batch to be published.
   * If it cannot be published yet, it is postponed. Returns false if the user is over its publish rate limit.
   */
  #takeTurn(queue: ScheduleQueue, nowMs: number): boolean {
    const { machine, freeQuotaOf } = this.#options;
    const { schedules, access } = machine();
    const entry = queue.take();
    const due = entry && schedules.byNumber(entry.number);
    if (entry === undefined || due === undefined) return true;
    // Put the schedule back if it is not due after all. This node may have queued it in an earlier term as
    // leader, and its clock may have been set back since.
    if (due.dueMs > nowMs) {
      schedules.putBack(due);
      return true;
    }
    const account = this.#accountOf(due);
    if (account !== null && account.waitMs > 0) {
      queue.add(entry);
      return false;
    }
    const { number, dueMs, topic } = due;
    const fitsQuota = !access.hasSeveralUsers || due.bodyBytes <= (freeQuotaOf?.(due.user) ?? due.bodyBytes);
    if (!fitsQuota || schedules.exceedsBudget(due)) this.#fullTopics.add(topic);
    const times = this.#fullTopics.has(topic) ? null : this.#timesOf(due, nowMs);
    if (times === null) this.#retryLater(number, nowMs);
    // The queue is sorted by each schedule's latest due time. This schedule became due again while it waited,
    // so requeue it under the new time. Do that only once, or a schedule that fires faster than the queue
    // drains would be requeued forever.
    else if (times.lastMs > entry.dueMs && entry.foundMs < this.#resumedMs)
      queue.add({ number, dueMs: times.lastMs, foundMs: nowMs });
    else {
      const { lastMs, nextMs } = times;
      this.#batch.occurrences.push({
        number,
        dueMs,
        nextMs,
        ...(nextMs > 0 && lastMs > dueMs && { lastMs }),
      });
      this.#batch.messages += due.count;
      this.#batch.bytes += due.bodyBytes;
      account?.publish(due.count, due.payloadBytes);
    }
    return true;
  }

  /**
   * Returns when a schedule was last due and when it is due next, as of `nowMs` (see `Occurrence`). Returns
   * `null` if the times must first be fetched from a peer.
   */
  #timesOf({ schedule, dueMs }: RepeatingPublish, nowMs: number): AdjacentOccurrences | null {
    if (!("cron" in schedule)) return { lastMs: lastOnGrid(dueMs, schedule.everyMs, nowMs), nextMs: 0 };
    const { offsetMs } = this.#options.machine();
    const sinceMs = dueMs === UNTIMED ? nowMs : dueMs;
    const dates = this.#options.cronTimes.around(schedule, sinceMs + offsetMs, nowMs + offsetMs);
    return (
      dates && {
        lastMs: dueMs === UNTIMED ? dueMs : dates.lastMs - offsetMs,
        nextMs: dates.nextMs - offsetMs,
      }
    );
  }

  /**
   * Returns the publish rate limiter of the user who owns the schedule, or `null` if that user has no rate
   * limit.
   */
  #accountOf(due: RepeatingPublish): UserAccount | null {
    const { access } = this.#options.machine();
    const { limits } = access.permissionsOf(identityIn(due.body), "");
    this.#usage.revision = access.revision;
    return hasRates(limits) ? this.#usage.of(due.user, limits) : null;
  }

  #retryLater(number: number, nowMs: number): void {
    this.#retries.add(number);
    this.#retryMs = Math.min(this.#retryMs, nowMs + RETRY_MS);
  }
}
