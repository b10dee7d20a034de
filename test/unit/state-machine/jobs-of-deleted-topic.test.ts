import { expect, test } from "vitest";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { publishOf } from "../commands/arbitrary-command.ts";

function put(filter: string, revision: number): Command {
  const limits = { maxOpen: 5, ackWaitMs: 5_000, maxAttempts: 2, backoffMs: [0] };
  const settings = { filters: [filter], user: "", order: "none", destination: "", ...limits } as const;
  return {
    kind: "put-consumer",
    name: "jobs",
    revision,
    settings,
    seek: null,
    isPaused: null,
    redrives: false,
  };
}

test("deleting a topic removes its jobs, even from a consumer whose filters no longer match it", () => {
  const machine = new Machine();
  const apply = (...commands: Command[]) => {
    const sequence = machine.appliedIndex + 1;
    return machine.apply({ origin: "1", incarnation: 1, sequence, timeMs: 1_000, commands }, sequence);
  };
  apply(
    { kind: "genesis", streamTag: "k3x9" },
    { kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION },
  );
  apply(put("#", 0), publishOf("gone", "1"), publishOf("kept", "2"));
  const { number, revision } = machine.consumers.byName("jobs")!;
  expect(apply(put("kept", revision), { kind: "delete-topic", topic: "gone" }).results).toEqual([
    { kind: "done" },
    { kind: "done" },
  ]);
  const { results } = apply({ kind: "pull", consumer: number, pull: 1, max: 5, waitMs: 0 });
  const leases = results.flatMap((result) => (result.kind === "leased" ? result.leases : []));
  expect(leases.map(({ position }) => position)).toEqual([2]);
});
