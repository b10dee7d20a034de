/**
 * Reads the engine's internal state for the code outside this folder. The engine's own `status` copies all of
 * it, which is too slow for the checks that run for every log entry.
 */
import type { LogIndex, NodeId, Term } from "../../base/types.ts";
import { type Engine, StateFollower, StateLeader, StateSnapshot } from "./engine.ts";

/** A member's replication progress, as known to the leader. */
export interface MemberProgress {
  /** The highest log index known to be on the member's disk. */
  readonly match: LogIndex;
  /**
   * Whether the member was offered a snapshot. It is sent no entries until the transfer's outcome is
   * reported.
   */
  readonly awaitsSnapshot: boolean;
}

export class EngineState {
  readonly #raft: Engine["raft"];

  constructor({ raft }: Engine) {
    this.#raft = raft;
  }

  get role(): "follower" | "candidate" | "leader" {
    const { state } = this.#raft;
    return state === StateLeader ? "leader" : state === StateFollower ? "follower" : "candidate";
  }

  get leaderId(): NodeId | "" {
    return this.#raft.lead;
  }

  get term(): Term {
    return this.#raft.term;
  }

  get commit(): LogIndex {
    return this.#raft.raftLog.committed;
  }

  get applied(): LogIndex {
    return this.#raft.raftLog.applied;
  }

  /** The index of the last log entry, including entries that are not on disk yet. */
  get lastIndex(): LogIndex {
    return this.#raft.raftLog.lastIndex();
  }

  get lastTerm(): Term {
    return this.#raft.raftLog.lastTerm();
  }

  /** Returns the term of the entry at `index`, or 0 if the log does not have it. */
  termAt(index: LogIndex): Term {
    return this.#raft.raftLog.term(index)[0];
  }

  /** The configured election timeout in ticks, without its random part. */
  get electionTicks(): number {
    return this.#raft.electionTimeout;
  }

  get isTransferring(): boolean {
    return this.#raft.leadTransferee !== "";
  }

  /** Whether the leader's log may hold a membership change that it has not applied. */
  get hasPendingChange(): boolean {
    return this.#raft.pendingConfIndex > this.applied;
  }

  progress(): ReadonlyMap<NodeId, MemberProgress> {
    const members = new Map<NodeId, MemberProgress>();
    for (const [id, { match, state }] of this.#raft.prs.progress)
      members.set(id, { match, awaitsSnapshot: state === StateSnapshot });
    return members;
  }
}
