/**
 * Saves one subscriber's acknowledgements in the replicated state, so that another node can resume its
 * session. For a persistent session, two steps wait for the Raft commit:
 *
 * - Sending PUBREL waits until the PUBREC is committed.
 * - Reusing a packet identifier waits until the PUBACK or PUBCOMP is committed.
 */
import { append, dropFirst, EMPTY } from "../../../../common/lists.ts";
import type { OpenExchange, SessionProgress } from "../../../state-machine/command.ts";
import { type Drop, type DropReason, dropAt } from "../../../state-machine/drops.ts";
import { currentSession, type DeliveryOptions, type Pump } from "./context.ts";
import { LIVE, Stage } from "./exchange-table.ts";
import type { Outbox } from "./outbox.ts";
import { SourceProgress } from "./progress.ts";
import type { ProgressReporter } from "./progress-gatherer.ts";
import { SharedSubscriptionWindows } from "./shared-subscription-windows.ts";

type OpenBySource = ReadonlyMap<number, readonly OpenExchange[]>;

/** The reasons for a drop that make a dead letter in a shared subscription, with the text that the letter gets. */
const REFUSALS: Partial<Record<DropReason, string>> = {
  packet_too_large: "the message is larger than its worker's Maximum Packet Size",
  not_authorized: "its worker lost the permission to read it, and it could not go to another worker",
};

export class Reporter implements ProgressReporter {
  /**
   * Whether this session may save its in-flight messages and their packet identifiers to the replicated
   * state. A session from before cluster version 3 has none at first.
   */
  hasInflightTable = false;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #delivery: Pump;
  /** Tracks the acknowledgements for a persistent session's non-shared subscriptions. */
  #live: SourceProgress | null = null;
  /**
   * The objects that track the client's other acknowledgements, by id. There is one for each shared
   * subscription, and one for each SUBSCRIBE's retained messages. It is `null` while there are none.
   */
  #others: Map<number, SourceProgress> | null = null;
  #sharedWindows: SharedSubscriptionWindows | null = null;
  /**
   * The packet identifiers whose acknowledgement is not committed yet, in order of acknowledgement. The first
   * `#reportedIds` of them have already been submitted to the cluster.
   */
  #uncommitted: readonly number[] = EMPTY;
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
   * Handles the PUBREC for the in-flight message in `slot`, and responds with PUBREL. For a persistent
   * session, PUBREL waits until the cluster has committed the PUBREC.
   */
  received(slot: number, packetId: number): void {
    const { table } = this.#outbox;
    if (!this.#options.session.isPersistent) {
      this.#release(slot, packetId);
      return;
    }
    table.advance(slot, Stage.Received);
    this.#uncommitted = append(this.#uncommitted, packetId);
    this.progressOf(table.sourceAt(slot)).received(table.positionAt(slot));
    this.soon();
  }

