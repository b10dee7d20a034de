/**
 * Reports refusals. The client gets a last packet (MQTT 5.0, 4.13): CONNACK before it is accepted, DISCONNECT after. The operator gets one log
 * line a minute for each client and cause.
 */

import { RateLimitedLog } from "../../../common/rate-limited-log.js";
import type { Clock } from "../../base/runtime/clock.js";
import type { Logger } from "../../base/runtime/logger.js";
import { withoutReplySecret } from "../../base/topic-names/topic-name.js";
import type { Warn } from "../../config/units.js";
import type { Broker } from "../../replica/broker.js";
import type { ClientEvents } from "../../services/overview/clients/events.js";
import type { Connection } from "./connection.js";
import { encodeConnack } from "./packets/connack.js";
import type { ConnectFields, ConnectPacket } from "./packets/connect.js";
import { encodeDisconnect } from "./packets/disconnect.js";
import { LEVEL_5, type ProtocolLevel } from "./packets/protocol.js";
import { Reason } from "./packets/reason-codes.js";
import {
  allowedReason,
  meaningOf,
  REFUSALS,
  type Refusal,
  type RefusalCode,
  reasonFor,
} from "./packets/refusal.js";

/** Prefixes the address that a node announces to its peers, if that is a TLS port. */
export const TLS_MARK = "mqtts://";

type OtherNodes = Pick<Broker, "otherNode">;

/** Only after CONNACK (MQTT-3.14.0-1). `null` in 3.1.1, and for a refusal without a reason code. */
export function refusalDisconnect(
  broker: OtherNodes,
  connection: Connection,
  connect: ConnectFields,
  refusal: Refusal,
): Buffer | null {
  const { reason, serverReference } = reasonAndReference(broker, connection, "disconnect", refusal);
  if (reason === null || connect.level !== LEVEL_5) return null;
  const reasonString = connect.wantsProblemInformation ? refusal.detail : undefined;
  return encodeDisconnect(reason, { reasonString, serverReference }, connect.packetBytesMax);
}

/** CONNACK with an error (3.2.2.2); `connect` is `null` when it could not be read. */
export function refusalConnack(
  broker: OtherNodes,
  connection: Connection,
  level: ProtocolLevel,
  connect: ConnectPacket | null,
  refusal: Refusal,
): Buffer | null {
  const { reason, serverReference } = reasonAndReference(broker, connection, "connack", refusal);
  if (reason === null) return null;
  const reasonString = connect?.wantsProblemInformation === true ? refusal.detail : undefined;
  const connack = { sessionPresent: false, reason, serverReference, reasonString };
  return encodeConnack(level, connack, connect?.packetBytesMax);
}

/** A reason code that the packet may carry, and a Server Reference if another node could help (4.11). */
function reasonAndReference(
  broker: OtherNodes,
  { channel }: Connection,
  packet: "connack" | "disconnect",
  { code, reason }: Refusal,
): { readonly reason: Reason | null; readonly serverReference?: string } {
  if (reason === null) return { reason };
  const other = REFUSALS[code]?.redirects ? broker.otherNode() : null;
  // A client keeps its TLS settings when it follows the reference.
  if (other?.startsWith(TLS_MARK) === channel.isEncrypted)
    return { reason: Reason.UseAnotherServer, serverReference: other.replace(TLS_MARK, "") };
  return { reason: reason === meaningOf(code) ? reasonFor(packet, code) : allowedReason(packet, reason) };
}

const DENIALS: ReadonlySet<RefusalCode> = new Set([
  "login_required",
  "login_failed",
  "not_authorized",
  "quota_exceeded",
  "rate_limited",
]);

interface RefusedClient {
  readonly id: string;
  readonly connection: Pick<Connection, "address">;
  readonly access: { readonly login: { readonly user: string } };
  readonly context: { readonly refusalLog: RateLimitedLog; readonly clientEvents?: ClientEvents };
}

interface RefusedFacts {
  readonly detail?: string | undefined;
  readonly topic?: string;
  readonly filter?: string;
  readonly payloadBytes?: number;
}

const REFUSED = {
  publish_refused: "a message was refused",
  subscribe_refused: "a subscription was refused",
  will_refused: "a will was dropped",
} as const;

/** Logs a refused message, will or subscription, and keeps it for the client's page. */
export function logRefused(
  { context, connection, id: clientId, access }: RefusedClient,
  code: RefusalCode,
  given: RefusedFacts,
  kind: keyof typeof REFUSED,
): void {
  const { user } = access.login;
  const facts = given.topic === undefined ? given : { ...given, topic: withoutReplySecret(given.topic) };
  const text = REFUSED[kind];
  context.refusalLog.warn(
    `${code} ${text} ${clientId}`,
    { clientId, ...(user !== "" && { user }), code, ...facts },
    text,
  );
  context.clientEvents?.note(
    { id: clientId, edge: "mqtt", user, address: connection.address },
    { kind, code, detail: facts.detail, topic: facts.topic ?? facts.filter },
  );
}

/** Logs a value that was taken as written but is probably a mistake. Libraries show nothing of a positive answer. */
export function warningsOf({ context, id: clientId }: RefusedClient): Warn {
  const text = "an MQTT client has sent a value that is probably a mistake";
  return (warning) => context.refusalLog.warn(`${text} ${clientId}`, { clientId, warning }, text);
}

/** Logs why a connection ended before CONNACK. */
export class RefusedConnects {
  /** A log for each code, so that many refusals with one cause do not suppress the line of another. */
  readonly #logs = new Map<RefusalCode, RateLimitedLog>();
  readonly #logger: Logger;
  readonly #clock: Clock;

  constructor(logger: Logger, clock: Clock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  /** `clientId` is "" if there is none or it cannot be read, and `null` if the other side has not begun a CONNECT. */
  log(
    { address, host }: Connection,
    clientId: string | null,
    user: string | undefined,
    { code, detail }: Refusal,
  ): void {
    if (clientId === null) {
      // Port scanners and health checks are not worth an operator's attention.
      this.#logger.debug({ address, code, detail }, "connection refused");
      return;
    }
    const log = this.#logs.get(code) ?? new RateLimitedLog(this.#logger, this.#clock);
    this.#logs.set(code, log);
    log.warn(
      `${host} ${user} ${clientId}`,
      { clientId: clientId || undefined, user, address, code, detail },
      DENIALS.has(code) ? "a login was refused" : "connection refused",
    );
  }
}
