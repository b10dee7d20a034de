/** Tests payload validation with a Standard Schema, against a real node. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import * as z from "zod";
import { Jangada, type JangadaError, type Schema } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { read } from "./reading.ts";

let node: TestNode;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
});
afterAll(() => node.close());

const schema = z.object({ n: z.number() });
const INVALID = { code: "invalid_payload", mayBeDone: false };
const PATIENT = { timeoutSeconds: 60 };

const valuesOf = <Value>(messages: readonly { value: Value }[]) => messages.map(({ value }) => value);
const textsOf = async (topic: string) => (await read(client.history([topic]))).map((one) => one.text());

/** An asynchronous schema that accepts whatever `check` returns. */
function schemaOf(check: (value: unknown) => unknown): Schema {
  const validate = async (value: unknown) => ({ value: await check(value) });
  return { "~standard": { version: 1, vendor: "test", validate } };
}

it("a schema result with `issues: null` counts as valid", async () => {
  const validate = (value: unknown) => ({ value, issues: null }) as never;
  const lenient: Schema = { "~standard": { version: 1, vendor: "test", validate } };
  await client.publish("lenient", { n: 1 }, { schema: lenient, retain: true });
  expect((await client.retained("lenient", { schema: lenient }))?.value).toEqual({ n: 1 });
});

describe("publishing with a schema", () => {
  it("sends no invalid payload, through any method", async () => {
    const payload = { n: "1" } as never;
    for (const call of [
      () => client.publish("unfit", payload, { schema }),
      () => client.publish("unfit", payload, { schema, delay: 0 }),
      () => client.publish("unfit", payload, { schema, every: 1, delay: 0, key: "k" }),
      () => client.publish("unfit", payload, { schema, retain: true, ifVersion: null }),
      () => client.publishBatch("unfit", [{ n: 1 }, payload], { schema }),
      () => client.update("unfit", () => payload, { schema }),
      () => client.request("unfit", payload, { schema }),
      () =>
        client.transaction({
          publish: [
            { topic: "unfit", payload: 1 },
            { topic: "unfit", payload, schema },
          ],
        }),
    ])
      await expect(call()).rejects.toMatchObject({
        ...INVALID,
        message: expect.stringMatching(/does not fit the schema: n: .*expected number/),
        issues: [{ path: ["n"] }],
      });
    expect([await textsOf("unfit"), await read(client.delayed.list("unfit"))]).toEqual([[], []]);
  });

  it("sends the schema's input, so that a transform is applied only once", async () => {
    const cents = z.object({ price: z.number().transform((price) => price * 100), at: z.coerce.date() });
    await client.publish("once", { price: 2, at: new Date(5) }, { schema: cents });
    expect(valuesOf(await read(client.history("once", { schema: cents })))).toEqual([
      { price: 200, at: new Date(5) },
    ]);
  });

  it("refuses a value that would be invalid after a JSON round trip", async () => {
    await expect(client.publish("json", new Date(), { schema: z.date() })).rejects.toMatchObject(INVALID);
    await expect(client.publish("json", new Set([1]), { schema: z.set(z.int()) })).rejects.toMatchObject(
      INVALID,
    );
  });

  it("round-trips every value, and sends unambiguous strings without quotes", async () => {
    const sent = ["ON", "12", 12, "true", '"quoted"', "", " ", null, undefined, "é\n", { a: [1] }];
    const any = z.unknown();
    for (const value of sent) await client.publish("exact", value, { schema: any });
    expect(valuesOf(await read(client.history("exact", { schema: any })))).toEqual(sent);
    expect((await textsOf("exact")).slice(0, 3)).toEqual(["ON", '"12"', "12"]);
  });

  it("waits for an asynchronous schema, and sends the payload as it was at the call", async () => {
    const known = schema.refine(async ({ n }) => n === 1, "no such device");
    const payload = { n: 1 };
    const publishing = client.publish("async", payload, { schema: known });
    payload.n = 2;
    await publishing;
    await expect(client.publish("async", payload, { schema: known })).rejects.toThrow("no such device");
    expect(await textsOf("async")).toEqual(['{"n":1}']);
  });
});

