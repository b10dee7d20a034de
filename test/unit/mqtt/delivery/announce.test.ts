/** Tests the delivery of `$SYS` messages. They are not stored, so each is either sent immediately or dropped. */
import { beforeEach, expect, it } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { NO_PROPERTIES } from "../../../../src/state-machine/command.ts";
import type { StoredMessage } from "../../../../src/state-machine/message.ts";
import { FilterSet } from "../../../../src/topics/filter-set.ts";
import { Replicated, TestNode } from "./support/node.ts";
import { type ConnectOptions, Peer, TestServer } from "./support/peer.ts";

let server: TestServer;
beforeEach(() => {
  server = new TestServer(new TestNode(new Replicated()));
});

const message = (name: string, text: string): StoredMessage => ({
  position: 0,
  offset: 0,
  topic: { id: 0, name },
  timestampMs: 0,
  payload: Buffer.from(text),
  contentType: "",
  qos: 0,
  retain: true,
  expiresAtMs: 0,
  properties: NO_PROPERTIES,
  sessionNumber: 0,
  publisher: null,
});
const MESSAGES = [message("$SYS/a", "1"), message("$SYS/b", "2")];
const all = (change: object = {}) => new FilterSet([{ filter: "$SYS/#", qos: 2, ...change }]);
const peer = (options: ConnectOptions = {}): Peer => new Peer(server, { isPersistent: false, ...options });

it("a $SYS message has the RETAIN flag only right after a subscribe or with Retain As Published", () => {
  const client = peer();
  client.delivery.announce(MESSAGES, all(), true);
  expect(client.wire.take()).toEqual(["PUBLISH $SYS/a 1 q0 retain", "PUBLISH $SYS/b 2 q0 retain"]);
  client.delivery.announce(MESSAGES, all({ subscriptionId: 5 }), false);
  expect(client.wire.take()).toEqual([
    "PUBLISH $SYS/a 1 q0 subscriptionIdentifier=5",
    "PUBLISH $SYS/b 2 q0 subscriptionIdentifier=5",
  ]);
  client.delivery.announce(MESSAGES, all({ retainAsPublished: true }), false);
  expect(client.wire.take()).toEqual(["PUBLISH $SYS/a 1 q0 retain", "PUBLISH $SYS/b 2 q0 retain"]);
});

it("matching $SYS messages are sent immediately in one write, and others are skipped", () => {
  const client = peer();
  const before = client.wire.writes;
  client.delivery.announce(MESSAGES, new FilterSet([{ filter: "$SYS/b", qos: 0 }]), true);
  expect(client.wire.take()).toEqual(["PUBLISH $SYS/b 2 q0 retain"]);
  client.delivery.announce(MESSAGES, all(), true);
  expect(client.wire.writes - before).toBe(2);
});

it("$SYS messages use topic aliases if the client allows them", () => {
  const client = peer({ topicAliasMax: 1 });
  client.delivery.announce(MESSAGES, all(), true);
  client.delivery.announce(MESSAGES, all(), false);
  expect(client.wire.take()).toEqual([
    "PUBLISH $SYS/a 1 q0 retain topicAlias=1",
    "PUBLISH $SYS/b 2 q0 retain",
    "PUBLISH  1 q0 topicAlias=1",
    "PUBLISH $SYS/b 2 q0",
  ]);
});

it("$SYS messages carry full topic names while other clients use up the node's topic aliases", () => {
  server.context.aliases.free = 2;
  const first = peer({ clientId: "first", topicAliasMax: 10 });
  const second = peer({ clientId: "second", topicAliasMax: 10 });
  for (const client of [first, second]) client.delivery.announce(MESSAGES, all(), false);
  expect(second.wire.take()).toEqual(["PUBLISH $SYS/a 1 q0", "PUBLISH $SYS/b 2 q0"]);
  first.delivery.close();
  second.delivery.announce(MESSAGES, all(), false);
  expect(second.wire.take()).toEqual([
    "PUBLISH $SYS/a 1 q0 topicAlias=1",
    "PUBLISH $SYS/b 2 q0 topicAlias=2",
  ]);
});

it("$SYS messages are dropped and counted if the client is slow or its packet limit is too small", () => {
  const slow = peer({ clientId: "slow" });
  slow.wire.backlogBytes = limits.subscriberBufferBytesMax;
  slow.delivery.announce(MESSAGES, all(), true);
  expect([slow.wire.take(), server.metrics.of("dropped slow_watcher")]).toEqual([[], 2]);
  const narrow = peer({ clientId: "narrow", packetBytesMax: 10 });
  narrow.delivery.announce(MESSAGES, all(), true);
  expect([narrow.wire.take(), server.metrics.of("dropped packet_too_large")]).toEqual([[], 2]);
});

it("no $SYS message is sent after the connection closes", () => {
  const client = peer();
  client.delivery.close();
  client.delivery.announce(MESSAGES, all(), true);
  expect(client.wire.take()).toEqual([]);
});
