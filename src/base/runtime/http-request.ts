/**
 * The HTTP client. `roundTrip` makes one request, and `sendRequest` adds redirects and timeouts for calls to
 * a node.
 *
 * Node's `fetch` is not used, for two reasons. It accepts no CA, client certificate or resolver. Its
 * WebAssembly parser delays the exit of a short CLI command by 150 ms.
 */
import http, { type Agent, type ClientRequest, type IncomingMessage, type RequestOptions } from "node:http";

export interface RoundTrip extends RequestOptions {
  /**
   * The HTTP agent that opens the TCP or TLS connection. The caller must choose one, because agents differ in
   * where they connect. For example, those in src/protocols/dial/ refuse forbidden IP addresses, while Node's
   * global agents go through a proxy if NODE_USE_ENV_PROXY is set.
   */
  readonly agent: Agent;
  /**
   * Called for each attempt to write the body and end the request. It may also attach listeners to the
   * request.
   */
  readonly send: (request: ClientRequest) => void;
  /**
   * Returns whether to resend the request after it failed on a reused keep-alive connection. Such a failure
   * may only mean that the server closed the idle connection just as the request was sent.
   */
  readonly retriesStale?: (error: NodeJS.ErrnoException) => boolean;
}

/**
 * Sends one HTTP request, and resolves when the response headers arrive, whatever the status. Throws
 * synchronously if a request header is invalid.
 */
export function roundTrip(url: URL | string, trip: RoundTrip): Promise<IncomingMessage> {
  const { send, retriesStale, ...options } = trip;
  const request = http.request(url, options);
  send(request);
  return new Promise((resolve, reject) => {
    let isSettled = false;
    request.on("response", (response) => {
      isSettled = true;
      resolve(response);
    });
    request.on("error", (error) => {
      if (!isSettled && request.reusedSocket && retriesStale?.(error)) resolve(roundTrip(url, trip));
      else reject(error);
      isSettled = true;
    });
  });
}

export interface HttpRequest {
  readonly method?: string;
  /** The request headers, with lower-case names. Each character of a value is sent as one byte (Latin-1). */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  readonly signal?: AbortSignal;
  /** The timeout for the response headers, and for each chunk of the response body. */
  readonly silenceMsMax: number;
  /** The agent to use for https URLs instead of Node's global agent. */
  readonly httpsAgent?: Agent | undefined;
  /**
   * Whether the `authorization` header holds the secret of a node on this machine. If so, the header is never
   * sent through a proxy or to a redirect target.
   */
  readonly hasLocalSecret?: boolean;
}

export interface HttpResponse {
  readonly head: Pick<IncomingMessage, "statusCode" | "statusMessage" | "headers">;
  /**
   * The response body. It is read on demand, so a slow reader applies backpressure. Ending the iteration
   * early closes the connection.
   */
  readonly body: AsyncIterable<Buffer>;
}

/** The timeout error for a server that sent nothing for `silenceMsMax`. */
export class SilenceError extends Error {
  constructor(ms: number) {
    super(`no response within ${Math.round(ms) / 1_000} s`);
  }
}

const CONNECT_MS_MAX = 10_000;
/**
 * The upload speed assumed for outgoing HTTP requests, 128 kbit/s. A request's timeout is extended by the
 * time needed to send its body at this speed.
 */
const SENT_BYTES_PER_MS = 16;
/** The maximum number of redirects to follow, as in the Fetch Standard, 4.4. */
const REDIRECTS_MAX = 20;
/** The redirect statuses that preserve the request's method and body (RFC 9110, 15.4). */
const SAME_METHOD_REDIRECTS: readonly number[] = [307, 308];
/**
 * The redirect statuses that are followed only for GET. They would turn a write into a GET, whose success
 * would be mistaken for the write's.
 */
const GET_REDIRECTS: readonly number[] = [301, 302, 303];

/**
 * Sends a request, follows redirects, and resolves when the response headers arrive, whatever the status. The
 * request and the reading of the body fail with the socket's error, a `SilenceError`, or the signal's reason.
 */
export async function sendRequest(url: URL, request: HttpRequest, redirects = 0): Promise<HttpResponse> {
  const head = await headOf(url, request).catch((error: unknown) => {
    request.signal?.throwIfAborted();
    throw error;
  });
  const { statusCode = 0, headers } = head;
  const isGet = (request.method ?? "GET") === "GET";
  const isMoved = SAME_METHOD_REDIRECTS.includes(statusCode) || (isGet && GET_REDIRECTS.includes(statusCode));
  if (!isMoved || headers.location === undefined || redirects === REDIRECTS_MAX)
    return { head, body: chunksOf(head, request) };
  head.destroy();
  const next = new URL(headers.location, url);
  const forwardedHeaders = { ...request.headers };
  if (next.origin !== url.origin || request.hasLocalSecret === true) delete forwardedHeaders["authorization"];
  return await sendRequest(next, { ...request, headers: forwardedHeaders }, redirects + 1);
}

