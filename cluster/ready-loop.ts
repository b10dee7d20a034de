/**
 * The Ready loop: one round after the other, each persists, sends, applies and advances, in the order the core demands
 * (Raft thesis, section 10.2). A leader's appends and heartbeats leave before its own write: followers write at the same time. Earlier
 * entries are applied, and later ones sent, while a write lasts. Named crash points stand where a crash must be harmless. Nothing is
 * applied, and so nothing acknowledged, before it is on disk.
 */

import { assertInvariant, invariantError } from "../common/errors.js";
import {
  type Entry,
  EntryKind,
  type HardState,
  isCommand,
  type LogIndex,
  type MembershipChange,
  MSG_APPEND,
  MSG_HEARTBEAT,
  type NodeId,
  type PeerMessage,
} from "./base/types.js";
import type { DiskPressure } from "./disk-pressure.js";
import { changeOf } from "./log/change-data.js";
import type { LogStore } from "./log/log-store.js";
import type { SnapshotStore } from "./log/snapshot-store.js";
import type { Membership } from "./membership.js";
import type { CoreReady, RaftCore } from "./raft-core.js";
import type { SnapshotKeeper } from "./snapshot-keeper.js";
import type { StateMachine } from "./state-machine.js";

/** Where a test or a fault campaign may stop the process. Between any two of them a crash must lose nothing acknowledged. */
export const CRASH_POINTS = [
  "round-begun",
  "sent-early",
  "persisted",
  "sent",
  "applied",
  "snapshot-pinned",
  "snapshot-written",
  "compacted",
] as const;
export type CrashPoint = (typeof CRASH_POINTS)[number];

export interface ReadyLoopOptions {
  readonly core: RaftCore;
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  readonly machine: StateMachine;
  readonly membership: Membership;
  readonly keeper: SnapshotKeeper;
  readonly diskPressure: Pick<DiskPressure, "holdsEntries" | "stepEnded">;
  readonly hardState: HardState;
  /** The index of the membership at the start; the loop applies the entries after it. */
  readonly from: LogIndex;
  readonly send: (message: PeerMessage) => void;
  /** Called before each Ready is taken, so that queued proposals join the round. */
  readonly gather: () => void;
  readonly onRead: (context: string, index: LogIndex) => void;
  /** Everything up to `index` is applied. */
  readonly onApplied: (index: LogIndex) => void;
  /** The membership changed at `index`; `change` is `null` when a snapshot was installed. */
  readonly onMembership: (index: LogIndex, change: MembershipChange | null) => void;
  /** One durable append took this long. */
  readonly onAppended: (milliseconds: number) => void;
  readonly monotonicMs: () => number;
  readonly crashPoint: (point: CrashPoint) => void;
}

const NO_COMMAND = new Uint8Array(0);

export class ReadyLoop {
  readonly #options: ReadyLoopOptions;
  /** The state machine's index at the start: entries up to it are replayed for the membership only. */
  readonly #appliedBefore: LogIndex;
  #hardState: HardState;
  /** Ascending indexes above the durable commit index that hold, or may hold, a membership change. */
  #uncommittedChanges: readonly LogIndex[];
  /** The last entry that came out of the core. */
  #applied: LogIndex;
  /** Appended and not applied. While entries are held, a Ready does not show those that it commits. */
  #removals: readonly Removal[] = [];
  /** See `StateMachine.rest`. */
  #rest: Promise<void> | null = null;
  #wake: (() => void) | null = null;
  #isStopping = false;
  #isInstalling = false;
  /** This round applies nothing more, even if the rest ends before the round does. */
  #isCutShort = false;
  #offers: PeerMessage[] = [];
  /** The waiting callers of `settled`. */
  #awaitSettled: (() => void)[] = [];
  #isSettled = true;

