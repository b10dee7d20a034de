/** Tests the pace of the background file check, and the choice of the next leader when the leader's files are damaged. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, it, vi } from "vitest";
import { ClusterError } from "../../../cluster/base/errors.js";
import type { RaftNode } from "../../../cluster/node.js";
import { RepairPeers } from "../../../src/services/repair/repair-peers.js";
import { Scrubber } from "../../../src/services/repair/scrubber.js";
import { ManualClock } from "../../support/manual-clock.js";

it("the background file check starts after its delay, keeps to its read rate, and rests between runs", async () => {
  const clock = new ManualClock();
  const startMs = clock.monotonicMs();
  const readAtMs: number[] = [];
  const onFailed = vi.fn();
  const scrubber = new Scrubber({
    clock,
    limits: { firstAfterMs: 200, bytesPerSecond: 1_000, restFactor: 10, restMsMin: 0, restMsMax: 1e9 },
    async pass(pace) {
      for (let reads = 0; reads < 3; reads += 1) {
        readAtMs.push(clock.monotonicMs() - startMs);
        await pace(100);
      }
    },
    onFailed,
  });
  scrubber.start();
  for (let step = 0; step < 36; step += 1) {
    clock.advance(100);
    await nextTurn();
  }
  await scrubber.stop();
  clock.advance(100_000);
  expect(readAtMs).toEqual([200, 300, 400, 3_500, 3_600]);
  expect(onFailed).not.toHaveBeenCalled();
});

it.each([
  [["damaged", "sound"], ["sound"]],
  [["damaged", "older"], ["older"]],
  [["damaged", "down", "full", "silent", "behind"], []],
])("a leader with damaged files, whose peers are %j, transfers leadership to %j", async (peers, expected) => {
  const transfer = vi.fn(async () => "");
  const call = async (peer: string) => {
    if (peer === "older") throw new ClusterError("call_failed", "this release knows no such call");
    if (peer === "silent") throw new ClusterError("call_timeout", "no answer");
    return { params: { isDamaged: peer === "damaged" } };
  };
  const raft = {
    isLeader: true,
    status: () => ({ voters: ["1", ...peers], progress: new Map(), commit: 9 }),
    peers: () => peers.map((id) => ({ id, isAlive: id !== "down" })),
    catchUps: { of: (peer: string) => (peer === "behind" ? {} : undefined) },
    diskPressure: { diskOf: (peer: string) => ({ state: peer === "full" ? "full" : "ok" }) },
    calls: { handle: () => undefined, call },
    changes: { transfer },
  } as unknown as RaftNode;
  await new RepairPeers({ nodeId: "1", raft, repairs: () => undefined, isDamaged: () => true }).handOver();
  expect(transfer.mock.calls.flat()).toEqual(expected);
});
