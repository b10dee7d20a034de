/** Tests conditions, patches, updates, schedules and job transactions, against a real node. */
import { afterAll, beforeAll, describe, expect, it, onTestFinished, vi } from "vitest";
import { Jangada, type Job } from "../../../clients/js/src/index.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { balancer, losingFirstAnswers } from "./balancer.ts";
import { addConsumer, askConsumer } from "./consumer-admin.ts";
import { answer, hangUp, playNode, stream } from "./played-node.ts";

let node: TestNode;
let client: Jangada;
beforeAll(async () => {
  node = await startTestNode();
  client = new Jangada(node.url);
});
afterAll(() => node.close());

async function textsOf(topic: string): Promise<string[]> {
  const texts: string[] = [];
  for await (const message of client.history([topic])) texts.push(message.text());
  return texts;
}

const increment = (n = 0): number => n + 1;
const INVALID = { code: "invalid_request" };

describe("a write's version condition", () => {
  it("guards publish, patch and clear, and its error has the current version", async () => {
    const topic = "house/é &=?/heat";
    await expect(client.clear(topic, { ifVersion: "*" })).rejects.toMatchObject({ version: null });
    const { id, offset } = await client.publish(topic, { a: 1, b: 2 }, { retain: true, ifVersion: null });
    expect(await client.retained(topic)).toMatchObject({
      version: id,
      offset,
      contentType: "application/json",
    });
    const patched = await client.patch(topic, { a: null, c: "é" }, { ifVersion: id });
    expect(patched.json()).toEqual({ b: 2, c: "é" });
    const failed = { code: "precondition_failed", topic, version: patched.version, mayBeDone: false };
    for (const ifVersion of [id, null]) {
      await expect(client.patch(topic, {}, { ifVersion })).rejects.toMatchObject(failed);
      await expect(client.clear(topic, { ifVersion })).rejects.toMatchObject(failed);
    }
    await client.clear(topic, { ifVersion: patched.version });
    const versions: unknown[] = [];
    for await (const { version } of client.history(topic)) versions.push(version);
    expect(versions).toEqual([id, patched.id, null]);
  });

  it("that is malformed is refused instead of becoming an unconditional write", async () => {
    for (const call of [
      () => client.publish("wrong", 1, { retain: true, ifVersion: undefined as never }),
      () => client.publish("wrong", 1, { ifVersion: null }),
      () => client.publish("wrong", 1, { zone: "UTC" } as never),
      () => client.publishBatch("wrong", [1], { ifVersion: null } as never),
      () => client.patch("wrong", '{"a":1}' as never),
      () => client.transaction({ when: [], publish: [{ topic: "wrong", payload: 1 }] } as never),
      () => client.update("wrong", () => Number.NaN),
    ])
      await expect(call()).rejects.toMatchObject(INVALID);
    expect(await textsOf("wrong")).toEqual([]);
  });

  it("that fails after a lost response still has the version in its error", async () => {
    const failed = { code: "precondition_failed", version: "7-a", part: "if[0]" };
    const { url } = await playNode(hangUp, answer(412, failed));
    await expect(new Jangada(url).clear("a", { ifVersion: null })).rejects.toMatchObject(failed);
  });
});

it("a transaction stores a 1 MiB payload with all message options, and a failed one names the condition that failed", async () => {
  const payload = Uint8Array.from({ length: 1024 * 1024 }, (_, nth) => nth);
  const options = {
    contentType: "a/b",
    event: "e",
    end: true,
    retain: true,
    responseTopic: "r",
    correlationData: Uint8Array.of(255),
  };
  const publish = [
    { topic: "all/a", payload, ...options },
    { topic: "all/b", payload: 1, at: new Date(Date.now() + 3_600_000), key: "k" },
  ];
  const parts = {
    if: [
      { topic: "all/b", absent: true },
      { topic: "all/a", version: null },
    ],
    publish,
  };
  const { published } = await client.transaction(parts);
  const stored = (await client.retained("all/a"))!;
  expect(published).toMatchObject([{ id: stored.id }, { key: "k", due: expect.any(Number) }]);
  expect(stored).toMatchObject(options);
  expect(Buffer.from(stored.bytes()).equals(payload)).toBe(true);
  await expect(client.transaction(parts)).rejects.toMatchObject({ part: "if[1]", version: stored.id });
});

