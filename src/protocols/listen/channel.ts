/**
 * Describes a connection's transport (encryption and client certificate) to protocol code that sees only a
 * byte stream.
 */
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import { certificateOf } from "../../services/security/client-certificate.ts";
import type { ClientCertificate } from "../../services/security/credentials.ts";
import type { MaybeProxied } from "./proxy-header.ts";

export interface Channel extends MaybeProxied {
  readonly isEncrypted: boolean;
  readonly certificate: ClientCertificate | null;
}

/** A stream that runs on top of a connection, as a WebSocket does. */
export interface LayeredStream {
  /** The connection beneath the stream. */
  readonly socket: Duplex;
}

export const PLAIN: Channel = { isEncrypted: false, certificate: null };

export function channelOf(socket: Socket, takesCertificate = true): Channel {
  const channel =
    "encrypted" in socket
      ? { isEncrypted: true, certificate: takesCertificate ? certificateOf(socket) : null }
      : PLAIN;
  return (socket as MaybeProxied).isProxied ? { ...channel, isProxied: true } : channel;
}
