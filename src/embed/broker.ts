/** The public types of `jangada/server`. They name no type of Node, so a project needs no further typings. */
/// <reference lib="esnext.disposable" preserve="true" />
import type { Jangada } from "jangada";
import type { Authenticate } from "../services/security/login-question.js";
import type { BrokerSettings } from "./settings.js";

export interface BrokerOptions extends BrokerSettings {
  /**
   * The broker's part of this process's memory, in bytes or as in "512MiB". A broker that has filled it refuses to grow. By default it is
   * 1 GiB, or half of the container's memory if that is less.
   */
  readonly memory?: number | string | undefined;
  /** Gets the log lines of `logLevel` and above, and the audit lines. Without a logger the broker writes nothing. */
  readonly logger?: BrokerLogger | undefined;
  /** Decides logins. With it, every client has to log in. */
  readonly authenticate?: Authenticate | undefined;
  /** Calls the start off, which may wait for other nodes without a limit. It has no effect on a broker that has started. */
  readonly signal?: AbortSignal | undefined;
}

type Level = "debug" | "info" | "warn" | "error";

/** A logger that has `fatal`, as pino and Fastify's do, gets the facts first. Any other, such as `console` or winston, gets the text first. */
export type BrokerLogger =
  | Readonly<Record<Level | "fatal", (facts: object, text: string) => unknown>>
  | Readonly<Record<Level, (text: string, facts: object) => unknown>>;

export type Role = "leader" | "voter" | "learner" | "edge";

/** Where a program on this machine reaches the broker. */
export interface Addresses {
  readonly nodeId: string;
  /** HTTP, the dashboard and MQTT over WebSocket, as in "http://127.0.0.1:40321". */
  readonly url: string;
  readonly mqttUrl: string;
  /** These two are `null` without `tlsCert`. */
  readonly httpsUrl: string | null;
  readonly mqttsUrl: string | null;
  /** The `host:port` on which it listens for other nodes; `null` if it does not. */
  readonly peer: string | null;
}

export interface BrokerEvents {
  /** The broker cannot go on, and has closed. Without a listener this becomes a warning of the process, and never an exception. */
  error: [error: BrokerError];
  /** The broker has closed, for whatever reason. */
  close: [];
}

type Listen<Self> = <Name extends keyof BrokerEvents>(
  name: Name,
  listener: (...values: BrokerEvents[Name]) => void,
) => Self;

export interface Broker extends Addresses, AsyncDisposable {
  /** Logged in as an administrator. Its subscriptions end when the broker closes. */
  readonly client: Jangada;
  /** The absolute path of the data directory; `null` for an edge. */
  readonly dataDir: string | null;
  /** The broker's part in its cluster now. A broker that runs alone is its leader. Rejects with `closed`. */
  role(): Promise<Role>;
  /**
   * Answers what is pending, disconnects all clients and removes a temporary folder. It may be called again. Rejects with
   * `BrokerError` if the stop was not clean; the broker is closed then too.
   */
  close(): Promise<void>;
  readonly on: Listen<this>;
  readonly once: Listen<this>;
  readonly off: Listen<this>;
}

/** A broker cannot start, or cannot go on. docs/reference/errors.md lists the codes. */
export class BrokerError extends Error {
  readonly code: string;

  constructor(code: string, message: string, options?: { readonly cause?: unknown }) {
    super(message, options);
    this.name = "BrokerError";
    this.code = code;
  }
}
