/** Tests message versions, conditional writes, patches and transactions over HTTP, on a real node. */
import { cpSync } from "node:fs";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { replyTopicOf } from "../../../src/services/requests/reply-topic.ts";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api } from "../consumers/api.ts";

let node: TestNode;
let api: Api;
beforeAll(async () => {
  node = await startTestNode({ topicsMax: 200, payloadBytesMax: 2 * 1024 * 1024 });
  api = new Api(node.url);
});
afterAll(() => node.close());

const ask = (line: string, body: unknown, headers = {}) => new Api(node.url, headers).ask(line, body);
const put = (topic: string, body: string, headers = {}) =>
  ask(`POST /topic/messages?retain=true&topic=${topic}`, body, headers);
const patch = (topic: string, body: unknown, headers = {}) =>
  ask(`PATCH /topic/retained?topic=${topic}`, body, headers);
const transact = (body: unknown, headers = {}) => ask("POST /transactions", body, headers);
const read = (topic: string) => api.do(`GET /topic/retained?topic=${topic}`);
const many = <Item>(length: number, make: (n: number) => Item): Item[] =>
  Array.from({ length }, (_, n) => make(n));

describe("a conditional write", () => {
  it("succeeds for only one of several concurrent writers, and the others get a 412 with the new version", async () => {
    const { id } = (await put("race", "0", { "If-None-Match": "*" })).json;
    const answers = await Promise.all(many(20, (n) => put("race", `${n}`, { "If-Match": `"${id}"` })));
    const now = await read("race");
    expect(answers.splice(Number(now.payload), 1)).toMatchObject([{ status: 201, json: { id: now.id } }]);
    for (const answer of answers)
      expect(answer).toMatchObject({
        status: 412,
        json: { code: "precondition_failed", topic: "race", version: now.id },
      });
  });

  it.each(['"ID"', "ID", 'W/"ID"', '"ID-gzip"', '"9-0-zzzz", "ID"', "*"])(
    "accepts the ETag form %s, as a conditional read does",
    async (form) => {
      const { id } = (await put("forms", "0")).json;
      const tag = form.replace("ID", id);
      const cached = await fetch(`${node.url}/topics/forms/retained`, { headers: { "If-None-Match": tag } });
      expect([cached.status, cached.headers.get("etag")]).toEqual([304, `"${id}"`]);
      await api.publish("forms", "not retained");
      expect((await put("forms", "1", { "If-None-Match": tag })).status).toBe(412);
      expect((await put("forms", "1", { "If-Match": tag })).status).toBe(201);
    },
  );

  it("can clear the value, after which only If-None-Match: * succeeds", async () => {
    const { id } = (await put("lock", "mine")).json;
    const cleared = await put("lock", "", { "If-Match": id });
    for (const tag of [id, cleared.json.id, "*"])
      expect(await put("lock", "x", { "If-Match": tag })).toMatchObject({
        status: 412,
        json: { version: null },
      });
    expect((await put("lock", "x", { "If-None-Match": "*" })).status).toBe(201);
  });

  it("with an idempotency key gives a retry the first response", async () => {
    const headers = { "If-None-Match": "*", "Idempotency-Key": "k" };
    const { json } = await put("again", "1", headers);
    await put("again", "2");
    expect(await put("again", "1", headers)).toMatchObject({ status: 201, json });
    expect((await put("again", "1", { "If-Match": "*", "Idempotency-Key": "k" })).status).toBe(409);
  });
});

it("a delayed retained message that is published when a copied data directory starts gets an event id of the copy", async () => {
  const original = await autoClose(startTestNode());
  const before = new Api(original.url);
  await eventually(() => before.do("POST /transactions", {}));
  const { due } = await before.do("POST /topics/v/messages?retain=true&delay=1", "due");
  await original.stop();
  // On a busy machine the delayed message may have been published before the node stopped. In that case, skip the check of its id.
  const wasWaiting = Date.now() < due - 200;
  const dataDir = `${original.dataDir}-copy`;
  cpSync(original.dataDir, dataDir, { recursive: true });
  await expect.poll(Date.now).toBeGreaterThan(due);
  const copy = await autoClose(startTestNode({ dataDir }));
  const after = new Api(copy.url);
  const { id } = await eventually(() => after.do("GET /topics/v/retained"));
  const [newId] = await after.publish("other", "1");
  if (wasWaiting) expect(id.slice(-4)).toBe(newId!.slice(-4));
  await after.do("POST /transactions", { if: [{ topic: "v", version: id }] });
});

