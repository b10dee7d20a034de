/**
 * Records a client's acknowledgements in the replicated state. A `Reporter` serves one connection. A
 * `SourceProgress` tracks one message source of the session: what earlier connections completed, and what
 * remains to be reported. It uses three positions:
 *
 * - `cursor`: the source has offered every message up to this position for sending.
 * - `sentThrough`: messages up to this position may have been sent to the client.
 * - `committed`: the replicated state records every message up to this position as completed or in flight.
 */

import { limits } from "../../../base/limits/limits.js";
import type { OpenExchange, SessionProgress } from "../../../state-machine/command.js";
import type { DeliveryState } from "../../../state-machine/sessions/session-view.js";
import { currentSession, type DeliveryOptions, type Pump } from "./context.js";
import { LIVE, Stage } from "./exchange-table.js";
import type { Outbox } from "./outbox.js";
import type { ProgressReporter } from "./progress-gatherer.js";
import { SharedSubscriptionWindows } from "./shared-subscription-windows.js";

/**
 * Describes a message source that is read in position order: the live stream, or the retained messages for
 * one SUBSCRIBE. Shared subscriptions are not read in this way.
 */
export interface OrderedSource {
  /** The delivery progress that was committed when the connection started. */
  readonly state: DeliveryState;
  readonly cursor: () => number;
  /** The last position that this source covers. It is Infinity for the live stream. */
  readonly end: number;
  /** The position up to which earlier connections may have sent messages. */
  readonly resendsThrough: number;
  /**
   * The position up to which QoS 0 messages are skipped. Skipped messages above `offlineAbove` were not sent
   * on an earlier connection either, so they count as dropped.
   */
  readonly quietThrough: number;
  readonly offlineAbove: number;
}

type Connection = { readonly number: number; readonly epoch: number };

/**
 * The fraction of `limits.unsettledMax` that may be completed out of order, after a message that is still
 * unacknowledged. Beyond it, the replicated state stores the in-flight messages instead of listing the
 * completed ones.
 */
const DONE_ABOVE_RATIO = 1 / 16;

/**
 * Reports one connection's acknowledgements to the replicated state. In a persistent session, PUBREL is sent
 * only after the PUBREC is committed, and a packet identifier is freed only after the end of its exchange is
 * committed.
 */
export class Reporter implements ProgressReporter {
  /** Whether progress reports may include the table of in-flight messages. */
  hasInflightTable = false;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #delivery: Pump;
  /**
   * The delivery progress of each message source, keyed by source number. The map is created on first use.
   */
  #progress: Map<number, SourceProgress> | null = null;
  #sharedWindows: SharedSubscriptionWindows | null = null;
  /**
   * The packet identifiers whose acknowledgement is not committed yet, in order of acknowledgement. The last
   * report covers the first `#reportedIds` of them.
   */
  readonly #uncommitted: number[] = [];
  #reportedIds = 0;
  #reports = 0;

  constructor(options: DeliveryOptions, outbox: Outbox, delivery: Pump) {
    this.#options = options;
    this.#outbox = outbox;
    this.#delivery = delivery;
  }

  /** The flow control windows of the client's shared subscriptions, created on first use. */
  get sharedWindows(): SharedSubscriptionWindows {
    this.#sharedWindows ??= new SharedSubscriptionWindows(this.#options);
    return this.#sharedWindows;
  }

  /**
   * Records a PUBREC for the exchange in `slot`. PUBREL follows immediately, or after the commit if the
   * session is persistent.
   */
  received(slot: number, packetId: number): void {
    const { table } = this.#outbox;
    if (!this.#options.session.isPersistent) {
      this.#release(slot, packetId);
      return;
    }
    table.advance(slot, Stage.Received);
    this.#uncommitted.push(packetId);
    this.progressOf(table.sourceAt(slot)).received(table.positionAt(slot));
    this.soon();
  }

