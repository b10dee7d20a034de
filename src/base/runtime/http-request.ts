/**
 * The HTTP client. `roundTrip` makes one request, and `sendRequest` adds redirects and time-outs for calls to a node.
 *
 * Node's `fetch` is not used: it takes no CA, client certificate or resolver, its WebAssembly parser delays the exit of a short
 * command by 150 ms, and in Node 20.20 it lets the process end silently when a connection is closed as soon as it is accepted.
 */
import http, { type Agent, type ClientRequest, type IncomingMessage, type RequestOptions } from "node:http";

export interface RoundTrip extends RequestOptions {
  /**
   * Opens the connections, with their TLS, and so decides what can be reached. The `Pool` in src/protocols/dial/ reaches only what
   * the guard on addresses allows. Node's global agents go through the proxy of NODE_USE_ENV_PROXY, and no other agent does.
   */
  readonly agent: Agent;
  /** Ends each attempt with its body, and may listen to it. */
  readonly send: (request: ClientRequest) => void;
  /** A server may close an idle connection just as it is used again. After an error on such a connection, `true` sends again. */
  readonly retriesStale?: (error: NodeJS.ErrnoException) => boolean;
}

/** Resolves with an answer of any status once its head has come. Throws at once for a header that cannot be sent. */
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
  /** Names are in lower case. Each character of a value is sent as one byte. */
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array;
  readonly signal?: AbortSignal;
  /** The longest wait for the answer's head, and for each chunk of its body. */
  readonly silenceMsMax: number;
  /** Used for https addresses in place of Node's global agent. */
  readonly httpsAgent?: Agent | undefined;
  /** `authorization` is the secret of a node on this machine. It goes through no proxy and follows no redirect. */
  readonly hasLocalSecret?: boolean;
}

export interface HttpAnswer {
  readonly head: Pick<IncomingMessage, "statusCode" | "statusMessage" | "headers">;
  /** Read on demand, so a slow consumer slows the sender. Leaving the loop early closes the connection. */
  readonly body: AsyncIterable<Buffer>;
}

/** The server sent nothing for `silenceMsMax`. */
export class SilenceError extends Error {
  constructor(ms: number) {
    super(`no answer within ${Math.round(ms) / 1_000} s`);
  }
}

const CONNECT_MS_MAX = 10_000;
/** Extends the wait for the head by the time of the upload, assuming 128 kbit/s. */
const SENT_BYTES_PER_MS = 16;
/** As in the Fetch Standard, 4.4. */
const REDIRECTS_MAX = 20;
/** These keep the method and the body (RFC 9110, 15.4). */
const SAME_METHOD_REDIRECTS: readonly number[] = [307, 308];
/** These would turn a write into a GET, whose success would pass for that of the write. */
const GET_REDIRECTS: readonly number[] = [301, 302, 303];

/**
 * Resolves with an answer of any status once its head has come, after following redirects. The request and the body
 * fail with the socket's error, a `SilenceError`, or the signal's reason.
 */
export async function sendRequest(url: URL, request: HttpRequest, redirects = 0): Promise<HttpAnswer> {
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
  const kept = { ...request.headers };
  if (next.origin !== url.origin || request.hasLocalSecret === true) delete kept["authorization"];
  return await sendRequest(next, { ...request, headers: kept }, redirects + 1);
}

/** Host names that mean this machine, in the normal form that `URL` gives them. */
const LOOPBACK = /^((.+\.)?localhost\.?|127(\.\d+){3}|0\.0\.0\.0|\[::1?\]|\[::ffff:7f[\da-f]{2}:[\da-f]+\])$/;
/** The agents that use no proxy, by protocol. */
const directAgents: Record<string, Agent> = {};

/**
 * Returns Node's global agent, which uses the proxy of NODE_USE_ENV_PROXY, unless the server is on this machine.
 * A proxy would see the credentials, and would reach its own loopback address instead of ours.
 */
export async function agentFor(url: URL, isLocal = false): Promise<Agent> {
  // Loading TLS would slow the start of every command.
  const client = url.protocol === "https:" ? (await import("node:https")).default : http;
  if (!isLocal && !LOOPBACK.test(url.hostname)) return client.globalAgent;
  // These are the options of the global agent.
  const agent = directAgents[url.protocol] ?? new client.Agent({ keepAlive: true, timeout: 5_000 });
  directAgents[url.protocol] = agent;
  return agent;
}

async function headOf(url: URL, request: HttpRequest): Promise<IncomingMessage> {
  const { method, signal, silenceMsMax, httpsAgent } = request;
  const isEncrypted = url.protocol === "https:";
  const agent = (isEncrypted ? httpsAgent : undefined) ?? (await agentFor(url, request.hasLocalSecret));
  // With a string as the body, Node would encode the headers as UTF-8 too.
  const body = typeof request.body === "string" ? Buffer.from(request.body) : request.body;
  const headers = {
    accept: "*/*",
    // Some firewalls refuse a request without it.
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
 * Nothing is written before the connection stands. So a timeout of `connect` proves that the request was not sent, and
 * a failed handshake has its own error code, which an earlier write would turn into EPROTO.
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

/** The time that the consumer spends on a chunk does not count as silence. */
async function* chunksOf(answer: IncomingMessage, request: HttpRequest): AsyncGenerator<Buffer> {
  const { signal, silenceMsMax } = request;
  const watch = (): NodeJS.Timeout =>
    setTimeout(() => answer.destroy(new SilenceError(silenceMsMax)), silenceMsMax);
  let silence = watch();
  try {
    for await (const chunk of answer) {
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

/** A whole body; `null` for one that is too long, whose connection is then closed. */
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

/** A whole body as UTF-8 text. */
export async function textOf(body: AsyncIterable<Buffer>): Promise<string> {
  return String(await readBody(body, Number.POSITIVE_INFINITY));
}
