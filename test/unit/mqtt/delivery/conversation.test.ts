/** Tests the packets that one client receives from one node when nothing fails. Packets are compared as text. */
import { beforeEach, describe, expect, test } from "vitest";
import { Replicated, TestNode } from "./support/node.ts";
import { type ConnectOptions, Peer, TestServer } from "./support/peer.ts";
import { options } from "./support/session.ts";

let node: TestNode;
let server: TestServer;

beforeEach(() => {
  node = new TestNode(new Replicated());
  server = new TestServer(node);
});

const connect = (more: ConnectOptions = {}): Peer => new Peer(server, more);

describe.each([{ isPersistent: true }, { isPersistent: false }])(
  "with a persistent session: $isPersistent",
  ({ isPersistent }) => {
    test("the QoS of a delivery is the lower of the message's and the subscription's", () => {
      const peer = connect({ isPersistent });
      peer.subscribe(options("a/#", 1));
      for (const qos of [0, 1, 2] as const) node.publish("a/b", { qos });
      expect(peer.receive()).toEqual([
        "PUBLISH a/b m1 q0",
        "PUBLISH a/b m2 q1 id=2",
        "PUBLISH a/b m3 q1 id=3",
      ]);
    });

    test("QoS 1: a PUBACK ends the exchange, and a duplicate PUBACK is ignored", () => {
      const peer = connect({ isPersistent });
      peer.subscribe(options("a", 1));
      node.publish("a");
      expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1"]);
      peer.delivery.exchanges.puback(1);
      peer.delivery.exchanges.puback(1);
      expect(peer.receive()).toEqual([]);
    });

    test("QoS 2: a PUBREC gets a PUBREL, and a PUBCOMP ends the exchange (MQTT-4.3.3)", () => {
      const peer = connect({ isPersistent });
      peer.subscribe(options("a", 2));
      node.publish("a", { qos: 2 });
      expect(peer.receive()).toEqual(["PUBLISH a m1 q2 id=1"]);
      peer.pubrec(1);
      expect(peer.receive()).toEqual(["PUBREL 1"]);
      peer.delivery.exchanges.pubcomp(1);
      peer.delivery.exchanges.pubcomp(1);
      expect(peer.receive()).toEqual([]);
    });

    test("a PUBREC with an error code ends the exchange", () => {
      const peer = connect({ isPersistent, receiveMax: 1 });
      peer.subscribe(options("a", 2));
      node.publish("a", { qos: 2, count: 2 });
      expect(peer.receive()).toEqual(["PUBLISH a m1 q2 id=1"]);
      peer.delivery.exchanges.pubrec(1, 0x97);
      peer.delivery.pump();
      expect(peer.receive()).toEqual(["PUBLISH a m2 q2 id=2"]);
    });

    test.each([
      [5, "PUBREL 9 0x92"],
      [4, "PUBREL 9"],
    ] as const)("a PUBREC with an unknown packet id gets a PUBREL, version %i", (level, answer) => {
      const peer = connect({ isPersistent, level });
      peer.delivery.exchanges.pubrec(9, 0);
      expect(peer.receive()).toEqual([answer]);
    });

    test.each([1, 2] as const)(
      "the number of messages in flight is limited by the client's Receive Maximum, at QoS %i",
      (qos) => {
        const peer = connect({ isPersistent, receiveMax: 2 });
        peer.subscribe(options("a", qos));
        node.publish("a", { qos, count: 4 });
        expect(peer.receive()).toEqual([`PUBLISH a m1 q${qos} id=1`, `PUBLISH a m2 q${qos} id=2`]);
        if (qos === 2) {
          peer.pubrec(2);
          expect(peer.receive()).toEqual(["PUBREL 2"]);
          peer.pubcomp(2);
        } else peer.puback(2);
        expect(peer.receive()).toEqual([`PUBLISH a m3 q${qos} id=3`]);
      },
    );

    test("QoS 0 messages are sent despite a full in-flight window, but never ahead of earlier messages (MQTT 5.0, 4.9)", () => {
      const peer = connect({ isPersistent, receiveMax: 1 });
      peer.subscribe(options("a", 1));
      for (const qos of [1, 0, 1, 0] as const) node.publish("a", { qos });
      expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1", "PUBLISH a m2 q0"]);
      peer.puback(1);
      expect(peer.receive()).toEqual(["PUBLISH a m3 q1 id=3", "PUBLISH a m4 q0"]);
    });

    test("retained messages are sent oldest first with the RETAIN flag, before any live message", () => {
      node.publish("a/2", { retain: true });
      node.publish("a/1", { retain: true });
      node.publish("a/3");
      const peer = connect({ isPersistent });
      peer.subscribe(options("a/+", 1));
      node.publish("a/2", { retain: true });
      expect(peer.receive()).toEqual([
        "PUBLISH a/2 m1 q1 id=1 retain",
        "PUBLISH a/1 m2 q1 id=2 retain",
        "PUBLISH a/2 m4 q1 id=4",
      ]);
    });

    test("with a full window, retained messages wait, and live messages wait behind them", () => {
      node.publish("a/1", { retain: true });
      node.publish("a/2", { retain: true });
      const peer = connect({ isPersistent, receiveMax: 1 });
      peer.subscribe(options("a/+", 1));
      node.publish("a/3");
      expect(peer.receive()).toEqual(["PUBLISH a/1 m1 q1 id=1 retain"]);
      peer.puback(1);
      expect(peer.receive()).toEqual(["PUBLISH a/2 m2 q1 id=2 retain"]);
      peer.puback(2);
      expect(peer.receive()).toEqual(["PUBLISH a/3 m3 q1 id=3"]);
    });

    test("a retained message deleted while it waits for the window is not sent", () => {
      node.publish("a/1", { retain: true });
      node.publish("a/2", { retain: true });
      const peer = connect({ isPersistent, receiveMax: 1 });
      peer.subscribe(options("a/+", 1));
      expect(peer.receive()).toEqual(["PUBLISH a/1 m1 q1 id=1 retain"]);
      node.publish("a/2", { retain: true, payload: Buffer.alloc(0) });
      peer.puback(1);
      expect(peer.receive()).toEqual(["PUBLISH a/2  q1 id=3"]);
    });

    test("after UNSUBSCRIBE, the filter's pending retained messages are not sent", () => {
      node.publish("a", { retain: true });
      node.publish("b", { retain: true });
      const peer = connect({ isPersistent, receiveMax: 1 });
      peer.subscribe(options("a", 1), options("b", 1));
      expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1 retain"]);
      peer.unsubscribe("b");
      peer.puback(1);
      expect(peer.receive()).toEqual([]);
    });

    test("MQTT 5 subscription identifiers, Retain As Published and No Local are honoured", () => {
      const peer = connect({ isPersistent });
      const { number } = peer.session;
      peer.subscribe(options("a/+", 1, { subscriptionId: 3, retainAsPublished: true }));
      peer.subscribe(options("a/b", 0, { subscriptionId: 300 }), options("n", 1, { noLocal: true }));
      node.publish("a/b", { retain: true });
      node.publish("n", { sessionNumber: number });
      node.publish("n", { sessionNumber: number + 1 });
      expect(peer.receive()).toEqual([
        "PUBLISH a/b m1 q1 id=1 retain subscriptionIdentifier=3",
        "PUBLISH a/b m1 q0 subscriptionIdentifier=300",
        "PUBLISH n m3 q1 id=3",
      ]);
    });

    test("properties are forwarded with the remaining expiry, and an expired message is not sent", () => {
      const nowMs = node.nowMs();
      const peer = connect({ isPersistent });
      peer.subscribe(options("a", 1));
      // These properties encode payload format 1 and the correlation data "x".
      const properties = Buffer.from([0x01, 1, 0x09, 0, 1, 0x78]);
      node.publish("a", { properties, contentType: "text/plain", expiresAtMs: nowMs + 10_000 });
      node.publish("a", { expiresAtMs: nowMs + 1_000 });
      node.replicated.clock.spend(2_500);
      expect(peer.receive()).toEqual([
        'PUBLISH a m1 q1 id=1 messageExpiryInterval=8 contentType="text/plain" payloadFormatIndicator=true correlationData={"type":"Buffer","data":[120]}',
      ]);
    });

    test("an MQTT 3.1.1 client gets the message without its properties", () => {
      const peer = connect({ isPersistent, level: 4 });
      peer.subscribe(options("a", 1));
      node.publish("a", { properties: Buffer.from([0x01, 1]), contentType: "text/plain", retain: true });
      expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1"]);
    });

    test("a packet over the Maximum Packet Size is dropped and counted (MQTT-3.1.2-24, 3.1.2-25)", () => {
      const peer = connect({ isPersistent, packetBytesMax: 12 });
      peer.subscribe(options("a", 1));
      node.publish("a");
      node.publish("a", { payload: Buffer.alloc(6) });
      node.publish("a");
      expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1", "PUBLISH a m3 q1 id=3"]);
      expect(server.metrics.of("dropped packet_too_large")).toBe(1);
    });

    test("a topic alias replaces a repeated name, up to the client's maximum (MQTT 5.0, 3.3.2.3.4)", () => {
      const peer = connect({ isPersistent, topicAliasMax: 1 });
      peer.subscribe(options("#", 1));
      for (const topic of ["a", "b", "a"]) node.publish(topic);
      expect(peer.receive()).toEqual([
        "PUBLISH a m1 q1 id=1 topicAlias=1",
        "PUBLISH b m2 q1 id=2",
        "PUBLISH  m3 q1 id=3 topicAlias=1",
      ]);
    });

    test("a topic alias is omitted if it would push the packet over the Maximum Packet Size", () => {
      const peer = connect({ isPersistent, topicAliasMax: 1, packetBytesMax: 13 });
      peer.subscribe(options("a", 1));
      for (const payload of ["m1", "five5", "longer"]) node.publish("a", { payload: Buffer.from(payload) });
      expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1 topicAlias=1", "PUBLISH a five5 q1 id=2"]);
      expect(server.metrics.of("dropped packet_too_large")).toBe(1);
    });

    test("while the socket buffer is full, messages wait and none is lost", () => {
      const peer = connect({ isPersistent });
      peer.subscribe(options("a", 0));
      peer.wire.backlogBytes = 1_000_000;
      node.publish("a", { count: 3 });
      expect(peer.receive()).toEqual([]);
      peer.wire.backlogBytes = 0;
      peer.delivery.pump();
      expect(peer.receive()).toEqual(["PUBLISH a m1 q0", "PUBLISH a m2 q0", "PUBLISH a m3 q0"]);
    });

    test("a subscription keeps delivering after its topic is deleted and recreated", () => {
      const peer = connect({ isPersistent });
      peer.subscribe(options("a", 1));
      node.publish("a");
      node.perform({ kind: "delete-topic", topic: "a" });
      node.publish("a");
      expect(peer.receive()).toEqual(["PUBLISH a m1 q1 id=1", "PUBLISH a m2 q1 id=2"]);
    });
  },
);
