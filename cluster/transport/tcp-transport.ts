/**
 * The peer transport over TCP. Each node dials three connections to each peer, one per lane (traffic class).
 * It sends frames only on those, and receives frames only on the connections that it accepts. Two nodes
 * therefore have six connections, each re-established by the side that dialed it, and simultaneous dials need
 * no tie-break.
 *
 * The guarantees are those of `Transport`: the frames of a lane arrive in order or not at all, and only from
 * the authenticated peer.
 */

import { assertInvariant } from "../../common/errors.ts";
import { IdleAwareTimer } from "../../common/idle-aware-timer.ts";
import { RateLimitedLog } from "../../common/rate-limited-log.ts";
import type { NodeId, Timers } from "../base/types.ts";
import { Duplicates } from "./duplicates.ts";
import { encodeFrame } from "./frame-codec.ts";
import type {
  Admit,
  HandshakeRefusalCode,
  HandshakeSelf,
  InboundDial,
  PeerIdentity,
  ProbeResult,
  ProcessIdentity,
  Refusal,
} from "./handshake.ts";
import { PeerLink } from "./peer-link.ts";
import { PeerListener } from "./peer-listener.ts";
import { PeerNames } from "./peer-names.ts";
import type { PeerNameResolver } from "./peer-sockets.ts";
import { resolveName } from "./peer-sockets.ts";
import { DEFAULT_TIMINGS, type TransportTimings } from "./timings.ts";
import {
  type Duplicate,
  type Lane,
  laneOf,
  type PeerFrame,
  type PeerView,
  type Transport,
} from "./transport.ts";

export interface TcpTransportOptions {
  /** The id of this node. */
  readonly id: NodeId;
  readonly host: string;
  /** The port to listen on for peers, or 0 to pick a free port. */
  readonly port: number;
  /** The `host:port` that other nodes should dial, or `null` to advertise the listening address. */
  readonly advertise: string | null;
  /**
   * Returns the id of this node's cluster, and `tag`, the random id of its data directory. Called for each
   * handshake with a peer, because joining or bootstrapping a cluster changes the cluster id.
   */
  readonly identity: () => Pick<PeerIdentity, "clusterId" | "tag" | "empty">;
  /** The id of this process (`newProcessId`). */
  readonly processId: string;
  /** The secret with which the cluster's nodes authenticate each other. It is empty if none is configured. */
  readonly secret: Uint8Array;
  /** The secrets that this node accepts from peers, two during a rotation. Defaults to `secret` alone. */
  readonly acceptedSecrets?: readonly Uint8Array[] | undefined;
  /** Decides whether to accept an authenticated peer. Called for both inbound and outbound connections. */
  readonly admit: Admit;
  /**
   * Returns the random id of a member's data directory, as this node has it on record, or "" if it is
   * unknown. A member whose disk was wiped comes back with a different id.
   */
  readonly tagOf?: (member: NodeId) => string;
  /**
   * Called when an authenticated peer connects, but has a different data directory id on record for this
   * node. That happens, for example, if this node's disk was wiped.
   */
  readonly onOtherDirectoryExpected?: (peer: PeerIdentity) => void;
  /**
   * Called after each successful handshake with a peer, including reconnects. Expect repeated calls for the
   * same peer, because two nodes have three connections in each direction.
   */
  readonly onMet: (peer: PeerIdentity) => void;
  /**
   * Called when an authenticated peer rejects this node, with `peer_unauthorized` when authentication
   * fails, and with `peer_version` when the peer is too old. It is called repeatedly while the rejection persists.
   */
  readonly onRefused: (peer: NodeId, code: HandshakeRefusalCode, text: string) => void;
  /** Called when another process runs as this member, and this one must stop (duplicates.ts). */
  readonly onDuplicate?: (text: string) => void;
  /** Called on the dialing side, instead of `onMet` or `onRefused`, if either node is empty. */
  readonly onProbed?: (result: ProbeResult) => void;
  /** Called on the accepting side, instead of `onMet`, if either node is empty. */
  readonly onDialed?: (dial: InboundDial) => void;
  readonly ticker: Timers;
  /** Returns a random number in [0, 1), used for the jitter of reconnect delays. */
  readonly random: () => number;
  /** Logs a warning for the operator. The transport rate-limits these calls. */
  readonly onWarning: (facts: object, text: string) => void;
  /** A host name resolver to use instead of the system's. */
  readonly resolve?: PeerNameResolver;
  /** Overrides for the timeouts and intervals in `DEFAULT_TIMINGS`. */
  readonly timings?: Partial<TransportTimings>;
}

