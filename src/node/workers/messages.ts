/** What a node and its workers say on the channel between parent and child. The feed has a connection of its own (private-port.ts). */
import { X509Certificate } from "node:crypto";
import { deserialize, serialize } from "node:v8";
import type { ServeConfig } from "../../config/config.js";
import type { Bound, PortName } from "../../protocols/listen/sharing.js";
import type { TlsService } from "../../protocols/listen/tls-service.js";
import type { CertificatePair } from "../../services/security/certificate-files.js";
import type { PrivateAddress } from "./private-port.js";

/** Only the node reads the TLS files and makes ticket keys, so that a session resumes at any worker. */
export interface SentTls {
  readonly pair: Omit<CertificatePair, "chain">;
  readonly chain: readonly string[];
  readonly material: TlsService["material"];
}

export interface Start {
  readonly name: string;
  readonly version: string;
  readonly config: ServeConfig;
  readonly localSecret: string;
  readonly clusterSecret: Uint8Array | null;
  readonly hasLoginService: boolean;
  readonly member: PrivateAddress;
  readonly ports: ReadonlyMap<PortName, Bound>;
  readonly tls: SentTls | null;
}

/** The channel carries JSON, which would lose buffers, maps and `Infinity`. */
export type Packed<Value> = string & { readonly of?: Value };

export type ToWorker =
  | { readonly kind: "start"; readonly start: Packed<Start> }
  | { readonly kind: "tls"; readonly tls: Packed<SentTls> }
  /** Comes with a socket. */
  | { readonly kind: "connection"; readonly port: PortName; readonly waitedMs: number }
  /** Comes with a listening server. */
  | { readonly kind: "borrow"; readonly listener: number; readonly port: PortName }
  | { readonly kind: "give-back"; readonly listener: number }
  | { readonly kind: "stop" };

export type FromWorker =
  /** It has loaded its code, and handles signals and messages. */
  | { readonly kind: "loaded" }
  | { readonly kind: "serving" }
  /** Since its start: the connections that it has accepted by itself, by listener, and all that have closed. */
  | { readonly kind: "counts"; readonly accepted: Readonly<Record<number, number>>; readonly closed: number }
  /** Comes with the server that it had borrowed. */
  | { readonly kind: "returned"; readonly listener: number }
  /** A JSON line of its logger. */
  | { readonly kind: "log"; readonly line: string }
  | { readonly kind: "terminated" }
  | { readonly kind: "failed"; readonly reason: string; readonly stack?: string | undefined };

export function pack<Value>(value: Value): Packed<Value> {
  return serialize(value).toString("base64");
}

export function unpack<Value>(packed: Packed<Value>): Value {
  return deserialize(Buffer.from(packed, "base64"));
}

export function sentTls({ certificate, material }: TlsService): SentTls {
  const { chain, ...pair } = certificate.pair();
  return { pair, chain: chain.map(String), material };
}

export function pairIn({ pair, chain: [first = "", ...others] }: SentTls): CertificatePair {
  return { ...pair, chain: [new X509Certificate(first), ...others.map((pem) => new X509Certificate(pem))] };
}
