/** Tests a client with declared topics, and the management of schemas, against a real node. */
import { toStandardJsonSchema } from "@valibot/to-json-schema";
import * as v from "valibot";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import * as z from "zod";
import { defineTopics, Jangada, type OnInvalid, Watcher } from "../../../clients/js/src/index.ts";
import { specificityOf } from "../../../src/base/topic-names/specificity.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { read } from "./reading.ts";

const reading = z.object({ n: z.number(), unit: z.string().default("C") });
const topics = defineTopics({
  "+/readings/+": reading,
  "+/readings/label": v.string(),
  "+/slow": z.number().refine(async (n) => new Promise((done) => setTimeout(done, 10 - n, n !== 2))),
});
const INVALID = { code: "invalid_payload", mayBeDone: false, message: expect.stringContaining("n: ") };
const wrong = { n: "1" } as never;

let node: TestNode;
let plain: Jangada;
let client: Jangada<typeof topics>;
beforeAll(async () => {
  node = await startTestNode();
  plain = new Jangada(node.url);
  client = new Jangada(node.url, { topics });
});
afterAll(() => node.close());

const textsOf = async (filter: string) => (await read(plain.history([filter]))).map((one) => one.text());

function collectInvalid(): { invalid: string[]; onInvalid: OnInvalid } {
  const invalid: string[] = [];
  return { invalid, onInvalid: (_, message) => invalid.push(message.text()) };
}

describe("defineTopics", () => {
  it("prefers filters in the same order as a node", () => {
    const filters = ["#", "+/#", "+/+", "+/+/#", "+/b", "+/b/#", "a/#", "a/+", "a/+/#", "a/b", "a/b/#"];
    for (const expected of filters.toSorted((a, b) => (specificityOf(a) < specificityOf(b) ? -1 : 1))) {
      const { match } = defineTopics(Object.fromEntries(filters.map((filter) => [filter, reading])));
      expect(match("a/b")?.filter).toBe(expected);
      expect(match("$dead/b")).toBeUndefined();
      filters.splice(filters.indexOf(expected), 1);
    }
    for (const topic of ["a/readings", "a/readings/1/2", "a/other/1"])
      expect(topics.match(topic)).toBeUndefined();
  });

  it("refuses what is not a filter, a schema or a declaration", () => {
    for (const filter of ["", "a/#/b", "a+", "$SYS/#"])
      expect(() => defineTopics({ [filter]: reading })).toThrow("cannot be declared");
    expect(() => defineTopics({ a: undefined as never })).toThrow("the schema of a is not a Standard Schema");
    expect(() => new Jangada(node.url, { topics: { a: reading } as never })).toThrow("defineTopics");
  });
});

describe("publishing", () => {
  it("sends no invalid payload, through any method", async () => {
    const topic = "a/readings/1";
    for (const call of [
      () => client.publish(topic, wrong),
      () => client.as("token").publish(topic, wrong),
      () => client.publish(topic, wrong, { delay: 1 }),
      () => client.publish(topic, wrong, { retain: true, ifVersion: null }),
      () => client.publishBatch(topic, [{ n: 1 }, wrong]),
      () =>
        client.transaction({
          publish: [
            { topic: "a/other", payload: 1 },
            { topic, payload: wrong },
          ],
        }),
      () => client.update(topic, () => wrong),
      () => client.request(topic, wrong),
    ])
      await expect(call()).rejects.toMatchObject(INVALID);
    expect(await textsOf("a/#")).toEqual([]);
  });

  it("keeps the order of the publishes around an invalid one, however long each validation takes", async () => {
    const results = await Promise.allSettled([1, 2, 3, 9].map((n) => client.publish("b/slow", n)));
    expect(results.map(({ status }) => status)).toEqual(["fulfilled", "rejected", "fulfilled", "fulfilled"]);
    expect(await textsOf("b/slow")).toEqual(["1", "3", "9"]);
  });

  it("leaves alone undeclared topics, a call's own schema, and the clearing of a retained message", async () => {
    await client.publish("c/other", "123");
    await client.publish("c/readings/1", true, { schema: z.boolean(), retain: true });
    expect((await client.retained("c/readings/1", { schema: z.boolean() }))?.value).toBe(true);
    await client.clear("c/readings/1");
    await client.transaction({ publish: [{ topic: "c/readings/1", payload: "", retain: true }] });
    expect(await textsOf("c/#")).toEqual(["123", "true", "", ""]);
    expect((await read(client.history("c/other")))[0]).not.toHaveProperty("value");
  });

  it("validates the result of a patch and of an update", async () => {
    expect((await client.patch("d/readings/1", { n: 1 })).value).toEqual({ n: 1, unit: "C" });
    const updated = await client.update("d/readings/1", (old) => ({ n: old!.n + 1 }));
    expect(updated.value).toEqual({ n: 2, unit: "C" });
    await expect(client.patch("d/readings/1", wrong)).rejects.toMatchObject(INVALID);
    expect(await textsOf("d/readings/1")).toEqual(['{"n":1}', '{"n":2}']);
  });
});

