/**
 * Prevents a leader from committing its own removal from the cluster. A new leader can inherit such an
 * uncommitted entry from the previous one, and the Raft engine does not handle that case.
 *
 * If the leader committed the entry, it would shut down as the only node that knows of the commit. In a
 * cluster of two voters, the other would then wait for its vote forever. So the leader commits nothing and
 * transfers leadership, and the next leader commits the removal.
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
