/**
 * The public types of `jangada/server`. They use no Node.js types, so that a project can import them without
 * installing `@types/node`.
 */
/// <reference lib="esnext.disposable" preserve="true" />
import type { AnyTopics, Jangada, TopicDeclaration } from "jangada";
import type { Authenticate } from "../services/security/login-question.ts";
import type { BrokerSettings } from "./settings.ts";

export interface BrokerOptions<Declared extends TopicDeclaration = AnyTopics> extends BrokerSettings {
  /**
   * The result of `defineTopics`, for the broker's `client`. To make the broker enforce it for all publishers, also
   * call `client.schemas.apply`.
   */
  readonly topics?: Declared | undefined;
  /**
   * The broker's memory limit within this process, in bytes or as a string such as "512MiB". At the limit,
   * the broker rejects requests that need more memory. The default is 1 GiB, or half of the container's
   * memory if that is less.
   */
  readonly memory?: number | string | undefined;
  /**
   * The logger that receives log lines at `logLevel` and above, and audit events. Without a logger, the
   * broker logs nothing.
   */
  readonly logger?: BrokerLogger | undefined;
  /** A callback that authenticates clients. If it is set, every client must authenticate. */
  readonly authenticate?: Authenticate | undefined;
  /**
   * A signal that cancels startup, which may otherwise wait indefinitely for other nodes. It has no effect
   * once the broker has started.
   */
  readonly signal?: AbortSignal | undefined;
}

type Level = "debug" | "info" | "warn" | "error";

/**
 * A logger for the broker. If it has a `fatal` method, like pino and Fastify's logger, it is called with the
 * fields first. Any other logger, such as `console` or winston, is called with the message first.
 */
export type BrokerLogger =
  | Readonly<Record<Level | "fatal", (facts: object, text: string) => unknown>>
  | Readonly<Record<Level, (text: string, facts: object) => unknown>>;

export type Role = "leader" | "voter" | "learner" | "edge";

/**
 * The addresses at which programs on this machine can connect to the broker. They need credentials, unless the
 * options name a port or set `allowAnonymous`.
 */
export interface Addresses {
  readonly nodeId: string;
  /** The base URL for HTTP, the dashboard and MQTT over WebSocket, such as `http://127.0.0.1:40321`. */
  readonly url: string;
  readonly mqttUrl: string;
  /** The base URL for HTTPS. Like `mqttsUrl`, it is `null` unless `tlsCert` is set. */
  readonly httpsUrl: string | null;
  readonly mqttsUrl: string | null;
  /** The `host:port` on which the broker listens for other nodes, or `null` if it has no peer listener. */
  readonly peer: string | null;
}

export interface BrokerEvents {
  /**
   * Emitted when the broker has closed because of a fatal error. Without a listener, the error becomes a
   * process warning, never an exception.
   */
  error: [error: BrokerError];
  /** Emitted when the broker has closed, for any reason. */
  close: [];
}

type Listen<Self> = <Name extends keyof BrokerEvents>(
  name: Name,
  listener: (...values: BrokerEvents[Name]) => void,
) => Self;

export interface Broker<Declared extends TopicDeclaration = AnyTopics> extends Addresses, AsyncDisposable {
  /**
   * A client for this broker, authenticated as an administrator. Its subscriptions end when the broker
   * closes.
   */
  readonly client: Jangada<Declared>;
  /**
   * The absolute path of the data directory. It is `null` for an edge node, which serves clients but stores
   * nothing on disk.
   */
  readonly dataDir: string | null;
  /**
   * Returns the broker's current role in its cluster. A standalone broker is the leader. Rejects with the
   * code `closed` if the broker is closed.
   */
  role(): Promise<Role>;
  /**
   * Shuts the broker down: completes pending requests, disconnects all clients and removes a temporary data
   * directory. It is safe to call repeatedly. Rejects with `BrokerError` if the shutdown was not clean, but
   * the broker is closed either way.
   */
  close(): Promise<void>;
  readonly on: Listen<this>;
  readonly once: Listen<this>;
  readonly off: Listen<this>;
}

/** An error that prevents a broker from starting or continuing. docs/reference/errors.md lists the codes. */
export class BrokerError extends Error {
  readonly code: string;

  constructor(code: string, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.name = "BrokerError";
    this.code = code;
  }
}
