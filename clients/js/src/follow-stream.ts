/**
 * The entry point of `jangada/follow`, which reads any Server-Sent Events URL and reconnects where an
 * `EventSource` gives up. The build bundles it with the parts of the client that it uses into one file.
 */
import { isRevoked, JangadaError } from "./base/errors.ts";
import { pause } from "./base/retry.ts";
import { describeThrown, errorStatusOf } from "./base/thrown-status.ts";
import { warn } from "./base/warnings.ts";
import { page } from "./browser/page.ts";
import { Exchange, RESPONSE_MS_MAX } from "./requests/exchange.ts";
import { eventParser } from "./streams/event-parser.ts";
import { type ConnectionState, reconnectDelayMs } from "./streams/follow.ts";
import { activePeriods } from "./streams/page-lifecycle.ts";
import { acceptedStreamTypes, SILENCE_MS_MAX, STREAM_ENDED_STATUS } from "./streams/read-stream.ts";

export type { JangadaError } from "./base/errors.ts";
export type { MessageRecord, Publisher } from "./messages/message.ts";
export type { ConnectionState } from "./streams/follow.ts";

/**
 * The URL of a stream, or a function that returns one, such as a new ticket. The function is called again
 * after a lost connection. If it throws, it is retried, unless it throws a `Response` or an error with a
 * `status` that stops the stream, such as 401.
 */
export type StreamUrl = string | URL | (() => string | URL | Promise<string | URL>);

export interface ReceivedEvent {
  /** The event's name, or `message` if it has none. */
  readonly event: string;
  readonly data: string;
  /** The event id from which a stream resumes after this event. */
  readonly id: string;
}

export interface FollowOptions {
  /** Called for each event without a name. An exception is logged, and the stream continues. */
  readonly onMessage?: ((event: ReceivedEvent) => void) | undefined;
  /** The handlers for named events, such as `gap`. */
  readonly events?: Readonly<Record<string, (event: ReceivedEvent) => void>> | undefined;
  /** Called when the connection opens or is lost. The stream reconnects automatically. */
  readonly onConnection?: ((state: ConnectionState) => void) | undefined;
  /** Called when the stream is complete: the server has sent an `end` event, or responded with 204. */
  readonly onEnd?: (() => void) | undefined;
  /** Called when an error such as 401 or 403 has stopped the stream. By default, the error is logged. */
  readonly onError?: ((error: JangadaError) => void) | undefined;
  /** The event id after which to start. */
  readonly lastEventId?: string | null | undefined;
  /**
   * Additional request headers, such as `Authorization`. A function is called before each request, and its
   * errors are handled like those of a URL function.
   */
  readonly headers?:
    | Readonly<Record<string, string>>
    | (() => Record<string, string> | Promise<Record<string, string>>)
    | undefined;
  /**
   * Whether to ask a node for each message's `publisher`, by adding `publisher=true` to the URL. A ticket, or
   * an app's own route, needs that option on the server instead.
   */
  readonly publisher?: boolean | undefined;
  /** Whether to send cookies to another origin. */
  readonly withCredentials?: boolean | undefined;
  /** Aborting this signal closes the stream. */
  readonly signal?: AbortSignal | undefined;
  /** A custom function for sending requests. Defaults to the global `fetch`. */
  readonly fetch?: typeof fetch | undefined;
}

export interface FollowedStream {
  /** The event id from which the stream would resume. It is empty until the server has sent one. */
  readonly lastEventId: string;
  /** Closes the stream. No handler is called afterwards. */
  close(): void;
}

const OPTION_NAMES: readonly string[] = [
  "onMessage",
  "events",
  "onConnection",
  "onEnd",
  "onError",
  "lastEventId",
  "headers",
  "publisher",
  "withCredentials",
  "signal",
  "fetch",
] satisfies (keyof FollowOptions)[];

/** The minimum time between immediate reconnects, so that a server cannot cause a busy loop. */
const RENEWAL_INTERVAL_MS_MIN = 1_000;
/** The longest delay that a `Retry-After` header can cause. */
const RETRY_MS_MAX = 300_000;

