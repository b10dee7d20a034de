/** Tests that a QoS 2 message expires only until its delivery begins (MQTT-3.3.2-5, MQTT-4.3.3-7). */
import { beforeEach, describe, expect, test } from "vitest";
import type { ConnectOptions, Peer } from "./support/peer.ts";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

let nodes: Succession;

beforeEach(() => {
  nodes = new Succession();
});

/** Publishes two messages that expire after a second. */
function publish(retain = false, qos: 1 | 2 = 2): void {
  for (const topic of ["t/1", "t/2"])
    nodes.node.publish(topic, { qos, retain, expiresAtMs: nodes.node.nowMs() + 1_000 });
}

const expire = (): void => nodes.state.clock.spend(5_000);
const expired = (): number => nodes.server.metrics.of("dropped expired");

/** Returns the client's packets once all commits are done, without the properties of a replay. */
function settled(peer: Peer): string[] {
  const packets = peer.receive();
  nodes.commitProgress();
  return [...packets, ...peer.receive()].map((words) => words.replace(/ userProperties=.*/, ""));
}

const SOURCES: readonly [name: string, flags: string, begin: (peer: Peer) => void][] = [
  [
    "an ordinary subscription",
    "",
    (peer) => {
      peer.subscribe(options("t/+", 2));
      publish();
    },
  ],
  [
    "a shared subscription",
    "",
    (peer) => {
      peer.subscribe(options("t/+", 2, { share: "s" }));
      publish();
    },
  ],
  [
    "a retained pass",
    " retain",
    (peer) => {
      publish(true);
      peer.subscribe(options("t/+", 2));
    },
  ],
  [
    "a replay",
    "",
    (peer) => {
      publish();
      const subscriptions = [options("t/+", 2)];
      nodes.node.perform({ kind: "subscribe", ...peer.speaker, subscriptions, historyAfter: 0 });
      peer.delivery.subscriptionsChanged();
    },
  ],
];

describe.each(SOURCES)("in %s", (_, flags, begin) => {
  describe.each<[string, (peer: Peer) => void]>([
    ["a disconnect", (peer) => peer.disconnect()],
    ["a half-open connection", (peer) => void peer.delivery.close()],
    ["a failover", () => nodes.die()],
  ])("after %s", (_, interrupt) => {
    test.each([4, 5] as const)("only the message that was sent outlives its expiry, at level %i", (level) => {
      const before = nodes.connect({ level, receiveMax: 1 });
      begin(before);
      expect(settled(before)).toEqual([expect.stringContaining("PUBLISH t/1 m1 q2 id=1")]);
      interrupt(before);
      expire();
      const after = nodes.connect({ level });
      const interval = level === 5 ? " messageExpiryInterval=1" : "";
      expect(settled(after)).toEqual([`PUBLISH t/1 m1 q2 id=1 dup${flags}${interval}`]);
      after.pubrec(1);
      expect(settled(after)).toEqual(["PUBREL 1"]);
      after.pubcomp(1);
      expect(settled(after)).toEqual([]);
      expect(after.state).toMatchObject({ inflight: [], passes: [], shared: [] });
    });
  });

  test("a message that expires while its delivery is being recorded gets neither PUBLISH nor PUBREL", () => {
    const peer = nodes.connect();
    const { node } = nodes;
    const submit = node.submit.bind(node);
    node.submit = (command, done) => {
      if (command.kind === "progress" && command.entries.some(({ inflight }) => inflight?.exchanges.length))
        expire();
      submit(command, done);
    };
    begin(peer);
    expect(settled(peer)).toEqual([]);
    expect(settled(peer)).toEqual([]);
    expect(peer.state).toMatchObject({ inflight: [], passes: [], shared: [] });
  });
});

/** Leaves a session to which both messages were sent, and reconnects to another node. */
function resumed(qos: 1 | 2, connect: ConnectOptions, beforeResume: () => void): Peer {
  const before = nodes.connect();
  before.subscribe(options("t/+", 2));
  publish(false, qos);
  expect(before.receive()).toHaveLength(2);
  nodes.die();
  beforeResume();
  return nodes.connect(connect);
}

test("a resent message is not counted or recorded as dropped", () => {
  const peer = resumed(2, {}, expire);
  expect(settled(peer)).toHaveLength(2);
  expect([expired(), peer.state.drops]).toEqual([0, []]);
});

test("a message that expires while it waits to be resent is still resent", () => {
  const peer = resumed(2, { receiveMax: 1 }, () => undefined);
  expect(peer.receive()).toHaveLength(1);
  expire();
  peer.pubrec(1);
  peer.receive();
  peer.pubcomp(1);
  expect(settled(peer)).toEqual(["PUBLISH t/2 m2 q2 id=2 dup messageExpiryInterval=1"]);
});

test("a resend that is queued behind a commit does not expire there", () => {
  const before = nodes.connect();
  before.subscribe(options("t/+", 2));
  nodes.node.publish("t/0", { qos: 1, expiresAtMs: nodes.node.nowMs() + 1 });
  publish();
  before.receive();
  nodes.die();
  nodes.state.clock.spend(500);
  const after = nodes.connect();
  nodes.node.isPrompt = false;
  after.delivery.exchanges.reporter.holdUntilCommit();
  expect(after.receive()).toEqual([]);
  expire();
  nodes.node.commit();
  expect(after.receive().map((words) => words.split(" ")[1])).toEqual(["t/1", "t/2"]);
});

test("an unacknowledged QoS 1 message still expires", () => {
  expect(settled(resumed(1, {}, expire))).toEqual([]);
  expect(expired()).toBe(2);
});

test("a retained message that had expired before the SUBSCRIBE is not sent after a failover", () => {
  nodes.node.publish("t/0", { retain: true });
  publish(true);
  expire();
  const before = nodes.connect({ receiveMax: 1 });
  before.wire.backlogBytes = Number.POSITIVE_INFINITY;
  before.subscribe(options("t/+", 2));
  nodes.die();
  expect(settled(nodes.connect())).toEqual(["PUBLISH t/0 m1 q1 id=1 dup retain"]);
});

test("a sent retained message with an expiry gets its PUBREL if it has been replaced", () => {
  publish(true);
  const before = nodes.connect();
  before.subscribe(options("t/+", 2));
  expect(settled(before)).toHaveLength(2);
  nodes.die();
  for (const topic of ["t/1", "t/2"]) nodes.node.publish(topic, { retain: true, qos: 0 });
  const after = nodes.connect({ receiveMax: 1 });
  expect(settled(after)).toEqual(["PUBREL 1", "PUBREL 2"]);
  after.pubcomp(1, 2);
  expect(settled(after)).toEqual([]);
  expect(after.state).toMatchObject({ inflight: [], passes: [] });
});
