/** Tests listing, redriving and discarding the dead letters of refused publishes, through HTTP and the CLI. */
import { expect, it } from "vitest";
import type { ServeConfig } from "../../../src/config/config.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { adminOf } from "../access/revocation-stage.ts";
import { jangada, run } from "../cli/in-process.ts";
import { Api } from "../consumers/api.ts";
import { edgeOf, started } from "../edges/stage.ts";
import { overviewAt } from "../retention/support.ts";
import { storedIn } from "../schemas/support.ts";

const QUEUE = "/consumers/$schema";
const below = (maximum: number) => ({ type: "number", maximum });

/** Starts a node whose schema refuses numbers above 10, and connects a device over MQTT 3.1.1. */
async function strictNode(settings: Partial<ServeConfig> = {}) {
  const node = await started(settings);
  const api = new Api(node.url);
  const allow = (maximum: number) => api.do("PUT /schemas?filter=%23", below(maximum));
  await allow(10);
  const device = await connectMqttJs(node.mqttPort, { protocolVersion: 4, clientId: "device" });
  const publish = async (payloads: readonly (number | string)[], topic = "t", retain = false) => {
    await Promise.all(
      payloads.map((payload) => device.publishAsync(topic, String(payload), { qos: 1, retain })),
    );
  };
  const dead = async () =>
    (await api.do(`GET ${QUEUE}/dead?limit=200`)).jobs as { id: string; preview: string }[];
  const previews = async () => (await dead()).map(({ preview }) => preview);
  const retained = async () => (await api.ask("GET /topic/retained?topic=t")).json.payload;
  return { node, api, allow, publish, dead, previews, retained };
}

it("readings that too strict a schema has refused are stored in order by a redrive", async () => {
  const { node, api, allow, publish, previews } = await strictNode();
  const readings = Array.from({ length: 500 }, (_, at) => String(11 + at));
  await publish(readings);
  await allow(1_000);
  const edge = await edgeOf([node]);
  const { code, stdout } = await run(["consumer", "redrive", "$schema", "--url", edge.url]);
  expect([code, String(stdout)]).toEqual([0, expect.stringContaining("500 dead letters")]);
  expect([await storedIn(api, "t"), await previews()]).toEqual([readings, []]);
});

it("a redriven message has its publisher and the time at which it was first sent", async () => {
  const { api, allow, publish, dead } = await strictNode();
  await publish([11]);
  const [{ id, diedAt }] = (await dead()) as never as [{ id: string; diedAt: number }];
  await allow(20);
  await api.do(`POST ${QUEUE}/jobs/${id}/redrive`, {});
  const [message] = (await api.do("GET /topic/messages?topic=t&publisher=true")).messages;
  expect(message).toMatchObject({ payload: "11", publisher: { clientId: "device" } });
  expect(message.userProperties).toEqual([
    ["jangada-time", String(diedAt)],
    ["jangada-refused-at", expect.any(String)],
  ]);
});

it("the letters that still fail are listed once after a redrive, in their order", async () => {
  const { api, allow, publish, previews } = await strictNode();
  await publish([91, 11, 92, 12, 93]);
  await allow(20);
  for (const told of ["offered only 2 dead letters again; kept 3", "nothing was redriven; kept 3"]) {
    const { outcome, json } = await api.ask(`POST ${QUEUE}/redrive`, {});
    expect([outcome, json.detail]).toEqual(["job_undeliverable", expect.stringMatching(`${told}.*<= 20`)]);
    expect([await storedIn(api, "t"), await previews()]).toEqual([
      ["11", "12"],
      ["91", "92", "93"],
    ]);
  }
});

it("two redrives at once store each message once", async () => {
  const { api, allow, publish } = await strictNode();
  await publish([11, 12, 13]);
  await allow(20);
  await Promise.all([0, 1].map(() => api.do(`POST ${QUEUE}/redrive`, {})));
  expect(await storedIn(api, "t")).toEqual(["11", "12", "13"]);
});

it.each([
  ["the newest letter replaces an older value", [1, 11, 12], "12"],
  ["no letter replaces a newer value", [11, 2, 12, 3], "3"],
  ["no letter brings back a value that was cleared since", [1, 11, ""], undefined],
])("in a redrive of retained messages, %s", async (_, payloads, expected) => {
  const { api, allow, publish, retained } = await strictNode();
  await publish(payloads, "t", true);
  await allow(20);
  await api.do(`POST ${QUEUE}/redrive`, {});
  expect(await retained()).toBe(expected);
});

