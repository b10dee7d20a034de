import { expect, it } from "vitest";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

it("after a failover to a node that has kept more history, a client gets no messages older than one it already received", () => {
  const nodes = new Succession();
  const { node, state } = nodes;
  node.publish("a", { qos: 2 });
  state.store.trim(node.topics.get("a")!.id, 1);
  const first = nodes.connect();
  node.perform({ kind: "subscribe", ...first.speaker, subscriptions: [options("a", 2)], historyAfter: 0 });
  first.delivery.subscriptionsChanged();
  first.receive();
  node.publish("a", { qos: 2 });
  expect(first.receive()).toEqual(["PUBLISH a m2 q2 id=2"]);
  nodes.die();
  state.store.trimmed.clear();
  expect(nodes.connect().receive()).toEqual(["PUBLISH a m2 q2 id=2 dup"]);
});
