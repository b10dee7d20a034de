/**
 * Keeps a member whose data directory is a copy from breaking Raft's guarantees. The original may have voted
 * and acknowledged entries after the copy was made, and the copy has forgotten that. It takes three steps:
 *
 * 1. It ignores Raft messages until it knows the highest term and the newest log that it can have had. It
 *    learns them from all other voters, or from a leader that has a quorum without it.
 * 2. It gives up its vote in that term and follows a leader again. It does not campaign, and votes only for a
 *    candidate whose log is at least that new.
 * 3. Once its own log is that new, it is an ordinary member.
 *
 * A majority of the voters is not enough in step 1. The missing one could be a leader that still counts a
 * forgotten acknowledgement, and is about to commit with it.
 *
 * A leader never takes back an acknowledgement, so it cannot bring a member up to date that has forgotten
 * one. That member stops with `member_outdated`, but only if the leader has a quorum without it. Otherwise
 * the leader steps down, and the next one starts without any acknowledgements.
 */
import { ClusterError } from "./base/errors.ts";
import {
  isNodeId,
  type LogIndex,
  MSG_APPEND,
  MSG_HEARTBEAT,
  MSG_PRE_VOTE,
  MSG_VOTE,
  type NodeId,
  type PeerMessage,
  type Term,
} from "./base/types.ts";
import type { Calls } from "./calls.ts";
import type { RaftCore } from "./engine/raft-core.ts";
import { changeOf } from "./log/change-data.ts";
import type { LogStore } from "./log/log-store.ts";
import { isCount, objectFields } from "./log/snapshot-meta.ts";
import { MEMBER_REPORTS_METHOD } from "./member-reports.ts";
import type { RaftMembership } from "./membership.ts";
import { READ_INDEX_METHOD } from "./reads.ts";
import type { CallParams, PeerView } from "./transport/transport.ts";

/** The stored flag that says whether a member's data directory may be outdated. */
export interface CopyFlag {
  /** The flag's value at startup. */
  readonly isSet: boolean;
  /** Stores a new value, and resolves once it is on disk. Writes must take effect in the order of the calls. */
  save(isSet: boolean): Promise<void>;
}

interface CopyGuardOptions {
  readonly id: NodeId;
  readonly copyFlag?: CopyFlag | undefined;
  readonly calls: Calls;
  readonly core: RaftCore;
  readonly log: LogStore;
  readonly membership: RaftMembership;
  readonly peers: () => readonly PeerView[];
  readonly onFailed: (error: unknown) => void;
}

/** The term and index of a log's last entry. */
interface LogEnd {
  readonly term: Term;
  readonly index: LogIndex;
}

/** A member's current term, and the end of its log. */
interface RaftPosition {
  readonly term: Term;
  readonly end: LogEnd;
}

interface Report extends RaftPosition {
  /** The voters according to the member's log. It is empty if they are unknown. */
  readonly voters: readonly NodeId[];
}

const METHOD = "raft-position";
const TIMEOUT = { timeoutMs: 5_000 };

export class CopyGuard {
  readonly #options: CopyGuardOptions;
  #isAbstaining = false;
  /** The highest term and the newest log that this member can have had, or `null` while they are unknown. */
  #bound: RaftPosition | null = null;
  #isSaving = false;
  /** The latest report of each peer since this member began to abstain. */
  readonly #reports = new Map<NodeId, Report>();
  /** The leader with the highest term whose messages this member has ignored. */
  #leader: { readonly id: NodeId; readonly term: Term } | null = null;

  constructor(options: CopyGuardOptions) {
    this.#options = options;
    options.calls.handle(METHOD, async (from) => {
      const { term, end, voters } = this.#ownReport();
      const match = options.core.status().progress.get(from)?.match ?? 0;
      return { params: { term, lastTerm: end.term, lastIndex: end.index, voters, match } };
    });
  }

  /** Call this when the log has been replayed. A sole voter has nobody to ask, and does not abstain. */
  start(): void {
    const { id, copyFlag, membership } = this.#options;
    this.#isAbstaining = copyFlag?.isSet === true && !membership.isOnlyVoter(id);
  }

  get isAbstaining(): boolean {
    return this.#isAbstaining;
  }

  /** The voters whose reports this member is waiting for, or `null` if it does not need any. */
  get awaitedVoters(): readonly NodeId[] | null {
    return this.#isAbstaining && this.#bound === null ? this.#missingVoters() : null;
  }

