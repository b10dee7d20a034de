/** Tests the client's public types. The compiler checks them (`npm run check`); running the file shows that the methods exist. */
import { expectTypeOf, it } from "vitest";
import {
  type ConnectionState,
  type Delayed,
  type Gap,
  Jangada,
  JangadaError,
  type Job,
  type Payload,
  type Published,
  type PublishedBatch,
  type PublishOptions,
  type TicketSource,
  type Topic,
  type TopicMessage,
} from "../../../clients/js/src/index.ts";

const client = new Jangada("http://127.0.0.1:1");

it("a client takes one address or several, or none", () => {
  expectTypeOf(Jangada).toBeConstructibleWith();
  expectTypeOf(Jangada).toBeConstructibleWith(new URL("http://a"));
  expectTypeOf(Jangada).toBeConstructibleWith(["http://a", new URL("http://b")], { token: async () => "t" });
  expectTypeOf<number>().not.toExtend<ConstructorParameters<typeof Jangada>[0]>();
});

it("a payload may have any type except undefined", () => {
  interface Order {
    readonly id: number;
  }
  expectTypeOf<Order | string | Uint8Array | Blob | number[] | null | boolean>().toExtend<Payload>();
  expectTypeOf<undefined>().not.toExtend<Payload>();
});

it("asynchronous calls resolve to their result types", () => {
  expectTypeOf<ReturnType<typeof client.publish>>().resolves.toEqualTypeOf<Published>();
  expectTypeOf<ReturnType<typeof client.publishBatch>>().resolves.toEqualTypeOf<PublishedBatch>();
  expectTypeOf(() => client.retained("a")).returns.resolves.toEqualTypeOf<TopicMessage | undefined>();
  expectTypeOf(client.topics.create).returns.resolves.toEqualTypeOf<Topic>();
  expectTypeOf(client.topics.delete).returns.resolves.toExtend<{ deadLetters?: number } | undefined>();
});

it("a publish resolves to Delayed with a delay option, and to Published otherwise", () => {
  const plain: PublishOptions = { retain: true };
  expectTypeOf(() => client.publish("a", "b")).returns.resolves.toEqualTypeOf<Published>();
  expectTypeOf(() => client.publish("a", "b", plain)).returns.resolves.toEqualTypeOf<Published>();
  expectTypeOf(() =>
    client.publish("a", "b", { ...plain, delay: "10m", key: "k" }),
  ).returns.resolves.toEqualTypeOf<Delayed>();
  expectTypeOf(() =>
    client.publishBatch("a", ["b"], { at: new Date() }),
  ).returns.resolves.toEqualTypeOf<Delayed>();
  // @ts-expect-error A key needs a delay.
  void (() => client.publish("a", "b", { key: "k" }));
  // @ts-expect-error `delay` and `at` cannot be combined.
  void (() => client.publish("a", "b", { delay: 1, at: 2 }));
});

it("a job is a message with a done() method", () => {
  expectTypeOf(client.consume).returns.toExtend<AsyncIterable<Job>>();
  expectTypeOf<Job>().toExtend<TopicMessage>();
  expectTypeOf<Job["done"]>().returns.resolves.toBeBoolean();
});

it("a subscription is an async iterable of messages", () => {
  type Item<Source> = Source extends AsyncIterable<infer Of> ? Of : never;
  expectTypeOf<Item<ReturnType<typeof client.subscribe>>>().toEqualTypeOf<TopicMessage>();
  expectTypeOf(client.subscribe)
    .parameter(0)
    .toEqualTypeOf<string | readonly string[] | { readonly ticket: TicketSource }>();
  const options = { onGap: (gap: Gap) => gap.after, onConnection: ({ state }: ConnectionState) => state };
  expectTypeOf(client.subscribe).toBeCallableWith("a", {
    signal: AbortSignal.timeout(1),
    from: "1",
    ...options,
  });
});

it("a message's publisher has an optional user", () => {
  expectTypeOf(
    async () => (await client.retained("a", { publisher: true }))?.publisher?.user,
  ).returns.resolves.toEqualTypeOf<string | undefined>();
});

it("json() returns unknown, so a payload must be checked before use", () => {
  expectTypeOf<ReturnType<TopicMessage["json"]>>().toBeUnknown();
});

it("a JangadaError is an Error with a code and an optional status", () => {
  expectTypeOf(new JangadaError("unreachable", "b")).toExtend<Error>();
  expectTypeOf<"not_authorized" | "queue_full" | "http_502">().toExtend<JangadaError["code"]>();
  // @ts-expect-error A misspelt code does not compile.
  expectTypeOf((error: JangadaError) => error.code === "not_authorised").toBeFunction();
  expectTypeOf<JangadaError["status"]>().toEqualTypeOf<number | undefined>();
});

it("update() resolves to the type of its value, and publishing on a schedule requires a key", () => {
  expectTypeOf(
    async () => (await client.update<number>("a", (n = 0) => n + 1)).value,
  ).returns.resolves.toEqualTypeOf<number | undefined>();
  expectTypeOf(() =>
    client.publish("a", "b", { every: "1h", key: "k" }),
  ).returns.resolves.toEqualTypeOf<Delayed>();
  // @ts-expect-error A schedule needs a key.
  void (() => client.publish("a", "b", { every: "1h" }));
});
