/**
 * The leader's part of `--auto-replace`. A member that has lost its disk listens at its old address without
 * running Raft, and says in each handshake that it is empty. The leader then makes three ordinary changes:
 *
 * 1. It adds a learner with a new id, the old address, and the tag of the empty directory.
 * 2. When the learner is running, it removes the old id.
 * 3. It promotes the learner like any other.
 *
 * Each step follows from the membership, so any leader can continue after a crash. The learner is added first
 * so that the address never leaves the membership: the members keep dialing it, which is the only way in
 * which an empty node is sure to hear of its cluster.
 */
import { isReplacementId, isSameOrReplacementId, nextReplacementId } from "./base/replacement-ids.ts";
import type { MembershipChange, NodeId, Roster } from "./base/types.ts";
import type { CoreStatus } from "./engine/raft-core.ts";
import type { PeerRefusal } from "./known-peers.ts";
import type { RaftMembership } from "./membership.ts";
import type { HandshakeRefusalCode, PeerIdentity, ProbeResult } from "./transport/handshake.ts";

interface MemberReplacementsOptions {
  readonly membership: RaftMembership;
  readonly status: () => CoreStatus;
  readonly isAlive: (id: NodeId) => boolean;
}

export class MemberReplacements {
  readonly #options: MemberReplacementsOptions;
  /** The tags of the empty directories found since the last call of `nextChange`, by the member dialed. */
  #emptyTags = new Map<NodeId, string>();

  constructor(options: MemberReplacementsOptions) {
    this.#options = options;
  }

  /**
   * Records that this node dialed a member and reached an empty node. That counts only at the member's
   * recorded address. A duplicate elsewhere therefore cannot displace a member, even a partitioned one.
   */
  probed({ to, address, peer }: ProbeResult): void {
    const member = this.#options.membership.roster.members[to];
    if (peer.empty === undefined || member === undefined || !isSameOrReplacementId(to, peer.id)) return;
    const hasSameAddress = address === member.peer && peer.address === member.peer;
    if (hasSameAddress && member.tag !== "" && member.tag !== peer.tag) this.#emptyTags.set(to, peer.tag);
  }

  /**
   * Returns the response to an empty node that dials this one. `null` confirms that the node is a member that
   * has never had another directory. `refusal` is the response that a running node with its id would get.
   */
  checkEmptyPeer(peer: PeerIdentity, refusal: PeerRefusal | null): HandshakeRefusalCode | null {
    const { membership, isAlive } = this.#options;
    const { members } = membership.roster;
    if (refusal === null) return peer.id in members ? null : "member_unknown";
    const ids = Object.keys(members).filter(
      (id) => id === peer.id || (isReplacementId(id, peer.id) && members[id]?.peer === peer.address),
    );
    if (ids.length === 0) return refusal;
    return ids.some(isAlive) ? "member_exists" : "member_wiped";
  }

  /** Returns whether `id` replaces a member that has not been removed yet. */
  hasPredecessor(id: NodeId): boolean {
    return predecessorOf(id, this.#options.membership.roster) !== undefined;
  }

  /**
   * Returns the next step of a replacement, or `null` if none is due. Every member calls this periodically,
   * which discards old handshake results, but only the leader may use the result.
   */
  nextChange(): MembershipChange | null {
    const { membership, isAlive } = this.#options;
    const emptyTags = this.#emptyTags;
    this.#emptyTags = new Map();
    for (const id of Object.keys(membership.roster.members)) {
      const old = predecessorOf(id, membership.roster);
      const tag = emptyTags.get(id);
      const change = old === undefined ? this.#addition(id, tag) : this.#removal(old, id, tag !== undefined);
      if (change === null) continue;
      const { voters } = membership.current;
      return voters.filter(isAlive).length > voters.length / 2 ? change : null;
    }
    return null;
  }

  #addition(old: NodeId, tag: string | undefined): MembershipChange | null {
    const { membership, isAlive } = this.#options;
    const { roster } = membership;
    const member = roster.members[old];
    if (tag === undefined || member === undefined || isAlive(old)) return null;
    if (Object.keys(roster.members).some((id) => predecessorOf(id, roster) === old)) return null;
    return { kind: "add-learner", id: nextReplacementId(old, roster), member: { ...member, tag } };
  }

  /** Chooses which of the two members at one address to remove. A member that is alive always stays. */
  #removal(old: NodeId, successor: NodeId, isWipedAgain: boolean): MembershipChange | null {
    const { membership, status, isAlive } = this.#options;
    if (isAlive(successor)) return isAlive(old) ? null : { kind: "remove", id: old, member: null };
    // The old disk is back if the old member has stored the entry that added its successor. `isAlive` alone
    // does not show that, because it stays true for a moment after a crash.
    const { progress, applied } = status();
    const addedAt = membership.addedAt(successor) || applied;
    const hasReturned = isAlive(old) && (progress.get(old)?.match ?? 0) >= addedAt;
    return hasReturned || isWipedAgain ? { kind: "remove", id: successor, member: null } : null;
  }
}

/** Returns the member that `id` is replacing. Only a replacement gives two members the same address. */
function predecessorOf(id: NodeId, { members }: Roster): NodeId | undefined {
  return Object.keys(members).find(
    (old) => isReplacementId(id, old) && members[old]?.peer === members[id]?.peer,
  );
}
