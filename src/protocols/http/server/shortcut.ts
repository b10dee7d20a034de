/**
 * Takes the publishes of a kept connection past Node's HTTP server, whose request and response objects cost more than the publish itself.
 * The shortcut sees each chunk before Node's parser. While every chunk is one whole POST, the parser stands between two requests, and either
 * side can serve the next. The first other chunk gives the connection to the parser for good.
 */

import { createServer, STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import { Duplex } from "node:stream";
import { systemScheduler } from "../../../../common/scheduler.js";
import { limits } from "../../../base/limits/limits.js";
import type { Clock } from "../../../base/runtime/clock.js";
import type { RequestHead, WholeResponse } from "../request/request-head.js";

export interface WholePost {
  readonly url: string;
  /** By lower-case name, as in Node's requests. */
  readonly headers: Record<string, string>;
  /** A view of the chunk. */
  readonly body: Buffer;
}

const HEAD_END = Buffer.from("\r\n\r\n");
/** Printable ASCII only, one space after each colon, no empty value and no folded line. */
const HEAD = /^POST \/[!-~]* HTTP\/1\.1(?:\r\n[A-Za-z][A-Za-z\d-]*: [!-~](?:[ -~]*[!-~])?)+$/;
/** These change the reading of the body, or the future of the connection. */
const SPECIAL = new Set(["content-encoding", "expect", "proxy-connection", "transfer-encoding", "upgrade"]);

/**
 * Recognises a chunk that is exactly one POST in its most ordinary spelling (RFC 9112). This is no HTTP parser: it refuses nothing, and any
 * doubt leaves the chunk to Node's. Where both read a chunk, they must agree on the headers and on the end of the body.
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
  /** Whether Node has answered a request on this connection, and has none left. Its timeouts rely on seeing the first. */
  readonly hasAnswered: (socket: Socket) => boolean;
  /** Returns false to leave the request, untouched, to Node. */
  readonly take: (response: WholeResponse, body: Buffer) => boolean;
}

type ChunkListener = (chunk: Buffer) => void;

const KEPT = `Connection: keep-alive\r\nKeep-Alive: timeout=${limits.httpKeepAliveMs / 1_000}\r\n`;

/** What Node spends on closing a connection with an open event stream, most of it in later callbacks. */
const CLOSING_MS = 0.1;

/**
 * Tries on a server of its own what `Shortcuts.open` relies on and Node does not promise: the server adds one listener
 * for `data` and one for `end`, after all others, and the first parses a chunk at once. Another release of Node, or a
 * monitoring agent that patches it, may do otherwise.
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
  /** Connections with a publish that was taken and is not answered yet. */
  readonly #answering = new Set<Socket>();
  #date = { second: 0, line: "" };

  constructor(options: ShortcutOptions) {
    this.#options = options;
  }

  isAnswering(socket: Socket): boolean {
    return this.#answering.has(socket);
  }

  /** Takes a socket that was just given to Node's HTTP server, whose listeners are therefore the last. */
  open(socket: Socket): void {
    const parse = socket.listeners("data").at(-1) as ChunkListener;
    const leave = (): Socket => socket.on("data", parse).off("data", read);
    const read: ChunkListener = (chunk) => {
      if (this.#answering.has(socket)) {
        // A pipelined request waits for the answer before it (RFC 9112, 9.3.2).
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
    // Node stops reading from a client that leaves its answers unread.
    if (!socket.writable || socket.writableLength > 0 || !this.#options.hasAnswered(socket)) return false;
    this.#answering.add(socket);
    if (this.#options.take(new ShortResponse(request, this.#send), body)) return true;
    this.#answering.delete(socket);
    return false;
  }

  readonly #send = (socket: Socket, head: string, body: string, isLast: boolean): void => {
    this.#answering.delete(socket);
    if (!socket.writable) return;
    socket.write(`${head}${this.#dateLine()}${isLast ? "" : KEPT}\r\n${body}`);
    if (isLast) socket.destroySoon();
    else if (socket.isPaused()) socket.resume();
  };

  /** RFC 9110, 6.6.1. */
  #dateLine(): string {
    const second = Math.floor(this.#options.clock.nowMs() / 1_000);
    if (second !== this.#date.second)
      this.#date = { second, line: `Date: ${new Date(second * 1_000).toUTCString()}\r\n` };
    return this.#date.line;
  }
}

/**
 * Node's server pauses a client that leaves its answers unread, and drops these answers when the input ends. A socket with a listener for
 * `data` reports that end even during the pause, so the report waits. After an upgrade (`isHttp` is false) the server must not hear of it.
 */
function endAfterPause(socket: Socket, isHttp: () => boolean): void {
  const tellServer = socket.listeners("end").at(-1) as () => void;
  const ended = (): void => {
    if (socket.destroyed || !isHttp()) return;
    systemScheduler.charge(CLOSING_MS);
    if (socket.isPaused()) socket.once("resume", () => setImmediate(ended));
    // A request behind an answer that is still being written has not begun, and Node pauses only for large answers.
    else if (socket.writable && socket.writableLength > 0) socket.write("", () => setImmediate(ended));
    else tellServer();
  };
  // Thousands of streams that end at once would otherwise hold up heartbeats for a second.
  socket.off("end", tellServer).on("end", () => systemScheduler.run(ended, "departures"));
}

type Send = (socket: Socket, head: string, body: string, isLast: boolean) => void;

/** Header values are not checked: they are the node's own, or printable ASCII from the request. */
class ShortResponse implements WholeResponse {
  readonly req: RequestHead;
  /** Never true: `end` must be called even for a closed connection, to forget it. */
  readonly destroyed = false;
  readonly #send: Send;
  #head = "";
  #extra = "";
  #isLast = false;

  constructor(request: RequestHead, send: Send) {
    this.req = request;
    this.#send = send;
  }

  get headersSent(): boolean {
    return this.#head !== "";
  }

  setHeader(name: string, value: string): void {
    this.#extra += `${name}: ${value}\r\n`;
  }

  writeHead(status: number, headers: Readonly<Record<string, string | number>>): void {
    this.#head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${this.#extra}`;
    for (const name in headers) this.#head += `${name}: ${headers[name]}\r\n`;
    this.#isLast = headers["Connection"] === "close";
  }

  end(body: string): void {
    this.#send(this.req.socket, this.#head, body, this.#isLast);
  }
}