describe("receiving", () => {
  beforeAll(async () => {
    await plain.consumers.set("single", { filters: ["e/#"] });
    await plain.consumers.set("batched", { filters: ["e/#"] });
    await plain.publish("e/readings/old", "{broken", { retain: true });
    await client.publish("e/readings/1", { n: 1 }, { retain: true });
    await client.publish("e/other", "text", { retain: true });
  });
  const VALID = [
    { topic: "e/readings/1", declaredAs: "+/readings/+", value: { n: 1, unit: "C" } },
    { topic: "e/other" },
  ];

  it("gives each message the output of its topic's schema, and reports an invalid one", async () => {
    const { invalid, onInvalid } = collectInvalid();
    expect(await read(client.history("e/#", { onInvalid }))).toMatchObject(VALID);
    expect(await read(client.retainedMessages("e/readings/+", { onInvalid }))).toMatchObject([VALID[0]]);
    for await (const message of client.subscribe("e/#", { last: 3, onInvalid })) {
      expect(message).toMatchObject(VALID[0]!);
      break;
    }
    expect(invalid).toEqual(["{broken", "{broken", "{broken"]);
    await expect(client.retained("e/readings/old")).rejects.toMatchObject({ code: "invalid_payload" });
  });

  it("leaves an invalid value out of a watch, which goes on", async () => {
    for (const watcher of [client, new Watcher(node.url, { topics })]) {
      const { invalid, onInvalid } = collectInvalid();
      const watch =
        watcher instanceof Watcher ? watcher.watch("e/#", { onInvalid }) : client.watch("e/#", { onInvalid });
      for await (const values of watch) {
        expect(values.toJSON()).toEqual({ "e/readings/1": { n: 1, unit: "C" }, "e/other": "text" });
        break;
      }
      expect(invalid).toEqual(["{broken"]);
    }
  });

  it("makes an invalid job a dead letter, and validates what a job publishes", async () => {
    const { invalid, onInvalid } = collectInvalid();
    for await (const job of client.consume("single", { onInvalid })) {
      expect(job).toMatchObject(VALID[0]!);
      await expect(job.publish("f/readings/1", wrong)).rejects.toMatchObject(INVALID);
      const publish = [{ topic: "f/readings/1", payload: wrong }];
      await expect(job.done({ publish })).rejects.toMatchObject(INVALID);
      break;
    }
    for await (const jobs of client.consumeBatches("batched", { onInvalid })) {
      expect(jobs).toMatchObject(VALID);
      break;
    }
    expect(invalid).toEqual(["{broken", "{broken"]);
    for (const name of ["single", "batched"]) expect(await textsOf(`$dead/${name}`)).toHaveLength(1);
  });

  it("answers an invalid request with the reason", async () => {
    const responder = client.respond("g/readings/+", ({ value }) => value, { onError: () => undefined });
    await responder.ready;
    expect((await client.request("g/readings/1", { n: 1 })).json()).toEqual({ n: 1, unit: "C" });
    await expect(plain.request("g/readings/1", wrong)).rejects.toMatchObject({
      code: "responder_failed",
      message: INVALID.message,
    });
    await responder.close();
  });
});

