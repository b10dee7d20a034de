/**
 * The leader proposes the occurrences that are due. The machine does not publish them by itself, as it does a single delay: a
 * schedule writes without end, so a full disk and its user's rate must be able to hold it back. Users take turns, and the occurrences
 * of each go by their last missed time.
 */

import type { Cancel, Clock } from "../../base/runtime/clock.js";
import { LATE_OCCURRENCES_SINCE } from "../../state-machine/behaviour.js";
import type { Command, Occurrence } from "../../state-machine/command.js";
import { loginIn } from "../../state-machine/delays/delay-records.js";
import type { Repeating } from "../../state-machine/delays/delays.js";
import { isLate, lastOnGrid, UNTIMED } from "../../state-machine/delays/schedule-times.js";
import type { CommandResult } from "../../state-machine/effects.js";
import type { Machine } from "../../state-machine/machine.js";
import { type Account, hasRates, Usage } from "../security/usage.js";
import type { Around, CronTimes } from "./cron-times.js";
import { Line } from "./line.js";

export interface ScheduleKeeperOptions {
  /** `nowMs` is the log's time. */
  readonly clock: Clock;
  readonly submit: (command: Command, done: (result: CommandResult) => void) => void;
  readonly isLeader: () => boolean;
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<Machine, "schedules" | "access" | "behaviour" | "offsetMs">;
  readonly cronTimes: Pick<CronTimes, "around">;
  /** See `DiskShares.roomOf`. */
  readonly diskRoomOf?: (user: string) => number;
}

/** These bound the pause of one step, and of applying its command. A batch is never split. */
const STEP = { messages: 1_024, bytes: 1024 * 1024, ms: 5 } as const;
/** More than a step publishes, so that a backlog gathers in the lines of its users, where it holds up no other. */
const LINED_UP_PER_STEP = 8 * STEP.messages;
/** The least time between two steps, each of which is a write to the disk. */
const GAP_MS = 10;
/** For an occurrence that could not be published. */
const RETRY_MS = 1_000;
/** The log's time can run ahead of a timer. */
const REST_MS_MAX = 1_000;
/** For so long after an outage, the order of all that is late goes before the turns. Then one user's backlog holds up no other user's. */
const CATCH_UP_MS = 5_000;

/** The next command, while it is put together. */
interface Batch {
  readonly occurrences: Occurrence[];
  messages: number;
  bytes: number;
}

const emptyBatch = (): Batch => ({ occurrences: [], messages: 0, bytes: 0 });

export class ScheduleKeeper {
  readonly #options: ScheduleKeeperOptions;
  readonly #usage: Usage;
  /** The schedules that were taken as due, by user. Some may have ended or occurred since. */
  readonly #lines = new Map<string, Line>();
  /** The numbers of those that could not be published. They are tried again together, which keeps their order. */
  #retries = new Set<number>();
  /** The former retries, on their way back into the lines. */
  #returning = new Set<number>();
  /** The topics of those that wait for a budget, on which no other may go first. */
  readonly #fullTopics = new Set<string>();
  #retryMs = Number.POSITIVE_INFINITY;
  #batch = emptyBatch();
  /** When the last step or proposal ended, and when the present run of steps began. */
  #workedMs = 0;
  #resumedMs = 0;
  #catchesUpUntilMs = 0;
  /** After a refused proposal. */
  #pausedUntilMs = 0;
  #alarm: { readonly dueMs: number; readonly cancel: Cancel } | null = null;
  #isRunning = false;
  #isProposing = false;

  constructor(options: ScheduleKeeperOptions) {
    this.#options = options;
    this.#usage = new Usage(options.clock);
  }

  start(): void {
    this.#isRunning = true;
    this.wake();
  }

  stop(): void {
    this.#isRunning = false;
    this.#alarm?.cancel();
  }

