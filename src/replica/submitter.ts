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
import { QueueShares } from "./queue-shares.js";

/** Called once with the command's result. */
export type Done = (result: CommandResult) => void;

/** What a command takes of the queue, besides its own bytes. */
export interface Charge {
  /** `null` if the cluster has only one user, who may fill the queue. */
  readonly user: string | null;
  /** See `Needs.causedBytes`. */
  readonly causedBytes: number;
}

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
  /** A code when a command must be refused now (not ready, disk full, stopping), else `null`. */
  readonly refusal: (command: Command) => ErrorCode | null;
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
  readonly commands: number;
  readonly bytes: number;
  readonly causedBytes: number;
  readonly releaseShares: () => void;
  readonly begunMs: number;
  /** See `Deadline`. */
  readonly follows: boolean;
  /** When Raft first accepted the batch. */
  proposedMs: number;
}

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
/**
 * Publishers are paused when more bytes wait than were applied in this time, so that on a slow link the queue does not outlast its
 * deadlines. The least such queue still keeps the link busy.
 */
const QUEUE_MS = 2_000;
const QUEUE_BYTES_MIN = 2 * 1024 * 1024;
/** The least time between two batches in flight, unless the first is full. Closer ones cost more processor time than they save. */
const SPACING_MS_MIN = 1;
/** The deadline is this part of the callers' patience, so that it has passed by every node's clock when they are answered. */
const DEADLINE_SHARE = 0.9;
/** Half of what the patches of one envelope may copy, because the stored messages may grow before the batch is applied. */
const CAUSED_BYTES_PER_BATCH = 4 * 1024 * 1024;
/** One large command may take its user beyond the limits of the queue. Users within their shares get in up to this multiple. */
const SHARED_QUEUE_FACTOR = 2;
const NO_CHARGE: Charge = { user: null, causedBytes: 0 };

const QUEUE_FULL: CommandResult = Object.freeze({ kind: "failed", code: "overloaded" });
const SHARE_USED: CommandResult = Object.freeze({
  kind: "failed",
  code: "overloaded",
  detail:
    "this user has its fair share of the writes that wait for their commit, where a patch counts as much as the message that it changes; send fewer at once",
});

export class Submitter {
  readonly #options: SubmitterOptions;
  readonly #encoder = new EnvelopeEncoder();
  #waiting: Done[] = [];
  #begunMs = 0;
  #follows = false;
  #openBytes = 0;
  #openCausedBytes = 0;
  #pendingCausedBytes = 0;
  readonly #shares = new QueueShares();
  /** Closed and not yet taken by Raft, oldest first. */
  #closed: Batch[] = [];
  /** Taken by Raft and not yet applied, oldest first. */
  #inFlight: Batch[] = [];
  /** 0 before the first command. */
  #incarnation = 0;
  #sequence = 0;
  #pendingBytes = 0;
  #pendingCommands = 0;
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
  /** The bytes that were applied lately, as of `#appliedMs`. They fade within about `QUEUE_MS`. */
  #appliedBytes = 0;
  #appliedMs = 0;
  /** The last batches in flight, which Raft refused when they were proposed again. No later batch may go ahead of them. */
  #unsent: Batch[] = [];
  #drained: (() => void)[] = [];

  constructor(options: SubmitterOptions) {
    this.#options = options;
  }

