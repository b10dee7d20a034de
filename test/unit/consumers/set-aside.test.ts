/** Tests that one failing message does not block a consumer's other messages. */
import { describe, expect, it } from "vitest";
import type { PushOutcome } from "../../../src/services/consumers/sender.ts";
import { DEFAULT_RETRIES } from "../../../src/state-machine/consumers/consumer-view.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Node, short } from "./played-node.ts";

const DONE = { kind: "done" } as const;
const REFUSED = { kind: "refused", reason: "404" } as const;
const FAILED = { kind: "failed", reason: "500" } as const;
const WEBHOOK = { ...DEFAULT_RETRIES, destination: "somewhere", order: "topic", maxOpen: 16 } as const;
const DAY_MS = 86_400_000;

const jobs = (...topics: string[]) => topics.map((topic) => publishOf(`jobs/${topic}`, "x"));
const named = (count: number, prefix: string) => Array.from({ length: count }, (_, at) => prefix + at);
const receiptsOf = (all: readonly { receipt: string }[], outcome: "done" | "dead" | "retry") =>
  all.map(({ receipt }) => ({ receipt, outcome }));

/** Responds to pushes until none is pending, and returns the topics that were tried. */
async function serve(node: Node, outcomeOf: (topic: string) => PushOutcome): Promise<string[]> {
  const tried: string[] = [];
  while (node.calls.length > 0) {
    for (const call of node.calls) {
      tried.push(call.message.topic.name);
      call.answer(outcomeOf(call.message.topic.name));
    }
    await node.run();
  }
  return tried;
}

function expectStoredWhole({ driver }: Node): void {
  const hash = driver.machine.stateHash();
  driver.checkpoint();
  driver.restart();
  expect(driver.machine.stateHash()).toBe(hash);
}

describe("a webhook's failure handling", () => {
  it.each([REFUSED, FAILED])(
    "dead-letters twenty messages that get $reason while other messages succeed",
    async (bad) => {
      const node = new Node();
      await node.put(WEBHOOK);
      await node.run(...jobs(...named(20, "bad")));
      for (let round = 1; round <= 8; round += 1) {
        await node.run(...jobs("good"));
        await serve(node, (topic) => (topic === "jobs/good" ? DONE : bad));
        expect(node.consumer.counts.done).toBe(round);
        await node.pass(120_000);
      }
      expect(node.consumer).toMatchObject({ size: 0, counts: { dead: 20 } });
    },
  );

  it("treats an hour of 500s as an outage, and then delivers the backlog as first attempts", async () => {
    const node = new Node();
    await node.put(WEBHOOK);
    await node.run(...jobs("a", "a", "b", "c"));
    let tries = 0;
    for (let seconds = 0; seconds < 3_600; seconds += 10) {
      tries += (await serve(node, () => FAILED)).length;
      await node.pass(10_000);
    }
    expect(tries).toBeLessThan(25);
    expect(node.consumer).toMatchObject({ size: 4, counts: { dead: 0, retried: 0 } });
    expect(node.consumer.downSinceMs).not.toBe(0);
    await node.pass(300_000);
    await serve(node, () => DONE);
    expect(node.consumer).toMatchObject({ size: 0, downSinceMs: 0, counts: { done: 4, retried: 0 } });
  });

  it("still retries a failed job after the consumer is switched to per-topic order", async () => {
    const node = new Node();
    await node.put({ ...WEBHOOK, order: "none", giveUpMs: 1_000 });
    await node.run(...jobs("a", "a"));
    await serve(node, () => REFUSED);
    await node.put({ order: "topic" });
    for (let round = 0; round < 5; round += 1) {
      await node.pass(300_000);
      await serve(node, () => REFUSED);
    }
    expect(node.consumer).toMatchObject({ size: 0, counts: { dead: 2 } });
  });

  it("dead-letters a rejected message after three days if no other message succeeds", async () => {
    const node = new Node();
    await node.put(WEBHOOK);
    await node.run(...jobs("a", "a"));
    for (const [passMs, dead] of [
      [3 * DAY_MS - 600_000, 0],
      [600_000, 0],
      [0, 1],
    ] as const) {
      await serve(node, () => REFUSED);
      expect(node.consumer.counts.dead).toBe(dead);
      await node.pass(passMs);
    }
    expectStoredWhole(node);
  });

  it("honours Retry-After on a 500, for that message alone", async () => {
    const node = new Node();
    await node.put(WEBHOOK);
    await node.run(...jobs("a"));
    await node.answer({ ...FAILED, retryAfterMs: 60_000 });
    await node.run(...jobs("b"));
    expect(await node.answer(DONE)).toBe("2#1");
    await node.pass(59_000);
    expect(node.calls).toEqual([]);
    await node.pass(1_000);
    expect(short(node.calls)).toBe("1#1");
  });

  it("counts every 500 as an attempt if the consumer has its own retry settings", async () => {
    const node = new Node();
    await node.put({ ...WEBHOOK, hasOwnRetries: true });
    await node.run(...jobs("a"));
    await node.answer(FAILED);
    await node.pass(1_000);
    expect(short(node.calls)).toBe("1#2");
  });

  it("keeps pushes within the webhook's rate limit", async () => {
    const node = new Node();
    node.rate = 10;
    await node.put(WEBHOOK);
    await node.run(...jobs(...named(30, "t")));
    for (let ms = 0; ms < 1_000; ms += 10) {
      await serve(node, () => DONE);
      await node.pass(10);
    }
    expect(node.consumer.counts.done).toBe(10);
  });
});

