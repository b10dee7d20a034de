/**
 * The QoS 1 and 2 exchanges with one client (MQTT 5.0, 4.3), from the choice of an identifier to the commit of the last acknowledgement. At a kept
 * session PUBREL follows a committed PUBREC, and an identifier is free when the end of its exchange is committed.
 */
import type { OpenExchange, SessionProgress } from "../../../commands/command.js";
import { limits } from "../../../limits.js";
import { LISTINGS_SINCE } from "../../../state-machine/behaviour.js";
import type { Session } from "../../../state-machine/session-view.js";
import { PacketRefused } from "../refusal.js";
import { type DeliveryOptions, type Pump, presentSession } from "./context.js";
import { type ExchangeTable, Stage } from "./exchange-table.js";
import type { Outbox } from "./outbox.js";
import { packetIdOf } from "./packet-id.js";
import { LIVE, Progress } from "./progress.js";
import type { ProgressReporter } from "./progress-gatherer.js";

/** From here on a reason code says that something was not accepted (MQTT 5.0, 2.4). */
const FAILURE_MIN = 0x80;

export class Exchanges implements ProgressReporter {
  /** The client may hold identifiers of an earlier connection that the table does not have yet. */
  isResuming = false;
  readonly #options: DeliveryOptions;
  readonly #outbox: Outbox;
  readonly #table: ExchangeTable;
  readonly #delivery: Pump;
  /** By source; made on first use. */
  #progress: Map<number, Progress> | null = null;
  #canList = false;
  /** Where the search for a free identifier goes on: downwards, since the usual ones of the next messages lie above. */
  #spareId = 1;
  /** Identifiers whose next step waits for a commit, in the order of their acknowledgements; the last report has the first `#reportedIds`. */
  readonly #uncommitted: number[] = [];
  #reportedIds = 0;
  #reports = 0;

  constructor(options: DeliveryOptions, outbox: Outbox, delivery: Pump) {
    this.#options = options;
    this.#outbox = outbox;
    this.#table = outbox.table;
    this.#delivery = delivery;
  }

