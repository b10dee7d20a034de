/** Tests the packets that members of a shared subscription receive, once the state machine has assigned them messages. */
import { beforeEach, expect, test } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { Replicated, TestNode } from "./support/node.ts";
import { type ConnectOptions, Peer, TestServer } from "./support/peer.ts";
import { options } from "./support/session.ts";

let state: Replicated;
let node: TestNode;
let server: TestServer;

beforeEach(() => {
  state = new Replicated();
  node = new TestNode(state);
  server = new TestServer(node);
});

const member = (clientId: string, more: ConnectOptions = {}): Peer => new Peer(server, { clientId, ...more });

const share = (filter: string, qos: 0 | 1 | 2, more = {}) => options(filter, qos, { share: "s", ...more });

function commitProgress(): void {
  state.clock.advance(limits.progressPeriodMs);
  state.clock.advance(0);
}

test.each([{ isPersistent: true }, { isPersistent: false }])(
  "a shared subscription splits its messages evenly between its members (persistent session: $isPersistent)",
  ({ isPersistent }) => {
    const [one, two] = [member("one", { isPersistent }), member("two", { isPersistent })];
    for (const peer of [one, two]) peer.subscribe(share("a", 1));
    node.publish("a", { count: 4 });
    const words = [one.receive(), two.receive()];
    expect(words.map((each) => each.length)).toEqual([2, 2]);
    expect(words.flat().sort()).toEqual([1, 2, 3, 4].map((n) => `PUBLISH a m${n} q1 id=${n}`));
  },
);

test("a shared subscription delivers with each member's own QoS, subscription identifier and Retain As Published", () => {
  const peer = member("one");
  peer.subscribe(share("a", 1, { subscriptionId: 7, retainAsPublished: true }));
  node.publish("a", { qos: 2, retain: true });
  node.publish("a", { qos: 0 });
  expect(peer.receive()).toEqual([
    "PUBLISH a m1 q1 id=1 retain subscriptionIdentifier=7",
    "PUBLISH a m2 q0 subscriptionIdentifier=7",
  ]);
});

test("acknowledgements free capacity in both the member's window and the shared subscription", () => {
  const peer = member("one", { receiveMax: 2 });
  peer.subscribe(share("a", 1));
  node.publish("a", { count: limits.sharedOutstandingMax + 1 });
  const got: number[] = [];
  for (let turn = 0; turn <= limits.sharedOutstandingMax; turn += 1) {
    const ids = peer.receive().map((words) => Number(/id=(\d+)/.exec(words)?.[1]));
    expect(ids.length).toBeLessThanOrEqual(2);
    got.push(...ids);
    peer.puback(...ids);
    commitProgress();
  }
  expect(got).toEqual(Array.from({ length: limits.sharedOutstandingMax + 1 }, (_, index) => index + 1));
  expect(peer.state.shared).toEqual([]);
});

test("QoS 2: a committed PUBREC gets a PUBREL, and the exchange resumes after a failover", () => {
  const before = member("one");
  before.subscribe(share("a", 2));
  node.publish("a", { qos: 2, count: 2 });
  before.receive();
  before.pubrec(2);
  expect(before.receive()).toEqual(["PUBREL 2"]);
  node.die();
  node = new TestNode(state);
  server = new TestServer(node);
  const after = member("one");
  expect(after.receive()).toEqual(["PUBREL 2", "PUBLISH a m1 q2 id=1 dup"]);
  after.pubcomp(2);
  after.pubrec(1);
  expect(after.receive()).toEqual(["PUBREL 1"]);
  after.pubcomp(1);
  commitProgress();
  expect(after.state.shared).toEqual([]);
});

test("QoS 2: a non-persistent session gets its PUBREL without waiting for a commit", () => {
  const peer = member("one", { isPersistent: false });
  peer.subscribe(share("a", 2));
  node.publish("a", { qos: 2 });
  peer.receive();
  node.isPrompt = false;
  peer.pubrec(1);
  expect(peer.receive()).toEqual(["PUBREL 1"]);
});

test("when a member leaves a shared subscription, its unacknowledged messages go to another member", () => {
  const [one, two] = [member("one", { isPersistent: false }), member("two")];
  one.subscribe(share("a", 1));
  node.publish("a", { count: 2 });
  one.receive();
  one.puback(1);
  two.subscribe(share("a", 1));
  one.disconnect();
  expect(two.receive()).toEqual(["PUBLISH a m2 q1 id=2"]);
});

test("messages assigned before the last member unsubscribed are still sent (MQTT-3.10.4-3)", () => {
  const peer = member("one", { receiveMax: 1 });
  peer.subscribe(share("a", 1));
  node.publish("a", { count: 2 });
  expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1"]);
  peer.unsubscribe("a", "s");
  node.publish("a");
  peer.puback(1);
  expect(peer.receive()).toEqual(["PUBLISH a m2 q1 id=2"]);
});

test("an expired shared message is resent at QoS 2, but not at QoS 1", () => {
  const before = member("one");
  before.subscribe(share("a", 2));
  node.publish("a", { qos: 2, expiresAtMs: node.nowMs() + 1_000 });
  node.publish("a", { qos: 1, expiresAtMs: node.nowMs() + 1_000 });
  before.receive();
  before.disconnect();
  state.clock.spend(2_000);
  const after = member("one");
  expect(after.receive()).toEqual(["PUBLISH a m1 q2 id=1 dup messageExpiryInterval=1"]);
  after.pubrec(1);
  expect(after.receive()).toEqual(["PUBREL 1"]);
  after.pubcomp(1);
  commitProgress();
  expect(after.state.shared).toEqual([]);
});

test("shared subscription messages that are on disk are read together, and sent in order", async () => {
  const before = member("one");
  before.subscribe(share("a", 2));
  node.publish("a", { qos: 2, count: 2 });
  before.receive();
  before.disconnect();
  state.store.recentAbove = 100;
  const after = member("one");
  expect(after.receive()).toEqual([]);
  await state.store.land();
  expect(after.receive()).toEqual(["PUBLISH a m1 q2 id=1 dup", "PUBLISH a m2 q2 id=2 dup"]);
});

test("the QoS 0 queue of a slow shared subscriber is bounded, and dropped messages are counted", () => {
  const peer = member("one");
  peer.subscribe(share("a", 0));
  peer.wire.backlogBytes = 1_000_000;
  node.publish("a", { qos: 0, count: limits.sharedWaitingMax + 3 });
  peer.wire.backlogBytes = 0;
  peer.delivery.pump();
  expect(peer.receive()).toHaveLength(limits.sharedWaitingMax);
  expect(server.metrics.of("dropped slow_member")).toBe(3);
});

test("a message matching a shared and an ordinary subscription is sent twice, with two packet ids", () => {
  const peer = member("one");
  peer.subscribe(share("a", 1), options("a", 1));
  node.publish("a");
  expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1", "PUBLISH a m1 q1 id=65535"]);
});

test("a slow shared subscriber that unsubscribes is not sent its queued QoS 0 messages", () => {
  const peer = member("one");
  peer.subscribe(share("a", 0));
  peer.wire.backlogBytes = 1_000_000;
  node.publish("a", { qos: 0, count: 3 });
  peer.unsubscribe("a", "s");
  peer.wire.backlogBytes = 0;
  peer.delivery.pump();
  expect(peer.receive()).toEqual([]);
});
