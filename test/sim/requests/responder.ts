/** An MQTT 5 device that replies to each request up to twice, at once or late. Every reply names its request. */
import type { IPublishPacket, Packet } from "mqtt-packet";
import { contentTypeOf } from "../checkers/ledger.ts";
import { MqttConnection } from "../clients/mqtt-client.ts";
import type { Life } from "../nodes/life.ts";
import type { Setting } from "../nodes/setting.ts";
import type { Chance } from "../world/chance.ts";

export class Responder {
  readonly topic: string;
  readonly #name: string;
  readonly #setting: Setting;
  readonly #chance: Chance;
  #connection: MqttConnection | null = null;
  #number = 0;

  constructor(name: string, setting: Setting) {
    this.topic = `call/${name}`;
    this.#name = name;
    this.#setting = setting;
    this.#chance = setting.world.chance.stream(`responder ${name}`);
  }

  lost(life: Life): void {
    if (this.#connection?.life === life) this.#connection.lost();
  }

  leave(): void {
    if (this.#connection?.isOpen) this.#connection.end();
  }

  /** Connects and subscribes, unless it is already connected. */
  connect(life: Life): void {
    if (this.#connection?.isOpen) return;
    const packet = (got: Packet): void => {
      if (got.cmd === "publish") this.#take(got);
      else if (got.cmd === "connack" && got.reasonCode === 0)
        this.#connection?.send({
          cmd: "subscribe",
          messageId: 1,
          subscriptions: [{ topic: this.topic, qos: 0 }],
        });
    };
    this.#number += 1;
    const clientId = `${this.#name}-device${this.#number}`;
    this.#connection = new MqttConnection(this.#setting.world, this.#chance, life, 1, {
      packet,
      closed: () => undefined,
    });
    this.#connection.send({ cmd: "connect", protocolVersion: 5, clientId, clean: true, keepalive: 0 });
  }

  #take(request: IPublishPacket): void {
    const { world, profile } = this.#setting;
    for (let left = this.#chance.pick([0, 1, 1, 1, 2, 2]); left > 0; left -= 1)
      world.after(this.#chance.pick([0, 1, 5]) * profile.whimMs, () => this.#answer(request));
  }

  #answer({ payload, properties = {} }: IPublishPacket): void {
    const { responseTopic: topic = "", correlationData = Buffer.alloc(0) } = properties;
    this.#number += 1;
    const id = `${payload}-reply${this.#number}`;
    this.#connection?.send({
      cmd: "publish",
      topic,
      payload: id,
      qos: this.#chance.pick([0, 1] as const),
      messageId: this.#number,
      dup: false,
      retain: false,
      properties: { contentType: contentTypeOf(id), correlationData },
    });
  }
}
