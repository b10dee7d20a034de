import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import {
  buildMessageProperties,
  EMPTY_PROPERTIES,
  readMessageProperties,
} from "../../../src/state-machine/message-properties.ts";
import { START_MS } from "../state-machine/driver.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { Node, short } from "./played-node.ts";
import { put } from "./script.ts";

const jobs = (...topics: string[]) => topics.map((topic) => publish(`jobs/${topic}`));

describe("a worker's pull request", () => {
  it("waits for the backlog to be read, even with a wait time of 0", async () => {
    const node = new Node();
    await node.run(...jobs("a", "b"));
    node.store.recentAbove = 9;
    await node.put({}, { seek: 0 });
    const pulled = node.pull();
    await node.run();
    node.store.recentAbove = 0;
    await node.store.land();
    await node.run();
    expect(short(await pulled)).toBe("1#1 2#1");
  });

  it("skips messages that have expired, were deleted or no longer match the filters", async () => {
    const node = new Node();
    await node.put();
    await node.run(
      publish("jobs/a", { expiresAtMs: START_MS + 1 }),
      ...jobs("deleted", "trimmed", "b/c", "a"),
    );
    node.store.trim(node.driver.machine.topics.byName("jobs/trimmed")!.id, 3);
    await node.run({ kind: "delete-topic", topic: "jobs/deleted" });
    await node.put({ filters: ["jobs/+"] });
    await node.pass(1);
    expect(short(await node.pull(1))).toBe("5#1");
    expect(node.consumer).toMatchObject({ size: 1, counts: { lost: 1, done: 0 } });
  });

  it("skips many expired jobs in few commits, and returns no more than was requested", async () => {
    const node = new Node();
    await node.put();
    await node.run(...Array(3_000).fill(publish("jobs/a", { expiresAtMs: START_MS + 1 })), ...jobs("a", "a"));
    await node.pass(1);
    const before = node.driver.machine.appliedIndex;
    expect([short(await node.pull(1)), short(await node.pull(1))]).toEqual(["3001#1", "3002#1"]);
    expect(node.driver.machine.appliedIndex - before).toBeLessThan(20);
  });

  it("fails with not_ready instead of losing jobs on a node whose message store is unavailable", async () => {
    const node = new Node();
    await node.put();
    await node.run(...jobs("a"));
    node.hasMessages = false;
    await expect(node.pull()).rejects.toMatchObject({ code: "not_ready" });
    node.hasMessages = true;
    expect(short(await node.pull())).toBe("1#1");
  });

  it("that is resubmitted after a snapshot is registered once, and waits only for its remaining time", async () => {
    const node = new Node();
    await node.put();
    const pull = node.service.pulls.pull(node.consumer, { max: 1, waitMs: 9_000 });
    await node.run();
    await node.pass(5_000);
    node.service.pulls.askAgain();
    await node.run();
    expect([node.consumer.waitingPulls(node.clock.nowMs()), node.clock.nextTimerMs]).toEqual([1, 4_000]);
    await node.pass(4_000);
    expect(await pull.deliveries).toEqual([]);
  });

  it("releases the jobs that were leased just as its worker cancelled it", async () => {
    const node = new Node();
    await node.put();
    const pull = node.service.pulls.pull(node.consumer, { max: 1, waitMs: 9_000 });
    await node.run();
    const publishing = node.run(...jobs("a"));
    pull.cancel();
    await publishing;
    expect([await pull.deliveries, short(await node.pull()), node.clock.nextTimerMs]).toEqual([
      [],
      "1#1",
      null,
    ]);
  });

  it("fails with consumer_not_found when its consumer is deleted", async () => {
    const node = new Node();
    await node.put();
    const { deliveries } = node.service.pulls.pull(node.consumer, { max: 1, waitMs: 9_000 });
    const failure = deliveries.catch(({ code }) => code);
    await node.run();
    await node.run({ kind: "delete-consumer", consumer: node.consumer.number });
    expect(await failure).toBe("consumer_not_found");
  });

  it("finds the messages of jobs whose positions are far apart", async () => {
    const node = new Node();
    await node.put();
    await node.run(...jobs(...Array(1_000).fill("a")));
    const all = await node.pull(1_000);
    await node.ack(
      ...all.map(({ receipt }, at) => ({ receipt, outcome: at % 100 ? "done" : "release" }) as const),
    );
    expect((await node.pull()).map(({ message }) => message.position)).toEqual(
      Array.from({ length: 10 }, (_, at) => 100 * at + 1),
    );
  });
});

