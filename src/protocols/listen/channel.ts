/** The protection of a connection, for the parts of a protocol server that see only its stream of bytes. */
import type { Socket } from "node:net";
import { certificateOf } from "../../services/security/client-certificate.js";
import type { ClientCertificate } from "../../services/security/credentials.js";

export interface Channel {
  readonly isEncrypted: boolean;
  readonly certificate: ClientCertificate | null;
}

export const PLAIN: Channel = { isEncrypted: false, certificate: null };

export function channelOf(socket: Socket, takesCertificate = true): Channel {
  if (!("encrypted" in socket)) return PLAIN;
  return { isEncrypted: true, certificate: takesCertificate ? certificateOf(socket) : null };
}