/** Host names that mean this machine, in the normal form that `URL` gives them. */
const LOOPBACK = /^((.+\.)?localhost\.?|127(\.\d+){3}|0\.0\.0\.0|\[::1?\]|\[::ffff:7f[\da-f]{2}:[\da-f]+\])$/;
/**
 * The HTTP agents that connect directly instead of through a proxy, keyed by URL scheme (`http:` or
 * `https:`).
 */
const directAgents: Record<string, Agent> = {};

/**
 * Returns the HTTP agent for a request to `url`. That is normally Node's global agent, which uses a proxy if
 * NODE_USE_ENV_PROXY is set.
 *
 * A server on this machine (`isLocal`, or a loopback host) gets an agent without a proxy. A proxy would see
 * the request's credentials, and would take `localhost` to mean its own machine.
 */
export async function agentFor(url: URL, isLocal = false): Promise<Agent> {
  // Import node:https lazily, because loading TLS would slow the startup of every CLI command.
  const client = url.protocol === "https:" ? (await import("node:https")).default : http;
  if (!isLocal && !LOOPBACK.test(url.hostname)) return client.globalAgent;
  // Use the same options as Node's global agent.
  const agent = directAgents[url.protocol] ?? new client.Agent({ keepAlive: true, timeout: 5_000 });
  directAgents[url.protocol] = agent;
  return agent;
}

async function headOf(url: URL, request: HttpRequest): Promise<IncomingMessage> {
  const { method, signal, silenceMsMax, httpsAgent } = request;
  const isEncrypted = url.protocol === "https:";
  const agent = (isEncrypted ? httpsAgent : undefined) ?? (await agentFor(url, request.hasLocalSecret));
  // Convert a string body to bytes. Given a string, Node would write the headers together with it as UTF-8,
  // but they must be sent as Latin-1.
  const body = typeof request.body === "string" ? Buffer.from(request.body) : request.body;
  const headers = {
    accept: "*/*",
    // Some firewalls reject requests without a User-Agent header.
    "user-agent": "jangada",
    ...request.headers,
    ...(body && { "content-length": body.length }),
  };
  const waitMs = silenceMsMax + (body?.length ?? 0) / SENT_BYTES_PER_MS;
  let silence: NodeJS.Timeout | undefined;
  const send = (asked: ClientRequest): void => {
    silence = setTimeout(() => asked.destroy(new SilenceError(waitMs)), waitMs);
    endOnceConnected(asked, isEncrypted ? "secureConnect" : "connect", body);
  };
  return await roundTrip(url, { method, headers, signal, agent, send }).finally(() => clearTimeout(silence));
}

/**
 * Sends the HTTP request only after its socket has emitted the event named by `connected`. Waiting has two
 * benefits:
 *
 * - After a connect timeout, the caller knows that nothing was sent.
 * - A failed TLS handshake reports its real error code. With a write pending, Node would report EPROTO.
 */
function endOnceConnected(asked: ClientRequest, connected: string, body: Uint8Array | undefined): void {
  asked.once("socket", (socket) => {
    if (!socket.connecting) return void asked.end(body);
    const late = setTimeout(() => {
      const error = new Error(`no connection within ${CONNECT_MS_MAX / 1_000} s`);
      asked.destroy(Object.assign(error, { code: "ETIMEDOUT", syscall: "connect" }));
    }, CONNECT_MS_MAX);
    asked.once("close", () => clearTimeout(late));
    socket.once(connected, () => {
      clearTimeout(late);
      asked.end(body);
    });
  });
}

/**
 * Yields the chunks of a response body, with a timeout for each. The time that the caller spends on a chunk
 * does not count toward the timeout.
 */
async function* chunksOf(response: IncomingMessage, request: HttpRequest): AsyncGenerator<Buffer> {
  const { signal, silenceMsMax } = request;
  const watch = (): NodeJS.Timeout =>
    setTimeout(() => response.destroy(new SilenceError(silenceMsMax)), silenceMsMax);
  let silence = watch();
  try {
    for await (const chunk of response) {
      clearTimeout(silence);
      yield chunk;
      silence = watch();
    }
  } catch (error) {
    signal?.throwIfAborted();
    throw error;
  } finally {
    clearTimeout(silence);
  }
}

/** Reads a whole body. If it exceeds `bytesMax`, closes the connection and returns `null`. */
export async function readBody(body: AsyncIterable<Buffer>, bytesMax: number): Promise<Buffer | null> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of body) {
    bytes += chunk.length;
    if (bytes > bytesMax) return null;
    chunks.push(chunk);
  }
  return Buffer.concat(chunks);
}

/** Reads a whole body as UTF-8 text. */
export async function textOf(body: AsyncIterable<Buffer>): Promise<string> {
  return String(await readBody(body, Number.POSITIVE_INFINITY));
}
