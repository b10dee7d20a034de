/** A client that is behind and subscribes and unsubscribes all the same: however often it does, it stays, and each change counts from where it was made. */
import { beforeEach, expect, test } from "vitest";
import type { Peer } from "./support/peer.js";
import { options } from "./support/session.js";
import { Succession } from "./support/succession.js";

const CHANGES = 100;

let nodes: Succession;

beforeEach(() => {
  nodes = new Succession();
});

/** Payloads in the order in which they come to a client that takes one at a time. */
function takeAll(peer: Peer): string[] {
  const payloads: string[] = [];
  for (let came = peer.receive(); came.length > 0; came = peer.receive()) {
    payloads.push(...came.map((words) => words.split(" ")[2] ?? ""));
    peer.puback(...came.map((words) => Number(/id=(\d+)/.exec(words)?.[1])));
  }
  return payloads;
}

/** It has not acknowledged what it was sent, and there is more. */
function slow(isPersistent: boolean): Peer {
  const peer = nodes.connect({ isPersistent, receiveMax: 1 });
  peer.subscribe(options("first", 1));
  nodes.node.publish("first", { count: 2 });
  expect(peer.receive()).toEqual(["PUBLISH first m1 q1 id=1"]);
  return peer;
}

const say = (topic: string, payload: string): unknown =>
  nodes.node.publish(topic, { payload: Buffer.from(payload) });

/** For each topic a message before its SUBSCRIBE, and one after it. */
function subscribeToMany(peer: Peer): void {
  for (let i = 0; i < CHANGES; i += 1) {
    say(`t/${i}`, `early-${i}`);
    peer.subscribe(options(`t/${i}`, 1));
    say(`t/${i}`, `wanted-${i}`);
  }
}

const wanted = Array.from({ length: CHANGES }, (_, i) => `wanted-${i}`);

test("a session that is kept gets what came after each SUBSCRIBE, and nothing else", () => {
  const peer = slow(true);
  subscribeToMany(peer);
  peer.puback(1);
  expect(takeAll(peer)).toEqual(["m2", ...wanted]);
  expect(peer.failures).toEqual([]);
});

test("and the same from another node", () => {
  const peer = slow(true);
  subscribeToMany(peer);
  nodes.die();
  expect(takeAll(nodes.connect({ receiveMax: 1 }))).toEqual(["m1", "m2", ...wanted]);
});

test("one that is not kept gets the same", () => {
  const peer = slow(false);
  subscribeToMany(peer);
  peer.puback(1);
  expect(takeAll(peer)).toEqual(["m2", ...wanted]);
  expect(peer.failures).toEqual([]);
});

test.each([
  ["that is kept", true],
  ["that is not kept", false],
])("a topic for each request: a session %s gets nothing that came after UNSUBSCRIBE", (_, isPersistent) => {
  const peer = slow(isPersistent);
  for (let i = 0; i < CHANGES; i += 1) {
    peer.subscribe(options(`t/${i}`, 1));
    say(`t/${i}`, `wanted-${i}`);
    peer.unsubscribe(`t/${i}`);
    say(`t/${i}`, "late");
  }
  peer.puback(1);
  // Nor anything from before it that was not under way (MQTT 5.0, 3.10.4).
  expect(takeAll(peer)).toEqual(["m2"]);
  expect(peer.failures).toEqual([]);
});
