/**
 * One HTTP request to one node, with a streamed response. Error responses, connection failures and timeouts
 * are all converted to `JangadaError`.
 */

import { JangadaError, NEVER_ARRIVED, problemIn, retryAfterMsIn, throwAfterRenewal } from "../base/errors.ts";
import { isPermanent, thrownFailure } from "../base/thrown-status.ts";
import { WARNING_HEADER, warn } from "../base/warnings.ts";
import { connectionLimitHint, countConnection, warnIfQueued } from "../browser/connection-limit.ts";
import { networkErrorHint, noteResponse, tokenSizeHint } from "../browser/network-errors.ts";
import { isUnloading, KEEPALIVE_BYTES_MAX } from "../browser/page-unload.ts";
import { heartbeatDueInMs, onWake } from "../browser/wake.ts";
import {
  basic,
  bearer,
  type Credentials,
  type Fetch,
  type FetchResponse,
} from "../credentials/credentials.ts";
import { fetchToken } from "../credentials/token-function.ts";
import { addressAt, type Query } from "./address.ts";
import { checkKnownParameters } from "./unknown-parameters.ts";

/** An HTTP request that can be sent to any node. */
export interface Request {
  readonly method: "GET" | "HEAD" | "POST" | "PUT" | "PATCH" | "DELETE";
  /** The percent-encoded path, relative to the node's base URL. */
  readonly path: string;
  readonly query?: Query;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array<ArrayBuffer>;
  /** The response timeout in milliseconds, if it differs from the default. */
  readonly responseMsMax?: number;
  /** Whether the request is a long poll. Like a stream, it occupies one of a browser's few connections. */
  readonly isLongPoll?: boolean;
  /** What error messages call the server. Defaults to "node". */
  readonly serverName?: string;
  readonly credentials?: Credentials;
  readonly signal?: AbortSignal | undefined;
}

/** The default response timeout. It is longer than a node's own deadline of 10 s. */
export const RESPONSE_MS_MAX = 12_000;
/** The assumed upload speed (128 kbit/s), used to extend the response timeout for large request bodies. */
const SENT_BYTES_PER_MS = 16;
/** How long a page that wakes up waits for bytes that have arrived while it was frozen. */
const WAKE_GRACE_MS = 250;

export class Exchange {
  readonly #node: URL;
  readonly #request: Request;
  // Aborts the request. The caller's signal is forwarded manually, because in some versions of Node and
  // browsers the result of `AbortSignal.any` leaks for as long as the caller's signal exists.
  readonly #connection = new AbortController();
  #isSilent = false;
  #uncount: (() => void) | undefined;
  #stopWatchingWake: (() => void) | undefined;
  /** The timer of the current wait for the server, and the date at which that wait began. */
  #silence: { timer: ReturnType<typeof setTimeout>; readonly sinceMs: number } | undefined;

