/** Tests that a write changes only what its caller changed, and that a value arrives as it was published. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { defineTopics, Jangada, type WatchOptions } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { read } from "./reading.ts";

const card = z.object({
  column: z.string().trim(),
  assignee: z.string().nullable(),
  points: z.number().default(1),
  note: z.string().optional(),
});
const topics = defineTopics({ "cards/#": card, "badges/+": z.string() });
const CARD = { column: "todo", assignee: "ana" };
const RETAIN = { retain: true };

let node: TestNode;
let plain: Jangada;
let typed: Jangada<typeof topics>;
beforeAll(async () => {
  node = await startTestNode();
  plain = new Jangada(node.url);
  typed = new Jangada(node.url, { topics });
});
afterAll(() => node.close());

const stored = async (topic: string) => (await plain.retained(topic))?.text();
const watched = async (filter: string, client: Jangada = plain, options: WatchOptions = {}) =>
  (await read(client.watch(filter, options), 1))[0]!.toJSON();
const post = (topic: string, body: string | Uint8Array<ArrayBuffer>) =>
  fetch(`${node.url}/topic/messages?topic=${topic}&retain=true`, { method: "POST", body });

describe("update", () => {
  it("keeps a field of a newer release, and stores no default or transformation", async () => {
    await plain.publish("cards/1", { column: " todo", assignee: null, due: "May" }, RETAIN);
    const { value } = await typed.update("cards/1", (old) => old && { ...old, assignee: "rui" });
    expect(await stored("cards/1")).toBe('{"column":" todo","assignee":"rui","due":"May"}');
    expect(value).toEqual({ column: "todo", assignee: "rui", points: 1 });
  });

  it("keeps the digits of long integers, also where they have moved", async () => {
    await post("ids/1", '{"ids":[1,12345678901234567891,-9007199254740993],"n":1}');
    await plain.update<{ ids: number[] }>("ids/1", (old) => ({ ...old, ids: old!.ids.slice(1) }));
    expect(await stored("ids/1")).toBe('{"ids":[12345678901234567891,-9007199254740993],"n":1}');
  });

  it("refuses to write integers that it cannot tell apart", async () => {
    await post("ids/2", "[12345678901234567891,12345678901234567892]");
    await expect(plain.update<number[]>("ids/2", (old) => old?.toReversed())).rejects.toThrow(
      "would lose digits",
    );
  });

  it("writes a device's word without quotes, as it was", async () => {
    await post("badges/word", "ON");
    await typed.update("badges/word", () => "1.10");
    expect([await stored("badges/word"), await watched("badges/word")]).toEqual([
      "1.10",
      { "badges/word": "1.10" },
    ]);
    await typed.clear("badges/word");
  });

  it("gets a string that looks like a number as a string", async () => {
    await plain.publish("version", "1.10", RETAIN);
    expect((await plain.update<string>("version", (old) => `${old}.1`)).value).toBe("1.10.1");
  });
});

describe("a patch of a declared topic", () => {
  it.each([
    ["removes a required field", "cards/2", { assignee: null }],
    ["creates a partial value", "cards/none", { column: "done" }],
  ])("stores nothing if it %s", async (_, topic, changes) => {
    await typed.publish("cards/2", CARD, RETAIN);
    const before = await stored(topic);
    await expect(typed.patch(topic, changes)).rejects.toMatchObject({
      code: "invalid_payload",
      mayBeDone: false,
    });
    expect(await stored(topic)).toBe(before);
  });

  it.each([
    [{}, "invalid_payload"],
    [{ ifVersion: "*" }, "precondition_failed"],
  ])("with %j does not bring back a value that is cleared after it was read", async (options, code) => {
    await typed.publish("cards/3", CARD, RETAIN);
    const racing: typeof fetch = async (url, init) => {
      if (init?.method === "PATCH") await plain.clear("cards/3");
      return fetch(url, init);
    };
    const client = new Jangada(node.url, { topics, fetch: racing as never });
    await expect(client.patch("cards/3", { note: "x" }, options)).rejects.toMatchObject({ code });
    expect(await stored("cards/3")).toBeUndefined();
  });

  it("loses no change of concurrent clients", async () => {
    await typed.publish("cards/4", CARD, RETAIN);
    const changes = [{ column: "done" }, { assignee: "rui" }, { points: 3 }, { note: "x" }];
    await Promise.all(changes.map((change) => new Jangada(node.url, { topics }).patch("cards/4", change)));
    expect((await typed.retained("cards/4"))?.value).toEqual(Object.assign({}, ...changes));
  });

  it("can be repeated with its idempotency key", async () => {
    await typed.publish("cards/5", CARD, RETAIN);
    const patch = () => typed.patch("cards/5", { note: "x" }, { idempotencyKey: "once" });
    expect((await patch()).id).toBe((await patch()).id);
  });
});

describe("a string", () => {
  const STRINGS = ["1.10", "12345678901234567890", "true", "null", '"quoted"', " 7", "ON", "1e3"];

  it.each([
    ["publish", (topic: string, text: string) => plain.publish(topic, text, RETAIN)],
    [
      "a condition",
      (topic: string, text: string) => plain.publish(topic, text, { ...RETAIN, ifVersion: null }),
    ],
    ["a batch", (topic: string, text: string) => plain.publishBatch(topic, [1, "2", 3, 4, 5, text], RETAIN)],
  ])("that is sent by %s stays a string, with the same bytes", async (name, publish) => {
    await Promise.all(STRINGS.map((text, nth) => publish(`${name}/${nth}`, text)));
    expect(await watched(`${name}/+`)).toEqual(
      Object.fromEntries(STRINGS.map((text, nth) => [`${name}/${nth}`, text])),
    );
    expect(await Promise.all(STRINGS.map((_, nth) => stored(`${name}/${nth}`)))).toEqual(STRINGS);
  });

  it("and a number keep their types in one batch, and in publishes that share a request", async () => {
    const sent = [1, "1", "a", 2, true, "true", "2", null, "3"];
    await plain.publishBatch("mixed", sent);
    await Promise.all(sent.map((value) => plain.publish("mixed", value)));
    const received = await read(plain.history("mixed", { schema: z.unknown() }));
    expect(received.map(({ value }) => value)).toEqual([...sent, ...sent]);
  });

  it("stays one at the end of the largest batch", async () => {
    await plain.publishBatch(
      "largest",
      Array.from({ length: 10_000 }, (_, n) => String(n)),
      RETAIN,
    );
    expect(await watched("largest")).toEqual({ largest: "9999" });
  });

  it("that holds an object or a list is read as one", async () => {
    await plain.publish("stringified/1", '{"a":1}', RETAIN);
    await plain.publish("stringified/2", "[1]", RETAIN);
    expect(await watched("stringified/+")).toEqual({ "stringified/1": { a: 1 }, "stringified/2": [1] });
  });
});

it("a device's bare number is a number, unless its schema wants a string", async () => {
  await plain.schemas.set("badges/+", { type: "string" });
  expect([(await post("badges/1", "12345678")).status, (await post("bare", "21.0")).status]).toEqual([
    201, 201,
  ]);
  expect(await watched("badges/+", typed)).toEqual({ "badges/1": "12345678" });
  expect(await watched("bare")).toEqual({ bare: 21 });
  await expect(typed.publish("badges/1", 7 as never)).rejects.toMatchObject({ code: "invalid_payload" });
});

it("bytes that are not UTF-8 are not JSON, for the broker or the client", async () => {
  const latin1 = new Uint8Array(Buffer.from('{"city":"São"}', "latin1"));
  await plain.schemas.set("cities/+", { type: "object" });
  expect([(await post("cities/1", latin1)).status, (await post("latin", latin1)).status]).toEqual([422, 201]);
  expect(await watched("latin")).toEqual({ latin: '{"city":"S\ufffdo"}' });
  await expect(plain.retained("latin").then((it) => it?.json())).rejects.toThrow("is not JSON");
  await expect(plain.update("latin", (old) => old)).rejects.toThrow("is not JSON");
});

it("clearing a declared topic is no failure for a consumer or a subscription", async () => {
  await plain.consumers.set("moves", { filters: ["cards/moved/+"], order: "topic" });
  await typed.clear("cards/moved/1");
  await typed.publish("cards/moved/1", CARD);
  const onInvalid = vi.fn();
  for await (const job of typed.consume("moves", { onInvalid })) {
    expect([job.value, await job.done()]).toMatchObject([CARD, true]);
    break;
  }
  expect(await read(typed.history("cards/moved/1", { onInvalid }))).toMatchObject([{ value: CARD }]);
  expect([await read(plain.consumers.dead("moves")), onInvalid.mock.calls]).toEqual([[], []]);
});

it("a watch says which topics it has left out as invalid", async () => {
  const watch = await typed.watch("cards/mixed/+", { onInvalid: () => undefined });
  onTestFinished(watch.close);
  const mapAfter = async (value: object) => {
    const { size, invalid } = await watch.reached((await plain.publish("cards/mixed/1", value, RETAIN)).id);
    expect((await watch.next()).value?.invalid).toEqual(invalid);
    return { size, invalid };
  };
  expect(await mapAfter({})).toEqual({ size: 0, invalid: ["cards/mixed/1"] });
  expect(await mapAfter(CARD)).toEqual({ size: 1, invalid: [] });
});
