/**
 * Reports rejections to clients and operators. The client receives a final packet (MQTT 5.0, 4.13): CONNACK
 * before it is accepted, and DISCONNECT afterwards. The log gets one line per minute for each client and
 * cause.
 */

import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import type { Warn } from "../../../common/units.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { ProtocolMetrics } from "../../base/runtime/metrics.ts";
import { withoutReplySecret } from "../../base/topic-names/topic-name.ts";
import type { NodeBroker } from "../../replica/broker.ts";
import type { ClientEvents } from "../../services/overview/clients/events.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { Connection } from "./connection.ts";
import { encodeConnack } from "./packets/connack.ts";
import type { ConnectFields, ConnectPacket } from "./packets/connect.ts";
import { encodeDisconnect } from "./packets/disconnect.ts";
import { LEVEL_5, type ProtocolLevel } from "./packets/protocol.ts";
import { Reason } from "./packets/reason-codes.ts";
import {
  allowedReason,
  type MqttRefusal,
  type MqttRefusalCode,
  preferredReasonOf,
  REFUSALS,
  reasonFor,
} from "./packets/refusal.ts";

/** The prefix that marks the MQTT address that a node advertises to its peers as a TLS port. */
export const TLS_MARK = "mqtts://";

type OtherNodes = Pick<NodeBroker, "otherNode">;

/**
 * Encodes the DISCONNECT that reports an error, which may be sent only after CONNACK (MQTT-3.14.0-1). Returns
 * `null` for MQTT 3.1.1, or if the error has no reason code.
 */
export function refusalDisconnect(
  broker: OtherNodes,
  connection: Connection,
  connect: ConnectFields,
  refusal: MqttRefusal,
): Buffer | null {
  const { reason, serverReference } = reasonAndReference(broker, connection, "disconnect", refusal);
  if (reason === null || connect.level !== LEVEL_5) return null;
  const reasonString = connect.wantsProblemInformation ? refusal.detail : undefined;
  return encodeDisconnect(reason, { reasonString, serverReference }, connect.packetBytesMax);
}

/**
 * Encodes the CONNACK that rejects a connection (MQTT 5.0, 3.2.2.2). `connect` is `null` if the CONNECT could
 * not be decoded.
 */
export function refusalConnack(
  broker: OtherNodes,
  connection: Connection,
  level: ProtocolLevel,
  connect: ConnectPacket | null,
  refusal: MqttRefusal,
): Buffer | null {
  const { reason, serverReference } = reasonAndReference(broker, connection, "connack", refusal);
  if (reason === null) return null;
  const reasonString = connect?.wantsProblemInformation === true ? refusal.detail : undefined;
  const connack = { sessionPresent: false, reason, serverReference, reasonString };
  return encodeConnack(level, connack, connect?.packetBytesMax);
}

/**
 * Returns a reason code that `packet` may carry for the error, and a Server Reference if another node could
 * serve the client (MQTT 5.0, 4.11).
 */
function reasonAndReference(
  broker: OtherNodes,
  { channel }: Connection,
  packet: "connack" | "disconnect",
  { code, reason }: MqttRefusal,
): { readonly reason: Reason | null; readonly serverReference?: string } {
  if (reason === null) return { reason };
  const other = REFUSALS[code]?.redirects ? broker.otherNode() : null;
  // Redirect only from TLS to TLS or from plain to plain, because a client keeps its TLS settings when it
  // follows a Server Reference.
  if (other?.startsWith(TLS_MARK) === channel.isEncrypted)
    return { reason: Reason.UseAnotherServer, serverReference: other.replace(TLS_MARK, "") };
  return {
    reason: reason === preferredReasonOf(code) ? reasonFor(packet, code) : allowedReason(packet, reason),
  };
}

const DENIALS: ReadonlySet<MqttRefusalCode> = new Set([
  "login_required",
  "login_failed",
  "not_authorized",
  "quota_exceeded",
  "rate_limited",
]);

interface RefusedClient {
  readonly id: string;
  readonly connection: Pick<Connection, "address">;
  readonly access: { readonly identity: { readonly user: string } };
  readonly context: { readonly refusalLog: RateLimitedLog; readonly clientEvents?: ClientEvents };
}

