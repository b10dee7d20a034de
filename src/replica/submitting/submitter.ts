/**
 * Collects this node's commands into numbered batches and proposes them to Raft. Each caller gets its result
 * when this node has applied the batch. The next batch fills while one is being committed (group commit). If
 * commits are slow, several batches are in flight.
 *
 * A batch may be lost, so it is proposed again after a leader change or a timeout. Duplicates are harmless,
 * because the state machine applies each batch number once and in order. If a batch reaches the log after its
 * deadline, its commands are not executed.
 *
 * A single node that pauses its log for a checkpoint lets its callers wait longer. It can still commit their
 * batches, and they have no other node to try.
 */

import { ERROR_CODES, type ErrorCode, FatalError } from "../../base/errors.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import { EnvelopeEncoder } from "../../commands/encode.ts";
import type { Command, Deadline } from "../../state-machine/command.ts";
import { type Applied, type CommandResult, LATE } from "../../state-machine/effects.ts";
import type { Reservation } from "../admission/ledger.ts";
import { messagesIn, workOf } from "../scheduling/work.ts";
import { WriteScheduler } from "../scheduling/write-scheduler.ts";
import { type Ahead, type Batch, type Callers, type Done, markedPayload, takeCallers } from "./batch.ts";
import { CHECK_MS, CommitProgress } from "./commit-progress.ts";
import { checkAgain } from "./schema-revision.ts";
import type { SubmitterOptions } from "./submitter-options.ts";

/** How long a refused proposal waits before it is tried again. */
const RETRY_MS = 20;
/**
 * The minimum time between proposing two batches of commands to Raft, if the first is still uncommitted and
 * the second is not full. More frequent proposals would cost more CPU time than they save.
 */
const SPACING_MS_MIN = 1;
/**
 * A batch of commands is executed only if it reaches the Raft log within this fraction of its callers'
 * timeout (`submitTimeoutMs`). The rest is a margin for differences between the nodes' clocks, so that a
 * batch is not accepted after its callers have timed out.
 */
const DEADLINE_RATIO = 0.9;
/** The callers that a single node's pause has held up wait this many timeouts. A longer pause may never end. */
const PAUSED_TIMEOUTS = 6;
/**
 * A new batch of commands is started when applying the current one would generate more than this many bytes.
 * For example, a small JSON patch generates a full copy of the message that it modifies. That message may
 * grow before the patch is applied, so this is only half of what the state machine allows.
 */
const CAUSED_BYTES_PER_BATCH = 4 * 1024 * 1024;

export class Submitter {
  readonly writes: WriteScheduler;
  readonly progress: CommitProgress;
  readonly #options: SubmitterOptions;
  readonly #encoder = new EnvelopeEncoder();
  #waiting: Done[] = [];
  #reservations: Reservation[] = [];
  #begunMs = 0;
  /** When a batch was last applied, or the queue last ceased to be empty. */
  #progressMs = 0;
  /** When this node was last seen to pause its log while it was the only member. */
  #pausedMs = Number.NEGATIVE_INFINITY;
  #ahead: Ahead = { work: 0, sinceMs: 0 };
  #follows = false;
  #schemaRevision = 0;
  #openWork = 0;
  #openCausedBytes = 0;
  /** The finished batches that Raft has not accepted yet, oldest first. */
  readonly #closed: Batch[] = [];
  /** The batches that Raft has accepted but this node has not applied yet, oldest first. */
  readonly #inFlight: Batch[] = [];
  /**
   * A number that increases with each restart of this node, or 0 until the first command is submitted. Every
   * batch of commands carries it, so that batches from before a restart are not confused with new ones.
   */
  #incarnation = 0;
  #sequence = 0;
  #cancelFlush: Cancel | null = null;
  /**
   * Cancels the periodic timer that resends unanswered batches of commands and times out their callers. It is
   * `null` while that timer is not running. One timer serves all batches, and stops itself when no command is
   * pending.
   */
  #cancelWatch: Cancel | null = null;
  /**
   * The minimum time between proposing two batches of commands to Raft. It is shorter than a commit takes, so
   * that several batches can be in flight. If it is `null`, each batch waits until the previous one has been
   * applied.
   */
  #spacingMs: number | null = null;
  /**
   * The batches of commands that may have been lost and are waiting to be proposed to Raft again. Each stays
   * here until Raft accepts it. New batches wait until this list is empty, which keeps commands in order.
   */
  #unsent: Batch[] = [];

