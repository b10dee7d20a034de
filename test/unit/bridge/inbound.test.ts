/** Tests how a bridge stores the messages that it receives. */
import { describe, expect, it, vi } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import type { LinkTerms } from "../../../src/services/consumers/bridge/link.ts";
import { RETRY_MS } from "../../../src/services/queues/parts.ts";
import { type BridgeNode, dialing, linked, local, text } from "./played-bridge.ts";

const RETAIN = { retain: true };

it("a bridge acknowledges received messages in order after the commit, including messages that it did not store", async () => {
  const node = await linked();
  const { link } = node;
  link.bring("a", { expirySeconds: 7 });
  link.bring("unwanted", { topic: "other" });
  link.listener.received(null, () => link.acknowledged.push("echo"));
  expect(link.acknowledged).toEqual([]);
  await node.run();
  expect(link.acknowledged).toEqual(["a", "unwanted", "echo"]);
  expect(node.messages).toMatchObject([
    { topic: { name: "jobs/a" }, expiresAtMs: node.clock.nowMs() + 7_000 },
  ]);
  expect(node.consumer.counts).toMatchObject({ received: 1, refused: 1 });
});

it.each([
  ["its name", { topic: "site/jobs/\u0001" }],
  ["--max-payload-bytes", { payload: Buffer.alloc(1_025) }],
  ["its properties", { properties: Buffer.alloc(limits.messagePropertiesBytesMax + 1) }],
])(
  "a message that can never be stored becomes a dead letter, with an error that mentions %s",
  async (words, more) => {
    const node = await linked();
    node.link.bring("bad", more);
    node.link.bring("good");
    await node.run();
    expect(node.link.acknowledged).toEqual(["bad", "good"]);
    expect(node.messages.map(({ topic }) => topic.name)).toEqual(["$dead/$schema", "jobs/a"]);
    expect(node.consumer).toMatchObject({
      counts: { refused: 1 },
      lastError: { message: expect.stringContaining(words) },
    });
  },
);

it("a bridge does not acknowledge a message that it temporarily cannot store, so the remote broker keeps it", async () => {
  const node = await linked();
  [node.refuses, node.refusal] = ["receive", "not_ready"];
  node.link.bring("a");
  await node.run();
  expect(node.link).toMatchObject({ acknowledged: [], state: "closed" });
  expect(node.consumer.lastError?.message).toContain("waits at the other broker");
});

it("on a full disk, a bridge disconnects after a while so that the remote broker redelivers the unstored messages", async () => {
  const node = await linked();
  [node.refuses, node.refusal] = ["receive", "disk_full"];
  node.link.bring("a");
  node.refuses = null;
  node.link.bring("b");
  await node.run(local("ours"));
  expect([await node.puback(), node.messages.map(text)]).toEqual(["ours", ["ours"]]);
  await node.settle(10_000);
  expect(node.link).toMatchObject({ acknowledged: [], state: "closed" });
});

describe("a bridge whose node has a full write queue", () => {
  async function refused(): Promise<BridgeNode> {
    const node = await linked();
    [node.refuses, node.refusal] = ["receive", "overloaded"];
    node.link.bring("a");
    node.refuses = null;
    return node;
  }

  it("stops reading, and keeps its connection", async () => {
    const node = await refused();
    node.refuses = "receive";
    for (let tries = 0; tries < 3; tries += 1) await node.settle(RETRY_MS);
    expect(node.links).toMatchObject([{ state: "paused", acknowledged: [] }]);
  });

  it("stores what it has read in order once there is space, and reads on", async () => {
    const node = await refused();
    node.link.bring("b", { qos: 0 });
    await node.settle(RETRY_MS);
    expect(node.messages.map(text)).toEqual(["a", "b"]);
    expect(node.links).toMatchObject([{ state: "open", acknowledged: ["a", "b"] }]);
  });

  it("does not let a waiting message overtake one that then finds the disk full", async () => {
    const node = await refused();
    node.link.bring("b");
    const refuses = vi.fn<() => "receive" | null>(() => null).mockReturnValueOnce("receive");
    Object.defineProperty(node, "refuses", { get: refuses });
    node.refusal = "disk_full";
    node.clock.advance(RETRY_MS);
    await node.settle();
    expect([node.messages, node.link.acknowledged, node.link.state]).toEqual([[], [], "open"]);
  });

  it("leaves a waiting message to the next connection if this one ends", async () => {
    const node = await refused();
    await node.hangUp();
    await node.settle(RETRY_MS);
    expect(node.messages).toEqual([]);
  });
});

