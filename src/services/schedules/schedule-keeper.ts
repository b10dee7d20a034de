/**
 * Runs on the leader and publishes recurring scheduled messages when they are due. Users are served round
 * robin, and each user's schedules are ordered by when they were last due.
 *
 * A schedule produces messages forever, so the leader checks the disk space and the user's rate limit before
 * each publish. One-time delayed messages need no such check, and the state machine publishes them itself.
 */

import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Command, Occurrence } from "../../state-machine/command.ts";
import { identityIn } from "../../state-machine/delays/delay-records.ts";
import type { RepeatingPublish } from "../../state-machine/delays/delays.ts";
import { isLate, lastOnGrid, UNTIMED } from "../../state-machine/delays/schedule-times.ts";
import type { CommandResult } from "../../state-machine/effects.ts";
import type { Machine } from "../../state-machine/machine.ts";
import { hasRates, UsageTracker, type UserAccount } from "../security/usage.ts";
import type { AdjacentOccurrences, CronTimes } from "./cron-times.ts";
import { ScheduleQueue } from "./schedule-queue.ts";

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
  readonly machine: () => Pick<Machine, "schedules" | "access" | "offsetMs">;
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
 * How many due schedules the leader sorts into per-user queues in one step, before it publishes from those
 * queues round robin. It sorts more than it can publish in a step. That way it soon reaches other users'
 * schedules, even if one user has thousands due ahead of them.
 */
const QUEUED_PER_STEP = 8 * STEP.messages;
/**
 * The minimum interval between two commands that publish scheduled messages, since each causes a disk write.
 */
const GAP_MS = 10;
/** The delay before retrying a scheduled message that was due but could not be published. */
const RETRY_MS = 1_000;
/**
 * The longest sleep between two checks for due schedules. Due times are on the cluster's replicated clock,
 * which can jump ahead during a sleep. One long sleep until the next due time could therefore end too late.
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
   * The recurring schedules that are due to publish a message, in one queue per user. An entry may be
   * outdated, because its schedule was deleted or has published since it was queued.
   */
  readonly #queues = new Map<string, ScheduleQueue>();
  /**
   * The ids of the schedules whose due message could not be published and must be retried. They share one
   * retry time, because with separate timers a later message could overtake an earlier one.
   */
  #retries = new Set<number>();
  /**
   * The ids of the schedules that failed to publish their message and are now ready for another try. Only a
   * limited number are queued for publishing at a time, and the rest wait here.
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
   * When this node last checked for scheduled messages to publish. A long gap since then reveals an
   * interruption, such as an outage, after which overdue messages must be caught up on.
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
    if (!this.#isRunning || this.#isProposing) return;
    const { schedules } = machine();
    const hasWork =
      this.#queues.size + this.#returning.size + this.#batch.messages > 0 || schedules.holdsDelays();
    const workMs = hasWork ? 0 : Math.min(this.#retryMs, schedules.nextDueMs() || this.#retryMs);
    const dueMs = Math.max(workMs, this.#pausedUntilMs);
    if (dueMs >= (this.#alarm?.dueMs ?? Number.POSITIVE_INFINITY) || !isLeader()) return;
    this.#alarm?.cancel();
    const nowMs = clock.nowMs();
    const waitMs = Math.min(Math.max(GAP_MS, dueMs - nowMs), REST_MS_MAX);
    const cancel = clock.after(waitMs, () => {
      this.#alarm = null;
      if (isLeader()) this.#step();
      this.wake();
    });
    // Remember when the timer fires, so that it is restarted only for work that is due earlier. If it already
    // has the shortest allowed delay (`GAP_MS`), record 0, so that nothing counts as earlier. Constant
    // restarts could otherwise keep it from ever firing.
    this.#alarm = { dueMs: waitMs === GAP_MS ? 0 : nowMs + waitMs, cancel };
  }

  #step(): void {
    const { clock, machine } = this.#options;
    const { schedules } = machine();
    const nowMs = clock.nowMs();
    // Publish nothing during the pause that follows a failed command. A pause lasts `RETRY_MS`. If more than
    // that seems to be left, the clock has been set back, so ignore the pause.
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
    submit({ kind: "recur", occurrences, delaysThroughMs }, ({ kind }) => {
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
    const queue = this.#queues.getOrInsertComputed(user, () => new ScheduleQueue());
    queue.add({ number, dueMs, foundMs: 0 });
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
    // The schedule was queued as due, but is not due now, so return it to the waiting schedules. That can
    // happen if this node queued it in an earlier term as leader, and the clock has since been set back.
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
    // Schedules publish in the order of their most recent due time. This one became due again while it was
    // queued, so move it back to its new place. Do that only once, or a schedule that fires very often might
    // be moved back forever and never publish.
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
