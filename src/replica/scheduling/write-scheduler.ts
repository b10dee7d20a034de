/**
 * Shares a process's capacity for writes among its clients. A connection asks before it submits a command, so a backlog
 * stays with its sender, and the queue of uncommitted commands stays short. The rules are:
 *
 * 1. While that queue is below its limit (queue-limit.ts) and nobody waits, everybody writes at once.
 * 2. Otherwise, a sender still writes at once while it stays within its share of the current round.
 * 3. The others wait, and get turns in fair order (fair-order.ts) whenever the queue has room.
 */
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Ledger } from "../admission/ledger.ts";
import { FairOrder, Flow } from "./fair-order.ts";
import { QueueLimit } from "./queue-limit.ts";

/** A turn has at least this much work, so that a stream of small messages is not paused after each. */
const TURN_WORK = 32 * 1024;
/** The fraction of the queue's limit that the senders within their shares may add in one round. */
const LIGHT_RATIO = 1 / 2;
/** No share is smaller than this, which is a message of 1.5 kB or three tiny ones. */
const SHARE_WORK_MIN = 2 * 1024;
/** A batch holds this fraction of the queue's limit, so that one is written while another is applied and a third fills. */
const BATCH_RATIO = 1 / 3;
/** No batch takes more commands than this much work, so that applying a log entry keeps the event loop busy only briefly. */
const BATCH_WORK_MAX = 1024 * 1024;

/** A connection, as the scheduler knows it. */
export abstract class Sender extends Flow {
  /** The last round in which the sender asked while the queue was full, and the work that it was given in it. */
  round = 0;
  roundWork = 0;
  waitingSinceMs = 0;
  /** Whether it only keeps its place in the order, and has not asked for a turn yet. */
  isReading = false;
  /** The user name, which must not change. */
  abstract readonly user: string;
  /** Called after `take` has returned false. During this call, `take` returns true at least once. */
  abstract onTurn(waitedMs: number): void;

  /**
   * Whether more input is ready, which can be read only after the turn. Such a sender keeps its place in the order.
   * Otherwise it would get only one chunk of input for each batch, however large its share is.
   */
  get hasUnreadInput(): boolean {
    return false;
  }
}

/** The part of the scheduler that the protocol servers use. */
export type Writes = Pick<WriteScheduler, "isBusy" | "waiting" | "take" | "cancel">;

export interface WriteSchedulerOptions {
  readonly clock: Pick<Clock, "monotonicMs" | "soon">;
  readonly ledger: Pick<Ledger, "work" | "isCrowded">;
  readonly queueWorkMax: number;
  /** Returns whether the node refuses every write, as without a leader. Nobody should then wait to learn that. */
  readonly isRefusing?: () => boolean;
}

/** One user's senders in a round. */
interface UserRound {
  senders: number;
  /** The work that they were given only because no share is below `SHARE_WORK_MIN`. */
  extraWork: number;
}

export class WriteScheduler {
  readonly #options: WriteSchedulerOptions;
  readonly #limit: QueueLimit;
  readonly #order = new FairOrder<Sender>();
  #round = 0;
  #roundEndsMs = 0;
  readonly #roundOfUser = new Map<string, UserRound>();
  /** The sender whose turn it is, the work that it has been given, and the request that no longer fitted. */
  #current: Sender | null = null;
  #turnWork = 0;
  #nextWork = 0;
  /**
   * The work that must still be applied before a waiting sender gets a turn even if the queue is full. It is set to the
   * queue's size at each turn, and when the first sender begins to wait.
   */
  #untilLastTurnWork = 0;
  #cancelFill: Cancel | null = null;

  constructor(options: WriteSchedulerOptions) {
    this.#options = options;
    this.#limit = new QueueLimit(options.queueWorkMax);
  }

  /** The number of senders that wait for their turn. */
  get waiting(): number {
    return this.#order.size;
  }

