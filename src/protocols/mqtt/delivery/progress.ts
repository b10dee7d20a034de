/**
 * Carries acknowledgements into the replicated state. A `Reporter` serves one connection; a `Progress` knows how far the session is with
 * one source: the part that earlier connections dealt with, and the part that is still to be reported.
 *
 *     cursor        the source has offered every message up to here
 *     sentThrough   the client may have been sent messages up to here
 *     committed     the state knows the fate of every message up to here: done, or in the in-flight table
 */

import { limits } from "../../../base/limits/limits.js";
import type { OpenExchange, SessionProgress } from "../../../state-machine/command.js";
import type { DeliveryState } from "../../../state-machine/sessions/session-view.js";
import { type DeliveryOptions, type Pump, presentSession } from "./context.js";
import { LIVE, Stage } from "./exchange-table.js";
import type { Outbox } from "./outbox.js";
import type { ProgressReporter } from "./progress-gatherer.js";
import { ShareWindows } from "./share-windows.js";

/** A source that is read in position order: the live stream or a pass over retained messages, but not a share. */
export interface Reading {
  /** As committed when the connection began. */
  readonly state: DeliveryState;
  readonly cursor: () => number;
  /** The source's last position. */
  readonly end: number;
  /** The `sentThrough` of earlier connections. */
  readonly resendsThrough: number;
  /** Up to here messages of QoS 0 are not sent; those above `offlineAbove` were not sent before either. */
  readonly quietThrough: number;
  readonly offlineAbove: number;
}

type Connection = { readonly number: number; readonly epoch: number };

/** When this part of `unsettledMax` is done above an open exchange, an in-flight table of the open ones takes their place in the state. */
const DONE_ABOVE_SHARE = 1 / 16;

/** At a kept session PUBREL follows a committed PUBREC, and an identifier is free when the end of its exchange is committed. */
export class Reporter implements ProgressReporter {
  /** Reports may carry an in-flight table. */
  hasInflightTable = false;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #delivery: Pump;
  /** By source; made on first use. */
  #progress: Map<number, Progress> | null = null;
  #shares: ShareWindows | null = null;
  /** Identifiers whose next step waits for a commit, in the order of their acknowledgements; the last report has the first `#reportedIds`. */
  readonly #uncommitted: number[] = [];
  #reportedIds = 0;
  #reports = 0;

  constructor(options: DeliveryOptions, outbox: Outbox, delivery: Pump) {
    this.#options = options;
    this.#outbox = outbox;
    this.#delivery = delivery;
  }

  /** Made on first use. */
  get shares(): ShareWindows {
    this.#shares ??= new ShareWindows(this.#options);
    return this.#shares;
  }

  /** PUBREC came for the exchange in this slot of the table. */
  received(slot: number, packetId: number): void {
    const { table } = this.#outbox;
    if (!this.#options.session.isKept) {
      this.#release(slot, packetId);
      return;
    }
    table.advance(slot, Stage.Received);
    this.#uncommitted.push(packetId);
    this.progressOf(table.sourceAt(slot)).received(table.positionAt(slot));
    this.soon();
  }

