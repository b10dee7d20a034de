/**
 * A simulated MQTT publisher that quickly gives up on a node that does not respond. It connects to another node,
 * resends its unacknowledged messages, and keeps publishing. Packets on the old connection may still arrive later, and
 * `OrderBook` checks that they do not break the order.
 */
import type { IConnackPacket, Packet } from "mqtt-packet";
import { SESSION_NEVER_EXPIRES } from "../../../src/state-machine/command.ts";
import { type Level, MqttConnection } from "../clients/mqtt-client.ts";
import { Outbox } from "../clients/outbox.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

export class Mover {
  readonly name: string;
  /** When set, the client starts no new work. */
  isCalm = false;
  readonly #setting: Setting;
  readonly #chance: Chance;
  readonly #nodes: () => readonly Life[];
  readonly #level: Level;
  readonly #isPersistent: boolean;
  readonly #outbox: Outbox;
  #connection: MqttConnection | null = null;
  #isReady = false;
  /** Whether the client should publish as soon as it is connected. */
  #hasNews = false;
  #isPinging = false;
  #cancelWait: () => void = () => undefined;
  #wills = 0;

  constructor(name: string, setting: Setting, nodes: () => readonly Life[]) {
    this.name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`mover ${name}`);
    this.#nodes = nodes;
    this.#level = this.#chance.pick([4, 5] as const);
    this.#isPersistent = this.#chance.of(0.5);
    this.#outbox = new Outbox(name, setting, this.#chance);
    this.#live();
  }

  get lacks(): string | null {
    if (this.#hasNews || (this.#connection !== null && !this.#isReady)) return "a connection";
    if (this.#isPinging) return "PINGRESP";
    return this.#outbox.open === null ? null : `the end of ${this.#outbox.open}`;
  }

  lost(life: Life): void {
    if (this.#connection?.life === life) this.#connection.lost();
  }

  /** Publishes a few messages and sends a ping. At QoS 0, only the ping's response shows that the node is alive. */
  publish(): void {
    const connection = this.#connection;
    this.#hasNews = !this.#isReady;
    if (connection === null) this.#goOn(null);
    if (connection === null || !this.#isReady) return;
    for (let left = this.#chance.whole(1, 3); left > 0; left -= 1) this.#outbox.publish(connection);
    connection.send({ cmd: "pingreq" });
    this.#isPinging = true;
    this.#wait(connection.life);
  }

  connect(life: Life): void {
    const { world, history } = this.#setting;
    this.#hangUp();
    this.#wills += 1;
    const will = `${this.name}-w${this.#wills}`;
    world.tell(this.name, `connects to n${life.id} with ${will}${this.#isPersistent ? "" : ", clean"}`);
    const listener = {
      packet: (packet: Packet) => this.#heard(connection, packet),
      closed: () => this.#hangUp(),
    };
    const connection = new MqttConnection(world, this.#chance, life, 1, listener, this.#level);
    this.#connection = connection;
    history.order.connects(will, connection);
    connection.send({
      cmd: "connect",
      clientId: this.name,
      clean: !this.#isPersistent,
      keepalive: 0,
      protocolVersion: this.#level,
      properties: { sessionExpiryInterval: this.#isPersistent ? SESSION_NEVER_EXPIRES : 0 },
      will: { topic: "keep/b", payload: Buffer.from(will), qos: 0 },
    });
    this.#wait(life);
  }

  #live(): void {
    const { world, profile } = this.#setting;
    world.after(this.#chance.around(4 * profile.whimMs), () => {
      if (this.isCalm) return;
      if (this.lacks === null) this.publish();
      this.#live();
    });
  }

  #wait(life: Life | null): void {
    const { world, profile } = this.#setting;
    this.#cancelWait();
    this.#cancelWait = world.after(this.#chance.pick([4, 20, 60]) * profile.tickMs, () => {
      if (this.lacks !== null) {
        world.tell(this.name, `gives up waiting for ${this.lacks}`);
        world.counts["connections given up"] += 1;
        this.#goOn(life);
      } else if (this.#chance.of(0.2)) this.#hangUp();
    });
  }

  #goOn(left: Life | null): void {
    const lives = this.#nodes();
    const others = lives.filter((life) => life !== left);
    this.#hasNews = true;
    if (lives.length === 0) this.#wait(left);
    else this.connect(this.#chance.pick(others.length > 0 ? others : lives));
  }

  /** Abandons or closes the connection. Either way, the bytes already sent still reach the node. */
  #hangUp(): void {
    if (this.#chance.of(0.5)) this.#connection?.abandon();
    else this.#connection?.end(true);
    this.#connection = null;
    this.#isReady = false;
  }

  #heard(connection: MqttConnection, packet: Packet): void {
    const messageId = packet.messageId ?? 0;
    if (packet.cmd === "connack") this.#connected(connection, packet);
    else if (packet.cmd === "puback" || packet.cmd === "pubrec")
      this.#outbox.received(connection, packet.cmd, messageId, packet.reasonCode ?? 0);
    else if (packet.cmd === "pubcomp") this.#outbox.completed(messageId, packet.reasonCode ?? 0);
    else if (packet.cmd === "pingresp") this.#isPinging = false;
    else if (packet.cmd === "disconnect") this.#hangUp();
    else this.#setting.world.fail(`${this.name} gets ${packet.cmd}`);
  }

  #connected(connection: MqttConnection, { reasonCode, returnCode, sessionPresent }: IConnackPacket): void {
    if ((reasonCode ?? returnCode) !== 0) {
      this.#hasNews = true;
      this.#hangUp();
      return;
    }
    this.#setting.world.counts.connects += 1;
    this.#isReady = true;
    if (!sessionPresent) this.#outbox.forget();
    this.#outbox.sendAgain(connection);
    if (this.#hasNews) this.publish();
  }
}
