/** Tests the types that declared topics give the client's calls. The compiler checks them (`npm run check`). */
import { toStandardJsonSchema } from "@valibot/to-json-schema";
import * as v from "valibot";
import { expectTypeOf, it } from "vitest";
import * as z from "zod";
import {
  type Delayed,
  defineTopics,
  Jangada,
  type Job,
  type Published,
  type TopicMessage,
  topic,
  type WatchedValues,
  Watcher,
} from "../../../clients/js/src/index.ts";
import type { FiltersOf } from "../../../clients/js/src/messages/declared-types.ts";
import type {
  useJangada as UseJangada,
  useMessages as UseMessages,
  useRetained as UseRetained,
} from "../../../clients/js/src/react.ts";
import type { startBroker as StartBroker } from "../../../src/embed/server.ts";

declare const useJangada: typeof UseJangada;
declare const useMessages: typeof UseMessages;
declare const useRetained: typeof UseRetained;
declare const startBroker: typeof StartBroker;
declare const id: string;
declare const count: number;

const topics = defineTopics({
  "trucks/+/position": z.object({ lat: z.number(), unit: z.enum(["deg", "rad"]).default("deg") }),
  "trucks/+/load": toStandardJsonSchema(v.object({ kg: v.pipe(v.string(), v.transform(Number)) })),
  "logs/#": v.string(),
  "logs/audit/+": z.object({ user: z.string(), tags: z.array(z.string()) }),
});
type Position = { lat: number; unit: "deg" | "rad" };
type Load = { kg: number };

const client = new Jangada("http://127.0.0.1:1", { topics });
const schema = z.object({ own: z.boolean() });

type Item<Source> = Source extends AsyncIterable<infer Of> ? Of : never;
const itemOf = <Source>(_: () => Source) => ({}) as Item<Source>;
/** Takes code that is only compiled. */
const compiles = (code: () => unknown) => expectTypeOf(code).toBeFunction();

it("the most specific filter wins, and a wildcard or placeholder finds all that can apply", () => {
  const any = z.unknown();
  const nested = defineTopics({ a: any, "a/#": any, "a/+": any, "a/b": any, "+/b/c": any, "x/1/y": any });
  type Of<Name> = FiltersOf<typeof nested, Name>;
  expectTypeOf<Of<"a">>().toEqualTypeOf<"a">();
  expectTypeOf<Of<"a/b">>().toEqualTypeOf<"a/b">();
  expectTypeOf<Of<"a/c">>().toEqualTypeOf<"a/+">();
  expectTypeOf<Of<"a/b/c">>().toEqualTypeOf<"a/#">();
  expectTypeOf<Of<"x/b/c">>().toEqualTypeOf<"+/b/c">();
  expectTypeOf<Of<"$x/b/c" | "x" | "constructor">>().toEqualTypeOf<undefined>();
  expectTypeOf<Of<"a/+">>().toEqualTypeOf<"a/+" | "a/b">();
  expectTypeOf<Of<`a/${string}`>>().toEqualTypeOf<"a/+" | "a/b">();
  expectTypeOf<Of<`a/${number}` | `a/id-${string}`>>().toEqualTypeOf<"a/+">();
  expectTypeOf<Of<"a/#">>().toEqualTypeOf<"a" | "a/#" | "a/+" | "a/b">();
  expectTypeOf<Of<"x/#">>().toEqualTypeOf<"x/1/y" | "+/b/c" | undefined>();
  expectTypeOf<Of<"+/b/c">>().toEqualTypeOf<"a/#" | "+/b/c">();
  expectTypeOf<Of<string>>().toEqualTypeOf<keyof typeof nested.schemas | undefined>();
});

it("a publish takes the input type of its topic's schema", () => {
  expectTypeOf(() =>
    client.publish(`trucks/${id}/position`, { lat: 1 }),
  ).returns.resolves.toEqualTypeOf<Published>();
  expectTypeOf(() =>
    client.publish("logs/a", "text", { delay: 1 }),
  ).returns.resolves.toEqualTypeOf<Delayed>();
  compiles(() => {
    client.publishBatch(`trucks/${count}/load`, [{ kg: "1" }]);
    client.request("trucks/1/load", { kg: "1" }, { replySchema: schema });
    client.publish("trucks/1/load", { own: true }, { schema });
    client.patch(`trucks/${id}/position`, { unit: null });
    // @ts-expect-error A field has the wrong type.
    client.publish(`trucks/${id}/position`, { lat: "1" });
    // @ts-expect-error A view has the types of its client.
    client.as("token").publish("trucks/1/position", { nonsense: 1 });
    // @ts-expect-error This is the schema's output type, not its input.
    client.publish(`trucks/${id}/load`, { kg: 1 }, { delay: 1 });
    // @ts-expect-error A more specific filter applies.
    client.publish("logs/audit/1", "text");
    // @ts-expect-error A field is missing.
    client.publishBatch(`trucks/${id}/load`, [{}]);
    // @ts-expect-error A field has the wrong type.
    client.request(`trucks/${id}/load`, { kg: 1 });
    // @ts-expect-error A field has the wrong type.
    client.request("trucks/1/load", { kg: 1 }, { replySchema: schema });
    // @ts-expect-error A field has the wrong type.
    client.patch(`trucks/${id}/position`, { lat: "1" });
    // @ts-expect-error A required field cannot be removed.
    client.patch("trucks/1/position", { lat: null });
  });
});

