/**
 * Transport over TCP. Each node dials each peer on three lanes, and sends on these; it only reads accepted connections. So there are
 * six connections between two nodes, each renewed by its dialer, and no rule is needed for simultaneous dials.
 *
 * No promise is made beyond the port's: frames of a lane arrive in order or not at all, and only from the authenticated peer.
 */

import { assertInvariant } from "../../common/errors.js";
import { RateLimitedLog } from "../../common/rate-limited-log.js";
import { RestingTimer } from "../../common/resting-timer.js";
import type { NodeId, Timers } from "../base/types.js";
import { encodeFrame } from "./frame-codec.js";
import type { Admit, HandshakeSelf, PeerIdentity, RefusalCode } from "./handshake.js";
import { PeerLink } from "./peer-link.js";
import { PeerListener } from "./peer-listener.js";
import { PeerNames } from "./peer-names.js";
import type { Resolve } from "./peer-sockets.js";
import { resolveName } from "./peer-sockets.js";
import { DEFAULT_TIMINGS, type TransportTimings } from "./timings.js";
import { type Lane, laneOf, type PeerFrame, type PeerView, type Transport } from "./transport.js";

export interface TcpTransportOptions {
  /** This node. */
  readonly id: NodeId;
  readonly host: string;
  /** 0 picks a free one. */
  readonly port: number;
  /** `host:port` that others are told to dial; `null` for the one that is listened on. */
  readonly advertise: string | null;
  /** Called for each handshake, because joining and founding change the cluster id. */
  readonly identity: () => { readonly clusterId: string; readonly tag: string };
  /** Shared by all nodes of the cluster; empty for none. */
  readonly secret: Uint8Array;
  /** Whether links are encrypted; by default when there is a secret. Tests play an older release with false. */
  readonly hasTls?: boolean;
  /** Applied to every peer that has proved the secret, in both directions. */
  readonly admit: Admit;
  /** The tag of a member's data directory, as the roster has it; "" if it is unknown. */
  readonly tagOf?: (member: NodeId) => string;
  /** A peer that knows the secret has dialled this node's id, but expected another data directory here. */
  readonly onOtherDirectoryExpected?: (peer: PeerIdentity) => void;
  /** After each completed handshake in either direction: six per peer, and more after each reconnect. */
  readonly onMet: (peer: PeerIdentity) => void;
  /** A peer that has proved to know the secret refuses this node (or neither side could prove it: `peer_unauthorized`). Told again while it lasts. */
  readonly onRefused: (peer: NodeId, code: RefusalCode, text: string) => void;
  readonly ticker: Timers;
  /** From 0 to below 1. */
  readonly random: () => number;
  /** Something that an operator should know, at a bounded rate. */
  readonly onWarning: (facts: object, text: string) => void;
  /** Another way to look up the names of hosts than the system's. */
  readonly resolve?: Resolve;
  /** Other times than `DEFAULT_TIMINGS`. */
  readonly timings?: Partial<TransportTimings>;
}

const LANES: readonly Lane[] = ["control", "entries", "bulk"];

interface Peer {
  /** The links read this at every dial. */
  addresses: readonly string[];
  /** Empty while the transport is not started. */
  links: ReadonlyMap<Lane, PeerLink>;
}

/** Between two warnings of a kind. Any client of the peer port could otherwise fill the log. */
const WARNING_PERIOD_MS = 5_000;

export class TcpTransport implements Transport {
  readonly #options: TcpTransportOptions;
  readonly #timings: TransportTimings;
  readonly #listener: PeerListener;
  readonly #warnings: RateLimitedLog;
  readonly #names: PeerNames;
  readonly #peers = new Map<NodeId, Peer>();
  /** When each peer was last heard of, members or not. */
  readonly #heardMs = new Map<NodeId, number>();
  /** Each peer's latest refusal of this node, until the peer admits it. */
  readonly #refusals = new Map<NodeId, RefusalCode>();
  readonly #closing = new Set<Promise<void>>();
  #receiver: (from: NodeId, frame: PeerFrame) => void = () => undefined;
  #unreachable: (peer: NodeId, hasHungUp: boolean) => void = () => undefined;
  #address: string | null = null;
  #isRunning = false;
  #isStopped = false;
  #timer: RestingTimer | null = null;
  #tickedMs = 0;
  /** Total time that this node's event loop stalled; it does not count as silence of the peers. */
  #stalledMs = 0;

