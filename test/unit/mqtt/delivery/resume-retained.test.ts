/** Tests the delivery of retained messages when a persistent session reconnects before it has received them all. */
import { beforeEach, describe, expect, test } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import type { Peer } from "./support/peer.ts";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

let nodes: Succession;

beforeEach(() => {
  nodes = new Succession();
});

describe("retained messages for a persistent session", () => {
  test("after a failover, delivery resumes where it stopped, and skips QoS 0 messages", () => {
    for (const topic of ["r/1", "r/2", "r/3"]) nodes.node.publish(topic, { retain: true });
    nodes.node.publish("r/0", { retain: true, qos: 0 });
    const before = nodes.connect({ receiveMax: 2 });
    before.subscribe(options("r/+", 1));
    nodes.node.publish("r/1");
    expect(before.receive()).toEqual(["PUBLISH r/1 m1 q1 id=1 retain", "PUBLISH r/2 m2 q1 id=2 retain"]);
    before.puback(1);
    nodes.commitProgress();
    nodes.die();
    const after = nodes.connect();
    expect(after.receive()).toEqual([
      "PUBLISH r/2 m2 q1 id=2 dup retain",
      "PUBLISH r/3 m3 q1 id=3 dup retain",
      "PUBLISH r/1 m5 q1 id=5 dup",
    ]);
    after.puback(2, 3, 5);
    nodes.commitProgress();
    expect(after.state).toMatchObject({ passes: [], live: { through: 5 } });
  });

  test("after a failover, pending PUBRELs are resent", () => {
    nodes.node.publish("r/1", { retain: true, qos: 2 });
    nodes.node.publish("r/2", { retain: true, qos: 2 });
    const before = nodes.connect();
    before.subscribe(options("r/+", 2));
    before.receive();
    before.pubrec(2);
    expect(before.receive()).toEqual(["PUBREL 2"]);
    nodes.die();
    const after = nodes.connect();
    expect(after.receive()).toEqual(["PUBREL 2", "PUBLISH r/1 m1 q2 id=1 dup retain"]);
  });

  describe("an in-flight QoS 2 message that no longer exists at reconnect", () => {
    const ways: readonly (readonly [string, () => void])[] = [
      ["replaced", () => nodes.node.publish("r/1", { retain: true, qos: 0 })],
      ["deleted", () => nodes.node.publish("r/1", { retain: true, qos: 0, payload: Buffer.alloc(0) })],
      ["deleted with its topic", () => nodes.node.perform({ kind: "delete-topic", topic: "r/1" })],
    ];

    /** Sets up a client that has received r/1 and r/2, and acknowledged neither. */
    function begin(): void {
      nodes.node.publish("r/1", { retain: true, qos: 2 });
      nodes.node.publish("r/2", { retain: true, qos: 2 });
      const before = nodes.connect();
      before.subscribe(options("r/+", 2));
      expect(before.receive()).toHaveLength(2);
    }

    test.each(ways)(
      "if %s while the client is offline, gets a PUBREL, and the other messages complete",
      (_, end) => {
        begin();
        nodes.die();
        end();
        const after = nodes.connect();
        after.delivery.exchanges.pubrec(2, 0);
        nodes.commitProgress();
        expect(after.receive().filter((words) => !words.startsWith("PUBLISH r/1"))).toEqual([
          "PUBLISH r/2 m2 q2 id=2 dup retain",
          "PUBREL 1",
          "PUBREL 2",
        ]);
        after.pubcomp(1, 2);
        nodes.commitProgress();
        expect(after.state.passes).toEqual([]);
      },
    );

    test.each(ways)("if %s while the client is connected, gets a PUBREL on the next connection", (_, end) => {
      begin();
      end();
      nodes.die();
      const after = nodes.connect();
      nodes.commitProgress();
      expect(after.receive()).toContain("PUBREL 1");
    });

    test.each(ways)("if %s while it waits to be resent, gets a PUBREL instead", (_, end) => {
      nodes.node.publish("r/0", { retain: true, qos: 2 });
      nodes.node.publish("r/1", { retain: true, qos: 2 });
      const before = nodes.connect();
      before.subscribe(options("r/+", 2));
      expect(before.receive()).toHaveLength(2);
      nodes.die();
      const after = nodes.connect({ receiveMax: 1 });
      expect(after.receive()).toEqual(["PUBLISH r/0 m1 q2 id=1 dup retain"]);
      end();
      after.pubrec(1);
      const packets = after.receive();
      expect(packets.filter((words) => !words.startsWith("PUBLISH"))).toEqual(["PUBREL 1", "PUBREL 2"]);
      expect(packets).not.toContain("PUBLISH r/1 m2 q2 id=2 dup retain");
      after.pubcomp(1, 2);
      nodes.commitProgress();
      expect(after.state.passes).toEqual([]);
    });

    test("gets a PUBREL, also if all in-flight messages were replaced", () => {
      begin();
      for (const topic of ["r/2", "r/1"]) nodes.node.publish(topic, { retain: true, qos: 0 });
      nodes.die();
      const after = nodes.connect();
      nodes.commitProgress();
      expect(after.receive()).toEqual(["PUBREL 1", "PUBREL 2"]);
    });

    test("still gets its PUBREL after a second failover without a PUBCOMP", () => {
      begin();
      nodes.node.publish("r/1", { retain: true, qos: 0 });
      nodes.die();
      nodes.connect();
      nodes.commitProgress();
      nodes.die();
      expect(nodes.connect().receive()[0]).toBe("PUBREL 1");
    });
  });

  test.each([
    ["live", {}],
    ["by a shared subscription", { share: "g" }],
  ])(
    "a replaced retained message that was also sent %s gets its PUBREL only after the client's PUBREC",
    (_, more) => {
      const before = nodes.connect();
      before.subscribe(options("r/+", 2, more));
      nodes.node.publish("r/1", { retain: true, qos: 2 });
      expect(before.receive()).toEqual(["PUBLISH r/1 m1 q2 id=1"]);
      before.subscribe(options("r/+", 2));
      nodes.node.publish("r/1", { retain: true, qos: 0 });
      nodes.die();
      const after = nodes.connect();
      nodes.commitProgress();
      expect(after.receive()).toEqual(["PUBLISH r/1 m1 q2 id=1 dup"]);
      after.pubrec(1);
      expect(after.receive()).toEqual(["PUBREL 1"]);
      after.pubcomp(1);
      nodes.commitProgress();
      // The retained copy cannot have been sent, because its packet id was in use.
      expect(after.receive()).toEqual([]);
      expect(after.state.passes).toEqual([]);
    },
  );

  test("delivery does not wait behind a backlog of unrelated live messages", () => {
    const peer = nodes.connect({ receiveMax: 1 });
    peer.subscribe(options("a", 1));
    nodes.node.publish("r/1", { retain: true });
    nodes.node.publish("a", { count: 3 });
    expect(peer.receive()).toEqual(["PUBLISH a m2 q1 id=2"]);
    peer.subscribe(options("r/+", 1));
    peer.puback(2);
    expect(peer.receive()).toEqual(["PUBLISH r/1 m1 q1 id=1 retain"]);
  });

  describe("with one acknowledgement outstanding", () => {
    /** Retains `count` messages, and returns a client that has received r/1 but not acknowledged it. */
    function begin(count: number): Peer {
      for (let i = 1; i <= count; i += 1) nodes.node.publish(`r/${i}`, { retain: true, qos: 2 });
      const peer = nodes.connect({ receiveMax: 1 });
      peer.subscribe(options("r/+", 2));
      expect(peer.receive()).toEqual(["PUBLISH r/1 m1 q2 id=1 retain"]);
      return peer;
    }

    test("many later messages that were replaced do not stall delivery", () => {
      const count = limits.unsettledMax + 10;
      const peer = begin(count);
      for (let i = 3; i <= count; i += 1) nodes.node.publish(`r/${i}`, { retain: true, qos: 0 });
      peer.pubrec(1);
      peer.receive();
      peer.pubcomp(1);
      nodes.commitProgress();
      expect(peer.receive()[0]).toBe("PUBLISH r/2 m2 q2 id=2 retain");
    });

    test("deleted messages do not grow the session state", () => {
      const count = 2 * limits.unsettledMax;
      const peer = begin(count);
      for (let i = 2; i <= count; i += 1) {
        nodes.node.publish(`r/${i}`, { retain: true, qos: 0, payload: Buffer.alloc(0) });
      }
      for (let round = 0; round < 20; round += 1) {
        peer.delivery.pump();
        nodes.commitProgress();
        peer.receive();
      }
      expect(peer.state.passes).toMatchObject([{ inflightThrough: count, done: [], gone: [] }]);
      expect(peer.state.inflight).toMatchObject([{ position: 1 }]);
    });
  });

  test("a message replaced before it is sent is skipped, and delivery still completes", () => {
    for (const topic of ["r/1", "r/2", "r/3"]) nodes.node.publish(topic, { retain: true, qos: 2 });
    const peer = nodes.connect({ receiveMax: 1 });
    peer.subscribe(options("r/+", 2));
    expect(peer.receive()).toEqual(["PUBLISH r/1 m1 q2 id=1 retain"]);
    nodes.node.publish("r/2", { retain: true, qos: 0 });
    peer.pubrec(1);
    peer.receive();
    peer.pubcomp(1);
    expect(peer.receive()).toEqual(["PUBLISH r/3 m3 q2 id=3 retain", "PUBLISH r/2 m4 q0"]);
    peer.pubrec(3);
    peer.receive();
    peer.pubcomp(3);
    nodes.commitProgress();
    expect(peer.state.passes).toEqual([]);
  });

  test("a subscription with no matching retained message leaves no pending state", () => {
    nodes.node.publish("r/1", { retain: true });
    const peer = nodes.connect();
    peer.subscribe(options("other/+", 1));
    peer.receive();
    nodes.commitProgress();
    expect(peer.state.passes).toEqual([]);
  });
});
