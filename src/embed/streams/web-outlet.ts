/** Writes an event stream to the body of a Fetch API `Response`. */
import { EventStreamOutlet, type Head, STREAM_HEADERS } from "./outlet.js";

/** The maximum bytes buffered for a slow client, plus one event. Further messages wait at the broker. */
const WAITING_BYTES_MAX = 64 * 1024;

export class WebOutlet extends EventStreamOutlet {
  readonly #give: (response: Response) => void;
  #hasResponded = false;
  #body: ReadableStreamDefaultController<Uint8Array> | undefined;
  /**
   * The SSE text written during the current event loop tick. It is passed to the response body as a single
   * chunk, because one chunk per event would be slower.
   */
  #unsent = "";

  constructor(request: Request, give: (response: Response) => void) {
    super();
    this.#give = give;
    // Stop listening for the request's abort once the SSE stream has ended. Until then, this closure keeps
    // `request` from being garbage-collected, which would stop its abort signal from firing.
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
    // Send `Connection: close` if the stream ends before it has any content, as during shutdown. Otherwise
    // the browser would keep reconnecting over this connection and prevent the server from exiting. The
    // header is not always sent, because Node warns about it on HTTP/2, and a `Request` does not reveal its
    // HTTP version.
    const headers = { ...STREAM_HEADERS, ...(this.isEnding && { connection: "close" }) };
    this.give(new Response(body, { headers }));
    // Start the SSE heartbeats, and end the stream if the response body has no reader when one is due. If the
    // app discards this `Response`, nothing ever cancels its body, and the subscription would leak.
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
