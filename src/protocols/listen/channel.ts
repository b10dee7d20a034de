/** The protection of a connection, for the parts of a protocol server that see only its stream of bytes. */
import type { Socket } from "node:net";
import { certificateOf } from "../../services/security/client-certificate.js";
import type { ClientCertificate } from "../../services/security/credentials.js";

export interface Channel {
  readonly isEncrypted: boolean;
  readonly certificate: ClientCertificate | null;
}

/** A stream that gathers input before it passes it on, as a WebSocket does with each message. */
export interface GatheringStream {
  readonly gatheredBytes: number;
  /** Called after each chunk from the network, with its length. */
  onGathered: (chunkBytes: number) => void;
}

export const PLAIN: Channel = { isEncrypted: false, certificate: null };

export function channelOf(socket: Socket, takesCertificate = true): Channel {
  if (!("encrypted" in socket)) return PLAIN;
  return { isEncrypted: true, certificate: takesCertificate ? certificateOf(socket) : null };
}
