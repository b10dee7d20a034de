/**
 * The base class for writing an event stream to an HTTP response. Each kind of server has its own subclass.
 */
import type { JangadaError } from "jangada";

export type Head = Readonly<Record<string, string>>;

export const STREAM_HEADERS: Head = {
  "content-type": "text/event-stream",
  // `no-transform` disables compression, which would buffer the events.
  "cache-control": "no-store, no-cache, no-transform",
  "x-content-type-options": "nosniff",
  // Disable nginx's response buffering, which would delay the events.
  "x-accel-buffering": "no",
};

/**
 * The base SSE reconnection delay. Each client gets a random value of one to two times this, so that clients
 * do not all reconnect at once.
 */
const RETRY_MS = 1_000;
/** The interval between heartbeats. Proxies commonly close a connection after 30 or 60 idle seconds. */
const HEARTBEAT_MS = 15_000;

export abstract class EventStreamOutlet {
  /**
   * Whether `end()` has been called on this SSE response. If nothing was written before that, `open()`
   * already sees it as true, and so knows that the stream is empty.
   */
  protected isEnding = false;
  readonly #over = new AbortController();
  #hasBegun = false;
  #isFull = false;
  #onDrain: (() => void) | undefined;
  #heartbeat: NodeJS.Timeout | undefined;

  /** Whether the app has already sent its own response to the request. */
  abstract get hasResponded(): boolean;
  /** Sends a complete HTTP response instead of the event stream. */
  abstract respond(status: number, head: Head, body?: string): unknown;
  /** Sends the response headers of the event stream. */
  protected abstract open(): void;
  /**
   * Writes text to the response. Returns false on backpressure; the subclass then calls `drained` when
   * writing can continue.
   */
  protected abstract send(text: string): boolean;
  /** Ends the response. It must be safe to call repeatedly, and after the client has disconnected. */
  protected abstract close(): void;

  /** A signal that is aborted when the stream has ended or the client has disconnected. */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  /**
   * Whether the stream's headers were sent, after which an error can no longer be reported as an HTTP status.
   */
  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /**
   * Logs the error, and responds with only its status and code. The message is meant for the app's developer,
   * and may name other users' topics.
   */
  refuse({ status = 500, code }: JangadaError, log: () => void): void {
    log();
    const head = { "content-type": "application/problem+json", "cache-control": "no-store" };
    if (!this.hasResponded) this.respond(status, head, JSON.stringify({ status, code }));
  }

  /** Writes text to the stream. The first call also sends the response headers, even if `text` is empty. */
  write(text: string): void {
    // Abandon the stream if the app has sent its own response meanwhile, for example after a timeout.
    if (!this.#hasBegun && this.hasResponded) this.leave();
    if (this.signal.aborted) return;
    const all = this.#hasBegun ? text : this.#begin() + text;
    if (all !== "") this.#isFull = !this.send(all);
  }

  /**
   * Waits out backpressure: resolves when the client can accept more data or has disconnected. Returns
   * `undefined` if there is no need to wait.
   */
  waitForDrain(): Promise<void> | undefined {
    if (!this.#isFull) return undefined;
    return new Promise((resolve) => {
      this.#onDrain = resolve;
    });
  }

  /**
   * Ends the stream. Even a stream that never started gets status 200, because browsers do not reconnect
   * after any other status.
   */
  readonly end = (): void => {
    this.isEnding = true;
    this.write("");
    this.leave();
    if (this.#hasBegun) this.close();
  };

  protected readonly drained = (): void => {
    this.#isFull = false;
    this.#onDrain?.();
  };

  protected leave(): void {
    clearInterval(this.#heartbeat);
    this.#over.abort();
    this.drained();
  }

  /**
   * Starts sending heartbeat comments to keep an idle connection open. The stream ends if `isRead` returns
   * false when a heartbeat is due.
   */
  protected startHeartbeat(isRead = (): boolean => true): void {
    this.#heartbeat = setInterval(() => {
      if (!isRead()) this.end();
      else if (!this.#isFull) this.write(": heartbeat\n\n");
    }, HEARTBEAT_MS).unref();
  }

  #begin(): string {
    this.#hasBegun = true;
    this.open();
    return `retry: ${Math.round(RETRY_MS * (1 + Math.random()))}\n`;
  }
}
