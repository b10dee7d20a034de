/**
 * The committed history, as the nodes apply it: every index holds one entry, the same on every node and in every life. A machine
 * beside them, which never crashes, applies it once; the membership follows from it too.
 */

import { EntryKind, type MembershipChange, type NodeId } from "../../cluster/base/types.js";
import type { LogStore } from "../../cluster/log/log-store.js";
import type { CommittedEntry } from "../../cluster/state-machine.js";
import { boundsOf } from "../../cluster/wall-clocks.js";
import { decodeEnvelope } from "../../src/commands/codec/decode.js";
import { Machine } from "../../src/state-machine/machine.js";
import { ConsumerBook } from "./consumers/consumer-book.js";
import { DelayBook } from "./delays/delay-book.js";
import { EdgeBook } from "./feed/edge-book.js";
import { ClientBook } from "./presence/client-book.js";
import { PresenceBook } from "./presence/presence-book.js";
import { mayTrim, type Profile } from "./profile.js";
import { SessionBook } from "./session-book.js";
import { EPOCH_MS } from "./sim-clock.js";
import { tagOf } from "./sim-disk.js";
import type { World } from "./world.js";

/** Index 1 is the base that every group begins from. */
const FIRST_INDEX = 2;

export class History {
  readonly machine: Machine;
  readonly time: LogTimeRule;
  readonly book: SessionBook;
  readonly consumers: ConsumerBook;
  readonly delays: DelayBook;
  readonly presences: PresenceBook;
  readonly edges: EdgeBook;
  readonly voters: Set<NodeId>;
  readonly learners = new Set<NodeId>();
  /** Who was removed, by which entry. */
  readonly removed = new Map<NodeId, number>();
  /** Of members' disks, as far as they are written down. */
  readonly tags = new Map<NodeId, string>();
  readonly #world: World;
  readonly #clients: ClientBook;
  readonly #entries: CommittedEntry[] = [];
  readonly #changes = new Map<number, string>();
  readonly #ceilings: Profile["ceilings"];
  /** They go through the history again, as far as `stateHashAt` asks, and are sorted by their last entry. */
  readonly #pasts: Machine[] = [];

  constructor(world: World, profile: Profile) {
    const { voters, ceilings } = profile;
    this.machine = new Machine(ceilings);
    this.#ceilings = ceilings;
    this.edges = new EdgeBook(world, this.machine);
    this.#world = world;
    this.voters = new Set(voters);
    this.time = new LogTimeRule(world, () => this.voters);
    this.book = new SessionBook(world);
    this.consumers = new ConsumerBook(world, this.machine, this.book.access, mayTrim(profile));
    this.delays = new DelayBook(world, this.book.access, ceilings.delayedMessagesMax);
    this.presences = new PresenceBook(world);
    this.#clients = new ClientBook(world, this.machine, this.book);
    // A group of one knows its own from the beginning.
    if (voters.length === 1) for (const id of voters) this.tags.set(id, tagOf(id, 0));
  }

  get lastIndex(): number {
    return FIRST_INDEX - 1 + this.#entries.length;
  }

  isMember(id: NodeId): boolean {
    return this.voters.has(id) || this.learners.has(id);
  }

