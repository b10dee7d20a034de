/** Tests that traces and client reports say only what is proven about bridges, webhooks, workers and clean sessions. */
import { createServer } from "node:http";
import type { IClientOptions, MqttClient } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { eventually } from "../../support/eventually.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { PlayedBroker, serve } from "../bridge/brokers.ts";
import { connectBridge } from "../bridge/support.ts";
import { jangada } from "../cli/in-process.ts";
import { Api } from "../consumers/api.ts";

let node: TestNode;
let api: Api;
const warnings: unknown[] = [];
beforeAll(async () => {
  node = await startTestNode({}, { ...silentLogger, warn: (facts: unknown) => void warnings.push(facts) });
  api = new Api(node.url);
  await say("presence clients on");
});
afterAll(() => node.close());

const say = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
const trace = (query: string): Promise<Wire.Trace> => api.do(`GET /trace?${query}`);
const rowOf = ({ client, share, consumer, state, reason }: Wire.TracedDelivery): string =>
  `${consumer ?? share ?? client} ${state} ${reason}`;

function shows(query: string, ...rows: string[]): Promise<void> {
  return eventually(async () => expect((await trace(query)).deliveries.map(rowOf)).toEqual(rows), 50);
}

async function clean(clientId: string, filter: string, options: IClientOptions = {}) {
  const client = await connectMqttJs(node.mqttPort, { clientId, clean: true, ...options });
  const heard: string[] = [];
  client.on("message", (_, payload) => heard.push(String(payload)));
  await client.subscribeAsync(filter, { qos: 1 });
  return { client, heard };
}

async function leave(client: MqttClient): Promise<void> {
  await client.endAsync();
  await eventually(async () => {
    const { status, json } = await api.ask(`GET /sessions/${client.options.clientId}`);
    expect(status === 404 || json.connected === false).toBe(true);
  });
}

it("a bridge's message without a PUBACK is unknown after an outage, and one that it never sent is dropped", async () => {
  const other = await PlayedBroker.start({ answer: () => "wait" });
  const mappings = [{ pattern: "outage/#", direction: "out", outage: "drop" }];
  await connectBridge(api, "outage", { to: other.url, mappings });
  const [sent, unsent] = await api.publish("outage/a", "sent", "unsent");
  await until(() => other.payloads.length === 1);
  other.hangUp();
  await shows(`id=${unsent}`, "outage dropped skipped");
  await shows(`id=${sent}`, "outage unknown skipped");
  expect(other.payloads).toEqual(["sent"]);
});

it("a bridge's message that expires after the link broke before its PUBACK is unknown", async () => {
  const other = await PlayedBroker.start({ answer: () => "wait" });
  await connectBridge(api, "expiry", { to: other.url });
  const { id } = await api.do("POST /topic/messages?topic=expiry/a&expires=2", "sent");
  await until(() => other.payloads.length === 1);
  await eventually(async () => expect((await trace(`id=${id}`)).message.expired).toBe(true), 100);
  other.hangUp();
  await shows(`id=${id}`, "expiry unknown expired");
});

it("a message that a bridge sends to a broker with Maximum QoS 0 is done, but unknown", async () => {
  const other = await PlayedBroker.start({
    connack: () => ({ properties: { maximumQoS: 0 } }),
    answer: () => "wait",
  });
  await connectBridge(api, "lossy", { to: other.url });
  const [first] = await api.publish("lossy/a", "x");
  await api.publishMany("lossy/a", 40);
  await api.shows("lossy", { done: 41 });
  for (const query of [`id=${first}`, "topic=lossy/a"]) await shows(query, "lossy unknown qos0_subscription");
  expect((await trace(`id=${first}`)).deliveries[0]?.explanation).toContain("Maximum QoS 0");
});

it("a message that expires after a webhook's endpoint read it and sent an invalid response is unknown", async () => {
  let requests = 0;
  const endpoint = createServer((request) => {
    requests += 1;
    request.resume().on("end", () => request.socket.end("nonsense"));
  });
  await api.add("hook", { to: `http://${await serve(endpoint)}/` });
  const { id } = await api.do("POST /topic/messages?topic=hook/a&expires=2", "x");
  await until(() => requests > 0);
  await shows(`id=${id}`, "hook unknown expired");
  await api.do("DELETE /consumers/hook");
});

it.each(["plain", "ordered"])(
  "a worker with a clean session may have got what its %s group queued while it was away",
  async (name) => {
    if (name === "ordered") await say("share set ordered --order topic");
    const filter = `$share/${name}/${name}/#`;
    const standby = await clean(`${name}-standby`, filter, {
      clean: false,
      properties: { sessionExpiryInterval: 600 },
    });
    await leave(standby.client);
    await leave((await clean(name, filter)).client);
    const [id] = await api.publish(`${name}/a`, "reading");
    const [other] = await api.publish("unshared", "x");
    const worker = await clean(name, filter);
    await until(() => worker.heard.length === 1);
    await shows(
      `id=${id}&client=${name}`,
      `${name} unknown clean_session`,
      `${name} acknowledged acknowledged`,
    );
    // The answer stays the same once the group is gone.
    await leave(worker.client);
    await api.do(`DELETE /sessions/${name}-standby`);
    await shows(`id=${id}&client=${name}`, `${name} unknown clean_session`);
    await shows(`id=${other}&client=${name}`, `${name} not_subscribed clean_session`);
  },
);

it("connected clean sessions are listed apart from the deliveries", async () => {
  const plug = await clean("plug-1", "plug/set");
  await clean("plug-2", "plug/+");
  await clean("lamp", "lamp/set");
  await api.publish("plug/set", "on");
  await until(() => plug.heard.length === 1);
  const { deliveries, cleanSessions } = await trace("topic=plug/set");
  expect(deliveries).toEqual([]);
  expect(cleanSessions?.clients.map(rowOf)).toEqual([
    "plug-1 unknown clean_session",
    "plug-2 unknown clean_session",
  ]);
  expect(cleanSessions).toMatchObject({ more: false, unanswered: [] });
  expect((await trace("topic=plug/set&limit=1")).cleanSessions).toMatchObject({ clients: [{}], more: true });
  expect((await trace("topic=plug/set&state=dropped")).cleanSessions?.clients).toEqual([]);
  expect((await say("trace plug/set")).out).toContain(
    "  subscribed now, with a clean session:\n    client plug-1: unknown (clean_session)\n",
  );
});

it("a message above a clean session's Maximum Packet Size is in its report and in the log", async () => {
  const { heard } = await clean("tiny", "tiny/set", { properties: { maximumPacketSize: 100 } });
  const [, id] = await api.publish("tiny/set", "x".repeat(200), "y".repeat(200), "small");
  await until(() => heard.length === 1);
  const report = await api.do("GET /clients/tiny");
  expect(report.messages).toMatchObject([
    { id, topic: "tiny/set", count: 2, state: "dropped", reason: "packet_too_large" },
  ]);
  expect(report.diagnosis.reason).toContain("Maximum Packet Size");
  expect(warnings).toContainEqual(
    expect.objectContaining({
      clientId: "tiny",
      topic: "tiny/set",
      payloadBytes: 200,
      maximumPacketSize: 100,
    }),
  );
});
