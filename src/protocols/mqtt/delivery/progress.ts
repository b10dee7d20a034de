/**
 * Records a client's acknowledgements in the replicated state, so that any node can resume its session. Each
 * connection has one `Reporter`, which submits them.
 *
 * Acknowledgements are tracked separately for the ordinary subscriptions, for each shared subscription, and
 * for each SUBSCRIBE's retained messages. Each of these has a `SourceProgress` with three stream positions:
 *
 * - `cursor`: every message up to here has been handed over for sending.
 * - `sentThrough`: messages up to here may have been sent to the client.
 * - `committed`: the replicated state records every message up to here as acknowledged or in flight.
 */

import { append, dropFirst, EMPTY } from "../../../../common/lists.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { OpenExchange, SessionProgress } from "../../../state-machine/command.ts";
import { type Drop, type DropReason, withDrop } from "../../../state-machine/drops.ts";
import type { Refusal } from "../../../state-machine/sessions/commands.ts";
import type { DeliveryState } from "../../../state-machine/sessions/session-view.ts";
import { LIVE } from "./exchange-table.ts";
import type { SharedSubscriptionWindows } from "./shared-subscription-windows.ts";

/**
 * The delivery state of a sequence of messages that a client receives in publish order. Thanks to that order,
 * progress is a single number, as in "sent up to message 100". All of a client's non-shared subscriptions
 * form one such sequence, and the retained messages for a SUBSCRIBE form another.
 */
export interface OrderedSource {
  /**
   * Which messages the client had already acknowledged when it connected, according to the replicated state.
   */
  readonly state: DeliveryState;
  readonly reader: { progressCursor(): number };
  /**
   * The highest stream position to deliver. For retained messages, it is the newest position at the time of
   * the SUBSCRIBE. For ordinary subscriptions, it is Infinity.
   */
  readonly end: number;
  /**
   * The highest position in the broker's message stream that may have been sent to this client before it
   * reconnected. Messages up to that position may therefore be retransmissions.
   */
  readonly resendsThrough: number;
  /**
   * The sequence number of the broker's newest message when the client connected. QoS 0 messages up to here
   * are not sent, because they are not queued for an offline client.
   *
   * For example, if the client went offline at message 80 (`offlineAbove`) and this is 100, the metrics count
   * its QoS 0 messages from 81 to 100 as dropped.
   */
  readonly quietThrough: number;
  readonly offlineAbove: number;
}

type Connection = { readonly number: number; readonly epoch: number };

/**
 * Limits how many out-of-order acknowledgements the cluster stores for a session, as a fraction of
 * `limits.unsettledMax`. If a client acknowledges messages 2 to 500 but not 1, each of them has to be listed.
 * Above this limit, the cluster stores "all up to 500 except 1" instead, if its version supports that.
 */
const DONE_ABOVE_RATIO = 1 / 16;