describe("a patch", () => {
  it.each([0, 100_000])(
    "loses no field to concurrent patches of a document with %i bytes of padding",
    async (bytes) => {
      const topic = `shadow${bytes}`;
      await patch(topic, { pad: "x".repeat(bytes) });
      const answers = await Promise.all(many(10, (n) => patch(topic, { of: { [n]: n } })));
      const sizes = answers.map(({ json }) => Object.keys(JSON.parse(json.payload).of).length);
      expect(sizes.sort((a, b) => a - b)).toEqual(many(10, (n) => n + 1));
      expect(answers.map(({ json }) => json)).toContainEqual(await read(topic));
    },
  );

  it("supports preconditions and an idempotency key", async () => {
    const headers = { "If-None-Match": "*", "Idempotency-Key": "k" };
    const { json } = await patch("once", { a: 1 }, headers);
    expect(json).toMatchObject({ payload: '{"a":1}', contentType: "application/json", retain: true });
    expect((await patch("once", { a: 2 }, { "If-Match": json.id })).status).toBe(200);
    expect((await patch("once", { a: 3 }, { "If-Match": json.id })).status).toBe(412);
    expect((await patch("once", { a: 1 }, headers)).json).toEqual(json);
  });
});

describe("a transaction", () => {
  it("publishes in order, gives a retry the same response, and says which condition failed", async () => {
    const body = {
      if: [{ topic: "t/a", absent: true }],
      publish: [
        { topic: "t/a", payload: "1", retain: true, userProperties: [["a", "b"]] },
        { topic: "t/b", payload: "2", delay: "1h" },
        { topic: "t/b", payload: "3", delay: 60 },
        { topic: "t/a", payloadBase64: "/w==", end: true },
      ],
    };
    const { json } = await transact(body, { "Idempotency-Key": "k" });
    const [first, hour, minute, last] = json.published;
    expect((await transact(body, { "Idempotency-Key": "k" })).json).toEqual(json);
    expect((await api.do("GET /topics/t%2Fa/messages")).messages).toMatchObject([
      { ...first, ...body.publish[0] },
      { ...last, ...body.publish[3] },
    ]);
    expect(Object.values(await api.do("GET /delayed?topic=t/b"))[0]).toMatchObject([minute, hour]);
    const stale = await transact({
      if: [
        { topic: "t/a", version: first.id },
        { topic: "t/a", version: last.id },
      ],
    });
    expect(stale).toMatchObject({ status: 412, json: { part: "if[1]", version: first.id } });
  });

  it("publishes only for the worker that has leased its job, and finishes the job once", async () => {
    await api.add("work");
    await api.add("other");
    await api.publish("work/1", "job");
    const [old] = await api.pull("work");
    await api.ack("work", { release: [old!.receipt] });
    const [held] = await api.pull("work");
    const outcome = async (list: string, { receipt }: { receipt: string }, consumer = "work") => {
      const { status, json } = await transact({
        [list]: [{ consumer, receipt }],
        publish: [{ topic: "out", payload: list }],
      });
      return status === 201 ? "done" : `${status} ${json.code} ${json.part}`;
    };
    expect(await outcome("if", old!)).toBe("412 lease_lost if[0]");
    expect(await outcome("done", held!, "other")).toBe("412 lease_lost done[0]");
    expect(await outcome("if", { receipt: `0000${held!.receipt.slice(4)}` })).toBe("412 lease_lost if[0]");
    expect([await outcome("if", held!), await outcome("done", held!)]).toEqual(["done", "done"]);
    expect(await outcome("done", held!)).toBe("412 lease_lost done[0]");
    expect((await api.do("GET /topics/out/messages")).messages).toMatchObject([
      { payload: "if" },
      { payload: "done" },
    ]);
    await api.shows("work", { lag: 0 });
  });

  it("accepts 1,000 conditions and 1,000 publishes", async () => {
    const body = {
      if: many(1_000, (n) => ({ topic: `none/${n}`, absent: true })),
      publish: many(1_000, () => ({ topic: "full", payload: "1", retain: true })),
    };
    expect((await transact(body)).json.published).toHaveLength(1_000);
  });
});

