/** The network between clients and a server, as a TCP proxy on 127.0.0.1. It can delay, throttle, pause, drop and reset connections. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import type { Address } from "./server.ts";
import { freePort } from "./support.ts";

const HOST = "127.0.0.1";
const THROTTLE_MS_MIN = 10;

/**
 * The state of the link. While it is `open`, all bytes pass.
 * - `closed` resets connections.
 * - `dropping` drops bytes until the state changes. Each end still learns when the other closes.
 * - `silent` drops a connection's bytes for good and tells neither end, like a router that has forgotten the
 * connection.
 */
export type LinkState = "open" | "closed" | "dropping" | "silent";

export type End = "client" | "server";

export interface Route {
  readonly to: Address;
  /** Whether one direction of this connection is paused. Call `resume` when the result changes. */
  isPaused?(towards: End): boolean;
}

/** Chooses a connection's server once its first bytes have arrived. If it returns no route, it must close the client's socket. */
export type Router = (client: Socket, first: Buffer) => Route | undefined;

/** One direction of a connection. */
interface Flow {
  readonly route: Route;
  readonly towards: End;
  readonly source: Socket;
  readonly sink: Socket;
  /** The chunks that wait to be forwarded. A `null` marks the end of the connection. */
  readonly queue: (Buffer | null)[];
  isSilent: boolean;
}

export class TcpProxy {
  readonly address: Address;
  /** The bytes that have been passed on, or queued, for each end. */
  readonly bytes = { client: 0, server: 0 };
  /** The total number of bytes that have been queued during pauses. */
  pausedBytes = 0;
  readonly #target: Address | Router;
  readonly #oneWayMs: number;
  readonly #server = createServer({ noDelay: true }, (client) => this.#accept(client));
  readonly #sockets = new Set<Socket>();
  readonly #flows = new Set<Flow>();
  #state: LinkState = "open";
  #paused: End | "both" | null = null;
  #bytesPerSecond: number | null = null;

  private constructor(port: number, target: Address | Router, roundTripMs: number) {
    this.address = { host: HOST, port };
    this.#target = target;
    this.#oneWayMs = roundTripMs / 2;
  }

  static async start(target: Address | Router, roundTripMs = 0): Promise<TcpProxy> {
    const proxy = new TcpProxy(await freePort(), target, roundTripMs);
    await once(proxy.#server.listen(proxy.address), "listening");
    return proxy;
  }

  /** Starts a proxy for a server at `host:port`. */
  static to(authority: string): Promise<TcpProxy> {
    const { hostname, port } = new URL(`tcp://${authority}`);
    return TcpProxy.start({ host: hostname, port: Number(port) });
  }

  /** The proxy's own `host:port`. */
  get authority(): string {
    return `${HOST}:${this.address.port}`;
  }

  /** Whether the proxy currently has an open connection. */
  get isInUse(): boolean {
    return [...this.#flows].some(({ towards, isSilent }) => towards === "client" && !isSilent);
  }

  /** The bytes that wait for `resume`. */
  get queued(): Buffer {
    return Buffer.concat([...this.#flows].flatMap(({ queue }) => queue.filter((bytes) => bytes !== null)));
  }

  set(state: LinkState): void {
    this.#state = state;
    if (state === "silent") for (const flow of this.#flows) flow.isSilent = true;
    if (state === "closed") for (const socket of this.#sockets) socket.destroy();
  }

  /** Queues all bytes until `resume` is called. No byte is lost, as in a short outage that TCP's retransmissions bridge. */
  pause(towards: End | "both" = "both"): void {
    this.#paused = towards;
  }

  resume(): void {
    this.#paused = null;
    for (const flow of this.#flows) if (!this.#isPaused(flow)) flush(flow);
  }

  /** Limits what each connection carries towards the server. */
  throttle(bytesPerSecond: number): void {
    this.#bytesPerSecond = bytesPerSecond;
  }

  close(): void {
    this.set("closed");
    this.#server.close();
  }

  #accept(client: Socket): void {
    this.#track(client);
    const target = this.#target;
    if (this.#state === "closed") client.resetAndDestroy();
    else if (typeof target !== "function") this.#join(client, { to: target });
    else {
      client.once("data", (first: Buffer) => {
        const route = target(client, first);
        if (route === undefined) return;
        this.#join(client, route);
        client.unshift(first);
      });
    }
  }

  #track(socket: Socket): Socket {
    this.#sockets.add(socket);
    // Ignore errors, because a "close" event follows each of them.
    return socket.on("error", () => undefined).on("close", () => this.#sockets.delete(socket));
  }

  #join(client: Socket, route: Route): void {
    const server = this.#track(connect({ host: route.to.host, port: route.to.port, noDelay: true }));
    const isSilent = this.#state === "silent";
    this.#carry({ route, towards: "server", source: client, sink: server, queue: [], isSilent });
    this.#carry({ route, towards: "client", source: server, sink: client, queue: [], isSilent });
    client.on("data", ({ length }: Buffer) => {
      if (this.#bytesPerSecond === null) return;
      client.pause();
      const pauseMs = Math.max(THROTTLE_MS_MIN, (1_000 * length) / this.#bytesPerSecond);
      setTimeout(() => client.resume(), pauseMs).unref();
    });
  }

  #carry(flow: Flow): void {
    const { source, sink } = flow;
    const send = (bytes: Buffer | null): void => {
      // The delay keeps the bytes in order, because timers of the same duration fire in the order in which they were set.
      if (this.#oneWayMs > 0) setTimeout(() => this.#arrive(flow, bytes), this.#oneWayMs);
      else this.#arrive(flow, bytes);
    };
    this.#flows.add(flow);
    source.on("data", send).on("close", () => send(null));
    sink.on("close", () => {
      this.#flows.delete(flow);
      // Resume the source, because no "drain" event will come. A paused socket would never notice that its connection has ended.
      source.resume();
    });
  }

  #arrive(flow: Flow, bytes: Buffer | null): void {
    if (flow.isSilent || (this.#state === "dropping" && bytes !== null)) return;
    if (!flow.sink.destroyed) this.bytes[flow.towards] += bytes?.length ?? 0;
    flow.queue.push(bytes);
    if (this.#isPaused(flow)) this.pausedBytes += bytes?.length ?? 0;
    else flush(flow);
  }

  #isPaused({ route, towards }: Flow): boolean {
    return this.#paused === "both" || this.#paused === towards || route.isPaused?.(towards) === true;
  }
}

function flush({ source, sink, queue }: Flow): void {
  for (const bytes of queue.splice(0)) {
    if (bytes === null) sink.end();
    else if (sink.writable) sink.write(bytes);
  }
  if (!sink.writableNeedDrain || sink.writableLength === 0 || source.isPaused()) return;
  // A slow reader slows the writer down, as it would without a proxy.
  source.pause();
  sink.once("drain", () => source.resume());
}