describe("schemas", () => {
  const enforced = defineTopics({
    "h/zod": reading.refine(({ n }) => n !== 13),
    "h/valibot": toStandardJsonSchema(
      v.object({
        n: v.pipe(
          v.number(),
          v.check((n) => n !== 13),
          v.transform(String),
        ),
      }),
    ),
    "h/text": z.string(),
  });

  it("apply makes the node enforce the input side, without custom refinements", async () => {
    expect(await plain.schemas.apply(enforced)).toEqual({
      changed: Object.keys(enforced.schemas),
      warnings: [],
    });
    expect((await plain.schemas.apply(enforced)).changed).toEqual([]);
    const typed = new Jangada(node.url, { topics: enforced });
    for (const topic of ["h/zod", "h/valibot"] as const) {
      await plain.publish(topic, { n: 13, addedByFirmware: true });
      await expect(typed.publish(topic, { n: 13 })).rejects.toMatchObject({ code: "invalid_payload" });
      await expect(plain.publish(topic, wrong)).rejects.toMatchObject({
        code: "invalid_payload",
        status: 422,
      });
    }
    expect(await plain.schemas.list()).toMatchObject([
      { filter: "h/text", refused: 0, lastRefusal: null },
      { filter: "h/valibot", refused: 1 },
      { filter: "h/zod", refused: 1, lastRefusal: { topic: "h/zod" } },
    ]);
    const texts = ["123", "true", '"quoted"', "", "ON"];
    for (const text of texts) await typed.publish("h/text", text);
    await typed.publishBatch("h/text", texts);
    expect((await read(typed.history("h/text"))).map(({ value }) => value)).toEqual([...texts, ...texts]);
  });

  it.each([
    [v.number(), "toStandardJsonSchema"],
    [z.date(), "Date"],
  ])("apply sets nothing if a schema has no JSON Schema (%#)", async (schema, words) => {
    await expect(plain.schemas.apply(defineTopics({ "i/1": reading, "i/2": schema }))).rejects.toMatchObject({
      code: "invalid_schema",
      message: expect.stringMatching(`i/2 has no JSON Schema: .*${words}`),
    });
    await plain.publish("i/1", "anything");
  });

  it("checks, sets and removes a JSON Schema or a Standard Schema", async () => {
    await plain.publishBatch("j/1", [{ n: 1 }, wrong, wrong]);
    expect(await plain.schemas.check("j/+", reading)).toMatchObject({
      checked: 3,
      invalid: 2,
      examples: [{ kind: "message", topic: "j/1" }],
    });
    for (const schema of [z.toJSONSchema(reading), { type: "object" }, false]) {
      await plain.schemas.set("j/+", schema);
      expect((await plain.schemas.list()).at(-1)?.schema).toEqual(schema);
    }
    await plain.schemas.remove("j/+");
    await plain.publish("j/1", wrong);
    await expect(plain.schemas.remove("j/+")).rejects.toMatchObject({ code: "schema_not_found" });
  });

  it("check adds up all pages of a long history", async () => {
    const example = (reason: string) => ({ kind: "message", topic: "k", id: "1", reason });
    const pages = [
      { checked: 5, invalid: 1, examples: [example("a")], next: "7", warnings: [] },
      { checked: 2, invalid: 2, examples: [example("a"), example("b")], next: null, warnings: [] },
    ];
    const fetch = async (url: URL) => Response.json(pages[url.searchParams.get("from") === "7" ? 1 : 0]);
    expect(await new Jangada(node.url, { fetch }).schemas.check("k", true)).toEqual({
      checked: 7,
      invalid: 3,
      examples: [example("a"), example("b")],
      warnings: [],
    });
  });
});