describe("an invalid request changes nothing", () => {
  const good = { topic: "bad", payload: "1" };
  const second = (more: object) => () => transact({ publish: [good, { ...good, ...more }] });
  const half = "x".repeat(1_100_000);
  beforeAll(async () => void (await Promise.all([put("text", "ON"), patch("large", { a: half })])));

  it.each<[number, string, () => ReturnType<typeof ask>]>([
    [400, "If-Match is not a version", () => put("bad", "1", { "If-Match": "undefined" })],
    [400, "If-Match is not a version", () => put("bad", "1", { "If-Match": "" })],
    [400, "If-None-Match is not a version", () => patch("bad", {}, { "If-None-Match": "7" })],
    [400, "need ?retain=true", () => ask("POST /topics/bad/messages", "1", { "If-Match": "*" })],
    [400, "no delay", () => put("bad&delay=1", "1", { "If-Match": "*" })],
    [400, "ack=none", () => put("bad&ack=none", "1", { "If-Match": "*" })],
    [400, "ends too early", () => patch("bad", "")],
    [400, "character 2", () => patch("bad", "{a:1}")],
    [400, "cannot be delayed", () => patch("bad&delay=1", {})],
    [415, "list of operations", () => patch("bad", [{ op: "add" }])],
    [409, "retained message is not JSON", () => patch("text", {})],
    [413, "would have 2200015 bytes", () => patch("large", { b: half })],
    [
      400,
      "if[0]: this is not a version",
      () => transact({ if: [{ topic: "bad", version: "3" }], publish: [good] }),
    ],
    [400, '"version": text', () => transact({ if: [{ topic: "bad" }], publish: [good] })],
    [400, "if[0]: the topic name", () => transact({ if: [{ topic: "a/#", absent: true }], publish: [good] })],
    [400, '"when"', () => transact({ when: [], publish: [good] })],
    [400, "not a receipt", () => transact({ done: [{ consumer: "a", receipt: "1" }], publish: [good] })],
    [
      404,
      "no consumer",
      () => transact({ done: [{ consumer: "a", receipt: "aaaa.1.1.1" }], publish: [good] }),
    ],
    [400, "publish[1]: the topic name", second({ topic: "$SYS/a" })],
    [400, "a reply is sent at once", second({ topic: replyTopicOf("a".repeat(32), false), delay: 5 })],
    [400, "JSON.stringify", second({ payload: { a: 1 } })],
    [400, 'publish[1]: "delay" is', second({ delay: "soon" })],
    [400, "delayed by at most", second({ at: "2999-01-01T00:00:00Z" })],
    [400, "Idempotency-Key", second({ key: "k" })],
    [413, "publish[1]: a payload is at most", second({ payload: half + half })],
    [413, "at most 1000", () => transact({ publish: many(1_001, () => good) })],
    [413, "at most 1000", () => transact({ publish: many(20_000, () => good) })],
    [413, "at most 8388608 bytes", () => transact({ publish: many(8, () => ({ ...good, payload: half })) })],
    [507, "limit of topics", () => transact({ publish: many(200, (n) => ({ ...good, topic: `new/${n}` })) })],
  ])("and gets a %i that says: %s", async (status, cause, send) => {
    const before = await api.do("GET /messages?topic=%23&last=1");
    expect(await send()).toMatchObject({ status, json: { detail: expect.stringContaining(cause) } });
    expect(await api.do("GET /messages?topic=%23&last=1")).toEqual(before);
  });
});