  constructor(options: TcpTransportOptions) {
    this.#options = options;
    this.#timings = { ...DEFAULT_TIMINGS, ...options.timings };
    this.#warnings = new RateLimitedLog({ warn: options.onWarning }, options.ticker, WARNING_PERIOD_MS);
    this.#names = new PeerNames(options.resolve ?? resolveName);
    this.#listener = new PeerListener({
      id: options.id,
      host: options.host,
      port: options.port,
      timings: this.#timings,
      self: () => this.#self(),
      admit: options.admit,
      nowMs: () => this.#nowMs(),
      onFrame: (from, frame) => {
        if (this.#isRunning) this.#receiver(from, frame);
      },
      onAccepted: () => this.#wake(),
      onHeard: (from) => this.#heardMs.set(from, this.#nowMs()),
      onMet: options.onMet,
      onOtherDirectoryExpected: options.onOtherDirectoryExpected,
      onWarning: (facts, text) => this.#warnings.warn(text, facts, text),
    });
  }

  /** The `host:port` that is listened on; `null` before `start`. */
  get address(): string | null {
    return this.#address;
  }

  send(to: NodeId, frame: PeerFrame): void {
    const link = this.#isRunning ? this.#peers.get(to)?.links.get(laneOf(frame)) : undefined;
    if (link === undefined) {
      this.#tellUnreachable(to);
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
      this.#tellUnreachable(to);
    }
  }

  onFrame(receiver: (from: NodeId, frame: PeerFrame) => void): void {
    this.#receiver = receiver;
  }

  onUnreachable(listener: (peer: NodeId, hasHungUp: boolean) => void): void {
    this.#unreachable = listener;
  }

  setPeers(peers: ReadonlyMap<NodeId, readonly string[]>): void {
    for (const id of this.#peers.keys()) {
      if (peers.has(id)) continue;
      this.#hangUp(id);
      this.#forget(id);
    }
    for (const [id, addresses] of peers) {
      const known = this.#peers.get(id);
      if (known !== undefined) known.addresses = addresses;
      else if (id !== this.#options.id) {
        const peer: Peer = { addresses, links: new Map() };
        this.#peers.set(id, peer);
        if (this.#isRunning) this.#dial(id, peer);
      }
    }
  }

  peers(): readonly PeerView[] {
    const aliveSinceMs = this.#nowMs() - this.#timings.silenceMs;
    return [...this.#peers].map(([id, { addresses }]) => ({
      id,
      addresses,
      isAlive: (this.#heardMs.get(id) ?? Number.NEGATIVE_INFINITY) > aliveSinceMs,
    }));
  }

  /** Listens and dials. Rejects with `peer_port_taken` or `peer_listen_failed`. */
  async start(): Promise<void> {
    assertInvariant(this.#address === null, "a transport starts once");
    this.#address = await this.#listener.start();
    if (this.#isStopped) return;
    this.#isRunning = true;
    const { ticker } = this.#options;
    this.#tickedMs = ticker.monotonicMs();
    this.#timer = new RestingTimer({
      clock: ticker,
      periodMs: this.#timings.tickMs,
      task: () => this.#tick(),
      restMs: () => (this.#peers.size > 0 || this.#listener.hasConnections ? 0 : Number.POSITIVE_INFINITY),
    });
    for (const [id, peer] of this.#peers) this.#dial(id, peer);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    this.#isRunning = false;
    this.#timer?.stop();
    for (const id of this.#peers.keys()) this.#hangUp(id);
    await Promise.all([this.#listener.close(), ...this.#closing]);
  }

  #self(): HandshakeSelf {
    const { id, secret, advertise, identity } = this.#options;
    const { clusterId, tag } = identity();
    return {
      id,
      clusterId,
      tag,
      address: advertise ?? this.#address ?? "",
      secret,
      hasTls: this.#options.hasTls ?? secret.length > 0,
    };
  }

  #dial(id: NodeId, peer: Peer): void {
    this.#wake();
    const { admit, onMet, ticker, random } = this.#options;
    const shared = {
      peer: id,
      addresses: () => peer.addresses,
      admit,
      ticker,
      random,
      resolve: this.#names.addressesOf,
      timings: this.#timings,
      self: () => ({ ...this.#self(), toTag: this.#options.tagOf?.(id) ?? "" }),
      nowMs: () => this.#nowMs(),
      onUnreachable: (hasHungUp: boolean) => this.#tellUnreachable(id, hasHungUp),
      onHeard: () => this.#heardMs.set(id, this.#nowMs()),
      onMet: (met: PeerIdentity) => {
        this.#refusals.delete(id);
        onMet(met);
      },
      // The kind names the peer, so that warnings about one peer do not suppress those about another.
      onWarning: (facts: object, text: string) => this.#warnings.warn(`${id}: ${text}`, facts, text),
    };
    const linkOf = (lane: Lane): PeerLink => {
      const onRefused = (code: RefusalCode, text: string): void => this.#refused(id, lane, code, text);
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
    this.#listener.closePeer(id);
  }

  /** All lanes get the same refusal: only the control lane reports it, unless the code is new. */
  #refused(peer: NodeId, lane: Lane, code: RefusalCode, text: string): void {
    const isNews = this.#refusals.get(peer) !== code;
    this.#refusals.set(peer, code);
    if (isNews || lane === "control") this.#options.onRefused(peer, code, text);
  }

  /** Deferred, so that the listener never runs inside `send`. */
  #tellUnreachable(peer: NodeId, hasHungUp = false): void {
    queueMicrotask(() => {
      if (this.#isRunning) this.#unreachable(peer, hasHungUp);
    });
  }

  #nowMs(): number {
    return this.#options.ticker.monotonicMs() - this.#stalledMs;
  }

  #wake(): void {
    // A rest is not a stall.
    if (this.#timer?.wake()) this.#tickedMs = this.#options.ticker.monotonicMs();
  }

  #tick(): void {
    const now = this.#options.ticker.monotonicMs();
    const lateMs = now - this.#tickedMs - this.#timings.tickMs;
    this.#tickedMs = now;
    // After a stall the peers' frames are still unread, so the deadlines move by its length.
    if (lateMs > this.#timings.tickMs) this.#stalledMs += lateMs;
    this.#listener.tick();
    for (const { links } of this.#peers.values()) for (const link of links.values()) link.tick();
  }
}
