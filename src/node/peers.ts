/**
 * Creates the transport to the peers, and decides whether the node founds a group or joins one. A node without a peer port
 * is a group of one.
 */

import { createHash } from "node:crypto";
import { EMPTY_CONF_STATE, type Member, type NodeId } from "../../cluster/base/types.js";
import type { NodeView, Origin, RaftNode } from "../../cluster/node.js";
import type { PeerIdentity, RefusalCode } from "../../cluster/transport/handshake.js";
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

/** The Raft node as the transport sees it. */
export interface PeerGate
  extends Pick<TcpTransportOptions, "identity" | "admit" | "tagOf" | "onOtherDirectoryExpected"> {
  readonly onMet: (peer: PeerIdentity) => void;
  /** A peer turned this node away, and why. */
  readonly onRefused: (peer: NodeId, code: RefusalCode, text: string) => void;
}

/** Port: the way to the peers. */
export interface PeerNetwork {
  readonly transport: Transport;
  /** `host:port` that is listened on; `null` before the transport is started. */
  readonly address: () => string | null;
  /** `host:port` that peers dial. */
  readonly advertised: () => string;
  /** The address is not known before the transport listens. */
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
  /** Gives `null` for a node without a peer port. */
  readonly network: (gate: PeerGate) => PeerNetwork | null;
  readonly logger: Logger;
}

export interface PeerSide extends Pick<PeerNetwork, "transport" | "address" | "mustListenFirst"> {
  /** Joins the cluster first if the settings say so. With `mustListenFirst`, call it after the transport's `start`. */
  origin(): Promise<Origin>;
  /** Throws `FatalError` `peer_port_missing` where this node needs others, as its log says, and has no peer port to reach them. */
  assertReaches(group: Pick<NodeView, "voters" | "roster">): void;
}

/** `raft` is a getter, because the Raft node is made with the transport. */
export function createPeerSide(ports: PeerPorts, raft: () => RaftNode): PeerSide {
  const { config, directory, logger } = ports;
  const network = ports.network({
    identity: () => ({
      clusterId: raft().status().roster.clusterId || (directory.ticket?.clusterId ?? ""),
      tag: directory.tag,
    }),
    admit: (peer) => raft().refusalOf(peer),
    tagOf: (member) => raft().status().roster.members[member]?.tag ?? "",
    onMet: (peer) => raft().meet(peer),
    onRefused: (peer, code, text) => {
      // A permanent refusal stops the node.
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

/** TCP to the peers, and HTTP to join them; `null` without a peer port. */
export function systemNetwork(config: ServeConfig, gate: PeerGate, logger: Logger): PeerNetwork | null {
  const settings = peerSettings(config);
  if (settings === null) return null;
  const secret = config.clusterSecretFile === null ? null : readClusterSecret(config.clusterSecretFile);
  // The address must be the same in the roster and in handshakes, or the peers conclude that the node has moved.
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

/** The transport of a node without a peer port. Its log may still name learners: they count as unreachable. */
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

/** For a check: it has no peers, so that the member's own clock and log decide. */
export function silentTransport(): Transport {
  return { ...isolatedTransport(""), send: () => undefined, setPeers: () => undefined };
}

/** Only a sole voter can run without peers. A joined node with an empty log knows the members from its ticket. */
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

/** Runs once per data directory; afterwards the log has the membership. */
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
  // The ticket overrides the settings: with its log still empty, the node would otherwise found a second group.
  if (directory.ticket !== null) return joined(peer, directory.ticket, initialCluster);
  if (joinUrl !== null) {
    const member = { id: nodeId, peer, tag: directory.tag, wantsVote: !isLearner };
    return joined(peer, await join(joinUrl, member, directory, network));
  }
  if (initialCluster.length === 0) return lone(nodeId, directory.tag, peer);
  const members: Record<NodeId, Member> = {};
  // The tags are recorded later, because all founders must begin from an identical entry.
  for (const founder of initialCluster)
    members[founder.id] = { peer: founder.peer, tag: "", wantsVote: true };
  const ids = Object.keys(members).sort();
  // Founders with different backups, or with none, get different ids and refuse each other.
  const clusterId = clusterIdOf(
    ids.map((id) => `${id}=${members[id]?.peer}`).join(",") + directory.restoredFrom,
  );
  const roster = { clusterId, members, removed: [] };
  return {
    peer,
    founding: { ...EMPTY_CONF_STATE, voters: ids, roster },
    // An existing log decides the membership, but its addresses may be stale.
    contacts: contactsOf(initialCluster),
  };
}

/** The origin of a node that joined. Addresses in the current settings override the ticket's. */
function joined(peer: string, { members }: JoinTicket, told: readonly Founder[] = []): Origin {
  return { peer, founding: null, contacts: contactsOf([...members, ...told]) };
}

function contactsOf(members: readonly Founder[]): ReadonlyMap<NodeId, string> {
  return new Map(members.map(({ id, peer }) => [id, peer]));
}

/** A group of one begins; it can grow if it has a peer port. */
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

/** The members that a starting node waits for, and why, as the end of the sentence "waiting for ...". `unmet` are founders not yet recorded. */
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