export class SourceProgress {
  readonly source: number;
  /**
   * The stream position of the last message sent on this connection for non-shared subscriptions. It is
   * unused, and stays 0, for retained messages and shared subscriptions.
   */
  sentThrough = 0;
  /**
   * The range of stream positions to deliver, and how far sending has got. It is `null` for a shared
   * subscription, whose messages are assigned to the client one by one.
   */
  readonly #ordered: OrderedSource | null;
  /**
   * The limits on how many messages each shared subscription may assign to this client. It is `null` unless
   * this object tracks a shared subscription.
   */
  readonly #windows: SharedSubscriptionWindows | null;
  /**
   * The stream position that delivery had reached before the client reconnected, according to the replicated
   * state. Messages up to it are not sent again, except the unacknowledged ones listed in `#toResend`.
   */
  readonly #doneThrough: number;
  readonly #doneAbove: ReadonlySet<number> | null;
  readonly #newAbove: number;
  #toResend: Map<number, OpenExchange[]> | null = null;
  /**
   * How many more messages to treat as possible duplicates after a reconnect. If the client's previous node
   * crashed, nobody knows exactly what it had sent. But a node never has more than `limits.unsettledMax`
   * messages in flight to a client, so anything beyond that many must be new.
   */
  #resendsLeft = limits.unsettledMax;
  /**
   * The stream positions of the QoS 2 messages for which the client has sent PUBREC. Each stays here until
   * the cluster has committed that PUBREC. `#done`, below, does the same for fully acknowledged or skipped
   * messages.
   */
  #received: readonly number[] = EMPTY;
  #done: readonly number[] = EMPTY;
  /** The positions of the open QoS 2 exchanges that have had their PUBREC, in order of its arrival. */
  #pubrecOrder: Set<number> | null;
  /** The dropped messages that the cluster has not committed yet. */
  #drops: readonly Drop[] = EMPTY;
  /** The messages of a shared subscription that must become dead letters, until the cluster has committed that. */
  #setAside: readonly Refusal[] = EMPTY;
  /**
   * The run of messages that were dropped last, or `null` if a later message was not. A backlog of a thousand
   * expired messages thus takes one entry in the session's list.
   */
  #run: Drop | null = null;
  #persistsAsked = 0;
  /**
   * The client has acknowledged every message up to this sequence number. Only acknowledgements that the
   * cluster has committed count.
   */
  #through: number;
  #inflightThrough: number;
  #hasPersisted = false;
  #doneInState: readonly number[];
  /**
   * The client's acknowledgements that are awaiting their Raft commit (`entry`), or `null` if there are none.
   *
   * The numbers say how many PUBRECs (`received`), finished deliveries (`done`) and `persist` calls were
   * pending when `entry` was built. The commit clears only that many, so that those added since are not lost.
   */
  #reported: { entry: SessionProgress; received: number; done: number; persists: number } | null = null;

  constructor(
    source: number,
    ordered: OrderedSource | null,
    windows: SharedSubscriptionWindows | null = null,
  ) {
    const { through = 0, inflightThrough = 0, done = EMPTY, received = EMPTY } = ordered?.state ?? {};
    this.source = source;
    this.#ordered = ordered;
    this.#windows = windows;
    this.#through = through;
    this.#inflightThrough = inflightThrough;
    this.#doneInState = done;
    this.#pubrecOrder = received.length === 0 ? null : new Set(received);
    this.#doneThrough = this.committed;
    this.#doneAbove = done.length + received.length === 0 ? null : new Set([...done, ...received]);
    this.#newAbove = Math.max(this.committed, ordered?.resendsThrough ?? 0, done.at(-1) ?? 0, ...received);
  }

