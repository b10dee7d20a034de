/**
 * The fast path for publishes on keep-alive connections. It bypasses Node's HTTP server, whose request and
 * response objects cost more than the publish itself.
 *
 * This module inspects each chunk from the socket, and handles only those that are exactly one complete POST.
 * After any other chunk, the connection is left to Node for good, because later chunks may continue a request
 * that Node has begun to parse.
 */

import { createServer, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { limits } from "../../../base/limits/limits.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { RequestHead, WholeResponse } from "../request/request-head.ts";

export interface WholePost {
  readonly url: string;
  /** The request headers, keyed by lowercase name as in Node's requests. */
  readonly headers: Record<string, string>;
  /** The request body, as a view of the received chunk rather than a copy. */
  readonly body: Buffer;
}

const HEAD_END = Buffer.from("\r\n\r\n");
/**
 * Matches the request line and headers of a simple POST: printable ASCII only, one space after each colon,
 * and no empty values or folded lines.
 */
const HEAD = /^POST \/[!-~]* HTTP\/1\.1(?:\r\n[A-Za-z][A-Za-z\d-]*: [!-~](?:[ -~]*[!-~])?)+$/;
/**
 * Headers that exclude a request from the fast path, because they affect how the body is read or what happens
 * to the connection.
 */
const SPECIAL = new Set(["content-encoding", "expect", "proxy-connection", "transfer-encoding", "upgrade"]);

/**
 * Parses a chunk that is exactly one POST request in its most common form (RFC 9112). Returns `null` for
 * anything else, leaving it to Node's parser to accept or reject. For any chunk that it parses, it must agree
 * with Node on the headers and the end of the body.
 */
export function readWholePost(chunk: Buffer): WholePost | null {
  const headBytes = chunk.indexOf(HEAD_END);
  if (headBytes === -1 || headBytes > limits.headerBytesMax / 2) return null;
  const head = chunk.toString("latin1", 0, headBytes);
  if (!HEAD.test(head)) return null;
  const [requestLine = "", ...lines] = head.split("\r\n");
  const headers: Record<string, string> = {};
  for (const line of lines) {
    const colon = line.indexOf(":");
    const name = line.slice(0, colon).toLowerCase();
    if (name in headers || SPECIAL.has(name)) return null;
    headers[name] = line.slice(colon + 2);
  }
  const body = chunk.subarray(headBytes + HEAD_END.length);
  const { host, connection = "keep-alive", "content-length": length } = headers;
  if (host === undefined || connection.toLowerCase() !== "keep-alive" || length !== String(body.length))
    return null;
  return { url: requestLine.slice("POST ".length, -" HTTP/1.1".length), headers, body };
}

export interface ShortcutOptions {
  readonly clock: Pick<Clock, "nowMs">;
  /**
   * Returns whether Node's HTTP server has answered at least one request on this connection, and has none
   * pending. Only then may a publish be handled directly from the socket, bypassing that server. If the first
   * request bypassed it too, the server would think that the client had sent nothing, and time the connection
   * out.
   */
  readonly hasResponded: (socket: Socket) => boolean;
  /**
   * Tries to handle a publish request that was parsed straight from the socket, bypassing Node's HTTP server
   * for speed. Returns false if that server must handle the request after all.
   */
  readonly take: (response: WholeResponse, body: Buffer) => boolean;
}

type ChunkListener = (chunk: Buffer) => void;

const KEEP_ALIVE_HEADERS = `Connection: keep-alive\r\nKeep-Alive: timeout=${limits.httpKeepAliveMs / 1_000}\r\n`;

/**
 * The estimated CPU time for closing one HTTP connection. The scheduler adds this up to limit how many
 * connections are closed per event loop turn. The real time cannot be measured, because Node does most of the
 * work in later callbacks.
 */
const CLOSING_MS = 0.1;

/**
 * Uses a temporary server to verify the undocumented behaviour that `Shortcuts.open` relies on: Node's HTTP
 * server appends exactly one `data` and one `end` listener to a socket, and the `data` listener parses
 * synchronously. Another Node release, or a monitoring agent that patches Node, may differ.
 */
export function areListenersAsExpected(): boolean {
  const socket = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
  const earlier = (): void => undefined;
  socket.on("data", earlier).on("end", earlier).on("error", earlier);
  const added = (event: string): ChunkListener | undefined => {
    const [first, last, ...more] = socket.listeners(event);
    return first === earlier && more.length === 0 ? (last as ChunkListener | undefined) : undefined;
  };
  let isParsed = false;
  const server = createServer(() => {
    isParsed = true;
  });
  try {
    server.emit("connection", socket);
    const parse = added("data");
    const ended = added("end");
    parse?.(Buffer.from("GET / HTTP/1.1\r\nHost: localhost\r\n\r\n"));
    (ended as (() => void) | undefined)?.();
    return isParsed && socket.writableEnded;
  } catch {
    return false;
  } finally {
    socket.destroy();
  }
}

export class Shortcuts {
  readonly #options: ShortcutOptions;
  /** The connections with a fast-path publish whose response has not been sent yet. */
  readonly #responding = new Set<Socket>();
  #date = { second: 0, line: "" };

  constructor(options: ShortcutOptions) {
    this.#options = options;
  }

  isResponding(socket: Socket): boolean {
    return this.#responding.has(socket);
  }

  /**
   * Starts intercepting a socket's data, so that simple publish requests can bypass Node's HTTP parser. Call
   * it right after passing the socket to Node's HTTP server, because it takes the socket's last `data` and
   * `end` listeners to be that server's.
   */
  open(socket: Socket): void {
    const parse = socket.listeners("data").at(-1) as ChunkListener;
    const leave = (): Socket => socket.on("data", parse).off("data", read);
    const read: ChunkListener = (chunk) => {
      if (this.#responding.has(socket)) {
        // Another request has arrived before the previous publish got its response. Hand the connection to
        // Node's HTTP parser, paused until that response is sent, so that responses stay in order (RFC 9112,
        // 9.3.2).
        leave().pause().unshift(chunk);
        return;
      }
      const post = readWholePost(chunk);
      if (post === null) leave();
      else if (this.#take({ method: "POST", url: post.url, headers: post.headers, socket }, post.body))
        return;
      parse(chunk);
    };
    socket.on("data", read).off("data", parse);
    endAfterPause(socket, () => socket.listeners("data").some((one) => one === read || one === parse));
  }

  #take(request: RequestHead, body: Buffer): boolean {
    const { socket } = request;
    // Leave the request to Node's HTTP server if the socket has unsent output. That server applies
    // backpressure to a client that does not read its responses.
    if (!socket.writable || socket.writableLength > 0 || !this.#options.hasResponded(socket)) return false;
    this.#responding.add(socket);
    if (this.#options.take(new ShortResponse(request, this.#send), body)) return true;
    this.#responding.delete(socket);
    return false;
  }

  readonly #send = (socket: Socket, head: string, body: string, isLast: boolean): void => {
    this.#responding.delete(socket);
    if (!socket.writable) return;
    socket.write(`${head}${this.#dateLine()}${isLast ? "" : KEEP_ALIVE_HEADERS}\r\n${body}`);
    if (isLast) socket.destroySoon();
    else if (socket.isPaused()) socket.resume();
  };

  /** Returns the `Date` header line (RFC 9110, 6.6.1), which is cached for each second. */
  #dateLine(): string {
    const second = Math.floor(this.#options.clock.nowMs() / 1_000);
    if (second !== this.#date.second)
      this.#date = { second, line: `Date: ${new Date(second * 1_000).toUTCString()}\r\n` };
    return this.#date.line;
  }
}

/**
 * Lets a client that half-closes its connection still receive its pending responses. Node's HTTP server would
 * discard them on the socket's `end` event, which even a paused socket can emit. So this function holds that
 * event back until they are sent.
 *
 * The server never gets the event if `isHttp` returns false, as it does after a WebSocket upgrade.
 */
function endAfterPause(socket: Socket, isHttp: () => boolean): void {
  const tellServer = socket.listeners("end").at(-1) as () => void;
  const ended = (): void => {
    if (socket.destroyed || !isHttp()) return;
    systemScheduler.charge(CLOSING_MS);
    if (socket.isPaused()) socket.once("resume", () => setImmediate(ended));
    // The client has half-closed the connection, but a response is still being written. Wait for that write
    // before telling Node's HTTP server, which would drop any pipelined requests that it has not answered
    // yet. The empty write only serves to get a callback.
    else if (socket.writable && socket.writableLength > 0) socket.write("", () => setImmediate(ended));
    else tellServer();
  };
  // Spread the handling of closed connections over several event loop turns. Otherwise thousands of event
  // streams closing at once would delay Raft heartbeats for a second.
  socket.off("end", tellServer).on("end", () => systemScheduler.run(ended, "departures"));
}

type Send = (socket: Socket, head: string, body: string, isLast: boolean) => void;

/**
 * A minimal response object for publishes that bypass Node's HTTP server. It need not validate header values:
 * they are either generated by the broker, or copied from a request that is known to be printable ASCII.
 */
class ShortResponse implements WholeResponse {
  readonly req: RequestHead;
  /**
   * Always false, even if the client has disconnected, so that the publish handler always calls `end()`. That
   * call removes the socket from the set of connections that await a response. Skipping it would leak the
   * socket.
   */
  readonly destroyed = false;
  readonly #send: Send;
  #head = "";
  #extra: Record<string, string> | undefined;
  #isLast = false;

  constructor(request: RequestHead, send: Send) {
    this.req = request;
    this.#send = send;
  }

  get headersSent(): boolean {
    return this.#head !== "";
  }

  setHeader(name: string, value: string): void {
    this.#extra = { ...this.#extra, [name]: value };
  }

  writeHead(status: number, headers: Readonly<Record<string, string | number>>): void {
    this.#head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n`;
    for (const name in this.#extra) this.#head += `${name}: ${this.#extra[name]}\r\n`;
    for (const name in headers) this.#head += `${name}: ${headers[name]}\r\n`;
    this.#isLast = headers["Connection"] === "close";
  }

  end(body: string): void {
    this.#send(this.req.socket, this.#head, body, this.#isLast);
  }
}