it("an option that is not a Standard Schema is refused at once", async () => {
  const wrong = { schema: schema.shape as never };
  for (const call of [
    () => client.subscribe("none", wrong),
    () => client.consume("none", wrong).next(),
    () => client.publish("none", 1 as never, wrong),
    () => client.retained("none", wrong),
    () => client.request("none", 1, { replySchema: wrong.schema }),
    async () => client.respond("none", () => 1, wrong),
  ])
    await expect(call()).rejects.toThrow("not a Standard Schema");
});

describe("a message that fails validation", () => {
  const poison = ['{"n":', '{"n":"1"}', "", Uint8Array.of(255, 0), "[".repeat(200_000)];

  it("is reported to onInvalid in order, and the loop continues", async () => {
    const seen: unknown[] = [];
    const onInvalid = ({ code }: JangadaError, { offset }: { offset: number }) => seen.push([code, offset]);
    const messages = await client.subscribe("poison", { schema, onInvalid, until: "end" });
    await client.publish("poison", { n: 1 });
    for (const payload of poison) await client.publish("poison", payload);
    await client.publish("poison", { n: 2 });
    await client.publish("poison", "the end", { end: true });
    const skipped = (offset: number) => ["invalid_payload", offset];
    for (const loop of [messages, client.history("poison", { schema, onInvalid })]) {
      for await (const { value } of loop) seen.push(value.n);
      expect(seen.splice(0)).toEqual([1, ...[1, 2, 3, 4, 5].map(skipped), 2, skipped(7)]);
    }
  });

  it("is logged without onInvalid, but cannot flood the console or forge a log line", async () => {
    const warn = vi.spyOn(console, "warn").mockImplementation(() => undefined);
    const now = vi.spyOn(performance, "now").mockReturnValue(performance.now());
    onTestFinished(() => {
      for (const spy of [warn, now]) spy.mockRestore();
    });
    await client.publishBatch("flood", Array(100).fill({ "a\nERROR %s": 1 }));
    expect(await read(client.history("flood", { schema: z.strictObject({}) }))).toEqual([]);
    expect(warn).toHaveBeenCalledExactlyOnceWith(
      expect.any(String),
      expect.stringMatching(/of flood .*a ERROR/),
      1,
    );
  });

  it("ends the loop if onInvalid throws", async () => {
    await client.publish("strict", "x");
    const onInvalid = (error: JangadaError) => {
      throw error;
    };
    await expect(read(client.subscribe("strict", { from: "earliest", schema, onInvalid }))).rejects.toThrow(
      "is not JSON",
    );
  });

  it("because the schema throws or hangs is skipped, and the other messages keep their order", async () => {
    await client.publishBatch("hang", ["throws", "hangs", "slow", "fast"]);
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"], shouldAdvanceTime: true });
    onTestFinished(() => void vi.useRealTimers());
    const moody = schemaOf(async (value) => {
      if (value === "throws") throw new Error("no database");
      if (value === "hangs") await new Promise(() => setImmediate(() => vi.advanceTimersByTime(10_000)));
      if (value === "slow") await new Promise(setImmediate);
      return value;
    });
    const onInvalid = vi.fn();
    expect(valuesOf(await read(client.history("hang", { schema: moody, onInvalid })))).toEqual([
      "slow",
      "fast",
    ]);
    expect(onInvalid.mock.calls.map(([{ message }]) => message)).toEqual([
      expect.stringContaining("no database"),
      expect.stringContaining("no result within 10 seconds"),
    ]);
  });

  it("does not block close while its validation hangs", async () => {
    const check = vi.fn(() => new Promise(() => undefined));
    const onInvalid = vi.fn();
    const messages = await client.subscribe("stuck", { schema: schemaOf(check), onInvalid });
    await client.publish("stuck", 1);
    await expect.poll(() => check.mock.calls.length).toBe(1);
    await messages.close();
    expect(onInvalid).not.toHaveBeenCalled();
  });

  it("becomes a dead letter at once, but is retried if the schema itself throws", async () => {
    await client.consumers.set("typed", { filters: ["typed/#"], order: "topic", backoffSeconds: [0] });
    await client.publishBatch("typed/a", [{ n: "x" }, { n: 1 }]);
    let isDown = true;
    const flaky = schema.transform(({ n }) => {
      if (isDown) throw new Error("no database");
      return n;
    });
    const onInvalid = vi.fn(({ issues }: JangadaError) => {
      if (issues === undefined) isDown = false;
    });
    for await (const job of client.consume("typed", { schema: flaky, onInvalid })) {
      expect([job.value, job.attempt, await job.done()]).toEqual([1, 2, true]);
      break;
    }
    expect(onInvalid).toHaveBeenCalledTimes(2);
    expect(await read(client.consumers.dead("typed"))).toMatchObject([
      { attempts: 1, preview: '{"n":"x"}', reason: expect.stringContaining("expected number") },
    ]);
  });
});

