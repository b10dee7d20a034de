/** Tests the JavaScript client against a real node: payloads, batches, subscriptions and topics. */
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import {
  type ConnectionState,
  Jangada,
  JangadaError,
  type TopicMessage,
} from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { read } from "./reading.ts";

let node: TestNode;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
});
afterAll(() => node.close());

const textsOf = (messages: readonly TopicMessage[]): string[] => messages.map((message) => message.text());

describe("a payload", () => {
  it.each([
    ["text", "olá\r\n", "olá\r\n", undefined],
    ["empty text", "", "", undefined],
    ["an object", { a: [1, null] }, '{"a":[1,null]}', "application/json"],
    ["a number", 21.5, "21.5", "application/json"],
    ["bytes", new TextEncoder().encode("bytes"), "bytes", undefined],
    ["a view of bytes", new Uint8Array([1, 104, 105, 2]).subarray(1, 3), "hi", undefined],
    ["a buffer", new TextEncoder().encode("buffer").buffer, "buffer", undefined],
    ["a file", new Blob(["<p>"], { type: "text/html" }), "<p>", "text/html"],
  ])("of %s is read back unchanged", async (name, payload, text, contentType) => {
    const { id } = await client.publish(`payloads/${name}`, payload);
    const [message] = await read(client.history(`payloads/${name}`));
    expect(message).toMatchObject({ id, topic: `payloads/${name}`, offset: 0, contentType });
    expect(message?.text()).toBe(text);
    expect(message?.bytes()).toEqual(new Uint8Array(Buffer.from(text)));
  });

  it("that is not UTF-8 keeps its bytes", async () => {
    const payload = new Uint8Array([0, 255, 128, 10]);
    await client.publish("payloads/binary", payload);
    const [message] = await read(client.history("payloads/binary"));
    expect(message?.bytes()).toEqual(payload);
  });

  it("that is not JSON makes json() throw an error with the message's id and topic", async () => {
    const { id } = await client.publish("payloads/words", "hello");
    const [message] = await read(client.history("payloads/words"));
    expect(() => message?.json()).toThrow(new SyntaxError(`the message ${id} of payloads/words is not JSON`));
  });

  it("keeps the properties that it was published with", async () => {
    const correlationData = new Uint8Array([0, 1, 255]);
    const given = {
      userProperties: [
        ["unit", "°C, ="],
        ["unit", "K"],
      ],
      responseTopic: "answers/é",
      contentType: "text/✓",
    } as const;
    await client.publish("payloads/properties", "21", { ...given, correlationData, qos: 2 });
    const [message] = await read(client.history("payloads/properties"));
    expect(message).toMatchObject(given);
    expect(message?.correlationData).toEqual(correlationData);
  });

  it("that cannot be serialized as JSON is refused", async () => {
    const refusal = client.publish("payloads/none", () => 1);
    await expect(refusal).rejects.toMatchObject({ code: "invalid_request" });
  });

  it.each([{ idempotencyKey: "1\n2" }, { contentType: "a\x01" }])(
    "is refused with %j, which is invalid in a header",
    async (options) => {
      const refusal = client.publish("payloads/none", "x", options);
      await expect(refusal).rejects.toMatchObject({ code: "invalid_request" });
    },
  );

  it.each([
    ["contentType option", "one line", { contentType: "application/x-ndjson; charset=utf-8" }],
    ["Blob type", new Blob(["one line"], { type: "application/x-ndjson" }), {}],
  ])(
    "whose %s is NDJSON is refused before sending, because it would become several messages",
    async (_, payload, options) => {
      const refusal = client.publish("payloads/lines", payload, options);
      await expect(refusal).rejects.toMatchObject({
        code: "invalid_request",
        message: expect.stringMatching(/publishBatch/),
      });
      await expect(client.topics.get("payloads/lines")).rejects.toMatchObject({ code: "topic_not_found" });
    },
  );
});

describe("a batch", () => {
  it("stores one message per payload, in order", async () => {
    const published = await client.publishBatch("batches", ["um", { n: 2 }, 3]);
    expect(published).toMatchObject({ count: 3, firstOffset: 0, lastOffset: 2 });
    expect(textsOf(await read(client.history("batches")))).toEqual(["um", '{"n":2}', "3"]);
  });

  it.each(["", " \t", "two\nlines", "ends\r", "ends\n"])(
    "refuses %j, which is not one line",
    async (line) => {
      const refusal = client.publishBatch("batches/refused", ["one", line]);
      await expect(refusal).rejects.toMatchObject({
        code: "invalid_request",
        message: expect.stringMatching(/^payload 1 /),
      });
    },
  );

  it.each([
    ["files", new Blob(["important"])],
    ["bytes", new Uint8Array([1])],
  ])("refuses %s, which cannot be serialized as JSON", async (_, payload) => {
    const refusal = client.publishBatch("batches/refused", ["one", payload]);
    await expect(refusal).rejects.toMatchObject({ code: "invalid_request" });
  });
});

it("a repeated idempotency key returns the first result, or a conflict if the payload differs", async () => {
  const options = { idempotencyKey: "the same" };
  const first = await client.publish("keys", "once", options);
  expect(await client.publish("keys", "once", options)).toEqual(first);
  await expect(client.publish("keys", "another", options)).rejects.toMatchObject({
    code: "idempotency_conflict",
    status: 409,
    mayBeDone: false,
  });
});