  constructor(options: SubmitterOptions) {
    this.#options = options;
    this.writes = new WriteScheduler({ ...options, queueWorkMax: options.limits.queueWorkMax });
    this.progress = new CommitProgress(options, () => this.proposeAgain());
  }

  /**
   * Adds `command` to the next batch to be proposed to Raft, and calls `done` with its result. The command's
   * bytes are copied before this returns.
   *
   * Every pending command needs a reservation against the node's capacity limits. Pass it as `reserved` if it
   * has already been made. Otherwise, as for the node's own commands, it is made here.
   */
  submit(command: Command, done: Done, reserved?: Reservation): void {
    const { limits, admission, ledger } = this.#options;
    const reservation = reserved ?? admission.reserveInternal(command);
    if (reservation.kind === "failed") {
      done(reservation);
      return;
    }
    const { causedBytes } = reservation;
    if (this.#openCausedBytes > 0 && this.#openCausedBytes + causedBytes > CAUSED_BYTES_PER_BATCH)
      this.#close();
    if (this.#waiting.length === 0) this.#begin();
    const before = this.#encoder.bytes;
    const after = this.#encoder.add(command);
    this.#waiting.push(reservation.settling(done));
    this.#reservations.push(reservation);
    reservation.bytes = after - before;
    reservation.work = workOf(reservation.bytes + causedBytes, messagesIn(command));
    ledger.add(reservation);
    this.#openWork += reservation.work;
    this.#openCausedBytes += causedBytes;
    if (after >= limits.proposalBytesTarget || this.#openWork >= this.writes.batchWork) {
      this.#close();
      this.#flush();
    } else if (this.#cancelFlush === null && this.#isDue()) this.#flushSoon();
  }

  #isDue(): boolean {
    const last = this.#inFlight[this.#inFlight.length - 1];
    if (last === undefined) return true;
    const { clock, limits } = this.#options;
    if (this.#spacingMs === null || this.#inFlight.length >= limits.proposalsInFlightMax) return false;
    return clock.monotonicMs() - last.proposedMs >= this.#spacingMs;
  }

  /** The number of commands that were submitted but are not applied yet. */
  get pendingCommands(): number {
    return this.#options.ledger.commands;
  }

  /** The total size of those commands. */
  get pendingBytes(): number {
    return this.#options.ledger.bytes;
  }

  /** Handles an applied batch. If it came from this submitter, passes the results to its callers in order. */
  applied(applied: Applied): void {
    if (applied.origin !== this.#options.origin || applied.incarnation !== this.#incarnation) return;
    if (applied.outcome === "outdated") {
      this.#checkAgain();
      return;
    }
    this.progress.arrived(applied, this.#inFlight[0]?.sequence);
    if (applied.outcome !== "applied") return;
    const batch = this.#next(applied.sequence);
    const followers = applied.isLate ? this.#takeFollowers() : [];
    const { clock, publishSeconds, isAlone, limits } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#progressMs = nowMs;
    this.writes.applied(batch.work, batch.ahead.work + batch.work, nowMs - batch.ahead.sinceMs);
    publishSeconds.observe((nowMs - batch.begunMs) / 1000);
    this.#respond(batch, (index) => applied.results[index]);
    for (const follower of followers) this.#respond(follower, () => LATE);
    const latencyMs = nowMs - batch.proposedMs;
    this.progress.measured(latencyMs);
    this.#spacingMs =
      isAlone?.() === false ? Math.max(SPACING_MS_MIN, latencyMs / limits.proposalsInFlightMax) : null;
    this.#resume();
  }

  /** Checks the pending commands against the current schemas, and proposes them again if they were outdated. */
  #checkAgain(): void {
    const { schemas } = this.#options;
    if (schemas === undefined) return;
    if (this.#waiting.length > 0) this.#close();
    const outdated = [...this.#inFlight, ...this.#closed].filter(
      (it) => it.schemaRevision !== schemas.revision,
    );
    for (const batch of outdated) checkAgain(batch, schemas);
    if (outdated.length > 0) this.proposeAgain();
  }

  /**
   * Called after a snapshot is installed that includes this node's batches of commands up to number
   * `sequence`. Callers still waiting for those batches get `outcome_unknown`, because a snapshot holds no
   * results.
   *
   * Does nothing if `incarnation`, a number that rises with each restart, shows that the batches date from
   * before this node's last restart.
   */
  restored(incarnation: number, sequence: number): void {
    if (incarnation !== this.#incarnation) return;
    while ((this.#inFlight[0]?.sequence ?? Number.POSITIVE_INFINITY) <= sequence) {
      const batch = this.#inFlight[0];
      if (batch === undefined) break;
      this.#respondUnknown(batch);
      this.#next(batch.sequence);
    }
    this.#resume();
  }

  /**
   * Called when a batch of commands has missed its deadline and was not executed. To keep commands in order,
   * the batches already queued behind it must fail too. This removes their result callbacks and returns them
   * to be failed.
   */
  #takeFollowers(): readonly Callers[] {
    if (this.#waiting.length > 0) this.#close();
    const callers: Callers[] = [];
    for (const batch of [...this.#inFlight, ...this.#closed]) {
      if (!batch.follows) break;
      callers.push(takeCallers(batch));
    }
    return callers;
  }

  /**
   * Proposes the pending batches again once a leader is known. It resets the resend backoff, because the time
   * without a leader says nothing about the connection to the new one.
   */
  leaderFound(): void {
    this.progress.measured(0);
    if (this.#waiting.length > 0) this.#close();
    for (const batch of [...this.#inFlight, ...this.#closed]) batch.needsOutlivedMark = true;
    for (const batch of this.#inFlight) batch.proposedMs = this.#options.clock.monotonicMs();
    this.proposeAgain();
  }

  /** Proposes the batches in flight again, in order: a change of leader may have lost them. */
  proposeAgain(): void {
    this.progress.resent();
    this.#unsent = [...this.#inFlight];
    this.#flush();
  }

  /** Fails all waiting callers when the node stops. Their commands may still have committed. */
  abandon(code: ErrorCode): void {
    this.#cancelFlush?.();
    this.#cancelFlush = null;
    this.#stopWatch();
    const open: Callers = { waiting: this.#waiting, reservations: this.#reservations };
    const batches = [...this.#inFlight, ...this.#closed, open];
    this.#inFlight.length = 0;
    this.progress.finished();
    this.#unsent = [];
    this.#closed.length = 0;
    this.#clearOpen();
    for (const batch of batches) this.#dequeue(batch);
    for (const batch of batches)
      this.#respond(takeCallers(batch), () => ({ kind: "failed", code, detail: ERROR_CODES[code] }));
    this.writes.advance();
  }

  /**
   * Starts numbering batches of commands from the beginning, when this edge node has had to register with the
   * cluster again. Its earlier batches can no longer be applied. Some may have been applied already, so
   * pending commands fail with `outcome_unknown`.
   */
  restart(): void {
    this.#incarnation = 0;
    this.#sequence = 0;
    this.abandon("outcome_unknown");
  }

  #respond({ waiting, reservations }: Callers, resultAt: (index: number) => CommandResult | undefined): void {
    if (waiting.length === 0) return;
    for (const reservation of reservations) this.#options.ledger.releaseGrowth(reservation);
    for (let index = 0; index < waiting.length; index += 1) {
      const result = resultAt(index);
      if (result !== undefined) waiting[index]?.(result);
    }
  }

  #dequeue({ reservations }: Callers): void {
    for (const reservation of reservations) this.#options.ledger.dequeue(reservation);
  }

  /**
   * Schedules the queued commands to be proposed to Raft once the event loop has read all sockets. Commands
   * that arrived together thus share one log entry.
   */
  #flushSoon(): void {
    this.#cancelFlush = this.#options.clock.soon(() => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }

  #flush(inFlightMax = this.#options.limits.proposalsInFlightMax): void {
    for (let batch = this.#unsent[0]; batch !== undefined; batch = this.#unsent[0]) {
      if (!this.#options.propose(markedPayload(batch))) {
        this.#retryLater();
        return;
      }
      this.#unsent.shift();
    }
    if (this.#waiting.length > 0) this.#close();
    while (this.#closed.length > 0 && this.#inFlight.length < inFlightMax) {
      const batch = this.#closed[0];
      if (batch === undefined || !this.#options.propose(markedPayload(batch))) {
        this.#retryLater();
        return;
      }
      this.#closed.shift();
      batch.proposedMs = this.#options.clock.monotonicMs();
      if (this.#inFlight.length === 0) this.progress.proposed(batch.proposedMs);
      this.#inFlight.push(batch);
    }
  }

  #begin(): void {
    const { clock, origin, incarnation, ledger } = this.#options;
    if (this.#incarnation === 0) this.#incarnation = incarnation();
    this.#begunMs = clock.monotonicMs();
    if (ledger.work === 0) this.#progressMs = this.#begunMs;
    this.#ahead = { work: ledger.work, sinceMs: this.#progressMs };
    const deadline = this.#deadline();
    this.#follows = deadline.follows;
    this.#schemaRevision = this.#options.schemas?.revision ?? 0;
    this.#encoder.begin(origin, this.#incarnation, deadline, true, this.#schemaRevision);
  }

  #deadline(): Deadline {
    const { clock, limits } = this.#options;
    const before = this.#closed.at(-1) ?? this.#inFlight.at(-1);
    return {
      atMs: clock.nowMs() + Math.floor(DEADLINE_RATIO * limits.submitTimeoutMs),
      follows: before !== undefined && before.waiting.length > 0,
    };
  }

  #close(): void {
    const { clock } = this.#options;
    this.#sequence += 1;
    const payload = this.#encoder.finish(this.#sequence, clock.nowMs());
    this.#closed.push({
      sequence: this.#sequence,
      payload,
      schemaRevision: this.#schemaRevision,
      needsOutlivedMark: false,
      needsOverdueMark: false,
      waiting: this.#waiting,
      reservations: this.#reservations,
      work: this.#openWork,
      ahead: this.#ahead,
      begunMs: this.#begunMs,
      follows: this.#follows,
      proposedMs: 0,
    });
    this.#clearOpen();
    this.#watch();
  }

  #clearOpen(): void {
    this.#waiting = [];
    this.#reservations = [];
    this.#openWork = 0;
    this.#openCausedBytes = 0;
  }

  /**
   * Removes and returns the oldest pending batch of commands, now that it has been applied. Batches are
   * applied in order, so it is a fatal error if its number is not `sequence`.
   */
  #next(sequence: number): Batch {
    const batch = this.#inFlight.shift();
    if (batch?.sequence !== sequence)
      throw new FatalError(
        "invariant",
        `batch ${sequence} was applied out of turn (${batch?.sequence ?? "none"} was next)`,
      );
    if (this.#unsent[0] === batch) this.#unsent.shift();
    this.#dequeue(batch);
    this.progress.finished();
    return batch;
  }

  #resume(): void {
    this.writes.advance();
    if (this.#waiting.length > 0 || this.#closed.length > 0) this.#flush();
  }

  #stopWatch(): void {
    this.#cancelWatch?.();
    this.#cancelWatch = null;
  }

  /** Starts the timer that resends overdue batches and times out callers that have waited too long. */
  #watch(): void {
    if (this.#cancelWatch !== null) return;
    const { clock, limits, isAlone, isResting } = this.#options;
    this.#cancelWatch = clock.every(CHECK_MS, () => {
      if (this.pendingCommands === 0) this.#stopWatch();
      const nowMs = clock.monotonicMs();
      if (isResting?.() && isAlone?.()) {
        this.#pausedMs = nowMs;
        // The batches in flight are not applied during a pause, so those behind them would miss their deadlines.
        this.#flush(Number.POSITIVE_INFINITY);
      }
      // If the batch that is still collecting commands has timed out, close it. That moves it to `#closed`,
      // where the loop below finds it and fails its callers.
      if (this.#waiting.length > 0 && nowMs - this.#begunMs > limits.submitTimeoutMs) this.#close();
      for (const batch of [...this.#inFlight, ...this.#closed]) {
        const timeouts = batch.begunMs <= this.#pausedMs ? PAUSED_TIMEOUTS : 1;
        if (nowMs - batch.begunMs > timeouts * limits.submitTimeoutMs) this.#respondUnknown(batch);
      }
      this.writes.advance();
      if (this.#inFlight.length > 0 && !this.#options.isLeader())
        this.progress.check(nowMs, this.#incarnation);
    });
  }

  #respondUnknown(batch: Batch): void {
    // Mark this batch of commands as expired, so that a resend does not execute it after its callers have
    // given up. The batch's own deadline does not guarantee that. It is checked against the cluster's
    // replicated clock, which may run late after downtime.
    if (batch.waiting.length > 0) batch.needsOverdueMark = true;
    this.#respond(takeCallers(batch), () => ({ kind: "failed", code: "outcome_unknown" }));
  }

  #retryLater(): void {
    if (this.#cancelFlush !== null) return;
    this.#cancelFlush = this.#options.clock.after(RETRY_MS, () => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }
}
