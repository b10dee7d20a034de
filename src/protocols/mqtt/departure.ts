/** Records why an MQTT connection has ended, for the log, the client report and `$clients/`. */
import { limits } from "../../base/limits/limits.ts";
import type { StateQueries } from "../../replica/broker.ts";
import type { ClientEvents } from "../../services/overview/clients/events.ts";
import { WORKER_TIMEOUTS_SINCE } from "../../state-machine/cluster-version.ts";
import type { CloseSessionCommand } from "../../state-machine/command.ts";
import { DISCONNECTED, type DisconnectReason } from "../connection-log.ts";
import type { Connection } from "./connection.ts";
import type { LeadingMessages } from "./delivery/leading-messages.ts";
import type { DisconnectPacket } from "./packets/disconnect.ts";
import { Reason } from "./packets/reason-codes.ts";

/** Returns the disconnect reason of a client that has sent this DISCONNECT. */
export function departureOf({ reason, reasonString }: DisconnectPacket): DisconnectReason {
  if (reason === Reason.Success && reasonString === "") return DISCONNECTED;
  return { ...DISCONNECTED, clientReason: { reasonCode: reason, reasonString: recorded(reasonString) } };
}

/** Replaces control characters with spaces, and truncates a long text between two characters. */
function recorded(reasonString: string): string {
  const text = reasonString.replace(/\p{Cc}/gu, " ");
  const bytes = Buffer.alloc(limits.reasonStringBytesMax);
  const { read, written } = new TextEncoder().encodeInto(text, bytes);
  return bytes.toString("utf8", 0, written) + (read < text.length ? "…" : "");
}

/** Returns the fields of a `close-session` command that `$clients/` publishes, if it is on. */
export function announcedReasons(
  { presences }: StateQueries,
  { code, clientReason }: DisconnectReason,
): Pick<CloseSessionCommand, "reason" | "clientReason"> {
  if (!presences.announcesClients) return {};
  return clientReason === undefined ? { reason: code } : { reason: code, clientReason };
}

/** Returns the field of a `close-session` command that excuses a worker which has left with a clean DISCONNECT. */
export function blamedMessages(
  { clusterVersion }: StateQueries,
  { code, clientReason }: DisconnectReason,
  leading: LeadingMessages | null | undefined,
): Pick<CloseSessionCommand, "blamed"> {
  const isClean =
    code === DISCONNECTED.code && (clientReason?.reasonCode ?? Reason.Success) === Reason.Success;
  const blamed = leading?.positions;
  return isClean && blamed !== undefined && clusterVersion >= WORKER_TIMEOUTS_SINCE ? { blamed } : {};
}

/**
 * Records a takeover, and whether the old connection still had a client. A running client closes its side
 * when the node closes the connection. A device that has slept or restarted since then stays silent, or
 * resets the connection.
 */
export function watchTakeover(events: ClientEvents | undefined, id: string, connection: Connection): void {
  if (events === undefined) return;
  const takeover = events.takeovers.add(id, connection.host);
  (connection.socket ?? connection.stream).once("end", () => {
    takeover.wasAlive = true;
  });
}