const LANES: readonly Lane[] = ["control", "entries", "bulk"];

interface Peer {
  /** The peer's possible addresses. They are read again at every connection attempt. */
  addresses: readonly string[];
  /**
   * The outbound connections to the peer, by lane (traffic class). The map is empty until the transport
   * starts.
   */
  links: ReadonlyMap<Lane, PeerLink>;
  /** The time of the last tick at which all connections to and from the peer were up. */
  upAtMs: number;
}

/**
 * The minimum interval between two warnings of the same kind. Without it, any client of the peer port could
 * flood the log.
 */
const WARNING_PERIOD_MS = 5_000;

export class TcpTransport implements Transport {
  readonly #options: TcpTransportOptions;
  readonly #timings: TransportTimings;
  readonly #listener: PeerListener;
  readonly #warnings: RateLimitedLog;
  readonly #names: PeerNames;
  readonly #duplicates: Duplicates;
  /** The addresses that the cluster's membership lists for this node. After a move, they include its old one. */
  #ownAddresses: readonly string[] = [];
  /** The state of the check for another process at those addresses. No peer is dialed until it has passed. */
  #ownCheck: "due" | "begun" | "passed" = "due";
  readonly #peers = new Map<NodeId, Peer>();
  /** The time at which data last arrived from each peer, including peers that are not members. */
  readonly #heardMs = new Map<NodeId, number>();
  /**
   * The code with which each peer last rejected this node. It is cleared when the peer accepts a connection.
   */
  readonly #refusals = new Map<NodeId, HandshakeRefusalCode>();
  /** The time of the latest handshake with each peer that failed with `peer_version`. */
  readonly #tooOldAtMs = new Map<NodeId, number>();
  readonly #closing = new Set<Promise<void>>();
  #receiver: (from: NodeId, frame: PeerFrame) => void = () => undefined;
  #unreachable: (peer: NodeId, hasHungUp: boolean) => void = () => undefined;
  #address: string | null = null;
  #isRunning = false;
  #isStopped = false;
  #timer: IdleAwareTimer | null = null;
  #tickedMs = 0;
  /**
   * The total time for which this node's event loop has been stalled. It is excluded from connection
   * timeouts, because the node could not read from its peers during that time.
   */
  #stalledMs = 0;

