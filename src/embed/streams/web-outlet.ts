/** Writes an event stream to the body of a Fetch API `Response`. */
import { EventStreamOutlet, type Head, STREAM_HEADERS } from "./outlet.ts";

/**
 * How many bytes of SSE events are buffered for a slow client. Once the buffer has reached this size, no more
 * messages are read from the broker. The last write may exceed the limit.
 */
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
    // Stop listening for the client's disconnection once the SSE stream has ended. Write `request.signal`
    // inside the callback, instead of saving the signal in a variable. That reference keeps `request` from
    // being garbage-collected, after which its signal would no longer report a disconnection.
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
    // Send `Connection: close` if this SSE response ends before its first event, as happens while the server
    // shuts down. The browser would otherwise keep retrying over the same keep-alive connection, and the
    // server would wait forever for that connection to close.
    //
    // The header is not sent on every response, because Node prints a warning for it on HTTP/2, and a Fetch
    // API `Request` does not reveal the HTTP version.
    const headers = { ...STREAM_HEADERS, ...(this.isEnding && { connection: "close" }) };
    this.give(new Response(body, { headers }));
    // Start the SSE heartbeats, and check at each one that the response body has a reader (`body.locked`). If
    // it has none, the app has discarded this `Response`, and the stream is ended so that its subscription
    // does not leak.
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
    if (this.#unsent !== "") this.#body?.enqueue(Buffer.from(this.#unsent, "latin1"));
    this.#unsent = "";
  };
}
