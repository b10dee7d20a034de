/** Every way to publish a message. Each one retains its message, and tries to forge the publisher if it can. */
import { expect } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode } from "../../support/test-node.ts";
import { FORGED, IMITATION, type Login, ROOT, type Stage, tokenLogin } from "./stage.ts";

interface Writer {
  /** The publisher that readers must see. */
  readonly publisher: object | null;
  publish(stage: Stage, topic: string): Promise<unknown>;
}

/** A name with characters that JSON, HTTP headers and the search for private fields must all get right. */
const ODD_NAME = 'zoë "🦊","x":1}\\';
const RETAINED = { qos: 1, retain: true, properties: IMITATION } as const;
const FORGED_HEADERS = {
  "jangada-publisher": FORGED,
  "jangada-user-property": `jangada-publisher=${encodeURIComponent(FORGED)}`,
};
const FORGED_RECORD = {
  payload: "1",
  publisher: JSON.parse(FORGED),
  userProperties: [["jangada-publisher", FORGED]],
};

const ana = (): Promise<Login> => tokenLogin("ana");

function overMqtt(login: () => Promise<Login>, clientId: string, options: object = {}, more: object = {}) {
  return async (stage: Stage, topic: string) =>
    (await stage.connect(await login(), { clientId, ...options })).publishAsync(topic, "1", {
      ...RETAINED,
      ...more,
    });
}

function overHttp(login: () => Promise<Login>, query = "") {
  return async (stage: Stage, topic: string) =>
    stage.ok(await login(), `POST /topic/messages?topic=${topic}&retain=true${query}`, "1", FORGED_HEADERS);
}

/** The writers, by the topic to which each one publishes. */
export const WRITERS: Readonly<Record<string, Writer>> = {
  // Release 1.1.0 stored this message, which is in the backup that the node was restored from.
  "m/old": { publisher: null, publish: async () => undefined },
  "m/mqtt-5": { publisher: { user: "ana", clientId: "phone" }, publish: overMqtt(ana, "phone") },
  "m/mqtt-3": {
    publisher: { user: "root", clientId: "meter" },
    publish: overMqtt(async () => ROOT, "meter", { protocolVersion: 4 }),
  },
  "m/qos-0": { publisher: { user: "ana", clientId: "q0" }, publish: overMqtt(ana, "q0", {}, { qos: 0 }) },
  "m/qos-2": { publisher: { user: "ana", clientId: "q2" }, publish: overMqtt(ana, "q2", {}, { qos: 2 }) },
  "m/odd-names": {
    publisher: { user: ODD_NAME, clientId: "é".repeat(120) },
    publish: overMqtt(() => tokenLogin(ODD_NAME), "é".repeat(120)),
  },
  "m/mqtt-anonymous": { publisher: { clientId: "guest" }, publish: overMqtt(async () => null, "guest") },
  "m/websocket": {
    publisher: { user: "ana", clientId: "page" },
    async publish(stage, topic) {
      const options = { ...stage.mqttOptions(await ana()), clientId: "page" };
      const client = await connectMqttJs(`ws://127.0.0.1:${stage.node.httpPort}/mqtt`, options);
      await client.publishAsync(topic, "1", RETAINED);
    },
  },
  "m/will": {
    publisher: { user: "ana", clientId: "sensor" },
    async publish(stage, topic) {
      const will = { topic, payload: Buffer.from("1"), ...RETAINED };
      (await stage.connect(await ana(), { clientId: "sensor", will })).stream.destroy();
    },
  },
  "m/mqtt-delayed": {
    publisher: { user: "ana", clientId: "timer" },
    publish: (stage, topic) => overMqtt(ana, "timer")(stage, `$delayed/1/${topic}`),
  },
  "m/http": { publisher: { user: "ana" }, publish: overHttp(ana) },
  "m/http-password": { publisher: { user: "root" }, publish: overHttp(async () => ROOT) },
  "m/http-anonymous": { publisher: {}, publish: overHttp(async () => null) },
  "m/http-delayed": { publisher: { user: "ana" }, publish: overHttp(ana, "&delay=1") },
  "m/records": {
    publisher: { user: "ana" },
    publish: async (stage, topic) =>
      stage.ok(await ana(), `POST /topic/records?topic=${topic}&retain=true`, JSON.stringify(FORGED_RECORD), {
        "content-type": "application/x-ndjson",
      }),
  },
  "m/transaction": {
    publisher: { user: "ana" },
    publish: async (stage, topic) =>
      stage.ok(await ana(), "POST /transactions", { publish: [{ topic, retain: true, ...FORGED_RECORD }] }),
  },
  "m/patch": {
    publisher: { user: "root" },
    publish: (stage, topic) =>
      stage.ok(ROOT, `PATCH /topic/retained?topic=${topic}`, { a: 1 }, FORGED_HEADERS),
  },
  "m/bridge": {
    publisher: { bridge: "ana" },
    async publish(stage, topic) {
      const remote = await autoClose(startTestNode());
      await (await connectMqttJs(remote.mqttPort)).publishAsync(topic, "1", RETAINED);
      // The bridge has the name of a user, and runs as that user.
      const bridge = { to: `mqtt://127.0.0.1:${remote.mqttPort}`, in: [topic], as: "ana" };
      await stage.json(ROOT, "PUT /consumers/ana", bridge);
    },
  },
  "$clients/lamp": {
    publisher: { broker: true },
    async publish(stage) {
      await stage.json(ROOT, "PUT /presence/clients", { enabled: true });
      await stage.connect(await ana(), { clientId: "lamp" });
    },
  },
};

export const TOPICS = Object.keys(WRITERS);
export const FILTERS = ["m/#", "$clients/lamp"];

/** Publishes in every way, and waits until all the messages are stored. */
export async function publishAll(stage: Stage): Promise<void> {
  await stage.grant("@everyone", "write", "m/#");
  await Promise.all(Object.entries(WRITERS).map(([topic, { publish }]) => publish(stage, topic)));
  await eventually(async () => {
    const page = await stage.json<{ messages: { topic: string }[] }>(
      ROOT,
      "GET /retained?topic=m/%23&topic=$clients/lamp",
    );
    expect(page.messages.map(({ topic }) => topic).sort()).toEqual(TOPICS.toSorted());
  }, 100);
}
