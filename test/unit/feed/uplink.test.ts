/** Tests how an edge handles members that are broken, or belong to another release or cluster. The simulator has no such members. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, it } from "vitest";
import {
  decodeFrame,
  encodeFrame,
  encodeLinkFrame,
  WireKind,
} from "../../../cluster/transport/frame-codec.ts";
import type { CallParams, RequestFrame, ResponseFrame } from "../../../cluster/transport/transport.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { encodeRecords } from "../../../src/replica/applying/state-file.ts";
import { Mirror } from "../../../src/replica/feed/mirror.ts";
import { MirrorStore } from "../../../src/replica/feed/mirror-store.ts";
import { entriesFrame } from "../../../src/replica/feed/protocol.ts";
import { Uplink } from "../../../src/replica/feed/uplink.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { documentOf, patchOf } from "../../support/patches.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { Driver } from "../state-machine/driver.ts";
import { damagedFrame, FACTS, LIMITS, PlayedEnd, STATUS } from "./played-end.ts";

const NOTHING = new Uint8Array(0);
const ignore = (): void => undefined;

/** A frame with the state's records after `index` entries. */
function stateAt(index: number): Buffer {
  const driver = new Driver();
  for (let left = index; left > 0; left -= 1) driver.apply({ kind: "genesis", streamTag: "abcd" });
  driver.checkpoint();
  return encodeLinkFrame(WireKind.Records, encodeRecords(driver.records()));
}

function entry(index: number, data: Uint8Array = NOTHING): Buffer {
  return entriesFrame([{ index, term: 3, data }]);
}

class Edge {
  readonly clock = new ManualClock();
  readonly links: PlayedEnd[] = [];
  readonly dialled: string[] = [];
  readonly failures: Error[] = [];
  readonly store: MirrorStore = new MirrorStore({
    machine: () => this.mirror.machine,
    ask: (method, params) => this.uplink.ask(method, params),
    recentBytesMax: LIMITS.recentBytesMax,
  });
  readonly mirror: Mirror = new Mirror({
    store: this.store,
    ceilings: undefined,
    memory: { heapBytes: 2 ** 30, totalBytes: 2 ** 31 },
    watched: () => ({ owner: { node: "edge-a", incarnation: 0 }, topics: [] }),
    onEffect: ignore,
    onApplied: ignore,
    onRestored: ignore,
  });
  readonly uplink: Uplink = new Uplink({
    name: "edge-a",
    members: ["one", "two"],
    dial: async (member) => {
      this.dialled.push(member);
      this.links.push(new PlayedEnd());
      return this.member;
    },
    isWorker: false,
    clusterVersion: NEWEST_CLUSTER_VERSION,
    facts: () => FACTS,
    mirror: this.mirror,
    store: this.store,
    clock: this.clock,
    logger: silentLogger,
    limits: LIMITS,
    onStatus: ignore,
    onProposeAgain: ignore,
    onFailed: (error) => this.failures.push(error),
  });

  get member(): PlayedEnd {
    return this.links.at(-1)!;
  }

  get requests(): RequestFrame[] {
    const frames = this.member.frames.filter(({ kind }) => kind === WireKind.Request);
    return frames.map((frame) => decodeFrame(frame) as RequestFrame);
  }

  /** Responds to the latest request as its member. */
  respond(params: CallParams, error: ResponseFrame["error"] = null): Promise<void> {
    const { call } = this.requests.at(-1)!;
    const response = { group: 0, call, isBulk: false, error, params, bytes: NOTHING };
    return this.member.send(...encodeFrame({ kind: "response", ...response }).parts);
  }

  async pass(ms: number): Promise<void> {
    this.clock.advance(ms);
    await nextTurn();
  }

  async load(index: number): Promise<void> {
    await this.member.tell({ kind: "state-begins" });
    await this.member.send(stateAt(index));
    await this.member.tell({ kind: "state-ends" });
  }
}

async function dialling(): Promise<Edge> {
  const edge = new Edge();
  edge.uplink.start(0);
  await nextTurn();
  return edge;
}

/** An edge that has the state after entry 2. */
async function fed(): Promise<Edge> {
  const edge = await dialling();
  await edge.member.tell({ kind: "status", status: STATUS });
  await edge.load(2);
  return edge;
}

