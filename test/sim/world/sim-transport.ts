/**
 * The transport of one process. Like the TCP transport, it dials its peers, identifies itself, and admits or refuses
 * connections. Frames sent without an established link are lost.
 */

import type { NodeId } from "../../../cluster/base/types.ts";
import {
  checkDial,
  type HandshakeRefusalCode,
  type InboundDial,
  isProbe,
  type PeerIdentity,
} from "../../../cluster/transport/handshake.ts";
import {
  type Lane,
  laneOf,
  type PeerFrame,
  type PeerView,
  type Transport,
} from "../../../cluster/transport/transport.ts";
import type { PeerGate } from "../../../src/node/peers.ts";
import type { Scope } from "./event-queue.ts";
import type { SimNetwork } from "./sim-network.ts";
import { Crashed } from "./world.ts";

/** The node's callbacks for identifying itself and admitting peers. */
export interface Door extends Pick<PeerGate, "tagOf" | "onProbed" | "onDialed"> {
  readonly identity: () => PeerIdentity;
  readonly admit: (peer: PeerIdentity) => HandshakeRefusalCode | null;
  readonly met: (peer: PeerIdentity) => void;
  /** Called when a peer refuses this node. */
  readonly refused: (by: NodeId, code: HandshakeRefusalCode) => void;
}

/** This constant and the next four are the production transport's intervals and timeouts, in Raft ticks. */
const LOOK_TICKS = 2.5;
const SILENCE_TICKS = 20;
const ATTEMPT_TICKS = 10;
const RETRY_TICKS = { least: 0.4, most: 10 } as const;
const REFUSED_TICKS = { least: 10, most: 40 } as const;

/** An outgoing connection to a peer. */
interface SimulatedLink {
  state: "down" | "dialling" | "up";
  acceptor: SimTransport | null;
  attempt: number;
  /** When the dial began, or when the peer last responded. */
  sinceMs: number;
  nextMs: number;
  /** The lanes whose connection is stalled. The production transport has one connection for each lane. */
  stalled: Set<Lane>;
}

export class SimTransport implements Transport {
  readonly id: NodeId;
  readonly scope: Scope;
  readonly #network: SimNetwork;
  readonly #door: Door;
  #started = false;
  #peers: ReadonlyMap<NodeId, readonly string[]> = new Map();
  readonly #links = new Map<NodeId, SimulatedLink>();
  /** The peers whose incoming connection was admitted. */
  readonly #accepted = new Map<NodeId, SimTransport>();
  readonly #heardMs = new Map<NodeId, number>();
  #receiver: (from: NodeId, frame: PeerFrame) => void = () => undefined;
  #unreachable: (peer: NodeId, hasHungUp?: boolean) => void = () => undefined;
  #attempts = 0;

  constructor(network: SimNetwork, id: NodeId, scope: Scope, door: Door) {
    this.#network = network;
    this.id = id;
    this.scope = scope;
    this.#door = door;
  }

