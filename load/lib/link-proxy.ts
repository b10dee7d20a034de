/** The network between a client and a server, as a TCP proxy: it has a round trip, and it can be cut. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import type { Address } from "./server.js";
import { freePort } from "./support.js";

const HOST = "127.0.0.1";

/** `closed` resets connections. `silent` drops their bytes and tells neither end, as a router does that has forgotten them. */
export type LinkState = "open" | "closed" | "silent";

interface Connection {
  readonly ends: readonly [client: Socket, server: Socket];
  /** For good: TCP cannot go on after bytes were dropped. */
  isSilent: boolean;
}

export class LinkProxy {
  readonly address: Address;
  /** The bytes that have arrived at each end. */
  readonly bytes = { client: 0, server: 0 };
  readonly #target: Address;
  readonly #oneWayMs: number;
  readonly #connections = new Set<Connection>();
  readonly #server = createServer({ noDelay: true }, (client) => this.#accept(client));
  #state: LinkState = "open";

  private constructor(port: number, target: Address, roundTripMs: number) {
    this.address = { host: HOST, port };
    this.#target = target;
    this.#oneWayMs = roundTripMs / 2;
  }

  static async start(target: Address, roundTripMs: number): Promise<LinkProxy> {
    const proxy = new LinkProxy(await freePort(), target, roundTripMs);
    await once(proxy.#server.listen(proxy.address.port, HOST), "listening");
    return proxy;
  }

  /** Whether it carries a connection now. */
  get isInUse(): boolean {
    return [...this.#connections].some(({ isSilent, ends }) => !isSilent && !ends[0].destroyed);
  }

  set(state: LinkState): void {
    this.#state = state;
    for (const connection of this.#connections) {
      if (state === "silent") connection.isSilent = true;
      if (state === "closed") for (const end of connection.ends) end.destroy();
    }
  }

  close(): void {
    this.set("closed");
    this.#server.close();
  }

  #accept(client: Socket): void {
    if (this.#state === "closed") return void client.resetAndDestroy();
    const server = connect({ host: this.#target.host, port: this.#target.port, noDelay: true });
    const connection: Connection = { ends: [client, server], isSilent: this.#state === "silent" };
    this.#connections.add(connection);
    this.#carry(connection, client, server, "server");
    this.#carry(connection, server, client, "client");
  }

  #carry(connection: Connection, from: Socket, to: Socket, end: "client" | "server"): void {
    // Timers of one duration fire in the order in which they were set.
    const later = (arrive: () => void): void =>
      void setTimeout(() => connection.isSilent || to.destroyed || arrive(), this.#oneWayMs);
    from.on("data", (bytes: Buffer) =>
      later(() => {
        this.bytes[end] += bytes.length;
        to.write(bytes);
      }),
    );
    // "close" follows an error.
    from.on("error", () => undefined);
    from.on("close", () => {
      if (to.destroyed) this.#connections.delete(connection);
      else later(() => to.end());
    });
  }
}