describe("a job that is ready to run", () => {
  it.each([false, true])(
    "does not wait behind 12,000 jobs of another topic (consumer created later: %s)",
    async (isLater) => {
      const node = new Node();
      if (!isLater) await node.put({ order: "topic" });
      await node.run(...jobs(...Array(12_000).fill("import"), "other"));
      if (isLater) await node.put({ order: "topic" }, { seek: 0 });
      let pulled = await node.pull();
      expect(short(pulled)).toBe("1#1 12001#1");
      expect(node.consumer.size).toBeLessThan(300);
      for (let position = 2; position < 600; position += 1) {
        await node.ack(...receiptsOf(pulled, "done"));
        pulled = await node.pull();
        expect(short(pulled)).toBe(`${position}#1`);
      }
      expectStoredWhole(node);
    },
  );

  it.each([
    [Number.POSITIVE_INFINITY, 12_001],
    [0, 12_000],
  ])(
    "does not wait behind jobs that await a retry, if memory allows (%d bytes spare)",
    async (spareBytes, most) => {
      const node = new Node();
      node.spareBytes = spareBytes;
      await node.put();
      await node.run(...jobs(...Array(12_001).fill("a")));
      for (let pulled = await pullNow(node); pulled.length > 0; pulled = await pullNow(node))
        await node.ack(...receiptsOf(pulled, "retry"));
      expect(node.consumer.counts.retried).toBe(most);
      expectStoredWhole(node);
    },
  );

  /** Returns the jobs that are available now. The pull is cancelled at once, so that it does not wait for the backlog to be read. */
  async function pullNow(node: Node) {
    const pull = node.service.pulls.pull(node.consumer, { max: 1_000, waitMs: 0 });
    await node.run();
    pull.cancel();
    return node.settled(pull.deliveries);
  }
});

describe("lease expiry", () => {
  it.each([1, 3])(
    "dead-letters only the job that crashes its worker, out of a batch of ten (%d attempts)",
    async (maxAttempts) => {
      const node = new Node();
      await node.put({ maxAttempts });
      await node.run(...jobs("a", "crash", ...named(8, "b")));
      while (node.consumer.size > 0) {
        const pulled = await node.pull(10);
        for (const { attempt } of pulled) expect(attempt).toBeLessThanOrEqual(maxAttempts);
        if (pulled.some(({ message }) => message.topic.name === "jobs/crash")) await node.pass(30_000);
        else await node.ack(...receiptsOf(pulled, "done"));
      }
      expect(node.consumer.counts).toMatchObject({ done: 9, dead: 1 });
    },
  );

  it("does not count the time without a leader", async () => {
    const node = new Node();
    await node.put();
    await node.run(...jobs("a"));
    const pulled = await node.pull();
    node.driver.skip();
    expectStoredWhole(node);
    await node.pass(90_000);
    await node.pass(29_000);
    expect(await node.pull()).toEqual([]);
    expect(await node.ack(...receiptsOf(pulled, "done"))).toEqual([]);
  });

  it('dead-letters a job on its last attempt, but a late "done" withdraws the dead letter', async () => {
    const node = new Node();
    await node.put({ maxAttempts: 1 });
    await node.run(...jobs("a"));
    const pulled = await node.pull();
    await node.pass(30_000);
    expect(node.consumer.counts.dead).toBe(1);
    expectStoredWhole(node);
    expect(await node.ack(...receiptsOf(pulled, "done"))).toEqual([]);
    await node.put({}, { redrives: true });
    expect(node.consumer).toMatchObject({ size: 0, counts: { done: 1, dead: 0 } });
  });
});

it("deleting a dead-letter topic takes effect only after the letters queued for redelivery are done", async () => {
  const node = new Node();
  await node.put();
  await node.run(...jobs("a", "b", "c"));
  await node.ack(...receiptsOf(await node.pull(), "dead"));
  await node.put({}, { redrives: true });
  await node.ack(...receiptsOf(await node.pull(1), "dead"));
  await node.run({ kind: "delete-topic", topic: "$dead/c" });
  expectStoredWhole(node);
  await node.ack(...receiptsOf(await node.pull(), "done"));
  expect(node.consumer).toMatchObject({ size: 0, counts: { done: 2, dead: 0, lost: 0 } });
  expect(node.driver.machine.topics.byName("$dead/c")).toBeUndefined();
});
