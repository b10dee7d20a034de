/** Tests the checker that all fault-injection campaigns use. It must pass a correct run, and find every kind of planted fault. */

import { describe, expect, it } from "vitest";
import { Campaign, type ViolationKind } from "../../load/campaigns/harness/campaign.ts";
import {
  checkSameOrder,
  checkSameStore,
  checkStore,
  checkStream,
  type Seen,
  type Stored,
} from "../../load/campaigns/harness/checker.ts";
import { History } from "../../load/campaigns/harness/history.ts";
import { checkStores, checkStreams } from "../../load/campaigns/harness/inspect.ts";

const TOPICS = ["a", "b"];

/** Builds a correct history: three publishers, two topics, all acknowledged. Topic b's messages are one batch. */
function rightWorld(): { history: History; topics: Map<string, Stored[]>; seen: Seen[] } {
  const history = new History();
  const topics = new Map<string, Stored[]>(TOPICS.map((topic) => [topic, []]));
  const seen: Seen[] = [];
  for (let at = 0; at < 12; at++) {
    const topic = TOPICS[at % 2]!;
    const stored = topics.get(topic)!;
    const attempt = history.invoke(`p${at % 3}`, at, topic, topic === "b" ? { batch: "batch" } : {});
    const record = { id: `id-${at}`, offset: stored.length, key: attempt.key };
    history.ok(attempt, record.id, record.offset);
    stored.push(record);
    seen.push({ id: record.id, topic, key: record.key });
  }
  return { history, topics, seen };
}

const kindsOf = (violations: readonly { kind: ViolationKind }[]): ViolationKind[] => [
  ...new Set(violations.map(({ kind }) => kind)),
];

type World = ReturnType<typeof rightWorld>;

describe("the check of stored messages (checkStore)", () => {
  it("finds no violation in a correct store", () => {
    const { history, topics } = rightWorld();
    expect(checkStore(history, topics)).toEqual([]);
  });

  it("accepts an unacknowledged publish that is stored once or not at all", () => {
    const { history, topics } = rightWorld();
    const there = history.invoke("p9", 1, "a");
    history.invoke("p9", 2, "a");
    topics.get("a")!.push({ id: "id-there", offset: 6, key: there.key });
    expect(checkStore(history, topics)).toEqual([]);
  });

  it("accepts an unacknowledged batch that is missing entirely", () => {
    const { history, topics } = rightWorld();
    history.invoke("p9", 1, "b", { batch: "lost batch" });
    history.invoke("p9", 2, "b", { batch: "lost batch" });
    expect(checkStore(history, topics)).toEqual([]);
  });

  /** Adds a seventh stored message to topic "a". */
  const add = ({ topics }: World, key: string, id = "id-x", offset = 6) =>
    topics.get("a")!.push({ id, offset, key });
  const sent = ({ history }: World, sequence = 1, topic = "a", traits = {}) =>
    history.invoke("p9", sequence, topic, traits);
  const batch = { batch: "torn" };

  const planted: readonly (readonly [string, ViolationKind, (world: World) => unknown])[] = [
    ["an acknowledged message that is not there", "missing", (w) => w.topics.get("a")!.pop()],
    ["an empty topic", "missing", (w) => w.topics.set("a", [])],
    ["a message that is there twice", "doubled", (w) => add(w, "p0:0")],
    ["a message that is in two topics", "doubled", (w) => add(w, "p1:1")],
    ["one id for two messages", "doubled", (w) => add(w, sent(w).key, "id-0")],
    ["a gap in the offsets", "gap", (w) => w.topics.get("a")!.splice(2, 1)],
    ["offsets that do not begin at 0", "gap", (w) => w.topics.get("a")!.shift()],
    ["one offset for two messages", "reordered", (w) => add(w, sent(w).key, "id-x", 5)],
    ["two messages swapped", "reordered", (w) => [add(w, sent(w, 2).key), add(w, sent(w).key, "id-y", 7)]],
    ["a message that was never published", "phantom", (w) => add(w, "p9:1")],
    ["a refused message", "refused_but_stored", (w) => [w.history.refused(sent(w)), add(w, "p9:1")]],
    ["a message in another topic than its own", "wrong_topic", (w) => add(w, sent(w, 1, "b").key)],
    ["a changed id", "ack_mismatch", (w) => [w.history.ok(sent(w), "id-y", 6), add(w, "p9:1")]],
    ["a changed offset", "ack_mismatch", (w) => [w.history.ok(sent(w), "id-x", 7), add(w, "p9:1")]],
    ["half of a batch", "torn_batch", (w) => [add(w, sent(w, 1, "a", batch).key), sent(w, 2, "a", batch)]],
  ];

  it.each(planted)("finds %s", (_, kind, plant) => {
    const world = rightWorld();
    plant(world);
    expect(kindsOf(checkStore(world.history, world.topics))).toContain(kind);
  });
});

