/**
 * Accepts or rejects peers, and records the address and tag from each handshake. A tag is a random value
 * created with a node's data directory. A known node id with a different tag has lost its votes and log
 * entries, and is rejected permanently.
 */
import { ClusterError } from "./base/errors.js";
import type { NodeId, Roster } from "./base/types.js";
import type { MetPeer } from "./member-changes.js";
import type { PeerIdentity } from "./transport/handshake.js";

/** The reason for refusing a peer. Only `member_unknown` is temporary. */
export type PeerRefusal = "wrong_cluster" | "member_removed" | "member_wiped" | "member_unknown";

export class KnownPeers {
  readonly #met = new Map<NodeId, MetPeer>();
  readonly #roster: () => Roster;
  /** Peer addresses learned from the configuration, from joining the cluster, or from other members. */
  readonly #contacts = new Map<NodeId, string>();

  constructor(roster: () => Roster) {
    this.#roster = roster;
  }

  /**
   * Records peer addresses that were learned indirectly. They are needed before the membership is known, and
   * after members change address.
   */
  expect(contacts: ReadonlyMap<NodeId, string>): void {
    for (const [id, address] of contacts) this.#contacts.set(id, address);
  }

  /** Returns the reason to reject a peer's connection, or `null` to accept it. */
  checkPeer({ id, tag, clusterId }: PeerIdentity): PeerRefusal | null {
    const roster = this.#roster();
    if (roster.clusterId !== "" && clusterId !== "" && clusterId !== roster.clusterId) return "wrong_cluster";
    if (roster.removed.includes(id)) return "member_removed";
    const known = roster.members[id];
    if (known === undefined) {
      // Accept an unknown peer of the same cluster. An entry that this node has not applied yet may have
      // added the peer, which may even be the leader that must send that entry.
      const isOurs = roster.clusterId === "" || clusterId === roster.clusterId;
      return isOurs || this.#contacts.has(id) ? null : "member_unknown";
    }
    const first = known.tag === "" ? (this.#met.get(id)?.tag ?? "") : known.tag;
    return first !== "" && first !== tag ? "member_wiped" : null;
  }

  /**
   * Records a node's address and data directory tag, from an inbound or outbound handshake or for this node
   * itself.
   */
  meet({ id, tag, address }: PeerIdentity): void {
    this.#met.set(id, { peer: address, tag });
  }

  /**
   * Returns the peers to dial and their addresses. Besides `members`, this includes accepted peers that are
   * not in the roster yet, because this node could not respond to them otherwise. All known addresses of a
   * peer are listed, starting with the one from its handshake, because a stale roster can only be updated
   * once a majority has connected.
   */
  reachable(members: ReadonlyMap<NodeId, string>): ReadonlyMap<NodeId, readonly string[]> {
    const { members: known, removed } = this.#roster();
    const told = members.size === 0 ? this.#contacts.keys() : [];
    const met = [...this.#met.keys()].filter((id) => known[id] === undefined && !removed.includes(id));
    const addressesOf = (id: NodeId): readonly string[] => {
      const all = [this.#met.get(id)?.peer ?? "", this.#contacts.get(id) ?? "", members.get(id) ?? ""];
      return [...new Set(all.filter((address) => address !== ""))];
    };
    return new Map([...told, ...met, ...members.keys()].map((id) => [id, addressesOf(id)]));
  }

  /**
   * Returns the address and tag from a peer's latest handshake, or `undefined` if there has been none since
   * this node started.
   */
  get(id: NodeId): MetPeer | undefined {
    return this.#met.get(id);
  }
}

export function removedError(id: NodeId): ClusterError {
  return new ClusterError(
    "member_removed",
    `node ${id} was removed from its cluster and stops; to come back it needs a new --node-id, a new --data-dir and --join`,
  );
}
