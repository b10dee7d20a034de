/**
 * Manages the QoS 1 and 2 messages that are in flight to one client (MQTT 5.0, 4.3). It allocates their
 * packet identifiers and tracks which acknowledgement each one awaits.
 */

import { limits } from "../../../base/limits/limits.ts";
import type { OpenExchange } from "../../../state-machine/command.ts";
import type { Session } from "../../../state-machine/sessions/session-view.ts";
import { PacketRefused } from "../packets/refusal.ts";
import type { DeliveryOptions, Pump } from "./context.ts";
import { type ExchangeTable, LIVE, Stage } from "./exchange-table.ts";
import { LeadingMessages } from "./leading-messages.ts";
import type { Outbox } from "./outbox.ts";
import { packetIdOf } from "./packet-id.ts";
import type { SourceProgress } from "./progress.ts";
import { Reporter } from "./reporter.ts";

/** Reason codes from this value up are failures (MQTT 5.0, 2.4). */
const FAILURE_MIN = 0x80;

export class Exchanges {
  readonly reporter: Reporter;
  /**
   * Whether messages from the client's previous connection are still to be retransmitted. Until they are, a
   * packet identifier that looks free on this node may still be in use at the client.
   */
  isResuming = false;
  /** It is created with the first message of a shared subscription. */
  leading: LeadingMessages | null = null;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #table: ExchangeTable;
  /**
   * The last fallback packet identifier that was handed out. A message gets a fallback if its usual
   * identifier, computed from its sequence number, is still in use. Fallbacks count downwards while the usual
   * identifiers count upwards, so that the two rarely collide.
   */
  #spareId = 1;

  constructor(options: DeliveryOptions, outbox: Outbox, delivery: Pump) {
    this.#options = options;
    this.#outbox = outbox;
    this.#table = outbox.table;
    this.reporter = new Reporter(options, outbox, delivery);
  }

