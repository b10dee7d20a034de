/**
 * The client side of one simulated MQTT connection, which uses an independent codec (mqtt-packet) over a simulated
 * socket. It does not check what it receives.
 */

import { generate, type Packet, type Parser, parser } from "mqtt-packet";
import type { Life } from "../nodes/life.ts";
import type { PacketObserver } from "../traces/receipts.ts";
import type { Chance } from "../world/chance.ts";
import { SimSocket } from "../world/sim-socket.ts";
import type { World } from "../world/world.ts";

export interface MqttListener {
  packet(packet: Packet): void;
  closed(): void;
}

/** The MQTT protocol level: 4 is MQTT 3.1.1, and 5 is MQTT 5.0. */
export type Level = 4 | 5;

export class MqttConnection {
  readonly life: Life;
  readonly level: Level;
  readonly #socket: SimSocket;
  readonly #parser: Parser;
  readonly #observer: PacketObserver;
  #isOpen = true;
  /** Whether the client has stopped reading without closing the connection. */
  #isAbandoned = false;
  #isClosed = false;

  constructor(
    world: World,
    chance: Chance,
    life: Life,
    delayMs: number,
    listener: MqttListener,
    level: Level = 5,
  ) {
    this.life = life;
    this.level = level;
    this.#observer = world.receipts.observeConnection();
    this.#parser = parser({ protocolVersion: level });
    this.#parser.on("packet", (packet: Packet) => {
      if (!this.#isOpen) return;
      this.#observer.received(packet);
      listener.packet(packet);
    });
    this.#parser.on("error", (error: unknown) =>
      world.fail(`a client got what is no packet: ${String(error)}`),
    );
    this.#socket = new SimSocket({
      world,
      chance,
      life,
      delayMs,
      listener: {
        received: (bytes) => {
          if (this.#isOpen) this.#parser.parse(bytes);
        },
        closed: () => {
          this.#isClosed = true;
          if (!this.#isOpen) return;
          this.#isOpen = false;
          listener.closed();
        },
      },
    });
    life.attach(this.#socket);
  }

  get arrivedMs(): number | undefined {
    return this.#socket.arrivedMs;
  }

  get arrivesMs(): number {
    return this.#socket.arrivesMs;
  }

  get isOpen(): boolean {
    return this.#isOpen;
  }

  /** Whether the connection was abandoned but is still open at the server. */
  get stands(): boolean {
    return this.#isAbandoned && !this.#isClosed && this.life.scope.alive;
  }

  send(packet: Packet): void {
    if (!this.#isOpen) return;
    this.#observer.sent(packet);
    this.#socket.fromClient(generate(packet, { protocolVersion: this.level }));
  }

  /** Closes the connection. The bytes in flight are lost, unless `inOrder` is set. */
  end(inOrder = false): void {
    this.#isOpen = false;
    this.#isClosed = true;
    this.#socket.endOfClient(inOrder);
  }

  /** Stops reading without notifying the server. */
  abandon(): void {
    this.#isOpen = false;
    this.#isAbandoned = true;
  }

  /** Closes the connection because the node's process has died. */
  lost(): void {
    this.#socket.endOfLife();
  }
}
