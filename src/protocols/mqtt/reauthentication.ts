/**
 * Renews the token of a live connection (MQTT 5.0, 4.12.1). Reading pauses until the cluster has committed the new
 * identity, so every packet after the AUTH is checked with the new permissions. Delivery goes on meanwhile.
 */
import type { Identity } from "../../base/access/model.ts";
import { ERROR_CODES } from "../../base/errors.ts";
import { authenticate } from "./authentication.ts";
import { Pause } from "./connection.ts";
import { AUTH_SUCCESS, decodeAuth, TOKEN_METHOD } from "./packets/auth.ts";
import type { ConnectPacket } from "./packets/connect.ts";
import { protocolError } from "./packets/field-reader.ts";
import { Reason } from "./packets/reason-codes.ts";
import { PacketRefused } from "./packets/refusal.ts";
import type { SubscribingClient } from "./subscriptions.ts";

interface RenewingClient extends SubscribingClient {
  /** Applies the connection's new permissions to its subscriptions. */
  permissionsChanged(): void;
}

/** Throws `PacketRefused` if CONNECT names an Authentication Method that cannot be used (MQTT-4.12.0-1). */
export function assertKnownMethod({ authMethod }: ConnectPacket): void {
  if (authMethod === null) return;
  if (authMethod !== TOKEN_METHOD)
    throw new PacketRefused(
      "bad_authentication_method",
      `the only authentication method is "${TOKEN_METHOD}"`,
    );
}

/** Handles an AUTH packet. Any failure closes the connection (MQTT-4.12.1-2). Throws `PacketRefused`. */
export function handleAuth(client: RenewingClient, bytes: Buffer, start: number, end: number): void {
  const { context, connection, connect } = client;
  const { reason, method, token } = decodeAuth(bytes, start, end);
  if (connect.authMethod === null)
    throw protocolError("AUTH, although CONNECT named no authentication method (MQTT-4.12.0-7)");
  if (method !== connect.authMethod)
    throw protocolError("AUTH with another method than CONNECT (MQTT-4.12.1-1)");
  if (reason !== Reason.ReAuthenticate) throw protocolError("AUTH continues an exchange that was not begun");
  if (token === "") throw protocolError("AUTH without a token as its Authentication Data");
  const logIn = (): Identity | Promise<Identity> =>
    context.gate.logIn({ kind: "bearer", token }, connection.host);
  authenticate(connection, logIn, (identity) => renew(client, identity));
}

function renew(client: RenewingClient, identity: Identity): void {
  const { context, connection, access, id } = client;
  const { gate, broker } = context;
  if (identity.user !== access.identity.user)
    throw new PacketRefused("not_authorized", "the new token is another user's: connect again with it");
  if (!gate.admits(identity))
    throw new PacketRefused("login_failed", gate.whyRefused(identity) ?? ERROR_CODES.login_failed);
  connection.pause(Pause.Opening);
  const { number: session, epoch } = client.session;
  broker.submit({ kind: "reauthenticate", session, epoch, identity }, (result) => {
    if (!connection.isOpen) return;
    if (result.kind === "failed") {
      client.fail(result.code, result.detail ?? "the token could not be renewed: connect again with it");
      return;
    }
    connection.attempt(() => {
      // A later command of the same log entry may have revoked the new token.
      if (!gate.admits(identity)) throw new PacketRefused("login_failed", ERROR_CODES.login_failed);
      access.renew(context.presences, identity, id);
      client.permissionsChanged();
      client.respond(AUTH_SUCCESS);
      client.unpause(Pause.Opening);
    });
  });
}
