/** Tests the packets that a persistent session receives when it reconnects, to the same node or after a failover. */

import { beforeEach, describe, expect, test } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { publishOf } from "../../commands/arbitrary-command.ts";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

let nodes: Succession;

beforeEach(() => {
  nodes = new Succession();
});

describe("after a clean disconnect", () => {
  test("messages published while offline are delivered, and acknowledged ones are not resent", () => {
    const before = nodes.connect();
    before.subscribe(options("a", 1));
    nodes.node.publish("a");
    expect(before.receive()).toEqual(["PUBLISH a m1 q1 id=1"]);
    before.puback(1);
    before.disconnect();
    nodes.node.publish("a");
    expect(nodes.connect().receive()).toEqual(["PUBLISH a m2 q1 id=2"]);
  });

  test("DUP is set only on messages that were sent but not acknowledged (MQTT-4.4.0-1)", () => {
    const before = nodes.connect({ receiveMax: 2 });
    before.subscribe(options("a", 1));
    nodes.node.publish("a", { count: 3 });
    before.receive();
    before.puback(2);
    expect(before.receive()).toEqual(["PUBLISH a m3 q1 id=3"]);
    before.disconnect();
    nodes.node.publish("a");
    expect(nodes.connect().receive()).toEqual([
      "PUBLISH a m1 q1 id=1 dup",
      "PUBLISH a m3 q1 id=3 dup",
      "PUBLISH a m4 q1 id=4",
    ]);
  });

  test("QoS 0 messages are not resent, and those published while offline are dropped and counted", () => {
    const before = nodes.connect();
    before.subscribe(options("a", 1));
    nodes.node.publish("a", { qos: 0 });
    expect(before.receive()).toEqual(["PUBLISH a m1 q0"]);
    before.disconnect();
    nodes.node.publish("a", { qos: 0, count: 2 });
    nodes.node.publish("a");
    const after = nodes.connect();
    expect(after.receive()).toEqual(["PUBLISH a m4 q1 id=4"]);
    expect(nodes.server.metrics.of("dropped offline")).toBe(2);
    nodes.node.publish("a", { qos: 0 });
    expect(after.receive()).toEqual(["PUBLISH a m5 q0"]);
  });

  test("only the QoS 0 messages that a slow client had not been sent are counted as dropped", () => {
    const before = nodes.connect();
    before.subscribe(options("a", 1));
    nodes.node.publish("a");
    nodes.node.publish("a", { qos: 0, count: 4 });
    expect(before.receive()).toHaveLength(5);
    before.wire.backlogBytes = 1_000_000;
    nodes.node.publish("a", { qos: 0, count: 3 });
    before.disconnect();
    expect(nodes.connect().receive()).toEqual(["PUBLISH a m1 q1 id=1 dup"]);
    expect(nodes.server.metrics.of("dropped offline")).toBe(3);
  });

  test("a non-persistent session gets no earlier messages", () => {
    const before = nodes.connect({ isPersistent: false });
    before.subscribe(options("a", 1));
    nodes.node.publish("a");
    before.receive();
    before.disconnect();
    nodes.node.publish("a");
    expect(nodes.connect({ isPersistent: false }).receive()).toEqual([]);
  });
});

