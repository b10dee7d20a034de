/**
 * Holds the replicated information about each node. `Nodes` has its restart count, MQTT address and client
 * connections. `Origins` has its last applied Raft proposal.
 *
 * A Raft member counts as up until a command declares it down. Edge nodes, which serve clients without being
 * members, come and go in large numbers, so their entries are deleted when they are declared down.
 */
import { type Applied, isEdge, type SessionOwner } from "../effects.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { encodeNode, encodeOrigin, type NodeRecord, type OriginRecord } from "./session-records.ts";
import type { SessionState } from "./session-state.ts";

export const NODE_PREFIX = "n/";

export interface RunningNodeInfo extends SessionOwner {
  /** The node's MQTT address as `host:port`; "" when it announced none. */
  readonly mqtt: string;
  /** The number of sessions that are connected to the node. */
  readonly sessions: number;
}

export interface NodeState {
  owner: SessionOwner;
  mqtt: string;
  isUp: boolean;
  readonly sessions: Set<SessionState>;
}

export class Nodes {
  readonly #byName = new Map<string, NodeState>();
  readonly #changed = new Set<string>();
  #edgeCount = 0;

  /** The number of registered edge nodes, including worker processes. */
  get edgeCount(): number {
    return this.#edgeCount;
  }

  get(node: string): NodeState | undefined {
    return this.#byName.get(node);
  }

  /**
   * Returns whether a process is considered alive. A Raft member that has not announced itself yet counts as
   * alive.
   */
  readonly isUp = ({ node, incarnation }: SessionOwner): boolean => {
    const known = this.#byName.get(node);
    return known === undefined ? !isEdge(node) : known.isUp && known.owner.incarnation === incarnation;
  };

  /**
   * Registers a new run (incarnation) of a node. The caller must already have closed the connections of the
   * previous run.
   */
  start(node: string, incarnation: number, mqtt: string): NodeState {
    const owner = Object.freeze({ node, incarnation });
    const known = this.#byName.get(node);
    if (known === undefined && isEdge(node)) this.#edgeCount += 1;
    const state = known ?? { owner, mqtt, isUp: true, sessions: new Set() };
    state.owner = owner;
    state.mqtt = mqtt;
    state.isUp = true;
    this.#byName.set(node, state);
    this.#changed.add(node);
    return state;
  }

  /**
   * Marks a node that was declared dead as alive again. It is called when one of the node's Raft proposals is
   * committed, which shows that the node is running.
   */
  markUp(node: string, incarnation: number): void {
    const known = this.#byName.get(node);
    if (known === undefined || known.isUp || known.owner.incarnation !== incarnation) return;
    known.isUp = true;
    this.#changed.add(node);
  }

  down(state: NodeState): void {
    state.isUp = false;
    this.#changed.add(state.owner.node);
  }

  /** Unregisters an edge node. The caller must already have closed its connections. */
  forget(node: string): void {
    if (this.#byName.delete(node)) this.#edgeCount -= 1;
    this.#changed.add(node);
  }

  /** Returns the nodes that are up, sorted by name. */
  up(): readonly RunningNodeInfo[] {
    return [...this.#byName.values()]
      .filter(({ isUp }) => isUp)
      .map(({ owner, mqtt, sessions }) => ({ ...owner, mqtt, sessions: sessions.size }))
      .sort((a, b) => (a.node < b.node ? -1 : 1));
  }

  writeChanges(out: RecordBatch): void {
    for (const node of this.#changed) {
      const state = this.#byName.get(node);
      if (state === undefined) out.remove(NODE_PREFIX + node);
      else writeNode(out, state);
    }
    this.#changed.clear();
  }

  writeAll(out: RecordBatch): void {
    for (const state of this.#byName.values()) writeNode(out, state);
  }

  load(node: string, record: NodeRecord): void {
    const { incarnation, mqtt, isUp } = record;
    this.start(node, incarnation, mqtt).isUp = isUp;
    this.#changed.delete(node);
  }
}

function writeNode(out: RecordBatch, { owner, mqtt, isUp }: NodeState): void {
  encodeNode(out.writer, { incarnation: owner.incarnation, mqtt, isUp });
  out.put(NODE_PREFIX + owner.node);
}

export const ORIGIN_PREFIX = "o/";

const NEVER: OriginRecord = Object.freeze({ incarnation: 0, sequence: 0 });

/**
 * Ensures that each proposal is applied exactly once. It stores the last applied sequence number of each
 * proposing node, so that a retry or an out-of-order proposal has no effect.
 */
export class Origins {
  readonly #byName = new Map<string, OriginRecord>();
  readonly #changed = new Set<string>();

  /**
   * Decides whether to apply a Raft proposal from the node `origin`, so that each is applied once and in
   * order. A node numbers its proposals from 1 (`sequence`) after each restart (`incarnation`). Only the next
   * number is accepted, and it is then recorded.
   *
   * Proposals from before a restart are dropped, because no caller is waiting for them. So are those from an
   * unregistered edge node (a server that is not a Raft member). No number is on record for such a node, so a
   * duplicate could not be detected.
   */
  admit(origin: string, incarnation: number, sequence: number): Applied["outcome"] {
    const known = this.#byName.get(origin);
    if (known === undefined && isEdge(origin)) return "duplicate";
    const isNewer = known === undefined || incarnation > known.incarnation;
    if (!isNewer && (incarnation < known.incarnation || sequence <= known.sequence)) return "duplicate";
    if (sequence !== (isNewer ? 1 : known.sequence + 1)) return "out-of-order";
    this.#byName.set(origin, { incarnation, sequence });
    this.#changed.add(origin);
    return "applied";
  }

  /** Records that the node's most recently accepted proposal missed its deadline. */
  markLate(origin: string): void {
    this.#byName.set(origin, { ...this.lastOf(origin), isLate: true });
  }

  start(origin: string, incarnation: number): void {
    this.#byName.set(origin, { incarnation, sequence: 0 });
    this.#changed.add(origin);
  }

  forget(origin: string): void {
    this.#byName.delete(origin);
    this.#changed.add(origin);
  }

  /**
   * Forgets which proposals have been applied for each node. In a restored cluster, a new node with an old
   * node's id could otherwise have its proposals dropped as duplicates.
   */
  reset(): void {
    for (const origin of this.#byName.keys()) {
      this.#byName.set(origin, NEVER);
      this.#changed.add(origin);
    }
  }

  /**
   * Identifies the last applied Raft proposal from the node `origin`, by the node's restart count and the
   * proposal's sequence number. Both are 0 if there is none.
   */
  lastOf(origin: string): OriginRecord {
    return this.#byName.get(origin) ?? NEVER;
  }

  writeChanges(out: RecordBatch): void {
    for (const origin of this.#changed) {
      const record = this.#byName.get(origin);
      if (record === undefined) out.remove(ORIGIN_PREFIX + origin);
      else writeOrigin(out, origin, record);
    }
    this.#changed.clear();
  }

  writeAll(out: RecordBatch): void {
    for (const [origin, record] of this.#byName) writeOrigin(out, origin, record);
  }

  load(origin: string, record: OriginRecord): void {
    this.#byName.set(origin, record);
  }
}

function writeOrigin(out: RecordBatch, origin: string, record: OriginRecord): void {
  encodeOrigin(out.writer, record);
  out.put(ORIGIN_PREFIX + origin);
}