/**
 * Reads the Server-Sent Events at `url`. The stream resumes from its last event id after network and server
 * errors, and is disconnected while the page is in the back/forward cache.
 */
export function followStream(url: StreamUrl, options: FollowOptions = {}): FollowedStream {
  if (typeof options !== "object") throw new TypeError("followStream takes options, such as { onMessage }");
  for (const name of Object.keys(options)) {
    if (!OPTION_NAMES.includes(name))
      warn(`followStream ignores the option ${name}: it takes ${OPTION_NAMES.join(", ")}`);
  }
  const follower = new Follower(url, options);
  void follower.run();
  // Freeze the result, so that assigning `onmessage` as on an `EventSource` throws instead of doing nothing.
  return Object.freeze({
    get lastEventId(): string {
      return follower.lastEventId;
    },
    close: follower.close,
  });
}

class Follower {
  lastEventId: string;
  readonly #source: StreamUrl;
  readonly #options: FollowOptions;
  readonly #closed = new AbortController();
  /** The number of connections that were lost or refused since the last event. */
  #failures = 0;
  #wasOpen = false;
  /** The URL and headers of the latest request, and those of the last request that was refused as revoked. */
  #sent = "";
  #revoked = "";

  constructor(source: StreamUrl, options: FollowOptions) {
    this.#source = source;
    this.#options = options;
    this.lastEventId = options.lastEventId ?? "";
    // `Headers` throws for an invalid header, which reports the mistake at the call.
    if (typeof options.headers !== "function") new Headers(options.headers);
    options.signal?.addEventListener("abort", this.close);
    if (options.signal?.aborted) this.close();
  }

  readonly close = (): void => {
    this.#options.signal?.removeEventListener("abort", this.close);
    this.#closed.abort();
  };

