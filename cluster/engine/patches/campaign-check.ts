/**
 * Patch: a node checks for unapplied membership changes before it campaigns, without reading the log.
 *
 * Without it, each election timeout synchronously reads all committed, unapplied entries into memory.
 *
 * Upstream fix: etcd-io/raft d980ecd, which reads them in pages. Our log keeps an index of its membership
 * changes, so nothing needs to be read.
 */
import type { LogIndex } from "../../base/types.ts";
import type { LogStore } from "../../log/log-store.ts";
import { type Engine, pb, StateLeader } from "./engine.ts";

export function patchCampaignCheck({ raft }: Engine, log: LogStore): void {
  const engineHup = raft.hup.bind(raft);
  raft.hup = (type) => {
    // The engine refuses these two cases before it reads anything.
    if (raft.state === StateLeader || !raft.promotable()) return engineHup(type);
    const { applied, committed } = raft.raftLog;
    const [change] = membershipChanges(raft, log, applied + 1, committed + 1);
    if (change === undefined) return raft.campaign(type);
    raft.logger.warningf(
      "%s cannot campaign until it has applied the membership change at index %d",
      raft.id,
      change,
    );
  };
}

/** Returns the indexes of the membership changes in [`lo`, `hi`), including those not yet written to `log`. */
export function membershipChanges(
  raft: Engine["raft"],
  log: LogStore,
  lo: LogIndex,
  hi: LogIndex,
): LogIndex[] {
  // The unwritten entries replace any stored ones from `offset` on.
  const { offset, entries } = raft.raftLog.unstable;
  const unwritten = entries
    .filter(({ type, index }) => type !== pb.EntryType.EntryNormal && index >= lo && index < hi)
    .map(({ index }) => index);
  return log.membershipChanges(lo, Math.min(hi, offset)).concat(unwritten);
}
