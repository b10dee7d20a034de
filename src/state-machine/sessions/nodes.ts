import { type Applied, isEdge, type SessionOwner } from "../effects.js";
import type { RecordBatch } from "../records/record-batch.js";
import { encodeNode, encodeOrigin, type NodeRecord, type OriginRecord } from "./session-records.js";
import type { SessionState } from "./session-state.js";

export const NODE_PREFIX = "n/";

export interface NodeUp extends SessionOwner {
  /** The node's MQTT address as `host:port`; "" when it announced none. */
  readonly mqtt: string;
  /** The number of connections that the node owns. */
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

  /** Workers included. */
  get edgeCount(): number {
    return this.#edgeCount;
  }

  get(node: string): NodeState | undefined {
    return this.#byName.get(node);
  }

  /** Whether a process counts as up. A member that has not announced itself does. */
  readonly isUp = ({ node, incarnation }: SessionOwner): boolean => {
    const known = this.#byName.get(node);
    return known === undefined ? !isEdge(node) : known.isUp && known.owner.incarnation === incarnation;
  };

  /** Registers an incarnation. The caller has already ended the connections of the previous one. */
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

  /** A committed proposal proves that its node is up, even after a `node-down`. */
  heard(node: string, incarnation: number): void {
    const known = this.#byName.get(node);
    if (known === undefined || known.isUp || known.owner.incarnation !== incarnation) return;
    known.isUp = true;
    this.#changed.add(node);
  }

  down(state: NodeState): void {
    state.isUp = false;
    this.#changed.add(state.owner.node);
  }

  /** Forgets an edge, whose connections the caller has already ended. */
  forget(node: string): void {
    if (this.#byName.delete(node)) this.#edgeCount -= 1;
    this.#changed.add(node);
  }

  /** Sorted by name. */
  up(): readonly NodeUp[] {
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

/** Makes proposals exactly-once: remembers the last applied sequence of each origin, so that a retry or a gap changes nothing. */
export class Origins {
  readonly #byName = new Map<string, OriginRecord>();
  readonly #changed = new Set<string>();

  /**
   * Decides whether a proposal is applied, and records it if so. A higher incarnation restarts at sequence 1. Proposals of a lower
   * one count as duplicates: their process is gone, so no caller waits for them. So do those of a forgotten edge,
   * or a late copy of its first one would be applied again.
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

  /** The proposal that was just admitted is late. */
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

  /** Admits any incarnation of every origin again. */
  reset(): void {
    for (const origin of this.#byName.keys()) {
      this.#byName.set(origin, NEVER);
      this.#changed.add(origin);
    }
  }

  /** The last proposal of an origin that was applied; zeros when there is none. */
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