it("a schedule repeats and can be cancelled, and a cron schedule uses its time zone", async () => {
  await client.publish("tick", "t", { every: 1, delay: 0, key: "k" });
  await expect.poll(async () => (await textsOf("tick")).length).toBeGreaterThan(1);
  expect(await client.cancelDelayed("tick", "k")).toBe(true);
  const { due } = await client.publish("night", "n", { cron: "0 3 * * *", zone: "Asia/Kolkata", key: "k" });
  expect(new Date(due).toISOString()).toContain("T21:30:00");
});

it("a subscription tells onGap when retention has removed all messages, and keeps delivering", async () => {
  const gap = { after: "0-a", resumedAt: "9-a", nothingLeft: true };
  const record = JSON.stringify({ id: "10-a", topic: "a", offset: 9, timestamp: 1, payload: "next run" });
  const { url } = await playNode(
    stream(`event: gap\ndata: ${JSON.stringify(gap)}\n\nid: 10-a\ndata: ${record}\n\n`),
  );
  const onGap = vi.fn();
  const messages = new Jangada(url).subscribe("a", { onGap });
  expect((await messages.next()).value).toMatchObject({ id: "10-a" });
  await messages.return();
  expect(onGap).toHaveBeenCalledExactlyOnceWith(expect.objectContaining({ after: "0-a", resumedAt: "9-a" }));
});

it("repeating a patch after retention removed its result fails with an error that says the patch was already applied", async () => {
  await client.retention.set("gone", { last: 1 });
  const options = { idempotencyKey: "once" };
  const { id } = await client.patch("gone", { a: 1 }, options);
  await client.patch("gone", { b: 2 });
  await expect.poll(async () => (await client.topics.get("gone")).messages).toBe(1);
  await expect(client.patch("gone", { a: 1 }, options)).rejects.toMatchObject({
    code: "no_longer_kept",
    message: expect.stringContaining("was applied"),
    mayBeDone: true,
  });
  const kept = await client.retained("gone");
  expect([kept?.offset, kept?.id === id, kept?.json()]).toEqual([1, false, { a: 1, b: 2 }]);
});

describe("client.update", () => {
  it("creates, keeps and clears a value", async () => {
    const made = await client.update("word", () => "");
    expect(await client.update("word", () => undefined)).toEqual({ value: "", version: made.version });
    await expect(client.update("word", () => Promise.reject(new Error("mine")))).rejects.toThrow("mine");
    expect(await client.update("word", () => null)).toEqual({ value: undefined, version: null });
    expect(await textsOf("word")).toEqual(['""', ""]);
    await client.publish("word", "ON", { retain: true });
    await expect(client.update("word", increment)).rejects.toThrow("is not JSON: change it with");
  });

  it("applies each of 50 concurrent increments once, although each loses a response", async () => {
    const { url } = await balancer(node.url, losingFirstAnswers());
    const all = Array.from({ length: 50 }, (_, nth) => nth + 1);
    const results = await Promise.all(all.map(() => new Jangada(url).update("count", increment)));
    expect(new Set(results.map(({ value }) => value))).toEqual(new Set(all));
    expect(await textsOf("count")).toEqual(all.map(String));
  });

  it("takes effect once when a delayed write arrives after the value was cleared again", async () => {
    const passes: (() => Promise<Response>)[] = [];
    const { url } = await balancer(node.url, async (pass) => {
      if (passes.push(pass) === 1) return void (await client.publish("again", 10, { retain: true }));
      if (passes.length === 3) await client.clear("again").then(passes[0]);
      return pass();
    });
    expect(await new Jangada(url).update("again", increment)).toMatchObject({ value: 1 });
    expect(await textsOf("again")).toEqual(["10", "", "1"]);
  });

  it("fails at its timeout when every attempt conflicts", async () => {
    const outrun = async () => (await client.publish("outrun", 0, { retain: true })).offset;
    await expect(client.update("outrun", outrun, { timeoutMs: 50 })).rejects.toMatchObject({
      code: "precondition_failed",
    });
  });
});

