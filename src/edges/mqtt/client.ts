/**
 * A connected client: what exists between CONNACK and the end of its connection. What outlives that is in the replicated session; this
 * is one connection of it, told from the others by its epoch.
 */

import type { SubscriptionOptions } from "../../commands/command.js";
import { JangadaError } from "../../errors.js";
import { limits } from "../../limits.js";
import type { DisplacedReason } from "../../state-machine/effects.js";
import type { Session } from "../../state-machine/session-view.js";
import type { ClientView, ConnectedClient } from "../edge.js";
import { type ClientAccess, REVOKED } from "./client-access.js";
import type { Authentication } from "./connect/authentication.js";
import { goodbye } from "./connect/farewells.js";
import type { Connection } from "./connection.js";
import type { EdgeContext } from "./context.js";
import { Delivery } from "./delivery/delivery.js";
import { handlePacket } from "./handlers/handle-packet.js";
import { handlePublish } from "./handlers/handle-publish.js";
import { Hold } from "./hold.js";
import { KeepAlive } from "./keep-alive.js";
import { LocalSubscriptions, nameOf } from "./local-subscriptions.js";
import type { ConnectPacket } from "./packets/connect.js";
import { checkHeader, checkLength, publishBytesMax } from "./packets/fixed-header.js";
import { PacketType, type ProtocolLevel, packetType } from "./packets/protocol.js";
import { PublishWindow } from "./publish-window.js";
import type { RefusalCode } from "./refusal.js";
import { answerFailed } from "./refused-message.js";
import type { Refusal, Speaker } from "./speaker.js";
import { isSysFilter, type SysWatcher } from "./sys/sys-board.js";
import { TopicAliases } from "./topic-aliases.js";

/** What is remembered of CONNECT. Its will is the session's, its password was for once. */
export type KnownOfClient = Omit<ConnectPacket, "will" | "password">;

export interface ClientOptions {
  readonly connection: Connection;
  readonly connect: KnownOfClient;
  /** Its own or the assigned one. */
  readonly id: string;
  /** As granted. */
  readonly keepAliveSeconds: number;
  readonly session: Session;
  readonly access: ClientAccess;
}

/** A connection of a session. */
interface SessionPart {
  readonly number: number;
  readonly epoch: number;
  readonly isKept: boolean;
}

/** Why the group ended a connection, as it is counted and told. */
const DISPLACED: Readonly<Record<DisplacedReason, readonly [RefusalCode, string]>> = {
  taken_over: ["taken_over", "another connection has the same client id"],
  administrative: ["kicked", "disconnected by an operator"],
  node_down: ["node_down", "the group had not heard of this node"],
  revoked: REVOKED,
};

/** A client is not silent while the server does not listen. It is while it does not take its answers. */
const NOT_HEARD =
  Hold.Publishes |
  Hold.Saturated |
  Hold.Subscriptions |
  Hold.Authentication |
  Hold.Opening |
  Hold.Resting |
  Hold.Rate;

/** What a change of subscriptions may take without a rest after it, and how much longer than the change that rest is. */
const CHANGE_MS = 10;
const REST_FACTOR = 4;

export class Client implements Speaker, SysWatcher, ConnectedClient {
  readonly id: string;
  readonly context: EdgeContext;
  readonly connection: Connection;
  readonly connect: KnownOfClient;
  readonly level: ProtocolLevel;
  /** This connection of the session: what every command that speaks for it carries. */
  readonly session: SessionPart;
  readonly access: ClientAccess;
  readonly publishes: PublishWindow;
  readonly aliases = new TopicAliases(limits.topicAliasesMax);
  /** Those of a session that is not kept; they end with the connection. */
  readonly subscriptions = new LocalSubscriptions();
  readonly delivery: Delivery;
  /** Filters of SUBSCRIBEs that wait for commit. */
  filtersAsked = 0;
  /** The client is proving itself once more (MQTT 5.0, 4.12.1). */
  reauthentication: Authentication | null = null;
  readonly #keepAlive: KeepAlive;
  readonly #connectedAtMs: number;
  #receipts: Set<number> | null = null;
  /** SUBSCRIBEs and UNSUBSCRIBEs that wait for commit. */
  #unanswered = 0;
  #isPumpAsked = false;
  #isDisplaced = false;
  #isEnded = false;
  #withWill = true;
  /** From DISCONNECT. */
  #expirySeconds: number | null = null;

