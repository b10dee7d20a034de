/**
 * Creates the transport to the Raft peers, and decides whether the node bootstraps a new cluster or joins an
 * existing one. A node without a peer port is a single-node cluster.
 */

import { createHash } from "node:crypto";
import { EMPTY_CONF_STATE, type NodeId, type RosterMember } from "../../cluster/base/types.ts";
import type { NodeView, Origin, RaftNode } from "../../cluster/node.ts";
import {
  type HandshakeRefusalCode,
  newProcessId,
  type PeerIdentity,
} from "../../cluster/transport/handshake.ts";
import { TcpTransport, type TcpTransportOptions } from "../../cluster/transport/tcp-transport.ts";
import { timingsFor } from "../../cluster/transport/timings.ts";
import type { PeerView, Transport } from "../../cluster/transport/transport.ts";
import { FatalError } from "../base/errors.ts";
import { systemClock } from "../base/runtime/clock.ts";
import type { Logger } from "../base/runtime/logger.ts";
import { systemRandom } from "../base/runtime/random.ts";
import type { Founder, ServeConfig } from "../config/config.ts";
import { joinPeer, peerSettings } from "../config/peer-address.ts";
import { loadClusterSecret } from "../config/secret-file.ts";
import type { JoinTicket, NewMember } from "../replica/cluster-control.ts";
import type { DataDirectory } from "../replica/directory/data-directory.ts";
import { joinCluster } from "./join.ts";

const OUTDATED_DIRECTORY =
  "If this member has run on another directory in the meantime, this one is outdated: start with the newer directory, or with an empty one to replace the member";

/**
 * The callbacks that the network layer calls when it sets up a connection to a Raft peer. They supply this
 * node's identity, decide whether to accept the peer, and tell Raft the outcome.
 */
export interface PeerGate
  extends Pick<
    TcpTransportOptions,
    "identity" | "admit" | "tagOf" | "onOtherDirectoryExpected" | "onProbed" | "onDialed" | "onDuplicate"
  > {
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
  readonly join: (url: string, member: NewMember, signal?: AbortSignal) => Promise<JoinTicket>;
}

export interface PeerPorts {
  readonly config: Pick<ServeConfig, "nodeId" | "initialCluster" | "joinUrl" | "isLearner"> &
    Partial<Pick<ServeConfig, "autoReplace">>;
  readonly directory: Pick<
    DataDirectory,
    "root" | "tag" | "hasLog" | "ticket" | "restoredFrom" | "keepTicket"
  >;
  /**
   * Creates the network layer for reaching the Raft peers. `gate` decides which peers it accepts. Returns
   * `null` if the node has no port for peer connections.
   */
  readonly network: (gate: PeerGate) => PeerNetwork | null;
  readonly logger: Logger;
}

export interface PeerSide extends Pick<PeerNetwork, "transport" | "address" | "mustListenFirst"> {
  /**
   * Returns the initial membership and node addresses to start Raft with. With `--join`, a node that has not
   * joined yet first asks the existing cluster to add it.
   *
   * If the operating system chooses this node's Raft port, call this only after the transport is listening.
   * The node's own address is not known before then.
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
    admit: (peer) => {
      const refusal = raft().checkPeer(peer);
      return peer.empty === undefined ? refusal : raft().changes.replacements.checkEmptyPeer(peer, refusal);
    },
    onProbed: (result) => raft().changes.replacements.probed(result),
    tagOf: (member) => raft().status().roster.members[member]?.tag ?? "",
    onMet: (peer) => raft().meet(peer),
    onDuplicate: (text) => raft().expelled("member_duplicate", text),
    onRefused: (peer, code, text) => {
      // Stop this node if a peer rejects it for good, because it was removed from the cluster or has lost its
      // data. Only log any other rejection.
      if (code === "member_removed" || code === "member_wiped")
        raft().expelled(
          code,
          config.autoReplace && code === "member_removed" ? `${text}. ${OUTDATED_DIRECTORY}` : text,
        );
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
  const secret = loadClusterSecret(config);
  // Compute the address at which Raft peers connect to this node. The same value must go into the cluster's
  // member list and into each handshake. If the two differed, peers would conclude that the node's address
  // has changed.
  const advertise = settings.advertise ?? (settings.port === 0 ? null : joinPeer(settings));
  const transport = new TcpTransport({
    ...gate,
    id: config.nodeId,
    processId: newProcessId(systemClock.nowMs()),
    host: settings.host,
    port: settings.port,
    advertise,
    secret: secret?.own ?? new Uint8Array(0),
    acceptedSecrets: secret?.accepted,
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
    join: (url, member, signal) => joinCluster(url, member, logger, secret?.own ?? null, signal),
  };
}

/**
 * Returns a stub Raft transport for a single node that has no port for peer connections. It reports every
 * peer as unreachable. There can still be peers, because learners may have joined during an earlier run in
 * which the node had such a port.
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
 * Checks that a node started without a port for Raft peers is its cluster's only voter. Otherwise throws
 * `peer_port_missing`, with a message that lists the members for use in `--initial-cluster`. That list comes
 * from the Raft log (`roster`), or else from the saved response to the node's join request (`ticket`).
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
 * Asks the cluster at `url` to add this node, and saves the response (the cluster's id and members) in the
 * data directory. This happens only once. Afterwards, the membership comes from the Raft log.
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
  // List the initial members for the first log entry, which must be identical on all of them. Leave `tag`,
  // the id of each member's data directory, empty for now, because no member knows the others' ids yet.
  for (const founder of initialCluster)
    members[founder.id] = { peer: founder.peer, tag: "", wantsVote: true };
  const ids = Object.keys(members).sort();
  // Compute the cluster id from the initial members and the backup, if any, that this node was restored from.
  // Nodes reject peers with another cluster id. This keeps nodes that were restored from different backups
  // from forming one cluster.
  const clusterId = clusterIdOf(
    ids.map((id) => `${id}=${members[id]?.peer}`).join(",") + directory.restoredFrom,
  );
  const roster = { clusterId, members, removed: [] };
  return {
    peer,
    founding: { ...EMPTY_CONF_STATE, voters: ids, roster },
    // Give Raft the peer addresses from `--initial-cluster`, even on a restart. A restarted node takes the
    // membership from its log, but a peer may have moved since the log recorded its address.
    contacts: contactsOf(initialCluster),
  };
}

/**
 * Returns the Raft startup parameters for a node that has joined an existing cluster.
 * - `peer` is this node's own address.
 * - `members` has the addresses that the cluster sent when the node joined.
 * - `told` has any addresses from `--initial-cluster`, which take precedence.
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
    return `${named(silent)} (the cluster needs a majority of its voters; if that is lost for good, see jangada recover in docs/storage/backup.md)`;
  if (leaderId !== "" || peers.length === 0) return "its own log to be applied";
  return `a leader among this node and ${named(peers)} (each must be able to connect to the others)`;
}
