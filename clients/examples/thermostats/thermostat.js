/** A simulated thermostat. It is an ordinary MQTT 5 client with no Jangada-specific code. */
import mqtt from "mqtt";
import { Target, topicOf } from "./model.js";

const RETAINED = /** @type {const} */ ({ qos: 1, retain: true });
const READING_MS = 2_000;
const REBOOT_MS = 2_000;

export class Thermostat {
  celsius = 19;
  target = 20;
  /** @type {mqtt.MqttClient | undefined} */
  #client;
  /** @type {NodeJS.Timeout | undefined} */
  #timer;

  /**
   * Creates a thermostat, which stays offline until `plugIn` is called.
   * @param {string} url
   * @param {string} name
   * @param {string} password
   */
  constructor(url, name, password) {
    this.url = url;
    this.name = name;
    this.password = password;
  }

  get isPlugged() {
    return this.#client !== undefined;
  }

  /** Connects to the broker, and resolves when the thermostat is online. Reconnection is automatic. */
  async plugIn() {
    this.unplug();
    const { url, name, password } = this;
    const will = { topic: topicOf(name, "status"), payload: "offline", ...RETAINED };
    const client = mqtt.connect(url, {
      protocolVersion: 5,
      clientId: name,
      username: name,
      password,
      keepalive: 15,
      will,
    });
    this.#client = client;
    this.#timer = setInterval(() => client.connected && this.#measure(), READING_MS);
    client.on("error", ({ message }) => console.error(`${name}: ${message}`));
    client.on("message", (topic, payload, { properties }) => {
      if (topic === topicOf(name, "reboot")) this.#reboot(properties);
      else this.#setTarget(String(payload));
    });
    await new Promise((online) => {
      client.on("connect", () => {
        client.subscribe([topicOf(name, "target"), topicOf(name, "reboot")], { qos: 1 });
        this.#measure();
        client.publish(will.topic, "online", RETAINED, online);
      });
    });
  }

  /**
   * Simulates a power cut: drops the connection without a DISCONNECT packet, so the broker publishes the will
   * message.
   */
  unplug() {
    clearTimeout(this.#timer);
    this.#client?.end(true);
    this.#client = undefined;
  }

  #measure() {
    const heating = this.celsius < this.target;
    this.celsius = Math.round(10 * this.celsius + (heating ? 1 : -1)) / 10;
    this.#client?.publish(
      topicOf(this.name, "reading"),
      JSON.stringify({ celsius: this.celsius, heating }),
      RETAINED,
    );
  }

  /** @param {string} payload */
  #setTarget(payload) {
    try {
      this.target = Target.parse(JSON.parse(payload)).celsius;
    } catch {
      // Ignore an invalid payload and keep the last valid target. A customer can publish anything to this
      // topic.
    }
  }

  /** @param {mqtt.IPublishPacket["properties"]} properties */
  #reboot({ responseTopic, correlationData } = {}) {
    // Reply only under `$reply/`. The requester chooses the response topic, and could otherwise make the
    // thermostat overwrite its own status or readings.
    if (!responseTopic?.startsWith("$reply/")) return;
    const reply = `Rebooting, back in ${REBOOT_MS / 1_000} seconds.`;
    const client = this.#client;
    client?.publish(
      responseTopic,
      reply,
      { qos: 1, properties: correlationData ? { correlationData } : {} },
      () => {
        if (client !== this.#client) return;
        this.unplug();
        this.#timer = setTimeout(() => this.plugIn(), REBOOT_MS);
      },
    );
  }
}
