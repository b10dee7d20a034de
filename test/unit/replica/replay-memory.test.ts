/** Tests the limit on messages that a log replay keeps in memory before the store has written them. */
import { expect, it, onTestFinished, vi } from "vitest";
import { Replica } from "../../../src/replica/applying/replica.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { SegmentStore } from "../../../src/store/segment-store.ts";
import { MemoryStateStore } from "../../support/memory-state-store.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { encodeEnvelope, envelopeOf } from "../commands/arbitrary-command.ts";
import { everyOf } from "../state-machine/delay-script.ts";

it("a log replay pauses for the message store to catch up when a schedule has published many empty messages", async () => {
  const segmentBytes = 16 * 2 ** 20;
  const messageStore = new SegmentStore({
    dir: "/d",
    disk: new SimulatedDisk(),
    segmentBytes,
    recentBytesMax: 0,
  });
  const ignore = (): void => undefined;
  const listeners = { onEffect: ignore, onApplied: ignore, onBroken: ignore };
  const replica = new Replica({
    stateStore: new MemoryStateStore(),
    messageStore,
    segmentBytes,
    ...listeners,
  });
  await replica.open();
  onTestFinished(() => replica.close());
  const sync = vi.spyOn(messageStore, "sync");
  const apply = (...commands: Command[]): void => {
    const index = replica.appliedIndex + 1;
    const data = encodeEnvelope({ ...envelopeOf(...commands), sequence: index, timeMs: 1_000 * index });
    replica.apply([{ index, term: 1, data }]);
  };
  const schedule = everyOf("t", "key", 1_000, { payload: new Uint8Array(0) });
  const messages = Array(5_000).fill(schedule.messages[0]);
  apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION }, { ...schedule, messages });

  for (let round = 0; round < 22; round += 1) {
    const occurrences = [...replica.machine.delayed()].map(({ number, dueMs }) => ({
      number,
      dueMs,
      nextMs: 0,
    }));
    apply({ kind: "recur", occurrences });
    // Like the real Raft loop, this loop pauses only when the replica asks for a pause.
    const rest = replica.rest();
    if (rest !== null) await rest;
  }
  expect([replica.machine.head, sync.mock.calls.length]).toEqual([110_000, 3]);
  // The published messages must count in replayBytes, which decides when the next checkpoint is due.
  expect(replica.replayBytes).toBeGreaterThan(2e6);
});
