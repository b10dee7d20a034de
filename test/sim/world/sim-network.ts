/**
 * The simulated network between the nodes. It delays, loses and duplicates frames, and blocks links in one or both
 * directions, or only for large frames. Frames arrive in order, as over TCP, except that Raft frames are sometimes
 * reordered, which Raft must tolerate. The network also reads the term in the leaders' messages, and fails the run if
 * one term has two leaders.
 */

import type { NodeId } from "../../../cluster/base/types.ts";
import { decodeRaftMessage, encodeRaftMessage } from "../../../cluster/transport/message-codec.ts";
import type { PeerFrame } from "../../../cluster/transport/transport.ts";
import { type BlackHole, drops } from "./black-hole.ts";
import type { Chance } from "./chance.ts";
import type { Scope } from "./event-queue.ts";
import { type Door, SimTransport } from "./sim-transport.ts";
import type { World } from "./world.ts";

/** etcd's type numbers of the messages that only leaders send: appends and heartbeats. */
const LEADERS_WORDS: ReadonlySet<number> = new Set([3, 8]);

/** Returns the machine that a node runs on. A member that has replaced itself has a new id, but stays on the same machine. */
export function machineOf(id: NodeId): string {
  return id.length > 3 && /^\d+$/.test(id) ? String(Number(id) % 1_000) : id;
}

export function addressOf(id: NodeId): string {
  return `sim:${machineOf(id)}`;
}

function wayOf(from: NodeId, to: NodeId): string {
  return `${machineOf(from)}>${machineOf(to)}`;
}

export class SimNetwork {
  readonly world: World;
  readonly chance: Chance;
  readonly tickMs: number;
  readonly #encode: boolean;
  readonly #up = new Map<NodeId, SimTransport>();
  readonly #cut = new Set<string>();
  /** The arrival time of the newest frame in each direction. Later frames do not arrive before it. */
  readonly #busyUntilMs = new Map<string, number>();
  readonly #leaderOf = new Map<number, NodeId>();
  /** Called when a leader sends its first message of a term, before any node has received that message. */
  onLeader: (id: NodeId) => void = () => undefined;
  /** Called when a leader first sends a new commit index, before any node has received it. */
  onCommit: (id: NodeId) => void = () => undefined;
  #commit = 0;
  lossChance = 0;
  twiceChance = 0;
  /** The probability that a Raft frame is delayed, so that later ones overtake it. */
  overtakenChance = 0;
  delayMs = 1;
  /** The black hole, if any. `heal` leaves it, because it has to outlast the short partitions to stall a leader. */
  blackHole: BlackHole | null = null;

  /** Creates the network. `tickMs` is the length of a Raft tick, the unit of the links' timeouts. */
  constructor(world: World, encode: boolean, tickMs: number) {
    this.world = world;
    this.tickMs = tickMs;
    this.chance = world.chance.stream("network");
    this.#encode = encode;
  }

  join(id: NodeId, scope: Scope, door: Door): SimTransport {
    return new SimTransport(this, id, scope, door);
  }

  cut(from: NodeId, to: NodeId): void {
    this.#cut.add(wayOf(from, to));
  }

  /** Blocks both directions between the node and these peers. */
  isolate(id: NodeId, peers: readonly { readonly id: NodeId }[]): void {
    for (const peer of peers) {
      this.cut(id, peer.id);
      this.cut(peer.id, id);
    }
  }

  mend(from: NodeId, to: NodeId): void {
    this.#cut.delete(wayOf(from, to));
  }

  /** Removes all partitions, loss, duplication and extra delay. */
  heal(): void {
    this.#cut.clear();
    this.lossChance = 0;
    this.twiceChance = 0;
    this.overtakenChance = 0;
    this.delayMs = 1;
  }

  closeBlackHole(): void {
    if (this.blackHole !== null) this.world.tell("net", "passes large frames again");
    this.blackHole = null;
  }

  /** Records that `id` acts as the leader of a term, and checks that no other node has. */
  leads(term: number, id: NodeId): void {
    const known = this.#leaderOf.get(term);
    if (known === undefined) {
      this.#leaderOf.set(term, id);
      this.world.tell(`n${id}`, `leads term ${term}`);
      this.onLeader(id);
    } else this.world.check(known === id, () => `term ${term} has two leaders, ${known} and ${id}`);
  }

  started(transport: SimTransport): void {
    this.#up.set(machineOf(transport.id), transport);
  }

  stopped(transport: SimTransport): void {
    if (this.#up.get(machineOf(transport.id)) === transport) this.#up.delete(machineOf(transport.id));
  }

  /** Returns whether the direction from `from` to `to` is not partitioned. */
  isOpen(from: NodeId, to: NodeId): boolean {
    return !this.#cut.has(wayOf(from, to));
  }

  /** Delivers a frame over an established link, subject to the current network faults. */
  carry(from: SimTransport, to: SimTransport, frame: PeerFrame): void {
    if (frame.kind === "raft" && LEADERS_WORDS.has(frame.message.kind)) {
      const { term, commit } = frame.message;
      if (commit > this.#commit) this.onCommit(from.id);
      this.#commit = Math.max(this.#commit, commit);
      this.leads(term, from.id);
    }
    const hole = this.blackHole;
    if (hole !== null && drops(hole, machineOf(from.id), machineOf(to.id), frame)) {
      this.world.fault("large frame dropped");
      if (hole.stalls) from.stall(to.id, frame);
      return;
    }
    const times = this.chance.of(this.twiceChance) ? 2 : 1;
    if (times > 1) this.world.fault("frame twice");
    for (let i = 0; i < times; i += 1) {
      const onWire = this.#onWire(frame);
      const isOvertaken = frame.kind === "raft" && this.chance.of(this.overtakenChance);
      const arrived = (target: SimTransport): void => {
        if (target === to) target.arrived(from, onWire);
      };
      if (isOvertaken) this.#detour(from.id, to.id, arrived);
      else this.travel(from.id, to.id, arrived);
    }
  }

  /** Sends a packet to the process that runs on the target's machine, with the current loss and delay. */
  travel(from: NodeId, to: NodeId, arrived: (target: SimTransport) => void): void {
    const target = this.#up.get(machineOf(to));
    if (target === undefined || !target.scope.alive) return;
    if (this.chance.of(this.lossChance)) {
      this.world.fault("frame lost");
      return;
    }
    const way = wayOf(from, to);
    const asap = this.world.nowMs + this.chance.around(this.delayMs);
    const arrivalMs = Math.max(asap, this.#busyUntilMs.get(way) ?? 0);
    this.#busyUntilMs.set(way, arrivalMs);
    const arrive = (): void => {
      if (!this.#cut.has(way)) arrived(target);
    };
    this.world.after(arrivalMs - this.world.nowMs, arrive, target.scope);
  }

  /** Delays a frame, so that some later ones arrive before it. */
  #detour(from: NodeId, to: NodeId, arrived: (target: SimTransport) => void): void {
    this.world.fault("frame overtaken");
    this.world.after(this.chance.between(0, 2 * this.tickMs), () => this.travel(from, to, arrived));
  }

  #onWire(frame: PeerFrame): PeerFrame {
    if (!this.#encode || frame.kind !== "raft") return frame;
    return { ...frame, message: decodeRaftMessage(encodeRaftMessage(frame.message)) };
  }
}