  /** The work at which a batch is full. One batch is filled in each turn of the event loop. */
  get batchWork(): number {
    return Math.min(BATCH_WORK_MAX, BATCH_RATIO * this.#limit.work);
  }

  /** Whether a sender would have to stay within its share to write at once. */
  get isBusy(): boolean {
    return this.#order.size > 0 || !this.#hasRoom;
  }

  /**
   * Returns whether a sender may now submit a command with this much work (see `workOf`). If not, the sender must
   * stop reading from its client until `onTurn` is called, or call `cancel`.
   */
  take(sender: Sender, work: number): boolean {
    if (sender === this.#current) return this.#takeInTurn(work);
    if (!this.isBusy) return true;
    sender.isReading = false;
    if (sender.isWaiting) return false;
    const nowMs = this.#options.clock.monotonicMs();
    if (this.#takeFromShare(sender, work, nowMs) || this.#options.isRefusing?.()) return true;
    this.#wait(sender, work, nowMs);
    return false;
  }

  /** Forgets a sender that no longer needs its turn. */
  cancel(sender: Sender): void {
    if (sender === this.#current) this.#nextWork = 0;
    else this.#order.remove(sender);
  }

  /**
   * Adapts the queue's limit after a batch with the cost `work` was applied. `queuedWork` also includes the batches
   * that were ahead of it, and `waitMs` is the time that the cluster needed for all of them.
   */
  applied(work: number, queuedWork: number, waitMs: number): void {
    this.#untilLastTurnWork -= work;
    this.#limit.measured(queuedWork, waitMs);
  }

  /** Gives turns soon, if anybody waits. Call it when the queue has shrunk, or the node may have become unavailable. */
  advance(): void {
    if (this.#order.size === 0 || this.#cancelFill !== null) return;
    this.#cancelFill = this.#options.clock.soon(() => {
      this.#cancelFill = null;
      this.#fill();
    });
  }

  get #hasRoom(): boolean {
    const { ledger } = this.#options;
    return ledger.work < this.#limit.work && !ledger.isCrowded;
  }

  /** Senders within their shares could keep the queue full, so a turn is also due once the last one is applied. */
  get #isTurnDue(): boolean {
    const isLastApplied = Math.min(this.#untilLastTurnWork, this.#options.ledger.work) <= 0;
    return this.#hasRoom || isLastApplied || this.#options.isRefusing?.() === true;
  }

  #takeInTurn(work: number): boolean {
    if (this.#nextWork > 0) return false;
    if (this.#turnWork > 0 && (this.#turnWork + work > TURN_WORK || this.#options.ledger.isCrowded)) {
      this.#nextWork = work;
      return false;
    }
    this.#turnWork += work;
    return true;
  }

  #takeFromShare(sender: Sender, work: number, nowMs: number): boolean {
    const ofUser = this.#enterRound(sender, nowMs);
    const ownWaiting = this.#order.waitingOf(sender.user);
    const otherWaitingUsers = this.#order.waitingUsers - Math.sign(ownWaiting);
    const userShare = (LIGHT_RATIO * this.#limit.work) / (this.#roundOfUser.size + otherWaitingUsers);
    // Work says nothing about the memory and the topics that commands reserve, so only the smallest share is safe then.
    const share = this.#options.ledger.isCrowded ? 0 : userShare / (ofUser.senders + ownWaiting);
    const roundWork = sender.roundWork + work;
    if (roundWork > Math.max(SHARE_WORK_MIN, share)) return false;
    if (roundWork > share) {
      // The smallest shares of many connections add up to more than their user's, which matters only to another user.
      if (otherWaitingUsers > 0 && ofUser.extraWork > userShare) return false;
      ofUser.extraWork += work;
    }
    sender.roundWork = roundWork;
    return true;
  }

  /** Counts a sender among those of the current round, which lasts as long as a write should wait. */
  #enterRound(sender: Sender, nowMs: number): UserRound {
    if (nowMs >= this.#roundEndsMs) {
      this.#round += 1;
      this.#roundEndsMs = nowMs + this.#limit.targetMs;
      this.#roundOfUser.clear();
    }
    const ofUser = this.#roundOfUser.get(sender.user) ?? { senders: 0, extraWork: 0 };
    if (sender.round === this.#round) return ofUser;
    sender.round = this.#round;
    sender.roundWork = 0;
    ofUser.senders += 1;
    this.#roundOfUser.set(sender.user, ofUser);
    return ofUser;
  }

  #wait(sender: Sender, work: number, nowMs: number): void {
    if (this.#order.size === 0) this.#untilLastTurnWork = this.#options.ledger.work;
    sender.waitingSinceMs = nowMs;
    this.#order.add(sender, work);
    if (this.#isTurnDue) this.advance();
  }

  #fill(): void {
    const { clock, ledger } = this.#options;
    for (let filled = 0; this.#isTurnDue;) {
      const sender = this.#order.first;
      if (sender === undefined) return;
      if (filled >= this.batchWork || (filled > 0 && sender.isReading)) {
        this.advance();
        return;
      }
      if (sender.isReading) {
        this.#order.remove(sender);
        continue;
      }
      const nowMs = clock.monotonicMs();
      this.#current = sender;
      [this.#turnWork, this.#nextWork] = [0, 0];
      sender.onTurn(nowMs - sender.waitingSinceMs);
      this.#current = null;
      // A sender whose command comes later, or is refused, is charged what it has asked for.
      const work = this.#turnWork || sender.work;
      this.#order.remove(sender, work);
      this.#enterRound(sender, nowMs);
      sender.roundWork += work;
      this.#untilLastTurnWork = ledger.work;
      filled += work;
      sender.isReading = this.#nextWork === 0;
      if (!sender.isReading || sender.hasUnreadInput)
        this.#wait(sender, Math.max(this.#nextWork || work, TURN_WORK), nowMs);
    }
  }
}