it("each message of a transaction or a job has the type of its topic", () => {
  compiles(async () => {
    client.transaction({
      publish: [
        { topic: `trucks/${id}/position`, payload: { lat: 1 } },
        { topic: "logs/audit/1", payload: { user: "a", tags: ["b"] } },
        { topic: "trucks/1/load", payload: "", retain: true },
        { topic: "trucks/1/load", payload: { own: true }, schema },
        { topic: "other", payload: 1 },
      ],
    });
    client.transaction({ publish: [1].map((lat) => ({ topic: "trucks/1/position", payload: { lat } })) });
    // @ts-expect-error A field has the wrong type.
    client.transaction({ publish: [{ topic: `trucks/${id}/position`, payload: { lat: "1" } }] });
    // @ts-expect-error This is the payload of another topic.
    client.transaction({ publish: [{ topic: "trucks/1/load", payload: { lat: 1 } }] });
    for await (const job of client.consume("work")) {
      job.done({ publish: [{ topic: "trucks/1/load", payload: { kg: "1" } }] });
      job.done();
      // @ts-expect-error A field has the wrong type.
      job.publish(`trucks/${id}/load`, { kg: 1 });
      // @ts-expect-error A field has the wrong type.
      job.done({ publish: [{ topic: "trucks/1/load", payload: { kg: 1 } }] });
    }
  });
});

it("a message of a transaction or a job takes every option, and may be spread in", () => {
  compiles(async () => {
    const topic = `trucks/${id}/position` as const;
    client.transaction({ publish: [{ topic, payload: { lat: 1 }, retain: true }] });
    client.transaction({ publish: [{ topic: "logs/a", payload: "a", end: true, delay: 5, qos: 1 }] });
    client.transaction({ publish: [{ topic: "other", payload: 1, retain: false, event: "a" }] });
    client.transaction({ publish: [{ topic, payload: { lat: 1 }, retain: true, ifVersion: null }] });
    for (const one of [client, new Jangada()])
      one.transaction({
        publish: [
          ...(count > 0 ? [{ topic: "a", payload: { own: true }, schema }] : []),
          ...(count > 1 ? [{ topic: "b", payload: 1 }] : []),
        ],
      });
    for await (const job of client.consume("work"))
      job.done({ publish: [{ topic: "trucks/1/load", payload: { kg: "1" }, retain: true, end: true }] });
    // @ts-expect-error A field has the wrong type.
    client.transaction({ publish: [{ topic, payload: { lat: "1" }, retain: true }] });
    // @ts-expect-error Only a retained message may be cleared.
    client.transaction({ publish: [{ topic, payload: "" }] });
    // @ts-expect-error The payload does not fit the message's own schema.
    client.transaction({ publish: [{ topic: "a", payload: { own: 1 }, schema }] });
  });
});

it("a write has the input type, however its topic and its client were made", () => {
  compiles(() => {
    const cards = defineTopics({
      card: z.object({ who: z.string().nullable(), note: z.string().nullish() }),
    });
    const typed = useJangada<typeof cards>();
    typed.patch("card", { who: "ana", note: null });
    // @ts-expect-error This would remove a required field.
    typed.patch("card", { who: null });
    // @ts-expect-error A field has the wrong type.
    client.publish(`trucks/${topic`${id}`}/position`, { lat: "1" });
    client.update("trucks/1/load", (old) => {
      expectTypeOf(old).toEqualTypeOf<{ kg: string } | undefined>();
      return old;
    });
  });
});