it("a job cannot publish an invalid payload, and can still be acknowledged afterwards", async () => {
  await client.consumers.set("results", { filters: ["work"] });
  await client.publish("work", 1);
  const wrong = { topic: "results", payload: {} as never, schema };
  for await (const job of client.consume("results")) {
    await expect(job.publish("results", wrong.payload, { schema })).rejects.toMatchObject(INVALID);
    await expect(job.done({ publish: [wrong] })).rejects.toMatchObject(INVALID);
    expect(await job.done({ publish: [{ ...wrong, payload: { n: 1 } }] })).toBe(true);
    break;
  }
  expect(await textsOf("results")).toEqual(['{"n":1}']);
});

it("a retained value is validated on read and update, and a cleared one is undefined", async () => {
  const filled = schema.extend({ unit: z.string().default("C") });
  const changes = await client.subscribe("value/a", { schema: schema.optional() });
  expect(await client.retained("value/a", { schema })).toBeUndefined();
  expect((await client.update("value/a", () => ({ n: 1 }), { schema: filled })).value).toEqual({
    n: 1,
    unit: "C",
  });
  expect((await client.retained("value/a", { schema }))?.value).toEqual({ n: 1 });
  await client.update("value/a", () => null, { schema });
  expect(valuesOf(await read(changes, 2))).toEqual([{ n: 1 }, undefined]);

  await client.publish("value/a", "broken", { retain: true });
  await client.publish("value/b", { n: 2 }, { retain: true });
  const change = vi.fn();
  await expect(client.retained("value/a", { schema })).rejects.toMatchObject(INVALID);
  await expect(client.update("value/a", change, { schema })).rejects.toMatchObject(INVALID);
  expect(change).not.toHaveBeenCalled();
  const onInvalid = vi.fn();
  expect(valuesOf(await read(client.retainedMessages("value/+", { schema, onInvalid })))).toEqual([{ n: 2 }]);
  expect(onInvalid).toHaveBeenCalledOnce();
});

it("a responder tells the caller why a request fails the schema, but keeps the details of an invalid reply private", async () => {
  const call = { schema: z.strictObject({ n: z.number() }), replySchema: z.number().positive() };
  const onError = vi.fn();
  const responder = client.respond("double", ({ value }) => 2 * value.n, { ...call, onError });
  onTestFinished(responder.close);
  await responder.ready;
  await expect(client.request("double", { n: 1, "é\0\ud800,=": 1 }, PATIENT)).rejects.toMatchObject({
    code: "responder_failed",
    message: expect.stringMatching(/^the request does not fit the schema: .*é {2},=/),
  });
  await expect(client.request("double", { n: -1 }, PATIENT)).rejects.toThrow("its log has the cause");
  expect(onError).toHaveBeenCalledTimes(2);
  expect((await client.request("double", { n: 2 }, { ...call, ...PATIENT })).value).toBe(4);
  await expect(client.request("double", { n: 2 }, { replySchema: schema, ...PATIENT })).rejects.toMatchObject(
    {
      code: "invalid_payload",
      mayBeDone: true,
    },
  );
});

it.each(["history", "retainedMessages"] as const)(
  "%s rejects instead of ending normally when it is aborted during a validation",
  async (call) => {
    await client.publish(`cut/${call}`, "a", { retain: true });
    const stop = new AbortController();
    const reason = new Error("too late");
    const hanging = schemaOf(() => new Promise(() => stop.abort(reason)));
    const [topic, options] = [`cut/${call}`, { schema: hanging, signal: stop.signal }];
    await expect(read(client[call](topic, options))).rejects.toBe(reason);
  },
);
