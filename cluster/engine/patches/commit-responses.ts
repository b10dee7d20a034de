/**
 * Patch: a follower does not respond to an empty append that advances its commit index.
 *
 * Without it, each commit costs a response that only repeats the previous acknowledgement. Should that
 * acknowledgement have been lost, the leader asks again after a heartbeat.
 *
 * Upstream fix: none.
 */
import type { Engine } from "./engine.ts";

export function patchCommitResponses({ raft }: Engine): void {
  const engineHandle = raft.handleAppendEntries.bind(raft);
  raft.handleAppendEntries = (append) => {
    const { committed } = raft.raftLog;
    engineHandle(append);
    if (append.entries.length === 0 && raft.raftLog.committed > committed) raft.msgs.pop();
  };
}