  send(to: NodeId, frame: PeerFrame): void {
    if (!this.#started || !this.scope.alive) return;
    const link = this.#links.get(to);
    if (link === undefined || link.acceptor === null) {
      const { world, chance } = this.#network;
      if (chance.of(0.5)) world.after(0, () => this.#unreachable(to), this.scope);
    } else if (!link.stalled.has(laneOf(frame))) this.#network.carry(this, link.acceptor, frame);
  }

  /**
   * Stalls the connection that carries this frame, so that its later frames are lost. Its pings get no response either,
   * so it is redialled after the usual silence. The connections of the other lanes keep working.
   */
  stall(peer: NodeId, frame: PeerFrame): void {
    const { world } = this.#network;
    const lane = laneOf(frame);
    const stalled = this.#links.get(peer)?.stalled;
    stalled?.add(lane);
    world.fault("connection stalled");
    const redial = (): void => {
      // A link that was lost meanwhile has a new set, and new connections.
      const isCurrent = this.#started && this.#links.get(peer)?.stalled === stalled;
      if (isCurrent && stalled?.delete(lane)) this.#unreachable(peer, false);
    };
    world.after(this.#ticks(SILENCE_TICKS), redial, this.scope);
  }

  onFrame(receiver: (from: NodeId, frame: PeerFrame) => void): void {
    this.#receiver = receiver;
  }

  onUnreachable(listener: (peer: NodeId, hasHungUp?: boolean) => void): void {
    this.#unreachable = listener;
  }

  setPeers(peers: ReadonlyMap<NodeId, readonly string[]>): void {
    for (const id of this.#peers.keys()) {
      if (peers.has(id)) continue;
      this.#links.delete(id);
      this.#accepted.delete(id);
      this.#heardMs.delete(id);
    }
    this.#peers = new Map([...peers].filter(([id]) => id !== this.id));
    for (const id of this.#peers.keys()) {
      if (this.#links.has(id)) continue;
      this.#links.set(id, {
        state: "down",
        acceptor: null,
        attempt: 0,
        sinceMs: 0,
        nextMs: 0,
        stalled: new Set(),
      });
    }
    if (this.#started) this.#dialDue();
  }

  #ticks(count: number): number {
    return count * this.#network.tickMs;
  }

  peers(): readonly PeerView[] {
    const sinceMs = this.#network.world.nowMs - this.#ticks(SILENCE_TICKS);
    const isAlive = (id: NodeId): boolean => (this.#heardMs.get(id) ?? Number.NEGATIVE_INFINITY) > sinceMs;
    return [...this.#peers].map(([id, addresses]) => ({ id, addresses, isAlive: isAlive(id) }));
  }

  async start(): Promise<void> {
    if (!this.scope.alive) throw new Crashed();
    this.#started = true;
    this.#network.started(this);
    this.#dialDue();
    this.#tickLater();
  }

  async stop(): Promise<void> {
    this.#started = false;
    this.#network.stopped(this);
  }

  /** Receives a peer's frame. The frame is dropped if this side has already lost the connection to that peer. */
  arrived(from: SimTransport, frame: PeerFrame): void {
    if (!this.#takes(from)) return;
    this.#heard(from.id);
    this.#receiver(from.id, frame);
  }

  #takes(from: SimTransport): boolean {
    return this.#started && this.scope.alive && this.#accepted.get(from.id) === from;
  }

  #heard(peer: NodeId): void {
    this.#heardMs.set(peer, this.#network.world.nowMs);
  }

  #tickLater(): void {
    this.#network.world.after(
      this.#ticks(LOOK_TICKS),
      () => {
        if (!this.#started) return;
        for (const [peer, link] of this.#links) this.#look(peer, link);
        this.#dialDue();
        this.#tickLater();
      },
      this.scope,
    );
  }

  /** Simulates pings and pongs: updates the liveness of both ends, and drops a link that stays silent. */
  #look(peer: NodeId, link: SimulatedLink): void {
    const { world, chance } = this.#network;
    const { nowMs } = world;
    const { acceptor } = link;
    if (acceptor !== null) {
      const isHeard =
        acceptor.scope.pausedUntilMs <= nowMs &&
        this.#network.isOpen(this.id, peer) &&
        this.#network.isOpen(peer, this.id);
      if (!acceptor.#takes(this))
        this.#down(link, this.#ticks(chance.between(RETRY_TICKS.least, RETRY_TICKS.most)));
      else if (isHeard) {
        link.sinceMs = nowMs;
        this.#heard(peer);
        acceptor.#heard(this.id);
      } else if (nowMs - link.sinceMs > this.#ticks(SILENCE_TICKS)) this.#down(link, 0);
    } else if (link.state === "dialling" && nowMs - link.sinceMs > this.#ticks(ATTEMPT_TICKS))
      this.#down(link, 0);
    if (link.state === "down" && link.sinceMs === nowMs)
      this.#unreachable(peer, acceptor !== null && !acceptor.#takes(this));
  }

  #down(link: SimulatedLink, pauseMs: number): void {
    const { nowMs } = this.#network.world;
    link.stalled = new Set();
    Object.assign(link, { state: "down", acceptor: null, sinceMs: nowMs, nextMs: nowMs + pauseMs });
  }

  #dialDue(): void {
    const { nowMs } = this.#network.world;
    for (const [peer, link] of this.#links) {
      if (link.state === "down" && link.nextMs <= nowMs) this.#dial(peer, link);
    }
  }

  #dial(peer: NodeId, link: SimulatedLink): void {
    this.#attempts += 1;
    const attempt = this.#attempts;
    const dial = { peer: this.#door.identity(), to: peer, toTag: this.#door.tagOf?.(peer) ?? "" };
    Object.assign(link, { state: "dialling", attempt, sinceMs: this.#network.world.nowMs });
    this.#network.travel(this.id, peer, (acceptor) => {
      if (!acceptor.#started || !this.scope.alive) return;
      const { verdict, identity } = acceptor.#judge(this, dial);
      this.#network.travel(peer, this.id, (dialler) => {
        if (dialler === this) this.#answered({ peer, attempt, acceptor, identity, verdict });
      });
    });
  }

  #judge(
    dialler: SimTransport,
    dial: InboundDial,
  ): { readonly verdict: HandshakeRefusalCode | null; readonly identity: PeerIdentity } {
    const identity = this.#door.identity();
    const hello = dial.peer;
    const verdict = checkDial(this.id, dial, this.#door.admit);
    if (isProbe(identity, hello)) this.#door.onDialed?.(dial);
    else if (verdict === null) {
      this.#accepted.set(hello.id, dialler);
      this.#heard(hello.id);
      this.#door.met(hello);
    }
    return { verdict, identity };
  }

  #answered(answer: {
    readonly peer: NodeId;
    readonly attempt: number;
    readonly acceptor: SimTransport;
    readonly identity: PeerIdentity;
    readonly verdict: HandshakeRefusalCode | null;
  }): void {
    const { peer, attempt, acceptor, identity, verdict } = answer;
    const link = this.#links.get(peer);
    if (!this.#started || link?.attempt !== attempt || link.state !== "dialling") return;
    if (isProbe(this.#door.identity(), identity)) {
      this.#down(link, this.#ticks(this.#network.chance.between(RETRY_TICKS.least, RETRY_TICKS.most)));
      this.#door.onProbed?.({ to: peer, address: identity.address, peer: identity, refusal: verdict });
      return;
    }
    const objection = verdict ?? this.#door.admit(identity);
    if (objection !== null) {
      this.#down(link, this.#ticks(this.#network.chance.between(REFUSED_TICKS.least, REFUSED_TICKS.most)));
      if (verdict !== null) this.#door.refused(peer, verdict);
      return;
    }
    Object.assign(link, { state: "up", acceptor, sinceMs: this.#network.world.nowMs });
    this.#heard(peer);
    this.#door.met(identity);
  }
}
