/**
 * The submitter gathers the commands of this node into batches, gives each batch its sequence, hands it to Raft and
 * answers the callers when this node has applied it. While one batch is being written to disk the next one fills (group
 * commit), so that a batch is as large as the load makes it. In a cluster whose commits are slow, several are in flight. A
 * batch that may be lost (another leader, nothing heard for long) is proposed again as it is, until it is applied: the
 * machine takes each sequence once and in order. A batch that reaches the log after its deadline only uses up its
 * sequence.
 */

import { ERROR_CODES, type ErrorCode, FatalError } from "../base/errors.js";
import type { Cancel, Clock } from "../base/runtime/clock.js";
import type { Timing } from "../base/runtime/metrics.js";
import { outlived, overdue } from "../commands/date.js";
import { EnvelopeEncoder } from "../commands/encode.js";
import type { Command, Deadline } from "../state-machine/command.js";
import { type Applied, type CommandResult, LATE } from "../state-machine/effects.js";
import type { Admission } from "./admission/admission.js";
import type { Ledger, Reservation } from "./admission/ledger.js";
import { THRESHOLDS } from "./admission/thresholds.js";

/** Called once with the command's result. */
export type Done = (result: CommandResult) => void;

export interface SubmitterOptions {
  /** This node's id. */
  readonly origin: string;
  /** A number above that of every earlier start of this node, kept durably by the caller. Asked with the first command. */
  readonly incarnation: () => number;
  /** Hands a batch to Raft; false when it cannot be taken now. An accepted batch may still be lost on the way to the leader. */
  readonly propose: (payload: Uint8Array) => boolean;
  /** Whether this node leads: an accepted batch is then in its own log, and cannot be lost on the way. */
  readonly leads: () => boolean;
  /** Whether the group has one member. Its commits wait for one disk alone, which a second batch in flight would not speed up. */
  readonly isAlone?: () => boolean;
  /** Whether all members can read a deadline. */
  readonly hasDeadlines?: () => boolean;
  readonly admission: Pick<Admission, "reserveInternal">;
  readonly ledger: Ledger;
  /** `nowMs` gives the log's time, with which envelopes are stamped. */
  readonly clock: Clock;
  readonly publishSeconds: Timing;
  readonly limits: {
    /** A batch this large is closed and the next begun. */
    readonly proposalBytesTarget: number;
    readonly proposalsInFlightMax: number;
    readonly submitBytesMax: number;
    readonly submitCommandsMax: number;
    /** A caller is answered after this long at the latest, with `outcome_unknown` if need be. */
    readonly submitPatienceMs: number;
  };
}

/** A closed batch. Its commands never change, because any of its copies may be the one that is applied. */
interface Batch {
  readonly sequence: number;
  payload: Uint8Array;
  /** Emptied when the callers are told that the outcome is not known; the batch goes on without them. */
  waiting: readonly Done[];
  /** One for each command, in the order of the callers. */
  readonly reservations: readonly Reservation[];
  readonly bytes: number;
  readonly begunMs: number;
  /** See `Deadline`. */
  readonly follows: boolean;
  /** When Raft first accepted the batch. */
  proposedMs: number;
}

type Callers = Pick<Batch, "waiting" | "reservations">;

/** How long a refused proposal waits before it is tried again. */
const RETRY_MS = 20;
/**
 * Batches in flight are proposed again when none was applied for this long. The delay doubles each time and is at least
 * twice the last batch's latency, because on a slow link copies only lengthen the queue. The maximum stays below
 * `submitPatienceMs`, because that latency may include an outage.
 */
const RESEND_MS = 500;
const RESEND_MS_MAX = 8_000;
const RESEND_FACTOR = 2;
/**
 * While the delay is longer than this, a probe goes out at this period: an empty envelope with a sequence that is never applied. If it
 * reaches the log before the batches that were sent ahead of it, those were lost and the way is open again.
 */
const PROBE_MS = 1_000;
/** Probes are numbered from here, which no batch reaches. */
const PROBE_SEQUENCE = 2 ** 52;
/** The least time between two batches in flight, unless the first is full. Closer ones cost more processor time than they save. */
const SPACING_MS_MIN = 1;
/** The deadline is this part of the callers' patience, so that it has passed by every node's clock when they are answered. */
const DEADLINE_SHARE = 0.9;
/** Half of what the patches of one envelope may copy, because the stored messages may grow before the batch is applied. */
const CAUSED_BYTES_PER_BATCH = 4 * 1024 * 1024;
const { startRatio, queueMs, queueBytesMin } = THRESHOLDS.backpressure;