  /** Returns whether a peer's message may be passed to Raft. */
  admits(message: PeerMessage): boolean {
    const { kind, from, term, commit, logTerm, index } = message;
    // A heartbeat's commit index is never higher than what this member has acknowledged.
    if (kind === MSG_HEARTBEAT && hasForgotten(this.#options.core, term, commit)) this.#markAsCopy();
    if (!this.#isAbstaining) return true;
    const end = { term: logTerm, index };
    if (this.#bound !== null)
      return (kind !== MSG_VOTE && kind !== MSG_PRE_VOTE) || !isBehind(end, this.#bound.end);
    if ((kind === MSG_HEARTBEAT || kind === MSG_APPEND) && term >= (this.#leader?.term ?? 0))
      this.#leader = { id: from, term };
    return false;
  }

  /** Takes the next step, and asks the peers again. Call this periodically. */
  runMaintenance(): void {
    if (!this.#isAbstaining || this.#isSaving) return;
    const { peers, onFailed } = this.#options;
    this.#evaluateReports();
    if (this.#hasCaughtUp()) {
      this.#clearFlag().catch(onFailed);
      return;
    }
    for (const { id, isAlive } of peers()) if (isAlive) this.#askPeer(id).catch(onFailed);
    if (this.#bound === null && this.#leader !== null)
      this.#askLeader(this.#leader.id, this.#leader.term).catch(onFailed);
  }

  /** Starts at step 1. This is how a revert is noticed that left no trace, such as a file system snapshot. */
  #markAsCopy(): void {
    if (this.#isAbstaining && this.#bound === null) return;
    this.#isAbstaining = true;
    this.#bound = null;
    this.#reports.clear();
    this.#options.copyFlag?.save(true).catch(this.#options.onFailed);
  }

  async #clearFlag(): Promise<void> {
    const bound = this.#bound;
    this.#isSaving = true;
    await this.#options.copyFlag?.save(false);
    this.#isSaving = false;
    // The member may have started over during the write.
    this.#isAbstaining = this.#bound !== bound;
  }

  #hasCaughtUp(): boolean {
    const { core, log } = this.#options;
    if (this.#bound === null || !core.hasSavedVoteIn(this.#bound.term)) return false;
    const index = log.lastIndex();
    return !isBehind({ term: log.term(index), index }, this.#bound.end);
  }

  #evaluateReports(): void {
    if (this.#newestVoters().length === 0 || this.#missingVoters().length > 0) return;
    const reports = this.#newestFirst();
    const term = Math.max(...reports.map((report) => report.term));
    const end = reports[0]?.end;
    if (end === undefined) return;
    if (this.#bound === null) this.#follow({ term, end });
    // A peer can lose unwritten entries in a crash. No candidate might then reach the earlier bound.
    else if (isBehind(end, this.#bound.end)) this.#bound = { ...this.#bound, end };
  }

  #follow(bound: RaftPosition): void {
    this.#bound = bound;
    this.#options.core.giveUpVoteIn(bound.term);
  }

  #missingVoters(): NodeId[] {
    return this.#newestVoters().filter((id) => id !== this.#options.id && !this.#reports.has(id));
  }

  /** Returns the voters according to the newest log, because they may have changed since the copy was made. */
  #newestVoters(): readonly NodeId[] {
    return this.#newestFirst().find(({ voters }) => voters.length > 0)?.voters ?? [];
  }

  #newestFirst(): Report[] {
    return [...this.#reports.values(), this.#ownReport()].sort(
      (a, b) => Number(isBehind(a.end, b.end)) - Number(isBehind(b.end, a.end)),
    );
  }

  #ownReport(): Report {
    const { core, log, membership } = this.#options;
    const voters = new Set(membership.current.voters);
    // A promotion that this member has not applied may already be in effect on others.
    for (const index of log.membershipChanges(
      Math.max(core.applied + 1, log.firstIndex()),
      log.lastIndex() + 1,
    )) {
      const [change] = log.entries(index, index + 1, 0).map(changeOf);
      if (change?.kind === "promote") voters.add(change.id);
    }
    return { term: core.term, end: { term: core.lastTerm, index: core.lastIndex }, voters: [...voters] };
  }

  async #askPeer(id: NodeId): Promise<void> {
    const { term, lastTerm, lastIndex, voters, match } = await this.#call(id, METHOD);
    if (!isCount(term) || !isCount(lastTerm) || !isCount(lastIndex) || !isCount(match)) return;
    if (!Array.isArray(voters) || !voters.every(isNodeId)) return;
    if (hasForgotten(this.#options.core, term, match)) this.#reports.delete(id);
    else this.#reports.set(id, { term, end: { term: lastTerm, index: lastIndex }, voters });
  }

  /** A read index proves a quorum, in which this member has no part. */
  async #askLeader(leaderId: NodeId, term: Term): Promise<void> {
    const { id, core } = this.#options;
    const { index } = await this.#call(leaderId, READ_INDEX_METHOD);
    if (!isCount(index)) return;
    const { matchIndex } = objectFields((await this.#call(leaderId, MEMBER_REPORTS_METHOD))[id]);
    if (!isCount(matchIndex) || this.#bound !== null || this.#leader?.term !== term) return;
    if (hasForgotten(core, term, matchIndex)) throw outdatedError(id, leaderId, matchIndex, core.lastIndex);
    this.#follow({ term, end: { term, index: Math.max(index, matchIndex) } });
  }

  /** Returns no fields if the call fails, because the next maintenance repeats it. */
  async #call(to: NodeId, method: string): Promise<CallParams> {
    try {
      const { params } = await this.#options.calls.call(to, method, {}, TIMEOUT);
      return this.#options.core.isOpen ? params : {};
    } catch {
      return {};
    }
  }
}

/** Returns whether the log that ends at `a` is less up to date than the one at `b` (Raft thesis, 3.6.1). */
function isBehind(a: LogEnd, b: LogEnd): boolean {
  return a.term === b.term ? a.index < b.index : a.term < b.term;
}

/**
 * Returns whether this member has forgotten an acknowledgement. The leader of `term` has it on record for the
 * entries up to `match`. A member saves the term and the entries before it acknowledges them.
 */
function hasForgotten(own: { term: Term; lastIndex: LogIndex }, term: Term, match: LogIndex): boolean {
  return match > 0 && term >= own.term && (term > own.term || match > own.lastIndex);
}

function outdatedError(id: NodeId, leaderId: NodeId, match: LogIndex, lastIndex: LogIndex): ClusterError {
  return new ClusterError(
    "member_outdated",
    `the data directory of node ${id} is outdated, as after a revert to an older copy or disk snapshot: ` +
      `it lacks log entries that it acknowledged to the leader, node ${leaderId} (acknowledged up to ${match}, stored up to ${lastIndex}). ` +
      "The other members have all the data. Start this node with its latest directory, or with --auto-replace. " +
      `Or run "jangada cluster remove ${id}" at another member, and start with --join, a new --node-id and an empty --data-dir`,
  );
}