describe("a dead letter", () => {
  it("is stored before the worker's acknowledgement returns, and can be redelivered as the original message", async () => {
    const node = new Node();
    await node.put();
    const properties = buildMessageProperties({
      ...EMPTY_PROPERTIES,
      userProperties: [["jangada-topic", "own"]],
    });
    await node.run(publish("jobs/a", { properties, contentType: "text/plain" }));
    const [first] = await node.pull();
    for (const reason of ["bad\0\nline", "again"]) {
      const [job] = reason === "again" ? await node.pull() : [first];
      expect(job).toMatchObject({
        id: "id-1",
        attempt: 1,
        message: { topic: { name: "jobs/a" }, properties },
      });
      await node.ack({ receipt: job!.receipt, outcome: "dead", reason });
      const letter = node.store.messages.at(-1)!;
      expect(letter).toMatchObject({ topic: { name: "$dead/c" }, contentType: "text/plain" });
      expect(readMessageProperties(letter.properties).userProperties.map((pair) => pair.join("="))).toEqual([
        "jangada-topic=own",
        "jangada-topic=jobs/a",
        "jangada-id=id-1",
        "jangada-offset=0",
        `jangada-timestamp=${START_MS}`,
        "jangada-attempts=1",
        `jangada-reason=${reason === "again" ? reason : "bad line"}`,
      ]);
      await node.put({}, { redrives: true });
    }
    await node.put({}, { seek: 99 });
    expect(short(await node.pull())).toBe("1#1");
  });
});

describe("a dead letter that is queued for redelivery", () => {
  async function buried(...commands: Parameters<Node["run"]>): Promise<Node> {
    const node = new Node();
    await node.put();
    await node.run(...commands);
    for (const { receipt } of await node.pull()) await node.ack({ receipt, outcome: "dead", reason: "no" });
    return node;
  }

  const ofRequest = { ...EMPTY_PROPERTIES, responseTopic: "answers" };

  it("is delivered even after its message's expiry, if it is not a request", async () => {
    const node = await buried(publish("jobs/a", { expiresAtMs: START_MS + 50 }));
    await node.pass(50);
    await node.put({}, { redrives: true });
    expect(await node.pull()).toMatchObject([{ id: "id-1", message: { expiresAtMs: 0 } }]);
  });

  it.each(["before", "after"])("is kept if its request expires %s the redrive", async (when) => {
    const properties = buildMessageProperties(ofRequest);
    const node = await buried(
      ...[50, 60_000].map((ms) => publish("jobs/a", { properties, expiresAtMs: START_MS + ms })),
    );
    if (when === "before") await node.pass(50);
    await node.put({}, { redrives: true });
    await node.pass(50);
    expect(await node.pull()).toMatchObject([{ id: "id-2", message: { expiresAtMs: START_MS + 60_000 } }]);
    await node.pass(1);
    expect(node.consumer.counts.dead).toBe(1);
    expect(node.store.messages.slice(2).map(({ expiresAtMs }) => expiresAtMs)).toEqual([0, 0, 0]);
  });

  it.each([0, START_MS + 60_000])(
    "keeps a jangada-expires-at property that its publisher set (%#)",
    async (expiresAtMs) => {
      const userProperties = [["jangada-expires-at", "1"] as const];
      const properties = buildMessageProperties({ ...ofRequest, userProperties });
      const node = await buried(publish("jobs/a", { properties, expiresAtMs }));
      await node.put({}, { redrives: true });
      expect(await node.pull()).toMatchObject([{ message: { properties, expiresAtMs } }]);
    },
  );
});

