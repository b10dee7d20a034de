/** Writes an event stream to the body of a Fetch API `Response`. */
import { EventStreamOutlet, type Head, STREAM_HEADERS } from "./outlet.js";

/** The maximum bytes buffered for a slow client, plus one event. Further messages wait at the broker. */
const WAITING_BYTES_MAX = 64 * 1024;

export class WebOutlet extends EventStreamOutlet {
  readonly #give: (response: Response) => void;
  #hasResponded = false;
  #body: ReadableStreamDefaultController<Uint8Array> | undefined;
  /**
   * The events written during this tick. They are enqueued as one chunk, because a chunk has more overhead
   * than an event.
   */
  #unsent = "";

  constructor(request: Request, give: (response: Response) => void) {
    super();
    this.#give = give;
    // Remove the listener when the stream ends. This closure also keeps `request` alive, whose signal would
    // stop firing if it were garbage-collected.
    this.signal.addEventListener("abort", () => request.signal.removeEventListener("abort", this.end));
    request.signal.addEventListener("abort", this.end);
    if (request.signal.aborted) this.leave();
  }

  get hasResponded(): boolean {
    return this.#hasResponded;
  }

  give(response: Response): void {
    this.#hasResponded = true;
    this.#give(response);
  }

  respond(status: number, headers: Head, body?: string): void {
    this.give(new Response(body ?? null, { status, headers }));
  }

  protected open(): void {
    const body = new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#body = controller;
        },
        pull: this.drained,
        cancel: () => {
          this.#body = undefined;
          this.leave();
        },
      },
      { highWaterMark: WAITING_BYTES_MAX, size: (chunk) => chunk.length },
    );
    // Disable keep-alive, or the client would keep reconnecting to a server that is shutting down and prevent
    // it from exiting. Do so only for an empty stream: a `Request` does not reveal whether it uses HTTP/2,
    // where Node warns about this header.
    const headers = { ...STREAM_HEADERS, ...(this.isEnding && { connection: "close" }) };
    this.give(new Response(body, { headers }));
    // End the stream if nothing reads its body. If the app discards this response, the server never cancels
    // the body, and the subscription would leak.
    this.startHeartbeat(() => body.locked);
  }

  protected send(text: string): boolean {
    if (this.#unsent === "") process.nextTick(this.#flush);
    this.#unsent += text;
    return this.#unsent.length < (this.#body?.desiredSize ?? 0);
  }

  protected close(): void {
    this.#flush();
    this.#body?.close();
    this.#body = undefined;
  }

  readonly #flush = (): void => {
    if (this.#unsent !== "") this.#body?.enqueue(Buffer.from(this.#unsent));
    this.#unsent = "";
  };
}