  /** Called after each envelope and each election. */
  wake(): void {
    const { clock, isLeader, machine } = this.#options;
    if (!this.#isRunning || this.#isProposing || !isLeader()) return;
    const { schedules } = machine();
    const hasWork =
      this.#lines.size + this.#returning.size + this.#batch.messages > 0 || schedules.holdsDelays();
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
    // An alarm that cannot come sooner is not set again, or a run of envelopes could put it off for ever.
    this.#alarm = { dueMs: waitMs === GAP_MS ? 0 : nowMs + waitMs, cancel };
  }

  #step(): void {
    const { clock, machine } = this.#options;
    const { schedules } = machine();
    const nowMs = clock.nowMs();
    // Not for longer, in case the node's time has fallen back.
    if (nowMs < this.#pausedUntilMs && this.#pausedUntilMs <= nowMs + RETRY_MS) return;
    this.#pausedUntilMs = 0;
    const isBehind = (): boolean => isLate(schedules.nextDueMs() || nowMs, nowMs);
    const wasStopped = isLate(this.#workedMs, nowMs);
    if (wasStopped) this.#resumedMs = nowMs;
    if (wasStopped || (this.#lines.size === 0 && this.#batch.messages === 0)) {
      const isOwing = isBehind() || schedules.holdsDelays() || this.#lines.size > 0;
      this.#catchesUpUntilMs = isOwing ? nowMs + CATCH_UP_MS : 0;
    }
    const catchesUp = nowMs < this.#catchesUpUntilMs;
    this.#lineUp(nowMs);
    // The order is not known while late ones are outside the lines.
    const isReady = !(catchesUp && isBehind()) && (this.#choose(nowMs) || !catchesUp);
    this.#workedMs = clock.nowMs();
    if (isReady) this.#propose(catchesUp && this.#lines.size > 0 ? 0 : nowMs);
  }

  #propose(delaysThroughMs: number): void {
    const { clock, machine, submit } = this.#options;
    const { occurrences } = this.#batch;
    if (occurrences.length === 0 && !(delaysThroughMs > 0 && machine().schedules.holdsDelays())) return;
    this.#batch = emptyBatch();
    this.#isProposing = true;
    const isOrdered = machine().behaviour >= LATE_OCCURRENCES_SINCE;
    submit({ kind: "recur", occurrences, ...(isOrdered && { delaysThroughMs }) }, ({ kind }) => {
      this.#isProposing = false;
      this.#workedMs = clock.nowMs();
      // All wait, or one that becomes due just after a full disk has room again would overtake the others.
      if (kind !== "done") this.#pausedUntilMs = this.#workedMs + RETRY_MS;
      for (const { number, dueMs } of occurrences) {
        const left = machine().schedules.byNumber(number);
        if (left?.dueMs === dueMs) this.#add(left);
      }
      this.wake();
    });
  }

  #add({ user, number, dueMs }: Repeating): void {
    const line = this.#lines.get(user) ?? new Line();
    line.add({ number, dueMs, foundMs: 0 });
    this.#lines.set(user, line);
  }

  #lineUp(nowMs: number): void {
    const { schedules } = this.#options.machine();
    for (let left = LINED_UP_PER_STEP; left > 0; left -= 1) {
      const due = schedules.takeDue(nowMs);
      if (due === undefined) break;
      this.#add(due);
    }
    if (this.#retryMs <= nowMs && this.#returning.size === 0) {
      [this.#returning, this.#retries] = [this.#retries, this.#returning];
      this.#fullTopics.clear();
      this.#retryMs = Number.POSITIVE_INFINITY;
    }
    let left = LINED_UP_PER_STEP;
    for (const number of this.#returning) {
      if (left === 0) return;
      left -= 1;
      this.#returning.delete(number);
      const due = schedules.byNumber(number);
      if (due !== undefined) this.#add(due);
    }
  }

  /** Gives each line a turn, until the batch is full or all lines are empty or over their rate. False if the step's time ended before. */
  #choose(nowMs: number): boolean {
    const { clock } = this.#options;
    const endMs = clock.monotonicMs() + STEP.ms;
    let slowed = 0;
    for (const [user, line] of this.#lines) {
      const { messages, bytes } = this.#batch;
      if (slowed >= this.#lines.size || messages >= STEP.messages || bytes >= STEP.bytes) break;
      if (clock.monotonicMs() >= endMs) return false;
      slowed = this.#takeTurn(line, nowMs) ? 0 : slowed + 1;
      this.#lines.delete(user);
      if (line.size > 0) this.#lines.set(user, line);
    }
    return true;
  }

  /** Deals with the first of a line. False if its user is over the rate. */
  #takeTurn(line: Line, nowMs: number): boolean {
    const { machine, diskRoomOf } = this.#options;
    const { schedules, access } = machine();
    const place = line.take();
    const due = place && schedules.byNumber(place.number);
    if (place === undefined || due === undefined) return true;
    // A node's time can fall back between two of its terms as the leader.
    if (due.dueMs > nowMs) {
      schedules.putBack(due);
      return true;
    }
    const account = this.#accountOf(due);
    if (account !== null && account.waitMs > 0) {
      line.add(place);
      return false;
    }
    const { number, dueMs, topic } = due;
    const hasShare = !access.hasSeveralUsers || due.bodyBytes <= (diskRoomOf?.(due.user) ?? due.bodyBytes);
    if (!hasShare || schedules.exceedsBudget(due)) this.#fullTopics.add(topic);
    const times = this.#fullTopics.has(topic) ? null : this.#timesOf(due, nowMs);
    if (times === null) this.#retryLater(number, nowMs);
    // It steps back only once, or a schedule that is faster than its user's rate would never come first.
    else if (times.lastMs > place.dueMs && place.foundMs < this.#resumedMs)
      line.add({ number, dueMs: times.lastMs, foundMs: nowMs });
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

  /** See `Occurrence`; `null` if they are not known yet. */
  #timesOf({ schedule, dueMs }: Repeating, nowMs: number): Around | null {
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

  /** `null` for a user without a rate. */
  #accountOf(due: Repeating): Account | null {
    const { access } = this.#options.machine();
    const { limits } = access.rightsOf(loginIn(due.body), "");
    this.#usage.revision = access.revision;
    return hasRates(limits) ? this.#usage.of(due.user, limits) : null;
  }

  #retryLater(number: number, nowMs: number): void {
    this.#retries.add(number);
    this.#retryMs = Math.min(this.#retryMs, nowMs + RETRY_MS);
  }
}
