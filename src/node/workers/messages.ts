/**
 * The IPC messages between a node's main process and its workers. The replicated state is sent over a
 * separate connection (private-port.ts).
 */
import { X509Certificate } from "node:crypto";
import { deserialize, serialize } from "node:v8";
import type { ServeConfig } from "../../config/config.ts";
import type { ClusterSecret } from "../../config/secret-file.ts";
import type { BoundAddress, PortName } from "../../protocols/listen/sharing.ts";
import type { TlsService } from "../../protocols/listen/tls-service.ts";
import type { CertificatePair } from "../../services/security/certificate-files.ts";
import type { KnownAuthorities } from "../../services/security/client-chains.ts";
import type { PrivateAddress } from "./private-port.ts";

/**
 * The TLS configuration that the main process sends to each worker. Workers do not read the TLS files or
 * generate session ticket keys themselves. All thus have the same keys, so a client can resume its TLS
 * session on any worker.
 */
export interface SentTls {
  readonly pair: Omit<CertificatePair, "chain">;
  readonly chain: readonly string[];
  readonly material: TlsService["material"];
  readonly authorities: KnownAuthorities;
}

export interface WorkerStartParams {
  readonly name: string;
  readonly version: string;
  readonly config: ServeConfig;
  readonly localSecret: string;
  readonly clusterSecret: ClusterSecret | null;
  readonly hasLoginService: boolean;
  readonly member: PrivateAddress;
  readonly ports: ReadonlyMap<PortName, BoundAddress>;
  readonly tls: SentTls | null;
}

/**
 * A value encoded as a string, to be sent to a worker process. Node's IPC channel would convert the plain
 * value to JSON, which loses buffers, maps and `Infinity`.
 */
export type Serialized<Value> = string & { readonly of?: Value };

export type ToWorker =
  | { readonly kind: "start"; readonly start: Serialized<WorkerStartParams> }
  | { readonly kind: "tls"; readonly tls: Serialized<SentTls> }
  /** Passes a client connection to the worker. The socket is attached to the message. */
  | { readonly kind: "connection"; readonly port: PortName; readonly waitedMs: number }
  /**
   * Shares a listening socket with the worker process, so that it accepts client connections itself instead
   * of getting them from the main process. The socket is attached to this IPC message.
   */
  | { readonly kind: "borrow"; readonly listener: number; readonly port: PortName }
  | { readonly kind: "give-back"; readonly listener: number }
  | { readonly kind: "stop" };

export type FromWorker =
  /** Reports that the worker has loaded its code and now handles signals and messages. */
  | { readonly kind: "loaded" }
  | { readonly kind: "serving" }
  /**
   * Tells the main process how many client connections this worker has accepted and closed since it started.
   * `accepted` has one count per listening socket, and excludes connections that the main process passed to
   * the worker. `closed` counts connections of both kinds.
   */
  | { readonly kind: "counts"; readonly accepted: Readonly<Record<number, number>>; readonly closed: number }
  /** Gives a borrowed listening server back to the main process. The server is attached to the message. */
  | { readonly kind: "returned"; readonly listener: number }
  /** Carries an intermediate CA that a client has sent, which the other workers need to resume its TLS session. */
  | { readonly kind: "intermediate"; readonly pem: string }
  /** Carries one JSON log line, for the main process to write. */
  | { readonly kind: "log"; readonly line: string }
  | { readonly kind: "terminated" }
  | { readonly kind: "failed"; readonly reason: string; readonly stack?: string | undefined };

export function serializeForIpc<Value>(value: Value): Serialized<Value> {
  return serialize(value).toString("base64");
}

export function deserializeFromIpc<Value>(serialized: Serialized<Value>): Value {
  return deserialize(Buffer.from(serialized, "base64"));
}

export function sentTls({ certificate, material }: TlsService): SentTls {
  const { chain, ...pair } = certificate.pair();
  return { pair, chain: chain.map(String), material, authorities: certificate.clientChains.known };
}

export function pairIn({ pair, chain: [first = "", ...others] }: SentTls): CertificatePair {
  return { ...pair, chain: [new X509Certificate(first), ...others.map((pem) => new X509Certificate(pem))] };
}