  /**
   * Handles the client's PUBACK (MQTT-4.3.2-3). Throws `PacketRefused` if the message with this identifier
   * awaits a different acknowledgement, such as PUBREC (MQTT 5.0, 4.13). `pubrec` and `pubcomp` make the same
   * check.
   */
  puback(packetId: number, reason = 0): void {
    if (this.#end(packetId, Stage.AwaitsPuback, reason)) this.#outbox.acknowledged(packetId);
  }

  /**
   * Handles the client's PUBREC (MQTT-4.3.3-4). If `reason` is a failure code, the message's delivery ends
   * without PUBREL. For an unknown packet identifier, PUBREL is sent with reason code 0x92 (MQTT 5.0,
   * 3.6.2.1).
   */
  pubrec(packetId: number, reason: number): void {
    const slot = this.#table.find(packetId);
    const stage = slot < 0 ? Stage.Done : this.#table.stageAt(slot);
    if (stage === Stage.AwaitsPubrec) {
      this.#noteAcknowledged(slot);
      if (reason >= FAILURE_MIN) this.#end(packetId, stage, reason);
      else this.reporter.received(slot, packetId);
      this.#outbox.acknowledged(packetId);
    } else if (stage === Stage.AwaitsPubcomp) this.#outbox.release(packetId);
    else if (stage === Stage.AwaitsPuback) throw outOfTurn(packetId);
    // Answer a PUBREC for an unknown packet identifier with PUBREL. Do not answer while a resumed session
    // still has messages to retransmit, since the PUBREC may be for one of them. PUBREL would make the client
    // forget that message, and then accept the retransmission as a new one.
    else if (stage === Stage.Done && reason < FAILURE_MIN && !this.isResuming)
      this.#outbox.releaseUnknown(packetId);
  }

  pubcomp(packetId: number): void {
    this.#end(packetId, Stage.AwaitsPubcomp);
  }

  /**
   * Restores a reconnected session's in-flight QoS 1 and 2 messages from the replicated state. For those that
   * the client has answered with PUBREC, PUBREL is sent before anything else (MQTT-4.6.0-4).
   */
  resume({ inflight, live, passes, shared }: Session): void {
    this.isResuming = true;
    this.reporter.hasInflightTable = inflight !== null;
    for (const exchange of inflight ?? []) {
      this.reporter.progressOf(exchange.source).inherit(exchange);
      this.open(exchange);
    }
    for (const position of live.received) this.open(this.#canonical(LIVE, position, true));
    for (const { source, received } of passes) {
      for (const position of received) this.open(this.#canonical(source, position, true));
    }
    for (const { source, position } of shared.filter(({ received }) => received)) {
      const isPersisted = inflight?.some((it) => it.source === source && it.position === position) === true;
      if (!isPersisted) this.open(this.#canonical(source, position, true));
    }
    this.#options.context.progress.join(this.reporter);
  }

  /**
   * Whether this session can save the packet identifiers of its unacknowledged messages in the replicated
   * state, for use after a reconnect.
   *
   * It is false for a session that was stored before cluster version 3, until the messages that it had left
   * unacknowledged have been resent.
   */
  get hasInflightTable(): boolean {
    return this.reporter.hasInflightTable;
  }

  /**
   * Starts storing this session's in-flight QoS 1 and 2 messages in the replicated state, beginning with
   * those in flight now.
   */
  startInflightTable(): void {
    if (this.reporter.hasInflightTable) return;
    this.reporter.hasInflightTable = true;
    for (const source of [LIVE, ...this.#table.openBySource().keys()])
      this.persist(this.reporter.progressOf(source));
  }

  /**
   * Saves the packet identifiers of unacknowledged messages through Raft, so that any node can retransmit
   * those messages after a reconnect. It covers the messages that `progress` tracks, such as those of one
   * shared subscription. Sending to the client pauses until the commit.
   *
   * Returns false if this session cannot save them yet (see `hasInflightTable`).
   */
  persist(progress: SourceProgress): boolean {
    if (this.reporter.hasInflightTable) {
      progress.persist();
      this.reporter.holdUntilCommit();
    } else this.reporter.later();
    return this.reporter.hasInflightTable;
  }

  /**
   * Returns whether this node can keep track of one more QoS 1 or 2 message to the client. Two counts must be
   * below `limits.unsettledMax`:
   * - The packet identifiers in use.
   * - The acknowledgements that `progress` must remember individually, because they came out of order. A
   *   retransmission (`again`) is exempt from this check.
   */
  canTrack(progress: SourceProgress | null, again: boolean): boolean {
    return this.#orReport(this.#table.size < limits.unsettledMax && (again || progress?.isFull !== true));
  }

  hasIdentifiers(count: number): boolean {
    return this.#orReport(this.#table.size + count <= this.#options.context.packetIds);
  }

  /**
   * A message's default packet identifier is computed from its stream `position`. Returns whether that
   * identifier is already in use for this client (MQTT-2.2.1-4).
   */
  isTaken(position: number): boolean {
    return this.#table.find(packetIdOf(position, this.#options.context.packetIds)) >= 0;
  }

  /**
   * Chooses an unused packet identifier for a message. By default, it is computed from the message's stream
   * `position`. If that one is in use, another is taken. The caller must first check with `hasIdentifiers`
   * that any is free.
   */
  freeIdentifier(position: number): number {
    const { packetIds } = this.#options.context;
    if (!this.isTaken(position)) return packetIdOf(position, packetIds);
    do this.#spareId = this.#spareId === 1 ? packetIds : this.#spareId - 1;
    while (this.#table.find(this.#spareId) >= 0);
    return this.#spareId;
  }

  /**
   * Registers a QoS 1 or 2 message as in flight, which reserves its packet identifier. If the client has
   * already sent PUBREC for it, PUBREL is queued. Otherwise the caller must send the PUBLISH.
   */
  open(exchange: OpenExchange): void {
    const { packetId, received } = exchange;
    const isOpen = this.#table.open(exchange, received ? Stage.AwaitsPubcomp : Stage.Unsent);
    if (isOpen && received) this.#outbox.release(packetId);
    if (received || !this.reporter.isShared(exchange.source)) return;
    this.leading ??= new LeadingMessages();
    this.leading.sent(exchange.position);
  }

  /**
   * Records that the QoS 1 or 2 message at `position` will not be sent, for example because it expired.
   *
   * Sending to a persistent session pauses until this is committed. Otherwise, another node could still send
   * the message after a reconnect, when its packet identifier may already have been reused.
   *
   * Set `mayBeHeld` if the client may have received the message at QoS 2 before it reconnected. It is then
   * sent the PUBREL that it may be waiting for.
   */
  skip(progress: SourceProgress, position: number, mayBeHeld: boolean): void {
    if (mayBeHeld && !this.isTaken(position)) {
      const exchange = this.#canonical(progress.source, position, false);
      this.open(exchange);
      this.reporter.giveUp(exchange);
      progress.sentAgain();
      return;
    }
    progress.done(position);
    if (this.#options.session.isPersistent) this.reporter.holdUntilCommit();
    else this.reporter.later();
  }

  /**
   * Handles the final acknowledgement of a message: PUBACK, PUBCOMP or a PUBREC with a failure code. Throws
   * if the message is in flight but not at the stage `expected`. Returns false if no sent message with
   * `packetId` awaits an acknowledgement.
   */
  #end(packetId: number, expected: Stage, reason = 0): boolean {
    const slot = this.#table.find(packetId);
    const stage = slot < 0 ? Stage.Done : this.#table.stageAt(slot);
    if (stage === Stage.Done || stage === Stage.Unsent) return false;
    if (stage !== expected) throw outOfTurn(packetId);
    if (stage === Stage.AwaitsPuback) this.#noteAcknowledged(slot);
    if (reason >= FAILURE_MIN) this.reporter.rejected(this.#table.exchangeAt(slot), reason);
    this.reporter.done(slot, packetId);
    return true;
  }

  #noteAcknowledged(slot: number): void {
    if (this.leading !== null && this.reporter.isShared(this.#table.sourceAt(slot)))
      this.leading.acknowledged(this.#table.positionAt(slot));
  }

  /**
   * Returns `hasCapacity`, which says whether the client may be sent another QoS 1 or 2 message. If it is
   * false, this also schedules a Raft commit of the client's acknowledgements. That makes room, because an
   * acknowledged message keeps its packet identifier until the commit.
   */
  #orReport(hasCapacity: boolean): boolean {
    if (!hasCapacity) this.reporter.later();
    return hasCapacity;
  }

  /**
   * Builds the record of an in-flight QoS 2 delivery. Its packet identifier is computed from the message's
   * stream position, so every node arrives at the same one.
   */
  #canonical(source: number, position: number, received: boolean): OpenExchange {
    const packetId = packetIdOf(position, this.#options.context.packetIds);
    return { source, position, packetId, qos: 2, subscriptionId: null, received };
  }
}

function outOfTurn(packetId: number): PacketRefused {
  return new PacketRefused(
    "protocol_violation",
    `packet id ${packetId} is acknowledged in another way than it should be now`,
  );
}
