/**
 * Creates the transport to the Raft peers, and decides whether the node bootstraps a new cluster or joins an
 * existing one. A node without a peer port is a single-node cluster.
 */

import { createHash } from "node:crypto";
import { EMPTY_CONF_STATE, type NodeId, type RosterMember } from "../../cluster/base/types.js";
import type { NodeView, Origin, RaftNode } from "../../cluster/node.js";
import type { HandshakeRefusalCode, PeerIdentity } from "../../cluster/transport/handshake.js";
import { TcpTransport, type TcpTransportOptions } from "../../cluster/transport/tcp-transport.js";
import { timingsFor } from "../../cluster/transport/timings.js";
import type { PeerView, Transport } from "../../cluster/transport/transport.js";
import { FatalError } from "../base/errors.js";
import { systemClock } from "../base/runtime/clock.js";
import type { Logger } from "../base/runtime/logger.js";
import { systemRandom } from "../base/runtime/random.js";
import type { Founder, ServeConfig } from "../config/config.js";
import { joinPeer, peerSettings } from "../config/peer-address.js";
import { readClusterSecret } from "../config/secret-file.js";
import type { JoinTicket, NewMember } from "../replica/cluster-control.js";
import type { DataDirectory } from "../replica/data-directory.js";
import { joinCluster } from "./join.js";

/** The callbacks through which the peer transport consults and notifies the Raft node during handshakes. */
export interface PeerGate
  extends Pick<TcpTransportOptions, "identity" | "admit" | "tagOf" | "onOtherDirectoryExpected"> {
  readonly onMet: (peer: PeerIdentity) => void;
  /** Called when a peer rejects this node's connection, with the reason. */
  readonly onRefused: (peer: NodeId, code: HandshakeRefusalCode, text: string) => void;
}

/** A node's network access to its Raft peers. The simulator provides its own implementation. */
export interface PeerNetwork {
  readonly transport: Transport;
  /** Returns the `host:port` of the peer listener, or `null` before the transport has started. */
  readonly address: () => string | null;
  /** Returns the `host:port` that peers use to connect to this node. */
  readonly advertised: () => string;
  /**
   * Whether the node must start listening before it knows the address to give to its Raft peers. That is the
   * case when the operating system chooses the port.
   */
  readonly mustListenFirst: boolean;
  /** Asks the member at `url` to let this node join; see `joinCluster`. */
  readonly join: (url: string, member: NewMember) => Promise<JoinTicket>;
}

export interface PeerPorts {
  readonly config: Pick<ServeConfig, "nodeId" | "initialCluster" | "joinUrl" | "isLearner">;
  readonly directory: Pick<
    DataDirectory,
    "root" | "tag" | "hasLog" | "ticket" | "restoredFrom" | "keepTicket"
  >;
  /** Creates the peer network. Returns `null` if the node has no peer port. */
  readonly network: (gate: PeerGate) => PeerNetwork | null;
  readonly logger: Logger;
}

export interface PeerSide extends Pick<PeerNetwork, "transport" | "address" | "mustListenFirst"> {
  /**
   * Returns the initial membership and peer addresses to start Raft with. With `--join`, a node that has not
   * joined yet first asks the existing cluster to add it. The result includes this node's own address, so if
   * the operating system chooses the port (`mustListenFirst`), start the transport first.
   */
  origin(): Promise<Origin>;
  /**
   * Throws `FatalError` `peer_port_missing` if this node was started without a port for Raft peers, but is
   * not the only voter in `group`.
   */
  assertReaches(group: Pick<NodeView, "voters" | "roster">): void;
}

/**
 * Creates the transport to the Raft peers, and the function that decides whether this node starts a new
 * cluster or joins one. `raft` is a getter because the Raft node needs this transport, and so is created
 * later.
 */
export function createPeerSide(ports: PeerPorts, raft: () => RaftNode): PeerSide {
  const { config, directory, logger } = ports;
  const network = ports.network({
    identity: () => ({
      clusterId: raft().status().roster.clusterId || (directory.ticket?.clusterId ?? ""),
      tag: directory.tag,
    }),
    admit: (peer) => raft().checkPeer(peer),
    tagOf: (member) => raft().status().roster.members[member]?.tag ?? "",
    onMet: (peer) => raft().meet(peer),
    onRefused: (peer, code, text) => {
      // Stop this node if a peer rejects it for good, because it was removed from the cluster or has lost its
      // data. Only log any other rejection.
      if (code === "member_removed" || code === "member_wiped") raft().expelled(code, text);
      else logger[code === "member_unknown" ? "info" : "warn"]({ peer, code }, text);
    },
  });
  if (network !== null)
    return { ...network, origin: () => originOf(ports, network), assertReaches: () => undefined };
  return {
    transport: isolatedTransport(config.nodeId),
    address: () => null,
    mustListenFirst: false,
    origin: async () =>
      directory.ticket === null ? lone(config.nodeId, directory.tag, "") : joined("", directory.ticket),
    assertReaches: (group) => assertAlone(config.nodeId, directory, group),
  };
}