describe("push delivery", () => {
  const DOWN = { kind: "down", reason: "refused" } as const;
  const DONE = { kind: "done" } as const;

  async function pushing(...topics: string[]): Promise<Node> {
    const node = new Node();
    await node.put({ destination: "somewhere", order: "topic", maxAttempts: 2 });
    await node.run(...jobs(...topics));
    return node;
  }

  it("runs in parallel across topics, and in order within each topic", async () => {
    const node = await pushing("a", "a", "b");
    expect([await node.answer(DONE), await node.answer(DONE)]).toEqual(["1#1 3#1", "2#1"]);
    expect([node.consumer.size, node.clock.nextTimerMs]).toEqual([0, null]);
  });

  it("skips a message that expires while its connection is being opened", async () => {
    const node = await pushing();
    await node.run(publish("jobs/a", { expiresAtMs: START_MS + 1 }), ...jobs("a", "b"));
    await node.pass(1);
    for (const call of [...node.calls]) call.onConnected?.();
    await node.run();
    expect(await node.answer(DONE)).toBe("3#1 2#1");
    expect(node.consumer).toMatchObject({ size: 0, downSinceMs: 0, counts: { done: 2 } });
  });

  it("retries one message at a time during an outage, without counting those retries as attempts", async () => {
    const node = await pushing("a", "b");
    expect(await node.answer(DOWN)).toBe("1#1 2#1");
    expect(node.consumer).toMatchObject({ downSinceMs: START_MS, lastError: { message: "refused" } });
    const tries = [];
    for (let i = 0; i < 11; i += 1) {
      const pauseMs = node.clock.nextTimerMs!;
      await node.pass(pauseMs);
      tries.push(`${pauseMs / 1000}s ${await node.answer(i === 10 ? DONE : DOWN)}`);
    }
    expect(tries.join(", ")).toBe(
      "1s 1#1, 2s 2#1, 4s 1#1, 8s 2#1, 16s 1#1, 32s 2#1, 64s 1#1, 128s 2#1, 256s 1#1, 300s 2#1, 300s 1#1",
    );
    expect(await node.answer(DONE)).toBe("2#1");
    expect(node.consumer).toMatchObject({ downSinceMs: 0, counts: { done: 2, retried: 0, dead: 0 } });
  });

  it("waits for the endpoint's Retry-After, or until an operator resumes it", async () => {
    const node = await pushing("a");
    await node.answer({ ...DOWN, retryAfterMs: 900_000 });
    await node.pass(899_000);
    expect(node.calls).toEqual([]);
    await node.put({}, { isPaused: false });
    expect(short(node.calls)).toBe("1#1");
  });

  it("dead-letters a message that keeps failing, and pauses when the endpoint responds with 410", async () => {
    const node = await pushing("a", "a");
    await node.answer({ kind: "failed", reason: "500" });
    await node.pass(1_000);
    expect(await node.answer({ kind: "failed", reason: "500" })).toBe("1#2");
    expect(await node.answer({ kind: "gone", reason: "410" })).toBe("2#1");
    await node.pass(60_000);
    expect(node.consumer).toMatchObject({ isPaused: true, size: 1, counts: { dead: 1 } });
    expect([node.calls, node.consumer.open.size]).toEqual([[], 0]);
  });

  it("stops when the node loses leadership, and restarts when it leads again", async () => {
    const node = await pushing("a");
    for (const [leads, calls] of [
      [false, ""],
      [true, "1#1"],
    ] as const) {
      node.leads = leads;
      node.service.lookAtAll();
      await node.run();
      expect(short(node.calls)).toBe(calls);
    }
  });

  it("limits concurrent pushes per consumer and per node", async () => {
    const node = new Node();
    const settings = { destination: "somewhere", maxOpen: 300 };
    await node.run(...["c", "d", "e", "f", "g"].map((name) => put(node.driver.machine, name, settings)));
    await node.run(...jobs(...Array(300).fill("a")));
    expect(node.calls.length).toBe(limits.pushesMax);
    expect(node.calls.filter(({ consumer }) => consumer === "c").length).toBe(limits.pushesMax / 4);
    while (node.calls.length > 0) await node.answer(DONE);
    expect([...node.driver.machine.consumers.all()].map(({ counts }) => counts.done)).toEqual(
      Array(5).fill(300),
    );
  });
});
