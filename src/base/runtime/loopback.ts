/**
 * Makes a loopback server listen on both 127.0.0.1 and ::1 with the same port, because clients resolve
 * `localhost` to either.
 */
import type { Logger } from "./logger.ts";

/** The part of `net.Server` that is used here. */
export interface Listening {
  listen(options: { host: string; port: number; backlog: number }, done: () => void): unknown;
  once(event: "error", listener: (error: NodeJS.ErrnoException) => void): unknown;
  removeAllListeners(event: "error"): unknown;
}

export interface SecondAddressOptions {
  /**
   * The host that the server was configured to listen on. If it is `localhost` or 127.0.0.1, the server
   * listens on both 127.0.0.1 and ::1. Any other host gets no second address.
   */
  readonly host: string;
  /**
   * The loopback address and port on which the node is already listening. The same port is then opened on the
   * other loopback address (IPv4 or IPv6).
   */
  readonly bound: { readonly address: string; readonly port: number };
  readonly backlog: number;
  readonly logger: Pick<Logger, "warn"> | undefined;
}

/** The error codes with which listening on ::1 fails on a machine without IPv6. They are not logged. */
const NO_SUCH_ADDRESS: ReadonlySet<string | undefined> = new Set(["EADDRNOTAVAIL", "EAFNOSUPPORT"]);

/**
 * Makes `server` listen on ::1 if the node already listens on 127.0.0.1, or the reverse, because clients
 * resolve `localhost` to either. It never rejects, since the node can run with only one of the two.
 */
export function listenOnSecondLoopback(
  server: Listening,
  { host, bound, backlog, logger }: SecondAddressOptions,
): Promise<void> {
  if (host !== "127.0.0.1" && host.toLowerCase() !== "localhost") return Promise.resolve();
  const other = bound.address === "127.0.0.1" ? "::1" : "127.0.0.1";
  const { port } = bound;
  return new Promise((resolve) => {
    server.once("error", (error) => {
      if (!NO_SUCH_ADDRESS.has(error.code)) {
        logger?.warn(
          { address: other, port, code: error.code },
          "the node cannot listen on this second loopback address, so programs that resolve localhost to it will not reach the node",
        );
      }
      resolve();
    });
    server.listen({ host: other, port, backlog }, () => {
      server.removeAllListeners("error");
      resolve();
    });
  });
}
