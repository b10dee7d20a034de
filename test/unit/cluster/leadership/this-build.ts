/** Runs this build's code for handing over leadership on a member of the model. */
import { silentLogger as logger } from "../../../../src/base/runtime/logger.js";
import { RepairPeers } from "../../../../src/services/repair/repair-peers.js";
import { snapshotSourceCheck } from "../../../../src/services/retention/snapshot-source.js";
import { SlowLeader } from "../../../../src/services/slow-leader.js";
import type { PolicyFactory } from "./model.js";

export const policyOfThisBuild: PolicyFactory = (id, cluster) => {
  const { clock, ids } = cluster;
  const raft = {
    get isLeader() {
      return cluster.leaderId === id;
    },
    status: () => ({ voters: ids, progress: cluster.progress(), commit: 100 }),
    peers: () =>
      ids.filter((it) => it !== id).map((it) => ({ id: it, isAlive: !cluster.faultsOf(it).isDown })),
    catchUps: { of: (it: string) => (cluster.isCaughtUp(it) ? undefined : {}) },
    diskPressure: { diskOf: (it: string) => ({ state: cluster.faultsOf(it).isFull ? "full" : "ok" }) },
    diskHealth: {
      get slowForMs() {
        return cluster.slowForMsOf(id);
      },
      condition: () => ({ typicalMs: cluster.writeMsOf(id) }),
    },
    calls: {
      handle: () => undefined,
      call: async (it: string) => ({ params: { isDamaged: cluster.faultsOf(it).isDamaged === true } }),
    },
    changes: { transfer: (to: string) => cluster.transfer(to) },
  } as never;
  const slow = new SlowLeader({ nodeId: id, raft, views: async () => cluster.views(), clock, logger });
  const peers = new RepairPeers({ nodeId: id, raft, repairs: () => undefined, isDamaged: () => true });
  const settingsOf = async (it: string) => cluster.retentionOf(it);
  const maySend = snapshotSourceCheck({
    raft,
    clock,
    logger,
    own: () => cluster.retentionOf(id),
    settingsOf,
  });
  slow.start();
  return {
    handedOverMs: () => slow.handedOverMs,
    maySendSnapshot: () => maySend(ids.at(-1)!),
    check(): void {
      const { isFull, isDamaged } = cluster.faultsOf(id);
      // This repeats the rule of `DiskPressure`, which needs a real Raft core.
      const withSpace = ids.filter((it) => !cluster.faultsOf(it).isFull && !cluster.faultsOf(it).isDown);
      if (isFull && 2 * withSpace.length > ids.length) void cluster.transfer(withSpace[0]!);
      else if (isDamaged) void peers.handOver();
    },
  };
};
