/**
 * Opens outbound connections. It always connects to an IP address that has just passed the address check,
 * never to a host name.
 */
import { once } from "node:events";
import { connect as connectTcp, isIP, type Socket } from "node:net";
import { type ConnectionOptions, connect as connectTls } from "node:tls";
import type { SocketBudget } from "../socket-budget.ts";
import { type AddressParts, allowedAddresses, hostnameOf } from "./addresses.ts";

/** Begins a TCP connection to an IP address. */
export type Dial = (address: string, port: number) => Socket;

export interface ConnectParts extends AddressParts {
  readonly dial: Dial;
  /**
   * The socket limit shared with client connections, so that outbound connections cannot use up the file
   * descriptors that the Raft log needs.
   */
  readonly sockets: SocketBudget;
}

export const systemDial: Dial = (host, port) => connectTcp({ host, port, noDelay: true });

/** The connect timeout for one IP address when the host has more addresses to try. */
const ADDRESS_MS_MAX = 2_000;

/**
 * Reorders addresses to alternate between IPv6 and IPv4, so that an unreachable address family costs only one
 * attempt (RFC 8305, 4).
 */
function interleaved(addresses: readonly string[]): readonly string[] {
  const family = isIP(addresses[0] ?? "");
  const first = addresses.filter((address) => isIP(address) === family);
  const second = addresses.filter((address) => isIP(address) !== family);
  return addresses.flatMap((_, at) => [first[at], second[at]]).filter((it) => it !== undefined);
}

/** A cancellable attempt to open one outbound connection: DNS lookup, TCP connect and TLS handshake. */
export class ConnectionAttempt {
  readonly #url: URL;
  readonly #parts: ConnectParts;
  readonly #timeoutMs: number;
  #endMs = 0;
  /** Rejects the current step (DNS lookup, TCP connect or TLS handshake) with the given error. */
  #interrupt: (error: Error) => void = () => undefined;
  #isCancelled = false;

  constructor(url: URL, parts: ConnectParts, timeoutMs: number) {
    this.#url = url;
    this.#parts = parts;
    this.#timeoutMs = timeoutMs;
  }

  /**
   * Opens the connection. Resolves only after the TLS handshake, if any, so a rejection guarantees that no
   * request was sent. By default, `port` and `tls` are derived from an HTTP or HTTPS URL.
   */
  async open(
    port = Number(this.#url.port || (this.#url.protocol === "https:" ? 443 : 80)),
    tls: ConnectionOptions | null = this.#url.protocol === "https:" ? {} : null,
  ): Promise<Socket> {
    this.#endMs = this.#parts.clock.monotonicMs() + this.#timeoutMs;
    const host = hostnameOf(this.#url);
    const found = allowedAddresses(host, this.#parts);
    const addresses = await this.#step(found, this.#leftMs(), "the name server did not respond");
    const socket = await this.#dialAny(interleaved(addresses), port);
    if (tls === null) return socket;
    // The SNI server name must not be an IP address or end in a dot (RFC 6066, 3).
    const name = isIP(host) === 0 && { servername: host.replace(/\.$/, "") };
    const secure = connectTls({ ...tls, socket, host, ...name });
    return await this.#ready(secure, "secureConnect", this.#leftMs(), "the TLS handshake did not end");
  }

  cancel(): void {
    this.#isCancelled = true;
    this.#interrupt(new Error("the push was cancelled"));
  }

  #leftMs(): number {
    return Math.max(0, this.#endMs - this.#parts.clock.monotonicMs());
  }

  async #dialAny(addresses: readonly string[], port: number): Promise<Socket> {
    let failure: unknown;
    for (const [at, address] of addresses.entries()) {
      if (this.#isCancelled) break;
      const isLast = at === addresses.length - 1;
      const waitMs = isLast ? this.#leftMs() : Math.min(ADDRESS_MS_MAX, this.#leftMs() / 2);
      try {
        return await this.#ready(this.#dial(address, port), "connect", waitMs, "there was no connection");
      } catch (error) {
        // Do not let an "unreachable" error replace an earlier one. A host without IPv6 gets that error for
        // every IPv6 address, which would hide the real cause.
        const { code } = error as NodeJS.ErrnoException;
        if (failure === undefined || (code !== "ENETUNREACH" && code !== "EADDRNOTAVAIL")) failure = error;
      }
    }
    throw failure ?? new Error("the push was cancelled");
  }

  #dial(address: string, port: number): Socket {
    const { sockets, dial } = this.#parts;
    if (!sockets.take()) throw new Error("this node is at its limit of open files; raise it (ulimit -n)");
    return dial(address, port).once("close", () => sockets.release());
  }

  async #ready(socket: Socket, event: string, waitMs: number, timeoutMessage: string): Promise<Socket> {
    // Add an error listener, or an error emitted before a request uses the socket would crash the process.
    socket.on("error", () => undefined);
    try {
      await this.#step(once(socket, event), waitMs, timeoutMessage);
      return socket;
    } catch (error) {
      socket.destroy();
      throw error;
    }
  }

  #step<Result>(work: Promise<Result>, waitMs: number, timeoutMessage: string): Promise<Result> {
    let cancel = (): void => undefined;
    return new Promise<Result>((resolve, reject) => {
      const late = `${timeoutMessage} within ${this.#timeoutMs / 1_000} s`;
      cancel = this.#parts.clock.after(waitMs, () => reject(new Error(late)));
      this.#interrupt = reject;
      work.then(resolve, reject);
      if (this.#isCancelled) this.cancel();
    }).finally(() => cancel());
  }
}
