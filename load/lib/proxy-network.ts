/**
 * A loopback network with a proxy on every link, so that links can be cut without root. As with TCP's retransmissions,
 * the bytes sent during a cut arrive when the link heals.
 */
import type { Address } from "./server.ts";
import { TcpProxy } from "./tcp-proxy.ts";
import type { Cut, Place, Testbed } from "./testbed.ts";

/**
 * How a proxy learns which member has connected to it.
 * - `address`: each member connects from its own loopback address. This needs Linux, and a separate process for each
 * member.
 * - `hello`: the proxy reads the member's id from the first frame. With a cluster secret, that frame is encrypted, so
 * cutting a member off blocks only the connections that other members open to it.
 */
type Identification = "address" | "hello";

const ID_IN_HELLO = /"id":"(\d+)"/;
/** The id for a client that is not a member. No member has this id, so such a client is never cut off. */
const UNKNOWN = -1;

export class ProxyNetwork implements Testbed {
  readonly #loopback: Pick<Testbed, "place">;
  readonly #identifyBy: Identification;
  readonly #proxies: TcpProxy[] = [];
  /** The members' ids, by the address that each connects from. */
  readonly #ids = new Map<string | undefined, number>();
  readonly #cuts = new Map<number, Cut>();

  constructor(loopback: Pick<Testbed, "place">, identifyBy: Identification = "address") {
    this.#loopback = loopback;
    this.#identifyBy = identifyBy;
  }

  /** The number of bytes that have been delayed by cuts. */
  get heldBytes(): number {
    return this.#proxies.reduce((sum, { pausedBytes }) => sum + pausedBytes, 0);
  }

  async place(id: number): Promise<Place> {
    const place = await this.#loopback.place(id);
    const advertised = await this.relay(() => ({ id, address: place.peer }));
    if (this.#identifyBy === "hello") return { ...place, advertised };
    const host = `127.1.${id >> 8}.${id & 255}`;
    this.#ids.set(host, id);
    const dialFrom = new URL(`./dial-from.ts?host=${host}`, import.meta.url);
    return { ...place, advertised, launcher: ["env", `NODE_OPTIONS=--import=${dialFrom}`] };
  }

  /** Starts a proxy for the target, and resolves with its address. `dialler` is the id of its only client, if it has just one. */
  async relay(
    target: () => { readonly id: number; readonly address: Address },
    dialler?: number,
  ): Promise<Address> {
    const proxy = await TcpProxy.start((client, first) => {
      const from = dialler ?? this.#identify(client.remoteAddress, first);
      // Refuse a connection from an unknown address, because a cut would not affect it.
      if (from === undefined) return void client.destroy();
      const { id, address } = target();
      return {
        to: address,
        isPaused: (towards) => (towards === "server" ? this.#isCut(from, id) : this.#isCut(id, from)),
      };
    });
    this.#proxies.push(proxy);
    return proxy.address;
  }

  async cut(id: number, cut: Cut): Promise<void> {
    this.#cuts.set(id, cut);
  }

  async heal(): Promise<void> {
    this.#cuts.clear();
    for (const proxy of this.#proxies) proxy.resume();
  }

  async close(): Promise<void> {
    for (const proxy of this.#proxies) proxy.close();
  }

  #identify(host: string | undefined, first: Buffer): number | undefined {
    if (this.#identifyBy === "address") return this.#ids.get(host);
    return Number(ID_IN_HELLO.exec(first.toString("latin1"))?.[1] ?? UNKNOWN);
  }

  #isCut(from: number, to: number): boolean {
    const [sender, receiver] = [this.#cuts.get(from), this.#cuts.get(to)];
    return sender === "both" || sender === "speaking" || receiver === "both" || receiver === "hearing";
  }
}
