/** Tests how the sender tracks a snapshot that it has offered to a peer. */
import { expect, test } from "vitest";
import { EMPTY_CONF_STATE } from "../../../cluster/base/types.ts";
import { Calls } from "../../../cluster/calls.ts";
import { SNAPSHOT_METHODS, SnapshotSender } from "../../../cluster/snapshot-sender.ts";
import type { PeerFrame } from "../../../cluster/transport/transport.ts";
import { turnOfLoop } from "../../support/memory-group.ts";
import { MemorySnapshot, MemorySnapshotStore } from "../../support/memory-snapshot-store.ts";

async function sender(maySend = async () => true): Promise<{
  readonly sender: SnapshotSender;
  readonly snapshots: MemorySnapshotStore;
  readonly failed: string[];
  readonly installed: string[];
  readonly damaged: string[];
  readonly clock: { nowMs: number };
  ask(method: string, params: Readonly<Record<string, unknown>>): Promise<void>;
}> {
  const snapshots = new MemorySnapshotStore();
  await snapshots.create({ index: 5, term: 1, confState: EMPTY_CONF_STATE }, (sink) =>
    sink.write("state.bin", Uint8Array.of(1)),
  );
  const failed: string[] = [];
  const installed: string[] = [];
  const damaged: string[] = [];
  const clock = { nowMs: 0 };
  const answers: PeerFrame[] = [];
  const after = (): (() => void) => () => undefined;
  const calls = new Calls({ group: 0, lastCall: 0, send: (_to, frame) => void answers.push(frame), after });
  const made = new SnapshotSender({
    calls,
    snapshots,
    bytesPerSecondMax: 1e9,
    maySend,
    after,
    monotonicMs: () => clock.nowMs,
    onFailed: (peer) => failed.push(peer),
    onInstalled: (peer) => installed.push(peer),
    onDamaged: ({ code }) => damaged.push(code),
  });
  let lastCall = 0;
  const ask = async (method: string, params: Readonly<Record<string, unknown>>): Promise<void> => {
    const before = answers.length;
    lastCall += 1;
    calls.receive("2", { kind: "request", group: 0, call: lastCall, method, params, isBulk: false });
    await expect.poll(() => answers.length).toBeGreaterThan(before);
  };
  return { sender: made, snapshots, failed, installed, damaged, clock, ask };
}

test("a snapshot offer fails when the peer is unreachable", async () => {
  const { sender: made, failed } = await sender();
  made.offered("2", 5);
  made.unreachable("2");
  expect(failed).toEqual(["2"]);
});

test("a request to open a snapshot that the peer abandons while it waits does not block the next offer", async () => {
  let allow = (): void => undefined;
  const allowed = new Promise<boolean>((resolve) => {
    allow = () => resolve(true);
  });
  const { sender: made, failed, clock, ask } = await sender(() => allowed);
  made.offered("2", 5);
  const opening = ask(SNAPSHOT_METHODS.open, {});
  await ask(SNAPSHOT_METHODS.close, { isComplete: false });
  made.offered("2", 5);
  allow();
  await opening;
  await turnOfLoop();
  clock.nowMs = 2_000;
  made.settle(() => true);
  expect(failed).toEqual(["2", "2"]);
});

test("a snapshot transfer in progress survives a broken link", async () => {
  const { sender: made, failed, ask } = await sender();
  made.offered("2", 5);
  await ask(SNAPSHOT_METHODS.open, {});
  made.unreachable("2");
  expect(failed).toEqual([]);
});

test("the sender waits for a slow snapshot installation, but reports failure if the peer becomes unreachable", async () => {
  const { sender: made, failed, clock, ask } = await sender();
  made.offered("2", 5);
  await ask(SNAPSHOT_METHODS.open, {});
  await ask(SNAPSHOT_METHODS.close, { isComplete: true });
  clock.nowMs = 50_000;
  made.settle(() => true);
  expect([failed, made.neededFrom()]).toEqual([[], 6]);
  made.unreachable("2");
  expect([failed, made.neededFrom()]).toEqual([["2"], null]);
});

test("the sender waits longer for the installation of a snapshot with many files", async () => {
  const { sender: made, snapshots, failed, clock, ask } = await sender();
  await snapshots.create({ index: 6, term: 1, confState: EMPTY_CONF_STATE }, async (sink) => {
    for (let file = 0; file < 5_000; file += 1) await sink.write(`file-${file}`, Uint8Array.of(1));
  });
  made.offered("2", 6);
  await ask(SNAPSHOT_METHODS.open, {});
  await ask(SNAPSHOT_METHODS.close, { isComplete: true });
  clock.nowMs = 150_000;
  made.settle(() => true);
  expect(failed).toEqual([]);
  clock.nowMs = 170_000;
  made.settle(() => true);
  expect(failed).toEqual(["2"]);
});

test('the sender accepts a peer\'s "snapshot installed" report even if the "download complete" report was lost', async () => {
  const { sender: made, snapshots, installed, ask } = await sender();
  made.offered("2", 5);
  await ask(SNAPSHOT_METHODS.open, {});
  await ask(SNAPSHOT_METHODS.close, { isComplete: true, isInstalled: true, index: 5 });
  expect([installed, made.neededFrom()]).toEqual([["2"], null]);
  // A report about an older snapshot does not complete the current transfer.
  await snapshots.create({ index: 9, term: 1, confState: EMPTY_CONF_STATE }, (sink) =>
    sink.write("state.bin", Uint8Array.of(1)),
  );
  await ask(SNAPSHOT_METHODS.open, {});
  await ask(SNAPSHOT_METHODS.close, { isComplete: true, isInstalled: true, index: 5 });
  expect([installed, made.neededFrom()]).toEqual([["2"], 10]);
});

test("the sender reports a snapshot installation to Raft once, even if the link fails afterwards", async () => {
  const { sender: made, failed, installed, ask } = await sender();
  made.offered("2", 5);
  await ask(SNAPSHOT_METHODS.open, {});
  await ask(SNAPSHOT_METHODS.close, { isComplete: true });
  expect(installed).toEqual([]);
  await ask(SNAPSHOT_METHODS.close, { isComplete: true, isInstalled: true, index: 5 });
  await ask(SNAPSHOT_METHODS.close, { isComplete: true, isInstalled: true, index: 5 });
  expect(installed).toEqual(["2"]);
  made.unreachable("2");
  expect(failed).toEqual([]);
});

test("when a peer reports a damaged snapshot, the sender verifies its own copy", async () => {
  const { snapshots, failed, damaged, ask } = await sender();
  const get = async (): Promise<void> => {
    await ask(SNAPSHOT_METHODS.open, {});
    await ask(SNAPSHOT_METHODS.close, { isComplete: false, isDamaged: true });
    await turnOfLoop();
  };
  await get();
  expect([failed, damaged]).toEqual([["2"], []]);
  const newest = snapshots.latest();
  if (newest instanceof MemorySnapshot) newest.contents.set("state.bin", Uint8Array.of(2));
  await get();
  expect([failed, damaged]).toEqual([["2", "2"], ["snapshot_corrupt"]]);
});
