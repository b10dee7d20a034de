/** Tests shared subscribers (workers): fairness between their subscriptions, prefetching, and the return of unsent messages. */

import { beforeEach, describe, expect, test } from "vitest";
import { limits } from "../../../../src/base/limits/limits.ts";
import { sharedCounts } from "../../../support/counts.ts";
import { Replicated, TestNode } from "./support/node.ts";
import { type ConnectOptions, Peer, TestServer } from "./support/peer.ts";
import { options } from "./support/session.ts";

let state: Replicated;
let node: TestNode;
let server: TestServer;

function begin(behaviour?: number): void {
  state = new Replicated(behaviour);
  node = new TestNode(state);
  server = new TestServer(node);
}

beforeEach(() => begin());

const share = (filter: string, qos: 0 | 1 | 2) => options(filter, qos, { share: "s" });
const range = (from: number, to: number): string[] =>
  Array.from({ length: to - from + 1 }, (_, index) => `m${from + index}`);

/** A client that completes its messages one at a time, oldest first. */
class Worker extends Peer {
  readonly topics: string[] = [];
  readonly payloads: string[] = [];
  readonly #open: { readonly id: number; readonly qos: number }[] = [];

  constructor(clientId: string, more: ConnectOptions, ...subscriptions: ReturnType<typeof options>[]) {
    super(server, { clientId, ...more });
    this.subscribe(...subscriptions);
    this.read();
  }

  read(): void {
    for (const words of this.receive()) {
      const [kind, topic = "", payload = "", qos = "", id = ""] = words.split(" ");
      if (kind !== "PUBLISH") continue;
      this.topics.push(topic);
      this.payloads.push(payload);
      if (qos !== "q0") this.#open.push({ id: Number(id.slice(3)), qos: Number(qos.slice(1)) });
    }
  }

  /** Completes up to `count` messages, each in `ms`. */
  work(count: number, ms = 1): void {
    this.read();
    for (let left = count; left > 0; left -= 1) {
      const next = this.#open.shift();
      if (next === undefined) return;
      state.clock.advance(ms);
      if (next.qos === 1) this.puback(next.id);
      else {
        this.pubrec(next.id);
        this.read();
        this.pubcomp(next.id);
      }
      this.read();
    }
  }

  got(topic: string): string[] {
    return this.payloads.filter((_, index) => this.topics[index] === topic);
  }
}

const KINDS = [true, false].flatMap((isPersistent) =>
  ([1, 2] as const).map((qos) => ({ isPersistent, qos })),
);

describe.each(KINDS)("persistent session: $isPersistent, QoS $qos", ({ isPersistent, qos }) => {
  const worker = (id: string, receiveMax: number, ...more: ReturnType<typeof options>[]): Worker =>
    new Worker(id, { isPersistent, receiveMax }, share("jobs", qos), ...more);

  test.each([1, 20])(
    "an ordinary subscription's message does not wait behind a shared subscription's backlog (Receive Maximum %i)",
    (receiveMax) => {
      const one = worker("one", receiveMax, options("cmd/one", qos));
      node.publish("jobs", { qos, count: 3_000 });
      one.work(100);
      node.publish("cmd/one", { qos });
      one.work(2);
      expect(one.got("cmd/one")).toEqual(["m3001"]);
      one.work(300);
      expect(one.got("jobs")).toEqual(range(1, 401 + receiveMax));
    },
  );

  test("two shared subscriptions and an ordinary one all make progress, each in order", () => {
    const one = worker("one", 2, share("mails", qos), options("own", qos));
    for (const topic of ["jobs", "mails", "own"]) node.publish(topic, { qos, count: 300 });
    one.work(90);
    for (const topic of ["jobs", "mails", "own"]) expect(one.got(topic).length).toBeGreaterThanOrEqual(20);
    one.work(810);
    const all = ["jobs", "mails", "own"].flatMap((topic) => one.got(topic));
    expect(all).toEqual(range(1, 900));
  });

  test("shared subscription messages do not wait behind retained messages", () => {
    for (let nth = 1; nth <= 100; nth += 1) node.publish(`state/${nth}`, { qos, retain: true });
    const one = worker("one", 2, options("state/#", qos));
    node.publish("state/live", { qos });
    node.publish("jobs", { qos });
    one.work(2);
    expect(one.got("jobs")).toEqual(["m102"]);
    one.work(100);
    expect(one.payloads.filter((it) => it !== "m102")).toEqual(range(1, 101));
  });

  test("a client that joins a shared subscription later gets part of the existing backlog", () => {
    const one = worker("one", 20);
    node.publish("jobs", { qos, count: 100 });
    one.read();
    const two = worker("two", 20);
    expect([one.payloads, two.payloads]).toEqual([range(1, 20), range(21, 40)]);
  });

  test("a shared subscriber is assigned messages beyond its Receive Maximum only while it acknowledges quickly", () => {
    const one = worker("one", 1);
    node.publish("jobs", { qos, count: 1_000 });
    one.work(10, 1_000);
    expect(one.state.shared).toHaveLength(1);
    one.work(100, 10);
    expect(one.state.shared).toHaveLength(1 + limits.sharedAheadMs / 10);
    one.work(12, 1_000);
    expect(one.state.shared).toHaveLength(1);
  });

  /** Returns two workers. The first is fast enough to be assigned the whole backlog, and has been sent two of its messages. */
  function hoarding(): { one: Worker; two: Worker } {
    const one = worker("one", 2);
    node.publish("jobs", { qos, count: 400 });
    one.work(400, 0);
    state.clock.advance(limits.progressPeriodMs);
    node.publish("jobs", { qos, count: 50 });
    one.read();
    expect(one.state.shared).toHaveLength(50);
    return { one, two: worker("two", 100) };
  }

  test("UNSUBSCRIBE returns a client's unsent messages to the shared subscription", () => {
    const { one, two } = hoarding();
    one.unsubscribe("jobs", "s");
    one.work(100);
    two.work(100);
    state.clock.advance(limits.progressPeriodMs);
    expect([one.payloads, two.payloads]).toEqual([range(1, 402), range(403, 450)]);
    expect(sharedCounts(state.machine)).toMatchObject({ held: 0, waiting: 0, lost: 0, ended: 0 });
  });

  test("DISCONNECT returns unsent messages to the shared subscription, and at QoS 1 also unacknowledged ones", () => {
    const { one, two } = hoarding();
    one.disconnect();
    two.work(100);
    expect(two.payloads).toEqual(range(qos === 2 ? 403 : 401, 450));
  });

  test("a shared subscriber that unsubscribes and resubscribes gets each message once, even if a command is retried", () => {
    const { one, two } = hoarding();
    two.unsubscribe("jobs", "s");
    node.isPrompt = false;
    one.unsubscribe("jobs", "s");
    one.read();
    const [report] = node.pending.splice(0);
    one.subscribe(share("jobs", qos));
    node.perform(report!.command);
    report!.done({ kind: "failed", code: "outcome_unknown" });
    node.isPrompt = true;
    state.clock.advance(1_000);
    one.work(100);
    expect(one.payloads).toEqual(range(1, 450));
  });

  test("the last member to unsubscribe still gets its assigned messages", () => {
    const { one, two } = hoarding();
    two.unsubscribe("jobs", "s");
    one.unsubscribe("jobs", "s");
    one.work(100);
    expect(one.payloads).toEqual(range(1, 450));
  });
});

