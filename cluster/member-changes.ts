/**
 * Adds, promotes and removes members of the Raft cluster, one change at a time. Any node accepts such a
 * request and forwards it to the leader.
 *
 * The leader also makes some changes on its own. It promotes learners that have caught up, and records each
 * member's current address and the random id of its data directory.
 */

import { ClusterError } from "./base/errors.ts";
import {
  isNodeId,
  type LogIndex,
  type MembershipChange,
  type NodeId,
  type RosterMember,
} from "./base/types.ts";
import { type Calls, pause } from "./calls.ts";
import type { CoreStatus } from "./engine/raft-core.ts";
import type { MetPeer } from "./known-peers.ts";
import { MemberReplacements } from "./member-replacements.ts";
import type { RaftMembership } from "./membership.ts";
import type { CallParams } from "./transport/transport.ts";

export interface MemberChangesOptions {
  readonly id: NodeId;
  readonly calls: Calls;
  /**
   * The Raft election timeout. A request to change the membership is retried for at least five times this
   * long, so that it outlasts an election.
   */
  readonly electionMs?: number;
  readonly membership: RaftMembership;
  readonly status: () => CoreStatus;
  readonly lastIndex: () => LogIndex;
  /**
   * Proposes a membership change. Returns the index of its log entry, or `null` if it cannot be proposed now.
   */
  readonly propose: (change: MembershipChange) => LogIndex | null;
  readonly transferLeader: (to: NodeId) => void;
  /** Returns the voter that should lead in place of this node, or `undefined` if no other is alive. */
  readonly successor: () => NodeId | undefined;
  /**
   * Returns the address of member `id` and the random id of its data directory, as the member stated them
   * when it connected. Returns `undefined` if it has not connected yet. `id` may also be this node.
   */
  readonly met: (id: NodeId) => MetPeer | undefined;
  /**
   * Called when a peer reports that member `id` is now at `address` (`host:port`) instead of its recorded
   * address.
   */
  readonly onMoved: (id: NodeId, address: string) => void;
  readonly isAlive: (id: NodeId) => boolean;
  /**
   * Returns whether learner `id` runs a release that is new enough for it to be promoted to voter. A release
   * that does not support the current cluster version stops while applying the log. The cluster would then
   * have a voter that is permanently down.
   */
  readonly mayVote: (id: NodeId) => boolean;
  readonly after: (delayMs: number, task: () => void) => () => void;
  readonly monotonicMs: () => number;
}

/** The minimum total timeout of a membership request, including retries and elections. */
const TIMEOUT_MS = 10_000;
const ATTEMPT_MS = 4_000;
const PAUSE_MS = 50;
/** The maximum number of entries by which a member may lag and still count as caught up. */
const CAUGHT_UP_ENTRIES = 64;
/**
 * The error codes after which a request is retried. They indicate an election, a lost frame, or another
 * change in progress.
 */
const TRANSIENT = ["no_leader", "call_timeout", "change_pending"];
const METHODS = {
  add: "member-add",
  promote: "member-promote",
  remove: "member-remove",
  transfer: "transfer",
  moved: "member-moved",
} as const;

interface Pending {
  readonly index: LogIndex;
  readonly change: MembershipChange;
  readonly settle: (isApplied: boolean) => void;
}

export class MemberChanges {
  readonly replacements: MemberReplacements;
  readonly #options: MemberChangesOptions;
  /** The membership change that this leader proposed and that has not been applied or overwritten yet. */
  #pending: Pending | null = null;

