/**
 * Combines the acknowledgements of this node's MQTT subscribers into a few Raft commands. Each client has at
 * most one update awaiting its commit. An update is submitted:
 *
 * - At the end of the event loop turn if the client is waiting for it, as between PUBREC and PUBREL.
 * - Periodically if the client is idle, to save its position in the message stream.
 * - After a short delay otherwise. If no client depends on it, it then waits briefly for another command, so
 *   that both take one disk write.
 */

import { limits } from "../../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../../base/runtime/clock.ts";
import type { NodeBroker } from "../../../replica/broker.ts";
import type { SessionProgress } from "../../../state-machine/command.ts";

/**
 * A client connection, as seen by the code that collects acknowledgements and commits them to the cluster.
 */
export interface ProgressReporter {
  /**
   * Returns the client's acknowledgements that are not committed yet, for the caller to submit. If the commit
   * fails, this is called again. If it succeeds, `progressApplied` is called. Nothing is submitted for an
   * empty result.
   */
  takeProgress(): readonly SessionProgress[];
  /**
   * Called when the acknowledgements that `takeProgress` last returned have been committed, and applied on
   * this node.
   */
  progressApplied(): void;
}

export interface ProgressGathererOptions {
  readonly broker: Pick<NodeBroker, "submit" | "beforeNextSubmit">;
  readonly clock: Clock;
}

/** The minimum delay before a failed `progress` command is retried. */
const RETRY_MS = 200;

/**
 * The maximum number of batches of subscriber acknowledgements that may await their Raft commit at once. A
 * higher limit would only spread the same acknowledgements over more commands.
 */
const UNDER_WAY_MAX = 4;

/**
 * The most session updates, and the most message positions, in one Raft command of subscriber
 * acknowledgements. A larger command would block the event loop for too long when applied. One client's
 * acknowledgements always stay in one command, even if that exceeds these limits.
 */
const ENTRIES_MAX = 1_024;
const POSITIONS_MAX = 16_384;

/**
 * How many persistent sessions are asked to save their position in the message stream every `SWEEP_STEP_MS`.
 * They take turns, so that even idle sessions save theirs: 20,000 sessions take about a minute. A higher
 * value would cost more Raft commits and disk writes.
 */
const SWEEP_STEP = 64;
const SWEEP_STEP_MS = 200;

/** How long progress that is due may wait for another command, to share its log entry. */
export const PIGGYBACK_MS_MAX = 200;
/**
 * The most clients whose progress may wait for another command. Applying more would noticeably delay that
 * command's response.
 */
const PIGGYBACK_CLIENTS_MAX = 128;

export class ProgressGatherer {
  readonly #options: ProgressGathererOptions;
  /**
   * The connections of persistent sessions. Each periodically commits its position in the message stream,
   * which advances even when no message matches its subscriptions.
   */
  readonly #members = new Set<ProgressReporter>();
  /**
   * The client connections that have delivery progress to submit to the cluster. `#urgent` holds those that
   * cannot continue until it is committed, for example to send PUBREL.
   */
  #waiting = new Set<ProgressReporter>();
  #urgent = new Set<ProgressReporter>();
  /**
   * The client connections whose delivery progress has been submitted to the cluster and awaits its commit.
   */
  #reporting = new Set<ProgressReporter>();
  #commands = 0;
  #cancelSoon: Cancel | null = null;
  #cancelLater: Cancel | null = null;
  #cancelSweep: Cancel | null = null;
  #notBeforeMs = 0;
  /** Whether progress may wait for another command. It may not if a client's delivery could depend on it. */
  #mayPiggyback = true;
  #awaitsCommand = false;

  constructor(options: ProgressGathererOptions) {
    this.#options = options;
  }

  /**
   * Registers the connection of a persistent session, so that its position in the broker's message stream is
   * committed periodically. That position advances even while the client receives nothing, as messages on
   * other topics go by.
   */
  join(reporter: ProgressReporter): void {
    this.#members.add(reporter);
    this.#cancelSweep ??= this.#options.clock.after(limits.cursorPeriodMs, () => this.#sweep());
  }

