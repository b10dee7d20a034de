/** Servers and proxies on free ports of 127.0.0.1. They are closed when their test ends. */
import { once } from "node:events";
import { createServer, type IncomingHttpHeaders, type RequestListener, type ServerResponse } from "node:http";
import { type AddressInfo, createServer as createTcpServer, type Server, type Socket } from "node:net";
import { buffer } from "node:stream/consumers";
import { Webhook } from "standardwebhooks";
import { onTestFinished } from "vitest";
import { TcpProxy } from "../../load/lib/tcp-proxy.ts";
import { autoClose } from "./cleanup.ts";

export interface Call {
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

export interface Endpoint {
  /** The base URL, without a path. */
  readonly url: string;
  readonly port: number;
  /** Every connection so far. */
  readonly sockets: readonly Socket[];
  close(): Promise<void>;
}

export async function listening(server: Server, port = 0): Promise<Endpoint> {
  const sockets: Socket[] = [];
  server.on("connection", (socket) => sockets.push(socket.on("error", () => undefined)));
  await once(server.listen(port, "127.0.0.1"), "listening");
  const bound = (server.address() as AddressInfo).port;
  const close = async (): Promise<void> => {
    for (const socket of sockets) socket.destroy();
    await new Promise((closed) => server.close(closed));
  };
  onTestFinished(close);
  return { url: `http://127.0.0.1:${bound}`, port: bound, sockets, close };
}

/** A proxy for the server at `host:port`. */
export async function proxyTo(authority: string): Promise<TcpProxy> {
  return autoClose(TcpProxy.to(authority));
}

/** An HTTP server that responds with the status that `answer` returns. If it returns none, `answer` handles the response itself. */
export async function receiver(
  answer: (call: Call, response: ServerResponse) => number | undefined = () => 204,
  { port = 0, create = (listener: RequestListener): Server => createServer(listener) } = {},
): Promise<Endpoint & { readonly calls: readonly Call[] }> {
  const calls: Call[] = [];
  const server = create(async (request, response) => {
    const body = await buffer(request).catch(() => null);
    if (body === null) return;
    const call = { path: request.url ?? "", headers: request.headers, body };
    calls.push(call);
    const status = answer(call, response);
    if (status !== undefined) response.writeHead(status).end();
  });
  return { ...(await listening(server, port)), calls };
}

/** A TCP server that calls `act` when a connection's first bytes arrive. */
export function rawEndpoint(act: (socket: Socket) => unknown): Promise<Endpoint> {
  return listening(createTcpServer((socket) => socket.once("data", () => act(socket))));
}

/** Writes `head`, and then repeats `piece` until the connection closes. */
export function withoutEnd(head: string, piece: string): (socket: Socket) => void {
  return (socket) => {
    const more = (): void => void socket.write(piece, (error) => error || setImmediate(more));
    socket.write(head, more);
  };
}

/** Whether the Standard Webhooks library accepts the request's signature. */
export function isSigned(call: Call | undefined, secret: string): boolean {
  try {
    new Webhook(secret).verify(call?.body ?? "", call?.headers as Record<string, string>, {
      jsonParse: false,
    });
    return true;
  } catch {
    return false;
  }
}
