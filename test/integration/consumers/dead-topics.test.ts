/** Tests that clients can read a consumer's dead letters from the topic `$dead/NAME`, but cannot write to that topic. */
import { connectAsync } from "mqtt";
import { afterAll, beforeAll, expect, it } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { connectMqttJs } from "../../support/mqtt-js.ts";
import { StreamClient } from "../../support/stream-client.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { until } from "../../support/until.ts";
import { Api, payloadsOf } from "./api.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode({ autoCreate: false });
  api = new Api(node.url);
  for (const name of ["a", "b", "c", "d"]) {
    await api.do("POST /topics", { name: `${name}/x` });
    await api.add(name);
  }
});
afterAll(() => node.close());

async function subscriber(filter: string): Promise<string[]> {
  const client = await connectMqttJs(node.mqttPort);
  const topics: string[] = [];
  client.on("message", (topic) => topics.push(topic));
  await client.subscribeAsync(filter, { qos: 1 });
  return topics;
}

async function stream(path: string): Promise<StreamClient> {
  return autoClose(StreamClient.open(`${node.url}${path}`));
}

it("a dead letter reaches subscribers of its $dead/ topic, but not subscribers of `#`", async () => {
  const named = await Promise.all(["$dead/a", "$dead/+", "$share/crew/$dead/#"].map(subscriber));
  const everything = await subscriber("#");
  const live = await stream("/topic/stream?topic=$dead/a");
  await api.add("all", { filters: ["#"] });
  await api.bury("a", "poison");
  await api.publish("a/x", "last");

  await until(() => named.every((topics) => topics.length > 0) && everything.length >= 2);
  expect([...named, everything]).toEqual([["$dead/a"], ["$dead/a"], ["$dead/a"], ["a/x", "a/x"]]);
  expect((await live.count(1)).data).toEqual(["poison"]);
  const replayed = async (filter: string, count: number): Promise<string[]> => {
    const { data } = await (await stream(`/stream?topic=${filter}&from=earliest`)).count(count);
    return data.map((text) => JSON.parse(text).topic);
  };
  expect(await replayed("$dead/%23", 1)).toEqual(["$dead/a"]);
  expect(await replayed("%23", 2)).toEqual(["a/x", "a/x"]);
  expect(payloadsOf(await api.drain("all"))).toEqual(["poison", "last"]);
});

it("a consumer can read another consumer's dead letters, but never gets its own", async () => {
  await api.bury("b", "poison");
  const undertaker = { filters: ["$dead/b", "$dead/undertaker"], from: "earliest" };
  await api.add("undertaker", undertaker);
  const [letter] = await api.pull("undertaker");
  expect(letter).toMatchObject({ topic: "$dead/b", payload: "poison" });
  await api.ack("undertaker", { dead: [letter?.receipt] });
  expect(await api.do("PATCH /consumers/undertaker", { seek: "earliest" })).toMatchObject({ lag: 1 });
  expect(await api.drain("undertaker")).toMatchObject([{ topic: "$dead/b" }]);
});

it("a dead-letter topic can be shown, listed and changed, and deleting it discards the dead letters", async () => {
  for (const name of ["c", "d"]) await api.bury(name, "1", "2");
  expect(await api.do("GET /topics/%24dead%2Fc")).toMatchObject({ name: "$dead/c", messages: 2 });
  const { next } = await api.do("GET /topics?prefix=$dead/c&limit=1");
  expect(next).toBeNull();
  const first = await api.do("GET /topics?prefix=$dead/&limit=1");
  expect((await api.do(`GET /topics?prefix=$dead/&cursor=${first.next}`)).topics).toContainEqual(
    expect.objectContaining({ name: "$dead/d" }),
  );
  expect((await api.ask("GET /topic/retained?topic=$dead/c")).outcome).toBe("retained_not_found");
  const retention = { ageMs: 60_000 };
  expect(await api.do("PATCH /topic?topic=$dead/c", { retention })).toMatchObject({ retention });
  await api.do("DELETE /topic?topic=$dead/c");
  expect(await api.do("DELETE /topics?prefix=$dead/d")).toMatchObject({ topics: 1, messages: 2 });
  for (const name of ["c", "d"])
    expect(await api.do(`POST /consumers/${name}/redrive`)).toEqual({ redriven: 0 });
});

it("even a client with every permission cannot create or publish to a dead-letter topic", async () => {
  await api.do("POST /topics", { name: "e/x" });
  await api.add("e");
  await api.bury("e", "poison");
  for (const [line, body] of [
    ["POST /topic/messages?topic=$dead/e", "1"],
    ["POST /topic/messages?topic=$dead/e&delay=0", "1"],
    ["POST /topic/records?topic=$dead/e", { payload: "1" }],
    ["POST /topics", { name: "$dead/new" }],
  ] as const) {
    const { json } = await api.ask(line, body);
    expect(json, line).toMatchObject({
      code: "invalid_topic",
      detail: expect.stringContaining("only the cluster"),
    });
  }
  for (const topic of ["$dead/e", "$delayed/0/$dead/e"]) {
    const client = await connectAsync(`mqtt://127.0.0.1:${node.mqttPort}`, {
      protocolVersion: 5,
      reconnectPeriod: 0,
    });
    await expect(client.publishAsync(topic, "1", { qos: 1 })).rejects.toMatchObject({ code: 0x90 });
    await client.endAsync();
  }
  expect((await api.do("GET /topic?topic=$dead/e")).messages).toBe(1);
});
