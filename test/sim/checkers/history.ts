/**
 * Records the log entries that the nodes apply, and checks that every node applies the same entry at each index, even
 * after a restart. It also applies each entry once to its own state machine, which never crashes. The other checkers
 * use this "reference state machine" to know the correct state. The cluster's membership is read from the entries too.
 */

import { EntryKind, type MembershipChange, type NodeId } from "../../../cluster/base/types.ts";
import type { LogStore } from "../../../cluster/log/log-store.ts";
import type { CommittedEntry } from "../../../cluster/state-machine.ts";
import { decodeEnvelope } from "../../../src/commands/decode.ts";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Envelope } from "../../../src/state-machine/command.ts";
import { type Applied, LATE } from "../../../src/state-machine/effects.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { AlarmBook } from "../alarms/alarm-book.ts";
import { ConsumerBook } from "../consumers/consumer-book.ts";
import { DelayBook } from "../delays/delay-book.ts";
import { RoomBook } from "../delays/room-book.ts";
import { tagOf } from "../disks/sim-disk.ts";
import { EdgeBook } from "../edges/edge-book.ts";
import { OrderBook } from "../order/order-book.ts";
import { Proposals } from "../order/proposals.ts";
import { ClientBook } from "../presence/client-book.ts";
import { PresenceBook } from "../presence/presence-book.ts";
import { mayTrim, type Profile, topicsMaxOf } from "../profile.ts";
import { LossAudit } from "../retention/loss-audit.ts";
import { TimeBook } from "../time/time-book.ts";
import { TransactionBook } from "../transactions/transaction-book.ts";
import type { World } from "../world/world.ts";
import { SessionBook } from "./session-book.ts";

/** The index of the first real entry. Index 1 is the initial state of every cluster. */
const FIRST_INDEX = 2;

export class History {
  readonly machine: Machine;
  readonly proposals: Proposals;
  readonly order: OrderBook;
  readonly time: TimeBook;
  readonly book: SessionBook;
  readonly consumers: ConsumerBook;
  readonly delays: DelayBook;
  readonly room: RoomBook;
  readonly presences: PresenceBook;
  readonly losses: LossAudit;
  readonly alarms: AlarmBook;
  readonly edges: EdgeBook;
  readonly voters: Set<NodeId>;
  readonly learners = new Set<NodeId>();
  /** The index of the entry that removed each former member. */
  readonly removed = new Map<NodeId, number>();
  /** The identifier (tag) of each member's data directory, if the log has recorded it. */
  readonly tags = new Map<NodeId, string>();
  readonly #world: World;
  readonly #clients: ClientBook;
  readonly #transactions: TransactionBook;
  readonly #entries: CommittedEntry[] = [];
  readonly #changes = new Map<number, string>();
  readonly #ceilings: Profile["ceilings"];
  /** State machines that replay the history up to the indexes that `stateHashAt` needs, sorted by applied index. */
  readonly #pasts: Machine[] = [];

  constructor(world: World, profile: Profile) {
    const { voters, ceilings } = profile;
    this.machine = new Machine(ceilings);
    this.#ceilings = ceilings;
    this.edges = new EdgeBook(world, this.machine);
    this.#world = world;
    this.voters = new Set(voters);
    this.proposals = new Proposals(world);
    this.order = new OrderBook(world, profile.submit.submitTimeoutMs);
    this.time = new TimeBook(world, this.machine.calendar, () => this.voters);
    this.book = new SessionBook(world, this.time, this.order);
    this.consumers = new ConsumerBook(world, this.time, this.machine, this.book.access, mayTrim(profile));
    this.delays = new DelayBook(world, this.time, this.book.access, ceilings.delayedMessagesMax);
    this.presences = new PresenceBook(world, this.time);
    this.losses = new LossAudit(world, this.machine, voters, topicsMaxOf(profile));
    this.alarms = new AlarmBook(world, this.time, this.machine, profile.alarmWaitMs);
    this.room = new RoomBook(world);
    this.#clients = new ClientBook(world, this.machine, this.book);
    this.#transactions = new TransactionBook(world);
    // A single node knows the identifier of its own data directory from the start.
    if (voters.length === 1) for (const id of voters) this.tags.set(id, tagOf(id, 0));
  }