describe("a job", () => {
  async function jobOf(
    name: string,
    url = node.url,
    settings = {},
  ): Promise<{ job: Job; leave: () => Promise<void> }> {
    await addConsumer(node.url, name, settings);
    await client.publish(`${name}/a`, "x");
    const jobs = new Jangada(url).consume(name);
    const leave = async (): Promise<void> => void (await jobs.return());
    onTestFinished(leave);
    return { job: (await jobs.next()).value as Job, leave };
  }

  it("stores its unawaited publishes once and in order, even when responses are lost", async () => {
    const { url, seen } = await balancer(node.url, losingFirstAnswers());
    const { job, leave } = await jobOf("order", url);
    for (const word of [new Blob(["w0"]), "w1", "w2"]) void job.publish("out/order", word);
    const answers = [
      job.done({ publish: [{ topic: "out/order", payload: "end" }] }),
      job.done(),
      job.retry(),
    ];
    await leave();
    expect(await textsOf("out/order")).toEqual(["w0", "w1", "w2", "end"]);
    expect(await Promise.all(answers)).toEqual([true, true, true]);
    await expect(job.publish("out/order", "late")).rejects.toMatchObject(INVALID);
    expect(seen.filter(({ url, body }) => url.endsWith("/ack") && !body.includes("extend"))).toEqual([]);
    expect(await askConsumer(node.url, "order")).toMatchObject({ done: 1, retried: 0, lag: 0 });
  });

  it.each([
    ["PATCH", { seek: "latest" }],
    ["DELETE", undefined],
  ])("cannot publish after a %s request to its consumer has ended its lease", async (method, body) => {
    const { job } = await jobOf(method);
    await askConsumer(node.url, method, method, body);
    await expect(job.publish("out/lost", 1)).rejects.toMatchObject({ code: "lease_lost" });
    expect(job.signal.reason.code).toBe("lease_lost");
    expect(await job.done({ publish: [{ topic: "out/lost", payload: 2 }] })).toBe(false);
    expect(await textsOf("out/lost")).toEqual([]);
  });

  it("stays open when a publish or a condition fails, and can be completed later", async () => {
    const { job } = await jobOf("hole");
    const calls = await Promise.allSettled([job.publish("out/#", 1), job.publish("out/hole", 2), job.done()]);
    expect(calls).toMatchObject(Array(3).fill({ reason: { code: "invalid_topic" } }));
    const publish = [{ topic: "out/hole", payload: 3 }];
    await expect(job.done({ if: [{ topic: "none", absent: false }], publish })).rejects.toMatchObject({
      part: "if[0]",
    });
    const foreign = { consumer: "removed", receipt: "aaaa.1.1.1" };
    await expect(job.done({ if: [foreign], publish })).rejects.toMatchObject({ code: "consumer_not_found" });
    expect(await job.done({ publish })).toBe(true);
    expect(await textsOf("out/hole")).toEqual(["3"]);
  });

  it("does not mistake its own completion for a lost lease", async () => {
    let stale = 0;
    const { url } = await balancer(node.url, async (pass, request) => {
      const passed = await pass();
      if ((await passed.clone().text()).includes('"stale":["')) stale += 1;
      if (request.url === "/transactions") await expect.poll(() => stale).toBeGreaterThan(1);
      return passed;
    });
    const { job } = await jobOf("own", url, { ackWaitSeconds: 3 });
    expect([await job.done({ publish: [] }), job.signal.aborted]).toEqual([true, false]);
  });
});
