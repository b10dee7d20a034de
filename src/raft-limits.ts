/** Raft's timing and sizes on this node. */
import type { RaftNodeOptions } from "../cluster/node-options.js";
import type { ServeConfig } from "./config.js";
import { limits } from "./limits.js";

/** Raft's clock: an election after half a second to a second without a leader, a heartbeat every tick. */
const RAFT_TICKS = { tickMs: 50, electionTicks: 10, heartbeatTicks: 1 } as const;

export function raftLimits(_config: ServeConfig, snapshotLogBytes: number): RaftNodeOptions["limits"] {
  return {
    ...RAFT_TICKS,
    messageBytesMax: limits.raftMessageBytesMax,
    applyBytesMax: limits.raftApplyBytesMax,
    uncommittedBytesMax: limits.submitBytesMax * 2,
    inflightMessagesMax: limits.raftInflightMessagesMax,
    snapshotLogBytes,
    snapshotBytesPerSecondMax: limits.snapshotBytesPerSecondMax,
  };
}
