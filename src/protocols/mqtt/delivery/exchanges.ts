/**
 * The QoS 1 and 2 exchanges with one client (MQTT 5.0, 4.3): their packet identifiers, and which acknowledgement each waits for.
 */

import { limits } from "../../../base/limits/limits.js";
import { INFLIGHT_TABLE_SINCE } from "../../../state-machine/behaviour.js";
import type { OpenExchange } from "../../../state-machine/command.js";
import type { Session } from "../../../state-machine/sessions/session-view.js";
import { PacketRefused } from "../packets/refusal.js";
import type { DeliveryOptions, Pump } from "./context.js";
import { type ExchangeTable, LIVE, Stage } from "./exchange-table.js";
import type { Outbox } from "./outbox.js";
import { packetIdOf } from "./packet-id.js";
import { type Progress, Reporter } from "./progress.js";

/** Reason codes from this value up are failures (MQTT 5.0, 2.4). */
const FAILURE_MIN = 0x80;

export class Exchanges {
  readonly reporter: Reporter;
  /** The client may hold identifiers of an earlier connection that the table does not have yet. */
  isResuming = false;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #table: ExchangeTable;
  /** Where the search for a free identifier goes on: downwards, since the derived ones of the next messages lie above. */
  #spareId = 1;

  constructor(options: DeliveryOptions, outbox: Outbox, delivery: Pump) {
    this.#options = options;
    this.#outbox = outbox;
    this.#table = outbox.table;
    this.reporter = new Reporter(options, outbox, delivery);
  }

  /** PUBACK (MQTT-4.3.2-3). Like the two below it throws `PacketRefused` when the exchange waits for another packet (MQTT 5.0, 4.13). */
  puback(packetId: number): void {
    if (this.#end(packetId, Stage.AwaitsPuback)) this.#outbox.acknowledged(packetId);
  }

  /** PUBREC (MQTT-4.3.3-4); a failure code ends the exchange. An unknown identifier gets PUBREL 0x92 (MQTT 5.0, 3.6.2.1). */
  pubrec(packetId: number, reason: number): void {
    const slot = this.#table.find(packetId);
    const stage = slot < 0 ? Stage.Done : this.#table.stageAt(slot);
    if (stage === Stage.AwaitsPubrec) {
      if (reason >= FAILURE_MIN) this.reporter.done(slot, packetId);
      else this.reporter.received(slot, packetId);
      this.#outbox.acknowledged(packetId);
    } else if (stage === Stage.AwaitsPubcomp) this.#outbox.release(packetId);
    else if (stage === Stage.AwaitsPuback) throw outOfTurn(packetId);
    // No PUBREL while resuming: the client would take the message that is about to be resent for a new one.
    else if (stage === Stage.Done && reason < FAILURE_MIN && !this.isResuming)
      this.#outbox.releaseUnknown(packetId);
  }

  pubcomp(packetId: number): void {
    this.#end(packetId, Stage.AwaitsPubcomp);
  }

  /** Takes over the exchanges that the state knows of a kept session. Their PUBRELs go first of all (MQTT-4.6.0-4). */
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

  /** False while a node of an older release may resume the session, or did serve it last: such a node knows only canonical deliveries. */
  get hasInflightTable(): boolean {
    return this.reporter.hasInflightTable;
  }

  /** Persists all open exchanges, once the group's behaviour has in-flight tables. */
  startInflightTable(): void {
    if (this.reporter.hasInflightTable || this.#options.context.broker.state.behaviour < INFLIGHT_TABLE_SINCE)
      return;
    this.reporter.hasInflightTable = true;
    for (const source of [LIVE, ...this.#table.openBySource().keys()])
      this.persist(this.reporter.progressOf(source));
  }

  /** From now on packets wait until the source's open exchanges are committed. False when the session has no in-flight table. */
  persist(progress: Progress): boolean {
    if (this.reporter.hasInflightTable) {
      progress.persist();
      this.reporter.holdUntilCommit();
    } else this.reporter.later();
    return this.reporter.hasInflightTable;
  }

  /** Whether one more message can be tracked. A message that may have been sent (`again`) has its place in the state already. */
  hasPlace(progress: Progress | null, again: boolean): boolean {
    return this.#orReport(this.#table.size < limits.unsettledMax && (again || progress?.isFull !== true));
  }

  hasIdentifiers(count: number): boolean {
    return this.#orReport(this.#table.size + count <= this.#options.context.packetIds);
  }

  /** Whether the derived identifier of this position is in use (MQTT-2.2.1-4). */
  isTaken(position: number): boolean {
    return this.#table.find(packetIdOf(position, this.#options.context.packetIds)) >= 0;
  }

  /** Prefers the derived identifier. `hasIdentifiers` must hold. */
  freeIdentifier(position: number): number {
    const { packetIds } = this.#options.context;
    if (!this.isTaken(position)) return packetIdOf(position, packetIds);
    do this.#spareId = this.#spareId === 1 ? packetIds : this.#spareId - 1;
    while (this.#table.find(this.#spareId) >= 0);
    return this.#spareId;
  }

  /** Takes the identifier. PUBLISH is up to the caller; PUBREL follows for an exchange that is past PUBREC. */
  open(exchange: OpenExchange): void {
    const { packetId, received } = exchange;
    const isOpen = this.#table.open(exchange, received ? Stage.AwaitsPubcomp : Stage.Unsent);
    if (isOpen && received) this.#outbox.release(packetId);
  }

  /**
   * A message of QoS 1 or 2 is not sent. Another node might send it, under an identifier that a later message gets here, so later ones wait for
   * the commit. `mayBeHeld`: the client may have it at QoS 2 from an earlier connection.
   */
  passOver(progress: Progress, position: number, mayBeHeld: boolean): void {
    if (mayBeHeld && !this.isTaken(position)) {
      const exchange = this.#canonical(progress.source, position, false);
      this.open(exchange);
      this.reporter.abandon(exchange);
      progress.sentAgain();
      return;
    }
    progress.done(position);
    if (this.#options.session.isKept) this.reporter.holdUntilCommit();
    else this.reporter.later();
  }

  /** Completes an exchange that is at stage `expected`; false for an identifier that awaits no acknowledgement. */
  #end(packetId: number, expected: Stage): boolean {
    const slot = this.#table.find(packetId);
    const stage = slot < 0 ? Stage.Done : this.#table.stageAt(slot);
    if (stage === Stage.Done || stage === Stage.Unsent) return false;
    if (stage !== expected) throw outOfTurn(packetId);
    this.reporter.done(slot, packetId);
    return true;
  }

  /** A report may make room: the cursor may have passed positions that the state has, or inherited exchanges. */
  #orReport(hasRoom: boolean): boolean {
    if (!hasRoom) this.reporter.later();
    return hasRoom;
  }

  /** The exchange of a canonical delivery at QoS 2. */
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