  constructor({ connection, connect, id, keepAliveSeconds, session, access }: ClientOptions) {
    const { context } = connection;
    this.id = id;
    this.access = access;
    this.context = context;
    this.connection = connection;
    this.connect = connect;
    this.level = connect.level;
    const { number, epoch, isKept } = session;
    this.session = { number, epoch, isKept };
    this.#connectedAtMs = context.clock.nowMs();
    this.publishes = new PublishWindow({
      level: connect.level,
      publishesMax: limits.publishesInFlightMax,
      bytesMax: limits.publishBytesInFlightMax,
      onSettled: () => connection.wake(),
      onFailed: (message, failed) => answerFailed(this, message, failed),
    });
    this.delivery = this.#createDelivery();
    this.#keepAlive = new KeepAlive({
      clock: context.clock,
      keepAliveSeconds,
      isHeld: () => connection.isHeldBy(NOT_HEARD),
      onSilent: () => connection.refuse("keep_alive_timeout", "no packet within 1.5 times the keep-alive"),
    });
  }

  get edge(): "mqtt" {
    return "mqtt";
  }

  get clientId(): string {
    return this.id;
  }

  /** Packet identifiers of QoS 2 that came in on this connection and are not released. */
  get receipts(): Set<number> {
    this.#receipts ??= new Set();
    return this.#receipts;
  }

  get hasRest(): boolean {
    return this.access.isPacing;
  }

  get isIdle(): boolean {
    return this.publishes.isEmpty && this.#unanswered === 0;
  }

  view(): ClientView {
    return {
      id: this.id,
      edge: this.edge,
      user: this.access.login.user,
      address: this.connection.address,
      connectedAtMs: this.#connectedAtMs,
      subscriptions: this.#filters(),
      lag: this.delivery.lag,
      behind: this.delivery.isBehind,
    };
  }

  header(first: number, remainingLength: number, lengthBytes: number): void {
    checkLength(this.level, remainingLength, lengthBytes);
    const { payloadBytesMax } = this.context;
    checkHeader(this.level, first, remainingLength, payloadBytesMax);
    const isTooLarge = remainingLength > publishBytesMax(this.level, payloadBytesMax);
    if (isTooLarge && packetType(first) === PacketType.Publish) {
      this.connection.skim(limits.refusedPublishBytesMax);
    }
  }

  frame(first: number, bytes: Buffer, start: number, end: number, skipped: number): void {
    const type = packetType(first);
    const pacer = this.access.pacerFor(this, type);
    if (pacer !== null) pacer.take(first, bytes.subarray(start, end), skipped);
    else if (type === PacketType.Publish) handlePublish(this, first, bytes, start, end, skipped);
    else {
      // An acknowledgement makes room: more is sent when the chunk is read.
      this.#isPumpAsked = true;
      handlePacket(this, type, bytes, start, end);
    }
  }

  /** What was heard takes effect once for all packets of a chunk. */
  afterRead(): void {
    this.#keepAlive.heard();
    this.#takeFilters();
    this.#pump();
  }

  /** Its subscriptions may match more topics now. */
  rightsChanged(): void {
    this.#takeFilters();
    this.#isPumpAsked = true;
    this.connection.wake();
    if (this.context.sysBoard.isWatching(this)) this.watchSys([]);
  }

  /** Tells the user's account how many subscriptions the client has or waits for. */
  countSubscriptions(): void {
    if (this.#isEnded) return;
    this.access.countSubscriptions(this.subscriptions.size + this.#replicated().length + this.filtersAsked);
  }

  progressed(): void {
    this.#keepAlive.heard();
  }

  /** Something was submitted: where too much waits for commit, on this connection or on the whole node, no more is read. */
  slowDown(): void {
    const { connection, context, publishes } = this;
    if (publishes.isFull) connection.hold(Hold.Publishes);
    if (!context.broker.saturated || connection.isHeldBy(Hold.Saturated)) return;
    connection.hold(Hold.Saturated);
    context.broker.onceDrained(() => this.release(Hold.Saturated));
  }

  flush(): void {
    const { acknowledgements, messages, bytes } = this.publishes.flush();
    if (acknowledgements !== null) this.connection.reply(acknowledgements);
    if (messages > 0) {
      this.context.metrics.messagesIn.inc(messages);
      this.context.metrics.bytesIn.inc(bytes);
    }
    if (this.#isEnded) return;
    this.#pump();
    if (this.connection.isHeldBy(Hold.Publishes) && this.publishes.hasRoom) this.release(Hold.Publishes);
    if (this.isIdle) this.connection.idle();
  }

  drained(): void {
    this.delivery.pump();
  }

  /** Answers with a packet that may be too long for the client: then it is left out (MQTT-3.1.2-24, 3.1.2-25). */
  answer(packet: Buffer): void {
    if (packet.length <= this.connect.packetBytesMax) this.connection.reply(packet);
  }

  /** A SUBSCRIBE or UNSUBSCRIBE waits for commit. */
  awaitAnswer(): void {
    this.#unanswered += 1;
    if (this.#unanswered >= limits.subscribesInFlightMax) this.connection.hold(Hold.Subscriptions);
  }

  /** It was committed, or refused. */
  answered(): void {
    this.#unanswered -= 1;
    this.countSubscriptions();
    this.#isPumpAsked = true;
    this.connection.wake();
    if (this.#unanswered <= limits.subscribesInFlightMax / 2) this.release(Hold.Subscriptions);
  }

  /** Its subscriptions to `$SYS` have changed, or are known again; of those in `wanted` it gets what there is now. */
  watchSys(wanted: readonly SubscriptionOptions[]): void {
    this.context.sysBoard.watch(this, this.standing().filter(isSysFilter), wanted);
  }

  announce(...args: Parameters<SysWatcher["announce"]>): void {
    this.delivery.announce(...args);
  }

  /** DISCONNECT: only without `withWill` the will is forgotten (MQTT-3.14.4-3). */
  leave(withWill: boolean, expirySeconds: number | null): void {
    this.#withWill = withWill;
    this.#expirySeconds = expirySeconds;
    this.connection.close();
  }

  /** The session is another connection's now, or nobody's. */
  displaced(reason: DisplacedReason): void {
    this.#isDisplaced = true;
    this.connection.refuse(...DISPLACED[reason]);
  }

  /** A command that the client was to be answered for came to nothing, and its protocol has no way to say so. */
  fail(code: RefusalCode, detail: string): void {
    if (code === "session_displaced") this.displaced("taken_over");
    else this.connection.refuse(code, detail);
  }

  farewell(refusal: Refusal): Buffer | null {
    return goodbye(this.connection, this.connect, refusal);
  }

  ended(): void {
    this.flush();
    this.#isEnded = true;
    this.#keepAlive.stop();
    this.access.end();
    const { sentThrough } = this.delivery.close();
    this.context.clients.remove(this);
    this.context.sysBoard.leave(this);
    if (this.#isDisplaced) return;
    const { number: session, epoch } = this.session;
    this.context.closer.close({
      kind: "close-session",
      session,
      epoch,
      withWill: this.#withWill,
      expirySeconds: this.#expirySeconds,
      sentThrough,
    });
  }

  /**
   * Takes as long as all subscriptions are many, however few are new. A client that asks for thousands one by one would keep the node from everybody
   * else: it is not read for some time after each.
   */
  #takeFilters(): void {
    const changes = this.subscriptions.takeChanges();
    if (changes === null) return;
    const { clock } = this.context;
    const startMs = clock.monotonicMs();
    this.delivery.setFilters(changes.all, changes.wanted);
    const tookMs = clock.monotonicMs() - startMs;
    if (tookMs < CHANGE_MS) return;
    this.connection.hold(Hold.Resting);
    clock.after(REST_FACTOR * tookMs, () => this.release(Hold.Resting));
  }

  #pump(): void {
    if (!this.#isPumpAsked) return;
    this.#isPumpAsked = false;
    this.delivery.pump();
  }

  release(hold: Hold): void {
    this.#keepAlive.heard();
    this.connection.release(hold);
  }

  /** The session has a message of QoS 2 under this identifier that is not released (4.3.3). */
  hasReceived(packetId: number): boolean {
    const { number, isKept } = this.session;
    return isKept && this.context.broker.session(number)?.incoming.has(packetId) === true;
  }

  /** As they were written in SUBSCRIBE. */
  #filters(): readonly string[] {
    return this.standing().map(nameOf).sort();
  }

  /** Its subscriptions, wherever they are. */
  standing(): readonly SubscriptionOptions[] {
    return [...this.subscriptions.all(), ...this.#replicated()];
  }

  #replicated(): readonly SubscriptionOptions[] {
    const all = this.context.broker.session(this.session.number)?.subscriptions ?? [];
    return all.filter(({ until }) => until === Number.POSITIVE_INFINITY);
  }

  #createDelivery(): Delivery {
    const { context, connection, connect, id: clientId, session, level } = this;
    const { receiveMax, packetBytesMax, topicAliasMax } = connect;
    return new Delivery({
      context: context.delivery,
      outlet: connection,
      access: this.access,
      level,
      session,
      clientId,
      receiveMax,
      packetBytesMax,
      topicAliasMax,
      onFailed: (error) => {
        context.logger.error({ clientId, err: error }, "a subscription failed");
        connection.refuse(error instanceof JangadaError ? error.code : "internal", "its subscription failed");
      },
    });
  }
}
