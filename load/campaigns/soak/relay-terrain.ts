/**
 * Loopback with a relay on every link between two processes, so that links can be cut without root. A cut holds bytes back, and they
 * arrive when it heals, as TCP's retransmissions do. Needs Linux, where each member can dial from a loopback address of its own.
 */
import { once } from "node:events";
import { connect, createServer, type Server, type Socket } from "node:net";
import type { Address } from "../../lib/server.js";
import { freePort } from "../../lib/support.js";
import type { Cut, Place, Terrain } from "../../lib/terrain.js";

const HOST = "127.0.0.1";

/** One direction of a connection. */
interface Flow {
  readonly from: number;
  readonly to: number;
  readonly sink: Socket;
  /** `null` is the end of the connection. */
  readonly waiting: (Buffer | null)[];
}

export class RelayTerrain implements Terrain {
  /** The bytes that cuts have held back. */
  heldBytes = 0;
  readonly #loopback: Pick<Terrain, "place">;
  readonly #servers: Server[] = [];
  /** By the address that each member dials from. */
  readonly #ids = new Map<string | undefined, number>();
  readonly #cuts = new Map<number, Cut>();
  readonly #held = new Set<Flow>();

  constructor(loopback: Pick<Terrain, "place">) {
    this.#loopback = loopback;
  }

  async place(id: number): Promise<Place> {
    const place = await this.#loopback.place(id);
    const host = `127.1.${id >> 8}.${id & 255}`;
    this.#ids.set(host, id);
    return {
      ...place,
      advertised: await this.relay(() => ({ id, address: place.peer })),
      launcher: ["env", `NODE_OPTIONS=--import=${new URL(`./dial-from.js?host=${host}`, import.meta.url)}`],
    };
  }

  /** The address to dial in place of the target's. `dialler` is for a relay that only one process uses. */
  async relay(
    target: () => { readonly id: number; readonly address: Address },
    dialler?: number,
  ): Promise<Address> {
    const server = createServer({ noDelay: true }, (near) => {
      const from = dialler ?? this.#ids.get(near.remoteAddress);
      // A link of unknown origin would escape the cuts.
      if (from === undefined) return void near.destroy();
      const { id: to, address } = target();
      const far = connect({ host: address.host, port: address.port, noDelay: true });
      // "close" follows an error.
      for (const socket of [near, far]) socket.on("error", () => undefined);
      this.#carry(near, { from, to, sink: far, waiting: [] });
      this.#carry(far, { from: to, to: from, sink: near, waiting: [] });
    });
    this.#servers.push(server);
    const address = { host: HOST, port: await freePort() };
    await once(server.listen(address), "listening");
    return address;
  }

  async cut(id: number, cut: Cut): Promise<void> {
    this.#cuts.set(id, cut);
  }

  async heal(): Promise<void> {
    this.#cuts.clear();
    for (const flow of this.#held) deliver(flow);
    this.#held.clear();
  }

  async close(): Promise<void> {
    for (const server of this.#servers) server.close();
  }

  #carry(source: Socket, flow: Flow): void {
    const take = (bytes: Buffer | null): void => {
      flow.waiting.push(bytes);
      if (this.#lacks(flow.from, "speaking") || this.#lacks(flow.to, "hearing")) {
        this.#held.add(flow);
        this.heldBytes += bytes?.length ?? 0;
      } else deliver(flow);
    };
    source.on("data", take).on("close", () => take(null));
  }

  #lacks(id: number, direction: Cut): boolean {
    const cut = this.#cuts.get(id);
    return cut === "both" || cut === direction;
  }
}

function deliver({ sink, waiting }: Flow): void {
  for (const bytes of waiting.splice(0)) {
    if (bytes === null) sink.end();
    else if (sink.writable) sink.write(bytes);
  }
}
