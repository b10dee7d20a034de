/** Tests deliveries that need a substitute packet id, because the id derived from their position is already in use. */

import { beforeEach, describe, expect, test } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { OLDEST_SERVING_VERSION } from "../../../../src/state-machine/cluster-version.ts";
import type { Peer } from "./support/peer.ts";
import { options } from "./support/session.ts";
import { Succession } from "./support/succession.ts";

let nodes: Succession;

beforeEach(() => {
  nodes = new Succession();
});

/** Advances the position so that the next message derives the same packet id as the first. */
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

describe.each(kinds)(
  "a client with an unacknowledged job, protocol level $level, QoS $qos",
  ({ level, qos }) => {
    test.each(["live", "retained", "shared"])(
      "gets a %s message under a substitute packet id if the usual id is still in use",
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
  },
);

test("a substitute packet id is committed before it is sent, and later messages wait behind it", () => {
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
  "in cluster version %i, a message dropped by UNSUBSCRIBE is not resent under a packet id that a later message uses",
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

test("the session state stores one unacknowledged message, but not the thousands acknowledged after it", () => {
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

describe.each([1, 2] as const)(
  "overlapping subscriptions with different subscription identifiers, QoS %i",
  (qos) => {
    const both = [options("x/#", qos, { subscriptionId: 1 }), options("x/a", qos, { subscriptionId: 2 })];
    const first = (flags = "") => `PUBLISH x/a m1 q${qos} id=1${flags} subscriptionIdentifier=1`;
    const second = (flags = "") => `PUBLISH x/a m1 q${qos} id=65535${flags} subscriptionIdentifier=2`;

    test.each([true, false])(
      "get a copy each, within Receive Maximum (persistent session: %s)",
      (isPersistent) => {
        const peer = nodes.connect({ isPersistent, receiveMax: 1 });
        peer.subscribe(...both);
        nodes.node.publish("x/a", { qos });
        expect(peer.receive()).toEqual([first()]);
        complete(peer, qos, 1);
        expect(peer.receive()).toEqual([second()]);
      },
    );

    test.each(["", " retain"])("after a failover, resend only the unacknowledged copy%s", (retain) => {
      const peer = nodes.connect();
      if (retain) nodes.node.publish("x/a", { qos, retain: true });
      for (const subscription of both) peer.subscribe(subscription);
      if (!retain) nodes.node.publish("x/a", { qos });
      expect(peer.receive()).toEqual([first(retain), second(retain)]);
      complete(peer, qos, 1);
      nodes.die();
      expect(nodes.connect().receive()).toEqual([second(` dup${retain}`)]);
    });

    test("send the second copy of a large message only when the socket drains", () => {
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

    test("complete the acknowledgement of both copies if the topic is deleted during a failover", () => {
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

    test("share one packet in cluster version 2, which is still resent as one packet after an upgrade", () => {
      nodes = new Succession(2);
      const peer = nodes.connect();
      peer.subscribe(...both);
      nodes.node.publish("x/a", { qos });
      expect(peer.receive()).toEqual([`PUBLISH x/a m1 q${qos} id=1 subscriptionIdentifier=[1,2]`]);
      nodes.state.adopt(OLDEST_SERVING_VERSION);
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
  },
);

describe("overlapping subscriptions with the same subscription identifier", () => {
  const both = [options("x/#", 1, { subscriptionId: 7 }), options("x/a", 2, { subscriptionId: 7 })];
  const packet = (words: string) => `PUBLISH x/a m1 ${words} subscriptionIdentifier=7`;

  test("get a copy each, and after a failover resend only the unacknowledged copy", () => {
    const peer = nodes.connect();
    peer.subscribe(...both);
    nodes.node.publish("x/a", { qos: 2 });
    expect(peer.receive()).toEqual([packet("q1 id=1"), packet("q2 id=65535")]);
    complete(peer, 1, 1);
    nodes.die();
    expect(nodes.connect().receive()).toEqual([packet("q2 id=65535 dup")]);
  });

  test("resend each copy with its original RETAIN flag", () => {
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

  test("resend a message as one packet with the same id, if an older release sent it as one packet", () => {
    const peer = nodes.connect();
    peer.subscribe(...both);
    // Fill the socket, so that the session records nothing as in flight. An older release left the same state after one PUBLISH.
    peer.wire.backlogBytes = 1_000_000;
    nodes.node.publish("x/a", { qos: 2 });
    nodes.die();
    expect(nodes.connect().receive()).toEqual([packet("q2 id=1 dup")]);
  });
});
