/**
 * Patch: a leader never commits its own removal from the cluster. A new leader can inherit such an
 * uncommitted entry from the previous leader, and the Raft engine does not handle that case.
 *
 * Without it, the cluster can stop for good. Suppose that A and B are the voters, and leader A commits its own
 * removal and shuts down before B learns of the commit. B would then wait forever for A's vote. So A commits
 * nothing and transfers leadership, and B commits the removal.
 *
 * Upstream fix: none for this case. With etcd-io/raft ee0fe9d, a leader can step down after its removal.
 */

import type { Term } from "../../base/types.ts";
import { changeOf } from "../../log/change-data.ts";
import type { LogStore } from "../../log/log-store.ts";
import { membershipChanges } from "./campaign-check.ts";
import { type Engine, fromEngineEntry } from "./engine.ts";

export class OwnRemoval {
  readonly #raft: Engine["raft"];
  readonly #log: LogStore;
  /**
   * The term in which this leader last searched its log for an entry that removes it from the cluster. Such
   * an entry can only come from an earlier leader, so the result stays valid for the whole term.
   */
  #searchedTerm: Term = 0;
  #isInLog = false;

  constructor({ raft }: Engine, log: LogStore) {
    this.#log = log;
    this.#raft = raft;
    const commit = raft.maybeCommit.bind(raft);
    raft.maybeCommit = () => !this.isPending() && commit();
  }

  /** Returns whether an uncommitted log entry removes this node. Call it only on the leader. */
  isPending(): boolean {
    const { id, term, raftLog } = this.#raft;
    if (term === this.#searchedTerm) return this.#isInLog;
    this.#searchedTerm = term;
    this.#isInLog = membershipChanges(this.#raft, this.#log, raftLog.committed + 1, raftLog.lastIndex() + 1)
      .flatMap((index) => raftLog.slice(index, index + 1, 0)[0])
      .map(fromEngineEntry)
      .map(changeOf)
      .some((change) => change?.kind === "remove" && change.id === id);
    return this.#isInLog;
  }
}
