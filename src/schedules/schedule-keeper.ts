/**
 * The leader proposes the occurrences that are due. The machine does not publish them by itself, as it does a single delay: a
 * schedule writes without end, so a full disk and its user's rate must be able to hold it back. Users take turns.
 */
import type { Command, Occurrence } from "../commands/command.js";
import type { Cancel, Clock } from "../runtime/clock.js";
import { type Account, hasRates, Usage } from "../security/usage.js";
import { loginIn } from "../state-machine/delays/delay-records.js";
import type { Repeating } from "../state-machine/delays/delays.js";
import type { Machine } from "../state-machine/machine.js";
import type { Calendar } from "./calendar.js";

export interface ScheduleKeeperOptions {
  /** `nowMs` is the log's time. */
  readonly clock: Clock;
  readonly submit: (command: Command, done: () => void) => void;
  readonly isLeader: () => boolean;
  /** A getter because a snapshot replaces the machine. */
  readonly machine: () => Pick<Machine, "schedules" | "access">;
  readonly calendar: Pick<Calendar, "next">;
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

export class ScheduleKeeper {
  readonly #options: ScheduleKeeperOptions;
  readonly #usage: Usage;
  /** The numbers of the schedules that were taken as due, by user. Some may have ended or occurred since. */
  readonly #lines = new Map<string, Set<number>>();
  /** The time of the next attempt by number, the earliest first. */
  readonly #retries = new Map<number, number>();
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
    const [retryMs = Number.POSITIVE_INFINITY] = this.#retries.values();
    const dueMs = this.#lines.size > 0 ? 0 : Math.min(retryMs, machine().schedules.nextDueMs() || retryMs);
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
    const { clock, machine, submit } = this.#options;
    const nowMs = clock.nowMs();
    this.#lineUp(nowMs);
    const occurrences = this.#choose(nowMs);
    if (occurrences.length === 0) return;
    this.#isProposing = true;
    submit({ kind: "recur", occurrences }, () => {
      this.#isProposing = false;
      const { schedules } = machine();
      for (const { number, dueMs, nextMs } of occurrences) {
        const left = schedules.byNumber(number);
        if (left?.dueMs !== dueMs) continue;
        // The proposal was outdated. After a fixed pause it could just miss its next time again.
        if (nextMs > 0 && nextMs <= clock.nowMs()) schedules.putBack(left);
        else this.#retryLater(number);
      }
      this.wake();
    });
  }

  #lineUp(nowMs: number): void {
    const { schedules } = this.#options.machine();
    const add = (due: Repeating | undefined): boolean => {
      if (due !== undefined)
        this.#lines.set(due.user, (this.#lines.get(due.user) ?? new Set<number>()).add(due.number));
      return due !== undefined;
    };
    let left = LINED_UP_PER_STEP;
    while (left > 0 && add(schedules.takeDue(nowMs))) left -= 1;
    for (const [number, retryMs] of this.#retries) {
      if (left === 0 || retryMs > nowMs) return;
      left -= 1;
      this.#retries.delete(number);
      add(schedules.byNumber(number));
    }
  }

  #choose(nowMs: number): Occurrence[] {
    const { clock, machine } = this.#options;
    const { schedules } = machine();
    const endMs = clock.monotonicMs() + STEP.ms;
    const occurrences: Occurrence[] = [];
    let messages = 0;
    let bytes = 0;
    for (const due of this.#inTurns(nowMs)) {
      if (due !== null) {
        const { number, dueMs } = due;
        const nextMs = schedules.exceedsBudget(due) ? null : this.#nextMs(due, nowMs);
        if (nextMs === null) this.#retryLater(number);
        else {
          occurrences.push({ number, dueMs, nextMs });
          this.#accountOf(due)?.publish(due.count, due.payloadBytes);
          messages += due.count;
          bytes += due.bodyBytes;
        }
      }
      if (messages >= STEP.messages || bytes >= STEP.bytes || clock.monotonicMs() >= endMs) break;
    }
    return occurrences;
  }

  /** Takes one schedule from each line in turn, until all lines are empty or over their rate. A turn that finds none yields `null`. */
  *#inTurns(nowMs: number): Generator<Repeating | null> {
    const { schedules } = this.#options.machine();
    // A new iterator for each turn would have to skip all the entries that were deleted before.
    const fronts = new Map<string, Iterator<number, undefined>>();
    let slowed = 0;
    for (const [user, line] of this.#lines) {
      if (slowed >= this.#lines.size) return;
      const front = fronts.get(user) ?? line.values();
      const number = front.next().value ?? 0;
      const found = schedules.byNumber(number);
      const due = found !== undefined && found.dueMs <= nowMs ? found : null;
      // A node's time can fall back between two of its terms as the leader.
      if (found !== undefined && due === null) schedules.putBack(found);
      const isSlowed = due !== null && (this.#accountOf(due)?.waitMs ?? 0) > 0;
      slowed = isSlowed ? slowed + 1 : 0;
      if (isSlowed) fronts.delete(user);
      else {
        fronts.set(user, front);
        line.delete(number);
      }
      this.#lines.delete(user);
      if (line.size > 0) this.#lines.set(user, line);
      yield isSlowed ? null : due;
    }
  }

  /** See `Occurrence.nextMs`; `null` if it is not known yet. */
  #nextMs({ schedule }: Repeating, nowMs: number): number | null {
    return "cron" in schedule ? this.#options.calendar.next(schedule, nowMs) : 0;
  }

  /** `null` for a user without a rate. */
  #accountOf(due: Repeating): Account | null {
    const { access } = this.#options.machine();
    const { limits } = access.rightsOf(loginIn(due.body), "");
    this.#usage.revision = access.revision;
    return hasRates(limits) ? this.#usage.of(due.user, limits) : null;
  }

  #retryLater(number: number): void {
    if (!this.#retries.has(number)) this.#retries.set(number, this.#options.clock.nowMs() + RETRY_MS);
  }
}
