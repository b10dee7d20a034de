/**
 * Batches the progress reports of this node's clients into few commands. A report that a client waits for (PUBREL after PUBREC) goes at the
 * end of the turn, other reports after a short delay, and the cursors of idle sessions periodically. A client has one report in flight at
 * most.
 */

import { limits } from "../../../base/limits/limits.js";
import type { Cancel, Clock } from "../../../base/runtime/clock.js";
import type { Broker } from "../../../replica/broker.js";
import type { SessionProgress } from "../../../state-machine/command.js";

/** The source of one connection's reports. */
export interface ProgressReporter {
  /** All uncommitted progress. The gatherer asks again after a refusal; no `progressApplied` follows an empty result. */
  takeProgress(): readonly SessionProgress[];
  /** The report is committed, and applied on this node. */
  progressApplied(): void;
}

export interface ProgressGathererOptions {
  readonly broker: Pick<Broker, "submit">;
  readonly clock: Clock;
}

/** A refused command is not proposed again before this. */
const RETRY_MS = 200;

/** Commands in flight for all clients together; more would only make each smaller. */
const UNDER_WAY_MAX = 4;

/** Soft limits of one command, which is applied without a pause. One client's report may exceed them. */
const ENTRIES_MAX = 1_024;
const POSITIONS_MAX = 16_384;

/** Idle sessions report a few at a time, 20,000 in about a minute: each step is a commit, and each report a record of a checkpoint. */
const SWEEP_STEP = 64;
const SWEEP_STEP_MS = 200;

export class ProgressGatherer {
  readonly #options: ProgressGathererOptions;
  /** Reporters whose cursor is reported periodically. */
  readonly #members = new Set<ProgressReporter>();
  /** Reporters with uncommitted progress; `#urgent` is the subset whose client waits. */
  #waiting = new Set<ProgressReporter>();
  #urgent = new Set<ProgressReporter>();
  /** Reporters with a report in flight. */
  #reporting = new Set<ProgressReporter>();
  #commands = 0;
  #cancelSoon: Cancel | null = null;
  #cancelLater: Cancel | null = null;
  #cancelSweep: Cancel | null = null;
  #notBeforeMs = 0;

  constructor(options: ProgressGathererOptions) {
    this.#options = options;
  }

  /** Includes the reporter in the periodic sweep. */
  join(reporter: ProgressReporter): void {
    this.#members.add(reporter);
    this.#cancelSweep ??= this.#options.clock.after(limits.cursorPeriodMs, () => this.#sweep());
  }

  /** Submits the last progress of a closed connection at once. The reporter is not called again. */
  leave(reporter: ProgressReporter): void {
    const entries = reporter.takeProgress();
    this.#members.delete(reporter);
    this.#waiting.delete(reporter);
    this.#urgent.delete(reporter);
    this.#reporting.delete(reporter);
    // A failure is harmless: the next connection starts from the committed progress.
    if (entries.length > 0) this.#options.broker.submit({ kind: "progress", entries }, () => undefined);
    if (this.#members.size > 0) return;
    this.#cancelSweep?.();
    this.#cancelSweep = null;
  }

  /** Reports at the end of the turn, because the client waits for the commit. */
  soon(reporter: ProgressReporter): void {
    this.#waiting.add(reporter);
    this.#urgent.add(reporter);
    if (!this.#reporting.has(reporter)) this.#askSoon();
  }

  /** Reports after a short delay, together with other clients. */
  later(reporter: ProgressReporter): void {
    this.#waiting.add(reporter);
    this.#askLater(limits.progressPeriodMs);
  }

  #askSoon(): void {
    this.#cancelSoon ??= this.#options.clock.soon(() => this.#flush());
  }

  #askLater(delayMs: number): void {
    this.#cancelLater ??= this.#options.clock.after(delayMs, () => this.#flush());
  }

  #sweep(rest = [...this.#members]): void {
    for (const reporter of rest.splice(-SWEEP_STEP)) {
      if (this.#members.has(reporter)) this.#waiting.add(reporter);
    }
    this.#askSoon();
    const { clock } = this.#options;
    this.#cancelSweep =
      rest.length > 0
        ? clock.after(SWEEP_STEP_MS, () => this.#sweep(rest))
        : clock.after(limits.cursorPeriodMs, () => this.#sweep());
  }

  #flush(): void {
    this.#cancelSoon?.();
    this.#cancelLater?.();
    this.#cancelSoon = null;
    this.#cancelLater = null;
    const waitMs = this.#notBeforeMs - this.#options.clock.monotonicMs();
    if (waitMs > 0) {
      this.#askLater(waitMs);
      return;
    }
    const command = new Gathered();
    // New sets, because the tables that a long-lived one replaces as it changes all end in the old generation.
    const waiting = this.#waiting;
    this.#waiting = new Set();
    if (this.#reporting.size === 0) this.#reporting = new Set();
    for (const reporter of waiting) {
      if (this.#reporting.has(reporter) || this.#commands === UNDER_WAY_MAX) {
        // The reporter stays queued until a command in flight is answered.
        this.#waiting.add(reporter);
        continue;
      }
      this.#urgent.delete(reporter);
      command.add(reporter, reporter.takeProgress());
      if (command.isFull) this.#submit(command.take());
    }
    if (!command.isEmpty) this.#submit(command.take());
  }

  #submit({ reporters, entries }: Pick<Gathered, "reporters" | "entries">): void {
    this.#commands += 1;
    for (const reporter of reporters) this.#reporting.add(reporter);
    this.#options.broker.submit({ kind: "progress", entries }, (result) => {
      this.#commands -= 1;
      const isRefused = result.kind === "failed";
      if (isRefused) this.#notBeforeMs = this.#options.clock.monotonicMs() + RETRY_MS;
      for (const reporter of reporters) {
        if (!this.#reporting.delete(reporter)) continue;
        if (isRefused) this.#waiting.add(reporter);
        else reporter.progressApplied();
      }
      if (this.#urgent.size > 0) this.#askSoon();
      else if (this.#waiting.size > 0) this.#askLater(limits.progressPeriodMs);
    });
  }
}

/** A command that is being put together. */
class Gathered {
  reporters: ProgressReporter[] = [];
  entries: SessionProgress[] = [];
  #positions = 0;

  get isEmpty(): boolean {
    return this.entries.length === 0;
  }

  get isFull(): boolean {
    return this.entries.length >= ENTRIES_MAX || this.#positions >= POSITIONS_MAX;
  }

  add(reporter: ProgressReporter, entries: readonly SessionProgress[]): void {
    if (entries.length === 0) return;
    this.reporters.push(reporter);
    for (const entry of entries) {
      this.entries.push(entry);
      this.#positions += entry.received.length + entry.done.length + (entry.inflight?.exchanges.length ?? 0);
    }
  }

  take(): Pick<Gathered, "reporters" | "entries"> {
    const { reporters, entries } = this;
    this.reporters = [];
    this.entries = [];
    this.#positions = 0;
    return { reporters, entries };
  }
}
