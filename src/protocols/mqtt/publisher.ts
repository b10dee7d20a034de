/**
 * Turns a client's PUBLISH and PUBREL packets into commands for `broker.submit` (MQTT 3.1.1 and 5.0, 3.3 and
 * 3.6). A permitted message gets a positive acknowledgement only after the commit. One that cannot be stored is
 * rejected if the client can be told, and otherwise becomes a dead letter. The connection is closed (MQTT 5.0,
 * 4.13.2) only if the client has to resend a message.
 */

import { DENY_RULE_APPLIES } from "../../base/access/refusal-cause.ts";
import { ERROR_CODES, JangadaError } from "../../base/errors.ts";
import { limits } from "../../base/limits/limits.ts";
import { isReplyTopic, withoutReplySecret } from "../../base/topic-names/topic-name.ts";
import type { WhenInvalid } from "../../replica/broker.ts";
import { submitReply } from "../../services/requests/replies.ts";
import { immediateWrite, type PublishCommand, replyCommand } from "../../state-machine/command.ts";
import type { Failed } from "../../state-machine/effects.ts";
import { createMessage, type OutgoingMessage } from "../../state-machine/message.ts";
import { isPermitted } from "../../state-machine/refusals/permitted.ts";
import { unfitMessage } from "../../state-machine/refusals/refused-letter.ts";
import { writesAnything } from "../../state-machine/requests/repliers.ts";
import { refusalMark } from "../../state-machine/schemas/commands.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";
import { assertWithinLifetime } from "../delay-lifetime.ts";
import { DELAYS_FORBIDDEN, type DelayTiming } from "../delay-rules.ts";
import type { ClientAccess } from "./authentication.ts";
import { type Conditional, conditionalIn, NOT_CONDITIONAL } from "./conditions.ts";
import { type Connection, Pause } from "./connection.ts";
import type { ServerContext } from "./context.ts";
import { type DelayedTopic, delayKeyOf, timingOf } from "./delayed-topic.ts";
import type { ClientSession } from "./delivery/context.ts";
import { VERSION_PROPERTY } from "./delivery/stamp.ts";
import { type AckType, encodeAck } from "./packets/acknowledgement.ts";
import type { ConnectFields } from "./packets/connect.ts";
import { LEVEL_3_1_1, PacketType, type ProtocolLevel } from "./packets/protocol.ts";
import { type MessageFault, type PublishPacket, readPublish } from "./packets/publish.ts";
import { Reason } from "./packets/reason-codes.ts";
import { isTransient, isUnanswerable, type MqttRefusalCode, reasonFor } from "./packets/refusal.ts";
import { PublishTargets, type Target } from "./publish-targets.ts";
import {
  type PublishAck,
  PublishWindow,
  type PublishWindowOwner,
  type ReceivedMessage,
  type Rejection,
} from "./publish-window.ts";
import { clientWarningLogger, logRefused } from "./refusal-notices.ts";
import { Resends } from "./resends.ts";

const NOT_AUTHORIZED: MessageFault = { code: "not_authorized", detail: ERROR_CODES.not_authorized };
const DENIED: MessageFault = { code: "not_authorized", detail: DENY_RULE_APPLIES };
const NOT_DELAYABLE: MessageFault = { code: "not_authorized", detail: DELAYS_FORBIDDEN };
const RATE_LIMITED: MessageFault = { code: "rate_limited", detail: ERROR_CODES.rate_limited };
const NOT_READABLE: MessageFault = {
  code: "not_authorized",
  detail: "a condition needs permission to read the topic; `jangada grant` allows it",
};
const CONDITIONAL_REPLY: MessageFault = {
  code: "invalid_request",
  detail: "a reply is never retained, so it cannot have a condition",
};
const UNMET: PublishAck = {
  reason: Reason.ImplementationSpecificError,
  reasonString: "precondition failed",
};
const RECEIVED: PublishAck = Object.freeze({ reason: Reason.Success, reasonString: "" });

/** Upper bound on the size of an acknowledgement without its reason string. */
const ACK_OVERHEAD_BYTES = 16;
const VERSIONED_ACK_BYTES_MAX = 72;

/** A valid PUBLISH that will be handled later. It stays encoded, which takes less memory. */
export interface DeferredPublish extends Pick<PublishPacket, "qos" | "packetId"> {
  readonly first: number;
  readonly body: Buffer;
  readonly skipped: number;
  readonly target: Target;
}

