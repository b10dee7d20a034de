/** Tests the types that a schema gives the client's calls. The compiler checks them (`npm run check`). */
import { expectTypeOf, it } from "vitest";
import * as z from "zod";
import {
  type Delayed,
  Jangada,
  type Job,
  type Presence,
  type Published,
  type Reply,
  type Schema,
  type Subscription,
  type TopicMessage,
} from "../../../clients/js/src/index.ts";

const client = new Jangada("http://127.0.0.1:1");
const job = {} as Job;

const schema = z.object({ n: z.string().transform(Number), unit: z.enum(["C", "F"]).default("C") });
type Output = { n: number; unit: "C" | "F" };
const replySchema = z.object({ ok: z.boolean() });

type Item<Source> = Source extends AsyncIterable<infer Of> ? Of : never;
const itemOf = <Source>(_: () => Source) => ({}) as Item<Source>;

it("a zod schema satisfies the client's Schema type", () => {
  expectTypeOf(schema).toExtend<Schema<z.input<typeof schema>, Output>>();
  // @ts-expect-error A function is not a schema.
  void (() => client.subscribe("a", { schema: schema.parse }));
});

it("publish() with a schema accepts the schema's input type", () => {
  expectTypeOf(() => client.publish("a", { n: "1" }, { schema })).returns.resolves.toEqualTypeOf<Published>();
  expectTypeOf(() =>
    client.publish("a", { n: "1" }, { schema, delay: 1 }),
  ).returns.resolves.toEqualTypeOf<Delayed>();
  const options = { schema, retain: true };
  void (() => client.publishBatch("a", [{ n: "1", unit: "F" }], options));
  void (() => job.publish("a", { n: "1" }, options));
  // @ts-expect-error This is the schema's output type, not its input.
  void (() => client.publish("a", { n: 1 }, options));
  // @ts-expect-error This is the schema's output type, not its input.
  void (() => client.publishBatch("a", [{ n: 1 }], options));
  // @ts-expect-error This is the schema's output type, not its input.
  void (() => job.publish("a", { n: 1 }, options));
  // @ts-expect-error This is the schema's output type, not its input.
  void (() => client.reply(job, { n: 1 }, { schema }));
});

it("each message of a transaction has its own schema, or none", () => {
  const plain = { topic: "b", payload: 1 };
  void (() => client.transaction({ publish: [{ topic: "a", payload: { n: "1" }, schema }, plain] }));
  void (() => client.transaction({ publish: ["1"].map((n) => ({ topic: "a", payload: { n }, schema })) }));
  void (() => job.done({ publish: [plain, { topic: "a", payload: { ok: true }, schema: replySchema }] }));
  // @ts-expect-error This is the schema's output type, not its input.
  void (() => client.transaction({ publish: [plain, { topic: "a", payload: { n: 1 }, schema }] }));
  // @ts-expect-error This is the schema's output type, not its input.
  void (() => job.done({ publish: [{ topic: "a", payload: { n: 1 }, schema }] }));
  // @ts-expect-error No such option.
  void (() => client.transaction({ publish: [{ topic: "a", payload: 1, retian: true }] }));
});

it("messages that are read with a schema have the schema's output type", () => {
  expectTypeOf(itemOf(() => client.subscribe("a", { schema, last: 1 })).value).toEqualTypeOf<Output>();
  expectTypeOf(itemOf(() => client.history("a", { schema })).value).toEqualTypeOf<Output>();
  expectTypeOf(itemOf(() => client.retainedMessages("a", { schema })).value).toEqualTypeOf<Output>();
  expectTypeOf(itemOf(() => client.consume("a", { schema }))).toExtend<Job & { value: Output }>();
  expectTypeOf(async () => (await client.retained("a", { schema }))?.value).returns.resolves.toEqualTypeOf<
    Output | undefined
  >();
  expectTypeOf(itemOf(() => client.subscribe("a"))).not.toHaveProperty("value");
});

it("an update's callback takes and returns the schema's input", () => {
  expectTypeOf(
    async () => (await client.update("a", (old) => ({ n: `${old?.n}1` }), { schema })).value,
  ).returns.resolves.toEqualTypeOf<Output | undefined>();
  void (() => client.update("a", (n = 0) => n + 1, { schema: z.number() }));
  void (() => client.update("a", () => ({ n: "1", unit: "F" }), { schema }));
  const list = z.object({ items: z.array(z.enum(["a", "b"])) });
  void (() => client.update("a", async () => ({ items: ["a"] }), { schema: list }));
  void (() => client.update("a", (old) => old && { items: [...old.items, "b"] }, { schema: list }));
  void (() => client.update("a", () => ({ items: [] }), { schema: list }));
  void (() => client.update("a", () => null, { schema: list }));
  void (() => client.update("a", (old) => old, { schema }));
  // @ts-expect-error This is the schema's output type, not its input.
  void (() => client.update("a", () => ({ n: 1 }), { schema }));
});

it("a caller and a responder share their schemas", () => {
  const call = { schema, replySchema };
  expectTypeOf(
    async () => (await client.request("a", { n: "1" }, call)).value,
  ).returns.resolves.toEqualTypeOf<{ ok: boolean }>();
  expectTypeOf(() => client.request("a", { n: "1" }, { schema })).returns.resolves.toEqualTypeOf<Reply>();
  expectTypeOf(() => client.request("a")).returns.resolves.toEqualTypeOf<Reply>();
  void (() => client.request("a", "now", { replySchema }));
  void (() => client.respond("a", async ({ value }) => ({ ok: value.n > 0 }), call));
  void (() =>
    client.respond("a", () => ({ state: "on" }), { replySchema: z.object({ state: z.literal("on") }) }));
  void (() => client.respond("a", (request) => expectTypeOf(request).toEqualTypeOf<TopicMessage>()));
  // @ts-expect-error This is the schema's output type, not its input.
  void (() => client.request("a", { n: 1 }, call));
  // @ts-expect-error The reply does not match the reply schema.
  void (() => client.respond("a", () => ({ ok: 1 }), call));
});

it("a subscription is a generator, before and after it is awaited", () => {
  const pending = () => client.subscribe("a");
  expectTypeOf(pending).returns.toExtend<AsyncGenerator<TopicMessage, void, void>>();
  expectTypeOf<Awaited<ReturnType<typeof pending>>>().toEqualTypeOf<Subscription<TopicMessage>>();
  expectTypeOf(async () => await client.presences("a")).returns.resolves.toEqualTypeOf<
    Subscription<readonly Presence[]>
  >();
  expectTypeOf(() => client.respond("a", () => 1)).returns.toExtend<Promise<void>>();
});
