/**
 * Throttles one connection's publishes to its user's rate limits, by queueing them. The socket is still read,
 * so pings and acknowledgements are handled. If pings went unanswered, the client would disconnect and lose
 * its unsent QoS 0 messages.
 */
import { limits } from "../../base/limits/limits.js";
import type { Cancel, Clock } from "../../base/runtime/clock.js";
import type { ClientAccess } from "./authentication.js";
import { type Connection, Pause } from "./connection.js";
import { LEVEL_5, PacketType, type ProtocolLevel, packetType } from "./packets/protocol.js";
import type { MqttPublisher } from "./publisher.js";

/** A queued PUBLISH, or a DISCONNECT that must wait for earlier publishes. */
interface Packet {
  readonly first: number;
  readonly body: Buffer;
  readonly skipped: number;
}

/** The memory overhead of a queued packet, in addition to its body. */
const OVERHEAD_BYTES = 128;

/** The part of `Client` that the publish rate limiter, `Pacer`, uses. */
export interface PacedClient {
  readonly context: { readonly clock: Clock };
  readonly connection: Connection;
  readonly level: ProtocolLevel;
  readonly access: ClientAccess;
  readonly publisher: MqttPublisher;
  disconnect(bytes: Buffer, start: number, end: number): void;
  unpause(reason: Pause): void;
}

export class Pacer {
  readonly #client: PacedClient;
  readonly #waiting: Packet[] = [];
  #bytes = 0;
  /**
   * While the rate limit delays a client's publishes, a timer waits to handle the first one. This function
   * cancels that timer, and is `null` if nothing is delayed. The first publish has already been charged to
   * the rate limit, and must not be charged again.
   */
  #cancel: Cancel | null = null;

  constructor(client: PacedClient) {
    this.#client = client;
  }

  get isWaiting(): boolean {
    return this.#cancel !== null;
  }

  /**
   * Handles a client's PUBLISH or DISCONNECT now if its rate limit allows, and otherwise queues a copy.
   * `first` is the packet's first byte, and `skipped` counts the bytes discarded from an oversized packet.
   * Throws if handling a packet throws.
   */
  take(first: number, body: Buffer, skipped: number): void {
    const copy = Buffer.from(body);
    this.#waiting.push({ first, body: copy, skipped });
    this.#client.connection.retain(copy);
    this.#bytes += body.length + OVERHEAD_BYTES;
    if (!this.isWaiting) this.#drain();
    if (this.#bytes > limits.pacedBytesMax) this.#client.connection.pause(Pause.Rate);
  }

  /** Ends the current rate limit delay and continues to handle the queued packets. */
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
      // Reject a publish if its user is so far over the rate limit that it would have to wait too long. Only
      // MQTT 5 has negative acknowledgements, so an MQTT 3.1.1 publish is delayed instead.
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