it("a letter that is redriven after a later one does not replace its retained message", async () => {
  const { api, allow, publish, dead, retained } = await strictNode();
  await publish([11, 12], "t", true);
  await allow(20);
  for (const { id } of (await dead()).reverse()) await api.do(`POST ${QUEUE}/jobs/${id}/redrive`, {});
  expect([await storedIn(api, "t"), await retained()]).toEqual([["12", "11"], "12"]);
});

it.each([
  ["t", "1".repeat(101), "only the first kilobyte"],
  ["$aws/x", "1", "not a valid topic name"],
  ["$delayed/60/t", "11", "it was to be delayed"],
])("a letter of %s that cannot be published as it was meant is kept", async (topic, payload, obstacle) => {
  const { api, publish, dead } = await strictNode({ payloadBytesMax: 100 });
  await publish([payload], topic);
  await api.do("DELETE /schemas?filter=%23");
  const { outcome, json } = await api.ask(`POST ${QUEUE}/jobs/${(await dead())[0]!.id}/redrive`, {});
  expect([outcome, json.detail]).toEqual(["job_undeliverable", expect.stringContaining(obstacle)]);
  expect(await dead()).toHaveLength(1);
});

it("a letter of a missing topic is stored once the topic exists", async () => {
  const { api, publish } = await strictNode({ autoCreate: false });
  await publish([1]);
  expect((await api.ask(`POST ${QUEUE}/redrive`, {})).outcome).toBe("job_undeliverable");
  await api.do("POST /topics", { name: "t" });
  expect(await api.do(`POST ${QUEUE}/redrive`, {})).toEqual({ redriven: 1 });
  expect(await storedIn(api, "t")).toEqual(["1"]);
});

it("an HTTP publish that does not wait becomes a dead letter if its commit refuses it", async () => {
  const { api, previews } = await strictNode({ autoCreate: false });
  expect((await api.ask("POST /topic/messages?topic=t&ack=none", "1")).status).toBe(202);
  await expect.poll(previews).toEqual(["1"]);
});

it("a problem is listed until the last letter is discarded", async () => {
  const { node, api, publish, dead, previews } = await strictNode();
  const kinds = async () => (await overviewAt(node.url)).problems.map(({ kind }) => kind);
  await publish([11, 12, 13]);
  await api.do(`POST ${QUEUE}/jobs/${(await dead())[1]!.id}/discard`, {});
  expect(await previews()).toEqual(["11", "13"]);
  await expect.poll(kinds).toContain("refused_publishes");
  expect(await api.do(`POST ${QUEUE}/discard`, {})).toEqual({ discarded: 2 });
  await expect.poll(kinds).not.toContain("refused_publishes");
});

it.each(["delay=1h", "delay=1h&every=1h&key=k"])(
  "a schema that a message with %s fails has to be forced",
  async (timing) => {
    const { node, api } = await strictNode();
    await api.do("PUT /schemas?filter=t", below(100));
    await api.do(`POST /topic/messages?topic=t&${timing}`, "50");
    const changes = [["PUT /schemas?filter=t", below(20)], ["DELETE /schemas?filter=t"]] as const;
    for (const [line, body] of changes) {
      const { outcome, json } = await api.ask(line, body);
      expect([outcome, json.detail]).toEqual([
        "schema_conflict",
        expect.stringMatching(/^1 delayed.* on t: .*must be <=/),
      ]);
    }
    await api.do("PUT /schemas?filter=t", below(60));
    await api.do("PUT /schemas?filter=%23", below(5));
    expect((await run(["schema", "rm", "t", "--force", "--url", node.url])).code).toBe(0);
  },
);

it.each([
  ["write house/#", ["1"]],
  ["read house/#", []],
])("a publish to an invalid topic by a user who may %s leaves the letters %j", async (grant, expected) => {
  const node = await started();
  const admin = (line: string) => jangada(line, { JANGADA_DATA_DIR: node.dataDir });
  await admin("user add admin");
  const password = (await admin("user add gateway")).out.trim();
  await admin(`grant gateway ${grant}`);
  const gateway = await connectMqttJs(node.mqttPort, { protocolVersion: 4, username: "gateway", password });
  await gateway.publishAsync("$aws/things/pump/shadow", "1", { qos: 1 });
  const { jobs } = await adminOf(node).call(`GET ${QUEUE}/dead`);
  expect(jobs.map(({ preview }: { preview: string }) => preview)).toEqual(expected);
});