  /** The exchange is over. */
  done(slot: number, packetId: number): void {
    const { table } = this.#outbox;
    const { session } = this.#options;
    const source = table.sourceAt(slot);
    // For a session that is not kept, the state tracks shares only.
    if (session.isKept || source !== LIVE) {
      if (this.progressOf(source).done(table.positionAt(slot))) this.soon();
      else if (this.#uncommitted.length === 0) this.later();
    }
    if (session.isKept) {
      table.advance(slot, Stage.Done);
      this.#uncommitted.push(packetId);
    } else table.remove(slot);
  }

  /** The PUBLISH of an open exchange cannot be sent. At QoS 2 the client may hold its identifier, and PUBREL frees it. */
  abandon({ packetId, qos }: OpenExchange): void {
    const slot = this.#outbox.table.find(packetId);
    if (qos === 2) this.received(slot, packetId);
    else this.done(slot, packetId);
  }

  track(progress: Progress): Progress {
    this.#progress ??= new Map();
    this.#progress.set(progress.source, progress);
    return progress;
  }

  /** The progress of a share is made when it is needed. */
  progressOf(source: number): Progress {
    return this.#progress?.get(source) ?? this.track(new Progress(source, null, this.shares));
  }

  /** Asks for a report that the client waits for. */
  soon(): void {
    this.#options.context.progress.soon(this);
  }

  /** Asks for a report that no client waits for. */
  later(): void {
    this.#options.context.progress.later(this);
  }

  /** Packets wait until the next report is committed. */
  holdUntilCommit(): void {
    this.#outbox.holdFor(this.#reports + 1);
    this.soon();
  }

  /** Reports the remaining progress at once. */
  close(): void {
    this.#shares?.close();
    this.#options.context.progress.leave(this);
  }

  takeProgress(): readonly SessionProgress[] {
    if (this.#progress === null && this.#shares === null) return [];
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
    this.#shares?.report(entries, open);
    this.#reportedIds = this.#uncommitted.length;
    this.#reports += 1;
    return entries;
  }

  progressApplied(): void {
    // The state machine has ignored the report of a displaced connection.
    if (presentSession(this.#options) === undefined) return;
    const { table } = this.#outbox;
    for (const progress of this.#progress?.values() ?? []) progress.commit();
    for (const packetId of this.#uncommitted.splice(0, this.#reportedIds)) {
      const slot = table.find(packetId);
      if (table.stageAt(slot) === Stage.Done) table.remove(slot);
      else this.#release(slot, packetId);
    }
    if (this.#uncommitted.length > 0) this.later();
    if (this.#shares?.commit() === true) this.soon();
    this.#outbox.committed(this.#reports);
    this.#delivery.pump();
  }

  #release(slot: number, packetId: number): void {
    this.#outbox.table.advance(slot, Stage.AwaitsPubcomp);
    this.#outbox.release(packetId);
  }
}

export class Progress {
  readonly source: number;
  /** The last position that this connection sent; only the live source sets it. */
  sentThrough = 0;
  /** `null` for a share. */
  readonly #reading: Reading | null;
  /** Only for a share. */
  readonly #windows: ShareWindows | null;
  /** Positions that earlier connections completed, except for the persisted exchanges in `#toResend`. */
  readonly #doneThrough: number;
  readonly #doneAbove: ReadonlySet<number> | null;
  readonly #newAbove: number;
  #toResend: Map<number, OpenExchange[]> | null = null;
  /** An earlier connection had at most this many exchanges open. `sentThrough` alone is no bound: after a node dies it is the head. */
  #resendsLeft = limits.unsettledMax;
  /** Positions to report; they stay until their report is committed. */
  readonly #received: number[] = [];
  readonly #done: number[] = [];
  #persistsAsked = 0;
  /** As in the state. */
  #through: number;
  #inflightThrough: number;
  #hasPersisted = false;
  #doneInState: readonly number[];
  /** The last report, and how many items of each list it covers. */
  #reported: { entry: SessionProgress; received: number; done: number; persists: number } | null = null;

  constructor(source: number, reading: Reading | null, windows: ShareWindows | null = null) {
    const { through = 0, inflightThrough = 0, done = [], received = [] } = reading?.state ?? {};
    this.source = source;
    this.#reading = reading;
    this.#windows = windows;
    this.#through = through;
    this.#inflightThrough = inflightThrough;
    this.#doneInState = done;
    this.#doneThrough = this.committed;
    this.#doneAbove = done.length + received.length === 0 ? null : new Set([...done, ...received]);
    this.#newAbove = Math.max(this.committed, reading?.resendsThrough ?? 0, done.at(-1) ?? 0, ...received);
  }

  get committed(): number {
    return Math.max(this.#through, this.#inflightThrough);
  }

  /** Up to here the source may still have messages that an earlier connection sent. */
  get resendsThrough(): number {
    return this.#resendsLeft > 0 ? (this.#reading?.resendsThrough ?? 0) : 0;
  }

  get offlineAbove(): number {
    return this.#reading?.offlineAbove ?? 0;
  }

  /** The state holds its maximum of single positions. That lasts only for a session without an in-flight table. */
  get isFull(): boolean {
    return this.#doneInState.length + this.#done.length >= limits.unsettledMax;
  }

  /** Whether earlier connections had nothing to do with messages of QoS 1 and 2 above this position. */
  isNewAbove(position: number): boolean {
    return position >= this.#newAbove;
  }

  isDone(position: number): boolean {
    return position <= this.#doneThrough || this.#doneAbove?.has(position) === true;
  }

  /** QoS 0 goes out once, and not to a client that was away. */
  dropsQos0(position: number): boolean {
    return position <= (this.#reading?.quietThrough ?? 0);
  }

  /** An exchange was begun that an earlier connection may have had. */
  sentAgain(): void {
    this.#resendsLeft -= 1;
  }

  /** An exchange that an earlier connection persisted. */
  inherit(exchange: OpenExchange): void {
    this.#hasPersisted = true;
    if (exchange.received) return;
    this.#toResend ??= new Map();
    this.#toResend.set(exchange.position, [...(this.persistedAt(exchange.position) ?? []), exchange]);
  }

  /** Inherited exchanges whose PUBLISH is still to be sent again. */
  persistedAt(position: number): readonly OpenExchange[] | undefined {
    return this.#toResend?.get(position);
  }

  resent(position: number): void {
    this.#toResend?.delete(position);
  }

  /** Takes out inherited exchanges that the cursor has passed: their messages are gone. */
  takeOrphans(): readonly OpenExchange[] {
    if (this.#toResend === null || this.#reading === null) return [];
    const cursor = this.#reading.cursor();
    const orphans = [...this.#toResend.values()].flat().filter(({ position }) => position <= cursor);
    for (const { position } of orphans) this.resent(position);
    return orphans;
  }

  /** PUBREC came. */
  received(position: number): void {
    this.#received.push(position);
  }

  /** An exchange is over, or a message will never be sent. Returns true when enough have piled up to report at once. */
  done(position: number): boolean {
    const count = this.#done.push(position);
    return this.#windows?.of(this.source).done() ?? count % (limits.unsettledMax / 4) === 0;
  }

  /** The next report persists the open exchanges up to the cursor. */
  persist(): void {
    this.#persistsAsked += 1;
  }

  /** All uncommitted progress; `null` for none. `open` has the source's open exchanges. */
  report(
    { number, epoch }: Connection,
    open: readonly OpenExchange[],
    hasInflightTable: boolean,
  ): SessionProgress | null {
    const cursor = Math.max(this.#reading?.cursor() ?? 0, this.committed);
    const through = open.reduce((lowest, { position }) => Math.min(lowest, position - 1), cursor);
    if (!this.#hasUnreported && through <= this.#through) return null;
    if (hasInflightTable && this.#reading !== null && this.#hasManyDoneAbove(through)) this.persist();
    const inflightThrough = this.#persistsAsked > 0 ? cursor : this.#inflightThrough;
    const isAbove = (position: number): boolean => position > through && position > inflightThrough;
    const { source, sentThrough } = this;
    const received = this.#received.filter(isAbove);
    const done = this.#done.filter(isAbove);
    let entry: SessionProgress = { session: number, epoch, source, through, sentThrough, received, done };
    if (this.#persistsAsked > 0 || (this.#hasPersisted && this.#touchesInflight(inflightThrough))) {
      // A share takes its messages of QoS 1 back when the connection ends.
      const exchanges = open.filter(({ position, qos }) =>
        this.#reading === null ? qos === 2 : position <= inflightThrough,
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

  /** The last report was committed. */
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
    if (this.#reading === null || this.#doneInState.length + entry.done.length === 0) return;
    this.#doneInState = [...this.#doneInState, ...entry.done].filter((position) => position > this.committed);
  }

  /** Without an open exchange there is nothing left to report of the source. */
  get isOver(): boolean {
    return !this.#hasUnreported && this.#through >= (this.#reading?.end ?? 0);
  }

  #touchesInflight(inflightThrough: number): boolean {
    return this.#reading === null || [...this.#received, ...this.#done].some((it) => it <= inflightThrough);
  }

  #hasManyDoneAbove(through: number): boolean {
    let done = this.#doneInState.length;
    for (const position of this.#done) if (position > through) done += 1;
    return done > DONE_ABOVE_SHARE * limits.unsettledMax;
  }

  get #hasUnreported(): boolean {
    return this.#received.length + this.#done.length + this.#persistsAsked > 0;
  }
}