describe("after a node crash", () => {
  test("QoS 1: messages whose acknowledgement was not committed are resent in order", () => {
    const before = nodes.connect();
    before.subscribe(options("a", 1));
    nodes.node.publish("a", { count: 3 });
    before.receive();
    before.puback(2);
    nodes.commitProgress();
    before.puback(1);
    nodes.die();
    expect(nodes.connect().receive()).toEqual(["PUBLISH a m1 q1 id=1 dup", "PUBLISH a m3 q1 id=3 dup"]);
  });

  test("QoS 2: PUBREL waits for the PUBREC's commit, and only the PUBREL is resent (MQTT-4.3.3)", () => {
    const before = nodes.connect();
    before.subscribe(options("a", 2));
    nodes.node.publish("a", { qos: 2, count: 3 });
    before.receive();
    nodes.node.isPrompt = false;
    before.pubrec(2, 1);
    expect(before.receive()).toEqual([]);
    nodes.node.commit();
    expect(before.receive()).toEqual(["PUBREL 2", "PUBREL 1"]);
    nodes.die();
    const after = nodes.connect();
    expect(after.receive()).toEqual(["PUBREL 2", "PUBREL 1", "PUBLISH a m3 q2 id=3 dup"]);
    after.pubcomp(2, 1);
    after.pubrec(3);
    expect(after.receive()).toEqual(["PUBREL 3"]);
    after.pubcomp(3);
    nodes.commitProgress();
    expect(after.state.live).toMatchObject({ through: 3, done: [], received: [] });
  });

  test("a message whose PUBREC was not committed is resent", () => {
    const before = nodes.connect();
    before.subscribe(options("a", 2));
    nodes.node.publish("a", { qos: 2 });
    before.receive();
    nodes.node.isPrompt = false;
    before.pubrec(1);
    before.receive();
    nodes.die();
    expect(nodes.connect().receive()).toEqual(["PUBLISH a m1 q2 id=1 dup"]);
  });

  test("a PUBREC gets its PUBREL even if the first commit attempt is rejected", () => {
    const peer = nodes.connect();
    peer.subscribe(options("a", 2));
    nodes.node.publish("a", { qos: 2 });
    peer.receive();
    nodes.node.refusal = "not_ready";
    peer.pubrec(1);
    expect(peer.receive()).toEqual([]);
    nodes.node.refusal = null;
    nodes.state.clock.advance(1_000);
    expect(peer.receive()).toEqual(["PUBREL 1"]);
  });

  test("without an in-flight table,  a packet id is reused only after the previous message's acknowledgement is committed", () => {
    nodes = new Succession(2);
    const peer = nodes.connect();
    peer.subscribe(options("a", 1));
    nodes.node.publish("a");
    expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1"]);
    nodes.node.publish("other", { count: 65_534 });
    nodes.node.publish("a");
    peer.receive();
    peer.puback(1);
    expect(peer.receive()).toEqual([]);
    nodes.commitProgress();
    expect(peer.receive()).toEqual(["PUBLISH a m65536 q1 id=1"]);
  });

  test("an in-flight QoS 2 message over the new Maximum Packet Size gets a PUBREL instead", () => {
    const before = nodes.connect();
    before.subscribe(options("a", 2));
    nodes.node.publish("a", { qos: 2, payload: Buffer.alloc(50) });
    before.receive();
    nodes.die();
    expect(nodes.connect({ packetBytesMax: 30 }).receive()).toEqual(["PUBREL 1"]);
    expect(nodes.server.metrics.of("dropped packet_too_large")).toBe(1);
  });
});

describe("subscription changes", () => {
  test("each subscription covers the messages between its SUBSCRIBE and its UNSUBSCRIBE", () => {
    const before = nodes.connect({ receiveMax: 1 });
    before.subscribe(options("a", 1));
    nodes.node.publish("a");
    nodes.node.publish("b");
    before.receive();
    before.subscribe(options("b", 1, { subscriptionId: 5 }));
    nodes.node.publish("a");
    nodes.node.publish("b");
    before.unsubscribe("a");
    nodes.node.publish("a");
    nodes.node.publish("b");
    nodes.die();
    expect(nodes.connect().receive()).toEqual([
      "PUBLISH a m1 q1 id=1 dup",
      "PUBLISH a m3 q1 id=3 dup",
      "PUBLISH b m4 q1 id=4 dup subscriptionIdentifier=5",
      "PUBLISH b m6 q1 id=6 dup subscriptionIdentifier=5",
    ]);
  });

  test("a message that follows the SUBSCRIBE in the same log entry is delivered", () => {
    const peer = nodes.connect();
    peer.subscribe(options("a", 1));
    nodes.node.isPrompt = false;
    const subscribe = (filter: string): void => {
      nodes.node.submit({ kind: "subscribe", ...peer.speaker, subscriptions: [options(filter, 1)] }, () =>
        peer.delivery.subscriptionsChanged(),
      );
    };
    const publish = (topic: string) => nodes.node.submit(publishOf(topic, topic), () => undefined);
    publish("b");
    subscribe("b");
    publish("b");
    publish("a");
    subscribe("c");
    publish("c");
    nodes.node.commit();
    expect(peer.receive()).toEqual(["PUBLISH b b q1 id=2", "PUBLISH a a q1 id=3", "PUBLISH c c q1 id=4"]);
  });
});