/**
 * Creates the real peer network, which uses TCP for Raft and HTTP for joining. Returns `null` if the node has
 * no peer port.
 */
export function systemNetwork(config: ServeConfig, gate: PeerGate, logger: Logger): PeerNetwork | null {
  const settings = peerSettings(config);
  if (settings === null) return null;
  const secret = config.clusterSecretFile === null ? null : readClusterSecret(config.clusterSecretFile);
  // Compute the address at which Raft peers connect to this node. The same value must go into the cluster's
  // member list and into each handshake. If the two differed, peers would conclude that the node's address
  // has changed.
  const advertise = settings.advertise ?? (settings.port === 0 ? null : joinPeer(settings));
  const transport = new TcpTransport({
    ...gate,
    id: config.nodeId,
    host: settings.host,
    port: settings.port,
    advertise,
    secret: secret?.bytes ?? new Uint8Array(0),
    ticker: systemClock,
    timings: timingsFor(config.electionTimeoutMs),
    random: systemRandom.unit,
    onWarning: (facts, text) => logger.warn(facts, text),
  });
  return {
    transport,
    address: () => transport.address,
    advertised: () => advertise ?? transport.address ?? "",
    mustListenFirst: settings.advertise === null && settings.port === 0,
    join: (url, member) => joinCluster(url, member, logger, secret?.bytes ?? null),
  };
}

/**
 * Returns a stub Raft transport for a node that has no port for peer connections. Such a node is the only
 * voter, but its cluster may still list learners from an earlier run. The stub reports those as unreachable.
 */
function isolatedTransport(ownId: NodeId): Transport {
  let peers: readonly PeerView[] = [];
  let onUnreachable: (peer: NodeId) => void = () => undefined;
  return {
    send: (to) => queueMicrotask(() => onUnreachable(to)),
    onFrame: () => undefined,
    onUnreachable: (listener) => {
      onUnreachable = listener;
    },
    setPeers: (members) => {
      peers = [...members].flatMap(([id, addresses]) =>
        id === ownId ? [] : [{ id, addresses, isAlive: false }],
      );
    },
    peers: () => peers,
    start: async () => undefined,
    stop: async () => undefined,
  };
}

/**
 * Returns a stub Raft transport for `serve --check`, the dry run of startup. It sends nothing and reports no
 * peers, so that the check depends only on this node's own clock and log.
 */
export function silentTransport(): Transport {
  return { ...isolatedTransport(""), send: () => undefined, setPeers: () => undefined };
}

/**
 * Throws `peer_port_missing` unless this node, which has no port for Raft peers, is its cluster's only voter.
 * The error suggests an `--initial-cluster` value that lists the members. They are taken from the log
 * (`roster`), or else from the list that the node saved when it joined (`ticket`).
 */
function assertAlone(
  nodeId: NodeId,
  { root, ticket }: PeerPorts["directory"],
  { voters, roster }: Pick<NodeView, "voters" | "roster">,
): void {
  if (voters.length === 1 && voters[0] === nodeId) return;
  const known = Object.entries(roster.members).map(([id, { peer }]) => ({ id, peer }));
  const members = known.length > 0 ? known : (ticket?.members ?? []);
  const list = members.map(({ id, peer }) => `${id}=${peer}`).join(",");
  throw new FatalError(
    "peer_port_missing",
    `${root} belongs to a cluster, whose other members cannot be reached without a peer port: start it with --initial-cluster ${list}, or with --peer-port and --peer-host as before`,
  );
}

/**
 * Joins the cluster at `url` and stores the join ticket. This runs once per data directory; afterwards the
 * membership comes from the Raft log.
 */
async function join(
  url: string,
  member: NewMember,
  directory: PeerPorts["directory"],
  network: PeerNetwork,
): Promise<JoinTicket> {
  if (directory.restoredFrom !== "") {
    throw new FatalError(
      "join_refused",
      `${directory.root} holds a restored backup, which founds a new cluster: start without --join, or join with an empty --data-dir`,
    );
  }
  if (directory.hasLog) {
    throw new FatalError(
      "join_refused",
      `${directory.root} holds the data of another cluster: join with an empty --data-dir, or start without --join`,
    );
  }
  const ticket = await network.join(url, member);
  await directory.keepTicket(ticket);
  return ticket;
}

