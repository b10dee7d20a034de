/** Deliveries that cannot have their derived packet identifier: behind a job that stays open, and further copies of a message. */
import { beforeEach, describe, expect, test } from "vitest";
import { limits } from "../../../../src/base/limits/limits.js";
import type { Peer } from "./support/peer.js";
import { options } from "./support/session.js";
import { Succession } from "./support/succession.js";

let nodes: Succession;

beforeEach(() => {
  nodes = new Succession();
});

/** The next message has the derived identifier of the first. */
const goRound = () => nodes.node.publish("other", { count: 65_535 - nodes.node.head });

function complete(peer: Peer, qos: 1 | 2, ...ids: number[]): void {
  if (qos === 1) peer.puback(...ids);
  else {
    peer.pubrec(...ids);
    expect(peer.receive()).toEqual(ids.map((id) => `PUBREL ${id}`));
    peer.pubcomp(...ids);
  }
  nodes.commitProgress();
}

const kinds = ([4, 5] as const).flatMap((level) => ([1, 2] as const).map((qos) => ({ level, qos })));

describe.each(kinds)("a worker with an open job, level $level, QoS $qos", ({ level, qos }) => {
  test.each(["live", "retained", "shared"])(
    "gets a %s message whose identifier the job has, also from the next node",
    (source) => {
      const workers = [true, false].map((isPersistent) =>
        nodes.connect({ level, isPersistent, clientId: `${isPersistent}` }),
      );
      for (const worker of workers) worker.subscribe(options("job", qos));
      nodes.node.publish("job", { qos });
      for (const worker of workers) expect(worker.receive()).toEqual([`PUBLISH job m1 q${qos} id=1`]);
      goRound();
      const retain = source === "retained" ? " retain" : "";
      if (retain) nodes.node.publish("next", { qos, retain: true });
      for (const [index, worker] of workers.entries())
        worker.subscribe(options("next", qos, { share: source === "shared" ? `g${index}` : "" }));
      if (!retain) nodes.node.publish("next", { qos });
      const next = `PUBLISH next m65536 q${qos} id=65535`;
      for (const worker of workers) expect(worker.receive()).toEqual([`${next}${retain}`]);
      nodes.die();
      const back = nodes.connect({ level, clientId: "true" });
      expect(back.receive().sort()).toEqual([`PUBLISH job m1 q${qos} id=1 dup`, `${next} dup${retain}`]);
      complete(back, qos, 65_535, 1);
      expect(back.state).toMatchObject({ inflight: [], passes: [], shared: [], live: { through: 65_536 } });
    },
  );
});

test("another identifier is committed before it is sent, and later messages keep their place behind it", () => {
  const peer = nodes.connect();
  peer.subscribe(options("a", 2));
  nodes.node.publish("a", { qos: 2 });
  goRound();
  peer.receive();
  nodes.node.isPrompt = false;
  nodes.node.publish("a", { qos: 2 });
  nodes.node.publish("a", { qos: 0 });
  expect(peer.receive()).toEqual([]);
  nodes.node.commit();
  expect(peer.receive()).toEqual(["PUBLISH a m65536 q2 id=65535", "PUBLISH a m65537 q0"]);
});

test.each([2, 3])(
  "behaviour %i: a message that was given up never takes the identifier of a later one",
  (behaviour) => {
    nodes = new Succession(behaviour);
    const peer = nodes.connect();
    peer.subscribe(options("a", 2));
    peer.wire.backlogBytes = 1_000_000;
    nodes.node.publish("a", { qos: 2 });
    peer.receive();
    peer.unsubscribe("a");
    goRound();
    nodes.node.publish("r", { qos: 2, retain: true });
    peer.wire.backlogBytes = 0;
    peer.delivery.pump();
    peer.receive();
    peer.subscribe(options("r", 2));
    nodes.node.isPrompt = false;
    expect(peer.receive()).toEqual([]);
    nodes.commitProgress();
    nodes.node.commit();
    expect(peer.receive()).toEqual(["PUBLISH r m65536 q2 id=1 retain"]);
    nodes.die();
    expect(nodes.connect().receive()).toEqual(["PUBLISH r m65536 q2 id=1 dup retain"]);
  },
);

test("the state has the open job, not the thousands that were done after it", () => {
  const peer = nodes.connect();
  peer.subscribe(options("a", 1));
  nodes.node.publish("a", { count: 10_000 });
  let sent = 0;
  for (let came = peer.receive(); came.length > 0; came = peer.receive()) {
    sent += came.length;
    complete(peer, 1, ...came.map((words) => Number(words.split("=")[1])).filter((id) => id !== 1));
    expect(peer.state.live.done.length).toBeLessThanOrEqual(256);
  }
  expect(sent).toBe(10_000);
  nodes.node.publish("a");
  peer.receive();
  complete(peer, 1, 10_001);
  expect(nodes.node.submitted.at(-1)).not.toHaveProperty("entries.0.inflight");
  expect(peer.state.inflight).toMatchObject([{ position: 1, packetId: 1 }]);
  nodes.die();
  expect(nodes.connect().receive()).toEqual(["PUBLISH a m1 q1 id=1 dup"]);
});

