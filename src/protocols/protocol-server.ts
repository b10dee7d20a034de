/** Port: a protocol server is a listener that turns bytes into commands and batches into bytes. */
import type { MqttFacts } from "../services/overview/clients/own-clients.js";
import type { Subscriber } from "../services/overview/lags.js";

/** A connected client, as GET /clients shows it. */
export interface ClientView {
  readonly id: string;
  readonly edge: "mqtt" | "sse";
  /** The version of MQTT, or that of HTTP for a stream. */
  readonly protocol?: "3.1" | "3.1.1" | "5.0" | "HTTP/1.0" | "HTTP/1.1" | "HTTP/2";
  /** "" without a login. */
  readonly user: string;
  readonly address: string;
  readonly connectedAtMs: number;
  readonly subscriptions: readonly string[];
  readonly behind: boolean;
}

/** A connected client, cheap to list: its details are computed on demand. */
export interface ConnectedClient extends Subscriber {
  view(): ClientView;
  mqttFacts?(): MqttFacts;
}

export interface ProtocolServer {
  /** Listens; resolves with `host:port`. Rejects with `FatalError` `port_taken` or `listen_failed`. */
  start(): Promise<string>;
  /** Accepts no new connections; running requests continue. */
  stopAccepting(): void;
  /** Closes every connection in the protocol's way, then the listener. */
  stop(): Promise<void>;
  readonly clientCount: number;
  clients(): readonly ConnectedClient[];
  /** Disconnects a client; false when there is none of that id. */
  kick(id: string): boolean;
}