export class Submitter {
  readonly #options: SubmitterOptions;
  readonly #encoder = new EnvelopeEncoder();
  #waiting: Done[] = [];
  #reservations: Reservation[] = [];
  #begunMs = 0;
  #follows = false;
  #openBytes = 0;
  #openCausedBytes = 0;
  /** Closed and not yet taken by Raft, oldest first. */
  #closed: Batch[] = [];
  /** Taken by Raft and not yet applied, oldest first. */
  #inFlight: Batch[] = [];
  /** 0 before the first command. */
  #incarnation = 0;
  #sequence = 0;
  #cancelFlush: Cancel | null = null;
  /** Ends at its first run with nothing pending, so that batches in a row share one timer. */
  #cancelWatch: Cancel | null = null;
  #resendMs = RESEND_MS;
  /** Spreads the batches in flight over the time of a commit, so that a command waits for only a part of it. `null`: one at a time. */
  #spacingMs: number | null = null;
  /** When a batch in flight was last applied or proposed again. */
  #movedMs = 0;
  #proposedAgainMs = Number.NEGATIVE_INFINITY;
  #probedMs = Number.NEGATIVE_INFINITY;
  #lastProbe = PROBE_SEQUENCE;
  /** The first probe since `#movedMs`. Earlier ones were sent ahead of the batches that are in flight now. */
  #firstProbe = 0;
  /** The bytes that were applied lately, as of `#appliedMs`. They fade within about `queueMs`. */
  #appliedBytes = 0;
  #appliedMs = 0;
  /** The last batches in flight, which Raft refused when they were proposed again. No later batch may go ahead of them. */
  #unsent: Batch[] = [];
  #drained: (() => void)[] = [];

  constructor(options: SubmitterOptions) {
    this.#options = options;
  }

  /**
   * See `Broker.submit`. A command without a reservation is the node's own, and is admitted here. The
   * command's bytes are copied before this returns.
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
    this.#waiting.push(done);
    this.#reservations.push(reservation);
    reservation.bytes = after - before;
    ledger.add(reservation);
    this.#openBytes += reservation.bytes;
    this.#openCausedBytes += causedBytes;
    if (after >= limits.proposalBytesTarget) {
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

  /** The commands in flight are too many for the queue, the memory or the link. See `Broker.saturated`. */
  get saturated(): boolean {
    const { ledger, limits } = this.#options;
    return (
      ledger.bytes > startRatio * limits.submitBytesMax ||
      ledger.commands > startRatio * limits.submitCommandsMax ||
      ledger.isMemorySaturated ||
      (this.#closed.length > 0 && this.#isSlow())
    );
  }

  #isSlow(): boolean {
    const { clock, limits } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#options.ledger.bytes > Math.max(queueBytesMin, this.#appliedLately(nowMs))) return true;
    return nowMs - (this.#inFlight[0]?.begunMs ?? nowMs) > limits.submitPatienceMs / 2;
  }

  #appliedLately(nowMs: number): number {
    return this.#appliedBytes * Math.exp((this.#appliedMs - nowMs) / queueMs);
  }

  /** See `Broker.onceDrained`. */
  onceDrained(listener: () => void): void {
    this.#drained.push(listener);
  }

  /** Commands taken and not yet answered. */
  get pendingCommands(): number {
    return this.#options.ledger.commands;
  }