interface RefusedFacts {
  readonly detail?: string | undefined;
  readonly topic?: string;
  readonly filter?: string;
  readonly payloadBytes?: number;
  readonly messages?: number;
}

const REFUSED = {
  publish_refused: "a message was refused",
  subscribe_refused: "a subscription was refused",
  will_refused: "a will was dropped",
} as const;

/** Logs a rejected message, will message or subscription, and records it in the client's event history. */
export function logRefused(
  { context, connection, id: clientId, access }: RefusedClient,
  code: MqttRefusalCode,
  given: RefusedFacts,
  kind: keyof typeof REFUSED,
): void {
  const { user } = access.identity;
  const facts = given.topic === undefined ? given : { ...given, topic: withoutReplySecret(given.topic) };
  const text = REFUSED[kind];
  context.refusalLog.warn(
    `${code} ${text} ${clientId}`,
    { clientId, ...(user !== "" && { user }), code, ...facts },
    text,
  );
  context.clientEvents?.note(
    { id: clientId, edge: "mqtt", user, address: connection.address },
    {
      kind,
      code,
      detail: facts.detail,
      topic: facts.topic ?? facts.filter,
    },
  );
}

/** Logs a message that exceeds the client's Maximum Packet Size, and records it for the client's report. */
export function reportTooLarge(
  { context, id: clientId }: RefusedClient,
  { topic, payload, position, timestampMs }: StoredMessage,
  maximumPacketSize: number,
  isCertain: boolean,
): void {
  const text = "a message was not sent, because it exceeds the client's Maximum Packet Size";
  const facts = { topic: withoutReplySecret(topic.name), payloadBytes: payload.length, maximumPacketSize };
  context.refusalLog.warn(`${text} ${clientId}`, { clientId, code: "packet_too_large", ...facts }, text);
  context.clientEvents?.noteOversized(clientId, { topic: topic.name, position, timestampMs, isCertain });
}

/** Counts and logs publishes that were dropped instead of waiting for the rate limit. */
export function reportDiscarded(
  client: RefusedClient & { readonly context: { readonly metrics: ProtocolMetrics } },
  messages: number,
  cause = "the connection was closed",
): void {
  const detail = `${cause} while publishes were waiting for the user's rate limit; publish less, or raise the rate with \`jangada user limit\``;
  client.context.metrics.dropped("rate_limited", messages);
  logRefused(client, "rate_limited", { detail, messages }, "publish_refused");
}

/**
 * Returns a function that logs a warning when this client sends a valid but probably mistaken value. The
 * warning goes to the log because client libraries do not show the details of a successful acknowledgement.
 */
export function clientWarningLogger({ context, id: clientId }: RefusedClient): Warn {
  const text = "an MQTT client has sent a value that is probably a mistake";
  return (warning) => context.refusalLog.warn(`${text} ${clientId}`, { clientId, warning }, text);
}

/** Logs why a connection ended before CONNACK. */
export class RefusedConnects {
  /**
   * One rate-limited log per error code, so that a flood of one error does not suppress the log lines of
   * another.
   */
  readonly #logs = new Map<MqttRefusalCode, RateLimitedLog>();
  readonly #logger: Logger;
  readonly #clock: Clock;

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  /**
   * Logs a rejected connection. `clientId` is "" if the id is missing or unreadable, and `null` if the peer
   * never started a CONNECT.
   */
  log(
    { address, host }: Connection,
    clientId: string | null,
    user: string | undefined,
    { code, detail }: MqttRefusal,
  ): void {
    if (clientId === null) {
      // Log at debug level, because port scanners and health checks need no attention from an operator.
      this.#logger.debug({ address, code, detail }, "connection refused");
      return;
    }
    const log = this.#logs.getOrInsertComputed(code, () => new RateLimitedLog(this.#logger, this.#clock));
    log.warn(
      `${host} ${user} ${clientId}`,
      { clientId: clientId || undefined, user, address, code, detail },
      DENIALS.has(code) ? "a login was refused" : "connection refused",
    );
  }
}