describe("a subscription", () => {
  it("delivers new messages that match any of its filters", async () => {
    await client.publish("live/a", "before");
    const states: string[] = [];
    const onConnection = ({ state }: ConnectionState) => states.push(state);
    const reading = read(client.subscribe(["live/+", "other"], { onConnection }), 3);
    await expect.poll(() => states).toEqual(["open"]);
    for (const topic of ["live/a", "neither", "other", "live/b"]) await client.publish(topic, topic);
    expect(textsOf(await reading)).toEqual(["live/a", "other", "live/b"]);
  });

  it("can start at the earliest message or after an event id", async () => {
    const ids: string[] = [];
    for (const text of ["1", "2", "3"]) ids.push((await client.publish("kept", text)).id);
    expect(textsOf(await read(client.subscribe("kept", { from: "earliest" }), 3))).toEqual(["1", "2", "3"]);
    expect(textsOf(await read(client.subscribe("kept", { from: ids[0]! }), 2))).toEqual(["2", "3"]);
  });

  it("delivers retained messages first, and marks them", async () => {
    await client.publish("lights/1", "on", { retain: true });
    const messages = read(client.subscribe("lights/#", { retained: true }), 2);
    await client.topics.create("lights/2");
    await expect.poll(() => openStreams()).toBe(1);
    await client.publish("lights/2", "off");
    expect((await messages).map((message) => [message.text(), message.isRetained])).toEqual([
      ["on", true],
      ["off", false],
    ]);
  });

  it("closes its connection when the loop breaks", async () => {
    await client.publish("broken", "1");
    for await (const message of client.subscribe("broken", { from: "earliest" })) {
      expect(message.text()).toBe("1");
      break;
    }
    await expect.poll(() => openStreams()).toBe(0);
  });

  it("ends without an error when its signal is aborted", async () => {
    const ending = new AbortController();
    const reading = read(client.subscribe("aborted", { signal: ending.signal }));
    await expect.poll(() => openStreams()).toBe(1);
    ending.abort();
    expect(await reading).toEqual([]);
    await expect.poll(() => openStreams()).toBe(0);
  });

  it("ends when its only topic is deleted", async () => {
    await client.publish("deleted", "1");
    const reading = read(client.subscribe("deleted", { from: "earliest" }));
    await expect.poll(() => openStreams()).toBe(1);
    await client.topics.delete("deleted");
    expect(textsOf(await reading)).toEqual(["1"]);
  });

  it("throws when the node refuses it permanently", async () => {
    const refusal = { code: "invalid_filter", status: 400 };
    await expect(read(client.subscribe("a/#/b"))).rejects.toMatchObject(refusal);
    await expect(read(client.subscribe("a", { from: "nonsense" }))).rejects.toBeInstanceOf(JangadaError);
  });
});

/** Returns the number of streams that are open on the node. */
async function openStreams(): Promise<number> {
  const answer = await fetch(`${node.url}/clients`);
  const { clients } = (await answer.json()) as { clients: readonly unknown[] };
  return clients.length;
}

describe("topics", () => {
  it("can be created, changed and deleted", async () => {
    const topic = await client.topics.create("things/1", { ageMs: 60_000 });
    expect(topic).toMatchObject({ name: "things/1", messages: 0, retention: { ageMs: 60_000 } });
    await expect(client.topics.create("things/1")).rejects.toMatchObject({ code: "topic_exists" });
    expect(await client.topics.retain("things/1", { ageMs: null })).toMatchObject({ retention: {} });
    await client.topics.delete("things/1");
    await expect(client.topics.get("things/1")).rejects.toMatchObject({ code: "topic_not_found" });
    await expect(client.topics.delete("things/1")).rejects.toMatchObject({ code: "topic_not_found" });
  });

  it("are listed across several pages", async () => {
    const names = Array.from({ length: 120 }, (_, i) => `many/${String(i).padStart(3, "0")}`);
    await Promise.all(names.map((name) => client.topics.create(name)));
    const listed: string[] = [];
    for await (const { name } of client.topics.list("many/")) listed.push(name);
    expect(listed).toEqual(names);
  });

  it("return their retained message, or undefined if there is none", async () => {
    await client.publish("lamp", "on", { retain: true });
    expect(await client.retained("lamp")).toMatchObject({ topic: "lamp", isRetained: true });
    await client.publish("lamp", "", { retain: true });
    expect(await client.retained("lamp")).toBeUndefined();
    expect(await client.retained("never heard of")).toBeUndefined();
  });

  it("return their history across several pages", async () => {
    const texts = Array.from({ length: 1_200 }, (_, i) => `n${i}`);
    await client.publishBatch("long", texts);
    expect(textsOf(await read(client.history("long")))).toEqual(texts);
  });
});

it("the constructor throws for a malformed URL, an empty list or credentials in the URL", () => {
  expect(() => new Jangada("localhost:8080")).toThrow(/http:\/\/host:port/);
  expect(() => new Jangada([])).toThrow(JangadaError);
  expect(() => new Jangada("http://ana:secret@a.example")).toThrow(/^http:\/\/a.example: .* use a token$/);
});
