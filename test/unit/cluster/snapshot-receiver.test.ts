/** Tests how a snapshot receiver reports abandoned transfers, and when it stops waiting for a sender. */
import { beforeEach, expect, test } from "vitest";
import { EMPTY_CONF_STATE, type PeerMessage } from "../../../cluster/base/types.ts";
import type { Calls } from "../../../cluster/calls.ts";
import { plainMeta } from "../../../cluster/log/snapshot-meta.ts";
import { SnapshotReceiver } from "../../../cluster/snapshot-receiver.ts";
import { SNAPSHOT_METHODS } from "../../../cluster/snapshot-sender.ts";
import { CallingPeers } from "../../support/calling-peers.ts";
import { HandTicker, TICK_MS, turnOfLoop } from "../../support/memory-group.ts";
import { MemorySnapshotStore } from "../../support/memory-snapshot-store.ts";

let ticker: HandTicker;
let peers: CallingPeers;
let receiver: SnapshotReceiver;
let sender: Calls;
/** The params of each close call that the peer received. */
let told: unknown[];

function offerOf(from: string): PeerMessage {
  const snapshot = { index: 50, term: 2, confState: EMPTY_CONF_STATE };
  const message = { kind: 7, from, to: "2", term: 2, logTerm: 0, index: 0, commit: 0, context: "" };
  return { ...message, entries: [], snapshot, reject: false, rejectHint: 0 };
}

beforeEach(() => {
  ticker = new HandTicker();
  peers = new CallingPeers(ticker);
  told = [];
  sender = peers.join("1");
  sender.handle(SNAPSHOT_METHODS.close, async (_from, params) => {
    told.push(params);
    return {};
  });
  receiver = new SnapshotReceiver({
    calls: peers.join("2"),
    snapshots: new MemorySnapshotStore(),
    idle: async () => undefined,
    onReady: () => undefined,
    after: (delayMs, task) => ticker.after(delayMs, task),
    onWarning: () => undefined,
  });
});

async function pass(ticks: number): Promise<void> {
  for (let tick = 0; tick < ticks; tick += 1) {
    await turnOfLoop();
    ticker.tick();
  }
}

test("a restarted receiver tells each peer once to close any snapshot transfer from before the restart", async () => {
  receiver.met("1");
  await pass(30);
  expect(told).toEqual([{ isComplete: false }]);
  receiver.met("1");
  await pass(30);
  expect(told).toHaveLength(1);
});

test("a restarted receiver repeats its request to close old snapshot transfers until the request arrives", async () => {
  peers.loses = () => true;
  receiver.met("1");
  await pass(20);
  peers.loses = () => false;
  await pass(30);
  expect(told).toEqual([{ isComplete: false }]);
});

test("after a failed snapshot transfer, the receiver repeats its close request until the request arrives", async () => {
  peers.loses = ({ frame }) => frame.kind === "request" && frame.method === SNAPSHOT_METHODS.close;
  // The peer has no handler for the open call, so the transfer fails.
  receiver.offered(offerOf("1"));
  await pass(20);
  expect([told, receiver.isReceiving]).toEqual([[], false]);
  peers.loses = () => false;
  await pass(30);
  expect(told).toEqual([{ isComplete: false, isDamaged: false }]);
});

/** Lets node 1 offer a snapshot of 1,000 chunks, and send one for each request after `chunkMs`. */
async function beginSlowDownload(chunkMs: number): Promise<void> {
  const { meta } = await new MemorySnapshotStore().create(offerOf("1").snapshot!, async () => undefined);
  const params = { meta: plainMeta(meta), files: [{ name: "a", bytes: 1_000, crc: 0 }], pieceBytes: 1 };
  sender.handle(SNAPSHOT_METHODS.open, async () => ({ params }));
  sender.handle(SNAPSHOT_METHODS.read, async () => {
    await new Promise<void>((resolve) => ticker.after(chunkMs, resolve));
    return { bytes: new Uint8Array(1) };
  });
  receiver.offered(offerOf("1"));
  await pass(6_000 / TICK_MS);
}

const isAsked = (peer: string): boolean => peers.sent.some(({ to }) => to === peer);

test.each([
  ["overloaded", 1_000],
  ["silent", 60_000],
])(
  "a receiver leaves a former leader that is %s once the next leader offers a snapshot",
  async (_, chunkMs) => {
    await beginSlowDownload(chunkMs);
    receiver.offered({ ...offerOf("3"), term: 3 });
    await pass(3);
    expect(isAsked("3")).toBe(true);
  },
);

test("a receiver ends a download when another member leads, even if that one offers no snapshot", async () => {
  await beginSlowDownload(1_000);
  receiver.leaderFound("1", 3);
  await pass(3);
  expect(receiver.isReceiving).toBe(true);
  receiver.leaderFound("3", 4);
  await pass(3);
  expect([receiver.isReceiving, told]).toEqual([false, [{ isComplete: false, isDamaged: false }]]);
});

test("a delayed offer from an earlier leader does not interrupt a download", async () => {
  await beginSlowDownload(1_000);
  receiver.offered({ ...offerOf("3"), term: 1 });
  await pass(30);
  expect([receiver.isReceiving, isAsked("3")]).toEqual([true, false]);
});
