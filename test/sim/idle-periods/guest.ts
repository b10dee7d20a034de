/** An MQTT client for one connection, which a scenario drives packet by packet. It records what it receives. */
import type { IConnectPacket, IPublishPacket, Packet } from "mqtt-packet";
import { contentTypeOf, idOf } from "../checkers/ledger.ts";
import { MqttConnection } from "../clients/mqtt-client.ts";
import type { Life } from "../nodes/life.ts";
import type { Chance } from "../world/chance.ts";
import type { World } from "../world/world.ts";

const PATIENCE_MS = 10_000;

export class Guest {
  readonly connection: MqttConnection;
  readonly #world: World;
  /** The packet types and message ids that were received. */
  readonly #heard = new Set<string>();
  #isSentAway = false;

  constructor(world: World, chance: Chance, life: Life, connect: Omit<IConnectPacket, "cmd">) {
    this.#world = world;
    const packet = (packet: Packet): void => {
      const isRefusal = "reasonCode" in packet && (packet.reasonCode ?? 0) >= 0x80;
      if (isRefusal || (packet.cmd === "suback" && packet.granted[0] !== 0)) this.#isSentAway = true;
      this.#heard.add(packet.cmd === "publish" ? idOf(packet.properties?.contentType ?? "") : packet.cmd);
    };
    const closed = (): void => {
      this.#isSentAway = true;
    };
    this.connection = new MqttConnection(world, chance, life, 1, { packet, closed });
    this.connection.send({ cmd: "connect", clean: true, keepalive: 0, protocolVersion: 5, ...connect });
  }

  /** Whether the client was refused something or has lost its connection. */
  get isSentAway(): boolean {
    return this.#isSentAway || !this.connection.life.scope.alive;
  }

  /** Runs the simulation until the client receives `what`, is refused or disconnected, or times out. Returns whether it received it. */
  async hears(what: string, patienceMs = PATIENCE_MS): Promise<boolean> {
    await this.#world.runUntil(
      this.#world.nowMs + patienceMs,
      () => this.isSentAway || this.#heard.has(what),
    );
    return !this.isSentAway && this.#heard.has(what);
  }

  subscribe(topic: string): void {
    this.connection.send({ cmd: "subscribe", messageId: 1, subscriptions: [{ topic, qos: 0, rh: 2 }] });
  }

  publish(topic: string, id: string, more: Partial<IPublishPacket> = {}): void {
    const flags = { qos: 0, dup: false, retain: false } as const;
    const properties = { contentType: contentTypeOf(id), ...more.properties };
    this.connection.send({ cmd: "publish", topic, payload: Buffer.from(id), ...flags, ...more, properties });
  }
}
