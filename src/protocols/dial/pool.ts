/** The HTTP agent that connects through the guard. Its caller bounds the connections in use, and this file the idle ones. */
import { Agent, type ClientRequestArgs, type IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";
import { type RoundTrip, roundTrip } from "../../base/runtime/http-request.js";
import type { Connecting } from "./connect.js";

/** Of all endpoints together. */
const IDLE_MAX = 256;
/** Below the time after which balancers and NAT gateways forget a connection. A shorter `Keep-Alive` of the endpoint counts. */
const IDLE_MS_MAX = 30_000;

/** Node passes a request's options on to its agent. */
interface Options extends ClientRequestArgs {
  readonly origin: string;
  readonly connecting: Connecting;
}

/** Serves https addresses too: it gets its connections with the handshake done. */
export class Pool extends Agent {
  constructor() {
    super({ keepAlive: true, timeout: IDLE_MS_MAX, maxFreeSockets: IDLE_MAX });
  }

  /** Sends the request on an idle connection, or else on the one that `connecting` opens. */
  roundTrip(url: URL, connecting: Connecting, trip: Omit<RoundTrip, "agent">): Promise<IncomingMessage> {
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