  constructor(options: MemberChangesOptions) {
    this.#options = options;
    this.replacements = new MemberReplacements(options);
    const { calls } = options;
    calls.handle(METHODS.add, async (_from, params) => this.#add(params));
    calls.handle(METHODS.promote, async (_from, params) => this.#promote(idOf(params)));
    calls.handle(METHODS.remove, async (_from, params) => this.#remove(params));
    calls.handle(METHODS.transfer, async (_from, params) => this.#transfer(params));
    calls.handle(METHODS.moved, async (_from, params) => {
      options.onMoved(idOf(params), memberOf(params).peer);
      return {};
    });
  }

  /**
   * Adds a node as a learner, and resolves once the change is committed. Rejects with `member_exists`,
   * `member_removed` or `no_leader`.
   */
  async add(id: NodeId, member: RosterMember): Promise<void> {
    await this.#onLeader(METHODS.add, { id, ...member }, (params) => this.#add(params));
  }

  /**
   * Requests that a learner be promoted to voter once it has caught up. Rejects with `member_unknown` or
   * `no_leader`.
   */
  async promote(id: NodeId): Promise<void> {
    await this.#onLeader(METHODS.promote, { id }, () => this.#promote(id));
  }

  /**
   * Removes a member, and resolves once the removal is durable on a majority of the remaining voters. Rejects
   * with `member_unknown`, `quorum_at_risk` or `no_leader`.
   */
  async remove(id: NodeId): Promise<void> {
    await this.#onLeader(METHODS.remove, { id }, (params) => this.#remove(params), true);
  }

  /**
   * Transfers leadership to `to`, or to the fittest reachable voter if `to` is "". Returns the new
   * leader's id. Rejects with `transfer_failed`, `member_unknown` or `no_leader`.
   *
   * A transfer can fail while the target node is starting or lagging, because that node must first apply the
   * latest membership change. Pass `waits` to retry in that case.
   */
  async transfer(to: NodeId | "", waits = false): Promise<NodeId> {
    const { params } = await this.#onLeader(
      METHODS.transfer,
      { id: to },
      (given) => this.#transfer(given),
      waits,
    );
    return idOf({ id: params["leaderId"] });
  }

  /**
   * Called when the Raft log has been applied up to `index`. `change` is the membership change in that entry,
   * if any.
   *
   * If this node proposed a membership change at or before `index`, the outcome is now known. The request
   * that is waiting for that change then succeeds or fails.
   */
  applied(index: LogIndex, change: MembershipChange | null): void {
    if (this.#pending === null || index < this.#pending.index) return;
    const { settle, change: mine } = this.#pending;
    this.#pending = null;
    // Tell the waiting request whether the membership change that this node proposed (`mine`) is the one that
    // was applied. It may not be, because another leader can overwrite the log entry.
    settle(change !== null && JSON.stringify(change) === JSON.stringify(mine));
  }

  /**
   * Runs periodic maintenance. Announces changed member addresses to peers. A leader with no change in
   * progress also proposes one outstanding member update, replacement step or promotion.
   */
  runMaintenance(): void {
    const { status } = this.#options;
    this.#announceMoved();
    const replacement = this.replacements.nextChange();
    if (this.#pending !== null || status().role !== "leader" || status().isTransferring) return;
    const change = this.#dueUpdate() ?? replacement ?? this.#duePromotion();
    if (change !== null) void this.#propose(change).catch(() => undefined);
  }

  /**
   * Whether a new cluster has finished bootstrapping. Only the leader can tell, so this is false on other
   * nodes. There are two conditions:
   *
   * - The leader has written the random id of each member's data directory to the Raft log. The cluster uses
   *   these ids to recognize a member that has lost its disk.
   * - Every member has replicated those log entries.
   */
  get isFounded(): boolean {
    const { status, membership } = this.#options;
    const { progress, role, applied } = status();
    if (role !== "leader" || this.#pending !== null) return false;
    const members = Object.entries(membership.roster.members);
    return members.every(([id, { tag }]) => tag !== "" && (progress.get(id)?.match ?? 0) >= applied);
  }

  /**
   * The members for which the cluster has not yet recorded a data directory id. The leader records that
   * random id after it first connects to the member.
   */
  get unmet(): readonly NodeId[] {
    return Object.entries(this.#options.membership.roster.members)
      .filter(([, { tag }]) => tag === "")
      .map(([id]) => id);
  }

  /**
   * Tells the other members directly when this node sees that a member has a new address. Addresses normally
   * spread through the Raft log, but that needs a leader. Members that still dial an old address may be
   * unable to elect one.
   */
  #announceMoved(): void {
    const { id: own, calls, membership, isAlive } = this.#options;
    const members = Object.keys(membership.roster.members);
    for (const id of members) {
      const peer = this.#movedTo(id);
      if (peer === null || id === own) continue;
      for (const to of members) {
        if (to === own || to === id || !isAlive(to)) continue;
        // Tell member `to` the new address of member `id`. Failures are ignored, because this is repeated
        // until the replicated membership has that address.
        void calls.call(to, METHODS.moved, { id, peer }, { timeoutMs: ATTEMPT_MS }).catch(() => undefined);
      }
    }
  }

  /**
   * Returns the address that member `id` announced when it connected, if that differs from its address in the
   * replicated membership. Otherwise returns `null`. An unreachable member also gives `null`, because the
   * address that it announced may be out of date.
   */
  #movedTo(id: NodeId): string | null {
    const { membership, met, isAlive } = this.#options;
    const member = membership.roster.members[id];
    const first = met(id);
    if (member === undefined || first === undefined || member.tag !== first.tag) return null;
    return member.peer !== first.peer && isAlive(id) ? first.peer : null;
  }

  /**
   * Returns a membership change that brings one member's record up to date, or `null` if all records are
   * current. A record is outdated if the member's address has changed, or if the id of its data directory is
   * still missing.
   */
  #dueUpdate(): MembershipChange | null {
    const { membership, met } = this.#options;
    for (const [id, member] of Object.entries(membership.roster.members)) {
      const first = met(id);
      const isNews = member.tag === "" || this.#movedTo(id) !== null;
      if (first !== undefined && isNews) return { kind: "update", id, member: { ...member, ...first } };
    }
    return null;
  }

  #duePromotion(): MembershipChange | null {
    const { membership, isAlive, mayVote } = this.#options;
    for (const id of membership.current.learners) {
      if (this.replacements.hasPredecessor(id)) continue;
      const member = membership.roster.members[id];
      if (member?.wantsVote && isAlive(id) && this.#hasCaughtUp(id) && mayVote(id))
        return { kind: "promote", id, member };
    }
    return null;
  }

  #hasCaughtUp(id: NodeId): boolean {
    const { status, lastIndex } = this.#options;
    const { match = 0, awaitsSnapshot } = status().progress.get(id) ?? {};
    return !awaitsSnapshot && match > 0 && match + CAUGHT_UP_ENTRIES >= lastIndex();
  }

  /**
   * Runs a membership operation, such as removing a member, on the Raft leader. Transient errors are retried
   * until a timeout.
   *
   * - `method` is the RPC to call if another node is the leader.
   * - `first` holds the operation's parameters for the first attempt.
   * - `here` performs the operation if this node is the leader.
   * - `waitsForSuccessor` makes a failed leadership transfer count as a transient error.
   */
  async #onLeader(
    method: string,
    first: CallParams,
    here: (params: CallParams) => Promise<{ readonly params?: CallParams }>,
    waitsForSuccessor = false,
  ): Promise<{ readonly params: CallParams }> {
    const { status, calls, monotonicMs, after, electionMs = 0 } = this.#options;
    const startMs = monotonicMs();
    const deadlineMs = startMs + Math.max(TIMEOUT_MS, 5 * electionMs);
    for (let params = first; ;) {
      const { role, leaderId } = status();
      try {
        if (role === "leader") return { params: {}, ...(await here(params)) };
        if (leaderId !== "") return await calls.call(leaderId, method, params, { timeoutMs: ATTEMPT_MS });
      } catch (error) {
        const isInTime = monotonicMs() < startMs + TIMEOUT_MS;
        if (waitsForSuccessor && isInTime && hasCode(error, ["transfer_failed"])) {
          params = { ...first, failedAt: leaderId };
        } else if (!hasCode(error, TRANSIENT)) throw error;
      }
      if (monotonicMs() >= deadlineMs) throw noLeader();
      await pause(after, PAUSE_MS);
    }
  }

  async #add(params: CallParams): Promise<{ readonly params?: CallParams }> {
    const id = idOf(params);
    const member = memberOf(params);
    const { membership } = this.#options;
    const { roster } = membership;
    this.#assertLeads();
    if (roster.removed.includes(id)) {
      throw new ClusterError(
        "member_removed",
        `node ${id} was removed; ids are never used again: choose a new one`,
      );
    }
    const known = roster.members[id];
    if (known !== undefined || membership.includes(id)) {
      if (known !== undefined && isSameNode(known, member)) {
        // A joining node, which has a tag, takes the role that it was given. An operator asks for a role.
        if (member.tag !== "" || member.wantsVote === known.wantsVote) return {};
        throw new ClusterError(
          "member_exists",
          known.wantsVote
            ? `node ${id} is already a member that votes, and cannot become a learner`
            : `node ${id} is already a learner: promote it to make it a voter`,
        );
      }
      throw new ClusterError(
        "member_exists",
        `node ${id} is already a member, with another address or another data directory: choose a new id (and remove the member if its disk is lost)`,
      );
    }
    this.#checkAddress(member.peer);
    await this.#propose({ kind: "add-learner", id, member });
    return {};
  }

  /**
   * Throws `member_exists` if a member already has the address `peer`. A new member with the same address
   * could never be reached. Adding it would also use up its node id, because ids cannot be reused after a
   * removal.
   */
  #checkAddress(peer: string): void {
    const { members } = this.#options.membership.roster;
    const holder = Object.keys(members).find((id) => (this.#movedTo(id) ?? members[id]?.peer) === peer);
    // Accept the new member's address, `peer`, if no existing member (`holder`) has it. The empty address is
    // never a conflict, because all members without a port for Raft traffic have it.
    if (peer === "" || holder === undefined) return;
    throw new ClusterError(
      "member_exists",
      `node ${holder} is a member with the address ${peer}: give the new node another one, or remove node ${holder} first`,
    );
  }

  async #promote(id: NodeId): Promise<{ readonly params?: CallParams }> {
    const member = this.#memberHere(id);
    if (!member.wantsVote)
      await this.#propose({ kind: "update", id, member: { ...member, wantsVote: true } });
    return {};
  }

  async #remove(params: CallParams): Promise<{ readonly params?: CallParams }> {
    const id = idOf(params);
    this.#assertLeads();
    const { membership, id: own } = this.#options;
    if (!membership.roster.removed.includes(id)) {
      this.#memberHere(id);
      this.#checkQuorumWithout(id);
      if (id === own) {
        // Transfer leadership first, because the Raft engine lets a removed leader keep leading. The
        // `no_leader` error makes the caller retry the removal on the new leader.
        await this.#transfer({ ...params, id: "" });
        throw noLeader();
      }
      await this.#propose({ kind: "remove", id, member: null });
    }
    await this.#makeRemovalDurable();
    return {};
  }

