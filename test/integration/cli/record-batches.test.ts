/** Tests publishing batches of records with POST /topics/:topic/records, and with `jangada pub --records`, which uses that route. */
import { afterAll, beforeAll, expect, it, vi } from "vitest";
import { RecordRequests } from "../../../src/cli/pub/pub-records.ts";
import { TopicPublisher } from "../../../src/cli/pub/publisher.ts";
import { startTestNode } from "../../support/test-node.ts";

let node: Awaited<ReturnType<typeof startTestNode>>;

beforeAll(async () => {
  node = await startTestNode({ payloadBytesMax: 2 ** 21 });
});

afterAll(() => node.close());

const numbered = (count: number): object[] =>
  Array.from({ length: count }, (_, nth) => ({ payload: `${nth}` }));

async function stored(topic: string): Promise<{ id: string }[]> {
  const answer = await fetch(`${node.url}/topics/${topic}/messages?limit=1000`);
  return ((await answer.json()) as { messages?: { id: string }[] }).messages ?? [];
}

/** Publishes the records in batches of `atOnce`. The topic name is also used as the prefix of the idempotency keys. */
async function publish(topic: string, records: readonly object[], atOnce = records.length) {
  const publisher = new TopicPublisher(new URL(node.url), topic, { retain: true });
  const post = vi.spyOn(publisher, "post");
  async function* batches() {
    for (let at = 0; at < records.length; at += atOnce) {
      const lines = records.slice(at, at + atOnce).map((record) => `${JSON.stringify(record)}\n`);
      yield { body: Buffer.from(lines.join("")), lines: lines.length, inputBytes: 0 };
    }
  }
  const answers: object[] = [];
  const requests = new RecordRequests(publisher, () => `${topic}-${answers.length + 1}`);
  for await (const step of requests.publish(batches()))
    if ("responses" in step) answers.push(...step.responses);
  return { answers, requests: post.mock.calls.length };
}

it("768 records take two requests, and keep their order, content types, properties and --retain", async () => {
  const userProperties = [
    ["a,b", "é"],
    ["a,b", ""],
  ];
  const rich = {
    payloadBase64: "AP8=",
    contentType: "a/✓",
    userProperties,
    responseTopic: "r/1",
    correlationData: "",
  };
  const records = [rich, { payload: "" }, ...numbered(766)];
  const { answers, requests } = await publish("many", records);
  expect(requests).toBe(2);
  expect(await stored("many")).toEqual(
    records.map((record, nth) => ({ ...record, ...answers[nth], retain: true })),
  );
  expect(await (await fetch(`${node.url}/topics/many/retained`)).json()).toMatchObject({ payload: "765" });
  await publish("one", [rich]);
  expect(await stored("one")).toMatchObject([rich]);
});

it.each([
  [1, 20],
  [20, 1],
  [7, 5],
  [3, 20],
])(
  "records published in batches of %i are not duplicated when they are published again in batches of %i",
  async (first, again) => {
    const topic = `again-${first}`;
    const before = await publish(topic, numbered(13), first);
    const after = await publish(topic, numbered(20), again);
    expect(after.answers.slice(0, 13)).toEqual(before.answers);
    expect(await stored(topic)).toMatchObject(numbered(20));
  },
);

it("publishing different records with an idempotency key that was already used fails with idempotency_conflict", async () => {
  await publish("used", numbered(4));
  await expect(publish("used", numbered(4).reverse())).rejects.toMatchObject({
    code: "idempotency_conflict",
  });
  expect(await stored("used")).toHaveLength(4);
});

it("when the node refuses a record, exactly the records before it are published", async () => {
  const records = [...numbered(11), { payload: "", responseTopic: "#" }, ...numbered(9)];
  await expect(publish("refused", records)).rejects.toMatchObject({ code: "invalid_request" });
  expect(await stored("refused")).toMatchObject(numbered(11));
});

it.each<[string, object | string]>([
  ["a record is a JSON object", "{"],
  ["a record has a string", "null"],
  ["payloadBase64 is base64", '{"payloadBase64":"*"}'],
  ["a payload is at most", { payload: "x".repeat(2 ** 21 + 1) }],
  ["contentType is a string", { contentType: "a\r\nb" }],
  ["contentType is longer", { contentType: "a".repeat(257) }],
  ["correlationData is base64", { correlationData: 1 }],
  ["userProperties is a list", { userProperties: ["ab"] }],
  ["a user property is a string", { userProperties: [["a", "\ud800"]] }],
  ["the properties are longer", { userProperties: [["a".repeat(40_000), "b".repeat(40_000)]] }],
])("one invalid record makes the route refuse the whole batch: %s", async (detail, bad) => {
  const body = `{"payload":"a"}\n${typeof bad === "string" ? bad : JSON.stringify({ payload: "", ...bad })}`;
  const answer = await fetch(`${node.url}/topic/records?topic=bad`, { method: "POST", body });
  expect(await answer.json()).toMatchObject({ detail: expect.stringContaining(`line 2: ${detail}`) });
  expect(await stored("bad")).toEqual([]);
});
