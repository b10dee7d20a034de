/** Tests that dead letters leave the history once they are handled, or too old for the topic that they came from. */
import { expect, it } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import type { ServeConfig } from "../../../src/config/config.ts";
import { eventually } from "../../support/eventually.ts";
import { run } from "../cli/in-process.ts";
import { Api, receiptsOf } from "../consumers/api.ts";
import { clientAt, started } from "../edges/stage.ts";
import { setSchema } from "../schemas/support.ts";
import { overviewAt, payloadsOf, putRule } from "./support.ts";

async function stage(settings: Partial<ServeConfig> = {}) {
  const node = await started(settings);
  const api = new Api(node.url);
  await eventually(() => api.add("mail"));
  let rules = 0;
  /** Makes retention run, which it does as soon as a rule has changed. */
  const retain = (): Promise<void> => {
    rules += 1;
    return putRule(node.url, "unrelated/#", { last: rules });
  };
  const becomes = (topic: string, payloads: readonly string[]): Promise<void> =>
    eventually(async () => {
      await retain();
      expect(await payloadsOf(node.url, topic)).toEqual(payloads);
    });
  const steer = async (action: string, id: string): Promise<void> =>
    expect((await run(["consumer", action, "mail", id, "--url", node.url])).code).toBe(0);
  /** Makes a dead letter of each payload, and returns the ids of the messages. */
  const bury = async (...payloads: string[]): Promise<string[]> => {
    const ids = await api.publish("mail/x", ...payloads);
    await api.ack("mail", { dead: receiptsOf(await api.pull("mail")) });
    await api.shows("mail", { dead: payloads.length });
    return ids;
  };
  return { node, api, retain, becomes, steer, bury };
}

it("a letter that is discarded from the middle leaves the history, and is no loss for a redrive", async () => {
  const { node, api, becomes, steer, bury } = await stage();
  const [, second = ""] = await bury("a", "b", "c");
  await steer("discard", second);
  await becomes("$dead/mail", ["a", "c"]);

  expect((await run(["consumer", "redrive", "mail", "--url", node.url])).code).toBe(0);
  const jobs = await api.pull("mail", "max=10&wait=10");
  expect(jobs.map(({ payload }) => payload)).toEqual(["a", "c"]);
  await api.ack("mail", { done: receiptsOf(jobs) });
  await becomes("$dead/mail", []);
  expect((await overviewAt(node.url)).problems.map(({ kind }) => kind)).not.toContain("consumer_lost");
});

it("a redriven letter stays until its job ends, and is stored once if it fails again", async () => {
  const { api, becomes, steer, bury } = await stage();
  const [first = "", second = ""] = await bury("a", "b", "c");
  await steer("discard", first);
  await steer("redrive", second);
  await becomes("$dead/mail", ["b", "c"]);
  await api.ack("mail", { dead: receiptsOf(await api.pull("mail")) });
  await becomes("$dead/mail", ["c", "b"]);
});

it("a discarded letter stays until a consumer of the dead letters has received it", async () => {
  const { api, becomes, steer, bury } = await stage();
  await api.add("audit", { filters: ["$dead/#"] });
  const [first = "", second = ""] = await bury("a", "b");
  const [ofFirst, ofSecond] = receiptsOf(await api.pull("audit"));
  await api.ack("audit", { done: [ofFirst] });
  await steer("discard", second);
  await steer("discard", first);
  await becomes("$dead/mail", ["b"]);
  await api.ack("audit", { done: [ofSecond] });
  await becomes("$dead/mail", []);
});

it("the letters of a removed consumer are not taken for handled by a new one of the same name", async () => {
  const { api, becomes, steer, bury } = await stage();
  await bury("old");
  await api.do("DELETE /consumers/mail");
  await api.add("mail");
  const [id = ""] = await bury("new");
  await steer("discard", id);
  await becomes("$dead/mail", ["old"]);
});

it("the letter of a refused publish has the age limit of its topic, although a reader waits for it", async () => {
  const { node, api, becomes } = await stage();
  for (const filter of ["patients/#", "rooms/#"]) await setSchema(api, filter);
  const reader = await clientAt(node, { clientId: "reader", clean: false, protocolVersion: 4 });
  await reader.subscribeAsync("$dead/#", { qos: 1 });
  await reader.endAsync();
  const device = await clientAt(node, { protocolVersion: 4 });
  for (const topic of ["patients/1", "rooms/1", "patients/2", "rooms/2"])
    await device.publishAsync(topic, topic, { qos: 1 });
  await becomes("$dead/$schema", ["patients/1", "rooms/1", "patients/2", "rooms/2"]);
  await eventually(async () => {
    const { removes } = await api.do("PUT /retention?filter=patients/%23&dryRun=true", { age: "1s" });
    expect(removes).toMatchObject({ messages: 0, deadLetters: 2 });
  });
  await putRule(node.url, "patients/#", { age: "1s" });
  await becomes("$dead/$schema", ["rooms/1", "rooms/2"]);
});