  async run(): Promise<void> {
    for await (const signal of activePeriods(this.#closed.signal)) {
      while (!signal.aborted) {
        try {
          const url = await resolveUrl(this.#source, signal);
          await this.#follow(this.#options.publisher ? withPublisherParameter(url) : url, signal);
        } catch (failure) {
          if (!signal.aborted) await this.#retryOrStop(toJangadaError(failure), signal);
        }
      }
    }
  }

  /**
   * Reads the stream until its connection is lost. A presence renewal is not a loss: it reconnects without a
   * timer, because a browser can delay a background tab's timer by a minute.
   */
  async #follow(url: URL, signal: AbortSignal): Promise<never> {
    let isRenewal = await this.#read(url, signal, { state: "open", node: url.origin });
    while (isRenewal && !signal.aborted) {
      const startMs = performance.now();
      isRenewal = await this.#read(url, signal).catch((failure: unknown) => {
        // A ticket may have expired since it was fetched, so a 401 counts only for a new URL.
        if (toJangadaError(failure).status === 401) return false;
        throw failure;
      });
      if (performance.now() - startMs < RENEWAL_INTERVAL_MS_MIN) break;
    }
    throw new JangadaError("unreachable", `the server at ${url.origin} ended the stream`);
  }

  /** Reads one connection, and reports `opened` once it is open. Returns whether it ended with a renewal. */
  async #read(url: URL, signal: AbortSignal, opened?: ConnectionState): Promise<boolean> {
    let isRenewal = false;
    const headers = await resolveHeaders(this.#options, signal);
    this.#sent = JSON.stringify([url, headers]);
    const exchange = this.#request(url, headers, signal);
    try {
      const response = (await exchange.begin()) as Response;
      signal.throwIfAborted();
      if (response.status === STREAM_ENDED_STATUS) {
        this.#end();
        return false;
      }
      checkEventStream(response);
      this.#wasOpen = true;
      if (opened !== undefined) callHandler(this.#options.onConnection, opened);
      const parse = eventParser({
        onEvent: ({ event = "message", data, id = this.lastEventId }) => {
          if (!signal.aborted) this.#dispatch({ event, data, id });
        },
        onId: (id) => {
          if (!signal.aborted) this.#advance(id);
        },
        onRenewal: () => {
          isRenewal = true;
        },
      });
      for await (const text of exchange.textOf(response, SILENCE_MS_MAX)) parse(text);
      return isRenewal;
    } finally {
      exchange.end();
    }
  }

  #request(base: URL, ownHeaders: Record<string, string>, signal: AbortSignal): Exchange {
    const { withCredentials, fetch: send = fetch } = this.#options;
    const { url, headers } = withLastEventId(base, this.lastEventId);
    return new Exchange(url, {
      method: "GET",
      path: "",
      serverName: "server",
      headers: { ...ownHeaders, ...headers },
      signal,
      credentials: {
        withCredentials,
        // Send the URL as it was given. `Exchange` re-encodes the query, which would change `topic=cars/+`.
        fetch: (_encoded, init) => send(url, Object.assign({ cache: "no-store" } as const, init)),
      },
    });
  }

  #advance(id: string): void {
    this.lastEventId = id;
    this.#failures = 0;
  }

  #dispatch(received: ReceivedEvent): void {
    const { onMessage, events = {} } = this.#options;
    const { event, id } = received;
    // The final message has probably expired too, so neither waiting nor reloading the page would help.
    if (event === "gap" && received.data.includes('"nothingLeft":true'))
      throw new JangadaError("no_longer_kept", "retention has removed all messages of this stream");
    this.#advance(id);
    if (event === "message" && onMessage !== undefined) callHandler(onMessage, received);
    else if (Object.hasOwn(events, event)) callHandler(events[event], received);
    else if (event === "gap") warn("a stream has missed messages: reload the page's state in events.gap");
    if (event === "end") this.#end();
  }

  #end(): void {
    if (this.#closed.signal.aborted) return;
    this.close();
    callHandler(this.#options.onEnd, undefined);
  }

  async #retryOrStop(failure: JangadaError, signal: AbortSignal): Promise<void> {
    const { onConnection, onError = logError } = this.#options;
    if (!isTemporary(failure, this.#wasOpen) && !this.#mayRenew(failure)) {
      this.close();
      return callHandler(onError, failure);
    }
    this.#failures += 1;
    const retryInMs = Math.min(reconnectDelayMs(failure, this.#failures), RETRY_MS_MAX);
    callHandler(onConnection, { state: "lost", code: failure.code, reason: failure.message, retryInMs });
    await pause(retryInMs, signal);
  }

  /**
   * Returns whether to ask the application for other credentials, because even new ones can be revoked before
   * they arrive. It stops asking once it gets the same ones again.
   */
  #mayRenew(failure: JangadaError): boolean {
    if (!isRevoked(failure) || this.#revoked === this.#sent) return false;
    this.#revoked = this.#sent;
    return typeof this.#source === "function" || typeof this.#options.headers === "function";
  }
}

/** Returns whether reconnecting may help. `wasOpen` says whether this stream has ever been connected. */
function isTemporary({ code, status }: JangadaError, wasOpen: boolean): boolean {
  if (status === undefined) return code === "unreachable" || code === "no_answer";
  // During a deploy, some proxies respond with 404 or with a maintenance page. If the stream has never been
  // open, a wrong URL is the more likely cause.
  if (code === "http_404" || code === "bad_answer") return wasOpen;
  return status >= 500 || status === 408 || status === 429;
}

/** Throws if a successful response is not an event stream. */
function checkEventStream({ headers, status, redirected, url }: Response): void {
  const type = headers.get("content-type") ?? "no content type";
  if (/^text\/event-stream\b/i.test(type)) return;
  if (redirected) {
    const message = `the stream was redirected to ${url.split("?")[0]}: the user may have to log in again`;
    throw new JangadaError("redirected", message, { status });
  }
  const message = `the response has ${type} instead of text/event-stream: check the URL and the proxy`;
  throw new JangadaError("bad_answer", message, { status });
}

/**
 * Returns the URL and headers with which a stream resumes after `id`.
 *
 * For another origin the id goes in the query, because the header needs a CORS preflight that an app may not
 * handle. The exception is a node's stream with `?retained=`, where only the header prevents the retained
 * messages from being sent again.
 */
function withLastEventId(base: URL, id: string): { url: URL; headers?: Record<string, string> } {
  if (id === "") return { url: base };
  const isCrossOrigin = page.location !== undefined && page.location.origin !== base.origin;
  if (!isCrossOrigin || /[?&]retain(ed)?\b/.test(base.search)) {
    const utf8 = Array.from(new TextEncoder().encode(id), (byte) => String.fromCharCode(byte)).join("");
    return { url: base, headers: { "last-event-id": utf8 } };
  }
  const url = new URL(base);
  const others = url.search
    .slice(1)
    .split("&")
    .filter((part) => part && !part.startsWith("lastEventId="));
  url.search = [...others, `lastEventId=${encodeURIComponent(id)}`].join("&");
  return { url };
}

/** Appends to the query as text, because `URLSearchParams` would re-encode the other parameters. */
function withPublisherParameter(url: URL): URL {
  if (!url.searchParams.has("publisher")) url.search += `${url.search === "" ? "" : "&"}publisher=true`;
  return url;
}

/** Returns the absolute URL for the next connection. Throws `invalid_request` if it is not an HTTP URL. */
async function resolveUrl(source: StreamUrl, signal: AbortSignal): Promise<URL> {
  const given = typeof source === "function" ? await callWithTimeout(source, signal) : source;
  try {
    const url = new URL(given, page.document?.baseURI ?? page.location?.href);
    const isText = typeof given === "string" || given instanceof URL;
    if (isText && /^https?:$/.test(url.protocol) && url.username + url.password === "") return url;
  } catch {
    // The error below does not quote the URL, which may contain a ticket.
  }
  throw new JangadaError(
    "invalid_request",
    "followStream needs an HTTP URL without a user or password; outside a browser it must be absolute",
  );
}

/** Returns the headers for the next request. Throws `invalid_request` if one is invalid. */
async function resolveHeaders(
  { headers }: FollowOptions,
  signal: AbortSignal,
): Promise<Record<string, string>> {
  const given = typeof headers === "function" ? await callWithTimeout(headers, signal) : headers;
  try {
    return { accept: acceptedStreamTypes(), ...Object.fromEntries(new Headers(given)) };
  } catch {
    // The original error may quote a token.
    throw new JangadaError(
      "invalid_request",
      "the headers function must return valid header names and values",
    );
  }
}

async function callWithTimeout<Result>(
  source: () => Result | Promise<Result>,
  signal: AbortSignal,
): Promise<Result> {
  const result = Promise.resolve(source());
  let isSettled = false;
  const onSettled = (): void => {
    isSettled = true;
  };
  await pause(RESPONSE_MS_MAX, signal, result.then(onSettled, onSettled));
  if (!isSettled)
    throw new JangadaError("no_answer", "the function for the stream's URL or headers timed out");
  return result;
}

/** Converts what the application's URL function or `fetch` threw, and keeps its HTTP status if it has one. */
function toJangadaError(cause: unknown): JangadaError {
  if (cause instanceof JangadaError) return cause;
  const status = errorStatusOf(cause);
  return status !== undefined
    ? new JangadaError(
        `http_${status}`,
        `the request for the stream's URL or headers failed with ${status}`,
        {
          status,
          cause,
        },
      )
    : new JangadaError("unreachable", `the stream could not be opened: ${describeThrown(cause)}`, { cause });
}

/** Calls one of the application's handlers, and logs its exception or rejection. */
function callHandler<Value>(handler: ((value: Value) => unknown) | undefined, value: Value): void {
  new Promise((resolve) => resolve(handler?.(value))).catch(logError);
}

function logError(error: unknown): void {
  if (page.document !== undefined && page.reportError !== undefined) page.reportError(error);
  // biome-ignore lint/suspicious/noConsole: outside a page, an uncaught error would end the process.
  else console.error(error);
}
