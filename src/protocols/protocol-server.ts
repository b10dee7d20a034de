/**
 * Defines the interface that the MQTT and HTTP servers implement. A protocol server decodes client input into
 * commands, and encodes message batches for subscribers.
 */
import type { CertificateId } from "../base/access/model.ts";
import type { MqttFacts } from "../services/overview/clients/own-clients.ts";
import type { MeteredSubscriber } from "../services/overview/statistics/lags.ts";

/** A connected client, as GET /clients shows it. */
export interface ClientView {
  readonly id: string;
  readonly edge: "mqtt" | "sse";
  /** The protocol version: the MQTT version of an MQTT client, or the HTTP version of an SSE client. */
  readonly protocol?: "3.1" | "3.1.1" | "5.0" | "HTTP/1.0" | "HTTP/1.1" | "HTTP/2";
  /** The user name, or "" for an unauthenticated client. */
  readonly user: string;
  readonly address: string;
  readonly connectedAtMs: number;
  readonly subscriptions: readonly string[];
  readonly behind: boolean;
}

/** A connected client, cheap to list: its details are computed on demand. */
export interface ConnectedClient extends MeteredSubscriber {
  view(): ClientView;
  /** Returns the client certificate with which it has authenticated, if any. */
  certificate?(): CertificateId | undefined;
  mqttFacts?(): MqttFacts;
}

export interface ProtocolServer {
  /**
   * Starts listening, and resolves to `host:port`. Rejects with the `FatalError` `port_taken` or
   * `listen_failed`.
   */
  start(): Promise<string>;
  /** Accepts no new connections; running requests continue. */
  stopAccepting(): void;
  /** Stops accepting connections, and then closes the open ones gracefully according to their protocol. */
  stop(): Promise<void>;
  readonly clientCount: number;
  clients(): readonly ConnectedClient[];
  /** Disconnects the client with this id. Returns false if there is none. */
  kick(id: string): boolean;
}
