/** Tests how a member handles edges that are broken, or belong to another release or cluster. The simulator has no such edges. */

import { describe, expect, it } from "vitest";
import { encodeFrame, encodeLinkFrame, WireKind } from "../../../cluster/transport/frame-codec.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { Replica } from "../../../src/replica/applying/replica.ts";
import { Feeds } from "../../../src/replica/feed/feeds.ts";
import { FEED_VERSION, type Hello } from "../../../src/replica/feed/protocol.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { Driver } from "../state-machine/driver.ts";
import { open, publish, subscribe } from "../state-machine/fleet-commands.ts";
import { damagedFrame, FACTS, LIMITS, PlayedEnd, STATUS } from "./played-end.ts";

const HELLO: Hello = {
  kind: "hello",
  feedVersion: FEED_VERSION,
  name: "edge-a",
  behaviour: OLDEST_SERVING_VERSION,
  streamTag: "abcd",
  index: 1,
  term: 1,
  facts: FACTS,
  sentMs: 0,
};
const TICK = encodeEnvelope(envelopeOf({ kind: "tick" }));

function unused(): never {
  throw new Error("this test needs no such part");
}

function proposalOf(payload: Uint8Array): readonly Uint8Array[] {
  return encodeFrame({ kind: "proposal", group: 0, payload }).parts;
}

/** A member whose log has one entry, of term 1. */
function member(behaviour = OLDEST_SERVING_VERSION, value = new Uint8Array(1)) {
  const driver = new Driver();
  driver.apply(
    { kind: "genesis", streamTag: "abcd" },
    { kind: "adopt-behaviour", clusterVersion: behaviour },
  );
  const { machine } = driver;
  const clock = new ManualClock();
  const proposed: Uint8Array[] = [];
  const status = { ...STATUS };
  const feeds = new Feeds({
    tagRenewal: { isPending: false, isAheadOf: () => false },
    nodeId: "1",
    replica: {
      machine,
      appliedIndex: 1,
      needsSnapshot: false,
      view: async () => ({
        index: 1,
        records: {
          async *entries() {
            yield [{ key: "a", value }];
          },
          release: () => undefined,
        },
      }),
      canRead: Replica.prototype.canRead,
    },
    log: {
      ...{ firstIndex: () => 1, term: () => 1, entries: unused, isCached: () => false },
      load: () => Promise.reject(new Error("the log is damaged")),
    },
    store: {
      read: unused,
      readRecent: unused,
      startOfHistory: unused,
      trimmedThrough: () => 0,
      lastPosition: 0,
    },
    selection: unused,
    propose: (payload) => proposed.push(payload) > 0,
    submit: unused,
    barrier: async () => undefined,
    status: () => status,
    refuses: () => "nothing",
    spareBytes: () => 1e9,
    clock,
    logger: silentLogger,
    limits: LIMITS,
  });
  const connect = (): PlayedEnd => {
    const edge = new PlayedEnd();
    feeds.attach(edge);
    return edge;
  };
  const greeted = async (changes: object = {}): Promise<PlayedEnd> => {
    const edge = connect();
    await edge.tell({ ...HELLO, ...changes });
    return edge;
  };
  return { feeds, clock, status, proposed, connect, greeted };
}

describe("an edge's opening handshake with a member", () => {
  it("succeeds even if it has unknown fields from a later release", async () => {
    const { feeds, greeted } = member();
    const edge = await greeted({ colour: "red" });
    await edge.tell({ kind: "of-a-later-release" });
    expect(edge.notices).toEqual([{ kind: "status", status: STATUS }]);
    expect(feeds.list()).toMatchObject([{ name: "edge-a", member: "1", appliedIndex: 1, ...FACTS }]);
  });

  it.each([
    ["an older release", { behaviour: OLDEST_SERVING_VERSION - 1 }, "edge_too_old", "upgrade it"],
    ["a newer release", { feedVersion: FEED_VERSION + 1 }, "member_too_old", "upgrade the members first"],
    ["another stream", { streamTag: "wxyz" }, "history_differs", "start the edge again"],
    ["an entry beyond the log", { index: 2 }, "history_differs", "start the edge again"],
    ["an entry of another term", { term: 2 }, "history_differs", "start the edge again"],
  ])("with %s is rejected with the remedy", async (_, changes, code, remedy) => {
    const { feeds, greeted } = member();
    const edge = await greeted(changes);
    expect(edge.notices).toEqual([{ kind: "refusal", code, text: expect.stringContaining(remedy) }]);
    expect(edge.isClosed).toBe(true);
    expect(feeds.list()).toEqual([]);
  });

  it("is rejected with member_unfit while the cluster's upgrade is not finished", async () => {
    const edge = await member(OLDEST_SERVING_VERSION - 1).greeted();
    expect(edge.notices).toMatchObject([{ code: "member_unfit", text: expect.stringContaining("finish") }]);
  });

  it.each([
    { name: "1" },
    { name: ["edge-a"] },
    { index: undefined },
    { index: 0.5 },
    { index: -1 },
    { behaviour: undefined },
    { streamTag: null },
    { sentMs: undefined },
    { facts: undefined },
    { facts: { ...FACTS, clients: "many" } },
  ])("with the invalid field %o closes the link", async (changes) => {
    const { feeds, greeted } = member();
    const edge = await greeted(changes);
    expect(edge).toMatchObject({ isClosed: true, frames: [] });
    expect(feeds.list()).toEqual([]);
  });

  it("converts the time of the member's clock report to the edge's monotonic clock", async () => {
    const { clock, status, greeted } = member();
    clock.advance(300);
    status.clock = { timeMs: 1, lagMs: 0, earliestMs: 1, latestMs: 1, notBeforeMs: clock.monotonicMs() };
    const edge = await greeted({ sentMs: 70_000 });
    expect(edge.notices).toMatchObject([{ status: { clock: { notBeforeMs: 70_000 } } }]);
  });

  it("closes the same edge's earlier link", async () => {
    const { feeds, greeted } = member();
    const [first, second] = [await greeted(), await greeted()];
    expect([first.isClosed, second.isClosed, feeds.has("edge-a")]).toEqual([true, false, true]);
  });
});

