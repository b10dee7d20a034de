/**
 * Patch: a pre-vote request announces its sender's commit index, so that followers learn of commits even
 * without a leader. The term of that entry goes in the otherwise unused field `rejectHint`.
 *
 * Without it, an election can deadlock. Suppose that a learner was promoted to voter, but never heard that
 * the promotion committed. It does not campaign, because it thinks that it is still a learner. If its log is
 * the longest, it also refuses to vote for anyone else.
 *
 * Upstream fix: none.
 */
import type { PeerMessage } from "../../base/types.ts";
import { type Engine, type EngineReady, pb, StateFollower } from "./engine.ts";

export function addCommitToPreVotes({ raft: { raftLog } }: Engine, { messages }: EngineReady): void {
  for (const message of messages) {
    if (message.type !== pb.MessageType.MsgPreVote) continue;
    message.commit = raftLog.committed;
    [message.rejectHint] = raftLog.term(raftLog.committed);
  }
}

/** Commits up to the entry that a pre-vote request announces, if this follower has that entry. */
export function commitFromPreVote({ raft }: Engine, { kind, commit, rejectHint }: PeerMessage): void {
  if (kind === pb.MessageType.MsgPreVote && rejectHint > 0 && raft.state === StateFollower)
    raft.raftLog.maybeCommit(commit, rejectHint);
}