  /** An envelope was applied. If it is one of this submitter's, its callers are answered, in order. */
  applied(applied: Applied): void {
    if (applied.origin !== this.#options.origin || applied.incarnation !== this.#incarnation) return;
    if (applied.sequence > PROBE_SEQUENCE) {
      if (this.#probedMs > this.#movedMs && applied.sequence >= this.#firstProbe) this.proposeAgain();
    } else if (applied.outcome === "out-of-order") this.#proposeMissing();
    if (applied.outcome !== "applied") return;
    const batch = this.#next(applied.sequence);
    const followers = applied.isLate ? this.#takeFollowers() : [];
    const { clock, publishSeconds, isAlone, limits } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#appliedBytes = this.#appliedLately(nowMs) + batch.bytes;
    this.#appliedMs = nowMs;
    publishSeconds.observe((nowMs - batch.begunMs) / 1000);
    this.#answer(batch, (index) => applied.results[index]);
    for (const follower of followers) this.#answer(follower, () => LATE);
    const latencyMs = nowMs - batch.proposedMs;
    this.#resendMs = Math.min(Math.max(RESEND_MS, RESEND_FACTOR * latencyMs), RESEND_MS_MAX);
    this.#spacingMs =
      isAlone?.() === false ? Math.max(SPACING_MS_MIN, latencyMs / limits.proposalsInFlightMax) : null;
    this.#goOn();
  }

  /**
   * A snapshot was installed whose last batch of this origin is `sequence` of `incarnation`. The batches up to it were
   * applied, but their results are unknown here.
   */
  restored(incarnation: number, sequence: number): void {
    if (incarnation !== this.#incarnation) return;
    while ((this.#inFlight[0]?.sequence ?? Number.POSITIVE_INFINITY) <= sequence) {
      const batch = this.#inFlight[0];
      if (batch === undefined) break;
      this.#answerUnknown(batch);
      this.#next(batch.sequence);
    }
    this.#goOn();
  }

  /** The callers of the batches that a late one takes with it. Once they are answered, the next batch follows none of these. */
  #takeFollowers(): readonly Callers[] {
    if (this.#waiting.length > 0) this.#close();
    const callers: Callers[] = [];
    for (const batch of [...this.#inFlight, ...this.#closed]) {
      if (!batch.follows) break;
      callers.push(takeCallers(batch));
    }
    return callers;
  }

  /** The time without a leader says nothing about the link to this one. */
  leaderFound(): void {
    this.#resendMs = RESEND_MS;
    if (this.#waiting.length > 0) this.#close();
    for (const batch of [...this.#inFlight, ...this.#closed]) batch.payload = outlived(batch.payload);
    for (const batch of this.#inFlight) batch.proposedMs = this.#options.clock.monotonicMs();
    this.proposeAgain();
  }

  /** A batch arrived ahead of a lost one. Its successors will too, and one resend serves them all. */
  #proposeMissing(): void {
    if (this.#options.clock.monotonicMs() - this.#proposedAgainMs > RETRY_MS) this.proposeAgain();
  }

  /** Proposes the batches in flight again, in order: a change of leader may have lost them. */
  proposeAgain(): void {
    this.#movedMs = this.#options.clock.monotonicMs();
    this.#proposedAgainMs = this.#movedMs;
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
    this.#inFlight = [];
    this.#unsent = [];
    this.#closed = [];
    this.#clearOpen();
    for (const batch of batches) this.#dequeue(batch);
    for (const batch of batches)
      this.#answer(takeCallers(batch), () => ({ kind: "failed", code, detail: ERROR_CODES[code] }));
    this.#tellDrained();
  }

  /** An edge has a new incarnation. No batch of the former one will be applied any more, but some may have been. */
  restart(): void {
    this.#incarnation = 0;
    this.#sequence = 0;
    this.abandon("outcome_unknown");
  }

  #answer({ waiting, reservations }: Callers, resultAt: (index: number) => CommandResult | undefined): void {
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

  #tellDrained(): void {
    if (this.#drained.length === 0 || this.saturated) return;
    const listeners = this.#drained;
    this.#drained = [];
    for (const listener of listeners) listener();
  }

  /** Flushes after the sockets have been read, so that commands that arrived together share a batch. */
  #flushSoon(): void {
    this.#cancelFlush = this.#options.clock.soon(() => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }

  #flush(): void {
    for (let batch = this.#unsent[0]; batch !== undefined; batch = this.#unsent[0]) {
      if (!this.#options.propose(batch.payload)) {
        this.#retryLater();
        return;
      }
      this.#unsent.shift();
    }
    if (this.#waiting.length > 0) this.#close();
    while (this.#closed.length > 0 && this.#inFlight.length < this.#options.limits.proposalsInFlightMax) {
      const batch = this.#closed[0];
      if (batch === undefined || !this.#options.propose(batch.payload)) {
        this.#retryLater();
        return;
      }
      this.#closed.shift();
      batch.proposedMs = this.#options.clock.monotonicMs();
      if (this.#inFlight.length === 0) this.#movedMs = batch.proposedMs;
      this.#inFlight.push(batch);
    }
  }

  #begin(): void {
    const { clock, origin, incarnation } = this.#options;
    if (this.#incarnation === 0) this.#incarnation = incarnation();
    this.#begunMs = clock.monotonicMs();
    const deadline = this.#options.hasDeadlines?.() ? this.#deadline() : undefined;
    this.#follows = deadline?.follows ?? false;
    this.#encoder.begin(origin, this.#incarnation, deadline);
  }

  #deadline(): Deadline {
    const { clock, limits } = this.#options;
    const before = this.#closed.at(-1) ?? this.#inFlight.at(-1);
    return {
      atMs: clock.nowMs() + Math.floor(DEADLINE_SHARE * limits.submitPatienceMs),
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
      waiting: this.#waiting,
      reservations: this.#reservations,
      bytes: this.#openBytes,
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
    this.#openBytes = 0;
    this.#openCausedBytes = 0;
  }

  /** Removes the oldest batch in flight, which must have this sequence. */
  #next(sequence: number): Batch {
    const batch = this.#inFlight.shift();
    if (batch?.sequence !== sequence)
      throw new FatalError(
        "invariant",
        `batch ${sequence} was applied out of turn (${batch?.sequence ?? "none"} was next)`,
      );
    if (this.#unsent[0] === batch) this.#unsent.shift();
    this.#dequeue(batch);
    this.#movedMs = this.#options.clock.monotonicMs();
    return batch;
  }

  #goOn(): void {
    this.#tellDrained();
    if (this.#waiting.length > 0 || this.#closed.length > 0) this.#flush();
  }

  #stopWatch(): void {
    this.#cancelWatch?.();
    this.#cancelWatch = null;
  }

  /** Starts the timer that proposes overdue batches again and answers callers that have waited too long. */
  #watch(): void {
    if (this.#cancelWatch !== null) return;
    const { clock, limits } = this.#options;
    this.#cancelWatch = clock.every(RESEND_MS / 2, () => {
      if (this.pendingCommands === 0) this.#stopWatch();
      const nowMs = clock.monotonicMs();
      // The open batch is closed so that its callers, too, can be answered below.
      if (this.#waiting.length > 0 && nowMs - this.#begunMs > limits.submitPatienceMs) this.#close();
      for (const batch of [...this.#inFlight, ...this.#closed]) {
        if (nowMs - batch.begunMs > limits.submitPatienceMs) this.#answerUnknown(batch);
      }
      this.#tellDrained();
      if (this.#inFlight.length === 0 || this.#options.leads()) return;
      if (nowMs - this.#movedMs >= this.#resendMs) {
        this.#resendMs = Math.min(this.#resendMs * 2, RESEND_MS_MAX);
        this.proposeAgain();
      } else if (nowMs - Math.max(this.#movedMs, this.#probedMs) >= PROBE_MS) this.#probe();
    });
  }

  #probe(): void {
    const { clock, origin, propose } = this.#options;
    const encoder = new EnvelopeEncoder(0);
    encoder.begin(origin, this.#incarnation);
    this.#lastProbe += 1;
    if (this.#probedMs <= this.#movedMs) this.#firstProbe = this.#lastProbe;
    this.#probedMs = clock.monotonicMs();
    propose(encoder.finish(this.#lastProbe, clock.nowMs()));
  }

  #answerUnknown(batch: Batch): void {
    // After a downtime the log's time may lag, and so may not have reached the deadline.
    if (batch.waiting.length > 0) batch.payload = overdue(batch.payload);
    this.#answer(takeCallers(batch), () => ({ kind: "failed", code: "outcome_unknown" }));
  }

  #retryLater(): void {
    if (this.#cancelFlush !== null) return;
    this.#cancelFlush = this.#options.clock.after(RETRY_MS, () => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }
}

/** Removes the callers from a batch, so that they get only one result. */
function takeCallers(batch: Callers): Callers {
  const { waiting, reservations } = batch;
  batch.waiting = [];
  return { waiting, reservations };
}
