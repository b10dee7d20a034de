/** Runs this build's code for handing over leadership on a member of the model. */
import { Leadership } from "../../../../cluster/leadership.ts";
import { createVoterFitness, type VoterFitnessOptions } from "../../../../src/services/voter-fitness.ts";
import type { ModelCluster, Policy } from "./model.ts";

/** `overrides` replaces the model's answers to the leader's questions. */
export function leadershipOf(
  id: string,
  cluster: ModelCluster,
  overrides: Partial<VoterFitnessOptions> = {},
): Leadership {
  const { clock, ids } = cluster;
  const leadership = new Leadership({
    id,
    core: {
      get isLeader() {
        return cluster.leaderId === id;
      },
      get term() {
        return cluster.term;
      },
      status: () => ({
        role: "leader",
        leaderId: id,
        term: cluster.term,
        commit: 100,
        applied: 100,
        progress: cluster.progress(),
        isTransferring: false,
      }),
    },
    voters: () => ids,
    isAlive: (member) => !cluster.faultsOf(member).isDown,
    catchUps: {
      of: (member) =>
        cluster.isCaughtUp(member)
          ? undefined
          : {
              by: cluster.isDownloading(member) ? "snapshot" : "log",
              bytesLeft: 1,
              bytesTotal: 1,
              secondsLeft: 1,
            },
    },
    diskPressure: {
      diskOf: (member) => ({
        state: cluster.faultsOf(member).isFull ? "full" : "ok",
        freeBytes: 1,
        totalBytes: 1,
      }),
    },
    diskHealth: {
      get slowForMs() {
        return cluster.slowForMsOf(id);
      },
      condition: () => ({ hungMs: null, slowMs: null, typicalMs: cluster.writeMsOf(id) }),
    },
    transfer: (to) => cluster.transfer(to),
    electionMs: 1_000,
    monotonicMs: () => clock.monotonicMs(),
    onWarning: () => undefined,
  });
  createVoterFitness({
    nodeId: id,
    leadership,
    views: async () => cluster.views(),
    repair: {
      get damagedFiles() {
        return cluster.faultsOf(id).isDamaged ? 1 : 0;
      },
      isPeerDamaged: async (member) => cluster.faultsOf(member).isDamaged === true,
    },
    settings: {
      shared: () => cluster.retentionOf(id),
      ofPeer: async (member) => cluster.retentionOf(member),
    },
    ...overrides,
  });
  return leadership;
}

export function policyOfThisBuild(
  id: string,
  cluster: ModelCluster,
  overrides: Partial<VoterFitnessOptions> = {},
): Policy {
  const leadership = leadershipOf(id, cluster, overrides);
  return {
    check: () => leadership.check(),
    maySendSnapshot: () => leadership.maySendSnapshot(cluster.ids.at(-1)!),
    handedOverMs: () => leadership.handedOverMs,
  };
}
