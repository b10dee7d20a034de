/**
 * Writes a log line and records an event for each client that connects or disconnects, in every protocol.
 * During a connection storm, lines above a rate limit are counted instead of written.
 */

import type { Cancel, Clock } from "../base/runtime/clock.ts";
import type { Logger } from "../base/runtime/logger.ts";
import type { ClientEventInput, ClientEvents } from "../services/overview/clients/events.ts";
import type { ClientReason } from "../state-machine/sessions/commands.ts";
import type { ClientView } from "./protocol-server.ts";

/**
 * The maximum number of connect and disconnect log lines per `PERIOD_MS`. Logging is synchronous, so a
 * reconnecting fleet must not produce a line for every device.
 */
export const LINES_PER_PERIOD_MAX = 1_000;
export const PERIOD_MS = 10_000;

export type LoggedClient = Pick<ClientView, "id" | "user" | "address">;

/** Why a connection has ended. */
export interface DisconnectReason {
  readonly code: string;
  readonly detail: string;
  /** The reason that an MQTT 5 client gave in its DISCONNECT. Absent for a plain normal disconnect. */
  readonly clientReason?: ClientReason;
}

export const DISCONNECTED = { code: "disconnected", detail: "the client ended the connection" } as const;
export const KICKED = { code: "kicked", detail: "disconnected by an operator" } as const;
export const STOPPING = { code: "shutting_down", detail: "the node is stopping" } as const;

/**
 * Returns the disconnect reason for a connection whose stream failed with `error`. Returns `otherwise` if
 * `error` is `null`, which means that the peer closed the connection cleanly.
 */
export function connectionLost(
  error: NodeJS.ErrnoException | null,
  otherwise: DisconnectReason,
): DisconnectReason {
  if (error === null) return otherwise;
  return { code: "connection_lost", detail: `the connection broke (${error.code ?? error.message})` };
}

export class ConnectionLog {
  readonly #logger: Logger;
  readonly #clock: Clock;
  readonly #edge: ClientView["edge"];
  readonly #events: ClientEvents | undefined;
  #periodEndsMs = Number.NEGATIVE_INFINITY;
  #lines = 0;
  #arrivalsLeftOut = 0;
  /** The number of suppressed disconnect log lines, by reason code. */
  #departuresLeftOut: Record<string, number> = {};
  /** Cancels the timer that reports suppressed log lines. It is `null` while there are none to report. */
  #cancelReport: Cancel | null = null;

  constructor(logger: Logger, clock: Clock, edge: ClientView["edge"], events?: ClientEvents) {
    this.#events = events;
    this.#logger = logger;
    this.#clock = clock;
    this.#edge = edge;
  }

  /** Logs that a client has connected. `facts` holds additional, protocol-specific log fields. */
  arrived(client: LoggedClient, facts: object): void {
    this.#note(client, { kind: "connected" });
    if (this.#takeLine()) this.#write(client, facts, "client connected");
    else this.#arrivalsLeftOut += 1;
  }

  left(client: LoggedClient, { code, detail, clientReason }: DisconnectReason): void {
    this.#note(client, { kind: "disconnected", code, detail, clientReason });
    if (this.#takeLine()) this.#write(client, { code, detail, ...clientReason }, "client disconnected");
    else this.#departuresLeftOut[code] = (this.#departuresLeftOut[code] ?? 0) + 1;
  }

  /**
   * Logs how many client connects and disconnects went unlogged because too many happened at once. Does
   * nothing if there were none. It runs at the end of the log's rate limit period, and when the MQTT or HTTP
   * server stops.
   */
  report(): void {
    if (this.#cancelReport === null) return;
    this.#cancelReport();
    this.#cancelReport = null;
    this.#logger.info(
      { edge: this.#edge, connected: this.#arrivalsLeftOut, disconnected: this.#departuresLeftOut },
      "more clients connected or disconnected than are logged one by one",
    );
    this.#arrivalsLeftOut = 0;
    this.#departuresLeftOut = {};
  }

  #note({ id, user, address }: LoggedClient, happening: ClientEventInput): void {
    this.#events?.note({ id, edge: this.#edge, user, address }, happening);
  }

  #write({ id: clientId, user, address }: LoggedClient, facts: object, text: string): void {
    this.#logger.info({ edge: this.#edge, clientId, user: user || undefined, address, ...facts }, text);
  }

  #takeLine(): boolean {
    const nowMs = this.#clock.monotonicMs();
    if (nowMs >= this.#periodEndsMs) {
      this.report();
      this.#periodEndsMs = nowMs + PERIOD_MS;
      this.#lines = 0;
    }
    this.#lines += 1;
    if (this.#lines <= LINES_PER_PERIOD_MAX) return true;
    this.#cancelReport ??= this.#clock.after(this.#periodEndsMs - nowMs, () => this.report());
    return false;
  }
}
