/**
 * Handles a connection from CONNECT to CONNACK (MQTT 3.1.1 and 5.0, 3.1 and 3.2). It authenticates the
 * client, opens its session, and hands the connection to a `Client`. CONNACK, and all packets that follow
 * CONNECT, wait until the cluster has committed the session.
 */

import type { Identity } from "../../base/access/model.ts";
import { denialReason } from "../../base/access/refusal-cause.ts";
import { limits } from "../../base/limits/limits.ts";
import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import { givenBounds } from "../../base/runtime/given-memory.ts";
import type { PresenceRequest } from "../../services/presences.ts";
import { tooManyAuthentications } from "../../services/security/authentication-queue.ts";
import type { CommandResult, Opened } from "../../state-machine/effects.ts";
import { refusalMark } from "../../state-machine/schemas/commands.ts";
import type { Draft, OpenSessionCommand } from "../../state-machine/sessions/commands.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";
import type { DisconnectReason } from "../connection-log.ts";
import {
  admit,
  allowedWill,
  authenticateConnect,
  type ClientAccess,
  causeOfFailedAuthentication,
  faultOfWillTopic,
  logRefusedWill,
  withQuotaUsage,
} from "./authentication.ts";
import { Client, type ClientContext } from "./client.ts";
import { assertUnconditionalWill, wantsVersions } from "./conditions.ts";
import { type Connection, type PacketHandler, Pause } from "./connection.ts";
import { lostMessages } from "./delivery/lost.ts";
import { type Connack, encodeConnack, unsupportedVersionConnack } from "./packets/connack.ts";
import {
  type ConnectPacket,
  decodeConnect,
  hasNameOf31,
  lastingFields,
  peekClientId,
  protocolOf,
  readLevel,
} from "./packets/connect.ts";
import { checkHeader, checkLength, firstByteOf31, PACKET_BYTES_MAX } from "./packets/fixed-header.ts";
import { LEVEL_5, PacketType, type ProtocolLevel, packetType } from "./packets/protocol.ts";
import { Reason } from "./packets/reason-codes.ts";
import { type MqttRefusal, PacketRefused } from "./packets/refusal.ts";
import { presenceIn } from "./presence.ts";
import { assertKnownMethod } from "./reauthentication.ts";
import { refusalConnack } from "./refusal-notices.ts";
import { isSysFilter } from "./sys/sys-board.ts";

/** The number of random characters after "jangada-" in a server-assigned client id. */
const ASSIGNED_ID_CHARACTERS = 20;
/**
 * The CONNACK user property that gives an upper bound on the number of messages that the session lost to
 * retention.
 */
const LOST_PROPERTY = "jangada-lost";
/**
 * The largest Keep Alive that CONNECT can carry (MQTT 5.0, 3.1.2.10). As the server's configured maximum, it
 * means no limit.
 */
const KEEP_ALIVE_SECONDS_MAX = 0xffff;
/** The first level of the response topic prefix that CONNACK returns as Response Information. */
const RESPONSE_PREFIX = "_response";

export type ChunkListener = (connection: Connection, chunk: Buffer) => void;

export class Handshake implements PacketHandler {
  readonly #context: ClientContext;
  readonly #connection: Connection;
  readonly #pending: PendingConnects;
  readonly #deadline: ConnectDeadline;
  #onFirstChunk: ChunkListener | null;
  #level: ProtocolLevel | null = null;
  #connect: ConnectPacket | null = null;
  #clientId = "";
  /**
   * The client id as the client sent it, for logging. It is `null` until the peer starts to send a CONNECT.
   */
  #sentClientId: string | null = null;
  #authenticatedUser = "";
  /** The size of the current packet's length field, which is checked once the protocol level is known. */
  #lengthBytes = 0;
  #isOpening = false;
  #access: ClientAccess | null = null;
  #presence: PresenceRequest | null = null;

