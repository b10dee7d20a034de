/** Tests what `schemas.apply` refuses, and where it says that the broker and the client differ. */
import { toStandardJsonSchema } from "@valibot/to-json-schema";
import * as v from "valibot";
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { defineTopics, Jangada, type Schema } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";

let node: TestNode;
let client: Jangada;
const logged: string[] = [];
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
});
afterAll(() => node.close());
beforeEach(() => {
  const warn = vi.spyOn(console, "warn").mockImplementation((line) => logged.push(line));
  onTestFinished(() => warn.mockRestore());
});

const apply = (filter: string, schema: Schema, force = false) =>
  client.schemas.apply(defineTopics({ [filter]: schema }), { force });
const isStored = (topic: string, value: unknown) =>
  client.publish(topic, JSON.stringify(value), { contentType: "application/json" }).then(
    () => true,
    (error) => (error.status === 422 ? false : Promise.reject(error)),
  );

describe("a changed schema", () => {
  const card = z.object({ title: z.string() });

  it("that makes retained values invalid is refused with their number, unless it is forced", async () => {
    await client.publish("cards/junk", "junk", { retain: true });
    await apply("cards/+", card);
    await Promise.all(
      Array.from({ length: 50 }, (_, n) => client.publish(`cards/${n}`, { title: "a" }, { retain: true })),
    );
    await expect(apply("cards/+", card.extend({ due: z.string() }))).rejects.toMatchObject({
      code: "schema_conflict",
      message: expect.stringMatching(/^50 retained values .* on cards\/\d+: "due" is missing/),
    });
    await expect(apply("cards/7", z.number())).rejects.toThrow("1 retained value ");
    expect((await apply("cards/+", card.extend({ due: z.string().optional() }))).changed).toEqual([
      "cards/+",
    ]);
    expect((await apply("cards/+", card.extend({ due: z.string() }), true)).changed).toEqual(["cards/+"]);
  });

  it("is refused too if its topics would fall back to one that their values fail", async () => {
    await client.schemas.apply(defineTopics({ "lamps/#": z.number(), "lamps/name": z.string() }));
    await client.publish("lamps/name", "porch", { retain: true });
    await expect(client.schemas.remove("lamps/name")).rejects.toMatchObject({ code: "schema_conflict" });
  });
});

it.each([undefined, null, "string", { requried: ["a"] }, { lat: 38.7 }, z.object({ a: z.number() }).shape])(
  "a working schema is not replaced by mistake %#",
  async (mistake) => {
    await client.schemas.set("working", { type: "number" });
    await expect(client.schemas.set("working", mistake as never)).rejects.toMatchObject({
      code: "invalid_schema",
    });
    expect(await isStored("working", "a")).toBe(false);
  },
);

it.each([true, {}, z.any(), z.unknown().describe("Anything")])(
  "schema %# accepts anything",
  async (schema) => {
    await client.schemas.set("anything", schema);
    expect(await isStored("anything", [1])).toBe(true);
  },
);

it.each([
  ["trim", z.string().trim().max(1)],
  [
    "toLowerCase",
    z
      .string()
      .toLowerCase()
      .regex(/^[a-z]$/),
  ],
  ["coerce", z.coerce.number()],
  ["catch", z.number().catch(0).optional()],
  ["preprocess", z.preprocess(Number, z.number())],
  ["flag s", z.string().regex(/^.$/s)],
  ["format uri", z.url()],
])("apply says that the broker differs in %s, and where", async (cause, field) => {
  const { warnings } = await apply("differs/+", z.object({ list: z.array(z.object({ field })) }));
  expect(warnings).toEqual([expect.stringMatching(new RegExp(`^differs/\\+: for "list.field", .*${cause}`))]);
  expect(logged).toContain(`Jangada: ${warnings[0]}`);
});

const text = (action: unknown) => toStandardJsonSchema(v.pipe(v.string(), action as never));

it.each([
  [z.string().max(1).trim(), "a", "ab"],
  [
    z.object({ format: z.literal("pdf"), at: z.iso.datetime() }),
    { format: "pdf", at: new Date(0) },
    { format: "" },
  ],
  [z.email({ pattern: z.regexes.unicodeEmail }), "joão@example.org", "joão"],
  [text(v.isoDateTime()), "2030-01-31T18:00", "yesterday"],
  [text(v.isoDate()), "2030-02-31", "2030-02-32"],
  [text(v.isoTime()), "18:00", "24:00"],
  [text(v.isoTimestamp()), "2030-01-31T18:00:00Z", "2030-01-31"],
  [text(v.email()), "Ana@Example.org", "ana"],
  [text(v.uuid()), "3E4666BF-d5e5-4aa7-b8ce-cefe41c7568a", "3e"],
  [text(v.ipv4()), "10.0.0.1", "10.0.0"],
  [text(v.ipv6()), "::1", "::g"],
  [text(v.brand("Id")), "a", 1],
  [text(v.readonly()), "a", 1],
  [text(v.guard((it): it is "a" => it === "a")), "a", 1],
])("the broker enforces schema %# as its library does", async (schema, valid, invalid) => {
  expect((await apply("same", schema)).warnings).toEqual([]);
  expect([await isStored("same", valid), await isStored("same", invalid)]).toEqual([true, false]);
});

it.each([
  ["fallback", v.fallback(v.number(), 0)],
  ["emoji", v.pipe(v.string(), v.minLength(2))],
  ["format uri", v.pipe(v.string(), v.url())],
])("apply says that the broker differs from Valibot in %s", async (cause, schema) => {
  expect((await apply("valibot", toStandardJsonSchema(schema))).warnings).toEqual([
    expect.stringContaining(cause),
  ]);
});