describe("a member", () => {
  it("proposes an edge's batch only after the edge's handshake", async () => {
    const { proposed, connect, greeted } = member();
    const early = connect();
    await early.send(...proposalOf(TICK));
    expect([early.isClosed, proposed]).toEqual([true, []]);
    await (await greeted()).send(...proposalOf(TICK));
    expect(proposed).toEqual([Buffer.from(TICK)]);
  });

  it.each([
    ["a batch that is cut short", proposalOf(TICK.subarray(0, -1))],
    ["an empty batch", proposalOf(new Uint8Array(0))],
    ["entries", [encodeLinkFrame(WireKind.Entries, TICK)]],
    ["a wrong checksum", [damagedFrame()]],
    ["a notice that is not JSON", [encodeLinkFrame(WireKind.Notice, Buffer.from("{"))]],
    [
      "a heartbeat without its facts field",
      [encodeLinkFrame(WireKind.Notice, Buffer.from('{"kind":"beat","index":1}'))],
    ],
    ["a request that is cut short", [encodeLinkFrame(WireKind.Request, Buffer.of(9))]],
    ["HTTP", [Buffer.from("GET / HTTP/1.1\r\n\r\n")]],
  ])("closes only the link that sends %s", async (_, parts) => {
    const { feeds, proposed, greeted } = member();
    const [broken] = [await greeted(), await greeted({ name: "edge-b" })];
    await broken.send(...parts, ...proposalOf(TICK));
    expect([broken.isClosed, proposed]).toEqual([true, []]);
    expect(feeds.list().map(({ name }) => name)).toEqual(["edge-b"]);
  });

  it.each([
    ["a read without topics", "read", { through: 0 }],
    ["a read beyond its messages", "read", { topics: { ids: [1] }, after: 0, through: 1 }],
    ["an unknown method", "colour", {}],
  ])("responds to %s with an error, and keeps the link open", async (_, method, params) => {
    const edge = await member().greeted();
    await edge.send(
      ...encodeFrame({ kind: "request", group: 0, call: 1, method, params, isBulk: false }).parts,
    );
    const answer = edge.frames.find(({ kind }) => kind === WireKind.Response);
    expect(String(answer?.content)).toContain("call_failed");
    expect(edge.isClosed).toBe(false);
  });

  it("closes a link on which no handshake arrives", () => {
    const { clock, connect } = member();
    const edge = connect();
    clock.advance(LIMITS.edgeSilenceBeats * LIMITS.beatMs);
    expect(edge.isClosed).toBe(false);
    clock.advance(LIMITS.beatMs);
    expect(edge).toMatchObject({ isClosed: true, frames: [] });
  });
});

describe("an edge that is behind", () => {
  const NEW = { streamTag: "", index: 0, term: 0 };

  it("keeps the log from being compacted past its next entry while it is connected", async () => {
    const { feeds, clock, connect } = member();
    const edge = connect();
    edge.queuedBytes = LIMITS.queueBytesMax;
    await edge.tell({ ...HELLO, index: 0, term: 0 });
    expect(feeds.neededFrom()).toBe(1);
    clock.advance(20 * LIMITS.beatMs);
    expect(feeds.neededFrom()).toBeNull();
  });

  it("gets the full state when the log cannot be read", async () => {
    const edge = await member().greeted({ index: 0, term: 0 });
    expect(edge.notices.map(({ kind }) => kind)).toEqual(["status", "state-begins", "state-ends"]);
  });

  it("gets a longer silence timeout only while it loads a large state", async () => {
    const { clock, greeted } = member(OLDEST_SERVING_VERSION, new Uint8Array(10 * 1024 ** 2));
    const edge = await greeted(NEW);
    await edge.tell({ kind: "beat", index: 0, facts: FACTS, sentMs: 0 });
    clock.advance(19 * LIMITS.beatMs);
    expect(edge.isClosed).toBe(false);
    await edge.tell({ kind: "beat", index: 1, facts: FACTS, sentMs: 0 });
    clock.advance(11 * LIMITS.beatMs);
    expect(edge.isClosed).toBe(true);
  });
});

it("an edge can discard the state machine's list of unsaved changes without changing the state", () => {
  const driver = new Driver();
  driver.apply(publish("a", { retain: true }), open(0), subscribe(0, ["a"]), publish("a"));
  const { machine } = driver;
  const hash = machine.stateHash();
  expect(machine.changedCount).toBeGreaterThan(2);
  machine.dropChanges();
  expect([machine.changedCount, machine.stateHash()]).toEqual([0, hash]);
});