/**
 * What to do with a deferred PUBLISH. `reject` gives it `rate_limited`. `submit_last` is for a connection that is
 * ending, whose client gets no acknowledgement and may therefore resend the publish.
 */
export type Handling = "submit" | "submit_last" | "reject";

/** The reason for rejecting a publish. */
interface Fault extends MessageFault {
  /** Whether a delayed message would outlive the client's credentials, although the client may write the topic. */
  readonly outlivesCredentials?: true;
}

type Idempotency = PublishCommand["idempotency"];

/** The part of a `Client` that its publisher uses. */
export interface PublishingClient {
  readonly id: string;
  readonly context: ServerContext;
  readonly connection: Connection;
  readonly connect: ConnectFields;
  readonly level: ProtocolLevel;
  readonly session: ClientSession;
  readonly access: ClientAccess;
  /** Whether the connection stays open only until its throttled publishes are submitted. */
  readonly isClosing: boolean;
  received(messages: number, bytes: number): void;
  unpause(reason: Pause): void;
  fail(code: MqttRefusalCode, detail: string): void;
}

export class MqttPublisher implements PublishWindowOwner {
  readonly publishesMax = limits.publishesInFlightMax;
  readonly #client: PublishingClient;
  readonly #window: PublishWindow;
  readonly #targets: PublishTargets;
  /**
   * The packet identifiers of the QoS 2 messages that arrived on this connection and await PUBREL. It is
   * `null` while there are none.
   */
  #receipts: Set<number> | null = null;
  /**
   * The error of a failed publish, for which the connection is about to be closed. Closing waits until the
   * client's other publishes are acknowledged. Otherwise the client would resend those too, and they would be
   * stored twice.
   */
  #ending: MessageFault | null = null;
  #resends: Resends | null = null;

  constructor(client: PublishingClient) {
    this.#client = client;
    this.#window = new PublishWindow(this);
    this.#targets = new PublishTargets(client);
  }

  get level(): ProtocolLevel {
    return this.#client.level;
  }

  get isIdle(): boolean {
    return this.#window.isEmpty;
  }

  get hasCapacity(): boolean {
    return this.#window.hasCapacity;
  }

  /** Whether a publish has failed in a way that closes the connection. */
  get hasFailed(): boolean {
    return this.#ending !== null;
  }

  /**
   * Handles a PUBLISH. `skipped` is the number of bytes discarded from an oversized packet. Throws
   * `PacketRefused` for an invalid packet or topic alias.
   */
  publish(first: number, bytes: Buffer, start: number, end: number, skipped: number): void {
    if (this.hasFailed) return;
    const packet = readPublish(this.level, first, bytes, start, end, skipped);
    this.#handle(packet, this.#targets.of(packet, bytes), skipped, false, null);
  }

  /**
   * Validates a PUBLISH for `publishDeferred`, and throws like `publish`. The topic is resolved now, because
   * topic aliases depend on the order of arrival.
   */
  defer(first: number, body: Buffer, skipped: number): DeferredPublish {
    const packet = readPublish(this.level, first, body, 0, body.length, skipped);
    const { qos, packetId } = packet;
    return { first, body, skipped, qos, packetId, target: this.#targets.of(packet, body) };
  }

  publishDeferred({ first, body, skipped, qos, target }: DeferredPublish, handling: Handling): void {
    // The client will resend this message after the one that failed, which it must not overtake.
    if (this.hasFailed && qos > 0) return;
    const packet = readPublish(this.level, first, body, 0, body.length, skipped);
    const key = handling === "reject" ? null : this.#resendKeyOf(packet, target, handling === "submit_last");
    this.#handle(packet, target, skipped, handling === "reject", key);
  }

  #resendKeyOf(packet: PublishPacket, target: Target, isLast: boolean): Idempotency {
    const { session, context } = this.#client;
    if (typeof target !== "string") return null;
    if (packet.qos !== 1 || !session.isPersistent || !(isLast || packet.isDup)) return null;
    this.#resends ??= new Resends(session, context.broker);
    return this.#resends.keyOf(packet, target, isLast);
  }

