/** Raft's timing and sizes on this node. */
import type { RaftNodeOptions } from "../cluster/node-options.js";
import type { ServeConfig } from "./config.js";
import { limits } from "./limits.js";

/** A heartbeat leaves with every tick whatever the election timeout, so members may differ in that setting while it is changed. */
const TICK_MS = 50;

export function raftLimits(config: ServeConfig, snapshotLogBytes: number): RaftNodeOptions["limits"] {
  return {
    tickMs: TICK_MS,
    electionTicks: Math.ceil(config.electionTimeoutMs / TICK_MS),
    heartbeatTicks: 1,
    messageBytesMax: limits.raftMessageBytesMax,
    applyBytesMax: limits.raftApplyBytesMax,
    uncommittedBytesMax: limits.submitBytesMax * 2,
    inflightMessagesMax: limits.raftInflightMessagesMax,
    snapshotLogBytes,
    snapshotBytesPerSecondMax: limits.snapshotBytesPerSecondMax,
  };
}
