/**
 * Tests subscription changes by a lagging client. An UNSUBSCRIBE drops that filter's unsent messages, and leaves other
 * subscriptions alone (MQTT 5.0, 3.10.4). A repeated SUBSCRIBE loses no message (MQTT-3.8.4-4).
 */
import { beforeEach, describe, expect, test } from "vitest";
import type { Peer } from "./support/peer.ts";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

let nodes: Succession;

beforeEach(() => {
  nodes = new Succession();
});

/** Receives and acknowledges everything at QoS 1, committing progress as it goes. Returns the packets as text. */
function takeAll(peer: Peer): string[] {
  const all: string[] = [];
  for (let came = peer.receive(); came.length > 0; came = peer.receive()) {
    all.push(...came);
    peer.puback(...came.map((words) => Number(/id=(\d+)/.exec(words)?.[1])));
    nodes.commitProgress();
  }
  return all;
}

/** Returns a subscriber to `#` with one unacknowledged message and three more waiting. */
function behind(isPersistent: boolean, qos: 1 | 2 = 1): Peer {
  const peer = nodes.connect({ isPersistent, receiveMax: 1 });
  peer.subscribe(options("#", qos));
  nodes.node.publish("a", { count: 2, qos });
  nodes.node.publish("b", { count: 2, qos });
  expect(peer.receive()).toEqual([`PUBLISH a m1 q${qos} id=1`]);
  return peer;
}

describe.each([{ isPersistent: true }, { isPersistent: false }])(
  "a lagging client (persistent session: $isPersistent)",
  ({ isPersistent }) => {
    test("gets no more messages for an unsubscribed filter, and all messages for a new one", () => {
      const peer = behind(isPersistent);
      peer.subscribe(options("new", 1));
      nodes.node.publish("a");
      nodes.node.publish("new");
      peer.unsubscribe("#");
      nodes.node.publish("new");
      peer.puback(1);
      nodes.commitProgress();
      expect(takeAll(peer)).toEqual(["PUBLISH new m6 q1 id=6", "PUBLISH new m7 q1 id=7"]);
    });

    test("still gets messages that another of its filters matches", () => {
      const peer = nodes.connect({ isPersistent, receiveMax: 1 });
      peer.subscribe(options("#", 1), options("b", 1));
      nodes.node.publish("a", { count: 2 });
      nodes.node.publish("b", { count: 2 });
      expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1"]);
      peer.unsubscribe("#");
      peer.puback(1);
      expect(takeAll(peer)).toEqual(["PUBLISH b m3 q1 id=3", "PUBLISH b m4 q1 id=4"]);
    });

    test("misses nothing when it subscribes to a filter again, with other options", () => {
      const peer = behind(isPersistent);
      peer.subscribe(options("#", 1, { subscriptionId: 5, retainHandling: 2 }));
      nodes.node.publish("a");
      peer.puback(1);
      expect(takeAll(peer).map((words) => words.split(" ")[2])).toEqual(["m2", "m3", "m4", "m5"]);
    });

    test("after unsubscribing and resubscribing, gets only messages published after the new SUBSCRIBE", () => {
      const peer = behind(isPersistent);
      peer.subscribe(options("new", 1));
      peer.unsubscribe("#");
      nodes.node.publish("a");
      peer.subscribe(options("#", 1, { retainHandling: 2 }));
      nodes.node.publish("a");
      peer.puback(1);
      nodes.commitProgress();
      expect(takeAll(peer)).toEqual(["PUBLISH a m6 q1 id=6"]);
    });
  },
);

test("messages dropped by UNSUBSCRIBE are not delivered after a failover", () => {
  const peer = behind(true);
  peer.subscribe(options("new", 1));
  peer.unsubscribe("#");
  nodes.node.publish("new");
  peer.disconnect();
  nodes.die();
  // The first message was in flight before the UNSUBSCRIBE, so it is resent.
  expect(takeAll(nodes.connect())).toEqual(["PUBLISH a m1 q1 id=1 dup", "PUBLISH new m5 q1 id=5"]);
});

test("messages dropped by UNSUBSCRIBE stay dropped after a resubscribe and a failover", () => {
  const peer = behind(true);
  peer.subscribe(options("a", 1, { retainHandling: 2 }));
  peer.unsubscribe("#");
  peer.unsubscribe("a");
  peer.subscribe(options("a", 1, { retainHandling: 2 }));
  nodes.node.publish("a");
  // The connection ends before the first message is acknowledged.
  expect(peer.receive()).toEqual([]);
  peer.disconnect();
  nodes.die();
  const next = nodes.connect();
  expect(takeAll(next).map((words) => words.split(" ")[2])).toEqual(["m1", "m5"]);
});

test("after UNSUBSCRIBE, a new subscription's messages are sent without waiting for the old subscription's PUBACKs", () => {
  const peer = nodes.connect();
  peer.subscribe(options("#", 1));
  nodes.node.publish("a");
  expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1"]);
  peer.wire.backlogBytes = 1_000_000;
  nodes.node.publish("a", { count: 2 });
  peer.unsubscribe("#");
  peer.subscribe(options("new", 1));
  nodes.node.publish("new");
  peer.wire.backlogBytes = 0;
  peer.delivery.pump();
  expect(peer.receive()).toEqual(["PUBLISH new m4 q1 id=4"]);
  nodes.die();
  expect(takeAll(nodes.connect())).toEqual(["PUBLISH a m1 q1 id=1 dup", "PUBLISH new m4 q1 id=4 dup"]);
});

test("a QoS 2 exchange in flight at UNSUBSCRIBE is completed on the next connection", () => {
  const peer = behind(true, 2);
  peer.unsubscribe("#");
  peer.disconnect();
  const next = nodes.connect();
  expect(next.receive()).toEqual(["PUBLISH a m1 q2 id=1 dup"]);
  next.pubrec(1);
  nodes.commitProgress();
  expect(next.receive()).toEqual(["PUBREL 1"]);
  next.pubcomp(1);
  nodes.commitProgress();
  expect(next.state.subscriptions).toEqual([]);
});