it("a received value has the output type", () => {
  expectTypeOf(itemOf(() => client.subscribe("trucks/+/position")).value).toEqualTypeOf<Position>();
  expectTypeOf(itemOf(() => client.history(`trucks/${id}/load`)).value).toEqualTypeOf<Load>();
  expectTypeOf(itemOf(() => client.retainedMessages([`trucks/${id}/load`, "logs/a"])).value).toEqualTypeOf<
    Load | string
  >();
  expectTypeOf(itemOf(() => client.subscribe("logs/a", { schema })).value).toEqualTypeOf<{ own: boolean }>();
  compiles(async () => {
    expectTypeOf((await client.retained(`trucks/${id}/load`))?.value).toEqualTypeOf<Load | undefined>();
    expectTypeOf((await client.patch("trucks/1/position", {})).value).toEqualTypeOf<Position>();
    const updated = await client.update(`trucks/${id}/position`, (old) => ({
      lat: old?.lat ?? 0,
      unit: "rad",
    }));
    expectTypeOf(updated.value).toEqualTypeOf<Position | undefined>();
    client.respond("trucks/+/load", ({ value }) => expectTypeOf(value).toEqualTypeOf<Load>());
    // @ts-expect-error This is the schema's output type, not its input.
    client.update("trucks/1/load", () => ({ kg: 1 }));
    // @ts-expect-error No such field.
    for await (const { value } of client.subscribe(`trucks/${id}/position`)) value.kg;
    // @ts-expect-error The transformation has made it a number.
    for await (const { value } of client.subscribe("trucks/+/load")) value.kg.trim();
  });
});

it("`declaredAs` tells the messages of a wide filter or a consumer apart", () => {
  compiles(async () => {
    for await (const message of client.subscribe("trucks/#")) {
      expectTypeOf(message.value).toEqualTypeOf<Position | Load | undefined>();
      if (message.declaredAs === "trucks/+/load") expectTypeOf(message.value).toEqualTypeOf<Load>();
    }
    for await (const job of client.consume("work")) {
      if (job.declaredAs === "trucks/+/position") expectTypeOf(job.value).toEqualTypeOf<Position>();
      // @ts-expect-error The job may come from any topic.
      job.value.lat;
    }
    for await (const [job] of client.consumeBatches("work"))
      if (job?.declaredAs === "logs/#") expectTypeOf(job.value).toEqualTypeOf<string>();
  });
});

it("a watch and the hooks have the types of their client", () => {
  compiles(async () => {
    const watcher = new Watcher(undefined, { topics });
    for await (const values of watcher.watch("trucks/+/position")) {
      expectTypeOf(values.get(id)).toEqualTypeOf<Position | undefined>();
      for (const [, value] of values) expectTypeOf(value).toEqualTypeOf<Position>();
    }
    for await (const values of client.watch("trucks/#")) {
      expectTypeOf(values.get(`trucks/${id}/load`)).toEqualTypeOf<Load | undefined>();
      expectTypeOf(values.get("trucks/1/other")).toBeUnknown();
      for (const [, value] of values) expectTypeOf(value).toBeUnknown();
    }
    const { values } = useRetained(count > 0 ? `trucks/${id}/position` : null, { client });
    expectTypeOf([...values.values()]).toEqualTypeOf<Position[]>();
    // @ts-expect-error No such field.
    useRetained("trucks/+/load", { client: watcher }).values.get(id)?.lat;
    expectTypeOf(useRetained("trucks/+/load", { client: watcher }).values.get(id)).toEqualTypeOf<
      Load | undefined
    >();
    const { messages } = useMessages(`trucks/${id}/load`, {
      client,
      onMessage: ({ value }) => expectTypeOf(value).toEqualTypeOf<Load>(),
    });
    // @ts-expect-error No such field.
    messages[0]?.value.lat;
    expectTypeOf(messages[0]?.value).toEqualTypeOf<Load | undefined>();
    const broker = await startBroker({ topics });
    // @ts-expect-error A field has the wrong type.
    broker.client.publish("trucks/1/position", { lat: "1" });
  });
});

it("undeclared topics, and a client without a declaration, have the usual types", () => {
  const plain: Jangada = client;
  expectTypeOf(itemOf(() => client.subscribe("other/#"))).toEqualTypeOf<TopicMessage>();
  expectTypeOf(itemOf(() => client.watch("other/#"))).toEqualTypeOf<WatchedValues>();
  expectTypeOf(itemOf(() => plain.subscribe("trucks/+/position"))).toEqualTypeOf<TopicMessage>();
  expectTypeOf(itemOf(() => new Jangada().consume("work"))).toEqualTypeOf<Job>();
  compiles(async <Name extends string>(name?: Name) => {
    if (name) plain.publish(name, 1);
    if (name) plain.update(name, (n: number = 0) => n + 1);
    client.publish("other", new Uint8Array());
    client.publish(id, { any: 1 });
    client.update<number>("other", (n = 0) => n + 1);
    expectTypeOf((await client.update("other", (n: number = 0) => n + 1)).value).toEqualTypeOf<
      number | undefined
    >();
    expectTypeOf(useRetained("trucks/+/position").values).toEqualTypeOf<WatchedValues>();
  });
});
