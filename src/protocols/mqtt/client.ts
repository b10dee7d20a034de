/**
 * A connected MQTT client, from CONNACK until its connection closes. It dispatches incoming packets and owns
 * the components that handle them. State that outlives the connection is in the replicated session.
 */
import type { CertificateId } from "../../base/access/model.ts";
import type { MqttFacts } from "../../services/overview/clients/own-clients.ts";
import type { ConnectionBacklog } from "../../services/overview/statistics/lags.ts";
import type { Meter } from "../../services/overview/statistics/meters.ts";
import { hasRates } from "../../services/security/usage.ts";
import type { SubscriptionOptions } from "../../state-machine/command.ts";
import type { DisplacedReason } from "../../state-machine/effects.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";
import type { DisconnectReason } from "../connection-log.ts";
import type { ClientView, ConnectedClient } from "../protocol-server.ts";
import type { ClientAccess } from "./authentication.ts";
import { ClientDeliveryOptions } from "./client-delivery-options.ts";
import { type Connection, type PacketHandler, Pause } from "./connection.ts";
import type { ServerContext } from "./context.ts";
import type { ClientSession } from "./delivery/context.ts";
import { MqttDelivery } from "./delivery/delivery.ts";
import { announcedReasons, blamedMessages, departureOf, watchTakeover } from "./departure.ts";
import { Intake, type IntakeClient } from "./intake.ts";
import { KeepAlive, type KeepAliveClient } from "./keep-alive.ts";
import { type PacedClient, Pacer } from "./pacer.ts";
import { decodeAck } from "./packets/acknowledgement.ts";
import { type ConnectFields, protocolOf } from "./packets/connect.ts";
import { decodeDisconnect } from "./packets/disconnect.ts";
import { bodyBytesToBuffer, checkLength, firstByteOf31 } from "./packets/fixed-header.ts";
import { PacketType, PINGRESP, type ProtocolLevel, packetType } from "./packets/protocol.ts";
import { Reason } from "./packets/reason-codes.ts";
import { type MqttRefusal, type MqttRefusalCode, PacketRefused } from "./packets/refusal.ts";
import { MqttPublisher, type PublishingClient } from "./publisher.ts";
import { handleAuth } from "./reauthentication.ts";
import { refusalDisconnect, reportDiscarded } from "./refusal-notices.ts";
import { handleSubscribe } from "./subscribing.ts";
import { fullFilterOf, handleUnsubscribe, type SubscribingClient, Subscriptions } from "./subscriptions.ts";

/**
 * The server context plus the registry of connected clients. A client's components receive only the
 * `ServerContext`, so they cannot access other clients.
 */
export interface ClientContext extends ServerContext {
  readonly clients: ClientRegistry;
}

export interface ClientOptions {
  readonly context: ClientContext;
  readonly connection: Connection;
  readonly connect: ConnectFields;
  /** The client id from CONNECT, or the id that the server assigned. */
  readonly id: string;
  /** The keep-alive interval, after the server's maximum was applied. */
  readonly keepAliveSeconds: number;
  readonly session: Session;
  readonly access: ClientAccess;
}

/** The error code and message for each reason for which the cluster can disconnect a client. */
const DISPLACED: Readonly<Record<DisplacedReason, readonly [MqttRefusalCode, string]>> = {
  taken_over: ["taken_over", "another connection has the same client id"],
  administrative: ["kicked", "disconnected by an operator"],
  node_down: ["node_down", "the cluster lost contact with this node"],
  ack_timeout: ["ack_timeout", "no acknowledgement within the timeout of a shared subscription"],
  revoked: [
    "not_authorized",
    "the credentials are no longer valid, or a permission that this client uses was revoked: connect again",
  ],
};

/**
 * A bit mask of the server's own reasons to stop reading from a client. The keep-alive timeout is suspended
 * during these pauses. `Pause.Replies` is not included, because the client causes it by not reading its
 * responses.
 */
const SERVER_PAUSES =
  Pause.Publishes |
  Pause.Turn |
  Pause.Upload |
  Pause.Subscriptions |
  Pause.Opening |
  Pause.Cooldown |
  Pause.Rate |
  Pause.Capacity |
  Pause.Search;

