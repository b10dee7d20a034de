/**
 * Checks that the cluster's log time does not run ahead of the simulator's true time. The other checkers use only log
 * time, so they would not notice that.
 *
 * While most nodes have correct clocks, no timer may end early, measured from when its command was proposed. Even with
 * wrong clocks, the cluster's date must not be later than what a majority of the clocks have shown.
 */
import type { Command, Envelope } from "../../../src/state-machine/command.ts";
import type { Applied, CommandResult } from "../../../src/state-machine/effects.ts";
import type { CalendarView } from "../../../src/state-machine/stream/calendar.ts";
import { identityOf } from "../checkers/ledger.ts";
import type { Proposal } from "../order/proposals.ts";
import { EPOCH_MS } from "../world/sim-clock.ts";
import type { World } from "../world/world.ts";
import { Downtime } from "./downtime.ts";

/** Clocks that differ by less than this count as equal. */
const SLACK_MS = 2_000;
/** The tolerance for durations. A node learns the time from messages, whose latency it does not know. */
export const PRECISION_MS = 100;
/** A jump in log time of at least this size counts as downtime. The dates of earlier log times are then no longer checked. */
const DOWNTIME_MS = 120_000;

interface Duration {
  readonly what: string;
  /** When the duration began and when it is due, in log time. */
  readonly beganMs: number;
  dueMs: number;
  /** When the duration should end, in simulator time. */
  readonly endsMs: number;
}

export class TimeBook {
  readonly calendar: CalendarView;
  readonly downtime = new Downtime();
  readonly #world: World;
  readonly #voters: () => ReadonlySet<string>;
  /** How wrong each node's wall clock is. */
  readonly #offsetsMs = new Map<string, number>();
  /** When each message should expire in simulator time, by message id. */
  readonly #expiriesMs = new Map<string, number>();
  #running: Duration[] = [];
  #aheadMs = 0;
  #wasMajorityRight = true;
  /** The log time of the current batch, or 0 before the first. */
  #timeMs = 0;
  /** The date minus log time, as set by the latest clock correction. */
  offsetMs = 0;
  #steadySinceMs = 0;
  #proposal: Proposal = { atMs: 0 };

  constructor(world: World, calendar: CalendarView, voters: () => ReadonlySet<string>) {
    this.calendar = calendar;
    this.#world = world;
    this.#voters = voters;
  }

  /** Whether a majority of the nodes has had correct clocks throughout the run. */
  get isTrue(): boolean {
    return this.#wasMajorityRight;
  }

  /** Returns whether a majority of the voters has correct clocks without this node. */
  canSpare(id: string): boolean {
    const voters = [...this.#voters()];
    return (
      2 * voters.filter((it) => it !== id && (this.#offsetsMs.get(it) ?? 0) === 0).length > voters.length
    );
  }

  /** Records that a node's wall clock is now wrong by `offsetMs`. */
  wallIs(id: string, offsetMs: number): void {
    this.#offsetsMs.set(id, offsetMs);
    this.votersChange();
  }

  votersChange(): void {
    const latestFirst = [...this.#voters()].map((id) => this.#offsetsMs.get(id) ?? 0).sort((a, b) => b - a);
    this.#aheadMs = Math.max(this.#aheadMs, latestFirst[Math.floor(latestFirst.length / 2)] ?? 0);
    this.#wasMajorityRight &&= this.canSpare("");
  }

  /** Records that a client sends a message that expires after `ms`. */
  expires(id: string, ms: number): void {
    if (!this.#expiriesMs.has(id)) this.#expiriesMs.set(id, this.#world.nowMs + ms);
  }

  /** Records a duration that begins with the current batch, and returns its end in log time. */
  begins(what: string, ms: number): number {
    const dueMs = this.#timeMs + ms;
    this.#watch({ what: `${what} (${ms} ms)`, dueMs, endsMs: this.#proposal.atMs + ms });
    return dueMs;
  }

  /** Checks a committed batch. It must run before the other checkers apply that batch. */
  applied(envelope: Envelope, { effects, results }: Applied, proposal: Proposal): void {
    const world = this.#world;
    const timeMs = Math.max(this.#timeMs, envelope.timeMs);
    if (timeMs - this.#timeMs >= DOWNTIME_MS) this.#steadySinceMs = timeMs;
    this.#timeMs = timeMs;
    this.#proposal = proposal;
    for (const [at, command] of envelope.commands.entries()) this.#command(command, results[at]);
    for (const atMs of [this.#steadySinceMs, timeMs]) {
      const movedMs = this.calendar.dateOf(atMs) - atMs - this.offsetMs;
      world.check(movedMs === 0, () => `time: a date has moved by ${movedMs} ms without a cause`);
    }
    const aheadMs = timeMs + this.offsetMs - EPOCH_MS - world.nowMs;
    world.check(
      aheadMs <= this.#aheadMs + SLACK_MS,
      () => `the date is ${aheadMs} ms ahead, a majority's clocks were ${this.#aheadMs} ms at most`,
    );
    for (const message of effects.flatMap((effect) => (effect.kind === "append" ? effect.messages : []))) {
      const id = identityOf(message);
      const endsMs = this.#expiriesMs.get(id);
      if (endsMs !== undefined && message.expiresAtMs > 0)
        this.#watch({ what: `the life of the message ${id}`, dueMs: message.expiresAtMs, endsMs });
    }
    for (const duration of this.#running) if (duration.dueMs <= timeMs) this.#ends(duration);
    this.#running = this.#running.filter(({ dueMs }) => dueMs > timeMs);
  }

  #command(command: Command, result: CommandResult | undefined): void {
    if (result?.kind !== "done") return;
    if (command.kind === "correct-dates") this.#corrected(command.offsetMs);
    const shorten = this.downtime.applied(command, result);
    if (shorten !== null) for (const it of this.#running) it.dueMs = shorten(it.beganMs, it.dueMs);
  }

  #corrected(offsetMs: number): void {
    this.offsetMs = offsetMs;
    this.#steadySinceMs = this.#timeMs;
    this.#world.counts["corrections of the dates"] += 1;
  }

  #watch(duration: Omit<Duration, "beganMs">): void {
    this.#running.push({ ...duration, beganMs: this.#timeMs });
  }

  #ends({ what, endsMs }: Duration): void {
    if (!this.isTrue) return;
    const earlyMs = Math.round(endsMs - this.#world.nowMs);
    this.#world.counts["durations timed"] += 1;
    this.#world.check(earlyMs <= PRECISION_MS, () => `time: ${what} ends ${earlyMs} ms early`);
  }
}