it("redriven and discarded letters of refused publishes leave the history, and the others are stored once", async () => {
  const { node, api, becomes } = await stage();
  const allow = (maximum: number) => api.do("PUT /schemas?filter=t", { type: "number", maximum });
  await allow(10);
  const device = await clientAt(node, { protocolVersion: 4 });
  for (const reading of ["31", "11", "32", "33"]) await device.publishAsync("t", reading, { qos: 1 });
  const { jobs } = await api.do("GET /consumers/$schema/dead");
  expect((await run(["consumer", "discard", "$schema", jobs[2].id, "--url", node.url])).code).toBe(0);
  await becomes("$dead/$schema", ["31", "11", "33"]);
  await allow(20);
  await run(["consumer", "redrive", "$schema", "--url", node.url]);
  await becomes("$dead/$schema", ["31", "33"]);
});

it("a device that floods invalid payloads costs no history, and no letter of another device", async () => {
  const sizes = { messageSegmentBytes: 200_000, retentionBytes: 1_000_000, sessionBacklogBytes: 500_000 };
  const { node, api, retain } = await stage(sizes);
  await setSchema(api, "devices/#");
  for (let count = 0; count < 14; count += 1) await api.publish("camera", noise(64_000));
  const [broken, other] = [
    await clientAt(node, { protocolVersion: 4 }),
    await clientAt(node, { protocolVersion: 4 }),
  ];
  const sizeOf = async (topic: string): Promise<number> =>
    (await api.do(`GET /topic?topic=${topic}`)).messages;
  const flood = async (): Promise<void> => {
    for (let count = 0; count < 30; count += 1)
      await broken.publishAsync("devices/1", noise(64_000), { qos: 1 });
    await retain();
  };
  await other.publishAsync("devices/2", "earlier", { qos: 1 });
  await eventually(async () => {
    const before = await sizeOf("$dead/$schema");
    await flood();
    expect(await sizeOf("$dead/$schema")).toBe(before);
  });
  await other.publishAsync("devices/2", "later", { qos: 1 });
  await flood();

  expect(await sizeOf("camera")).toBe(14);
  const { jobs } = await api.do("GET /consumers/$schema/dead?limit=1000");
  const ofOther = (jobs as { topic: string; preview: string }[]).filter(({ topic }) => topic === "devices/2");
  expect(ofOther.map(({ preview }) => preview)).toEqual(["earlier", "later"]);
});

it("a letter that a shared subscription has discarded leaves the history", async () => {
  const { node, api, becomes } = await stage();
  const worker = await clientAt(node, {
    protocolVersion: 5,
    customHandleAcks: (_topic, _message, _packet, reject) => reject(0x80),
  });
  await worker.subscribeAsync("$share/crew/orders", { qos: 1 });
  await api.publish("orders", "a", "b", "c");
  const deadTopic = await eventually(async () => {
    const [topic] = (await api.do("GET /topics?prefix=$dead/$share/")).topics;
    expect(topic?.messages).toBe(3);
    return topic.name as string;
  });
  const { messages } = await api.do(`GET /topic/messages?topic=${encodeURIComponent(deadTopic)}`);
  const { code } = await run(["share", "discard", "$share/crew/orders", messages[1].id, "--url", node.url]);
  expect(code).toBe(0);
  await becomes(encodeURIComponent(deadTopic), ["a", "c"]);
});

it("deleting a topic that exists only in dead letters says that they were erased", async () => {
  const { node, api } = await stage();
  await setSchema(api, "patients/#");
  const device = await clientAt(node, { protocolVersion: 4 });
  for (const topic of ["patients/1", "patients/2"]) await device.publishAsync(topic, "secret", { qos: 1 });

  const deletion = "DELETE /topic?topic=patients/1";
  expect(await api.ask(deletion)).toMatchObject({ status: 200, json: { topics: 0, deadLetters: 1 } });
  expect(await api.ask(deletion)).toMatchObject({ status: 404, json: { code: "topic_not_found" } });
  const { stdout } = await run(["topics", "delete", "patients/2", "--yes", "--url", node.url]);
  expect(String(stdout)).toBe(
    "there is no topic patients/2, but erased what was left of it: 1 dead letter\n",
  );
  expect(await payloadsOf(node.url, "$dead/$schema")).toEqual(["", ""]);
});