test.each([
  { receiveMax: 1, commitMs: 5 },
  { receiveMax: 1, commitMs: 40 },
  { receiveMax: 20, commitMs: 40 },
])("a fast shared subscriber is not slowed down by the commit latency: %o", ({ receiveMax, commitMs }) => {
  const one = new Worker("one", { receiveMax, isPersistent: false }, share("jobs", 1));
  node.publish("jobs", { count: 1_500 });
  node.isPrompt = false;
  const run = (ms: number): number => {
    const before = one.payloads.length;
    for (let now = 1; now <= ms; now += 1) {
      state.clock.advance(1);
      one.work(1, 0);
      if (now % commitMs === 0) node.commit();
    }
    return one.payloads.length - before;
  };
  run(10 * commitMs);
  expect(run(500)).toBe(500);
});

test("QoS 2 messages that may already have reached a client are not returned to the shared subscription", () => {
  const before = new Worker("one", { receiveMax: 3 }, share("jobs", 2));
  node.publish("jobs", { qos: 2, count: 3 });
  before.read();
  before.disconnect();
  const two = new Worker("two", {}, share("jobs", 2));
  const after = new Worker("one", { receiveMax: 1 });
  after.unsubscribe("jobs", "s");
  after.work(1);
  after.disconnect();
  two.read();
  expect([two.payloads, after.state.shared.map(({ position }) => position)]).toEqual([[], [2, 3]]);
});

test("a shared subscriber that reconnects is assigned as many messages as its new Receive Maximum", () => {
  new Worker("one", {}, share("jobs", 1)).disconnect();
  node.publish("jobs", { count: 100 });
  expect(new Worker("one", { receiveMax: 5 }).state.shared).toHaveLength(5);
});

test("a shared subscription's QoS 0 messages are sent even while the in-flight window is full", () => {
  const one = new Worker("one", { receiveMax: 1 }, share("jobs", 1));
  node.publish("jobs", { count: 3 });
  node.publish("jobs", { qos: 0 });
  one.read();
  expect(one.payloads).toEqual(["m1", "m4"]);
});

test.each([0, 1] as const)(
  "on a slow MQTT 3.1.1 connection, an ordinary message overtakes a shared subscription's backlog at QoS %i",
  (qos) => {
    const one = new Worker("one", { level: 4 }, share("jobs", qos), options("cmd", qos));
    // Each write fills the socket.
    const send = one.wire.send.bind(one.wire);
    one.wire.send = (bytes) => {
      send(bytes);
      one.wire.backlogBytes = limits.subscriberBufferBytesMax;
    };
    node.publish("jobs", { qos, count: 100, payload: Buffer.alloc(70_000, "x") });
    one.read();
    node.publish("cmd", { qos });
    for (let drains = 0; drains < 3; drains += 1) {
      one.wire.backlogBytes = 0;
      one.delivery.pump();
      one.work(1);
    }
    expect(one.got("cmd")).toEqual(["m101"]);
  },
);

test("a client's shared subscriptions take turns even when their messages are read from disk", async () => {
  const one = new Worker("one", {}, share("jobs", 1), share("mails", 1));
  state.store.recentAbove = 100;
  for (const topic of ["jobs", "mails"]) node.publish(topic, { count: 2 });
  // A turn is one read, which takes all the messages that waited when it began.
  for (let reads = 0; reads < 3; reads += 1) {
    one.read();
    node.publish("jobs");
    await state.store.land();
  }
  one.read();
  expect(one.payloads).toEqual(["m1", "m2", "m3", "m4", "m5", "m6"]);
});
