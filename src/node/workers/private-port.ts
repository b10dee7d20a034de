/**
 * The way from a worker to its node. Any program on the machine can connect to it, so a connection begins with a secret that
 * the node gave to its workers alone. The bytes never leave the machine, and need no encryption.
 */
import { randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { systemClock } from "../../base/runtime/clock.js";
import type { Purpose } from "../../replica/feed/net/proof.js";
import { WaitingRoom } from "../../replica/feed/net/waiting-room.js";

export interface PrivateAddress {
  readonly at: { readonly path: string } | { readonly host: string; readonly port: number };
  readonly secret: string;
}

/** `edge` carries the connection of an edge that has reached a worker. */
export type PrivatePurpose = Purpose | "edge";

const SECRET_LENGTH = 64;
/** The secret, then the purpose and a client's address, padded with spaces. */
const GREETING_BYTES = 192;
const UNPROVED = { socketsMax: 1_024, waitMsMax: 30_000 };

export class PrivatePort {
  readonly #secret = randomBytes(SECRET_LENGTH / 2).toString("hex");
  readonly #server = createServer({ noDelay: true }, (socket) => this.#accept(socket));
  readonly #onProved: (purpose: PrivatePurpose, socket: Socket) => void;
  readonly #unproved = new WaitingRoom(systemClock, UNPROVED);

  constructor(onProved: (purpose: PrivatePurpose, socket: Socket) => void) {
    this.#onProved = onProved;
  }

  /** Linux's abstract sockets cost less than TCP, and leave no file behind. */
  async open(): Promise<PrivateAddress> {
    const server = this.#server;
    const path = process.platform === "linux" ? `\0jangada-${randomBytes(12).toString("hex")}` : null;
    const host = "127.0.0.1";
    await once(server.listen(path === null ? { host, port: 0 } : { path }), "listening");
    // A failed accept reaches the worker as a failed connection.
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
      this.#judge(socket, greeting);
    };
    socket.on("error", () => undefined).on("readable", read);
  }

  #judge(socket: Socket, greeting: Buffer): void {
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