describe("checkStream", () => {
  it("finds no violation in a stream that has every message once and in order", () => {
    const { history, topics, seen } = rightWorld();
    expect(checkStream(history, "s", seen, topics)).toEqual([]);
  });

  const planted: readonly (readonly [string, ViolationKind, (world: World) => void])[] = [
    ["a missing event", "missing", ({ seen }) => void seen.splice(4, 1)],
    ["a missing last event", "missing", ({ seen }) => void seen.pop()],
    ["a duplicated event", "doubled", ({ seen }) => void seen.splice(7, 0, seen[3]!)],
    [
      "two events of a topic in the wrong order",
      "reordered",
      ({ seen }) => {
        [seen[0], seen[2]] = [seen[2]!, seen[0]!];
      },
    ],
    [
      "two events of a publisher in the wrong order over two topics",
      "reordered",
      ({ seen }) => {
        // Publisher p0 sent message 0 to "a" and message 3 to "b". Move message 3 to the front, so that they are out of order.
        const [third] = seen.splice(3, 1);
        seen.unshift(third!);
      },
    ],
    [
      "an event that is not stored",
      "phantom",
      ({ seen }) => void seen.push({ id: "id-x", topic: "a", key: "p9:1" }),
    ],
    [
      "an event of a topic that does not exist",
      "phantom",
      ({ seen }) => void seen.push({ id: "id-x", topic: "elsewhere", key: "p9:1" }),
    ],
    [
      "an event whose payload is another message's",
      "ack_mismatch",
      ({ seen }) => {
        seen[5] = { ...seen[5]!, key: "p2:99" };
      },
    ],
  ];

  it.each(planted)("finds %s", (_, kind, plant) => {
    const world = rightWorld();
    plant(world);
    expect(kindsOf(checkStream(world.history, "s", world.seen, world.topics))).toContain(kind);
  });
});

describe("checkSameOrder", () => {
  it("finds no violation in two equal sequences", () => {
    const { seen } = rightWorld();
    expect(checkSameOrder("#", seen, [...seen])).toEqual([]);
  });

  it.each([
    ["another order of topics", (seen: Seen[]) => [seen[1]!, seen[0]!, ...seen.slice(2)]],
    ["one event fewer", (seen: Seen[]) => seen.slice(0, -1)],
    ["one event more", (seen: Seen[]) => [...seen, { id: "id-x", topic: "a", key: "p9:1" }]],
  ] as const)("finds %s", (_, change) => {
    const { seen } = rightWorld();
    expect(kindsOf(checkSameOrder("#", seen, change(seen)))).toEqual(["reordered"]);
  });
});

describe("History", () => {
  it("throws when a publisher reuses a sequence number", () => {
    const history = new History();
    history.invoke("p", 1, "a");
    expect(() => history.invoke("p", 1, "b")).toThrow("p:1 was published before");
  });

  it("counts the attempted, acknowledged and refused publishes", () => {
    const history = new History();
    history.ok(history.invoke("p", 1, "a"), "id", 0);
    history.refused(history.invoke("p", 2, "a"));
    history.invoke("p", 3, "a");
    expect([history.attempted, history.acknowledgedCount, history.refusedCount]).toEqual([3, 1, 1]);
  });
});

describe("the check of a publisher's message order across connections", () => {
  /** Returns the violations for two messages stored in reverse order. The first was sent on connection 1, the second on `later`. */
  function swapped(later: number, firstAnswered: boolean): ViolationKind[] {
    const history = new History();
    const [first, second] = [
      history.invoke("p", 1, "a", { session: 1 }),
      history.invoke("p", 2, "a", { session: later }),
    ];
    if (firstAnswered) history.ok(first);
    history.ok(second);
    const stored = [second, first].map(({ key }, offset) => ({ id: `id-${offset}`, offset, key }));
    const seen = stored.map(({ id, key }) => ({ id, topic: "a", key }));
    const topics = new Map([["a", stored]]);
    return kindsOf([...checkStore(history, topics), ...checkStream(history, "s", seen, topics)]);
  }

  it("accepts an unacknowledged message of an earlier connection that is stored late", () => {
    expect(swapped(2, false)).toEqual([]);
  });

  it("reports an acknowledged message of an earlier connection that is stored late", () => {
    expect(swapped(2, true)).toEqual(["reordered"]);
  });

  it("reports an unacknowledged message of the same connection that is stored late", () => {
    expect(swapped(1, false)).toEqual(["reordered"]);
  });
});