  /** See `Broker.submit`. The command's bytes are copied before this returns. */
  submit(command: Command, done: Done, charge: Charge = NO_CHARGE): void {
    const { limits } = this.#options;
    const { user } = charge;
    // The machine refuses a command that would copy more, and its charge alone would close the queue to all users.
    const causedBytes = Math.min(charge.causedBytes, limits.submitBytesMax / 2);
    const code = this.#options.refusal(command);
    const refusal: CommandResult | null =
      code === null ? this.#overload(user, causedBytes) : { kind: "failed", code };
    if (refusal !== null) {
      done(refusal);
      return;
    }
    if (this.#openCausedBytes > 0 && this.#openCausedBytes + causedBytes > CAUSED_BYTES_PER_BATCH)
      this.#close();
    if (this.#waiting.length === 0) this.#begin();
    const before = this.#encoder.bytes;
    const after = this.#encoder.add(command);
    this.#waiting.push(done);
    this.#openBytes += after - before;
    this.#pendingBytes += after - before;
    this.#pendingCommands += 1;
    this.#openCausedBytes += causedBytes;
    this.#pendingCausedBytes += causedBytes;
    if (user !== null) this.#shares.take(user, after - before + causedBytes);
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

  /** The queue is more than half full, or too long for the link: protocol servers stop reading from publishers. */
  get saturated(): boolean {
    const { submitBytesMax, submitCommandsMax } = this.#options.limits;
    return (
      this.#pendingBytes > submitBytesMax / 2 ||
      this.#pendingCommands > submitCommandsMax / 2 ||
      (this.#closed.length > 0 && this.#isSlow())
    );
  }

  /** See `Broker.isFloodedByOther`. */
  isFloodedByOther(user: string): boolean {
    const bytes = this.#pendingBytes + this.#pendingCausedBytes;
    return this.#shares.isFloodedByOther(user, { bytes, commands: this.#pendingCommands });
  }

  #isSlow(): boolean {
    const { clock, limits } = this.#options;
    const nowMs = clock.monotonicMs();
    if (this.#pendingBytes > Math.max(QUEUE_BYTES_MIN, this.#appliedLately(nowMs))) return true;
    return nowMs - (this.#inFlight[0]?.begunMs ?? nowMs) > limits.submitPatienceMs / 2;
  }

  #appliedLately(nowMs: number): number {
    return this.#appliedBytes * Math.exp((this.#appliedMs - nowMs) / QUEUE_MS);
  }

  /** See `Broker.onceDrained`. */
  onceDrained(listener: () => void): void {
    this.#drained.push(listener);
  }

  /** Commands taken and not yet answered. */
  get pendingCommands(): number {
    return this.#pendingCommands;
  }

  get pendingBytes(): number {
    return this.#pendingBytes;
  }

  /** Of the user's pending commands, with what they cause. For `null`, only what all commands cause. */
  waitingBytes(user: string | null): number {
    return user === null ? this.#pendingCausedBytes : this.#shares.bytesOf(user);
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
    for (let i = 0; i < batch.waiting.length; i += 1) {
      const result = applied.results[i];
      if (result !== undefined) batch.waiting[i]?.(result);
    }
    for (const done of followers) done(LATE);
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
  #takeFollowers(): readonly Done[] {
    if (this.#waiting.length > 0) this.#close();
    const callers: (readonly Done[])[] = [];
    for (const batch of [...this.#inFlight, ...this.#closed]) {
      if (!batch.follows) break;
      callers.push(batch.waiting);
      batch.waiting = [];
    }
    return callers.flat();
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
    const batches = [...this.#inFlight, ...this.#closed];
    this.#inFlight = [];
    this.#unsent = [];
    this.#closed = [];
    const waiting = [...batches.flatMap((batch) => batch.waiting), ...this.#waiting];
    this.#waiting = [];
    this.#openBytes = 0;
    this.#pendingBytes = 0;
    this.#pendingCommands = 0;
    this.#openCausedBytes = 0;
    this.#pendingCausedBytes = 0;
    this.#shares.clear();
    for (const done of waiting) done({ kind: "failed", code, detail: ERROR_CODES[code] });
    this.#tellDrained();
  }

  /** An edge has a new incarnation. No batch of the former one will be applied any more, but some may have been. */
  restart(): void {
    this.#incarnation = 0;
    this.#sequence = 0;
    this.abandon("outcome_unknown");
  }

  #overload(user: string | null, causedBytes: number): CommandResult | null {
    const { submitBytesMax: bytes, submitCommandsMax: commands } = this.#options.limits;
    // Without users to tell apart, waiting patches hold up only further patches.
    const usedBytes =
      this.#pendingBytes + (user === null && causedBytes === 0 ? 0 : this.#pendingCausedBytes);
    const fullness = Math.max(usedBytes / bytes, this.#pendingCommands / commands);
    if (user === null) return fullness < 1 ? null : QUEUE_FULL;
    const used = { bytes: usedBytes, commands: this.#pendingCommands };
    if (!this.#shares.hasRoom(user, used, { bytes, commands })) return SHARE_USED;
    return fullness < SHARED_QUEUE_FACTOR ? null : QUEUE_FULL;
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
      commands: this.#waiting.length,
      bytes: this.#openBytes,
      causedBytes: this.#openCausedBytes,
      releaseShares: this.#shares.closeBatch(),
      begunMs: this.#begunMs,
      follows: this.#follows,
      proposedMs: 0,
    });
    this.#waiting = [];
    this.#openBytes = 0;
    this.#openCausedBytes = 0;
    this.#watch();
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
    this.#pendingBytes -= batch.bytes;
    this.#pendingCommands -= batch.commands;
    this.#pendingCausedBytes -= batch.causedBytes;
    batch.releaseShares();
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
      if (this.#pendingCommands === 0) this.#stopWatch();
      const nowMs = clock.monotonicMs();
      // The open batch is closed so that its callers, too, can be answered below.
      if (this.#waiting.length > 0 && nowMs - this.#begunMs > limits.submitPatienceMs) this.#close();
      for (const batch of [...this.#inFlight, ...this.#closed]) {
        if (nowMs - batch.begunMs > limits.submitPatienceMs) this.#answerUnknown(batch);
      }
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
    const { waiting } = batch;
    // After a downtime the log's time may lag, and so may not have reached the deadline.
    if (waiting.length > 0) batch.payload = overdue(batch.payload);
    batch.waiting = [];
    for (const done of waiting) done({ kind: "failed", code: "outcome_unknown" });
  }

  #retryLater(): void {
    if (this.#cancelFlush !== null) return;
    this.#cancelFlush = this.#options.clock.after(RETRY_MS, () => {
      this.#cancelFlush = null;
      this.#flush();
    });
  }
}