it("a bridge stops reading while it waits for its turn", async () => {
  const node = await linked();
  node.turns.stop();
  node.link.bring("a");
  node.link.bring("b");
  expect([node.link.state, node.turns.waiting]).toEqual(["paused", 1]);
  node.turns.resume();
  expect(node.link.state).toBe("open");
});

it("a bridge stops reading while its uncommitted messages exceed its Receive Maximum", async () => {
  const node = await linked();
  for (let n = 0; n < limits.bridgeReceiveMax; n += 1) node.link.bring("a");
  expect(node.link.state).toBe("open");
  node.link.bring("one too many");
  expect(node.link.state).toBe("paused");
  await node.settle();
  expect([node.link.state, node.link.acknowledged.length]).toEqual(["open", limits.bridgeReceiveMax + 1]);
});

describe("a retained message that a bridge receives just after subscribing", () => {
  const retainedAt = (node: BridgeNode) => text(node.driver.machine.retainedOf("jobs/a", 0)!);

  async function withUnsent(replay: LinkTerms["replay"]): Promise<BridgeNode> {
    const node = await dialing();
    await node.run(local("ours", RETAIN));
    await node.accept({ replay });
    return node;
  }

  it.each([
    ["flagged", "old", ["ours"], "ours"],
    ["mixed", "old", ["ours", "old"], "ours"],
    ["mixed", "ours", ["ours"], "ours"],
    ["none", "new", ["ours", "new"], "new"],
  ] as const)(
    "from a broker with retained replay mode %s, and with the payload %s, leaves the messages %j in the topic",
    async (replay, body, stream, retained) => {
      const node = await withUnsent(replay);
      node.link.bring(body, RETAIN);
      await node.run();
      expect([node.messages.map(text), retainedAt(node), node.link.acknowledged]).toEqual([
        stream,
        retained,
        [body],
      ]);
    },
  );

  it("replaces the local retained value if it is the second one on its topic", async () => {
    const node = await withUnsent("first");
    for (const body of ["old", "new"]) node.link.bring(body, RETAIN);
    await node.run();
    expect([node.messages.map(text), node.messages[1]?.retain, retainedAt(node)]).toEqual([
      ["ours", "old", "new"],
      false,
      "new",
    ]);
  });

  it("is always applied if it deletes the retained value", async () => {
    const node = await linked({}, { replay: "mixed" });
    node.link.bring("", { ...RETAIN, wasQueued: true });
    node.link.bring("", RETAIN);
    await node.run();
    expect(node.messages.map(text)).toEqual(["", ""]);
  });

  it("replaces the local retained value if it could be a reply to a message that the bridge just sent", async () => {
    const node = await linked({}, { replay: "first" });
    await node.run(local("ours", RETAIN));
    await node.puback();
    node.link.bring("theirs", RETAIN);
    await node.run();
    expect(retainedAt(node)).toBe("theirs");
  });

  it("replaces the local retained value if that value was acknowledged and a live message has arrived since", async () => {
    const node = await withUnsent("mixed");
    await node.puback();
    node.link.bring("live");
    node.link.bring("theirs", RETAIN);
    await node.run();
    expect(retainedAt(node)).toBe("theirs");
  });

  it("is stored as a new message after 5 idle seconds, even if it repeats the local value", async () => {
    const node = await withUnsent("first");
    await node.settle(5_000);
    node.link.bring("ours", RETAIN);
    await node.run();
    expect(node.messages.map(text)).toEqual(["ours", "ours"]);
  });
});