  /** `onFirstChunk` is called with the first bytes that the peer sends, which need not be MQTT. */
  constructor(
    context: ClientContext,
    connection: Connection,
    pending: PendingConnects,
    onFirstChunk: ChunkListener,
  ) {
    this.#onFirstChunk = onFirstChunk;
    this.#context = context;
    this.#connection = connection;
    this.#pending = pending;
    this.#deadline = new ConnectDeadline(pending, () =>
      connection.refuse("connect_timeout", "no complete CONNECT in time"),
    );
  }

  get isIdle(): boolean {
    return !this.#isOpening;
  }

  beforeRead(chunk: Buffer): void {
    this.#onFirstChunk?.(this.#connection, chunk);
    this.#onFirstChunk = null;
    this.#deadline.extend();
  }

  header(first: number, remainingLength: number, lengthBytes: number): number {
    // This method sees only the first packet of a connection, which must be CONNECT.
    if (packetType(first) !== PacketType.Connect) {
      const detail = "the first packet is not CONNECT (MQTT-3.1.0-1)";
      throw new PacketRefused("protocol_violation", detail, null);
    }
    const { payloadBytesMax } = this.#context;
    if (first === PacketType.Connect << 4) this.#sentClientId ??= "";
    // Ignore the header flags for now. They are checked once the protocol version is known.
    checkHeader(LEVEL_5, firstByteOf31(first), remainingLength, payloadBytesMax);
    this.#lengthBytes = lengthBytes;
    return remainingLength;
  }

  lastPacket(refusal: MqttRefusal): Buffer | null {
    const { broker, refusedConnects } = this.#context;
    refusedConnects.log(this.#connection, this.#sentClientId, this.#knownUser(), refusal);
    return this.#level === null
      ? null
      : refusalConnack(broker, this.#connection, this.#level, this.#connect, refusal);
  }

  ended(departure: DisconnectReason): void {
    this.#deadline.cancel();
    this.#access?.end();
    this.#noteRefusal(departure);
  }

  /**
   * Returns the user name to log. An unknown name is omitted, because it may be a password in the wrong
   * field.
   */
  #knownUser(): string | undefined {
    return (
      this.#authenticatedUser || this.#context.broker.state.access.user(this.#connect?.userName ?? "")?.name
    );
  }

  /**
   * Records why the connection attempt failed in the client's event history. Nothing is recorded for peers
   * that never started a CONNECT, such as port scanners and health checks.
   */
  #noteRefusal({ code, detail }: DisconnectReason): void {
    const { clientEvents } = this.#context;
    const id = this.#sentClientId;
    const connect = this.#connect;
    const connection = this.#connection;
    if (id === null) return;
    let cause = code === "connection_lost" ? "left_early" : undefined;
    if (code === "login_failed" && connect !== null)
      cause = causeOfFailedAuthentication(this.#context, connect, connection, this.#authenticatedUser);
    const user = this.#knownUser() ?? "";
    const happening = { kind: "connect_refused", code, cause, detail } as const;
    if (id === "") clientEvents?.noteNameless({ edge: "mqtt", user, address: connection.host }, happening);
    else clientEvents?.note({ id, edge: "mqtt", user, address: connection.address }, happening);
  }

  /** Decodes the CONNECT packet. Throws `PacketRefused` if it is malformed or unsupported. */
  #decode(first: number, bytes: Buffer, start: number, end: number): ConnectPacket {
    const level = readLevel(bytes, start, end);
    try {
      if (!hasNameOf31(bytes, start)) checkHeader(LEVEL_5, first, end - start, this.#context.payloadBytesMax);
      if (level === "older" || level === "unknown") {
        this.#connection.reply(unsupportedVersionConnack(level));
        const detail = "a protocol level other than that of MQTT 3.1, 3.1.1 or 5.0";
        throw new PacketRefused("unsupported_protocol_version", detail, null);
      }
      this.#level = level;
      checkLength(level, end - start, this.#lengthBytes);
      return decodeConnect(level, bytes, start, end);
    } catch (error) {
      this.#sentClientId = peekClientId(bytes, start, end);
      throw error;
    }
  }

  /** Handles the CONNECT packet. Throws `PacketRefused` if it is malformed or unsupported. */
  frame(first: number, bytes: Buffer, start: number, end: number): void {
    const context = this.#context;
    const connection = this.#connection;
    const connect = this.#decode(first, bytes, start, end);
    this.#sentClientId = connect.clientId;
    this.#connect = connect;
    if ((connect.will?.payload.length ?? 0) > context.payloadBytesMax) {
      throw new PacketRefused("payload_too_large", "the will's payload");
    }
    this.#clientId =
      connect.clientId === "" ? `jangada-${context.random.tag(ASSIGNED_ID_CHARACTERS)}` : connect.clientId;
    assertKnownMethod(connect);
    this.#presence = presenceIn(connect);
    assertUnconditionalWill(connect);
    const arrivedMs = context.broker.arrivalMs();
    // An external authentication service can be slow when many clients reconnect at once. Cancel the timeout
    // for receiving CONNECT, which could expire meanwhile. The call to the service has its own timeout.
    if (context.gate.hasLoginService) this.#deadline.cancel();
    // While an external service authenticates the client, the whole network buffer that held its CONNECT can
    // stay in memory. Count all of it towards the memory limit for pending connections.
    const heldBytes = context.gate.hasLoginService ? bytes.length : 0;
    const onWait = (check: Promise<unknown>): void => this.#pending.reserveUntil(check, heldBytes);
    authenticateConnect(context, connection, connect, onWait, (identity) =>
      withQuotaUsage(context, connection, connect, this.#clientId, identity, () =>
        this.#open(connect, identity, arrivedMs),
      ),
    );
  }

  #open(connect: ConnectPacket, identity: Identity, arrivedMs: number): void {
    const context = this.#context;
    const connection = this.#connection;
    this.#deadline.cancel();
    this.#authenticatedUser = identity.user;
    const access = admit(context, connection, connect, this.#clientId, identity);
    this.#access = access;
    if (this.#presence !== null && !access.permissions.mayWrite(this.#presence.topic, this.#clientId))
      throw new PacketRefused(
        "not_authorized",
        denialReason(access.permissions, "write", this.#presence.topic) === undefined
          ? "no grant allows the client to write the topic of its presence"
          : "a deny rule forbids the client to write the topic of its presence",
      );
    if (!context.clients.reserve(this.#clientId, context.connectionsMax)) {
      connection.refuse("too_many_connections", `${context.connectionsMax} clients are connected`);
      return;
    }
    const previous = context.clients.get(this.#clientId);
    if (previous?.user === identity.user) previous.beforeTakeover();
    this.#isOpening = true;
    connection.pause(Pause.Opening);
    const { cleanStart } = connect;
    const will = allowedWill(connect, this.#clientId, access);
    const expirySeconds = Math.min(connect.expirySeconds, context.sessionExpirySecondsMax);
    const clientId = this.#clientId;
    const command: Draft<OpenSessionCommand> = {
      kind: "open-session",
      clientId,
      cleanStart,
      expirySeconds,
      will,
      arrivedMs,
    };
    if (identity.by !== "open") command.identity = identity;
    const fault = will && faultOfWillTopic(will);
    context.broker.submit(
      fault === null ? command : { ...command, violation: refusalMark(`the will: ${fault}`) },
      (result) => {
        this.#isOpening = false;
        context.clients.unreserve();
        if (result.kind !== "opened") this.#notOpened(result);
        else connection.attempt(() => this.#opened(connect, expirySeconds, access, result));
      },
    );
  }

  #opened(connect: ConnectPacket, expirySeconds: number, access: ClientAccess, opened: Opened): void {
    const connection = this.#connection;
    const context = this.#context;
    const { broker, closer } = context;
    const session = broker.state.sessions.byNumber(opened.session);
    const isPresent = session !== undefined && session.epoch === opened.epoch && session.owner !== null;
    if (isPresent && connection.isOpen) {
      const clientId = this.#clientId;
      accept({ context, connection, connect, clientId, expirySeconds, opened, session, access });
      if (this.#presence !== null && connection.isOpen)
        access.hold(context.presences, this.#presence, clientId);
    } else if (isPresent) {
      // Close the session, because the client disconnected before CONNACK.
      closer.closeUnused(session);
    } else {
      // Another connection took over the session in the same log entry that opened it. Close without a reason
      // code, because DISCONNECT must not precede CONNACK. The other connection may be waiting for this one's end.
      closer.closeUnused({ number: opened.session, epoch: opened.epoch });
      connection.refuse("session_displaced", "another connection came with the same client id", null);
    }
  }

  #notOpened(result: CommandResult): void {
    const { code, detail = "the session could not be opened" } =
      result.kind === "failed" ? result : ({ code: "internal" } as const);
    if (code !== "outcome_unknown") {
      this.#connection.refuse(code, detail);
      return;
    }
    this.#context.timedOutOpens.add(this.#clientId);
    this.#connection.refuse(code, "the cluster did not respond in time", Reason.ServerUnavailable);
  }
}

interface Accepted {
  readonly context: ClientContext;
  readonly connection: Connection;
  readonly connect: ConnectPacket;
  /** The client id from CONNECT, or the id that the server assigned. */
  readonly clientId: string;
  /** The Session Expiry Interval, after the server's maximum was applied. */
  readonly expirySeconds: number;
  readonly opened: Opened;
  readonly session: Session;
  readonly access: ClientAccess;
}

/**
 * Sends CONNACK and starts sending messages to the client. Call this right after the Raft log entry that
 * opened the session is applied, before another entry can change the session.
 */
function accept(accepted: Accepted): void {
  const { context, connection, connect, clientId: id, session, access } = accepted;
  const known = lastingFields(connect, wantsVersions(connect));
  const keepAliveSeconds = grantedKeepAlive(connect.keepAliveSeconds, context.keepAliveSecondsMax);
  const connack = encodeConnack(connect.level, connackOf(accepted, keepAliveSeconds), connect.packetBytesMax);
  // Recompute the permissions, because the access rules may have changed while the session was being opened.
  access.permissions = context.gate.permissionsOf(access.identity, id);
  const client = new Client({ context, connection, connect: known, id, keepAliveSeconds, session, access });
  context.clients.add(client);
  connection.setHandler(client);
  const { cleanStart } = connect;
  context.connectionLog.arrived(client, { protocol: protocolOf(known), cleanStart, keepAliveSeconds });
  if (connect.will !== null && (session.will === null || accepted.opened.invalidWill !== undefined))
    logRefusedWill(client, connect.will, accepted.opened.invalidWill);
  if (connack === null) {
    connection.refuse("packet_too_large", "CONNACK is longer than the client accepts", null);
    return;
  }
  connection.reply(connack);
  client.subscriptions.count();
  client.resume(session);
  if (session.subscriptions.some(isSysFilter)) client.subscriptions.watchSys([]);
  connection.unpause(Pause.Opening);
  connection.idle();
}

/**
 * Returns the requested keep-alive in seconds, capped at the server's maximum `most`. A result of 0 disables
 * the keep-alive.
 */
function grantedKeepAlive(asked: number, most: number): number {
  if (asked === 0) return most === KEEP_ALIVE_SECONDS_MAX ? 0 : most;
  return Math.min(asked, most);
}

function connackOf(
  { context, connect, clientId, expirySeconds, opened, session }: Accepted,
  keepAliveSeconds: number,
): Connack {
  // Never set Session Present in MQTT 3.1, where that byte is reserved.
  const response = { sessionPresent: opened.present && !connect.isMqtt31, reason: Reason.Success };
  if (connect.level !== LEVEL_5) return response;
  const lost = opened.present ? lostMessages(context.broker.messages, session) : 0;
  const userProperties: [string, string][] = lost === 0 ? [] : [[LOST_PROPERTY, String(lost)]];
  return {
    expirySeconds: ifChanged(connect.expirySeconds, expirySeconds),
    receiveMax: limits.receiveMax,
    packetBytesMax: PACKET_BYTES_MAX,
    assignedClientId: ifChanged(connect.clientId, clientId),
    topicAliasMax: limits.topicAliasesMax,
    keepAliveSeconds: ifChanged(connect.keepAliveSeconds, keepAliveSeconds),
    responseInformation: connect.wantsResponseInformation ? responseTopics(clientId) : undefined,
    authMethod: connect.authMethod ?? undefined,
    userProperties,
    ...response,
  };
}

/**
 * Returns `granted` if it differs from what the client requested, because CONNACK carries only changed
 * values.
 */
function ifChanged<Value>(asked: Value, granted: Value): Value | undefined {
  return asked === granted ? undefined : granted;
}

/**
 * Returns a response topic prefix that is unique to the client (MQTT 5.0, 3.2.2.3.15). The client id is
 * escaped so that it forms one topic level.
 */
function responseTopics(clientId: string): string {
  return `${RESPONSE_PREFIX}/${encodeURIComponent(clientId)}`;
}

/** Counts the connections of an MQTT server that have not authenticated yet. */
export class PendingConnects {
  readonly #heldBytesMax = givenBounds().waitingConnectBytes;
  readonly clock: Clock;
  waiting = 0;
  #heldBytes = 0;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  /**
   * Reserves memory for a large CONNECT until its authentication `check` settles. The packet stays in memory
   * that long even if the client disconnects. Throws `overloaded` if the limit is reached.
   */
  reserveUntil(check: Promise<unknown>, bytes: number): void {
    if (bytes <= limits.shortConnectBytesMax) return;
    const fits = this.#heldBytes + bytes <= this.#heldBytesMax;
    const held = fits ? bytes : 0;
    const release = (): void => {
      this.#heldBytes -= held;
    };
    this.#heldBytes += held;
    check.then(release, release);
    if (!fits) throw tooManyAuthentications();
  }
}

/**
 * The timeout for receiving CONNECT, which runs from the opening of the stream until `cancel`. A client on a
 * bad network may need half a minute to start sending, so the timeout is long and each chunk extends it.
 * While many connections are pending, a short timeout applies, so that silent connections cannot use up all
 * sockets.
 */
export class ConnectDeadline {
  readonly #pending: PendingConnects;
  readonly #onExpired: () => void;
  readonly #endMs: number;
  #dueMs: number;
  #cancelTimer: Cancel;
  #isCancelled = false;

  constructor(pending: PendingConnects, onExpired: () => void) {
    const nowMs = pending.clock.monotonicMs();
    this.#pending = pending;
    this.#onExpired = onExpired;
    this.#endMs = nowMs + limits.connectMsMax;
    this.#dueMs = nowMs + limits.connectTimeoutMs;
    this.#cancelTimer = pending.clock.after(limits.stormConnectTimeoutMs, () => this.#check());
    pending.waiting += 1;
  }

  /** Cancels the timeout. It is safe to call this more than once. */
  cancel(): void {
    if (this.#isCancelled) return;
    this.#isCancelled = true;
    this.#cancelTimer();
    this.#pending.waiting -= 1;
  }

  /** Restarts the timeout, because bytes have arrived. */
  extend(): void {
    this.#dueMs = Math.min(this.#pending.clock.monotonicMs() + limits.connectTimeoutMs, this.#endMs);
  }

  #check(): void {
    const { clock, waiting } = this.#pending;
    const restMs = this.#dueMs - clock.monotonicMs();
    // Defer the timeout by one event loop turn, because a busy node may have received the CONNECT without
    // reading it yet.
    if (restMs <= 0 || waiting > limits.handshakesMax) this.#cancelTimer = clock.soon(this.#onExpired);
    else this.#cancelTimer = clock.after(restMs, () => this.#check());
  }
}
