/**
 * A simulated MQTT 5 device that loses messages in every ordinary way, so that traces have something to explain. It
 * sleeps, limits its packet size, rejects messages, changes its subscriptions, and lets its session end. It checks
 * nothing itself: `Tracer` compares the traces with what it received.
 */
import type { IPublishPacket, Packet } from "mqtt-packet";
import { SESSION_NEVER_EXPIRES } from "../../../src/state-machine/command.ts";
import { MqttConnection } from "../clients/mqtt-client.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

export const DEVICE_PREFIX = "unreliable";
const FILTERS = ["keep/a", "keep/+", "keep/#", "temp/a"];
/** The timeout for a CONNACK. */
const PATIENCE_MS = 3_000;
/** The reason code "Implementation specific error" (MQTT 5.0, 3.4.2.1). */
const REJECTED = 0x83;

export class CommandedDevice {
  readonly name: string;
  readonly lacks = null;
  /** When set, the device leaves for good. */
  isCalm = false;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  #connection: MqttConnection | null = null;
  #isReady = false;
  /** When the device next connects, or gives up waiting for its CONNACK. */
  #dueMs = 0;
  #packetId = 0;

  /** `nodes` returns the processes that currently accept clients. */
  constructor(name: string, setting: Setting, nodes: () => readonly Life[]) {
    this.name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`commanded ${name}`);
    this.#nodes = nodes;
    this.#live();
  }

  lost(life: Life): void {
    if (this.#connection?.life === life) this.#connection.lost();
  }

  #live(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(profile.whimMs), () => {
      if (this.isCalm) this.#leave();
      else {
        this.#act();
        this.#live();
      }
    });
  }

  #act(): void {
    const chance = this.#chance;
    const connection = this.#connection;
    if (connection === null || !this.#isReady) {
      if (this.#setting.world.nowMs < this.#dueMs) return;
      connection?.end();
      this.#connect();
    } else if (chance.of(0.12)) this.#leave();
    else if (chance.of(0.04)) {
      connection.abandon();
      this.#connect();
    } else if (chance.of(0.05)) this.#subscribe(connection);
    else if (chance.of(0.02))
      connection.send({
        cmd: "unsubscribe",
        messageId: this.#nextId(),
        unsubscriptions: [chance.pick(FILTERS)],
      });
  }

  #connect(): void {
    const { world } = this.#setting;
    const chance = this.#chance;
    const lives = this.#nodes();
    this.#connection = null;
    if (lives.length === 0) return;
    const life = chance.pick(lives);
    const connection: MqttConnection = new MqttConnection(world, chance, life, 2, {
      packet: (packet) => this.#heard(connection, packet),
      closed: () => {
        if (this.#connection !== connection) return;
        this.#connection = null;
        this.#dueMs = 0;
      },
    });
    this.#connection = connection;
    this.#isReady = false;
    this.#dueMs = world.nowMs + PATIENCE_MS;
    const clean = chance.of(0.1);
    const properties = {
      sessionExpiryInterval: chance.of(0.2) ? chance.pick([0, 1]) : SESSION_NEVER_EXPIRES,
      receiveMaximum: chance.pick([1, 3, 65_535]),
      maximumPacketSize: chance.pick([64, 500, 500, 100_000]),
    };
    world.tell(this.name, `connects to n${life.id}${clean ? ", clean" : ""}, ${JSON.stringify(properties)}`);
    connection.send({
      cmd: "connect",
      protocolVersion: 5,
      clientId: this.name,
      clean,
      keepalive: 0,
      properties,
    });
  }

  #leave(): void {
    const { world, profile } = this.#setting;
    const isPolite = this.#chance.of(0.6);
    if (isPolite) this.#connection?.send({ cmd: "disconnect", reasonCode: 0 });
    this.#connection?.end(isPolite);
    this.#connection = null;
    this.#dueMs = world.nowMs + this.#chance.around(this.#chance.pick([profile.whimMs, 10 * profile.whimMs]));
    world.tell(this.name, "leaves");
  }

  #heard(connection: MqttConnection, packet: Packet): void {
    if (packet.cmd === "publish") this.#acknowledge(connection, packet);
    else if (packet.cmd === "pubrel") connection.send({ cmd: "pubcomp", messageId: packet.messageId ?? 0 });
    else if (packet.cmd === "connack" && packet.reasonCode === 0) {
      this.#isReady = true;
      if (!packet.sessionPresent || this.#chance.of(0.1)) this.#subscribe(connection);
    }
  }

  #subscribe(connection: MqttConnection): void {
    const chance = this.#chance;
    const subscription = {
      topic: chance.pick(FILTERS),
      qos: chance.pick([0, 1, 1, 1, 2] as const),
      rh: chance.pick([0, 2]),
    };
    // Overlapping subscriptions with identifiers get one copy of a message each.
    const properties = chance.of(0.3) ? { subscriptionIdentifier: chance.pick([1, 20_000]) } : {};
    this.#setting.world.tell(this.name, `subscribes ${JSON.stringify({ ...subscription, ...properties })}`);
    connection.send({
      cmd: "subscribe",
      messageId: this.#nextId(),
      properties,
      subscriptions: [subscription],
    });
  }

  #acknowledge(connection: MqttConnection, { qos, messageId = 0, properties }: IPublishPacket): void {
    const { world } = this.#setting;
    world.tell(this.name, `gets ${properties?.contentType} at QoS ${qos} as ${messageId}`);
    if (qos === 0) return;
    const reasonCode = this.#chance.of(0.02) ? REJECTED : 0;
    world.after(this.#chance.around(this.#chance.of(0.15) ? 100 : 1), () =>
      connection.send({ cmd: qos === 1 ? "puback" : "pubrec", messageId, reasonCode }),
    );
  }

  #nextId(): number {
    this.#packetId = (this.#packetId % 65_535) + 1;
    return this.#packetId;
  }
}