  constructor(options: TcpTransportOptions) {
    this.#options = options;
    this.#timings = { ...DEFAULT_TIMINGS, ...options.timings };
    this.#warnings = new RateLimitedLog({ warn: options.onWarning }, options.ticker, WARNING_PERIOD_MS);
    this.#names = new PeerNames(options.resolve ?? resolveName);
    this.#duplicates = new Duplicates({
      self: () => this.#self(),
      resolve: this.#names.addressesOf,
      ticker: options.ticker,
      timings: this.#timings,
      nowMs: () => this.#nowMs(),
      onWarning: (facts, text) => this.#warnings.warn(text, facts, text),
      onDuplicate: (text) => options.onDuplicate?.(text),
    });
    this.#listener = new PeerListener({
      id: options.id,
      host: options.host,
      port: options.port,
      timings: this.#timings,
      self: () => this.#self(),
      admit: options.admit,
      duplicates: this.#duplicates,
      nowMs: () => this.#nowMs(),
      onFrame: (from, frame) => {
        if (this.#isRunning) this.#receiver(from, frame);
      },
      onAccepted: () => this.#wake(),
      onHeard: (from) => this.#heardMs.set(from, this.#nowMs()),
      onMet: options.onMet,
      onDialed: options.onDialed,
      onOtherDirectoryExpected: options.onOtherDirectoryExpected,
      onWarning: (facts, text) => this.#warnings.warn(text, facts, text),
    });
  }

  /** The `host:port` that the transport listens on, or `null` before `start`. */
  get address(): string | null {
    return this.#address;
  }

  send(to: NodeId, frame: PeerFrame): void {
    const link = this.#isRunning ? this.#peers.get(to)?.links.get(laneOf(frame)) : undefined;
    if (link === undefined) {
      this.#reportUnreachable(to);
      return;
    }
    try {
      link.send(() => encodeFrame(frame));
    } catch (error) {
      this.#warnings.warn(
        "encoding",
        { peer: to, err: error },
        "a message to a peer could not be encoded and was dropped",
      );
      this.#reportUnreachable(to);
    }
  }

  onFrame(receiver: (from: NodeId, frame: PeerFrame) => void): void {
    this.#receiver = receiver;
  }

  onUnreachable(listener: (peer: NodeId, hasHungUp: boolean) => void): void {
    this.#unreachable = listener;
  }

  setPeers(peers: ReadonlyMap<NodeId, readonly string[]>): void {
    this.#ownAddresses = peers.get(this.#options.id) ?? [];
    for (const id of this.#peers.keys()) {
      if (peers.has(id)) continue;
      this.#hangUp(id);
      this.#forget(id);
    }
    for (const [id, addresses] of peers) {
      const known = this.#peers.get(id);
      if (known !== undefined) known.addresses = addresses;
      else if (id !== this.#options.id)
        this.#peers.set(id, { addresses, links: new Map(), upAtMs: Number.NEGATIVE_INFINITY });
    }
    this.#dialNewPeers();
  }

  duplicates(): readonly Duplicate[] {
    return this.#duplicates.recent();
  }

  peers(): readonly PeerView[] {
    const aliveSinceMs = this.#nowMs() - this.#timings.silenceMs;
    // A peer that is too old is dialed again after at most `refusedMaxMs`.
    const dialedSinceMs = aliveSinceMs - this.#timings.refusedMaxMs;
    return [...this.#peers].map(([id, { addresses, links, upAtMs }]) => ({
      id,
      addresses,
      isAlive: (this.#heardMs.get(id) ?? Number.NEGATIVE_INFINITY) > aliveSinceMs,
      isTooOld: (this.#tooOldAtMs.get(id) ?? Number.NEGATIVE_INFINITY) > dialedSinceMs,
      link: {
        isUp: this.#isUp(id, links),
        isControlUp: this.#isUp(id, links, ["control"]),
        recentLosses: Math.max(...LANES.map((lane) => links.get(lane)?.recentLosses ?? 0)),
        downMs: this.#nowMs() - upAtMs,
      },
    }));
  }

  receivedEntryBytes(from: NodeId): number {
    return this.#listener.receivedBytes(from, "entries");
  }

  #isUp(id: NodeId, links: Peer["links"], lanes: readonly Lane[] = LANES): boolean {
    return lanes.every((lane) => links.get(lane)?.isUp && this.#listener.isDialedBy(id, lane));
  }

  /** Starts listening and connects to the peers. Rejects with `peer_port_taken` or `peer_listen_failed`. */
  async start(): Promise<void> {
    assertInvariant(this.#address === null, "a transport starts once");
    this.#address = await this.#listener.start();
    if (this.#isStopped) return;
    this.#isRunning = true;
    const { ticker } = this.#options;
    this.#tickedMs = ticker.monotonicMs();
    this.#timer = new IdleAwareTimer({
      clock: ticker,
      periodMs: this.#timings.tickMs,
      task: () => this.#tick(),
      restMs: () => (this.#peers.size > 0 || this.#listener.hasConnections ? 0 : Number.POSITIVE_INFINITY),
    });
    this.#dialNewPeers();
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#isRunning = false;
    this.#timer?.stop();
    this.#duplicates.stop();
    for (const id of this.#peers.keys()) this.#hangUp(id);
    await Promise.all([this.#listener.close(), ...this.#closing]);
  }

  #self(): HandshakeSelf {
    const { id, secret, acceptedSecrets, advertise, identity, processId } = this.#options;
    return {
      ...identity(),
      processId,
      id,
      address: advertise ?? this.#address ?? "",
      secret,
      acceptedSecrets,
      hasTls: secret.length > 0,
    };
  }

  #dialNewPeers(): void {
    if (!this.#isRunning || this.#peers.size === 0) return;
    if (this.#ownCheck === "due") this.#checkFormerAddresses();
    if (this.#ownCheck !== "passed") return;
    for (const [id, peer] of this.#peers) if (peer.links.size === 0) this.#dial(id, peer);
  }

  #checkFormerAddresses(): void {
    const { address } = this.#self();
    const former = this.#ownAddresses.filter((it) => it !== address);
    this.#ownCheck = former.length === 0 ? "passed" : "begun";
    if (former.length === 0) return;
    void this.#duplicates.checkFormerAddresses(former).then((hasPassed) => {
      if (hasPassed) this.#ownCheck = "passed";
      this.#dialNewPeers();
    });
  }

  #dial(id: NodeId, peer: Peer): void {
    this.#wake();
    const { admit, onMet, ticker, random } = this.#options;
    const shared = {
      peer: id,
      addresses: () => peer.addresses,
      admit: (met: ProcessIdentity) =>
        admit(met) ?? (this.#listener.rivalOf(met) === null ? null : "member_exists"),
      ticker,
      random,
      resolve: this.#names.addressesOf,
      timings: this.#timings,
      self: () => ({ ...this.#self(), toTag: this.#options.tagOf?.(id) ?? "" }),
      nowMs: () => this.#nowMs(),
      onUnreachable: (hasHungUp: boolean) => this.#reportUnreachable(id, hasHungUp),
      onHeard: () => this.#heardMs.set(id, this.#nowMs()),
      onMet: (met: PeerIdentity) => {
        this.#refusals.delete(id);
        this.#tooOldAtMs.delete(id);
        onMet(met);
      },
      onProbed: (result: ProbeResult) => this.#options.onProbed?.(result),
      // Include the peer's id in the rate limit key, so that warnings about one peer do not suppress those
      // about another.
      onWarning: (facts: object, text: string) => this.#warnings.warn(`${id}: ${text}`, facts, text),
    };
    const linkOf = (lane: Lane): PeerLink => {
      const onRefused = (refusal: Refusal): void => this.#refused(id, lane, refusal);
      return new PeerLink({ ...shared, lane, onRefused });
    };
    peer.links = new Map(LANES.map((lane) => [lane, linkOf(lane)]));
  }

  /** Closes the outgoing links to a peer. */
  #hangUp(id: NodeId): void {
    const links = this.#peers.get(id)?.links.values() ?? [];
    this.#peers.delete(id);
    for (const link of links) {
      const closed = link.close();
      this.#closing.add(closed);
      void closed.then(() => this.#closing.delete(closed));
    }
  }

  #forget(id: NodeId): void {
    this.#heardMs.delete(id);
    this.#refusals.delete(id);
    this.#tooOldAtMs.delete(id);
    this.#listener.closePeer(id);
  }

  /**
   * Calls `onRefused` when a peer rejects a connection from this node. A new error code is always reported. A
   * repeated code is reported only for the "control" connection, because all three connections to a peer get
   * the same rejection.
   */
  #refused(peer: NodeId, lane: Lane, { code, text, other }: Refusal): void {
    const isNews = this.#refusals.get(peer) !== code;
    this.#refusals.set(peer, code);
    if (code === "peer_version") this.#tooOldAtMs.set(peer, this.#nowMs());
    if (isNews || lane === "control") this.#options.onRefused(peer, code, text);
    if (other === undefined) return;
    const isAccepted = [...this.#peers.values()].some(({ links }) => links.get("control")?.isUp);
    this.#duplicates.refused(other, isAccepted);
  }

  /**
   * Notifies the listener that a peer is unreachable. The call is deferred, so that the listener never runs
   * inside `send`.
   */
  #reportUnreachable(peer: NodeId, hasHungUp = false): void {
    queueMicrotask(() => {
      if (this.#isRunning) this.#unreachable(peer, hasHungUp);
    });
  }

  #nowMs(): number {
    return this.#options.ticker.monotonicMs() - this.#stalledMs;
  }

  #wake(): void {
    // Reset the last tick time when the suspended timer resumes, so that the gap is not counted as an event
    // loop stall.
    if (this.#timer?.wake()) this.#tickedMs = this.#options.ticker.monotonicMs();
  }

  #tick(): void {
    const now = this.#options.ticker.monotonicMs();
    const lateMs = now - this.#tickedMs - this.#timings.tickMs;
    this.#tickedMs = now;
    // Extend all timeouts by the length of an event loop stall, because the frames that peers sent during it
    // have not been read yet.
    if (lateMs > this.#timings.tickMs) this.#stalledMs += lateMs;
    this.#listener.tick();
    for (const [id, peer] of this.#peers) {
      for (const link of peer.links.values()) link.tick();
      if (this.#isUp(id, peer.links)) peer.upAtMs = this.#nowMs();
    }
  }
}