  /**
   * Makes a majority of the voters record on disk that a member's removal is committed. Otherwise they could
   * forget the commit in a crash, and wait for the vote of a member that the operator has already shut down.
   *
   * A node saves its commit index whenever it writes a log entry. So this method commits one extra entry, a
   * membership update that changes nothing.
   */
  async #makeRemovalDurable(): Promise<void> {
    const { id } = this.#options;
    await this.#propose({ kind: "update", id, member: this.#memberHere(id) });
  }

  async #transfer(params: CallParams): Promise<{ readonly params: CallParams }> {
    this.#assertLeads();
    const { id, status, isAlive, monotonicMs, after, transferLeader, successor } = this.#options;
    const { failedAt } = params;
    // A retried request says which leader it was first sent to (`failedAt`). If that was another node,
    // leadership has already moved as requested, so this node (`id`) stays the leader.
    const unnamed = (): NodeId | undefined => ((failedAt ?? id) === id ? successor() : id);
    const to = params["id"] === "" ? unnamed() : idOf(params);
    if (to === undefined) throw new ClusterError("transfer_failed", "no other voter is alive");
    if (to === id) return { params: { leaderId: id } };
    const { current, roster } = this.#options.membership;
    const isVoter = current.voters.includes(to);
    if (!isVoter && !(roster.members[to]?.wantsVote && isAlive(to))) {
      throw new ClusterError("member_unknown", `node ${to} is not a voter; GET /cluster lists the members`);
    }
    // Check that the target node can take over before starting the transfer. The leader accepts no writes
    // while it transfers leadership, so a hopeless attempt would block clients for nothing.
    if (!isAlive(to)) throw new ClusterError("transfer_failed", `node ${to} cannot be reached`);
    if (!isVoter || (failedAt !== undefined && !this.#hasCaughtUp(to)))
      throw new ClusterError("transfer_failed", `node ${to} is still catching up`);
    const deadlineMs = monotonicMs() + ATTEMPT_MS / 2;
    transferLeader(to);
    while (monotonicMs() < deadlineMs) {
      const { leaderId } = status();
      if (leaderId !== id && leaderId !== "") return { params: { leaderId } };
      await pause(after, PAUSE_MS);
    }
    throw new ClusterError("transfer_failed", `node ${to} did not take over as leader in time`);
  }

  #checkQuorumWithout(id: NodeId): void {
    const { membership, isAlive } = this.#options;
    const { voters } = membership.current;
    if (!voters.includes(id)) return;
    const left = voters.filter((voter) => voter !== id);
    const alive = left.filter((voter) => voter === this.#options.id || isAlive(voter));
    if (alive.length > left.length / 2) return;
    throw new ClusterError(
      "quorum_at_risk",
      `without node ${id} there would be ${left.length} voters, of which ${alive.length} are alive: start or add others first`,
    );
  }

  #memberHere(id: NodeId): RosterMember {
    this.#assertLeads();
    const member = this.#options.membership.roster.members[id];
    if (member === undefined)
      throw new ClusterError("member_unknown", `there is no node ${id}; GET /cluster lists the members`);
    return member;
  }

  #assertLeads(): void {
    if (this.#options.status().role !== "leader") throw noLeader();
  }

  /**
   * Proposes a membership change, and resolves once it is applied. Rejects with `change_pending`, or with
   * `no_leader` if the proposal times out or is lost in a leader change.
   */
  #propose(change: MembershipChange): Promise<void> {
    return new Promise((resolve, reject) => {
      const index = this.#pending === null ? this.#options.propose(change) : null;
      if (index === null) {
        reject(new ClusterError("change_pending", "another change of membership is under way; retry"));
        return;
      }
      const cancel = this.#options.after(ATTEMPT_MS, () => {
        if (this.#pending?.index === index) this.#pending = null;
        reject(noLeader());
      });
      const settle = (applied: boolean): void => {
        cancel();
        if (applied) resolve();
        else reject(noLeader());
      };
      this.#pending = { index, change, settle };
    });
  }
}