  constructor(options: ReadyLoopOptions) {
    this.#options = options;
    this.#hardState = options.hardState;
    const { commit } = options.hardState;
    this.#uncommittedChanges = Array.from(
      { length: options.log.lastIndex() - commit },
      (_, nth) => commit + 1 + nth,
    );
    this.#applied = options.from;
    this.#appliedBefore = options.machine.durableIndex;
  }

  /** True while a peer's snapshot replaces the state, and for good if that fails. */
  get isInstalling(): boolean {
    return this.#isInstalling;
  }

  get hardState(): HardState {
    return this.#hardState;
  }

  /** Committed entries wait, for the state machine or for room on the disk. */
  get isHeld(): boolean {
    return this.#rest !== null || this.#options.diskPressure.holdsEntries;
  }

  /** Runs rounds until the committed entry `index` is applied, an entry removes this node, or the disk has no room for the rest. */
  async replay(index: LogIndex): Promise<void> {
    const { core } = this.#options;
    while (!this.#isStopping && !this.isHeld && core.applied < index) {
      await this.#round(await this.#makeRoomFor(core.ready()));
      if (this.#rest !== null) await this.#rest;
    }
  }

  /** Cuts the log of a tight disk before the first entry that the state machine has to store again. Returns the work left. */
  async #makeRoomFor(ready: CoreReady): Promise<CoreReady> {
    const { keeper } = this.#options;
    const at = ready.committed.findIndex(({ index }) => index === this.#appliedBefore + 1);
    if (at < 0 || !keeper.isUrgent) return ready;
    this.#apply(ready.committed.slice(0, at));
    if (this.#isStopping) return { ...ready, committed: [] };
    await keeper.compactWhenDue();
    keeper.takeWhenDue();
    await keeper.idle();
    await keeper.compactWhenDue();
    return { ...ready, committed: ready.committed.slice(at) };
  }

  /** Runs until `stop`; rejects with the first error. */
  async run(): Promise<void> {
    const { core, keeper, gather } = this.#options;
    try {
      while (!this.#isStopping) {
        const offer = this.#offers.shift();
        // Never while a Ready is pending (engine rule 2).
        if (offer !== undefined) core.step(offer);
        gather();
        const isDue = core.hasReady();
        if (isDue) await this.#round(core.ready());
        if (this.#offers.length === 0) this.#settle();
        if (isDue) {
          keeper.takeWhenDue();
          if (keeper.hasCutAhead) await keeper.compactWhenDue();
        } else if (keeper.hasUrgentCut) await keeper.compactWhenDue();
        else await this.#sleep();
      }
    } finally {
      this.#settle();
      await this.#rest;
    }
  }

  /** Queues the offer of a snapshot whose files are on disk. */
  offer(message: PeerMessage): void {
    this.#isSettled = this.#isStopping;
    this.#offers.push(message);
    this.kick();
  }

  /** Resolves when no snapshot waits to be installed or is being installed: only then may another take its place. */
  async settled(): Promise<void> {
    if (!this.#isSettled) await new Promise<void>((resolve) => this.#awaitSettled.push(resolve));
  }

  /** Wakes the loop, because a Ready may be due. */
  kick(): void {
    const wake = this.#wake;
    this.#wake = null;
    wake?.();
  }

  /** Lets the current round finish and begins no other. */
  stop(): void {
    this.#isStopping = true;
    this.kick();
  }

  #settle(): void {
    this.#isSettled = true;
    if (this.#awaitSettled.length === 0) return;
    for (const resolve of this.#awaitSettled.splice(0)) resolve();
  }

  #sleep(): Promise<void> {
    return new Promise<void>((resolve) => {
      // An input that came before `#wake` is set would not wake the loop.
      if (this.#offers.length > 0 || this.#isStopping) resolve();
      else this.#wake = resolve;
    });
  }

  async #round(given: CoreReady): Promise<void> {
    const { core, send, crashPoint, onRead } = this.#options;
    const ready = this.#withoutMessagesToRemoved(given);
    this.#isCutShort = this.isHeld;
    crashPoint("round-begun");
    const late = this.#sendEarly(ready);
    crashPoint("sent-early");
    const early = this.#applicableEarly(ready);
    if (early === ready.committed.length && this.#isRoutine(ready))
      await this.#persistWhileWorking(ready, late.length === 0);
    else await (early > 0 ? this.#persistWhileApplying(ready, early) : this.#persist(ready));
    crashPoint("persisted");
    for (const message of late) send(message);
    crashPoint("sent");
    if (ready.snapshot !== null) await this.#install(ready.snapshot.index);
    this.#apply(ready.committed.slice(early));
    crashPoint("applied");
    core.advance(this.#applied);
    for (const { context, index } of ready.reads) onRead(context, index);
  }

  /**
   * Drops the messages to members whose removal is committed but not applied. Such a member would stop on learning of the commit,
   * possibly while the others still count it towards their quorum. It learns of its removal when they refuse its connections.
   */
  #withoutMessagesToRemoved(ready: CoreReady): CoreReady {
    const { entries, committed, hardState, messages } = ready;
    if (this.#removals.length === 0 && entries.every(isCommand) && committed.every(isCommand)) return ready;
    const replacedFrom = entries[0]?.index ?? Number.POSITIVE_INFINITY;
    const waiting = this.#removals.filter(({ index }) => index > this.#applied && index < replacedFrom);
    this.#removals = [...waiting, ...removalsIn(entries)];
    const { commit } = hardState ?? this.#hardState;
    const removed = [...this.#removals.filter(({ index }) => index <= commit), ...removalsIn(committed)];
    return { ...ready, messages: messages.filter(({ to }) => !removed.some(({ id }) => id === to)) };
  }

  /** How many committed entries are on this disk already, and depend on nothing that this round writes (engine rule 1). */
  #applicableEarly({ entries, committed, snapshot, hardState }: CoreReady): number {
    const firstNew = entries[0]?.index;
    if (firstNew === undefined || committed.length === 0 || snapshot !== null) return 0;
    if (this.#mustPersist(hardState ?? this.#hardState)) return 0;
    const end = committed.findIndex(({ index, kind }) => index >= firstNew || kind !== EntryKind.Command);
    return end < 0 ? committed.length : end;
  }

  /** The apply waits one microtask, in which the log hands its write to the disk. */
  #persistWhileApplying(ready: CoreReady, count: number): Promise<unknown> {
    const apply = (): void => this.#apply(ready.committed.slice(0, count));
    return Promise.all([this.#persist(ready), Promise.resolve().then(apply)]);
  }

  /** Whether the round only replicates commands, behind a durable entry of the same term (engine rule 1). A node alone has no messages. */
  #isRoutine({ entries, messages, snapshot, hardState }: CoreReady): boolean {
    const firstNew = entries[0]?.index;
    if (firstNew === undefined || messages.length === 0 || snapshot !== null) return false;
    if (this.#uncommittedChanges.length > 0 || !entries.every(isCommand)) return false;
    if (this.#mustPersist(hardState ?? this.#hardState)) return false;
    return this.#options.log.term(firstNew - 1) === this.#hardState.term;
  }

  /**
   * Takes what comes up during the write, so that no commit waits for the write of later entries. Heartbeats do wait: a leader
   * whose disk hangs has to fall silent.
   */
  #persistWhileWorking(ready: CoreReady, maySend: boolean): Promise<unknown> {
    const { core, gather, send } = this.#options;
    const { term } = this.#hardState;
    const durable = (ready.entries[0]?.index ?? 0) - 1;
    let isWriting = true;
    const write = async (): Promise<void> => {
      try {
        await this.#persist(ready);
      } finally {
        isWriting = false;
        this.kick();
      }
    };
    const work = async (): Promise<void> => {
      // In this microtask the log hands its write to the disk.
      await Promise.resolve();
      this.#apply(ready.committed);
      while (isWriting && !this.#isStopping && this.#offers.length === 0) {
        gather();
        if (maySend) for (const message of core.takeAppends(term, durable)) send(message);
        const committed = this.#isCutShort ? [] : core.takeCommitted(term, durable);
        // Applying may lead to new proposals.
        if (committed.length > 0) this.#apply(committed);
        else await this.#sleep();
      }
    };
    return Promise.all([write(), work()]);
  }

  /** Sends the messages that need not wait for this node's disk (engine rule 6). Returns the rest, in order. */
  #sendEarly(ready: CoreReady): readonly PeerMessage[] {
    const { send, log } = this.#options;
    if (ready.messages.length === 0 || this.#mustPersist(ready.hardState ?? this.#hardState))
      return ready.messages;
    const durable = log.lastIndex();
    const late: PeerMessage[] = [];
    const lateFor = new Set<NodeId>();
    for (const message of ready.messages) {
      const isLeaders = message.kind === MSG_APPEND || message.kind === MSG_HEARTBEAT;
      if (isLeaders && message.commit <= durable && !lateFor.has(message.to)) send(message);
      else {
        late.push(message);
        lateFor.add(message.to);
      }
    }
    return late;
  }

  /**
   * Whether this hard state must be durable before any message leaves: a new term or vote, or the commit of a membership
   * change. A node that forgot a removal in a crash would go on counting the removed member towards its quorum.
   */
  #mustPersist({ term, vote, commit }: HardState): boolean {
    const { term: termBefore, vote: voteBefore } = this.#hardState;
    return (
      term !== termBefore ||
      vote !== voteBefore ||
      commit >= (this.#uncommittedChanges[0] ?? Number.POSITIVE_INFINITY)
    );
  }

  /** A new commit index alone is not worth a write, because the next leader finds it again; it goes with the next append. */
  async #persist(ready: CoreReady): Promise<void> {
    const mustPersist = ready.hardState !== null && this.#mustPersist(ready.hardState);
    if (ready.hardState !== null) this.#hardState = ready.hardState;
    if (ready.entries.length === 0 && ready.snapshot === null && !mustPersist) return;
    const { monotonicMs, onAppended, log, keeper } = this.#options;
    const begunMs = monotonicMs();
    const batch = { entries: ready.entries, hardState: this.#hardState };
    // The engine's copy of the metadata lacks the roster.
    const snapshot = ready.snapshot && this.#received(ready.snapshot.index).meta;
    await log.append(snapshot === null ? batch : { ...batch, snapshot });
    let bytes = 0;
    for (const { data } of ready.entries) bytes += data.byteLength;
    this.#noteAppended(ready.entries);
    keeper.appended(bytes);
    onAppended(monotonicMs() - begunMs);
  }

  /** Updates `#uncommittedChanges` after these entries and the current commit index became durable. */
  #noteAppended(entries: readonly Entry[]): void {
    if (this.#uncommittedChanges.length === 0 && entries.every(isCommand)) return;
    const { commit } = this.#hardState;
    const replacedFrom = entries[0]?.index ?? Number.POSITIVE_INFINITY;
    const changes = this.#uncommittedChanges.filter((index) => index < replacedFrom);
    for (const { kind, index } of entries) if (kind !== EntryKind.Command) changes.push(index);
    this.#uncommittedChanges = changes.filter((index) => index > commit);
  }

  #received(index: LogIndex): NonNullable<ReturnType<SnapshotStore["latest"]>> {
    const newest = this.#options.snapshots.latest();
    assertInvariant(
      newest !== null && newest.meta.index === index,
      "a snapshot was accepted before its bytes were here",
    );
    return newest;
  }

  async #install(index: LogIndex): Promise<void> {
    const { core, machine, membership, keeper, onMembership, onApplied } = this.#options;
    const newest = this.#received(index);
    this.#isInstalling = true;
    await machine.restore(newest);
    membership.reset(newest.meta.index, newest.meta.confState);
    this.#isInstalling = false;
    this.#applied = index;
    core.offerSnapshot(newest.meta);
    keeper.installed();
    onMembership(index, null);
    onApplied(index);
  }

  #apply(committed: readonly Entry[]): void {
    if (committed.length === 0 || this.#isCutShort) return;
    const wasStopping = this.#isStopping;
    for (const entry of committed) {
      if (entry.index !== this.#applied + 1)
        throw invariantError(`entry ${entry.index} comes after ${this.#applied}`);
      this.#applied = entry.index;
      if (!isCommand(entry)) this.#changeMembership(entry);
      if (entry.index > this.#appliedBefore) this.#applyToMachine(entry);
      // The entry removed this node, which must apply nothing after it.
      if (this.#isStopping && !wasStopping) this.#isCutShort = true;
      if (this.#isCutShort) break;
    }
    this.#options.onApplied(this.#applied);
  }

  #applyToMachine(entry: Entry): void {
    const { machine, diskPressure } = this.#options;
    machine.apply([
      { index: entry.index, term: entry.term, data: isCommand(entry) ? entry.data : NO_COMMAND },
    ]);
    const rest = machine.rest?.() ?? null;
    if (rest === null) return;
    this.#isCutShort = true;
    this.#rest = rest.then(() => {
      this.#rest = null;
      diskPressure.stepEnded();
      this.kick();
    });
  }

  #changeMembership(entry: Entry): void {
    const { core, membership, keeper, onMembership } = this.#options;
    const { confState, change } = core.applyConfChange(entry);
    membership.changed(entry.index, confState, change);
    keeper.want(entry.index);
    onMembership(entry.index, change);
  }
}

interface Removal {
  readonly index: LogIndex;
  readonly id: NodeId;
}

function removalsIn(entries: readonly Entry[]): Removal[] {
  return entries.flatMap((entry) => {
    const change = isCommand(entry) ? null : changeOf(entry);
    return change?.kind === "remove" ? [{ index: entry.index, id: change.id }] : [];
  });
}