async function originOf({ config, directory }: PeerPorts, network: PeerNetwork): Promise<Origin> {
  const peer = network.advertised();
  const { nodeId, initialCluster, joinUrl, isLearner } = config;
  // If this node has already joined a cluster, use the member list that it saved then, even without `--join`.
  // Otherwise, a node that restarts before it has received any log entry would bootstrap a separate cluster.
  if (directory.ticket !== null) return joined(peer, directory.ticket, initialCluster);
  if (joinUrl !== null) {
    const member = { id: nodeId, peer, tag: directory.tag, wantsVote: !isLearner };
    return joined(peer, await join(joinUrl, member, directory, network));
  }
  if (initialCluster.length === 0) return lone(nodeId, directory.tag, peer);
  const members: Record<NodeId, RosterMember> = {};
  // List the initial members with an empty `tag`, the id of a member's data directory. Every member must
  // build an identical first log entry, but so far each knows only its own tag. The tags are recorded later.
  for (const founder of initialCluster)
    members[founder.id] = { peer: founder.peer, tag: "", wantsVote: true };
  const ids = Object.keys(members).sort();
  // Derive the cluster id from the initial members and from the backup, if any, that this data directory was
  // restored from. Members that start from different data then get different ids and reject each other.
  const clusterId = clusterIdOf(
    ids.map((id) => `${id}=${members[id]?.peer}`).join(",") + directory.restoredFrom,
  );
  const roster = { clusterId, members, removed: [] };
  return {
    peer,
    founding: { ...EMPTY_CONF_STATE, voters: ids, roster },
    // Pass the peer addresses from `--initial-cluster` even on a restart. The existing log then decides who
    // the members are, but the addresses in it may be out of date.
    contacts: contactsOf(initialCluster),
  };
}

/**
 * Returns the Raft startup parameters for a node that joined an existing cluster. `peer` is this node's own
 * address. The other nodes' addresses come from `members`, the list received on joining, unless
 * `--initial-cluster` (`told`) gives different ones.
 */
function joined(peer: string, { members }: JoinTicket, told: readonly Founder[] = []): Origin {
  return { peer, founding: null, contacts: contactsOf([...members, ...told]) };
}

function contactsOf(members: readonly Founder[]): ReadonlyMap<NodeId, string> {
  return new Map(members.map(({ id, peer }) => [id, peer]));
}

/**
 * Returns the Raft startup parameters for a new cluster whose only member is the node `id`. `tag` identifies
 * that node's data directory. `peer` is the address at which nodes that join later can reach it, or "" if it
 * has no peer port.
 */
function lone(id: NodeId, tag: string, peer: string): Origin {
  const roster = {
    clusterId: clusterIdOf(`${id}#${tag}`),
    members: { [id]: { peer, tag, wantsVote: true } },
    removed: [],
  };
  return { peer, founding: { ...EMPTY_CONF_STATE, voters: [id], roster }, contacts: new Map() };
}

function clusterIdOf(text: string): string {
  return createHash("sha256").update(text).digest("hex").slice(0, 16);
}

/**
 * Describes which cluster members a starting node is waiting for, and why. The text completes the sentence
 * "waiting for ...". `unmet` lists the nodes of `--initial-cluster` that are not yet known to have connected
 * to the cluster.
 */
export function awaitedMembers(
  { leaderId, voters }: Pick<NodeView, "leaderId" | "voters">,
  peers: readonly PeerView[],
  unmet: readonly NodeId[],
): string {
  const named = (some: readonly PeerView[]): string =>
    some.map(({ id, addresses }) => `node ${id} at ${addresses.join(" or ")}`).join(", ");
  const silent = peers.filter(({ id, isAlive }) => !isAlive && (voters.length === 0 || voters.includes(id)));
  const founders = silent.filter(({ id }) => unmet.includes(id));
  if (founders.length > 0)
    return `${named(founders)} (a new cluster needs all nodes of --initial-cluster for its first start; later a majority is enough)`;
  const leader = peers.filter(({ id }) => id === leaderId);
  if (leader.length > 0) return `the leader, ${named(leader)}, to bring this node up to date`;
  if (silent.length > 0)
    return `${named(silent)} (the cluster needs a majority of its voters; if that is lost for good, see jangada recover in docs/backup.md)`;
  if (leaderId !== "" || peers.length === 0) return "its own log to be applied";
  return `a leader among this node and ${named(peers)} (each must be able to connect to the others)`;
}
