/**
 * Slows the publishes of one connection to its user's rates. They queue here while later pings and acknowledgements are still handled: a
 * client that is not read at all would time out and lose its QoS 0 messages.
 */
import { limits } from "../../base/limits/limits.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import { type Connection, Pause } from "./connection.js";
import type { ClientAccess } from "./login.js";
import { LEVEL_5, PacketType, type ProtocolLevel, packetType } from "./packets/protocol.js";
import type { Publisher } from "./publisher.js";

/** A PUBLISH, or the DISCONNECT behind it. */
interface Packet {
  readonly first: number;
  readonly body: Buffer;
  readonly skipped: number;
}

/** Memory of a waiting packet beside its body. */
const OVERHEAD_BYTES = 128;

/** The part of a `Client` that its pacer uses. */
export interface PacedClient {
  readonly context: { readonly clock: Clock };
  readonly connection: Connection;
  readonly level: ProtocolLevel;
  readonly access: ClientAccess;
  readonly publisher: Publisher;
  disconnect(bytes: Buffer, start: number, end: number): void;
  unpause(reason: Pause): void;
}

export class Pacer {
  readonly #client: PacedClient;
  readonly #waiting: Packet[] = [];
  #bytes = 0;
  /** Set while the first packet waits; the account has been charged for it already. */
  #cancel: Cancel | null = null;

  constructor(client: PacedClient) {
    this.#client = client;
  }

  get isWaiting(): boolean {
    return this.#cancel !== null;
  }

  /** Copies the body. Throws as the packet's handler does. */
  take(first: number, body: Buffer, skipped: number): void {
    const copy = Buffer.from(body);
    this.#waiting.push({ first, body: copy, skipped });
    this.#client.connection.retain(copy);
    this.#bytes += body.length + OVERHEAD_BYTES;
    if (!this.isWaiting) this.#drain();
    if (this.#bytes > limits.pacedBytesMax) this.#client.connection.pause(Pause.Rate);
  }

  /** Ends the present wait. */
  resume(): void {
    if (!this.isWaiting) return;
    const { connection } = this.#client;
    this.stop();
    connection.attempt(() => {
      this.#handleFirst(false);
      this.#drain();
    });
    if (this.#bytes <= limits.pacedBytesMax && connection.isPausedBy(Pause.Rate))
      this.#client.unpause(Pause.Rate);
    connection.closeWhenRead();
  }

  stop(): void {
    this.#cancel?.();
    this.#cancel = null;
  }

  #drain(): void {
    const { access, connection, context, level } = this.#client;
    for (let next = this.#waiting[0]; next !== undefined && connection.isOpen; next = this.#waiting[0]) {
      const { account } = access;
      const isPublish = packetType(next.first) === PacketType.Publish;
      // 3.1.1 has no way to refuse, so its clients are only ever slowed down.
      const isRefused = isPublish && level === LEVEL_5 && !account.mayPublish();
      const waitMs = isPublish && !isRefused ? account.publish(1, next.body.length) : 0;
      if (waitMs > 0) {
        this.#cancel = context.clock.after(waitMs, () => this.resume());
        return;
      }
      this.#handleFirst(isRefused);
    }
  }

  #handleFirst(isOverRate: boolean): void {
    const packet = this.#waiting.shift();
    if (packet === undefined) return;
    const { first, body, skipped } = packet;
    this.#client.connection.release(body);
    this.#bytes -= body.length + OVERHEAD_BYTES;
    if (packetType(first) === PacketType.Disconnect) this.#client.disconnect(body, 0, body.length);
    else this.#client.publisher.publish(first, body, 0, body.length, skipped, isOverRate);
  }
}
