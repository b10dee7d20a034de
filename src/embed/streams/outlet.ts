/** The response of one stream. Each kind of server has a subclass that knows how to write to it. */
import type { JangadaError } from "jangada";

export type Head = Readonly<Record<string, string>>;

export const STREAM_HEADERS: Head = {
  "content-type": "text/event-stream",
  // `no-transform` keeps compression, which holds events back, away from the stream.
  "cache-control": "no-store, no-cache, no-transform",
  "x-content-type-options": "nosniff",
  // Otherwise nginx holds events back.
  "x-accel-buffering": "no",
};

/** Readers wait between one and two of these before they reconnect, so that they do not all return at once. */
const RETRY_MS = 1_000;
/** Proxies commonly close a connection after 30 or 60 quiet seconds. */
const HEARTBEAT_MS = 15_000;

export abstract class Outlet {
  /** True already in `open` if the stream ends as it begins. */
  protected isEnding = false;
  readonly #over = new AbortController();
  #hasBegun = false;
  #isFull = false;
  #onRoom: (() => void) | undefined;
  #heartbeat: NodeJS.Timeout | undefined;

  /** Whether the app has given an answer of its own. */
  abstract get isAnswered(): boolean;
  /** A whole answer in place of the stream. */
  abstract answer(status: number, head: Head, body?: string): unknown;
  /** Sends the head of the stream. */
  protected abstract open(): void;
  /** False if the reader has to take some first, which `drained` then tells. */
  protected abstract send(text: string): boolean;
  /** May be called again, and after the reader has left. */
  protected abstract close(): void;

  /** Aborted when nothing more is written. */
  get signal(): AbortSignal {
    return this.#over.signal;
  }

  /** From then on a failure can no longer be answered with a status. */
  get hasBegun(): boolean {
    return this.#hasBegun;
  }

  /** Tells only the code: the message is for the app's developer, and may name other users' topics. */
  refuse({ status = 500, code }: JangadaError, log: () => void): void {
    log();
    const head = { "content-type": "application/problem+json", "cache-control": "no-store" };
    if (!this.isAnswered) this.answer(status, head, JSON.stringify({ status, code }));
  }

  /** Sends the head first, even with an empty text. */
  write(text: string): void {
    // The app may have answered meanwhile, as after a time-out of its own.
    if (!this.#hasBegun && this.isAnswered) this.leave();
    if (this.signal.aborted) return;
    const all = this.#hasBegun ? text : this.#begin() + text;
    if (all !== "") this.#isFull = !this.send(all);
  }

  /** Resolves when the reader can take more, or has left. */
  room(): Promise<void> | undefined {
    if (!this.#isFull) return undefined;
    return new Promise((resolve) => {
      this.#onRoom = resolve;
    });
  }

  /** Even a stream that never began gets status 200, since a browser gives up after any other. It will ask again. */
  readonly end = (): void => {
    this.isEnding = true;
    this.write("");
    this.leave();
    if (this.#hasBegun) this.close();
  };

  protected readonly drained = (): void => {
    this.#isFull = false;
    this.#onRoom?.();
  };

  protected leave(): void {
    clearInterval(this.#heartbeat);
    this.#over.abort();
    this.drained();
  }

  /** Starts the comments that keep a quiet connection open. The stream ends if `isRead` is false when one is due. */
  protected beat(isRead = (): boolean => true): void {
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