  get lastIndex(): number {
    return FIRST_INDEX - 1 + this.#entries.length;
  }

  isMember(id: NodeId): boolean {
    return this.voters.has(id) || this.learners.has(id);
  }

  /** Checks that a removed node applies no entry after the entry that removed it. */
  begins(nodeId: string, index: number): void {
    const removedAt = this.removed.get(nodeId);
    const belongs = removedAt === undefined || index <= removedAt;
    this.#world.check(
      belongs,
      () => `node ${nodeId}, removed by entry ${removedAt}, goes on with entry ${index}`,
    );
  }

  /** Checks and records an entry that a node is about to apply. `change` is its membership change, if it has one. */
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
    if (data.byteLength === 0) {
      this.machine.skip(index);
      this.consumers.leaderChanged();
      this.alarms.leaderChanged();
    } else {
      const envelope = decodeEnvelope(data.slice());
      this.#world.check(
        this.machine.clusterVersion >= OLDEST_SERVING_VERSION ||
          envelope.commands.every(({ kind }) => kind === "adopt-behaviour"),
        () =>
          `entry ${index} has other commands than the upgrade, at a cluster version that is too old to serve`,
      );
      const applied = this.machine.apply(envelope, index);
      if (applied.outcome === "applied") this.room.applied(envelope, this.proposals.of(envelope));
      if (applied.outcome === "applied")
        this.#book(...this.#transactions.applied(...withoutLate(envelope, applied)), index);
      if (applied.isLate) this.#world.counts["late batches"] += 1;
    }
  }

  #book(envelope: Envelope, applied: Applied, index: number): void {
    const proposal = this.proposals.of(envelope);
    this.time.applied(envelope, applied, proposal);
    this.order.applied(envelope, applied, proposal);
    this.delays.applied(envelope, applied, this.machine.delayed());
    this.book.applied(envelope, applied);
    this.consumers.applied(envelope, applied, index);
    this.presences.applied(envelope, applied);
    this.#clients.applied(envelope, applied);
    this.losses.applied(envelope, applied, index, proposal.atMs);
    this.alarms.applied(envelope, applied, proposal);
    this.edges.applied(envelope, applied);
  }

  /** Checks that an edge is about to apply the same entry that the members applied at this index. */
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
      this.losses.memberAdded(id);
    } else if (kind === "promote") {
      this.learners.delete(id);
      this.voters.add(id);
    } else if (kind === "remove") {
      this.learners.delete(id);
      this.voters.delete(id);
      this.removed.set(id, index);
      this.losses.memberRemoved(id);
    }
    this.time.votersChange();
  }
}

/** Hides the commands that missed their deadline from the checkers. Any effect of such a command then counts as a violation. */
function withoutLate(envelope: Envelope, applied: Applied): [Envelope, Applied] {
  const counts = (_: unknown, at: number): boolean => applied.results[at] !== LATE;
  return [
    { ...envelope, commands: envelope.commands.filter(counts) },
    { ...applied, results: applied.results.filter(counts) },
  ];
}

const DECODER = new TextDecoder();

/** Returns the membership change in the log's entry at `index`, or `null` if it has none. */
export function changeAt(log: LogStore, index: number): MembershipChange | null {
  if (index < log.firstIndex() || index > log.lastIndex()) return null;
  const entry = log.entries(index, index + 1, 1)[0];
  if (entry === undefined || entry.kind !== EntryKind.ConfChange) return null;
  const { context } = JSON.parse(DECODER.decode(entry.data));
  return typeof context === "string" ? JSON.parse(context) : null;
}