  /** Records that the QoS 1 or 2 exchange in `slot` is complete. */
  done(slot: number, packetId: number): void {
    const { table } = this.#outbox;
    const { session } = this.#options;
    const source = table.sourceAt(slot);
    // Skip the report for a non-persistent session's live messages. The replicated state tracks only the
    // shared subscriptions of such a session.
    if (session.isPersistent || source !== LIVE) {
      if (this.progressOf(source).done(table.positionAt(slot))) this.soon();
      else if (this.#uncommitted.length === 0) this.later();
    }
    if (session.isPersistent) {
      table.advance(slot, Stage.Done);
      this.#uncommitted.push(packetId);
    } else table.remove(slot);
  }

  /**
   * Ends an exchange whose PUBLISH can no longer be sent. At QoS 2, the client may still hold the packet
   * identifier, so PUBREL is sent to free it.
   */
  abandon({ packetId, qos }: OpenExchange): void {
    const slot = this.#outbox.table.find(packetId);
    if (qos === 2) this.received(slot, packetId);
    else this.done(slot, packetId);
  }

  track(progress: SourceProgress): SourceProgress {
    this.#progress ??= new Map();
    this.#progress.set(progress.source, progress);
    return progress;
  }

  /**
   * Returns the delivery progress of a message source. For a shared subscription, it is created on demand.
   */
  progressOf(source: number): SourceProgress {
    return this.#progress?.get(source) ?? this.track(new SourceProgress(source, null, this.sharedWindows));
  }

  /** Schedules an urgent progress report, because the client is blocked until it is committed. */
  soon(): void {
    this.#options.context.progress.soon(this);
  }

  /** Schedules a progress report that is not urgent, and can be batched with others. */
  later(): void {
    this.#options.context.progress.later(this);
  }

  /** Holds new outgoing packets until the next progress report is committed. */
  holdUntilCommit(): void {
    this.#outbox.holdFor(this.#reports + 1);
    this.soon();
  }

  /** Submits the remaining progress immediately, because the connection is closing. */
  close(): void {
    this.#sharedWindows?.close();
    this.#options.context.progress.leave(this);
  }

  takeProgress(): readonly SessionProgress[] {
    if (this.#progress === null && this.#sharedWindows === null) return [];
    this.#progress ??= new Map();
    for (const progress of this.#progress.values())
      for (const orphan of progress.takeOrphans()) this.abandon(orphan);
    const open = this.#outbox.table.openBySource();
    const entries: SessionProgress[] = [];
    for (const [source, progress] of this.#progress) {
      const entry = progress.report(this.#options.session, open.get(source) ?? [], this.hasInflightTable);
      if (entry !== null) entries.push(entry);
      else if (progress.isOver && !open.has(source)) this.#progress.delete(source);
    }
    this.#sharedWindows?.report(entries, open);
    this.#reportedIds = this.#uncommitted.length;
    this.#reports += 1;
    return entries;
  }

  progressApplied(): void {
    // Stop if this connection no longer owns the session, because the state machine has then ignored its
    // report.
    if (currentSession(this.#options) === undefined) return;
    const { table } = this.#outbox;
    for (const progress of this.#progress?.values() ?? []) progress.commit();
    for (const packetId of this.#uncommitted.splice(0, this.#reportedIds)) {
      const slot = table.find(packetId);
      if (table.stageAt(slot) === Stage.Done) table.remove(slot);
      else this.#release(slot, packetId);
    }
    if (this.#uncommitted.length > 0) this.later();
    if (this.#sharedWindows?.commit() === true) this.soon();
    this.#outbox.committed(this.#reports);
    this.#delivery.pump();
  }

  #release(slot: number, packetId: number): void {
    this.#outbox.table.advance(slot, Stage.AwaitsPubcomp);
    this.#outbox.release(packetId);
  }
}

export class SourceProgress {
  readonly source: number;
  /** The position of the last message that this connection sent. It is set only for the live stream. */
  sentThrough = 0;
  /** The cursor and bounds of the message source, or `null` for a shared subscription. */
  readonly #ordered: OrderedSource | null;
  /** The client's shared-subscription windows, or `null` if this source is not a shared subscription. */
  readonly #windows: SharedSubscriptionWindows | null;
  /**
   * The position up to which earlier connections completed all messages, except those in `#toResend`.
   * `#doneAbove` lists the completed positions above it.
   */
  readonly #doneThrough: number;
  readonly #doneAbove: ReadonlySet<number> | null;
  readonly #newAbove: number;
  #toResend: Map<number, OpenExchange[]> | null = null;
  /**
   * The number of messages that may still be retransmissions, given how many an earlier connection can have
   * had in flight. `sentThrough` alone is no useful bound, because a node failure sets it to the newest
   * position.
   */
  #resendsLeft = limits.unsettledMax;
  /**
   * The positions to report as received (PUBREC) and as completed. Each stays in its list until its report is
   * committed.
   */
  readonly #received: number[] = [];
  readonly #done: number[] = [];
  #persistsAsked = 0;
  /**
   * The position up to which all messages are completed. This field and the next three mirror the replicated
   * state.
   */
  #through: number;
  #inflightThrough: number;
  #hasPersisted = false;
  #doneInState: readonly number[];
  /**
   * The last progress report while it is uncommitted, with the number of pending items of each kind that it
   * covers.
   */
  #reported: { entry: SessionProgress; received: number; done: number; persists: number } | null = null;

  constructor(
    source: number,
    ordered: OrderedSource | null,
    windows: SharedSubscriptionWindows | null = null,
  ) {
    const { through = 0, inflightThrough = 0, done = [], received = [] } = ordered?.state ?? {};
    this.source = source;
    this.#ordered = ordered;
    this.#windows = windows;
    this.#through = through;
    this.#inflightThrough = inflightThrough;
    this.#doneInState = done;
    this.#doneThrough = this.committed;
    this.#doneAbove = done.length + received.length === 0 ? null : new Set([...done, ...received]);
    this.#newAbove = Math.max(this.committed, ordered?.resendsThrough ?? 0, done.at(-1) ?? 0, ...received);
  }

  get committed(): number {
    return Math.max(this.#through, this.#inflightThrough);
  }

  /**
   * The position up to which messages may be retransmissions from an earlier connection, or 0 if none remain.
   */
  get resendsThrough(): number {
    return this.#resendsLeft > 0 ? (this.#ordered?.resendsThrough ?? 0) : 0;
  }

  get offlineAbove(): number {
    return this.#ordered?.offlineAbove ?? 0;
  }

  /**
   * Whether the number of individually recorded completed positions has reached its limit. The condition can
   * persist only for a session without an in-flight table.
   */
  get isFull(): boolean {
    return this.#doneInState.length + this.#done.length >= limits.unsettledMax;
  }

  /**
   * Returns whether all QoS 1 and 2 messages above `position` are new, so that no earlier connection sent or
   * completed any of them.
   */
  isNewAbove(position: number): boolean {
    return position >= this.#newAbove;
  }

  isDone(position: number): boolean {
    return position <= this.#doneThrough || this.#doneAbove?.has(position) === true;
  }

  /**
   * Returns whether a QoS 0 message at `position` must be skipped. QoS 0 messages are sent at most once, and
   * are not queued for an offline client.
   */
  dropsQos0(position: number): boolean {
    return position <= (this.#ordered?.quietThrough ?? 0);
  }

  /** Counts the sending of a message that an earlier connection may already have had in flight. */
  sentAgain(): void {
    this.#resendsLeft -= 1;
  }

  /**
   * Restores an exchange that an earlier connection recorded in the in-flight table. Its PUBLISH will be
   * retransmitted unless PUBREC was received.
   */
  inherit(exchange: OpenExchange): void {
    this.#hasPersisted = true;
    if (exchange.received) return;
    this.#toResend ??= new Map();
    this.#toResend.set(exchange.position, [...(this.persistedAt(exchange.position) ?? []), exchange]);
  }

  /**
   * Returns the exchanges from an earlier connection for which the message at `position` must still be
   * retransmitted.
   */
  persistedAt(position: number): readonly OpenExchange[] | undefined {
    return this.#toResend?.get(position);
  }

  resent(position: number): void {
    this.#toResend?.delete(position);
  }

  /**
   * Removes and returns the exchanges from an earlier connection that the cursor passed without a
   * retransmission, which means that their messages no longer exist.
   */
  takeOrphans(): readonly OpenExchange[] {
    if (this.#toResend === null || this.#ordered === null) return [];
    const cursor = this.#ordered.cursor();
    const orphans = [...this.#toResend.values()].flat().filter(({ position }) => position <= cursor);
    for (const { position } of orphans) this.resent(position);
    return orphans;
  }

  /** Records that PUBREC was received for the message at `position`. */
  received(position: number): void {
    this.#received.push(position);
  }

  /**
   * Records that the message at `position` was completed or will never be sent. Returns true if enough
   * completions have accumulated to report them immediately.
   */
  done(position: number): boolean {
    const count = this.#done.push(position);
    return this.#windows?.of(this.source).done() ?? count % (limits.unsettledMax / 4) === 0;
  }

  /**
   * Makes the next progress report record the open exchanges up to the cursor in the replicated in-flight
   * table.
   */
  persist(): void {
    this.#persistsAsked += 1;
  }

  /**
   * Returns a report of all uncommitted progress, or `null` if there is none. `open` lists this source's open
   * exchanges.
   */
  report(
    { number, epoch }: Connection,
    open: readonly OpenExchange[],
    hasInflightTable: boolean,
  ): SessionProgress | null {
    const cursor = Math.max(this.#ordered?.cursor() ?? 0, this.committed);
    const through = open.reduce((lowest, { position }) => Math.min(lowest, position - 1), cursor);
    if (!this.#hasUnreported && through <= this.#through) return null;
    if (hasInflightTable && this.#ordered !== null && this.#hasManyDoneAbove(through)) this.persist();
    const inflightThrough = this.#persistsAsked > 0 ? cursor : this.#inflightThrough;
    const isAbove = (position: number): boolean => position > through && position > inflightThrough;
    const { source, sentThrough } = this;
    const received = this.#received.filter(isAbove);
    const done = this.#done.filter(isAbove);
    let entry: SessionProgress = { session: number, epoch, source, through, sentThrough, received, done };
    if (this.#persistsAsked > 0 || (this.#hasPersisted && this.#touchesInflight(inflightThrough))) {
      // Record only the QoS 2 exchanges of a shared subscription, because its QoS 1 messages are reassigned
      // when the connection closes.
      const exchanges = open.filter(({ position, qos }) =>
        this.#ordered === null ? qos === 2 : position <= inflightThrough,
      );
      entry = {
        ...entry,
        inflight: { through: inflightThrough, exchanges: exchanges.sort((a, b) => a.position - b.position) },
      };
    }
    this.#reported = {
      entry,
      received: this.#received.length,
      done: this.#done.length,
      persists: this.#persistsAsked,
    };
    return entry;
  }

  /** Updates the local state after the last progress report was committed. */
  commit(): void {
    if (this.#reported === null) return;
    const { entry, received, done, persists } = this.#reported;
    this.#reported = null;
    this.#received.splice(0, received);
    this.#done.splice(0, done);
    this.#persistsAsked -= persists;
    this.#through = Math.max(this.#through, entry.through);
    if (entry.inflight !== undefined) {
      this.#inflightThrough = entry.inflight.through;
      this.#hasPersisted = entry.inflight.exchanges.length > 0;
    }
    if (this.#ordered === null || this.#doneInState.length + entry.done.length === 0) return;
    this.#doneInState = [...this.#doneInState, ...entry.done].filter((position) => position > this.committed);
  }

  /**
   * Whether this source has nothing left to report, provided that none of its messages is still in flight.
   */
  get isOver(): boolean {
    return !this.#hasUnreported && this.#through >= (this.#ordered?.end ?? 0);
  }

  #touchesInflight(inflightThrough: number): boolean {
    return this.#ordered === null || [...this.#received, ...this.#done].some((it) => it <= inflightThrough);
  }

  #hasManyDoneAbove(through: number): boolean {
    let done = this.#doneInState.length;
    for (const position of this.#done) if (position > through) done += 1;
    return done > DONE_ABOVE_RATIO * limits.unsettledMax;
  }

  get #hasUnreported(): boolean {
    return this.#received.length + this.#done.length + this.#persistsAsked > 0;
  }
}
