/** Helpers that create bridges, and MQTT clients for either side of one. */
import type { IClientOptions, IPublishPacket, MqttClient } from "mqtt";
import { expect, onTestFinished } from "vitest";
import type { ConsumerJson } from "../../../src/protocols/http/consumers/consumer-json.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import type { Api } from "../consumers/api.ts";

export const CONNECTED = { state: "active", link: { connected: true } };

/** Adds a bridge and removes it when the test ends, so that it does not reconnect to a port that a later test reuses. */
async function addBridge(api: Api, name: string, settings: object): Promise<ConsumerJson> {
  const made = await api.add(name, settings);
  onTestFinished(async () => void (await api.ask(`DELETE /consumers/${name}`).catch(() => undefined)));
  return made;
}

export async function connectBridge(api: Api, name: string, settings: object): Promise<void> {
  await addBridge(api, name, settings);
  await eventually(async () => {
    const shown = await api.show(name);
    expect(shown, shown.lastError?.message).toMatchObject(CONNECTED);
  });
}

/** Adds a bridge that is expected to fail, and returns its connection error. */
export async function failureOf(api: Api, name: string, settings: object): Promise<string> {
  await addBridge(api, name, settings);
  await api.shows(name, { state: "down", link: { connected: false } });
  return (await api.show(name)).lastError?.message ?? "";
}

export interface Side {
  readonly client: MqttClient;
  readonly packets: readonly IPublishPacket[];
  /** Each message as `TOPIC PAYLOAD`. */
  readonly heard: readonly string[];
  say(line: string, options?: object): Promise<unknown>;
  hears(...lines: readonly string[]): Promise<void>;
}

/** Connects a client that records the messages of a filter, with Retain As Published. */
export async function sideAt(url: string, filter: string, options: IClientOptions = {}): Promise<Side> {
  const client = await connectMqttJs(url, options);
  const packets: IPublishPacket[] = [];
  const heard: string[] = [];
  client.on("error", () => undefined);
  client.on("message", (topic, payload, packet) => {
    packets.push(packet);
    heard.push(`${topic} ${payload}`);
  });
  await client.subscribeAsync(filter, { qos: 1, rap: true });
  return {
    client,
    packets,
    heard,
    say(line, more = {}) {
      const [topic = "", payload = ""] = line.split(" ");
      return client.publishAsync(topic, payload, { qos: 1, ...more });
    },
    hears: (...lines) => eventually(() => expect(heard).toEqual(lines)),
  };
}