  constructor(node: URL, request: Request) {
    this.#node = node;
    this.#request = request;
    request.signal?.addEventListener("abort", this.#abort);
    if (request.signal?.aborted === true) this.#abort();
  }

  /**
   * Sends the request, and resolves with a 2xx response as soon as its headers arrive. Throws `JangadaError`
   * otherwise.
   */
  async begin(): Promise<FetchResponse> {
    const { credentials, isLongPoll } = this.#request;
    const { token, user, password = "", isTicket } = credentials ?? {};
    warnIfQueued(this.#node);
    if (isLongPoll || this.#isStream) this.#uncount = countConnection(this.#node);
    if (this.#isStream) this.#stopWatchingWake = onWake(this.#onWake);
    if (user !== undefined) return this.#send(basic(user, password));
    const sendWith = (text: string | undefined): Promise<FetchResponse> =>
      isTicket ? this.#send(undefined, text) : this.#send(text === undefined ? undefined : bearer(text));
    if (typeof token !== "function") return sendWith(token);
    const first = await fetchToken(token, this.#connection.signal, isTicket);
    try {
      return await sendWith(first);
    } catch (failure) {
      if (!(failure instanceof JangadaError) || failure.status !== 401) throw failure;
      const second = await fetchToken(() => token({ isRefused: true }), this.#connection.signal, isTicket);
      if (second === first) throw failure;
      return sendWith(second).catch(throwAfterRenewal);
    }
  }

  async #send(authorization: string | undefined, ticket?: string): Promise<FetchResponse> {
    const { method, path, query, headers, body, credentials } = this.#request;
    const send: Fetch = credentials?.fetch ?? fetch;
    // A browser cancels the other requests of a page that is left, even between a preflight and its request.
    const keepalive = isUnloading() && this.#isWrite && byteLength(body) <= KEEPALIVE_BYTES_MAX;
    const pending = send(addressAt(this.#node, path, { ...query, ticket }), {
      method,
      headers: { ...headers, ...(authorization === undefined ? {} : { authorization }) },
      signal: this.#connection.signal,
      ...(credentials?.withCredentials === true ? { credentials: "include" } : {}),
      ...(keepalive ? { keepalive } : {}),
      ...(body === undefined ? {} : { body }),
    });
    const { responseMsMax = RESPONSE_MS_MAX } = this.#request;
    const timeoutMs = responseMsMax + (body?.length ?? 0) / SENT_BYTES_PER_MS;
    const sentAuthorization = authorization ?? headers?.["authorization"];
    const response = await this.receive(pending, timeoutMs).catch(async (failure: JangadaError) => {
      throw await this.#explained(failure, sentAuthorization);
    });
    noteResponse(this.#node);
    warn(response.headers.get(WARNING_HEADER));
    if (this.#isStream) checkKnownParameters(query ?? {}, response);
    if (response.status >= 200 && response.status < 300) return response;
    const problem = problemOf(response, await this.wholeText(response), this.#isWrite, this.#serverName);
    // A node rejects oversized headers with 431, and nginx with 400.
    const mayBeOversized = problem.status === 431 || problem.code === "http_400";
    throw withHint(problem, mayBeOversized ? tokenSizeHint(sentAuthorization) : undefined);
  }

  /**
   * Adds the likely cause to the error of a request that got no response. It is also logged, because the
   * request is retried, and the application may never see the error.
   */
  async #explained(failure: JangadaError, authorization: string | undefined): Promise<JangadaError> {
    if (isPermanent(failure.cause)) return thrownFailure("the custom fetch failed", failure.cause);
    let hint: string | undefined;
    if (this.#isSilent) hint = connectionLimitHint(this.#node);
    else if (failure.cause instanceof TypeError && !isUnloading())
      hint = await networkErrorHint(this.#node, authorization);
    const explained = withHint(failure, hint);
    if (hint !== undefined) warn(explained.message);
    return explained;
  }

  /**
   * Awaits `listening`, a promise for the HTTP response's headers or its next body chunk. Aborts the request
   * if that takes more than `silenceMsMax` milliseconds. Throws `JangadaError`.
   */
  async receive<Received>(listening: Promise<Received>, silenceMsMax = RESPONSE_MS_MAX): Promise<Received> {
    const silence = { timer: setTimeout(this.#onSilent, silenceMsMax), sinceMs: Date.now() };
    this.#silence = silence;
    try {
      return await listening;
    } catch (cause) {
      throw this.#failure(cause);
    } finally {
      clearTimeout(silence.timer);
      this.#silence = undefined;
    }
  }

  /**
   * Yields the response body in chunks. The timeout applies to the wait for each chunk. Throws
   * `JangadaError`.
   */
  async *bytesOf(
    { body }: FetchResponse,
    silenceMsMax?: number,
  ): AsyncGenerator<Uint8Array<ArrayBuffer>, void, void> {
    const reader = body?.getReader();
    while (reader !== undefined) {
      const { done, value } = await this.receive(reader.read(), silenceMsMax);
      if (done) break;
      yield value as Uint8Array<ArrayBuffer>;
    }
  }

  /** Yields the response body in chunks, decoded as UTF-8. */
  async *textOf(response: FetchResponse, silenceMsMax?: number): AsyncGenerator<string, void, void> {
    const decoder = new TextDecoder();
    for await (const chunk of this.bytesOf(response, silenceMsMax))
      yield decoder.decode(chunk, { stream: true });
    yield decoder.decode();
  }

  async wholeText(response: FetchResponse): Promise<string> {
    let text = "";
    for await (const part of this.textOf(response)) text += part;
    return text;
  }

  /** Closes the connection if it is still open, and removes the listener from the caller's signal. */
  end(): void {
    this.#request.signal?.removeEventListener("abort", this.#abort);
    this.#abort();
  }

  readonly #onSilent = (): void => {
    this.#isSilent = true;
    this.#abort();
  };

  /** Allows a stream only one missed heartbeat, counted on the wall clock, because the page may have slept. */
  readonly #onWake = (): void => {
    const silence = this.#silence;
    if (silence === undefined) return;
    clearTimeout(silence.timer);
    silence.timer = setTimeout(this.#onSilent, Math.max(heartbeatDueInMs(silence.sinceMs), WAKE_GRACE_MS));
  };

  readonly #abort = (): void => {
    this.#stopWatchingWake?.();
    this.#uncount?.();
    this.#uncount = undefined;
    this.#connection.abort();
  };

  get #serverName(): string {
    return this.#request.serverName ?? "node";
  }

  get #isStream(): boolean {
    return this.#request.headers?.["accept"]?.includes("text/event-stream") === true;
  }

  get #isWrite(): boolean {
    return !["GET", "HEAD"].includes(this.#request.method);
  }

  #failure(cause: unknown): JangadaError {
    const { origin } = this.#node;
    const details = { cause, mayBeDone: this.#isWrite && !neverArrived(cause) };
    return this.#isSilent
      ? new JangadaError("no_answer", `the ${this.#serverName} at ${origin} did not respond in time`, details)
      : new JangadaError("unreachable", `there is no connection to ${origin}`, details);
  }
}

export function byteLength(body: Request["body"] = ""): number {
  return typeof body === "string" ? new TextEncoder().encode(body).length : body.length;
}

/**
 * Returns whether a failed request certainly never reached a server. Only Node.js reports the cause, so this
 * is always false in browsers.
 */
function neverArrived(failure: unknown): boolean {
  const cause = failure instanceof Error ? failure.cause : undefined;
  return cause instanceof Error && "code" in cause && NEVER_ARRIVED.has(String(cause.code));
}

function withHint(failure: JangadaError, hint: string | undefined): JangadaError {
  if (hint === undefined) return failure;
  return new JangadaError(failure.code, `${failure.message}: ${hint}`, { ...failure, cause: failure.cause });
}

export function problemOf(
  { status, headers }: Omit<FetchResponse, "body">,
  text: string,
  isWrite: boolean,
  serverName: string,
): JangadaError {
  const {
    code = `http_${status}` as const,
    detail = `the ${serverName} responded with ${status}`,
    ...failed
  } = problemIn(text);
  return new JangadaError(code, detail, {
    ...failed,
    status,
    retryAfterMs: retryAfterMsIn(headers.get("retry-after")),
    // After a 502 or 504, the outcome of a write is unknown: a proxy lost its node, or the node lost the
    // leader.
    mayBeDone: isWrite && (status === 502 || status === 504),
  });
}