describe("checkSameStore", () => {
  it("finds no violation in two equal stores", () => {
    expect(checkSameStore("s", rightWorld().topics, rightWorld().topics)).toEqual([]);
  });

  it.each([
    ["one record fewer", (stored: Stored[]) => stored.slice(0, -1)],
    ["one record more", (stored: Stored[]) => [...stored, { id: "id-x", offset: 6, key: "p9:1" }]],
    ["no record", () => []],
    ["another order", (stored: Stored[]) => [stored[1]!, stored[0]!, ...stored.slice(2)]],
    ["another id", (stored: Stored[]) => [{ ...stored[0]!, id: "id-x" }, ...stored.slice(1)]],
    ["another offset", (stored: Stored[]) => [{ ...stored[0]!, offset: 9 }, ...stored.slice(1)]],
    ["another message", (stored: Stored[]) => [{ ...stored[0]!, key: "p9:1" }, ...stored.slice(1)]],
  ] as const)("finds %s", (_, change) => {
    const [one, other] = [rightWorld().topics, rightWorld().topics];
    other.set("a", change(other.get("a")!));
    expect(kindsOf(checkSameStore("s", one, other))).toEqual(["diverged"]);
    expect(kindsOf(checkSameStore("s", other, one))).toEqual(["diverged"]);
  });

  it("finds a topic that only one of the stores has", () => {
    const [one, other] = [rightWorld().topics, rightWorld().topics];
    other.delete("b");
    expect(kindsOf(checkSameStore("s", one, other))).toEqual(["diverged"]);
    expect(kindsOf(checkSameStore("s", other, one))).toEqual(["diverged"]);
  });
});

it("comparing the nodes' stores reports a message that is missing on only one node", () => {
  const [{ history, topics }, other] = [rightWorld(), rightWorld().topics];
  const stores = new Map([
    [1, topics],
    [2, other],
  ]);
  expect(checkStores(history, stores)).toEqual([]);
  other.get("a")!.pop();
  expect(kindsOf(checkStores(history, stores))).toEqual(["missing", "diverged"]);
});

it("the stream check reports a message missing from a topic's stream, and two wildcard streams that differ in order", async () => {
  const { history, topics, seen } = rightWorld();
  const beside = async (topic: string | null, its: Seen[]) => {
    const second = { name: "second", topic, seen: its, gaveUp: true };
    return kindsOf(await checkStreams(history, [{ name: "first", topic: null, seen }, second], topics));
  };
  const ofA = seen.filter(({ topic }) => topic === "a");
  expect(await beside("a", ofA)).toEqual([]);
  expect(await beside("a", ofA.slice(1))).toEqual(["missing"]);
  expect(await beside(null, [seen[1]!, seen[0]!, ...seen.slice(2)])).toEqual(["reordered"]);
});

it("a campaign round that throws is recorded as a violation, and ends the campaign", async () => {
  const campaign = new Campaign(() => undefined);
  await campaign.run(3, async (round) => (round === 2 ? Promise.reject(new Error("no leader")) : "done"));
  expect([campaign.rounds, campaign.violations]).toEqual([1, [{ kind: "stuck", detail: "no leader" }]]);
});

it("after a restore, the checker requires only the messages that were acknowledged before the backup", () => {
  const history = new History();
  const records = [0, 1, 2].map((offset) => {
    const attempt = history.invoke("p", offset, "a");
    history.ok(attempt, `id-${offset}`, offset);
    return { id: `id-${offset}`, offset, key: attempt.key };
  });
  const kindsWith = (count: number): ViolationKind[] =>
    kindsOf(checkStore(history, new Map([["a", records.slice(0, count)]])));
  expect(kindsWith(2)).toEqual(["missing"]);
  history.forgetAcknowledgedAfter(2);
  expect([1, 2, 3].map(kindsWith)).toEqual([["missing"], [], []]);
});
