/** Tests how a bridge sends messages to the remote broker. */
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { change, deny, grant, undeny, user } from "../access/changes.ts";
import { publish } from "../state-machine/fleet-commands.ts";
import { type BridgeNode, dialing, linked, local, text } from "./played-bridge.ts";

const locals = (bodies: string) => [...bodies].map((body) => local(body));

it("a bridge sends messages in order, and raises the number in flight from 1 to the Receive Maximum", async () => {
  const node = await linked({}, { sendMax: 3 });
  await node.run(...locals("abcdefghij"));
  expect(node.consumer.counts.done).toBe(0);
  const rounds = [];
  while (node.link.sent.length > 0) rounds.push(await node.puback());
  expect(rounds).toEqual(["a", "b c", "d e f", "g h i", "j"]);
  expect(node.consumer).toMatchObject({ size: 0, counts: { done: 10 } });
});

it("a topic keeps its order when it is denied for a moment while its messages wait to be sent", async () => {
  const node = await linked({}, { sendMax: 1 });
  await node.run(change(user("root", "@admins"), user("ann"), grant("ann", "read", "#")));
  await node.put({ user: "ann" });
  const other = (body: string) => publish("jobs/b", { payload: Buffer.from(body) });
  await node.run(other("x"), local("1"), other("y"), local("2"));
  await node.run(change(deny("ann", "read", "jobs/a")));
  const sent = [await node.puback()];
  await node.run(change(undeny("ann", "read", "jobs/a")));
  while (node.link.sent.length > 0) sent.push(await node.puback());
  expect(sent).toEqual(["x", "y", "1", "2"]);
});

it("a message is sent at QoS 1 with the prefix, its retain flag and its remaining expiry", async () => {
  const node = await dialing();
  const expiring = (ms: number) => ({ expiresAtMs: node.clock.nowMs() + ms });
  await node.run(local("over", expiring(1_000)), local("a", { qos: 0, retain: true, ...expiring(9_500) }));
  await node.settle(2_000);
  await node.accept();
  expect(node.link.sent).toMatchObject([{ topic: "site/jobs/a", qos: 1, retain: true, expirySeconds: 8 }]);
});

it("unacknowledged messages are resent on the next connection", async () => {
  const node = await linked();
  await node.run(...locals("abc"));
  await node.puback();
  await node.hangUp(true);
  await node.settle(limits.bridgePauseFirstMs);
  await node.accept();
  expect([await node.puback(), await node.puback(), node.consumer.counts.done]).toEqual(["b", "c", 3]);
});

/** Simulates a broker that disconnects on these messages. Returns the messages sent on each of `connections` connections. */
async function hangingUp(
  node: BridgeNode,
  bodies: string,
  connections: number,
  mayBeRefusal = true,
): Promise<string> {
  const story: string[] = [];
  while (story.length < connections) {
    let carried = "";
    for (let next = node.link.sent.shift(); next !== undefined; next = node.link.sent.shift()) {
      carried += text(next);
      if (bodies.includes(text(next))) break;
      next.done("");
      await node.settle();
    }
    story.push(carried);
    await node.hangUp(mayBeRefusal);
    await node.settle(limits.bridgePauseMsMax);
    await node.accept({ sendMax: 1 });
  }
  return story.join(" ");
}

it("a message that causes maxAttempts disconnects is dead-lettered once the remote broker accepts another message", async () => {
  const node = await linked({ maxAttempts: 3 });
  await node.run(...locals("ab"), publish("jobs/other", { payload: Buffer.from("c") }));
  expect(await hangingUp(node, "a", 4)).toBe("a a ca bc");
  expect(node.consumer.counts).toMatchObject({ dead: 1, done: 2 });
});

it("on a topic that already has a dead letter, two disconnects are enough to mark the next message as failing", async () => {
  const node = await linked({ maxAttempts: 5 });
  const other = (body: string) => publish("jobs/other", { payload: Buffer.from(body) });
  await node.run(local("a"), other("c"));
  await hangingUp(node, "a", 6);
  expect(node.consumer.counts).toMatchObject({ dead: 1, done: 1 });
  await node.run(local("b"));
  await hangingUp(node, "b", 1);
  expect([...node.consumer.failing()]).toEqual([]);
  await hangingUp(node, "b", 1);
  expect([...node.consumer.failing()]).toMatchObject([{ reason: expect.stringMatching(/^2 connections/) }]);
});

it.each([
  ["hangs up on every message", "abc", true],
  ["is lost for another reason", "a", false],
])("no message is dead-lettered while the remote broker %s", async (_, bodies, mayBeRefusal) => {
  const node = await linked({ maxAttempts: 2 });
  await node.run(...locals("abc"));
  await hangingUp(node, bodies, 8, mayBeRefusal);
  expect(await hangingUp(node, "", 1)).toMatch(/abc$/);
  expect(node.consumer.counts).toMatchObject({ dead: 0, done: 3 });
});

it("a PUBACK timeout closes the connection", async () => {
  const node = await linked({ ackWaitMs: 5_000 });
  await node.run(local("a"));
  await node.settle(4_999);
  expect(node.link.state).toBe("open");
  await node.settle(1);
  expect([node.link.state, node.consumer.lastError?.message]).toEqual([
    "closed",
    expect.stringContaining("within 5 s"),
  ]);
});

it("an acknowledgement that fails to commit is retried, and its message is not resent", async () => {
  const node = await linked();
  await node.run(local("a"));
  node.refuses = "ack";
  await node.puback();
  await node.run(local("b"));
  expect([await node.puback(), node.consumer.counts.done]).toEqual(["b", 0]);
  node.refuses = null;
  await node.settle(250);
  expect([node.link.sent, node.consumer.counts.done]).toEqual([[], 2]);
});

it("a bridge sends nothing until its node has confirmed that it is still the leader", async () => {
  const node = await dialing();
  await node.run(local("old"));
  node.isStalled = true;
  await node.accept();
  expect(node.link.sent).toEqual([]);
  node.isStalled = false;
  await node.run();
  expect(node.link.sent.map(text)).toEqual(["old"]);
});

/** Pauses and resumes a bridge so that job "a" is released only after job "b" has been leased. */
async function resumedEarly(maxOpen: number): Promise<BridgeNode> {
  const node = await linked();
  await node.run(local("a"));
  node.refuses = "ack";
  await node.put({}, { isPaused: true });
  await node.put({}, { isPaused: false });
  await node.run(local("b"));
  await node.put({ maxOpen });
  await node.accept();
  node.refuses = null;
  await node.settle(250);
  await node.settle();
  return node;
}

it.each([1, 10])(
  "a bridge that is paused and quickly resumed still sends its messages in order (maxOpen %i)",
  async (maxOpen) => {
    const node = await resumedEarly(maxOpen);
    expect([await node.puback(), await node.puback()]).toEqual(["a", "b"]);
  },
);

it("after a quick pause and resume, a bridge sends no message ahead of an earlier one that was rejected", async () => {
  const node = await resumedEarly(10);
  node.isStalled = true;
  expect(await node.puback("not authorized")).toBe("a");
  node.service.lookAtAll();
  await node.settle();
  expect(node.link.sent).toEqual([]);
});

it("a bridge never sends a received message back to the remote broker", async () => {
  const node = await linked();
  node.link.bring("theirs");
  await node.run(local("ours"));
  expect([await node.puback(), node.link.sent]).toEqual(["ours", []]);
  await node.put({}, { seek: 0 });
  expect([await node.puback(), node.link.sent]).toEqual(["ours", []]);
});