  /** PUBACK (MQTT-4.3.2-3). Like the two below it throws `PacketRefused` when the exchange waits for another packet (MQTT 5.0, 4.13). */
  puback(packetId: number): void {
    if (this.#end(packetId, Stage.AwaitsPuback)) this.#outbox.acknowledged(packetId);
  }

  /** PUBREC (MQTT-4.3.3-4); a reason of failure ends the exchange. One that belongs to nothing gets PUBREL 0x92 (MQTT 5.0, 3.6.2.1). */
  pubrec(packetId: number, reason: number): void {
    const slot = this.#table.find(packetId);
    const stage = slot < 0 ? Stage.Done : this.#table.stageAt(slot);
    if (stage === Stage.AwaitsPubrec) {
      if (reason >= FAILURE_MIN) this.#done(slot, packetId);
      else this.#received(slot, packetId);
      this.#outbox.acknowledged(packetId);
    } else if (stage === Stage.AwaitsPubcomp) this.#outbox.release(packetId);
    else if (stage === Stage.AwaitsPuback) throw outOfTurn(packetId);
    // Released now, a message that is about to be sent again would be taken for a new one.
    else if (stage === Stage.Done && reason < FAILURE_MIN && !this.isResuming)
      this.#outbox.releaseUnknown(packetId);
  }

  pubcomp(packetId: number): void {
    this.#end(packetId, Stage.AwaitsPubcomp);
  }

  /** Takes over the exchanges that the state knows of a kept session. Their PUBRELs go first of all (MQTT-4.6.0-4). */
  resume({ listed, live, passes, shared }: Session): void {
    this.isResuming = true;
    this.#canList = listed !== null;
    for (const exchange of listed ?? []) {
      this.progressOf(exchange.source).inherit(exchange);
      this.open(exchange);
    }
    for (const position of live.received) this.open(this.#usual(LIVE, position, true));
    for (const { source, received } of passes) {
      for (const position of received) this.open(this.#usual(source, position, true));
    }
    for (const { source, position } of shared.filter(({ received }) => received)) {
      const isListed = listed?.some((it) => it.source === source && it.position === position) === true;
      if (!isListed) this.open(this.#usual(source, position, true));
    }
    this.#options.context.progress.join(this);
  }

  /** The last news are reported at once. */
  close(): void {
    this.#options.context.progress.leave(this);
  }

  track(progress: Progress): Progress {
    this.#progress ??= new Map();
    this.#progress.set(progress.source, progress);
    return progress;
  }

  /** The progress of a share is made when it is needed. */
  progressOf(source: number): Progress {
    return this.#progress?.get(source) ?? this.track(new Progress(source, null));
  }

  /** False while a node of an older release may resume the session, or did serve it last: such a node knows only usual deliveries. */
  get canList(): boolean {
    return this.#canList;
  }

  /** Lists all that is open, once the group allows it. */
  beginListing(): void {
    if (this.#canList || this.#options.context.broker.behaviour < LISTINGS_SINCE) return;
    this.#canList = true;
    for (const source of [LIVE, ...this.#table.openBySource().keys()]) this.list(this.progressOf(source));
  }

  /** From now on packets wait until the source's open exchanges are committed. False when the session cannot list. */
  list(progress: Progress): boolean {
    if (this.#canList) {
      progress.list();
      this.#holdUntilCommit();
    } else this.reportLater();
    return this.#canList;
  }

  /** Whether one more message can be kept track of. One that may have been sent has its place in the state already. */
  hasPlace(progress: Progress | null, again: boolean): boolean {
    return this.#orReport(this.#table.size < limits.unsettledMax && (again || progress?.isFull !== true));
  }

  hasIdentifiers(count: number): boolean {
    return this.#orReport(this.#table.size + count <= this.#options.context.packetIds);
  }

  /** Whether the usual identifier of this position is in use (MQTT-2.2.1-4). */
  isTaken(position: number): boolean {
    return this.#table.find(packetIdOf(position, this.#options.context.packetIds)) >= 0;
  }

  /** The usual one if it is free. `hasIdentifiers` must hold. */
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

  /** The PUBLISH of an open exchange cannot be sent. At QoS 2 the client may hold its identifier, and PUBREL frees it. */
  abandon({ packetId, qos }: OpenExchange): void {
    const slot = this.#table.find(packetId);
    if (qos === 2) this.#received(slot, packetId);
    else this.#done(slot, packetId);
  }

  /**
   * A message of QoS 1 or 2 is not sent. Another node might send it, under an identifier that a later message gets here, so later ones wait for
   * the commit. `mayBeHeld`: the client may have it at QoS 2 from an earlier connection.
   */
  passOver(progress: Progress, position: number, mayBeHeld: boolean): void {
    if (mayBeHeld && !this.isTaken(position)) {
      const exchange = this.#usual(progress.source, position, false);
      this.open(exchange);
      this.abandon(exchange);
      progress.sentAgain();
      return;
    }
    progress.done(position);
    if (this.#options.session.isKept) this.#holdUntilCommit();
    else this.reportLater();
  }

  reportLater(): void {
    this.#options.context.progress.later(this);
  }

  takeProgress(): readonly SessionProgress[] {
    if (this.#progress === null) return [];
    for (const progress of this.#progress.values())
      for (const orphan of progress.takeOrphans()) this.abandon(orphan);
    const open = this.#table.openBySource();
    const entries: SessionProgress[] = [];
    for (const [source, progress] of this.#progress) {
      const entry = progress.report(this.#options.session, open.get(source) ?? [], this.#canList);
      if (entry !== null) entries.push(entry);
      else if (progress.isOver && !open.has(source)) this.#progress.delete(source);
    }
    this.#reportedIds = this.#uncommitted.length;
    this.#reports += 1;
    return entries;
  }

  progressApplied(): void {
    // The state has passed over the report of a displaced connection.
    if (presentSession(this.#options) === undefined) return;
    for (const progress of this.#progress?.values() ?? []) progress.commit();
    for (const packetId of this.#uncommitted.splice(0, this.#reportedIds)) {
      const slot = this.#table.find(packetId);
      if (this.#table.stageAt(slot) === Stage.Done) this.#table.remove(slot);
      else this.#release(slot, packetId);
    }
    if (this.#uncommitted.length > 0) this.reportLater();
    this.#outbox.committed(this.#reports);
    this.#delivery.pump();
  }

  /** The last packet of an exchange that is at `expected`; false when it belongs to nothing. */
  #end(packetId: number, expected: Stage): boolean {
    const slot = this.#table.find(packetId);
    const stage = slot < 0 ? Stage.Done : this.#table.stageAt(slot);
    if (stage === Stage.Done || stage === Stage.Unsent) return false;
    if (stage !== expected) throw outOfTurn(packetId);
    this.#done(slot, packetId);
    return true;
  }

  #received(slot: number, packetId: number): void {
    const table = this.#table;
    if (!this.#options.session.isKept) {
      this.#release(slot, packetId);
      return;
    }
    table.advance(slot, Stage.Received);
    this.#uncommitted.push(packetId);
    this.progressOf(table.sourceAt(slot)).received(table.positionAt(slot));
    this.#options.context.progress.soon(this);
  }

  #release(slot: number, packetId: number): void {
    this.#table.advance(slot, Stage.AwaitsPubcomp);
    this.#outbox.release(packetId);
  }

  #done(slot: number, packetId: number): void {
    const table = this.#table;
    const { session, context } = this.#options;
    const source = table.sourceAt(slot);
    // Of a session that is not kept the state knows only the shares.
    if (session.isKept || source !== LIVE) {
      if (this.progressOf(source).done(table.positionAt(slot))) context.progress.soon(this);
      else if (this.#uncommitted.length === 0) this.reportLater();
    }
    if (session.isKept) {
      table.advance(slot, Stage.Done);
      this.#uncommitted.push(packetId);
    } else table.remove(slot);
  }

  /** A report may make room: the cursor may have passed positions that the state has, or inherited exchanges. */
  #orReport(hasRoom: boolean): boolean {
    if (!hasRoom) this.reportLater();
    return hasRoom;
  }

  #holdUntilCommit(): void {
    this.#outbox.holdFor(this.#reports + 1);
    this.#options.context.progress.soon(this);
  }

  /** The exchange of a usual delivery at QoS 2. */
  #usual(source: number, position: number, received: boolean): OpenExchange {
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
