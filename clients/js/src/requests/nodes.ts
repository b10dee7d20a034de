/**
 * A client's list of nodes, and the node that it currently uses. All nodes serve the same topics, so the
 * client can fail over to any of them.
 */
import { JangadaError } from "../base/errors.ts";

export class Nodes {
  readonly #urls: readonly URL[];
  #place: number;

  /**
   * Creates a client's list of nodes. The first node to use is picked at random, so that clients spread
   * across the cluster. Throws `invalid_request` for an invalid address.
   */
  constructor(addresses: readonly (string | URL)[]) {
    if (addresses.length === 0) throw new JangadaError("invalid_request", "no node address was given");
    this.#urls = addresses.map(nodeUrl);
    this.#place = Math.floor(Math.random() * addresses.length);
  }

  /** The base URL of the node to which the client currently sends its requests. */
  get current(): URL {
    const url = this.#urls[this.#place];
    if (url === undefined) throw new RangeError(`there is no node ${this.#place}`);
    return url;
  }

  get count(): number {
    return this.#urls.length;
  }

  /**
   * Fails over to the next node after a request to `failed` has failed. Does nothing if the client has
   * already switched, so that concurrent failures do not skip nodes.
   */
  leave(failed: URL): void {
    if (failed === this.current) this.#place = (this.#place + 1) % this.#urls.length;
  }

  /**
   * Returns the nodes grouped by host name, because browsers store cookies per host regardless of port (RFC
   * 6265, 8.5).
   */
  byHost(): readonly Nodes[] {
    const names = new Set(this.#urls.map(({ hostname }) => hostname));
    return [...names].map((name) => new Nodes(this.#urls.filter(({ hostname }) => hostname === name)));
  }

  /** A string that identifies this set of nodes, regardless of their order. */
  get key(): string {
    return this.#urls
      .map(({ href }) => href)
      .sort()
      .join(" ");
  }
}

function parsed(address: string | URL): URL | null {
  try {
    return new URL(address);
  } catch {
    return null;
  }
}

function nodeUrl(address: string | URL): URL {
  const url = parsed(address);
  if (url === null || !/^https?:$/.test(url.protocol)) {
    throw new JangadaError("invalid_request", `${address} is not a node address: use http://host:port`);
  }
  if (url.username !== "" || url.password !== "") {
    const why =
      "browsers refuse names and passwords in addresses: give user and password as options, or use a token";
    throw new JangadaError("invalid_request", `${url.origin}: ${why}`);
  }
  if (!url.pathname.endsWith("/")) url.pathname += "/";
  return url;
}
