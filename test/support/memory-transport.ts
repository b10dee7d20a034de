/**
 * An in-memory transport for tests and the simulator. Frames arrive in order, in a later microtask. Each direction of a link can
 * be cut separately.
 */

import type { NodeId } from "../../cluster/base/types.ts";
import type { PeerFrame, PeerView, Transport } from "../../cluster/transport/transport.ts";

/** The network that connects in-memory transports. */
export class MemoryNetwork {
  readonly #members = new Map<NodeId, MemoryTransport>();
  readonly #cut = new Set<string>();
  /** Decides whether a frame is lost without notice. */
  drops: (from: NodeId, to: NodeId, frame: PeerFrame) => boolean = () => false;

  /** The transport of node `id`. */
  join(id: NodeId): Transport {
    return new MemoryTransport(this, id);
  }

  /** From now on nothing that `from` sends reaches `to`. */
  cut(from: NodeId, to: NodeId): void {
    this.#cut.add(`${from}>${to}`);
  }

  /** Undoes every cut. */
  heal(): void {
    this.#cut.clear();
  }

  /** A transport calls this when it starts, and so becomes reachable. */
  register(id: NodeId, transport: MemoryTransport): void {
    this.#members.set(id, transport);
  }

  /** A transport calls this when it stops. */
  unregister(id: NodeId): void {
    this.#members.delete(id);
  }

  /** Returns the transport that receives a frame, or `null` if it is unreachable. */
  route(from: NodeId, to: NodeId): MemoryTransport | null {
    if (this.#cut.has(`${from}>${to}`)) return null;
    return this.#members.get(to) ?? null;
  }
}

class MemoryTransport implements Transport {
  readonly #network: MemoryNetwork;
  readonly #id: NodeId;
  #peers: ReadonlyMap<NodeId, readonly string[]> = new Map();
  #receiver: (from: NodeId, frame: PeerFrame) => void = () => undefined;
  #unreachable: (peer: NodeId) => void = () => undefined;
  #started = false;

  constructor(network: MemoryNetwork, id: NodeId) {
    this.#network = network;
    this.#id = id;
  }

  send(to: NodeId, frame: PeerFrame): void {
    queueMicrotask(() => {
      if (!this.#started) return;
      const target = this.#peers.has(to) ? this.#network.route(this.#id, to) : null;
      if (target === null) this.#unreachable(to);
      else if (!this.#network.drops(this.#id, to, frame)) target.#receiver(this.#id, frame);
    });
  }

  onFrame(receiver: (from: NodeId, frame: PeerFrame) => void): void {
    this.#receiver = receiver;
  }

  onUnreachable(listener: (peer: NodeId) => void): void {
    this.#unreachable = listener;
  }

  setPeers(peers: ReadonlyMap<NodeId, readonly string[]>): void {
    this.#peers = new Map([...peers].filter(([id]) => id !== this.#id));
  }

  peers(): readonly PeerView[] {
    return [...this.#peers].map(([id, addresses]) => ({
      id,
      addresses,
      isAlive: this.#network.route(id, this.#id) !== null && this.#network.route(this.#id, id) !== null,
    }));
  }

  async start(): Promise<void> {
    this.#started = true;
    this.#network.register(this.#id, this);
  }

  async stop(): Promise<void> {
    this.#started = false;
    this.#network.unregister(this.#id);
  }
}
