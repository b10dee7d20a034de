/**
 * Prevents a leader from committing its own removal, which it can inherit as an uncommitted entry from a
 * previous leader. The Raft engine does not handle this case. The leader would stop as the only node with the
 * commit on disk, and in a cluster of two voters the other would wait for its vote forever. Instead, the
 * leader commits nothing and transfers leadership, and its successor commits the removal.
 */

import { EntryKind, type Term } from "./base/types.js";
import { type Engine, fromEngineEntry } from "./engine.js";
import { changeOf } from "./log/change-data.js";

export class OwnRemoval {
  readonly #raft: Engine["raft"];
  /**
   * The term in which the log was last searched for this node's removal. One search per term is enough,
   * because a leader never proposes its own removal.
   */
  #searchedTerm: Term = 0;
  #isInLog = false;

  constructor({ raft }: Engine) {
    this.#raft = raft;
    const commit = raft.maybeCommit.bind(raft);
    raft.maybeCommit = () => !this.isPending() && commit();
  }

  /** Returns whether an uncommitted log entry removes this node. Call it only on the leader. */
  isPending(): boolean {
    const { id, term, raftLog } = this.#raft;
    if (term === this.#searchedTerm) return this.#isInLog;
    const [uncommitted] = raftLog.slice(
      raftLog.committed + 1,
      raftLog.lastIndex() + 1,
      Number.POSITIVE_INFINITY,
    );
    this.#searchedTerm = term;
    this.#isInLog = uncommitted
      .map(fromEngineEntry)
      .filter(({ kind }) => kind === EntryKind.ConfChange)
      .map(changeOf)
      .some((change) => change?.kind === "remove" && change.id === id);
    return this.#isInLog;
  }
}
