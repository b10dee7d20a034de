/** Tests that when a lagging client subscribes and unsubscribes many times, each change applies from the position where it was made. */
import { beforeEach, expect, test } from "vitest";
import type { Peer } from "./support/peer.ts";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

const CHANGES = 100;

let nodes: Succession;

beforeEach(() => {
  nodes = new Succession();
});

/** Receives and acknowledges everything, and returns the payloads in order. */
function takeAll(peer: Peer): string[] {
  const payloads: string[] = [];
  for (let came = peer.receive(); came.length > 0; came = peer.receive()) {
    payloads.push(...came.map((words) => words.split(" ")[2] ?? ""));
    peer.puback(...came.map((words) => Number(/id=(\d+)/.exec(words)?.[1])));
  }
  return payloads;
}

/** Returns a client with one unacknowledged message and another waiting. */
function slow(isPersistent: boolean): Peer {
  const peer = nodes.connect({ isPersistent, receiveMax: 1 });
  peer.subscribe(options("first", 1));
  nodes.node.publish("first", { count: 2 });
  expect(peer.receive()).toEqual(["PUBLISH first m1 q1 id=1"]);
  return peer;
}

const say = (topic: string, payload: string): unknown =>
  nodes.node.publish(topic, { payload: Buffer.from(payload) });

/** Subscribes to many topics. Each gets one message before its SUBSCRIBE, and one after. */
function subscribeToMany(peer: Peer): void {
  for (let i = 0; i < CHANGES; i += 1) {
    say(`t/${i}`, `early-${i}`);
    peer.subscribe(options(`t/${i}`, 1));
    say(`t/${i}`, `wanted-${i}`);
  }
}

const wanted = Array.from({ length: CHANGES }, (_, i) => `wanted-${i}`);

test("a lagging persistent session gets only the messages published after each SUBSCRIBE", () => {
  const peer = slow(true);
  subscribeToMany(peer);
  peer.puback(1);
  expect(takeAll(peer)).toEqual(["m2", ...wanted]);
  expect(peer.failures).toEqual([]);
});

test("after a failover, a lagging session gets only the messages published after each SUBSCRIBE", () => {
  const peer = slow(true);
  subscribeToMany(peer);
  nodes.die();
  expect(takeAll(nodes.connect({ receiveMax: 1 }))).toEqual(["m1", "m2", ...wanted]);
});

test("a lagging non-persistent session gets only the messages published after each SUBSCRIBE", () => {
  const peer = slow(false);
  subscribeToMany(peer);
  peer.puback(1);
  expect(takeAll(peer)).toEqual(["m2", ...wanted]);
  expect(peer.failures).toEqual([]);
});

test.each([
  ["persistent", true],
  ["non-persistent", false],
])("a lagging %s session gets no messages from topics that it has unsubscribed from", (_, isPersistent) => {
  const peer = slow(isPersistent);
  for (let i = 0; i < CHANGES; i += 1) {
    peer.subscribe(options(`t/${i}`, 1));
    say(`t/${i}`, `wanted-${i}`);
    peer.unsubscribe(`t/${i}`);
    say(`t/${i}`, "late");
  }
  peer.puback(1);
  // Messages from before the UNSUBSCRIBE are dropped too, unless they were already in flight (MQTT 5.0, 3.10.4).
  expect(takeAll(peer)).toEqual(["m2"]);
  expect(peer.failures).toEqual([]);
});
