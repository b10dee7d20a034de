/** A plug with a thermometer. It announces itself to Home Assistant, obeys its commands, and has a will. */
import mqtt, { type MqttClient } from "mqtt";
import type { Account } from "../../lib/accounts.ts";
import type { States } from "./assistant.ts";

export const STATUS_TOPIC = "homeassistant/status";

export class Device {
  readonly name: string;
  /** Whether the device retains all its messages. Otherwise it retains only its availability, and resends the rest when Home Assistant starts. */
  readonly retains: boolean;
  /** The number of commands that the device has received. */
  commands = 0;
  readonly #number: number;
  readonly #password: string;
  readonly #port: number;
  #client: MqttClient | undefined;
  #heat: number;
  #power = "OFF";

  /** `number` determines the device's MQTT version (3.1.1 or 5.0), its QoS (0 or 1), and the format of its discovery messages. */
  constructor(number: number, { name, password }: Account, port: number) {
    this.name = name;
    this.retains = number % 10 !== 9;
    this.#number = number;
    this.#password = password;
    this.#port = port;
    this.#heat = number;
  }

  get switchId(): string {
    return `switch.${this.name}_power`;
  }

  get isConnected(): boolean {
    return this.#client?.connected === true;
  }

  /** The states that Home Assistant must show for this device. */
  get expected(): States {
    const isOn = this.#client !== undefined;
    return {
      [`sensor.${this.name}_heat`]: isOn ? String(this.#heat) : "unavailable",
      [this.switchId]: isOn ? this.#power.toLowerCase() : "unavailable",
    };
  }

  /** Connects the device. From now on, it reconnects whenever it loses its connection. */
  plugIn(): void {
    const client = mqtt.connect({
      host: "127.0.0.1",
      port: this.#port,
      clientId: this.name,
      username: this.name,
      password: this.#password,
      protocolVersion: this.#number % 2 === 0 ? 4 : 5,
      keepalive: 15,
      reconnectOnConnackError: true,
      resubscribe: false,
      will: { topic: this.#topic("status"), payload: Buffer.from("offline"), qos: 1, retain: true },
    });
    this.#client = client;
    // Ignore connection errors, which are expected when the device's node fails.
    client.on("error", () => undefined);
    client.on("connect", () => {
      client.subscribe([this.#topic("power/set"), STATUS_TOPIC], { qos: 1 });
      client.publish(this.#topic("status"), "online", { qos: 1, retain: true });
      this.#announce();
    });
    client.on("message", (topic, payload) => this.#hear(topic, payload.toString()));
  }

  /** Drops the device's connection without a DISCONNECT. */
  unplug(): void {
    this.#client?.end(true);
    this.#client = undefined;
  }

  /** Publishes a new temperature. */
  measure(): void {
    this.#heat += 1;
    this.#publish(this.#topic("heat"), String(this.#heat));
  }

  get #qos(): 0 | 1 {
    return this.#number % 3 === 0 ? 1 : 0;
  }

  #topic(last: string): string {
    return `devices/${this.name}/${last}`;
  }

  #publish(topic: string, payload: string): void {
    this.#client?.publish(topic, payload, { qos: this.#qos, retain: this.retains });
  }

  #hear(topic: string, payload: string): void {
    if (topic === STATUS_TOPIC) {
      if (payload === "online" && !this.retains) this.#announce();
      return;
    }
    this.commands += 1;
    this.#power = payload;
    this.#publish(this.#topic("power"), payload);
  }

  /** Publishes the device's states. Home Assistant misses non-retained states if they come too soon after the discovery message. */
  report(): void {
    this.#publish(this.#topic("heat"), String(this.#heat));
    this.#publish(this.#topic("power"), this.#power);
  }

  #announce(): void {
    const { name } = this;
    const shared = {
      device: { identifiers: [name], name },
      availability_topic: this.#topic("status"),
      qos: this.#qos,
    };
    const sensor = { name: "Heat", unique_id: `${name}-heat`, state_topic: this.#topic("heat") };
    const power = {
      name: "Power",
      unique_id: `${name}-power`,
      state_topic: this.#topic("power"),
      command_topic: this.#topic("power/set"),
    };
    if (this.#number % 4 < 2) {
      this.#publish(`homeassistant/sensor/${name}/heat/config`, JSON.stringify({ ...shared, ...sensor }));
      this.#publish(`homeassistant/switch/${name}/power/config`, JSON.stringify({ ...shared, ...power }));
    } else {
      const components = { heat: { platform: "sensor", ...sensor }, power: { platform: "switch", ...power } };
      const whole = { ...shared, origin: { name: "campaign" }, components };
      this.#publish(`homeassistant/device/${name}/config`, JSON.stringify(whole));
    }
    this.report();
  }
}
