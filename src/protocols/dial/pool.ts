/**
 * A pool of outbound HTTP connections, which connects only to allowed IP addresses. It limits the number of
 * idle connections. The caller must limit the number of concurrent requests.
 */
import { Agent, type ClientRequestArgs, type IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { type RoundTrip, roundTrip } from "../../base/runtime/http-request.ts";
import type { ConnectionAttempt } from "./connect.ts";

/** The maximum number of idle connections, across all endpoints. */
const IDLE_MAX = 256;
/**
 * The idle timeout of a pooled connection. It is below the time after which load balancers and NAT gateways
 * drop a connection. A shorter `Keep-Alive` timeout from the endpoint takes precedence.
 */
const IDLE_MS_MAX = 30_000;

/**
 * Node's HTTP request options, plus two fields for `ConnectionPool`. The pool is an `http.Agent`, and Node
 * hands each request's options to its agent, so this is how per-request data reaches the pool.
 */
interface Options extends ClientRequestArgs {
  readonly origin: string;
  readonly connecting: ConnectionAttempt;
}

/**
 * A keep-alive pool of outbound HTTP connections. It also serves HTTPS URLs, because it receives each socket
 * after the TLS handshake.
 */
export class ConnectionPool extends Agent {
  constructor() {
    super({ keepAlive: true, timeout: IDLE_MS_MAX, maxFreeSockets: IDLE_MAX });
  }

  /** Sends the request on an idle connection, or else on the one that `connecting` opens. */
  roundTrip(
    url: URL,
    connecting: ConnectionAttempt,
    trip: Omit<RoundTrip, "agent">,
  ): Promise<IncomingMessage> {
    const { origin, pathname, search } = url;
    const options: Options = { origin, connecting, protocol: "http:", path: pathname + search };
    return roundTrip(origin, { ...trip, ...options, agent: this });
  }

  closeIdle({ origin }: URL): void {
    for (const socket of this.freeSockets[origin] ?? []) socket.destroy();
  }

  override getName({ origin }: Options): string {
    return origin;
  }

  override createConnection(
    { connecting }: Options,
    done: (error: Error | null, socket: Duplex) => void,
  ): undefined {
    connecting.open().then((socket) => done(null, socket), done as (error: Error) => void);
  }

  override keepSocketAlive(socket: Duplex): boolean {
    const idle = Object.values(this.freeSockets).reduce((sum, sockets) => sum + (sockets?.length ?? 0), 0);
    return idle < IDLE_MAX && Boolean(super.keepSocketAlive(socket));
  }
}
