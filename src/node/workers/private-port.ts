/**
 * The local socket through which workers connect to their main process. Any program on the host can reach it,
 * so each connection must begin with a secret that only the workers were given. The traffic never leaves the
 * host and needs no encryption.
 */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { systemClock } from "../../base/runtime/clock.ts";
import type { Purpose } from "../../replica/feed/net/proof.ts";
import { UnauthenticatedSockets } from "../../replica/feed/net/unauthenticated-sockets.ts";

export interface PrivateAddress {
  readonly at: { readonly path: string } | { readonly host: string; readonly port: number };
  readonly secret: string;
}

/**
 * Why a worker process opens a connection to its main process:
 *
 * - "feed": to receive the replicated state and log.
 * - "request": to forward one management request.
 * - "edge": to relay the connection of an edge node that has connected to the worker.
 */
export type PrivatePurpose = Purpose | "edge";

const SECRET_LENGTH = 64;
/**
 * The fixed size of the first message that a worker sends when it connects to the main process. The message
 * holds the workers' shared secret, the connection's `PrivatePurpose` and a client's address, padded with
 * spaces.
 */
const GREETING_BYTES = 192;
const UNPROVED = { socketsMax: 1_024, waitMsMax: 30_000 };

export class PrivatePort {
  readonly #secret = randomBytes(SECRET_LENGTH / 2).toString("hex");
  readonly #server = createServer({ noDelay: true }, (socket) => this.#accept(socket));
  readonly #onProved: (purpose: PrivatePurpose, socket: Socket) => void;
  readonly #unproved = new UnauthenticatedSockets(systemClock, UNPROVED);

  constructor(onProved: (purpose: PrivatePurpose, socket: Socket) => void) {
    this.#onProved = onProved;
  }

  /**
   * Starts listening, and returns the address and secret for the workers. On Linux it uses an abstract Unix
   * socket, which is cheaper than TCP and leaves no file behind.
   */
  async open(): Promise<PrivateAddress> {
    const server = this.#server;
    const path = process.platform === "linux" ? `\0jangada-${randomBytes(12).toString("hex")}` : null;
    const host = "127.0.0.1";
    await once(server.listen(path === null ? { host, port: 0 } : { path }), "listening");
    // Ignore accept errors: the worker sees them as a failed connection.
    server.on("error", () => undefined);
    const at = path === null ? { host, port: (server.address() as AddressInfo).port } : { path };
    return { at, secret: this.#secret };
  }

  close(): void {
    this.#server.close();
    this.#unproved.close();
  }

  #accept(socket: Socket): void {
    const leave = this.#unproved.enter(socket);
    const read = (): void => {
      const greeting: Buffer | null = socket.read(GREETING_BYTES);
      if (greeting === null) return;
      leave();
      socket.off("readable", read);
      this.#authenticate(socket, greeting);
    };
    socket.on("error", () => undefined).on("readable", read);
  }

  #authenticate(socket: Socket, greeting: Buffer): void {
    const isProved =
      greeting.length === GREETING_BYTES &&
      timingSafeEqual(greeting.subarray(0, SECRET_LENGTH), Buffer.from(this.#secret));
    if (!isProved) return void socket.destroy();
    const [purpose, address] = greeting.toString("latin1", SECRET_LENGTH).split(" ");
    if (purpose === "edge")
      Object.defineProperty(socket, "remoteAddress", { value: address, configurable: true });
    this.#onProved(purpose as PrivatePurpose, socket);
  }
}

export async function dialNode(
  { at, secret }: PrivateAddress,
  purpose: PrivatePurpose,
  clientAddress = "",
): Promise<Socket> {
  const socket = connect({ ...at, noDelay: true }).on("error", () => undefined);
  await once(socket, "connect");
  socket.write(
    `${secret}${purpose} ${clientAddress}`.padEnd(GREETING_BYTES).slice(0, GREETING_BYTES),
    "latin1",
  );
  return socket;
}