describe("a session's delivery progress", () => {
  test("is committed in one command with that of all other clients in the same period", () => {
    const peers = Array.from({ length: 20 }, (_, index) => nodes.connect({ clientId: `c${index}` }));
    for (const peer of peers) peer.subscribe(options("a", 1));
    nodes.node.publish("a", { count: 10 });
    for (const peer of peers) peer.receive();
    const before = nodes.node.submitted.length;
    for (const peer of peers) for (let id = 1; id <= 10; id += 1) peer.puback(id);
    nodes.commitProgress();
    expect(nodes.node.submitted.slice(before)).toMatchObject([{ kind: "progress" }]);
    for (const peer of peers) expect(peer.state.live).toMatchObject({ through: 10, done: [] });
  });

  test("is committed rarely while the session is idle, and only if new messages were published", () => {
    const peer = nodes.connect();
    peer.subscribe(options("a", 1));
    nodes.node.publish("other", { count: 5 });
    peer.receive();
    const before = nodes.node.submitted.length;
    nodes.state.clock.advance(limits.cursorPeriodMs);
    nodes.state.clock.advance(0);
    expect(peer.state.live.through).toBe(5);
    nodes.state.clock.advance(10 * limits.cursorPeriodMs);
    expect(nodes.node.submitted.length - before).toBe(1);
  });

  test("is committed promptly after UNSUBSCRIBE, so that the state drops the ended subscriptions", () => {
    const peer = nodes.connect();
    for (const topic of ["reply/1", "reply/2"]) {
      peer.subscribe(options(topic, 0));
      nodes.node.publish(topic, { qos: 0 });
      expect(peer.receive()).toHaveLength(1);
      peer.unsubscribe(topic);
    }
    expect(peer.state.subscriptions).toHaveLength(2);
    nodes.commitProgress();
    expect(peer.state.subscriptions).toEqual([]);
  });

  test("without an in-flight table,  stalls after a bounded number of messages if one PUBACK is missing", () => {
    nodes = new Succession(2);
    const peer = nodes.connect();
    peer.subscribe(options("a", 1));
    nodes.node.publish("a", { count: 10_000 });
    let sent = 0;
    for (;;) {
      const ids = peer.receive().map((words) => Number(/id=(\d+)/.exec(words)?.[1]));
      if (ids.length === 0) break;
      sent += ids.length;
      peer.puback(...ids.filter((id) => id !== 1));
      nodes.commitProgress();
    }
    expect(sent).toBeLessThanOrEqual(limits.unsettledMax + limits.inflightMax);
    expect(peer.state.live.done).toHaveLength(sent - 1);
    peer.puback(1);
    nodes.commitProgress();
    expect(peer.receive().length).toBeGreaterThan(0);
  });

  test("is ignored if it comes from a connection that has been taken over", () => {
    const before = nodes.connect();
    before.subscribe(options("a", 2));
    nodes.node.publish("a", { qos: 2 });
    before.receive();
    nodes.node.isPrompt = false;
    before.pubrec(1);
    nodes.state.clock.turn();
    const displaced = nodes.node.pending.splice(0);
    const after = nodes.connect();
    expect(after.receive()).toEqual(["PUBLISH a m1 q2 id=1 dup"]);
    nodes.node.pending.push(...displaced);
    nodes.node.commit();
    expect(before.receive()).toEqual([]);
    expect(after.state.live.received).toEqual([]);
  });
});

test("messages removed by retention are counted as dropped, and delivery continues after them", () => {
  const before = nodes.connect();
  before.subscribe(options("a", 1));
  before.disconnect();
  nodes.node.publish("a", { count: 5 });
  nodes.state.store.trim(1, 3);
  expect(nodes.connect().receive()).toEqual(["PUBLISH a m4 q1 id=4", "PUBLISH a m5 q1 id=5"]);
  expect(nodes.server.metrics.of("dropped trimmed")).toBe(3);
});
