/** Tests delayed publishes over HTTP, on a real node. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from "vitest";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { as, ask, type Headers } from "../http/access/closed-host.ts";

const NDJSON = { "content-type": "application/x-ndjson" };

let node: TestNode;
beforeAll(async () => {
  node = await startTestNode();
});
afterAll(() => node.close());

const post = (query: string, body = "x", headers: Headers = {}) =>
  ask(node.url, `POST /topic/messages?${query}`, headers, body);
const waiting = async (query: string) => (await ask(node.url, `GET /delayed?${query}`)).json;

function historyOf(topic: string, count: number, url = node.url) {
  return eventually(async () => {
    const { messages } = (await ask(url, `GET /topic/messages?topic=${topic}`)).json;
    expect(messages).toHaveLength(count);
    return messages as { payload: string; timestamp: number }[];
  });
}

it("a delayed message is published with its options when it is due, and an idempotent repeat stores nothing", async () => {
  const headers = { "Idempotency-Key": "i", "Jangada-User-Property": "a=b", "content-type": "text/plain" };
  const send = (delay: string) => post(`topic=one&delay=${delay}&retain=true&expires=3600`, "hi", headers);
  const first = await send("50ms");
  expect([first.status, first.json]).toEqual([
    201,
    { topic: "one", key: expect.any(String), due: expect.any(Number) },
  ]);
  const [message] = await historyOf("one", 1);
  expect(message).toMatchObject({
    payload: "hi",
    contentType: "text/plain",
    userProperties: [["a", "b"]],
    retain: true,
  });
  expect(message?.timestamp).toBeGreaterThanOrEqual(first.json.due);
  const again = await send("50ms");
  expect([again.json, again.headers.get("idempotent-replayed")]).toEqual([first.json, "true"]);
  expect((await send("60ms")).outcome).toBe("idempotency_conflict");
  expect((await waiting("topic=one")).delayed).toEqual([]);
  await historyOf("one", 1);
});

it("a delayed message can be listed, and replaced or cancelled by its key", async () => {
  await post("topic=lamp/off&delay=600&key=salão", "first");
  const { json } = await post("topic=lamp/off&delay=1h&key=salão", "the second");
  expect(await waiting("topic=lamp/+")).toEqual({
    delayed: [{ topic: "lamp/off", key: "salão", due: json.due, count: 1, bytes: 10, user: "" }],
    next: null,
  });
  expect(await (await fetch(`${node.url}/metrics`)).text()).toMatch(/^jangada_delayed_messages 1$/m);
  const cancel = async () => (await ask(node.url, "DELETE /delayed?topic=lamp/off&key=salão")).outcome;
  expect([await cancel(), await cancel()]).toEqual([204, "delayed_not_found"]);
});

it("delayed messages without a key each get their own, and are listed by due time", async () => {
  for (const delay of [300, 100, 100, 100, 200]) await post(`topic=pages/${delay}&delay=${delay}`);
  const topics: string[] = [];
  for (let cursor = ""; cursor !== null;) {
    const { delayed, next } = await waiting(`topic=pages/%23&limit=2&cursor=${cursor}`);
    topics.push(...delayed.map(({ topic }: { topic: string }) => topic.slice(6)));
    cursor = next;
  }
  expect(topics).toEqual(["100", "100", "100", "200", "300"]);
});

it("a batch of lines or records is delayed as one unit", async () => {
  await post("topic=batch&delay=1d&key=k", "1\n2\n3\n", NDJSON);
  expect((await waiting("topic=batch")).delayed).toMatchObject([{ count: 3, bytes: 3 }]);
  const records = '{"payload":"a"}\n{"payload":"b"}';
  const { json } = await ask(node.url, "POST /topics/batch/records?delay=0&key=k", NDJSON, records);
  expect(json).toMatchObject({ topic: "batch", key: "k" });
  expect((await historyOf("batch", 2)).map(({ payload }) => payload)).toEqual(["a", "b"]);
  expect((await waiting("topic=batch")).delayed).toEqual([]);
});

const YEAR = new Date().getUTCFullYear() + 2;
const NOON_MS = Date.UTC(YEAR, 0, 31, 12);

it.each([
  [`${YEAR}-01-31T12:00:00Z`, NOON_MS],
  [`${YEAR}-01-31t12:00:00.25z`, NOON_MS + 250],
  [`${YEAR}-01-31T12:00:00.000001Z`, NOON_MS + 1],
  [`${YEAR}-01-31T14:00:00+02:00`, NOON_MS],
  [`${YEAR}-01-31%2009:00:00-03:00`, NOON_MS],
  [`${NOON_MS}`, NOON_MS],
])("at=%s gives the expected due time", async (at, due) => {
  expect((await post(`topic=at&key=k&at=${at}`)).json).toEqual({ topic: "at", key: "k", due });
});

it("a publish with a past `at` time, or with a key but no delay, is stored at once", async () => {
  await post("topic=past&at=2001-01-01T00:00:00Z");
  await historyOf("past", 1);
  expect((await post("topic=past&key=k")).json).toMatchObject({ offset: 1 });
});

it.each([
  ...["", "-5", "soon", "1e3", "5x", "11y", "9".repeat(400)].map((delay) => [
    `delay=${delay}`,
    "?delay= is a number of seconds",
  ]),
  ...[
    "",
    "tomorrow",
    "2030-01-31",
    "2030-01-31T12:00:00",
    "2030-02-30T12:00:00Z",
    "2030-13-01T12:00:00Z",
  ].map((at) => [`at=${at}`, "?at= is a time with its zone"]),
  ["at=1900000000", "looks like seconds"],
  ["at=9999-01-01T00:00:00Z", "at most 3660 days"],
  ["delay=1&at=1900000000000", "not both"],
  ["delay=1&delay=2", "more than once"],
  ...["", "%0A", "k".repeat(256)].map((key) => [`delay=1&key=${key}`, "?key= is 1 to 255 bytes"]),
])("an invalid delay, time or key gets a 400 that names the cause (%#)", async (query, cause) => {
  const { status, json } = await post(`topic=bad&${query}`);
  expect([status, json.detail]).toEqual([400, expect.stringContaining(cause)]);
  expect((await waiting("topic=bad")).delayed).toEqual([]);
});

it.each([
  ["GET /delayed?topic=a%23b", "invalid_filter"],
  ["GET /delayed?cursor=abc", "invalid_request"],
  ["DELETE /delayed?topic=a", "invalid_request"],
  ["DELETE /delayed?key=a", "invalid_request"],
  ["DELETE /delayed?topic=a&key=%00", "invalid_request"],
  ["DELETE /delayed?topic=a/%23&key=a", "invalid_topic"],
])("%s fails with %s", async (line, code) => {
  expect((await ask(node.url, line)).outcome).toBe(code);
});

it("another broker's parameter name, DelaySeconds, gets a hint to use delay", async () => {
  const { headers } = await post("topic=word&DelaySeconds=5");
  expect(headers.get("jangada-unknown-parameters")).toBe("DelaySeconds; nearest=delay");
});

describe("on a node of its own", () => {
  it("delayed messages survive a restart", async () => {
    const first = await startTestNode();
    await ask(first.url, "POST /topics/t/messages?delay=300ms", {}, "soon");
    const { json } = await ask(first.url, "POST /topics/t/messages?delay=1d", {}, "later");
    await first.stop();
    const second = await autoClose(startTestNode({ dataDir: first.dataDir }));
    expect(await historyOf("t", 1, second.url)).toMatchObject([{ payload: "soon" }]);
    expect((await ask(second.url, "GET /delayed")).json.delayed).toMatchObject([json]);
  });

  it("a client lists its own delayed messages, and needs write permission to cancel one", async () => {
    const { url, close } = await startTestNode();
    onTestFinished(close);
    const add = async (name: string, by: Headers) =>
      as(
        name,
        (await ask(url, "POST /access/users", by, { name, groups: name === "root" ? ["@admins"] : [] })).json
          .password,
      );
    const root = await add("root", {});
    const ann = await add("ann", root);
    await ask(url, "POST /access/grants", root, { to: "ann", rights: ["write"], filter: "w" });
    await ask(url, "POST /access/grants", root, { to: "ann", rights: ["read"], filter: "r" });
    const publish = async (by: Headers, topic: string, key: string) =>
      (await ask(url, `POST /topics/${topic}/messages?delay=1h&key=${key}`, by, "x")).outcome;
    for (const topic of ["hidden", "r", "w"]) await publish(root, topic, "k");
    expect([await publish(ann, "w", "own"), await publish(ann, "r", "k")]).toEqual([201, "not_authorized"]);
    const list = async (by: Headers) =>
      (await ask(url, "GET /delayed", by)).json.delayed.map(({ topic, user }: Headers) => `${topic} ${user}`);
    expect(await list(ann)).toEqual(["w ann"]);
    expect(await list(root)).toEqual(["hidden root", "r root", "w root", "w ann"]);
    const cancel = async (topic: string) =>
      (await ask(url, `DELETE /delayed?topic=${topic}&key=k`, ann)).outcome;
    expect([await cancel("r"), await cancel("none"), await cancel("w")]).toEqual([
      "not_authorized",
      "not_authorized",
      "delayed_not_found",
    ]);
  });
});

it("a topic that has only delayed messages counts against --max-topics, and its message can still be replaced at the limit", async () => {
  const { url, close } = await startTestNode({ topicsMax: 2 });
  const statuses = [];
  for (const topic of ["a", "b", "c", "a"]) {
    const answer = await fetch(`${url}/topic/messages?topic=${topic}&delay=600&key=k`, {
      method: "POST",
      body: "x",
    });
    statuses.push(answer.status);
  }
  await close();
  expect(statuses).toEqual([201, 201, 507, 201]);
});
