/** Tests that a QoS 2 exchange is completed even if its message is removed while the client is offline. */
import { describe, expect, test } from "vitest";
import type { Peer } from "./support/peer.ts";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

describe.each<[string, (nodes: Succession, peer: Peer) => void]>([
  ["the connection closes", (_, peer) => peer.disconnect()],
  ["the connection is left half open", () => undefined],
  ["the node crashes", (nodes) => nodes.die()],
])("when %s before PUBREC", (_, interrupt) => {
  test.each<[string, (nodes: Succession) => unknown]>([
    ["the topic is deleted", ({ node }) => node.perform({ kind: "delete-topic", topic: "a" })],
    ["the backlog is dropped", ({ state }) => state.store.trim(1, 2)],
  ])("and %s, a QoS 2 client gets PUBREL when it reconnects", (_, remove) => {
    const nodes = new Succession();
    const before = nodes.connect();
    before.subscribe(options("a", 2));
    nodes.node.publish("a", { qos: 2, count: 2 });
    expect(before.receive()).toEqual(["PUBLISH a m1 q2 id=1", "PUBLISH a m2 q2 id=2"]);
    interrupt(nodes, before);
    nodes.state.clock.advance(0);
    remove(nodes);
    // Reconnect to another node, which has no cached copy of the messages.
    nodes.die();
    const after = nodes.connect();
    expect(after.receive()).toEqual(["PUBREL 1", "PUBREL 2"]);
    after.pubcomp(1, 2);
    nodes.commitProgress();
    expect(after.state).toMatchObject({ inflight: [], live: { through: 2 } });
  });
});
