/**
 * Decides which peers may connect, and remembers their addresses.
 *
 * Each peer presents a random id, its `tag`, which was generated with its data directory. If a known node
 * presents a new tag, it has lost its disk, with its votes and log entries. That is unsafe for Raft, so the
 * node is rejected permanently.
 */
import { ClusterError } from "./base/errors.ts";
import { isReplacementId } from "./base/replacement-ids.ts";
import type { NodeId, Roster } from "./base/types.ts";
import type { PeerIdentity } from "./transport/handshake.ts";

/** The reason for refusing a peer. Only `member_unknown` is temporary. */
export type PeerRefusal = "wrong_cluster" | "member_removed" | "member_wiped" | "member_unknown";

/**
 * What a peer said about itself when it connected: its address (`peer`), and the random id of its data
 * directory (`tag`).
 */
export interface MetPeer {
  readonly peer: string;
  readonly tag: string;
}

export class KnownPeers {
  readonly #met = new Map<NodeId, MetPeer>();
  readonly #roster: () => Roster;
  /** Peer addresses learned from the configuration, from joining the cluster, or from other members. */
  readonly #contacts = new Map<NodeId, string>();

  constructor(roster: () => Roster) {
    this.#roster = roster;
  }

  /**
   * Adds peer addresses to try, taken from the configuration or learned from other members. They are needed
   * when this node does not know the Raft membership yet, or when the addresses in that membership are
   * outdated.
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
      // The peer is not a known member, but accept it if it has this cluster's id. It may have joined through
      // a log entry that this node does not have yet. If it is now the leader, rejecting it would keep this
      // node from ever receiving that entry.
      const isOurs = roster.clusterId === "" || clusterId === roster.clusterId;
      return isOurs || this.#contacts.has(id) ? null : "member_unknown";
    }
    const first = known.tag === "" ? (this.#met.get(id)?.tag ?? "") : known.tag;
    return first !== "" && first !== tag ? "member_wiped" : null;
  }

  /**
   * Remembers a node's address and the random id (`tag`) of its data directory, usually from its connection
   * handshake. The node may be a peer or this node itself.
   */
  meet({ id, tag, address }: PeerIdentity): void {
    this.#met.set(id, { peer: address, tag });
  }

  /**
   * Returns the peers that this node should connect to, with the addresses to try for each. These are the
   * Raft `members`, plus any peers that have connected but whose joining is not in this node's log yet.
   *
   * The address from a peer's latest handshake comes first, because the peer may have moved. `members` gets
   * the new address only through a Raft commit, which may be impossible until that peer is reached.
   */
  reachable(members: ReadonlyMap<NodeId, string>): ReadonlyMap<NodeId, readonly string[]> {
    const { members: known, removed } = this.#roster();
    const isReplaced = (id: NodeId): boolean => [...this.#met.keys()].some((it) => isReplacementId(it, id));
    const told = members.size === 0 ? [...this.#contacts.keys()].filter((id) => !isReplaced(id)) : [];
    const met = [...this.#met.keys()].filter((id) => known[id] === undefined && !removed.includes(id));
    const addressesOf = (id: NodeId): readonly string[] => {
      const all = [this.#met.get(id)?.peer ?? "", this.#contacts.get(id) ?? "", members.get(id) ?? ""];
      // `--initial-cluster` still lists a replaced member under its first id.
      for (const [former, address] of this.#contacts)
        if (isReplacementId(id, former) && removed.includes(former)) all.push(address);
      return [...new Set(all.filter((address) => address !== ""))];
    };
    return new Map([...told, ...met, ...members.keys()].map((id) => [id, addressesOf(id)]));
  }

  /**
   * Returns the address and data directory id that the peer `id` presented in its latest handshake. Returns
   * `undefined` if it has not connected since this node started.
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
