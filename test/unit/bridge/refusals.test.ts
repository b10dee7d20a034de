/** Tests that a bridge turns a message into a dead letter only if the remote broker rejects it, and never because of an outage. */
import { describe, expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { type BridgeNode, linked, local, text } from "./played-bridge.ts";

const DAY_MS = 86_400_000;
const on = (topic: string, body: string) => publish(`jobs/${topic}`, { payload: Buffer.from(body) });

/** Plays the remote broker for `quarters` steps of 250 ms, accepting or rejecting each message. Returns the accepted payloads. */
async function play(
  node: BridgeNode,
  quarters: number,
  refuses: (body: string) => boolean,
): Promise<string[]> {
  const taken: string[] = [];
  for (let n = 0; n < quarters; n += 1) {
    while (node.link.sent.length > 0) {
      for (const message of node.link.sent.splice(0)) {
        if (!refuses(text(message))) taken.push(text(message));
        message.done(refuses(text(message)) ? "not authorized" : "");
      }
      await node.settle();
    }
    await node.settle(250);
  }
  return taken;
}

it("a rejected message is dead-lettered if another topic's message is accepted", async () => {
  const node = await linked();
  await node.run(on("no", "bad"), on("yes", "good"));
  expect(await play(node, 10, (body) => body === "bad")).toEqual(["good"]);
  expect(node.consumer).toMatchObject({ size: 0, counts: { dead: 1, done: 1 } });
  expect(node.messages.at(-1)?.topic.name).toBe("$dead/c");
});

it.each([1, 100])(
  "a rejected message is dead-lettered if a later one of its topic is accepted (window of %i)",
  async (sendMax) => {
    const node = await linked({}, { sendMax });
    await node.run(local("bad"), local("1"), local("2"));
    expect(await play(node, 20, (body) => body === "bad")).toEqual(["1", "2"]);
    expect(node.consumer).toMatchObject({ size: 0, counts: { dead: 1, done: 2 } });
  },
);

it("while the remote broker rejects everything, the backlog is kept in order", async () => {
  const node = await linked();
  await node.run(local("before"));
  await play(node, 1, () => false);
  await node.run(local("1"), local("2"), on("other", "x"), local("3"));
  await play(node, 400, () => true);
  expect(node.consumer.downSinceMs).toBeGreaterThan(0);
  expect(node.consumer).toMatchObject({ counts: { dead: 0 }, lastError: { message: "not authorized" } });
  expect((await play(node, 130, () => false)).filter((body) => body !== "x")).toEqual(["1", "2", "3"]);
  expect(node.consumer.counts).toMatchObject({ dead: 0, done: 5 });
});

it.each([1, 20])(
  "when one topic's rejected messages fill all %i job slots, a bridge still sends another topic",
  async (maxOpen) => {
    const node = await linked({ maxOpen });
    await node.run(...Array.from({ length: 200 }, () => on("no", "bad")), on("yes", "1"), on("yes", "2"));
    expect(await play(node, 1, (body) => body === "bad")).toEqual(["1", "2"]);
    expect([...node.consumer.failing()]).toMatchObject([{ reason: "not authorized" }]);
    // While other messages are accepted, the rejected topic's backlog is dead-lettered.
    for (let n = 0; n < 10; n += 1) {
      await node.run(on("yes", "more"));
      await play(node, 20, (body) => body === "bad");
    }
    expect(node.consumer).toMatchObject({ size: 0, counts: { dead: 200, done: 12 } });
  },
);

it("a bridge still sends an accepted topic when the remote broker rejects more topics than there are job slots", async () => {
  const node = await linked({ maxOpen: 20 });
  await node.run(...Array.from({ length: 300 }, (_, n) => on(`no/${n}`, "bad")), on("yes", "good"));
  expect(await play(node, 1, (body) => body === "bad")).toEqual(["good"]);
});

it("after three days in which everything is rejected, one message is dead-lettered", async () => {
  const node = await linked({ ackWaitMs: 5 * DAY_MS });
  await node.run(local("1"), local("2"));
  await play(node, 4, () => true);
  await node.settle(3 * DAY_MS - 60_000);
  await play(node, 4, () => true);
  expect(node.consumer.counts.dead).toBe(0);
  await node.settle(limits.outageMsMax);
  await play(node, 200, () => true);
  expect(node.consumer.counts.dead).toBe(1);
});

it("with maxOpen 1, a message that causes disconnects is dead-lettered after three days", async () => {
  const node = await linked({ maxOpen: 1 });
  await node.run(local("bad"), local("good"));
  const hangUp = async (times: number): Promise<void> => {
    for (let n = 0; n < times && node.consumer.counts.dead === 0; n += 1) {
      await node.hangUp(true);
      await node.settle(limits.outageMsMax);
      await node.accept();
    }
  };
  await hangUp(10);
  expect(node.consumer.counts.dead).toBe(0);
  await node.hangUp(true);
  await node.settle(3 * DAY_MS);
  await node.accept();
  await hangUp(2);
  expect([node.consumer.counts.dead, await node.puback()]).toEqual([1, "good"]);
});

it("a message is dead-lettered immediately if its rejection cannot be due to an outage", async () => {
  const node = await linked();
  await node.run(local("large"));
  node.link.sent.shift()?.done("too large", true);
  await node.settle();
  expect(node.consumer.counts.dead).toBe(1);
});

/** Returns a disconnected bridge with two unsent messages: a rejected one that awaits a retry, and the retained "new" behind it. */
async function withWaitingValue(): Promise<BridgeNode> {
  const node = await linked({ maxOpen: 1, maxAttempts: 100 });
  await node.run(local("bad"), local("new", { retain: true }));
  const isResting = () => [...node.consumer.failing()].some((it) => it.state === "resting" && it.attempt > 5);
  while (!isResting()) {
    await node.run(on("other", "x"));
    await play(node, 1, (body) => body === "bad");
  }
  await node.hangUp();
  await node.settle(2_000);
  expect([node.links.length, [...node.consumer.open], node.consumer.backlog]).toEqual([2, [], null]);
  return node;
}

it("on a new remote session, a retained message does not overtake its topic's queued messages", async () => {
  const node = await withWaitingValue();
  await node.accept({ isSessionNew: true });
  expect(await play(node, 8, (body) => body === "bad")).toEqual([]);
});

it("the remote broker's old retained copy does not replace a local retained message that is waiting to be sent", async () => {
  const node = await withWaitingValue();
  await node.accept({ replay: "first" });
  node.link.bring("old", { retain: true });
  await node.run();
  expect(text(node.driver.machine.retainedOf("jobs/a", 0)!)).toBe("new");
});

describe.each([
  ["in the table", 0],
  ["behind a bookmark", limits.laneJobsMax],
])("a retained message queued %s behind a rejected message", (_, between) => {
  /** Returns a bridge that is reconnecting. Its unsent messages wait in their topic's queue, behind a message that was rejected. */
  async function redialing(): Promise<BridgeNode> {
    const node = await linked();
    await node.run(publish("jobs/b", { payload: Buffer.from("sent"), retain: true }), local("bad"));
    await play(node, 40, (body) => body === "bad");
    await node.run(
      ...Array.from({ length: between }, () => local("between")),
      local("ours", { retain: true }),
    );
    await node.hangUp();
    await node.settle(limits.bridgePauseFirstMs);
    const { open, backlog, bookmarks } = node.consumer;
    expect([node.links.length, open.size, backlog, bookmarks.size]).toEqual([2, 0, null, Math.sign(between)]);
    return node;
  }

  it("is sent once, in order, to a broker that has lost its data", async () => {
    const node = await redialing();
    await node.accept({ isSessionNew: true });
    const taken = await play(node, 80, () => false);
    expect(taken.filter((body) => body !== "between")).toEqual(["sent", "bad", "ours"]);
  });

  it("is not overwritten by the remote broker's older retained copy", async () => {
    const node = await redialing();
    await node.accept({ replay: "flagged" });
    for (const topic of ["site/jobs/a", "site/jobs/b"]) node.link.bring("theirs", { topic, retain: true });
    await node.run();
    const retained = ["jobs/a", "jobs/b"].map((topic) => text(node.driver.machine.retainedOf(topic, 0)!));
    expect(retained).toEqual(["ours", "theirs"]);
  });
});