  /**
   * Records that the delivery of a QoS 1 or 2 message to the client is complete. `slot` is the message's
   * index in the client's table of in-flight messages.
   */
  done(slot: number, packetId: number): void {
    const { table } = this.#outbox;
    const { session } = this.#options;
    const source = table.sourceAt(slot);
    // Commit the acknowledgement only for a persistent session or a shared subscription. The cluster does not
    // track other deliveries.
    if (session.isPersistent || source !== LIVE) {
      if (this.progressOf(source).done(table.positionAt(slot))) this.soon();
      else if (source !== LIVE) this.later();
      else if (this.#uncommitted.length === 0) this.#options.context.progress.lazily(this);
    }
    if (session.isPersistent) {
      table.advance(slot, Stage.Done);
      this.#uncommitted = append(this.#uncommitted, packetId);
    } else table.remove(slot);
  }

  /**
   * Gives up on an in-flight message that can no longer be sent, for example because it expired. At QoS 2,
   * the client may have received it earlier, so PUBREL is sent to make it free the packet identifier.
   */
  abandon(exchange: OpenExchange, reason: DropReason): void {
    this.dropped(exchange, reason, false);
    this.giveUp(exchange);
  }

  /** Like `abandon`, for a message whose drop is recorded already. */
  giveUp({ packetId, qos }: OpenExchange): void {
    const slot = this.#outbox.table.find(packetId);
    if (qos === 2) this.received(slot, packetId);
    else this.done(slot, packetId);
  }

  /**
   * Records that a QoS 1 or 2 message is finished without the client having accepted it. Call it before
   * finishing the message. `isCertain` is false if the client may have received it nevertheless.
   */
  dropped(
    { source, position }: Pick<OpenExchange, "source" | "position">,
    reason: DropReason,
    isCertain: boolean,
  ): void {
    const refusal = REFUSALS[reason];
    if (refusal !== undefined && this.#setAside(source, position, refusal)) return;
    this.noteDrop(
      source,
      dropAt(position, reason, isCertain, Math.floor(this.#options.context.broker.nowMs())),
    );
  }

  /** Records that the client has responded to a message with the failure reason code `code`. */
  rejected(exchange: OpenExchange, code: number): void {
    const reason = `the worker refused the message with the reason code 0x${code.toString(16).toUpperCase()}`;
    if (!this.#setAside(exchange.source, exchange.position, reason)) this.dropped(exchange, "rejected", true);
  }

  noteDrop(source: number, drop: Drop): void {
    if (this.#options.session.isPersistent || source !== LIVE) this.progressOf(source).dropped(drop);
  }

  track(progress: SourceProgress): SourceProgress {
    if (progress.source === LIVE) this.#live = progress;
    else this.#others = (this.#others ?? new Map()).set(progress.source, progress);
    return progress;
  }

  /**
   * Returns the object that tracks the client's acknowledgements for one source of messages, such as a shared
   * subscription. For a shared subscription, the object is created on first use. Those for all other sources
   * must have been registered with `track`.
   */
  progressOf(source: number): SourceProgress {
    const tracked = source === LIVE ? this.#live : this.#others?.get(source);
    return tracked ?? this.track(new SourceProgress(source, null, this.sharedWindows));
  }

  isShared(source: number): boolean {
    return source !== LIVE && this.#others?.get(source)?.isShared === true;
  }

  /**
   * Submits this client's delivery progress to the cluster at the end of the event loop turn. Use it when the
   * client cannot continue until the commit.
   */
  soon(): void {
    this.#options.context.progress.soon(this);
  }

  /**
   * Submits this client's delivery progress to the cluster after a short delay, in one batch with that of
   * other clients.
   */
  later(): void {
    this.#options.context.progress.later(this);
  }

  /**
   * Submits this client's delivery progress to the cluster, and makes new outgoing packets wait until it is
   * committed.
   */
  holdUntilCommit(): void {
    this.#outbox.holdFor(this.#reports + 1);
    this.soon();
  }

  /**
   * Submits the client's uncommitted acknowledgements to the cluster immediately, because its connection is
   * closing.
   */
  close(): void {
    this.#sharedWindows?.close();
    this.#options.context.progress.leave(this);
  }

  takeProgress(): readonly SessionProgress[] {
    if (this.#live === null && this.#others === null && this.#sharedWindows === null) return EMPTY;
    this.#live?.abandonOrphans(this);
    if (this.#others !== null) for (const progress of this.#others.values()) progress.abandonOrphans(this);
    const open = this.#outbox.table.openBySource();
    const live = this.#live && this.#report(this.#live, open);
    let entries: readonly SessionProgress[] = live === null ? EMPTY : [live];
    if (this.#others !== null) entries = entries.concat(this.#reportOthers(this.#others, open));
    if (this.#sharedWindows !== null) entries = entries.concat(this.#sharedWindows.report(open));
    this.#reportedIds = this.#uncommitted.length;
    this.#reports += 1;
    return entries;
  }

  progressApplied(): void {
    // Stop if the session has ended or another connection has taken it over. The state machine has then
    // ignored the acknowledgements that this connection submitted.
    if (currentSession(this.#options) === undefined) return;
    const { table } = this.#outbox;
    this.#live?.commit();
    if (this.#others !== null) for (const progress of this.#others.values()) progress.commit();
    for (let at = 0; at < this.#reportedIds; at += 1) {
      const packetId = this.#uncommitted[at] ?? 0;
      const slot = table.find(packetId);
      if (table.stageAt(slot) === Stage.Done) table.remove(slot);
      else this.#release(slot, packetId);
    }
    this.#uncommitted = dropFirst(this.#uncommitted, this.#reportedIds);
    if (this.#uncommitted.length > 0) this.#options.context.progress.lazily(this);
    if (this.#sharedWindows?.commit() === true) this.soon();
    this.#outbox.committed(this.#reports);
    this.#delivery.pump();
  }

  /** Makes a message a dead letter. Returns false unless it is from a shared subscription. */
  #setAside(source: number, position: number, reason: string): boolean {
    if (source === LIVE) return false;
    const progress = this.progressOf(source);
    if (progress.isShared) progress.setAside({ position, reason });
    return progress.isShared;
  }

  #report(progress: SourceProgress, open: OpenBySource): SessionProgress | null {
    return progress.report(this.#options.session, open.get(progress.source) ?? EMPTY, this.hasInflightTable);
  }

  /** Returns the progress of shared subscriptions and retained messages, and drops the finished sources. */
  #reportOthers(others: Map<number, SourceProgress>, open: OpenBySource): SessionProgress[] {
    const entries: SessionProgress[] = [];
    for (const [source, progress] of others) {
      const entry = this.#report(progress, open);
      if (entry !== null) entries.push(entry);
      else if (progress.isOver && !open.has(source)) others.delete(source);
    }
    if (others.size === 0) this.#others = null;
    return entries;
  }

  #release(slot: number, packetId: number): void {
    this.#outbox.table.advance(slot, Stage.AwaitsPubcomp);
    this.#outbox.release(packetId);
  }
}