  #handle(
    packet: PublishPacket,
    target: Target,
    skipped: number,
    isOverRate: boolean,
    key: Idempotency,
  ): void {
    const payloadBytes = packet.payload.length + skipped;
    if (typeof target === "string") {
      if (this.#admit(packet, target, payloadBytes, isOverRate)) this.#submit(packet, target, key);
    } else if ("code" in target) this.#refuse(packet, target.topic, payloadBytes, target);
    else if (conditionalIn(packet, target.topic) !== null)
      this.#refuse(packet, target.topic, payloadBytes, NOT_CONDITIONAL);
    else {
      const delayKey = delayKeyOf(packet.properties) ?? this.#client.context.delayKeys.next();
      if (typeof delayKey !== "string") this.#refuse(packet, target.topic, payloadBytes, delayKey);
      else if (this.#admit(packet, target.topic, payloadBytes, isOverRate))
        this.#submitDelayed(packet, target, delayKey);
    }
  }

  /**
   * Responds to a PUBREL with PUBCOMP (MQTT-4.3.3-10 to 4.3.3-12). A persistent session first waits for the
   * cluster to free the packet identifier.
   *
   * An unknown identifier also gets a success, because a client may repeat PUBREL after a crash. Client
   * libraries would treat "Packet Identifier not found" (0x92, 3.7.2.1) as a failed publish.
   */
  release(packetId: number): void {
    const { level, session, connection, context } = this.#client;
    const { number, epoch, isPersistent } = session;
    if (isPersistent && (this.#receipts?.has(packetId) || this.#committedReceipts?.has(packetId))) {
      const settle = this.#window.open(PacketType.Pubcomp, packetId, 0);
      context.broker.submit({ kind: "release", session: number, epoch, packetId }, (result) => {
        this.#deleteReceipt(packetId);
        settle(result);
      });
      this.#applyBackpressure();
      return;
    }
    this.#deleteReceipt(packetId);
    connection.reply(encodeAck(level, PacketType.Pubcomp, packetId, Reason.Success));
  }

  onSettled(): void {
    this.#client.connection.wake();
  }

  onFailed(message: ReceivedMessage, { code, detail = ERROR_CODES[code] }: Failed): Rejection {
    return this.#failed(message, { code, detail });
  }

  onDeadLettered({ topic, payloadBytes }: ReceivedMessage, { code, detail }: MessageFault): void {
    this.#client.context.metrics.refused(code);
    logRefused(this.#client, code, { detail, topic, payloadBytes }, "publish_refused");
  }

  /** Sends the acknowledgements of the packets whose commands have completed, and updates the metrics. */
  acknowledge(): void {
    const { connection, context } = this.#client;
    const { acknowledgements, messages, bytes } = this.#window.flush();
    // An acknowledgement would free a packet identifier for a new message, which could be taken for a resend.
    const isMuted = this.#resends !== null && this.#client.isClosing;
    if (acknowledgements !== null && !isMuted) connection.reply(acknowledgements);
    if (messages > 0) {
      context.metrics.messagesIn.inc(messages);
      context.metrics.bytesIn.inc(bytes);
      this.#client.received(messages, bytes);
    }
    const ending = this.#ending;
    if (ending !== null && this.isIdle) this.#client.fail(ending.code, ending.detail);
  }

  /**
   * Validates a message and returns whether to submit it. If the result is false, the message has already
   * been rejected, or acknowledged as a duplicate.
   */
  #admit(packet: PublishPacket, topic: string, payloadBytes: number, isOverRate: boolean): boolean {
    const fault = packet.fault ?? this.#faultOf(topic, payloadBytes, isOverRate);
    if (fault === null) return this.#isNew(packet);
    this.#refuse(packet, topic, payloadBytes, fault);
    return false;
  }

  /** Returns whether to submit a message, or else acknowledges it as a duplicate. */
  #isNew({ qos, packetId }: PublishPacket): boolean {
    if (qos !== 2 || this.#addReceipt(packetId)) return true;
    this.#window.ackRepeat(packetId);
    this.#applyBackpressure();
    return false;
  }

  #faultOf(topic: string, payloadBytes: number, isOverRate: boolean): MessageFault | null {
    const { context, access } = this.#client;
    if (payloadBytes > context.payloadBytesMax) {
      const detail = `${ERROR_CODES.payload_too_large} (${context.payloadBytesMax} bytes)`;
      return { code: "payload_too_large", detail };
    }
    if (isOverRate) return RATE_LIMITED;
    if (this.#mayPublish(topic)) return null;
    return access.permissions.denialOf("write", topic) === undefined ? NOT_AUTHORIZED : DENIED;
  }

  #mayPublish(topic: string): boolean {
    const { access, id } = this.#client;
    return access.permissions.mayWrite(topic, id) || access.permissions.mayReply(topic);
  }

  /**
   * Records the packet identifier of an incoming QoS 2 message. Returns false for a duplicate that must not
   * be submitted to the cluster (MQTT 5.0, 4.3.3). For a persistent session it always returns true, because
   * the state machine filters out its duplicates.
   */
  #addReceipt(packetId: number): boolean {
    this.#receipts ??= new Set();
    if (this.#receipts.has(packetId)) return this.#client.session.isPersistent;
    this.#receipts.add(packetId);
    return true;
  }

  #deleteReceipt(packetId: number): void {
    this.#receipts?.delete(packetId);
    if (this.#receipts?.size === 0) this.#receipts = null;
  }

  #submit(packet: PublishPacket, topic: string, key: Idempotency): void {
    const conditional = conditionalIn(packet, topic);
    if (conditional === null) this.#submitPlain(packet, topic, key);
    else if ("code" in conditional) this.#refuse(packet, topic, packet.payload.length, conditional);
    else if (isReplyTopic(topic)) this.#refuse(packet, topic, packet.payload.length, CONDITIONAL_REPLY);
    else if (this.#client.access.permissions.mayRead(topic))
      this.#submitConditional(packet, topic, conditional);
    else {
      const isDenied = this.#client.access.permissions.denialOf("read", topic) !== undefined;
      this.#refuse(packet, topic, packet.payload.length, isDenied ? DENIED : NOT_READABLE);
    }
  }

  #submitConditional(packet: PublishPacket, topic: string, { conditions, properties }: Conditional): void {
    const { context, access, id: clientId } = this.#client;
    const { payload, qos, expirySeconds, packetId } = packet;
    const publish = this.#commandOf(packet, topic, messageOf(packet, 0, properties));
    const write = immediateWrite(publish, expirySeconds);
    const clears = payload.length === 0;
    const settle = this.#window.open(ackTypeOf(qos), packetId, payload.length, topic);
    context.broker.submit(
      { kind: "transaction", conditions, writes: [write], done: [], idempotency: null, clientId },
      (result) => {
        if (result.kind === "published")
          settle(result, this.#withVersion(RECEIVED, clears ? 0 : result.firstPosition));
        else if (result.kind !== "failed" || result.unmet === undefined || qos === 0) settle(result);
        else {
          // Count the failed condition without logging it, because losing a compare-and-swap race is normal.
          context.metrics.refused(result.code);
          if (qos === 2) this.#deleteReceipt(packetId);
          settle(result, this.#withVersion(UNMET, result.unmet.position));
        }
      },
      access.identity,
      this.#whenInvalid(qos),
    );
    this.#applyBackpressure();
  }

  /**
   * Adds the version of the topic's retained message to the acknowledgement of a compare-and-swap publish.
   * `position` is the retained message's sequence number, or 0 if the topic has none.
   *
   * The version is omitted if the client turned off Request Problem Information (MQTT-3.1.2-29), or if its
   * Maximum Packet Size is too small.
   */
  #withVersion({ reason, reasonString }: PublishAck, position: number): PublishAck {
    const { context, connect } = this.#client;
    if (!connect.wantsProblemInformation || connect.packetBytesMax < VERSIONED_ACK_BYTES_MAX)
      return { reason, reasonString: "" };
    const version = position === 0 ? "" : context.broker.eventId(position);
    return { reason, reasonString, userProperty: [VERSION_PROPERTY, version] };
  }

  #submitPlain(packet: PublishPacket, topic: string, key: Idempotency): void {
    const { context, access } = this.#client;
    const { qos, expirySeconds, packetId, payload } = packet;
    const expiresAtMs = expirySeconds === null ? 0 : context.broker.nowMs() + expirySeconds * 1000;
    const message = messageOf(packet, expiresAtMs);
    const settle = this.#window.open(ackTypeOf(qos), packetId, payload.length, topic);
    // A publish to a reply topic is the response to a request. It needs no QoS 2 deduplication, because the
    // requester accepts only the first copy.
    if (isReplyTopic(topic))
      submitReply(context, replyCommand(topic, message), settle, access.identity, this.#client.id);
    else
      context.broker.submit(
        this.#commandOf(packet, topic, message, key),
        settle,
        access.identity,
        this.#whenInvalid(qos),
      );
    this.#applyBackpressure();
  }

  #submitDelayed(packet: PublishPacket, target: DelayedTopic, key: string): void {
    const { context, access, id: clientId } = this.#client;
    const { payload, qos, expirySeconds, properties, packetId } = packet;
    const { topic } = target;
    const timing = this.#permittedTiming(target, properties);
    if ("code" in timing) {
      this.#deleteReceipt(packetId);
      this.#refuse(packet, topic, payload.length, timing);
      return;
    }
    const publish = this.#commandOf(packet, topic, messageOf(packet, 0));
    context.broker.submit(
      { ...publish, kind: "delay", key, ...timing, expirySeconds, clientId },
      this.#window.open(ackTypeOf(qos), packetId, payload.length, topic),
      access.identity,
      this.#whenInvalid(qos),
    );
    this.#applyBackpressure();
  }

  /** Only an acknowledgement of MQTT 5 can tell a client that its message is refused. */
  #whenInvalid(qos: number): WhenInvalid {
    return qos === 0 || this.level === LEVEL_3_1_1 ? "dead-letter" : "refuse";
  }

  #permittedTiming(target: DelayedTopic, properties: Uint8Array): DelayTiming | Fault {
    const { context, access } = this.#client;
    if (!access.permissions.mayDelay) return NOT_DELAYABLE;
    const timing = timingOf(target, properties, context.broker.dateMs(), clientWarningLogger(this.#client));
    if ("code" in timing) return timing;
    try {
      assertWithinLifetime(context.gate, access.identity, timing);
      return timing;
    } catch (error) {
      if (!(error instanceof JangadaError)) throw error;
      return { code: "not_authorized", detail: error.message, outlivesCredentials: true };
    }
  }

  #commandOf(
    { qos, packetId }: PublishPacket,
    topic: string,
    message: OutgoingMessage,
    idempotency: Idempotency = null,
  ): PublishCommand {
    const { context, session } = this.#client;
    return {
      kind: "publish",
      topic,
      messages: [message],
      autoCreate: context.autoCreate,
      idempotency,
      sessionNumber: session.number,
      epoch: session.epoch,
      receipt: qos === 2 && session.isPersistent ? { epoch: session.epoch, packetId } : null,
    };
  }

  /** Pauses reading while too many of this connection's commands are waiting for commit. */
  #applyBackpressure(): void {
    if (this.#window.isFull) this.#client.connection.pause(Pause.Publishes);
  }

  /** Handles a message that this node has found to be forbidden or invalid. */
  #refuse(packet: PublishPacket, topic: string, payloadBytes: number, fault: Fault): void {
    const { qos, packetId } = packet;
    const type = ackTypeOf(qos);
    if (this.#whenInvalid(qos) === "refuse" || this.#isForbidden(topic, fault)) {
      const ack = this.#drop({ type, packetId, topic, payloadBytes }, fault);
      if (type !== 0) this.#window.ack(type, packetId, ack);
    } else if (this.#isNew(packet))
      this.#submitLetter(packet, withoutReplySecret(topic), payloadBytes, fault);
  }

  #submitLetter(packet: PublishPacket, topic: string, payloadBytes: number, { code, detail }: Fault): void {
    const { context, access } = this.#client;
    const message = unfitMessage(messageOf(packet, 0), payloadBytes > context.payloadBytesMax);
    const settle = this.#window.open(ackTypeOf(packet.qos), packet.packetId, payloadBytes, topic);
    context.broker.submit(
      { ...this.#commandOf(packet, topic, message), violation: refusalMark(detail) },
      (result) => settle(result.kind === "dead-lettered" ? { ...result, code } : result),
      access.identity,
      "dead-letter",
    );
    this.#applyBackpressure();
  }

  /**
   * Handles a PUBLISH or PUBREL that the cluster rejected or could not commit. If the client has to resend
   * the packet, its connection is closed.
   */
  #failed(message: ReceivedMessage, fault: MessageFault): Rejection {
    const { type } = message;
    if (type === 0) return this.#drop(message, fault);
    if (type !== PacketType.Pubcomp && !isUnanswerable(fault.code)) {
      if (this.#isCommitted(message)) return RECEIVED;
      if (!this.#shouldResend(fault.code)) return this.#drop(message, fault);
    }
    // An overloaded node still commits, and may be full of this client's own publishes. Without their acknowledgements,
    // the client would resend the same burst, and be rejected at the same message each time.
    const endsAtOnce = isUnanswerable(fault.code) || (isTransient(fault.code) && fault.code !== "overloaded");
    if (endsAtOnce) this.#client.fail(fault.code, fault.detail);
    else this.#ending ??= fault;
    return "refused";
  }

  /**
   * Counts and logs a rejected message, and returns the response. MQTT 3.1.1 has only positive acknowledgements, which
   * a forbidden message may get (MQTT-3.3.5-2).
   */
  #drop(message: ReceivedMessage, { code, detail }: MessageFault): PublishAck {
    if (this.#isCommitted(message)) return RECEIVED;
    const { type, packetId, topic, payloadBytes } = message;
    const { context, level, connect } = this.#client;
    logRefused(this.#client, code, { detail, topic, payloadBytes }, "publish_refused");
    if (type === PacketType.Pubrec) this.#deleteReceipt(packetId);
    if (type === 0 || level === LEVEL_3_1_1) {
      context.metrics.dropped(code, 1);
      return RECEIVED;
    }
    context.metrics.refused(code);
    const reason = reasonFor(type === PacketType.Puback ? "puback" : "pubrec", code);
    // Include the Reason String only if the client wants one (MQTT-3.1.2-29) and accepts its size
    // (MQTT-3.4.2-2).
    const fits = Buffer.byteLength(detail) + ACK_OVERHEAD_BYTES <= connect.packetBytesMax;
    return { reason, reasonString: connect.wantsProblemInformation && fits ? detail : "" };
  }

  /** Returns whether the access rules forbid a rejected message, which may have been rejected before they were asked. */
  #isForbidden(topic: string, { code, outlivesCredentials }: Fault): boolean {
    const { access, id } = this.#client;
    if (code === "not_authorized") return outlivesCredentials === undefined;
    if (isReplyTopic(topic))
      return !access.permissions.mayReply(topic) || !writesAnything(access.permissions);
    return !isPermitted(access.permissions, topic, id);
  }

  /**
   * Returns whether to leave a failed publish unacknowledged, so that the client resends it after
   * reconnecting. This is done for temporary errors, since a client does not resend after an error code. In MQTT
   * 3.1.1, it is done for every permitted message that is neither stored nor a dead letter.
   */
  #shouldResend(code: MqttRefusalCode): boolean {
    return isTransient(code) || (this.level === LEVEL_3_1_1 && code !== "not_authorized");
  }

  /**
   * Returns whether a PUBLISH repeats a QoS 2 message that the cluster has already committed.
   *
   * Such a repeat must not be rejected. A rejection tells the client that the packet identifier is free
   * (MQTT-4.3.3-9), while the cluster still remembers it. The next message with that identifier would be
   * dropped as a duplicate.
   */
  #isCommitted({ type, packetId }: ReceivedMessage): boolean {
    return type === PacketType.Pubrec && this.#committedReceipts?.has(packetId) === true;
  }

  get #committedReceipts(): Session["incoming"] | undefined {
    const { session, context } = this.#client;
    return session.isPersistent
      ? context.broker.state.sessions.byNumber(session.number)?.incoming
      : undefined;
  }
}

/**
 * Builds the message to submit for a PUBLISH. Its payload and properties reference the receive buffer, which
 * is safe because `submit` copies them before it returns.
 */
function messageOf(
  packet: PublishPacket,
  expiresAtMs: number,
  properties = packet.properties,
): OutgoingMessage {
  const { payload, contentType, qos, retain } = packet;
  return createMessage({ payload, contentType, qos, retain, expiresAtMs, properties });
}

function ackTypeOf(qos: 0 | 1 | 2): AckType | 0 {
  if (qos === 0) return 0;
  return qos === 1 ? PacketType.Puback : PacketType.Pubrec;
}
