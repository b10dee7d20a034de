/** A reverse proxy in front of a node and a site. It can hold one request or its response, so that it stays in flight. */
import { once } from "node:events";
import { createServer, type IncomingMessage, request, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { buffer } from "node:stream/consumers";
import { until } from "../../support/until.ts";

/** The paths of the pages and modules that `serveClientPage` serves. All other paths belong to the node. */
const SITE_PATH = /^\/($|\/|client\/|favicon)/;

/** The point at which a write is held: its preflight, its request before the node gets it, or the node's response. */
export type Stage = "preflight" | "request" | "response";

export class HoldingProxy {
  readonly #nodeUrl: string;
  readonly #siteUrl: string;
  readonly #server = createServer((incoming, response) => {
    this.#activeCount += 1;
    this.#forward(incoming, response)
      .catch(() => response.destroy())
      .finally(() => {
        this.#activeCount -= 1;
      });
  });
  readonly #released = Promise.withResolvers<void>();
  #stage: Stage | undefined;
  #activeCount = 0;
  #heldCount = 0;

  private constructor(nodeUrl: string, siteUrl: string) {
    this.#nodeUrl = nodeUrl;
    this.#siteUrl = siteUrl;
  }

  static async start(nodeUrl: string, siteUrl: string): Promise<HoldingProxy> {
    const proxy = new HoldingProxy(nodeUrl, siteUrl);
    await once(proxy.#server.listen(0, "127.0.0.1"), "listening");
    return proxy;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** Holds the next write at this stage, and resolves once it is there. Later writes pass. */
  hold(stage: Stage): Promise<void> {
    this.#stage = stage;
    return until(() => this.#heldCount === 1);
  }

  /** Lets the held write go on. A request reaches the node even if the browser has closed its connection since. */
  release(): void {
    this.#heldCount = 0;
    this.#released.resolve();
  }

  /** Resolves once the node has responded to every request that is not held. */
  idle(): Promise<void> {
    return until(() => this.#activeCount === this.#heldCount);
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  async #forward(incoming: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method, url: path = "/", headers } = incoming;
    const body = await buffer(incoming);
    if (method !== "GET") await this.#waitAt(method === "OPTIONS" ? "preflight" : "request");
    const target = SITE_PATH.test(path) ? this.#siteUrl : this.#nodeUrl;
    const outgoing = request(target, { method, path, headers }).end(body);
    const [upstream] = (await once(outgoing, "response")) as [IncomingMessage];
    const upstreamBody = await buffer(upstream);
    if (method !== "GET" && method !== "OPTIONS") await this.#waitAt("response");
    response.writeHead(upstream.statusCode ?? 502, upstream.headers).end(upstreamBody);
  }

  async #waitAt(stage: Stage): Promise<void> {
    if (stage !== this.#stage) return;
    this.#stage = undefined;
    this.#heldCount = 1;
    await this.#released.promise;
  }
}
