/**
 * Tracks the Raft membership by log index. A snapshot at index n needs the membership at n, even if a later
 * change has been applied since, so all changes since the last compaction are kept.
 */

import { assertInvariant } from "../common/errors.ts";
import {
  type ConfState,
  EMPTY_CONF_STATE,
  EMPTY_ROSTER,
  type LogIndex,
  type MembershipChange,
  type NodeId,
  type PeerMessage,
  type Roster,
} from "./base/types.ts";

/** The membership that takes effect at log entry `index`. */
interface MembershipAtIndex {
  readonly index: LogIndex;
  readonly confState: ConfState;
}

/**
 * Applies a membership change to `roster`, the record of the cluster's current and removed members. Returns
 * the result without modifying `roster`.
 */
export function rosterAfter(roster: Roster, change: MembershipChange): Roster {
  const { [change.id]: _before, ...others } = roster.members;
  if (change.kind === "remove") {
    return { ...roster, members: others, removed: [...roster.removed, change.id] };
  }
  return change.member === null ? roster : { ...roster, members: { ...others, [change.id]: change.member } };
}

export class RaftMembership {
  /**
   * The recent Raft memberships, oldest first, each with the log index at which it took effect. The last is
   * the current one.
   */
  #history: MembershipAtIndex[] = [];
  readonly #addedAt = new Map<NodeId, LogIndex>();

  /** The membership currently in effect. */
  get current(): ConfState {
    return this.#history.at(-1)?.confState ?? EMPTY_CONF_STATE;
  }

  get roster(): Roster {
    return this.current.roster ?? EMPTY_ROSTER;
  }

  /**
   * Replaces the membership history with a single membership at `index`. Called at startup and after a
   * snapshot is installed.
   */
  reset(index: LogIndex, confState: ConfState): void {
    this.#history = [{ index, confState }];
    this.#addedAt.clear();
  }

  /**
   * Records a new Raft membership that takes effect at log entry `index`. `votes` lists its voters and
   * learners, and `change` is the request that led to it, such as adding a learner. Member details such as
   * addresses carry over from the previous membership, unless either argument has new ones.
   */
  changed(index: LogIndex, votes: ConfState, change: MembershipChange | null = null): void {
    assertInvariant(index > (this.#history.at(-1)?.index ?? 0), "membership changes go forward");
    const known = votes.roster ?? this.roster;
    const roster = change === null ? known : rosterAfter(known, change);
    if (change?.kind === "add-learner") this.#addedAt.set(change.id, index);
    const confState = roster === EMPTY_ROSTER ? votes : { ...votes, roster };
    this.#history.push({ index, confState });
  }

  /**
   * Returns the membership in effect after entry `index` was applied. The history for that index must not
   * have been discarded.
   */
  asOf(index: LogIndex): ConfState {
    const known = this.#history.findLast((change) => change.index <= index);
    assertInvariant(known !== undefined, `the membership as of entry ${index} is not known any more`);
    return known.confState;
  }

  /** Discards the membership history before `index`, which can no longer be queried afterwards. */
  forgetBefore(index: LogIndex): void {
    const base = this.asOf(index);
    this.#history = [{ index, confState: base }, ...this.#history.filter((change) => change.index > index)];
  }

  /** Returns whether `id` is a voter or learner, in either half of a joint configuration. */
  includes(id: NodeId): boolean {
    const { voters, learners, votersOutgoing, learnersNext } = this.current;
    return [voters, learners, votersOutgoing, learnersNext].some((ids) => ids.includes(id));
  }

  /**
   * Returns the index of the log entry that added a member, or 0 if the member came from the initial
   * membership or a snapshot.
   */
  addedAt(id: NodeId): LogIndex {
    return this.#addedAt.get(id) ?? 0;
  }

  /** Returns every member's peer address by node id. The address is "" for a member without a peer port. */
  addresses(): Map<NodeId, string> {
    const { voters, learners, votersOutgoing, learnersNext } = this.current;
    const ids = new Set([...voters, ...learners, ...votersOutgoing, ...learnersNext]);
    return new Map([...ids].map((id) => [id, this.roster.members[id]?.peer ?? ""]));
  }

  /** Whether `id` is the sole voter, with no joint configuration under way. */
  isOnlyVoter(id: NodeId): boolean {
    const { voters, votersOutgoing } = this.current;
    return voters.length === 1 && voters[0] === id && votersOutgoing.length === 0;
  }

  isOnlyMember(id: NodeId): boolean {
    return this.isOnlyVoter(id) && this.current.learners.length === 0;
  }
}

/**
 * Returns whether to drop an outgoing Raft message because no usable snapshot exists yet for its recipient, a
 * new member.
 *
 * A new member must start from a snapshot that lists it as a member, so one taken before it joined will not
 * do. Until there is a newer one, a learner is sent nothing. A voter is needed for elections, so only its
 * snapshot messages are dropped.
 */
export function mustWaitForSnapshot(
  { to, snapshot }: PeerMessage,
  membership: RaftMembership,
  newestSnapshot: LogIndex,
): boolean {
  if (snapshot === null && membership.current.voters.includes(to)) return false;
  return newestSnapshot < membership.addedAt(to);
}
