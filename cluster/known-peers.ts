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
   * Records peer addresses that come from the configuration or from other members. They let this node connect
   * before it knows the membership, and after members have changed address.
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
      // Accept a peer that has this cluster's id, even though it is not a known member. This node may not
      // have applied the log entry that added it yet. The peer may even be the leader that has to send that
      // entry.
      const isOurs = roster.clusterId === "" || clusterId === roster.clusterId;
      return isOurs || this.#contacts.has(id) ? null : "member_unknown";
    }
    const first = known.tag === "" ? (this.#met.get(id)?.tag ?? "") : known.tag;
    return first !== "" && first !== tag ? "member_wiped" : null;
  }

  /**
   * Remembers a node's address and the random id (`tag`) of its data directory. Called after each handshake
   * with a peer, and for this node itself.
   */
  meet({ id, tag, address }: PeerIdentity): void {
    this.#met.set(id, { peer: address, tag });
  }

  /**
   * Returns the peers that this node should connect to, with the addresses to try for each.
   *
   * Besides `members`, it lists peers that have connected but are not known as members yet, so that this node
   * can respond to them. The address from a peer's latest handshake comes first. The one in the Raft
   * membership may be outdated, and cannot be corrected until a majority has connected.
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