  get committed(): number {
    return Math.max(this.#through, this.#inflightThrough);
  }

  /**
   * After a reconnect, messages up to this sequence number are sent as retransmissions, because the client
   * may already have received them.
   *
   * It drops to 0, meaning none, after `limits.unsettledMax` retransmissions. The old connection cannot have
   * had more messages than that in flight.
   */
  get resendsThrough(): number {
    return this.#resendsLeft > 0 ? (this.#ordered?.resendsThrough ?? 0) : 0;
  }

  get offlineAbove(): number {
    return this.#ordered?.offlineAbove ?? 0;
  }

  /**
   * Whether new QoS 1 and 2 messages must wait because too many acknowledgements have to be remembered
   * individually. For example, if the client acknowledges messages 2 to 100 but not 1, they cannot be
   * summarized as "all up to 100".
   */
  get isFull(): boolean {
    return this.#doneInState.length + this.#done.length >= limits.unsettledMax;
  }

  /**
   * Returns true if no QoS 1 or 2 message after the stream position `position` was sent or acknowledged on
   * one of the client's earlier connections.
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

  /**
   * Counts one message as retransmitted after a reconnect. Once the count reaches the most that a connection
   * can have in flight, further messages cannot be duplicates, and are sent as new.
   */
  sentAgain(): void {
    this.#resendsLeft -= 1;
  }

  /**
   * Takes over a QoS 1 or 2 delivery that was in flight when the client's previous connection closed. Its
   * PUBLISH will be retransmitted unless PUBREC was received.
   */
  inherit(exchange: OpenExchange): void {
    this.#hasPersisted = true;
    if (exchange.received) {
      this.#notePubrec(exchange.position);
      return;
    }
    this.#toResend ??= new Map();
    this.#toResend.set(exchange.position, [...(this.persistedAt(exchange.position) ?? []), exchange]);
  }

  /**
   * Returns the unacknowledged deliveries of the message at `position` that are left from an earlier
   * connection and still need retransmitting. There can be several if the message matched several
   * subscriptions.
   */
  persistedAt(position: number): readonly OpenExchange[] | undefined {
    return this.#toResend?.get(position);
  }

  resent(position: number): void {
    this.#toResend?.delete(position);
    if (this.#toResend?.size === 0) this.#toResend = null;
  }

  /**
   * Gives up on the deliveries that await retransmission, but whose messages have been deleted.
   * Messages are resent in order. So if sending has reached message 10 and message 7 is still waiting,
   * message 7 no longer exists.
   */
  abandonOrphans(reporter: { abandon(exchange: OpenExchange, reason: DropReason): void }): void {
    if (this.#toResend === null || this.#ordered === null) return;
    const cursor = this.#ordered.reader.progressCursor();
    for (const [position, exchanges] of this.#toResend) {
      if (position > cursor) continue;
      this.resent(position);
      for (const exchange of exchanges) reporter.abandon(exchange, "removed");
    }
  }

  /**
   * Records dropped messages, so that they are committed together with the progress that passes them. Those
   * of a retained pass are not recorded, because a trace never takes them for acknowledged.
   */
  dropped(drop: Drop): void {
    if (this.#ordered !== null && this.source !== LIVE) return;
    // A rejection arrives out of turn, so the messages since the previous drop may have been accepted.
    const isInTurn = this.source === LIVE && drop.messages === 1 && drop.reason !== "rejected";
    const run = isInTurn ? continued(this.#run, drop) : drop;
    this.#run = isInTurn ? run : null;
    this.#drops = withDrop(this.#drops, run);
  }

  get isShared(): boolean {
    return this.#windows !== null;
  }

  /** Records that a shared subscription's message must become a dead letter. Call it before finishing the message. */
  setAside(refusal: Refusal): void {
    this.#setAside = append(this.#setAside, refusal);
  }

  /** Ends the current run of dropped messages. Call it for every QoS 1 or 2 message that is not dropped. */
  endDropRun(): void {
    this.#run = null;
  }

  /** Records that PUBREC was received for the message at `position`. */
  received(position: number): void {
    this.#received = append(this.#received, position);
    this.#notePubrec(position);
  }

  /**
   * Records that the message at `position` was fully acknowledged or will never be sent. Returns true if so
   * many such messages have accumulated that they should be submitted to the cluster now.
   */
  done(position: number): boolean {
    this.#done = append(this.#done, position);
    if (this.#pubrecOrder?.delete(position) && this.#pubrecOrder.size === 0) this.#pubrecOrder = null;
    return this.#windows?.done(this.source) ?? this.#done.length % (limits.unsettledMax / 4) === 0;
  }

  /**
   * Requests that the client's in-flight messages and their packet identifiers be saved to the replicated
   * state, the next time its acknowledgements are submitted.
   */
  persist(): void {
    this.#persistsAsked += 1;
  }

  /**
   * Builds the update that tells the cluster which messages the client has acknowledged since the last
   * commit. Returns `null` if there is nothing new.
   *
   * `open` lists the deliveries that are still in flight. `hasInflightTable` says whether the cluster can
   * store such a list for this session.
   */
  report(
    { number, epoch }: Connection,
    open: readonly OpenExchange[],
    hasInflightTable: boolean,
  ): SessionProgress | null {
    const cursor = Math.max(this.#ordered?.reader.progressCursor() ?? 0, this.committed);
    const through = open.reduce(beforeExchange, cursor);
    if (!this.#hasUnreported && through <= this.#through) return null;
    if (hasInflightTable && this.#ordered !== null && this.#hasManyDoneAbove(through)) this.persist();
    const inflightThrough = this.#persistsAsked > 0 ? cursor : this.#inflightThrough;
    const { source, sentThrough } = this;
    const received = positionsAbove(this.#received, Math.max(through, inflightThrough));
    const done = positionsAbove(this.#done, Math.max(through, inflightThrough));
    let entry: SessionProgress = { session: number, epoch, source, through, sentThrough, received, done };
    if (this.#persistsAsked > 0 || (this.#hasPersisted && this.#touchesInflight(inflightThrough)))
      entry = {
        ...entry,
        inflight: { through: inflightThrough, exchanges: this.#toSave(open, inflightThrough) },
      };
    if (this.#drops.length > 0) entry = { ...entry, drops: this.#drops };
    if (this.#setAside.length > 0) entry = { ...entry, setAside: [...this.#setAside] };
    this.#reported = {
      entry,
      received: this.#received.length,
      done: this.#done.length,
      persists: this.#persistsAsked,
    };
    return entry;
  }

  /**
   * Called when the cluster has committed the acknowledgements that `report` last returned. Removes them from
   * the pending lists, and advances the committed positions.
   */
  commit(): void {
    if (this.#reported === null) return;
    const { entry, received, done, persists } = this.#reported;
    this.#reported = null;
    this.#received = dropFirst(this.#received, received);
    this.#done = dropFirst(this.#done, done);
    this.#persistsAsked -= persists;
    if (entry.drops !== undefined) this.#drops = this.#drops.filter((drop) => !entry.drops?.includes(drop));
    this.#setAside = dropFirst(this.#setAside, entry.setAside?.length ?? 0);
    this.#through = Math.max(this.#through, entry.through);
    if (entry.inflight !== undefined) {
      this.#inflightThrough = entry.inflight.through;
      this.#hasPersisted = entry.inflight.exchanges.length > 0;
    }
    if (this.#ordered === null || this.#doneInState.length + entry.done.length === 0) return;
    this.#doneInState = positionsAbove([...this.#doneInState, ...entry.done], this.committed);
  }

  /**
   * Whether this object has finished tracking acknowledgements: it expects no more messages, and every
   * acknowledgement so far is committed. Before discarding the object, the caller must also check that none
   * of its messages is still in flight.
   */
  get isOver(): boolean {
    return !this.#hasUnreported && this.#through >= (this.#ordered?.end ?? 0);
  }

  /**
   * Selects the unacknowledged messages to save in the replicated session, for retransmission after a
   * reconnect. The saved list normally covers all sequence numbers up to `inflightThrough`. A shared
   * subscription (`#ordered === null`) saves only QoS 2 messages, because its QoS 1 messages are reassigned
   * when the client disconnects. The list is in the order of the PUBRECs, in which the next connection must
   * send the PUBRELs (MQTT-4.6.0-4).
   */
  #toSave(open: readonly OpenExchange[], inflightThrough: number): OpenExchange[] {
    const ranks = new Map(Array.from(this.#pubrecOrder ?? [], (position, rank) => [position, rank]));
    const rankOf = ({ position }: OpenExchange): number => ranks.get(position) ?? ranks.size;
    return open
      .filter(({ position, qos }) => (this.#ordered === null ? qos === 2 : position <= inflightThrough))
      .sort((a, b) => rankOf(a) - rankOf(b) || a.position - b.position);
  }

  #notePubrec(position: number): void {
    this.#pubrecOrder ??= new Set();
    this.#pubrecOrder.add(position);
  }

  #touchesInflight(inflightThrough: number): boolean {
    return this.#ordered === null || [...this.#received, ...this.#done].some((it) => it <= inflightThrough);
  }

  #hasManyDoneAbove(through: number): boolean {
    const done = this.#doneInState.length + positionsAbove(this.#done, through).length;
    return done > DONE_ABOVE_RATIO * limits.unsettledMax;
  }

  get #hasUnreported(): boolean {
    return (
      this.#received.length +
        this.#done.length +
        this.#drops.length +
        this.#setAside.length +
        this.#persistsAsked >
      0
    );
  }
}

/** Returns `run` extended by the next dropped message, or `drop` itself if it begins a new run. */
function continued(run: Drop | null, drop: Drop): Drop {
  if (run?.reason !== drop.reason || run.isCertain !== drop.isCertain || run.through > drop.after)
    return drop;
  return { ...drop, after: run.after, messages: run.messages + 1 };
}

function beforeExchange(through: number, { position }: OpenExchange): number {
  return Math.min(through, position - 1);
}

function positionsAbove(positions: readonly number[], floor: number): readonly number[] {
  let above: readonly number[] = EMPTY;
  for (let at = 0; at < positions.length; at += 1) {
    const position = positions[at] ?? 0;
    if (position > floor) above = append(above, position);
  }
  return above;
}