describe.each([1, 2] as const)("subscriptions with different identifiers, QoS %i", (qos) => {
  const both = [options("x/#", qos, { subscriptionId: 1 }), options("x/a", qos, { subscriptionId: 2 })];
  const first = (flags = "") => `PUBLISH x/a m1 q${qos} id=1${flags} subscriptionIdentifier=1`;
  const second = (flags = "") => `PUBLISH x/a m1 q${qos} id=65535${flags} subscriptionIdentifier=2`;

  test.each([true, false])("get a copy each, within Receive Maximum; kept: %s", (isPersistent) => {
    const peer = nodes.connect({ isPersistent, receiveMax: 1 });
    peer.subscribe(...both);
    nodes.node.publish("x/a", { qos });
    expect(peer.receive()).toEqual([first()]);
    complete(peer, qos, 1);
    expect(peer.receive()).toEqual([second()]);
  });

  test.each(["", " retain"])("the next node sends only the copy that is open%s", (retain) => {
    const peer = nodes.connect();
    if (retain) nodes.node.publish("x/a", { qos, retain: true });
    for (const subscription of both) peer.subscribe(subscription);
    if (!retain) nodes.node.publish("x/a", { qos });
    expect(peer.receive()).toEqual([first(retain), second(retain)]);
    complete(peer, qos, 1);
    nodes.die();
    expect(nodes.connect().receive()).toEqual([second(` dup${retain}`)]);
  });

  test("a further copy of a large message waits for the socket", () => {
    const peer = nodes.connect();
    peer.subscribe(...both);
    const send = peer.wire.send.bind(peer.wire);
    peer.wire.send = (bytes) => {
      peer.wire.backlogBytes += bytes.length;
      send(bytes);
    };
    nodes.node.publish("x/a", { qos: 0, payload: Buffer.alloc(500_000) });
    expect(peer.receive()).toHaveLength(1);
    peer.wire.backlogBytes = 0;
    peer.delivery.pump();
    expect(peer.receive()).toHaveLength(1);
  });

  test("copies whose topic was deleted meanwhile are ended", () => {
    const peer = nodes.connect();
    peer.subscribe(...both);
    nodes.node.publish("x/a", { qos });
    peer.receive();
    nodes.die();
    nodes.node.perform({ kind: "delete-topic", topic: "x/a" });
    const back = nodes.connect();
    nodes.state.clock.advance(limits.cursorPeriodMs);
    expect(back.receive()).toEqual(qos === 1 ? [] : ["PUBREL 1", "PUBREL 65535"]);
    back.pubcomp(1, 65_535);
    nodes.commitProgress();
    expect(back.state.inflight).toEqual([]);
  });

  test("one packet beside older nodes; that exchange stays one when the group has moved on", () => {
    nodes = new Succession(2);
    const peer = nodes.connect();
    peer.subscribe(...both);
    nodes.node.publish("x/a", { qos });
    expect(peer.receive()).toEqual([`PUBLISH x/a m1 q${qos} id=1 subscriptionIdentifier=[1,2]`]);
    nodes.state.adopt(3);
    for (const _ of ["before the session has an in-flight table", "after"]) {
      nodes.die();
      expect(nodes.connect().receive()).toEqual([
        `PUBLISH x/a m1 q${qos} id=1 dup subscriptionIdentifier=[1,2]`,
      ]);
    }
    const last = nodes.connect();
    last.receive();
    nodes.node.publish("x/a", { qos });
    expect(last.receive()).toHaveLength(2);
  });
});

describe("subscriptions with the same identifier", () => {
  const both = [options("x/#", 1, { subscriptionId: 7 }), options("x/a", 2, { subscriptionId: 7 })];
  const packet = (words: string) => `PUBLISH x/a m1 ${words} subscriptionIdentifier=7`;

  test("get a copy each, and the next node sends only the copy that is open", () => {
    const peer = nodes.connect();
    peer.subscribe(...both);
    nodes.node.publish("x/a", { qos: 2 });
    expect(peer.receive()).toEqual([packet("q1 id=1"), packet("q2 id=65535")]);
    complete(peer, 1, 1);
    nodes.die();
    expect(nodes.connect().receive()).toEqual([packet("q2 id=65535 dup")]);
  });

  test("are resent with the RETAIN flag that they had", () => {
    const peer = nodes.connect();
    peer.subscribe(
      options("x/#", 1, { subscriptionId: 7 }),
      options("x/a", 1, { subscriptionId: 7, retainAsPublished: true }),
    );
    nodes.node.publish("x/a", { retain: true });
    const sent = peer.receive();
    expect(sent).toEqual([packet("q1 id=1 retain"), packet("q1 id=65535 retain")]);
    nodes.die();
    expect(nodes.connect().receive()).toEqual(sent.map((words) => words.replace("retain", "dup retain")));
  });

  test("the single exchange of an older release stays one, and takes no other packet identifier", () => {
    const peer = nodes.connect();
    peer.subscribe(...both);
    // The state of a session that was sent one canonical PUBLISH: its in-flight table is empty.
    peer.wire.backlogBytes = 1_000_000;
    nodes.node.publish("x/a", { qos: 2 });
    nodes.die();
    expect(nodes.connect().receive()).toEqual([packet("q2 id=1 dup")]);
  });
});