/**
 * Returns the node id from a peer's membership request. Throws `call_failed` if the id is malformed, so that
 * it is never written to the Raft log and applied by every node.
 */
function idOf({ id }: CallParams): NodeId {
  if (isNodeId(id)) return id;
  throw new ClusterError("call_failed", "a peer sent an invalid node id");
}

/**
 * Parses the description of a member from a peer's membership request. Throws `call_failed` unless the
 * address (`peer`) and the data directory's id (`tag`) are strings, so that malformed values never reach the
 * Raft log.
 */
function memberOf({ peer, tag, wantsVote }: CallParams): RosterMember {
  const address = peer ?? "";
  const directory = tag ?? "";
  if (typeof address === "string" && typeof directory === "string")
    return { peer: address, tag: directory, wantsVote: wantsVote === true };
  throw new ClusterError("call_failed", "a peer sent a node's description that is not text");
}

/**
 * Returns whether an existing member, `known`, is the same node as the one `asking` to join. It compares the
 * random ids of their data directories, since a node's address can change. If either id is unknown, it
 * compares the addresses.
 */
function isSameNode(known: RosterMember, asking: RosterMember): boolean {
  if (known.tag !== "" && asking.tag !== "") return known.tag === asking.tag;
  return known.peer === asking.peer;
}

function hasCode(error: unknown, codes: readonly string[]): boolean {
  return error instanceof ClusterError && codes.includes(error.code);
}

function noLeader(): ClusterError {
  return new ClusterError("no_leader", "the cluster has no leader that could make the change now; retry");
}
