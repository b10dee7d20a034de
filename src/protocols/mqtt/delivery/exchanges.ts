/**
 * Manages the outgoing QoS 1 and 2 exchanges with one client (MQTT 5.0, 4.3). It allocates their packet
 * identifiers and tracks which acknowledgement each one awaits.
 */

import { limits } from "../../../base/limits/limits.js";
import { INFLIGHT_TABLE_SINCE } from "../../../state-machine/cluster-version.js";
import type { OpenExchange } from "../../../state-machine/command.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import { PacketRefused } from "../packets/refusal.js";
import type { DeliveryOptions, Pump } from "./context.js";
import { type ExchangeTable, LIVE, Stage } from "./exchange-table.js";
import type { Outbox } from "./outbox.js";
import { packetIdOf } from "./packet-id.js";
import { Reporter, type SourceProgress } from "./progress.js";

/** Reason codes from this value up are failures (MQTT 5.0, 2.4). */
const FAILURE_MIN = 0x80;

export class Exchanges {
  readonly reporter: Reporter;
  /**
   * Whether messages from the client's previous connection are still to be retransmitted. Until they are, a
   * packet identifier that looks free on this node may still be in use at the client.
   */
  isResuming = false;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #table: ExchangeTable;
  /**
   * Where the last search for a free packet identifier stopped. A message's identifier is normally computed
   * from its sequence number, and a search is needed only if that one is in use. Computed identifiers count
   * upwards, so the search runs downwards to avoid repeatedly taking the one needed next.
   */
  #spareId = 1;

  constructor(options: DeliveryOptions, outbox: Outbox, delivery: Pump) {
    this.#options = options;
    this.#outbox = outbox;
    this.#table = outbox.table;
    this.reporter = new Reporter(options, outbox, delivery);
  }

  /**
   * Handles PUBACK (MQTT-4.3.2-3). Like `pubrec` and `pubcomp`, it throws `PacketRefused` if the exchange
   * awaits a different packet (MQTT 5.0, 4.13).
   */
  puback(packetId: number): void {
    if (this.#end(packetId, Stage.AwaitsPuback)) this.#outbox.acknowledged(packetId);
  }

  /**
   * Handles PUBREC (MQTT-4.3.3-4). A failure code ends the exchange. For an unknown packet identifier, PUBREL
   * is sent with reason code 0x92 (MQTT 5.0, 3.6.2.1).
   */
  pubrec(packetId: number, reason: number): void {
    const slot = this.#table.find(packetId);
    const stage = slot < 0 ? Stage.Done : this.#table.stageAt(slot);
    if (stage === Stage.AwaitsPubrec) {
      if (reason >= FAILURE_MIN) this.reporter.done(slot, packetId);
      else this.reporter.received(slot, packetId);
      this.#outbox.acknowledged(packetId);
    } else if (stage === Stage.AwaitsPubcomp) this.#outbox.release(packetId);
    else if (stage === Stage.AwaitsPuback) throw outOfTurn(packetId);
    // Respond to a PUBREC for an unknown packet identifier with PUBREL, unless retransmissions are pending
    // after a reconnect. The PUBREC may then belong to a message that is about to be resent. After a PUBREL,
    // the client would take the resent copy for a new message.
    else if (stage === Stage.Done && reason < FAILURE_MIN && !this.isResuming)
      this.#outbox.releaseUnknown(packetId);
  }

  pubcomp(packetId: number): void {
    this.#end(packetId, Stage.AwaitsPubcomp);
  }

  /**
   * Restores a persistent session's open exchanges from the replicated state. Their PUBREL packets are sent
   * before anything else (MQTT-4.6.0-4).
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
   * Whether the replicated state can list this session's unacknowledged messages with their packet
   * identifiers. Older releases lack that feature. It is therefore off until the whole cluster is upgraded,
   * and until anything that an older release sent has been retransmitted.
   */
  get hasInflightTable(): boolean {
    return this.reporter.hasInflightTable;
  }

  /**
   * Starts storing this session's in-flight QoS 1 and 2 messages in the replicated state, beginning with
   * those in flight now. Does nothing if the cluster version is too old for that.
   */
  startInflightTable(): void {
    if (
      this.reporter.hasInflightTable ||
      this.#options.context.broker.state.clusterVersion < INFLIGHT_TABLE_SINCE
    )
      return;
    this.reporter.hasInflightTable = true;
    for (const source of [LIVE, ...this.#table.openBySource().keys()])
      this.persist(this.reporter.progressOf(source));
  }

  /**
   * Asks the cluster to save the packet identifiers of the client's unacknowledged messages, so that another
   * node could retransmit them. `progress` selects which messages, for example those of one shared
   * subscription. Further messages wait for that commit.
   *
   * Returns false if saving is not possible yet, for example because the cluster version is too old.
   */
  persist(progress: SourceProgress): boolean {
    if (this.reporter.hasInflightTable) {
      progress.persist();
      this.reporter.holdUntilCommit();
    } else this.reporter.later();
    return this.reporter.hasInflightTable;
  }

  /**
   * Returns whether there is room to track one more QoS 1 or 2 message for this client. There is none if
   * either of these counts has reached `limits.unsettledMax`:
   *
   * - The packet identifiers in use.
   * - The acknowledgements that `progress` must remember one by one, for example because they came out of
   *   order. This count is ignored if the message is a retransmission (`again`).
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
   * Returns an unused packet identifier, preferably the one derived from `position`. The caller must check
   * `hasIdentifiers` first.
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
  }

  /**
   * Records that the QoS 1 or 2 message at `position` will not be sent, for example because it expired.
   *
   * A persistent session sends no further message until the skip is committed. Otherwise, the client could
   * reconnect to a node that does not know of the skip. That node could send the skipped message with a
   * packet identifier that a later message is already using.
   *
   * Set `mayBeHeld` if an earlier connection may have sent the message at QoS 2. PUBREL is then sent, so that
   * the client frees the identifier.
   */
  skip(progress: SourceProgress, position: number, mayBeHeld: boolean): void {
    if (mayBeHeld && !this.isTaken(position)) {
      const exchange = this.#canonical(progress.source, position, false);
      this.open(exchange);
      this.reporter.abandon(exchange);
      progress.sentAgain();
      return;
    }
    progress.done(position);
    if (this.#options.session.isPersistent) this.reporter.holdUntilCommit();
    else this.reporter.later();
  }

  /**
   * Handles the final acknowledgement of a message: PUBACK or PUBCOMP. Throws if the message is in flight but
   * not at the stage `expected`. Returns false if no sent message with `packetId` awaits an acknowledgement.
   */
  #end(packetId: number, expected: Stage): boolean {
    const slot = this.#table.find(packetId);
    const stage = slot < 0 ? Stage.Done : this.#table.stageAt(slot);
    if (stage === Stage.Done || stage === Stage.Unsent) return false;
    if (stage !== expected) throw outOfTurn(packetId);
    this.reporter.done(slot, packetId);
    return true;
  }

  /**
   * Schedules a commit of the client's acknowledgements if there is no room for another in-flight message
   * (`hasCapacity` is false). Acknowledged messages take up room until that commit. Returns `hasCapacity`
   * unchanged.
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