  /** A node begins to apply a batch. One that was removed by an entry that it has applied applies no more. */
  begins(nodeId: string, index: number): void {
    const removedAt = this.removed.get(nodeId);
    const belongs = removedAt === undefined || index <= removedAt;
    this.#world.check(
      belongs,
      () => `node ${nodeId}, removed by entry ${removedAt}, goes on with entry ${index}`,
    );
  }

  /** A node is about to apply this; `change` is what it says if it is a change of membership. */
  applied(nodeId: string, entry: CommittedEntry, change: MembershipChange | null): void {
    const { index, term, data } = entry;
    const known = this.#entries[index - FIRST_INDEX];
    const said = change === null ? "" : JSON.stringify(change);
    if (known !== undefined) {
      const isSame =
        known.term === term &&
        Buffer.compare(known.data, data) === 0 &&
        (this.#changes.get(index) ?? "") === said;
      this.#world.check(
        isSame,
        () => `node ${nodeId} applies another entry ${index} than was applied before`,
      );
      return;
    }
    if (index !== this.lastIndex + 1) {
      this.#world.fail(`node ${nodeId} applies entry ${index} after ${this.lastIndex}: a hole`);
      return;
    }
    this.#entries.push({ index, term, data: data.slice() });
    if (change !== null) this.#changed(index, change, said);
    if (data.byteLength === 0) this.machine.skip(index);
    else {
      const envelope = decodeEnvelope(data.slice());
      const applied = this.machine.apply(envelope, index);
      this.time.logIs(this.machine.timeMs);
      if (applied.outcome !== "applied") return;
      this.delays.applied(envelope, applied);
      this.book.applied(envelope, applied);
      this.consumers.applied(envelope, applied, index);
      this.presences.applied(envelope, applied);
      this.#clients.applied(envelope, applied);
      this.edges.applied(envelope, applied);
    }
  }

  /** An edge is about to apply this. Its member has done so before. */
  mirrored(name: string, { index, data }: CommittedEntry): void {
    const known = this.#entries[index - FIRST_INDEX];
    this.#world.check(
      known !== undefined && Buffer.compare(known.data, data) === 0,
      () => `${name} applies another entry ${index} than the members did`,
    );
  }

  stateHashAt(index: number): string {
    if (index === this.lastIndex) return this.machine.stateHash();
    const nearest = this.#pasts.findLast(({ appliedIndex }) => appliedIndex <= index);
    const past = nearest ?? new Machine(this.#ceilings);
    if (nearest === undefined) this.#pasts.unshift(past);
    const from = Math.max(0, past.appliedIndex + 1 - FIRST_INDEX);
    for (const entry of this.#entries.slice(from, index + 1 - FIRST_INDEX)) {
      if (entry.data.byteLength === 0) past.skip(entry.index);
      else past.apply(decodeEnvelope(entry.data.slice()), entry.index);
    }
    return past.stateHash();
  }

  #changed(index: number, { kind, id, member }: MembershipChange, said: string): void {
    if (member !== null && member.tag !== "") this.tags.set(id, member.tag);
    this.#changes.set(index, said);
    this.#world.tell("group", `entry ${index}: ${said}`);
    if (kind === "add-learner") {
      this.#world.check(!this.removed.has(id), () => `node ${id} was removed, and is added again`);
      this.learners.add(id);
    } else if (kind === "promote") {
      this.learners.delete(id);
      this.voters.add(id);
    } else if (kind === "remove") {
      this.learners.delete(id);
      this.voters.delete(id);
      this.removed.set(id, index);
    }
    this.time.votersChange();
  }
}

const DECODER = new TextDecoder();

/** What the entry at `index` of a log says about the membership; `null` for a command. */
export function changeAt(log: LogStore, index: number): MembershipChange | null {
  if (index < log.firstIndex() || index > log.lastIndex()) return null;
  const entry = log.entries(index, index + 1, 1)[0];
  if (entry === undefined || entry.kind !== EntryKind.ConfChange) return null;
  const { context } = JSON.parse(DECODER.decode(entry.data));
  return typeof context === "string" ? JSON.parse(context) : null;
}

/** Clocks that differ by less agree. */
const SLACK_MS = 2_000;

/** No minority's clocks move the log's time: it is never ahead of the latest that a majority's clocks ever were. */
class LogTimeRule {
  readonly #world: World;
  readonly #voters: () => ReadonlySet<string>;
  /** How wrong each node's wall clock is. */
  readonly #offsetsMs = new Map<string, number>();
  #aheadMs = 0;
  #hasBegun = false;

  constructor(world: World, voters: () => ReadonlySet<string>) {
    this.#world = world;
    this.#voters = voters;
  }

  /** A wall clock is set. */
  wallIs(id: string, offsetMs: number): void {
    this.#offsetsMs.set(id, offsetMs);
    this.votersChange();
  }

  votersChange(): void {
    const voters = [...this.#voters()];
    const offsets = voters.map((id) => this.#offsetsMs.get(id) ?? 0);
    // Who begins the log begins it by its own clock.
    const ahead = this.#hasBegun ? (boundsOf(offsets, voters.length)?.earliestMs ?? 0) : Math.max(...offsets);
    this.#aheadMs = Math.max(this.#aheadMs, ahead);
  }

  /** An envelope was applied. */
  logIs(timeMs: number): void {
    this.#hasBegun = true;
    const aheadMs = timeMs - EPOCH_MS - this.#world.nowMs;
    this.#world.check(
      aheadMs <= this.#aheadMs + SLACK_MS,
      () => `the log's time is ${aheadMs} ms ahead, a majority's clocks were ${this.#aheadMs} ms at most`,
    );
  }
}
