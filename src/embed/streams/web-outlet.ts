/** A stream as the body of a standard `Response`. */
import { type Head, Outlet, STREAM_HEADERS } from "./outlet.js";

/** What waits here for a slow reader, beside one event. The rest waits at the broker. */
const WAITING_BYTES_MAX = 64 * 1024;

export class WebOutlet extends Outlet {
  readonly #give: (response: Response) => void;
  #isAnswered = false;
  #body: ReadableStreamDefaultController<Uint8Array> | undefined;
  /** Events that come together go as one chunk, since a chunk costs more than an event. */
  #unsent = "";

  constructor(request: Request, give: (response: Response) => void) {
    super();
    this.#give = give;
    // This also holds on to the request, whose signal would no longer fire once it is collected.
    this.signal.addEventListener("abort", () => request.signal.removeEventListener("abort", this.end));
    request.signal.addEventListener("abort", this.end);
    if (request.signal.aborted) this.leave();
  }

  get isAnswered(): boolean {
    return this.#isAnswered;
  }

  give(response: Response): void {
    this.#isAnswered = true;
    this.#give(response);
  }

  answer(status: number, headers: Head, body?: string): void {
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
    // On a kept connection the reader would come back again and again to a server that is closing, and keep it from ending. Only an empty
    // stream says so, because a request does not tell whether it came by HTTP/2, where Node warns of this header.
    const headers = { ...STREAM_HEADERS, ...(this.isEnding && { connection: "close" }) };
    this.give(new Response(body, { headers }));
    // An app may drop this response for another one. The server then never cancels its body, and the subscription would stay.
    this.beat(() => body.locked);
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