describe("an edge", () => {
  it.each([
    ["a wrong checksum", damagedFrame()],
    ["a notice that is not JSON", encodeLinkFrame(WireKind.Notice, Buffer.from("{"))],
    ["a truncated response", encodeLinkFrame(WireKind.Response, Buffer.of(9))],
  ])("resumes from its last entry at the next member after %s", async (_, frame) => {
    const edge = await fed();
    await edge.member.send(entry(3), frame, entry(4));
    await edge.pass(1);
    expect([edge.dialled, edge.failures]).toEqual([["one", "two"], []]);
    expect(edge.member.notices).toMatchObject([{ kind: "hello", streamTag: "abcd", index: 3, term: 3 }]);
  });

  it("spreads expensive entries over several event loop turns, and still applies them all", async () => {
    const edge = await fed();
    const commands = [
      { kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION } as const,
      documentOf("d", 2 * LIMITS.queueBytesMax),
      ...Array.from({ length: 4 }, () => patchOf("d")),
    ];
    const entries = commands.map((command, at) => ({
      index: 3 + at,
      term: 3,
      data: encodeEnvelope({ origin: "2", incarnation: 1, sequence: at + 1, timeMs: 1, commands: [command] }),
    }));
    await edge.member.send(entriesFrame(entries.slice(0, -1)), entriesFrame(entries.slice(-1)));
    expect(edge.mirror.machine.head).toBe(2);
    for (let step = 0; step < 4; step += 1) await edge.pass(1);
    expect([edge.mirror.machine.head, edge.failures]).toEqual([5, []]);
  });

  it("adopts the heartbeat interval of a member with a longer election timeout", async () => {
    const edge = await fed();
    await edge.member.tell({ kind: "status", status: { ...STATUS, beatMs: 10 * LIMITS.beatMs } });
    await edge.pass(20 * LIMITS.beatMs);
    expect(edge.dialled).toEqual(["one"]);
    expect(edge.member.isClosed).toBe(false);
  });

  it("fails all queued history reads when the first ones time out", async () => {
    const edge = await fed();
    const query = { topics: { ids: [1] }, through: 0, last: 1, sinceMs: 0, nowMs: 0, isWanted: () => true };
    const searches = Promise.allSettled(Array.from({ length: 50 }, () => edge.store.startOfHistory(query)));
    await edge.pass(LIMITS.timeoutMs);
    expect(new Set((await searches).map(({ status }) => status))).toEqual(new Set(["rejected"]));
  });

  it("ignores unknown notices from a later release", async () => {
    const edge = await fed();
    await edge.member.tell({ kind: "of-a-later-release" });
    await edge.member.send(entry(3));
    expect([edge.mirror.machine.appliedIndex, edge.member.isClosed]).toEqual([3, false]);
  });

  it("keeps its state when the link breaks during a state transfer", async () => {
    const edge = await fed();
    await edge.member.tell({ kind: "state-begins" });
    await edge.member.send(stateAt(5), damagedFrame());
    await edge.pass(1);
    expect(edge.member.notices).toMatchObject([{ kind: "hello", index: 2 }]);
  });

  const adoption = encodeEnvelope({
    ...envelopeOf({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION + 1 }),
    sequence: 1,
  });
  it.each([
    ["an entry after a gap", entry(4), "invariant"],
    ["a duplicate entry", entry(2), "invariant"],
    [
      "entries that are cut short",
      encodeLinkFrame(WireKind.Entries, Buffer.of(3, 1, 2, 0)),
      "invalid_command",
    ],
    ["commands of a newer release", entry(3, Buffer.of(200, 0)), "command_version"],
  ])("stops after %s, and does not reconnect", async (_, frame, code) => {
    const edge = await fed();
    await edge.member.send(frame);
    await edge.pass(10 * LIMITS.beatMs);
    expect(edge.failures).toMatchObject([{ code }]);
    expect([edge.dialled, edge.member.isClosed]).toEqual([["one"], true]);
  });

  it("stops when the cluster adopts a version that it does not support", async () => {
    const edge = await fed();
    await edge.member.send(entry(3, adoption));
    expect(edge.failures).toMatchObject([{ code: "command_version" }]);
  });

  it("stops rather than go back to an older state", async () => {
    const edge = await fed();
    await edge.load(1);
    expect(edge.failures).toMatchObject([{ code: "history_differs" }]);
  });

  it("fails a request with not_ready when no member responds in time", async () => {
    const edge = await fed();
    const outcome = edge.uplink.ask("barrier", {}, 3 * LIMITS.beatMs).catch((error: unknown) => error);
    await edge.pass(3 * LIMITS.beatMs);
    expect(await outcome).toMatchObject({ code: "not_ready" });
  });

  it("does not repeat a single request that the member rejects", async () => {
    const edge = await fed();
    const outcome = edge.uplink.askOnce("series-index", {}).catch((error: unknown) => error);
    await edge.respond({}, { code: "call_failed", text: "the summary is unreadable" });
    expect(await outcome).toMatchObject({ code: "not_ready" });
    await edge.pass(LIMITS.beatMs);
    expect(edge.requests).toHaveLength(1);
  });

  it("holds back the response to a single request until it has applied what the member had", async () => {
    const edge = await fed();
    let isResolved = false;
    void edge.uplink.askOnce("series-index", {}).then(() => (isResolved = true));
    await edge.respond({ index: 3 });
    expect(isResolved).toBe(false);
    await edge.member.send(entry(3));
    expect(isResolved).toBe(true);
  });
});

describe("a member's refusal of an edge", () => {
  it.each([
    ["member_unfit", "starts", false],
    ["member_too_old", "starts", true],
    ["member_too_old", "serves", false],
    ["edge_too_old", "serves", true],
    ["history_differs", "serves", true],
  ])("with the code %s, while the edge %s, is fatal to the edge: %s", async (code, phase, stops) => {
    const edge = await (phase === "starts" ? dialling() : fed());
    await edge.member.tell({ kind: "refusal", code, text: "the remedy" });
    await edge.pass(LIMITS.beatMs);
    expect(edge.failures).toMatchObject(stops ? [{ code, message: "one: the remedy" }] : []);
    expect(edge.dialled).toEqual(stops ? ["one"] : ["one", "two"]);
    if (!stops) expect(edge.uplink.trouble).toBe("one: the remedy; two: no response yet");
  });
});