export class Client
  implements
    PacketHandler,
    ConnectedClient,
    KeepAliveClient,
    PublishingClient,
    SubscribingClient,
    PacedClient,
    IntakeClient
{
  readonly id: string;
  readonly context: ClientContext;
  readonly connection: Connection;
  readonly connect: ConnectFields;
  /**
   * Identifies the client's MQTT session, and which of that session's successive connections this is. Raft
   * commands carry both, so that the state machine can ignore those from a connection that has been replaced.
   */
  readonly session: ClientSession;
  readonly access: ClientAccess;
  readonly subscriptions: Subscriptions = new Subscriptions(this);
  meter: Meter | null = null;
  #publisher: MqttPublisher | null = null;
  #intake: Intake | null = null;
  #delivery: MqttDelivery | null = null;
  readonly #keepAlive: KeepAlive | null;
  readonly #keepAliveSeconds: number;
  readonly #connectedAtMs: number;
  /** The publish rate limiter. It is created on the first publish, and only if the user has rate limits. */
  #pacer: Pacer | null = null;
  #resumesLater = false;
  #isPumpAsked = false;
  #isEnded = false;
  #withWill = true;
  /** The Session Expiry Interval from the client's DISCONNECT, or `null` if it sent none. */
  #expirySeconds: number | null = null;

  constructor({ context, connection, connect, id, keepAliveSeconds, session, access }: ClientOptions) {
    this.id = id;
    this.access = access;
    this.context = context;
    this.connection = connection;
    connection.account.user = access.identity.user;
    this.connect = connect;
    const { number, epoch, isPersistent } = session;
    this.session = { number, epoch, isPersistent };
    this.#connectedAtMs = context.clock.nowMs();
    this.#keepAliveSeconds = keepAliveSeconds;
    this.#keepAlive =
      keepAliveSeconds === 0 ? null : new KeepAlive(context.keepAliveTimer, keepAliveSeconds, this);
  }

  /**
   * The handler for the client's PUBLISH packets. It is created on first use, because many clients only
   * subscribe.
   */
  get publisher(): MqttPublisher {
    this.#publisher ??= new MqttPublisher(this);
    return this.#publisher;
  }

  /** The client's place among the node's writers. It is created when the node is first busy, or for a large packet. */
  get intake(): Intake {
    this.#intake ??= new Intake(this);
    return this.#intake;
  }

  get delivery(): MqttDelivery {
    if (this.#delivery === null) {
      this.#delivery = new MqttDelivery(new ClientDeliveryOptions(this));
      if (this.#isEnded) this.#delivery.close();
    }
    return this.#delivery;
  }

  /**
   * Resumes message delivery for the session. Called once, after CONNACK. If the session has no subscriptions
   * and no pending messages, this is deferred until the client subscribes.
   */
  resume(session: Session): void {
    const { subscriptions, shared, passes, live, inflight } = session;
    const open = passes.length + live.received.length + (inflight?.length ?? 0);
    if (subscriptions.length + shared.length + open > 0) this.delivery.resume(session);
    else this.#resumesLater = session.isPersistent;
  }

  /**
   * Sets up message delivery for a persistent session, if that was put off at CONNECT because the session was
   * empty. Call this before submitting a SUBSCRIBE to the cluster. The setup treats everything in the session
   * as left over from an earlier connection, so it must not see the new subscriptions.
   */
  beforeSubscribe(): void {
    const session = this.context.broker.state.sessions.byNumber(this.session.number);
    if (this.#resumesLater && session?.epoch === this.session.epoch) this.delivery.resume(session);
    this.#resumesLater = false;
  }

  get level(): ProtocolLevel {
    return this.connect.level;
  }

  get edge(): "mqtt" {
    return "mqtt";
  }

  get user(): string {
    return this.access.identity.user;
  }

  get address(): string {
    return this.connection.address;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  get isClosing(): boolean {
    return this.#pacer?.isClosing === true;
  }

  get countsDiscarded(): boolean {
    return this.#pacer?.hasOverflowed === true;
  }

  get isIdle(): boolean {
    return this.#publisher?.isIdle !== false && this.#pacer?.isEmpty !== false && this.subscriptions.isIdle;
  }

  get isWatchingSys(): boolean {
    return this.#delivery !== null && this.context.sysBoard.isWatching(this.#delivery);
  }

  view(): ClientView {
    return {
      id: this.id,
      edge: this.edge,
      protocol: protocolOf(this.connect),
      user: this.user,
      address: this.address,
      connectedAtMs: this.#connectedAtMs,
      subscriptions: this.subscriptions.all().map(fullFilterOf).sort(),
      behind: this.#delivery?.isBehind ?? false,
    };
  }

  certificate(): CertificateId | undefined {
    return this.access.identity.certificates?.[0];
  }

  mqttFacts(): MqttFacts {
    return {
      keepAliveSeconds: this.#keepAliveSeconds,
      encrypted: this.connection.channel.isEncrypted,
      subscriptions: this.subscriptions.all(),
    };
  }

  backlog(): ConnectionBacklog | null {
    return this.#delivery?.backlog() ?? null;
  }

  sent(messages: number, bytes: number): void {
    this.context.meters?.of(this).sent(messages, bytes);
  }

  received(messages: number, bytes: number): void {
    this.context.meters?.of(this).received(messages, bytes);
  }

  slowed(waitedMs: number): void {
    this.context.meters?.of(this).slowed(waitedMs);
  }

  header(first: number, remainingLength: number, lengthBytes: number): number {
    checkLength(this.level, remainingLength, lengthBytes);
    const checked = this.connect.isMqtt31 ? firstByteOf31(first) : first;
    return bodyBytesToBuffer(this.level, checked, remainingLength, this.context.payloadBytesMax);
  }

  /** A rate-limited client's publishes are always read, and wait for their turns in the pacer's queue. */
  admits(first: number, bodyBytes: number): boolean {
    if (packetType(first) !== PacketType.Publish || this.#isEnded) return true;
    if (hasRates(this.access.permissions.limits)) this.#pacer ??= new Pacer(this, this.#keepAliveSeconds);
    if (this.#pacer !== null || this.mayWrite(bodyBytes)) return true;
    this.connection.pause(Pause.Turn);
    return false;
  }

  /** Returns whether a publish of this size may be submitted now. Otherwise `takeTurn` is called later. */
  mayWrite(bytes: number): boolean {
    return !this.context.broker.writes.isBusy || this.intake.take(bytes);
  }

  takeTurn(): void {
    this.unpause(Pause.Turn);
    this.connection.flush();
  }

  gathered(packetBytes: number, receivedBytes: number, isComplete: boolean): void {
    this.intake.gathered(packetBytes, receivedBytes, isComplete);
  }

  get reservedBytes(): number {
    return this.#intake?.reservedBytes ?? 0;
  }

  frame(first: number, bytes: Buffer, start: number, end: number, skipped: number): void {
    this.#intake?.handled();
    const type = packetType(first);
    const isPublish = type === PacketType.Publish;
    if (this.#pacer?.isClosing) {
      if (isPublish) this.discarded();
    } else if (!isPublish) this.#dispatch(type, bytes, start, end);
    else if (this.#pacer === null) this.publisher.publish(first, bytes, start, end, skipped);
    else this.#pacer.take(first, bytes.subarray(start, end), skipped);
  }

  #dispatch(type: number, bytes: Buffer, start: number, end: number): void {
    // Try to send more messages after this chunk of input, because an acknowledgement frees space in the send
    // window.
    this.#isPumpAsked = true;
    switch (type) {
      case PacketType.Puback:
      case PacketType.Pubrec:
      case PacketType.Pubcomp: {
        const { exchanges } = this.delivery;
        const { packetId, reason } = decodeAck(this.level, type, bytes, start, end);
        if (type === PacketType.Puback) exchanges.puback(packetId, reason);
        else if (type === PacketType.Pubrec) exchanges.pubrec(packetId, reason);
        else exchanges.pubcomp(packetId);
        break;
      }
      case PacketType.Pubrel: {
        const { packetId } = decodeAck(this.level, type, bytes, start, end);
        if (!this.#pacer?.postponeRelease(packetId)) this.publisher.release(packetId);
        break;
      }
      case PacketType.Subscribe:
        this.subscriptions.handleOrQueue(handleSubscribe, bytes, start, end);
        break;
      case PacketType.Unsubscribe:
        this.subscriptions.handleOrQueue(handleUnsubscribe, bytes, start, end);
        break;
      case PacketType.Pingreq:
        // The server must respond to PINGREQ with PINGRESP (MQTT-3.12.4-1).
        this.connection.reply(PINGRESP);
        break;
      case PacketType.Disconnect:
        this.#disconnect(bytes, start, end);
        break;
      case PacketType.Auth:
        handleAuth(this, bytes, start, end);
        break;
      default:
        throw new PacketRefused("protocol_violation", "a second CONNECT (MQTT-3.1.0-2)");
    }
  }

  /**
   * Handles DISCONNECT (MQTT 5.0, 3.14). Only reason code 0x00 discards the will message (MQTT-3.14.4-3).
   * Throws `PacketRefused`.
   */
  #disconnect(bytes: Buffer, start: number, end: number): void {
    const packet = decodeDisconnect(this.level, bytes, start, end);
    const { reason, expirySeconds } = packet;
    if (expirySeconds !== null && expirySeconds > 0 && this.connect.expirySeconds === 0) {
      throw new PacketRefused(
        "protocol_violation",
        "DISCONNECT raises a Session Expiry Interval of 0 (3.14.2.2.2)",
      );
    }
    this.#withWill = reason !== Reason.Success;
    if (expirySeconds !== null)
      this.#expirySeconds = Math.min(expirySeconds, this.context.sessionExpirySecondsMax);
    this.closeAfterQueue(() => this.connection.close(departureOf(packet)));
  }

  closeAfterQueue(close: () => void): void {
    if (this.#pacer === null) close();
    else this.#pacer.closeAfterQueue(close);
  }

  /** Called before this process submits the same user's next CONNECT with this client id. */
  beforeTakeover(): void {
    this.#pacer?.beforeTakeover();
  }

  stopping(): void {
    this.#pacer?.beforeStop();
  }

  discarded(): void {
    reportDiscarded(this, 1);
  }

  afterRead(): void {
    this.#pacer?.overflow.report();
    this.#keepAlive?.recordActivity();
    this.subscriptions.applyChanges();
    this.#pump();
  }

  progressed(): void {
    this.#keepAlive?.recordActivity();
  }

  isPaused(): boolean {
    return this.connection.isPausedBy(SERVER_PAUSES);
  }

  onSilent(): void {
    this.closeAfterQueue(() =>
      this.connection.refuse("keep_alive_timeout", "no packet within 1.5 times the keep-alive"),
    );
  }

  flush(): void {
    this.#publisher?.acknowledge();
    if (this.#isEnded) return;
    this.#pump();
    if (this.connection.isPausedBy(Pause.Publishes) && this.publisher.hasCapacity)
      this.unpause(Pause.Publishes);
    if (this.connection.isPausedBy(Pause.Stopping) && this.isIdle) this.connection.idle();
  }

  drained(): void {
    this.#delivery?.pump();
  }

  /**
   * Sends a response packet, unless it exceeds the client's Maximum Packet Size (MQTT-3.1.2-24, 3.1.2-25).
   */
  respond(packet: Buffer): void {
    if (packet.length <= this.connect.packetBytesMax) this.connection.reply(packet);
  }

  /** Schedules an attempt to deliver more messages at the connection's next flush. */
  pumpSoon(): void {
    this.#isPumpAsked = true;
    this.connection.wake();
  }

  /**
   * Clears one reason for pausing reads. Also restarts the keep-alive timeout, because the client's packets
   * were not read during the pause.
   */
  unpause(reason: Pause): void {
    this.#keepAlive?.recordActivity();
    this.connection.unpause(reason);
    this.#pacer?.drain();
  }

  /**
   * Recomputes the client's permissions after the access rules have changed. A client that lost access to a
   * subscribed topic is disconnected. If it gained access, its subscriptions start to match the new topics.
   */
  refreshPermissions(): void {
    const { access, subscriptions } = this;
    const { gate } = this.context;
    const before = access.permissions;
    access.permissions = gate.permissionsOf(access.identity, this.id);
    // If the client's token or its signing key was withdrawn, its will message must not be published. This has
    // to be decided here, because the state machine knows neither the valid keys, nor the id of a token that
    // connected before cluster version 11.
    if (gate.isWithdrawn(access.identity)) this.#withWill = false;
    // A shared subscription gives its worker only what that may read. Closing the connection could end the group.
    const isKept = ({ filter, share }: Pick<SubscriptionOptions, "filter" | "share">): boolean =>
      share !== "" || access.permissions.keeps(before.narrow({ filter }));
    if (!gate.admits(access.identity) || !subscriptions.all().every(isKept)) {
      this.connection.refuse(...DISPLACED.revoked);
      return;
    }
    this.permissionsChanged();
  }

  permissionsChanged(): void {
    const { access, subscriptions } = this;
    // The user's rate limits may have been raised. Reading `access.account` loads the new limits. If they
    // allow it, resume the client's throttled publishes now.
    if (access.account.waitMs === 0 && this.#pacer?.isEmpty === false)
      this.context.clock.soon(() => this.#pacer?.resume());
    subscriptions.narrow(access.permissions);
    subscriptions.applyChanges();
    this.pumpSoon();
    subscriptions.refreshSys();
  }

  /** Disconnects the client after the cluster has detached its session from this connection. */
  displaced(reason: DisplacedReason): void {
    // Closing submits the throttled publishes, and the same log entry may have revoked their permission.
    if (this.#pacer?.isEmpty === false)
      this.access.permissions = this.context.gate.permissionsOf(this.access.identity, this.id);
    this.connection.refuse(...DISPLACED[reason]);
  }

  /** Closes the connection after a command failed in a way that no acknowledgement can report. */
  fail(code: MqttRefusalCode, detail: string): void {
    if (code === "session_displaced") this.displaced("taken_over");
    else this.connection.refuse(code, detail);
  }

  lastPacket(refusal: MqttRefusal): Buffer | null {
    return refusalDisconnect(this.context.broker, this.connection, this.connect, refusal);
  }

  ended(departure: DisconnectReason): void {
    this.#pacer?.overflow.report();
    this.#pacer?.flush();
    this.context.connectionLog.left(this, departure);
    if (departure.code === "taken_over") watchTakeover(this.context.clientEvents, this.id, this.connection);
    this.flush();
    this.#isEnded = true;
    this.#keepAlive?.stop();
    this.#intake?.end();
    this.access.end();
    this.subscriptions.end();
    const sentThrough = this.#delivery?.close().sentThrough ?? 0;
    this.context.clients.remove(this);
    this.context.meters?.clients.delete(this);
    if (this.#delivery !== null) this.context.sysBoard.leave(this.#delivery);
    const { number: session, epoch } = this.session;
    // After a takeover, this leaves the session alone, and only says that the connection's publishes are complete.
    this.context.closer.close({
      kind: "close-session",
      session,
      epoch,
      withWill: this.#withWill,
      expirySeconds: this.#expirySeconds,
      sentThrough,
      ...announcedReasons(this.context.broker.state, departure),
      ...blamedMessages(this.context.broker.state, departure, this.#delivery?.exchanges.leading),
    });
  }

  #pump(): void {
    if (!this.#isPumpAsked) return;
    this.#isPumpAsked = false;
    this.#delivery?.pump();
  }
}

/**
 * The clients connected to this process's MQTT server, indexed by client id and by session. Each has at most
 * one connection (MQTT-3.1.4-3).
 */
export class ClientRegistry {
  readonly #byId = new Map<string, Client>();
  readonly #bySession = new Map<number, Client>();
  /** The number of clients whose session is being opened. */
  #opening = 0;

  get size(): number {
    return this.#byId.size;
  }

  get(id: string): Client | undefined {
    return this.#byId.get(id);
  }

  of(session: number, epoch: number): Client | undefined {
    const client = this.#bySession.get(session);
    return client?.session.epoch === epoch ? client : undefined;
  }

  /** The number of connections whose `open-session` command is not committed yet. */
  get opening(): number {
    return this.#opening;
  }

  /**
   * Reserves a connection slot while a session is being opened. Returns false if the node is at its
   * connection limit. Taking over a connected client id always succeeds.
   */
  reserve(id: string, clientsMax: number): boolean {
    if (!this.#byId.has(id) && this.#byId.size + this.#opening >= clientsMax) return false;
    this.#opening += 1;
    return true;
  }

  /** Releases a reserved connection slot, whether or not the session was opened. */
  unreserve(): void {
    this.#opening -= 1;
  }

  add(client: Client): void {
    this.#byId.set(client.id, client);
    this.#bySession.set(client.session.number, client);
  }

  /**
   * Removes a client from the registry, without affecting a newer connection that has the same id or session.
   */
  remove(client: Client): void {
    if (this.#byId.get(client.id) === client) this.#byId.delete(client.id);
    const { number } = client.session;
    if (this.#bySession.get(number) === client) this.#bySession.delete(number);
  }

  all(): readonly Client[] {
    return [...this.#byId.values()];
  }
}