  /**
   * Unregisters a client connection that has closed, and submits its uncommitted acknowledgements to the
   * cluster at once. `reporter` is not called again.
   */
  leave(reporter: ProgressReporter): void {
    const entries = reporter.takeProgress();
    this.#members.delete(reporter);
    this.#waiting.delete(reporter);
    this.#urgent.delete(reporter);
    this.#reporting.delete(reporter);
    // Ignore a failure, because the next connection simply resumes from the last committed progress.
    if (entries.length > 0) this.#options.broker.submit({ kind: "progress", entries }, () => undefined);
    if (this.#members.size > 0) return;
    this.#cancelSweep?.();
    this.#cancelSweep = null;
  }

  /**
   * Submits a client's delivery progress to the cluster at the end of this event loop turn. Use it when the
   * client cannot continue until the commit, as between PUBREC and PUBREL.
   */
  soon(reporter: ProgressReporter): void {
    this.#waiting.add(reporter);
    this.#urgent.add(reporter);
    if (!this.#reporting.has(reporter)) this.#askSoon();
  }

  /**
   * Submits a client's acknowledgements to the cluster after a short delay, in one batch with those of other
   * clients.
   */
  later(reporter: ProgressReporter): void {
    this.#mayPiggyback = false;
    this.lazily(reporter);
  }

  /**
   * Like `later`, for acknowledgements on which no delivery depends. They may wait a little longer, to share a
   * disk write with another command.
   */
  lazily(reporter: ProgressReporter): void {
    this.#waiting.add(reporter);
    if (this.#waiting.size > PIGGYBACK_CLIENTS_MAX) this.#mayPiggyback = false;
    if (this.#awaitsCommand && !this.#mayPiggyback) this.#askSoon();
    else this.#askLater(limits.progressPeriodMs);
  }

  #askSoon(): void {
    this.#cancelSoon ??= this.#options.clock.soon(() => this.#flush());
  }

  #askLater(delayMs: number): void {
    this.#cancelLater ??= this.#options.clock.after(delayMs, () => this.#flushOrAwaitCommand());
  }

  #flushOrAwaitCommand(): void {
    const { broker, clock } = this.#options;
    if (!this.#mayPiggyback || this.#urgent.size > 0) {
      this.#flush();
      return;
    }
    this.#awaitsCommand = true;
    this.#cancelLater = clock.after(PIGGYBACK_MS_MAX, () => this.#flush());
    broker.beforeNextSubmit(({ kind }) => {
      if (!this.#awaitsCommand) return;
      // Progress must precede a session takeover, after which the old connection's progress is ignored.
      if (kind === "open-session") this.#flush();
      else this.#askSoon();
    });
  }

  #sweep(rest = [...this.#members]): void {
    for (const reporter of rest.splice(-SWEEP_STEP)) {
      if (this.#members.has(reporter)) this.#waiting.add(reporter);
    }
    // If acknowledgements are about to be submitted anyway, the positions go with them.
    if (this.#cancelLater === null) this.#askSoon();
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
    this.#awaitsCommand = false;
    const waitMs = this.#notBeforeMs - this.#options.clock.monotonicMs();
    if (waitMs > 0) {
      this.#askLater(waitMs);
      return;
    }
    const command = new Gathered();
    // Create new sets instead of reusing the old ones, to keep garbage collection cheap. A `Set` keeps
    // reallocating its hash table as it changes. For a long-lived `Set`, the discarded tables pile up in V8's
    // old generation, which is expensive to collect.
    const waiting = this.#waiting;
    this.#waiting = new Set();
    if (this.#reporting.size === 0) this.#reporting = new Set();
    for (const reporter of waiting) {
      if (this.#reporting.has(reporter) || this.#commands === UNDER_WAY_MAX) {
        // This client's acknowledgements cannot be submitted to the cluster yet. Either its previous ones
        // still await their commit, or too many batches of acknowledgements do. Keep the client queued until
        // a batch completes.
        this.#waiting.add(reporter);
        continue;
      }
      this.#urgent.delete(reporter);
      command.add(reporter, reporter.takeProgress());
      if (command.isFull) this.#submit(command.take());
    }
    if (!command.isEmpty) this.#submit(command.take());
    if (this.#waiting.size === 0) this.#mayPiggyback = true;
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

/**
 * Collects the acknowledgements of many clients, so that they are committed in a single `progress` command.
 */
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
