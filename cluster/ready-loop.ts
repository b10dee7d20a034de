/**
 * The loop that drives Raft. Each iteration takes one Ready, the Raft engine's batch of pending work. It
 * writes the new entries to disk, sends the messages, applies the committed entries, and tells the engine
 * that it is done (Raft thesis, section 10.2). No entry is applied or acknowledged before it is on disk,
 * unless the option `syncTimingOf` allows that.
 *
 * For speed, some steps overlap. A leader sends appends and heartbeats before its own write, so that
 * followers write in parallel. During a write, the loop also applies older entries that have committed, and
 * sends newer ones to followers.
 */

import { assertInvariant, invariantError } from "../common/errors.ts";
import {
  EntryKind,
  type HardState,
  isCommand,
  type LogIndex,
  type MembershipChange,
  MSG_APPEND,
  MSG_HEARTBEAT,
  type NodeId,
  type PeerMessage,
  type RaftEntry,
} from "./base/types.ts";
import type { DiskHealth } from "./disk-health.ts";
import type { DiskPressure } from "./disk-pressure.ts";
import type { CoreReady, RaftCore } from "./engine/raft-core.ts";
import { changeOf } from "./log/change-data.ts";
import type { LogStore, SyncTiming } from "./log/log-store.ts";
import type { SnapshotStore } from "./log/snapshot-store.ts";
import type { RaftMembership } from "./membership.ts";
import type { SnapshotKeeper } from "./snapshot-keeper.ts";
import type { StateMachine } from "./state-machine.ts";

/**
 * The points at which a fault-injection test may kill the process. A crash at or between these points must
 * not lose any acknowledged write.
 */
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
  readonly membership: RaftMembership;
  readonly keeper: SnapshotKeeper;
  readonly diskPressure: Pick<DiskPressure, "holdsEntries" | "stepEnded">;
  readonly diskHealth: Pick<DiskHealth, "begin" | "end">;
  readonly hardState: HardState;
  /**
   * The log index after which committed entries are replayed at startup. The cluster membership was loaded as
   * of this index, so replaying the later entries brings it up to date.
   */
  readonly from: LogIndex;
  readonly syncTimingOf: ((entries: readonly RaftEntry[]) => SyncTiming) | undefined;
  readonly send: (message: PeerMessage) => void;
  /** Called before each Raft Ready is taken, so that queued proposals can be included in it. */
  readonly gather: () => void;
  readonly onRead: (context: string, index: LogIndex) => void;
  /** Called when all entries up to `index` have been applied. */
  readonly onApplied: (index: LogIndex) => void;
  /**
   * Called when the membership changes at log entry `index`. `change` is `null` if the cause is an installed
   * snapshot.
   */
  readonly onMembership: (index: LogIndex, change: MembershipChange | null) => void;
  /** Called after each durable log append with the time that it took. */
  readonly onAppended: (milliseconds: number) => void;
  readonly monotonicMs: () => number;
  readonly crashPoint: ((point: CrashPoint) => void) | undefined;
}

const NO_COMMAND = new Uint8Array(0);

export class ReadyLoop {
  readonly #options: ReadyLoopOptions;
  /**
   * The last log index that the state machine had already applied when the node started. The log may be
   * replayed from an earlier index, to rebuild the cluster membership. Commands up to this index are then
   * skipped, so that they are not applied twice.
   */
  readonly #appliedBefore: LogIndex;
  #hardState: HardState;
  /**
   * The log indexes of the membership changes beyond the commit index saved on disk, in ascending order. When
   * one commits, the commit index is saved at once, so that a crash cannot undo the change.
   *
   * At startup, all uncommitted entries are listed, to avoid reading them. At worst, the commit index is then
   * saved more often than necessary.
   */
  #uncommittedChanges: readonly LogIndex[];
  /**
   * The index of the last committed Raft log entry that this node has applied, whether it was a command or a
   * membership change.
   */
  #applied: LogIndex;
  /**
   * The member removals that are in the Raft log but not yet applied. This node must stop sending to a member
   * as soon as its removal commits. Applying can come much later if the state machine is busy, so removals
   * are tracked from the moment they are appended.
   */
  #removals: readonly Removal[] = [];
  /**
   * Resolves when the state machine can apply entries again, or is `null` if it is not paused. See
   * `StateMachine.rest`.
   */
  #rest: Promise<void> | null = null;
  #wake: (() => void) | null = null;
  #isStopping = false;
  #isInstalling = false;
  /**
   * Whether to skip the remaining committed entries of the Raft Ready that is being processed. It is set, for
   * example, when the state machine is busy and asks for a pause. The skipped entries are not lost: the Raft
   * engine delivers them again in a later Ready.
   */
  #isCutShort = false;
  #offers: PeerMessage[] = [];
  /**
   * Callbacks to run once all snapshots received from the leader have been installed. Each resolves one call
   * to `settled`.
   */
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

  /**
   * Whether a peer's snapshot is replacing the state. It stays true permanently if the installation fails.
   */
  get isInstalling(): boolean {
    return this.#isInstalling;
  }

  get hardState(): HardState {
    return this.#hardState;
  }

  /** Whether the state machine has asked for a pause. See `StateMachine.rest`. */
  get isResting(): boolean {
    return this.#rest !== null;
  }

  /**
   * Whether applying committed entries is suspended, because the state machine is paused or disk space is
   * low.
   */
  get isHeld(): boolean {
    return this.#rest !== null || this.#options.diskPressure.holdsEntries;
  }

  /**
   * Replays the log at startup until the committed entry `index` is applied. Ends early if an entry removes
   * this node or disk space runs low.
   */
  async replay(index: LogIndex): Promise<void> {
    const { core } = this.#options;
    while (!this.#isStopping && !this.isHeld && core.applied < index) {
      await this.#round(await this.#freeSpaceFor(core.ready()));
      if (this.#rest !== null) await this.#rest;
    }
  }

  /**
   * Compacts the Raft log during startup if disk space is low, to make room for what replaying the log will
   * write.
   *
   * `ready` is the next batch of entries to replay. Those that the saved state already includes are processed
   * first, so that they can be compacted. Returns the batch with the remaining entries.
   */
  async #freeSpaceFor(ready: CoreReady): Promise<CoreReady> {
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

  /** Processes Raft Readys until `stop` is called. Rejects with the first error. */
  async run(): Promise<void> {
    const { core, keeper, gather } = this.#options;
    try {
      while (!this.#isStopping) {
        const offer = this.#offers.shift();
        // Pass a leader's snapshot message to the Raft engine here, between two Readys. The engine cannot
        // safely handle that message while a Ready is being processed.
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

  /**
   * Queues a leader's snapshot offer for the Raft core. If the snapshot is to be installed, its files must
   * already be on disk.
   */
  offer(message: PeerMessage): void {
    this.#isSettled = this.#isStopping;
    this.#offers.push(message);
    this.kick();
  }

  /**
   * Resolves once no snapshot received from the leader is waiting to be installed, or being installed. Await
   * this before storing another snapshot, which would replace the files that the installation needs.
   */
  async settled(): Promise<void> {
    if (!this.#isSettled) await new Promise<void>((resolve) => this.#awaitSettled.push(resolve));
  }

  /**
   * Wakes the loop that drives Raft, so that it checks for entries to persist, messages to send and entries
   * to apply.
   */
  kick(): void {
    const wake = this.#wake;
    this.#wake = null;
    wake?.();
  }

  /**
   * Stops the loop that drives Raft, once it has finished its current batch of disk writes, messages and
   * committed entries.
   */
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
      // The loop that drives Raft must not sleep if a snapshot from the leader (`#offers`) or a stop request
      // is waiting. Each wakes the loop only on arrival, so it would stay unhandled.
      if (this.#offers.length > 0 || this.#isStopping) resolve();
      else this.#wake = resolve;
    });
  }

  async #round(given: CoreReady): Promise<void> {
    const { core, send, crashPoint, onRead } = this.#options;
    const ready = this.#withoutMessagesToRemoved(given);
    this.#isCutShort = this.isHeld;
    crashPoint?.("round-begun");
    const late = this.#sendEarly(ready);
    crashPoint?.("sent-early");
    const early = this.#applicableEarly(ready);
    if (early === ready.committed.length && this.#isRoutine(ready))
      await this.#persistWhileWorking(ready, late.length === 0);
    else await (early > 0 ? this.#persistWhileApplying(ready, early) : this.#persist(ready));
    crashPoint?.("persisted");
    for (const message of late) send(message);
    crashPoint?.("sent");
    if (ready.snapshot !== null) await this.#install(ready.snapshot.index);
    this.#apply(ready.committed.slice(early));
    crashPoint?.("applied");
    core.advance(this.#applied);
    for (const { context, index } of ready.reads) onRead(context, index);
  }

  /**
   * Returns `ready` without the messages to members whose removal is committed but not yet applied.
   *
   * Such a message would tell the member that it has been removed, and it would shut down. But the other
   * nodes may still need its vote, because they count it towards the quorum until they apply the removal.
   * After that they reject its connections, which is how it finds out.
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

  /**
   * Returns how many of a Raft Ready's committed entries can be applied without waiting for that Ready's disk
   * write. An entry must be on disk before it is applied, so counting stops at the first entry that is part
   * of this write. It also stops at a membership change.
   */
  #applicableEarly({ entries, committed, snapshot, hardState }: CoreReady): number {
    const firstNew = entries[0]?.index;
    if (firstNew === undefined || committed.length === 0 || snapshot !== null) return 0;
    if (this.#mustPersist(hardState ?? this.#hardState)) return 0;
    const end = committed.findIndex(({ index, kind }) => index >= firstNew || kind !== EntryKind.Command);
    return end < 0 ? committed.length : end;
  }

  /**
   * Persists a Ready while applying its first `count` committed entries. Applying is deferred by one
   * microtask, so that the log starts its disk write first.
   */
  #persistWhileApplying(ready: CoreReady, count: number): Promise<unknown> {
    const apply = (): void => this.#apply(ready.committed.slice(0, count));
    return Promise.all([this.#persist(ready), Promise.resolve().then(apply)]);
  }

  /**
   * Returns whether the node may apply newly committed entries while it is still writing this batch of Raft
   * work to disk. The batch must only append commands, with no snapshot, membership change, new term or new
   * vote.
   *
   * An entry of the current term must also be on disk already. Raft commits older terms' entries only through
   * such an entry, so their commit could otherwise depend on the unfinished write.
   */
  #isRoutine({ entries, messages, snapshot, hardState }: CoreReady): boolean {
    const firstNew = entries[0]?.index;
    if (firstNew === undefined || messages.length === 0 || snapshot !== null) return false;
    if (this.#uncommittedChanges.length > 0 || !entries.every(isCommand)) return false;
    if (this.#mustPersist(hardState ?? this.#hardState)) return false;
    return this.#options.log.term(firstNew - 1) === this.#hardState.term;
  }

  /**
   * Writes a Raft Ready to disk, and keeps working during the write. It applies earlier entries as they
   * commit and, if `maySend` is true, sends new appends to followers.
   *
   * Heartbeats are held back until the write ends. If the leader's disk hangs, the followers therefore time
   * out and elect another leader.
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
      // Yield for one microtask, so that the Raft log starts its disk write before committed entries are
      // applied. The two then run in parallel.
      await Promise.resolve();
      this.#apply(ready.committed);
      while (isWriting && !this.#isStopping && this.#offers.length === 0) {
        gather();
        if (maySend) for (const message of core.takeAppends(term, durable)) send(message);
        const committed = this.#isCutShort ? [] : core.takeCommitted(term, durable);
        // After applying entries, loop again without sleeping, because applying may have queued new
        // proposals.
        if (committed.length > 0) this.#apply(committed);
        else await this.#sleep();
      }
    };
    return Promise.all([write(), work()]);
  }

  /**
   * Sends a leader's appends and heartbeats before its own disk write, so that followers write in parallel.
   * Returns the other messages, in order, to be sent after the write.
   *
   * No message may announce something that this node could forget in a crash. So an append is held back if
   * its commit index is beyond the log on disk. A heartbeat announces a lower commit index instead, because a slow
   * disk would otherwise delay it by two writes. All are held back if the write saves a new term, a new vote or the
   * commit of a membership change.
   */
  #sendEarly(ready: CoreReady): readonly PeerMessage[] {
    const { send, log } = this.#options;
    if (ready.messages.length === 0 || this.#mustPersist(ready.hardState ?? this.#hardState))
      return ready.messages;
    const durable = log.lastIndex();
    const late: PeerMessage[] = [];
    const lateFor = new Set<NodeId>();
    for (const message of ready.messages) {
      if (message.kind === MSG_HEARTBEAT) send({ ...message, commit: Math.min(message.commit, durable) });
      else if (message.kind === MSG_APPEND && message.commit <= durable && !lateFor.has(message.to))
        send(message);
      else {
        late.push(message);
        lateFor.add(message.to);
      }
    }
    return late;
  }

  /**
   * Returns whether this Raft hard state must be on disk before any message is sent. There are two cases:
   *
   * - It has a new term or vote, which Raft never allows a node to forget.
   * - It commits a membership change. A node that forgot this commit in a crash could count a removed member
   *   towards the quorum again.
   */
  #mustPersist({ term, vote, commit }: HardState): boolean {
    const { term: termBefore, vote: voteBefore } = this.#hardState;
    return (
      term !== termBefore ||
      vote !== voteBefore ||
      commit >= (this.#uncommittedChanges[0] ?? Number.POSITIVE_INFINITY)
    );
  }

  /**
   * Writes the entries, snapshot metadata and hard state of a Raft Ready to the log.
   *
   * If only the commit index changed, the write is normally skipped, and the next append saves that index.
   * Losing the commit index in a crash is safe, because Raft establishes it again once there is a leader.
   */
  async #persist(ready: CoreReady): Promise<void> {
    const mustPersist = ready.hardState !== null && this.#mustPersist(ready.hardState);
    if (ready.hardState !== null) this.#hardState = ready.hardState;
    if (ready.entries.length === 0 && ready.snapshot === null && !mustPersist) return;
    const { monotonicMs, onAppended, log, keeper, diskHealth, syncTimingOf } = this.#options;
    const begunMs = monotonicMs();
    // Take the metadata of a received snapshot from the snapshot store. The copy in the Raft Ready lacks the
    // members' addresses.
    const snapshot = ready.snapshot && this.#received(ready.snapshot.index).meta;
    const timing = mustPersist || snapshot !== null ? "now" : syncTimingOf?.(ready.entries);
    // A deferred append leaves out the commit index, which would add a tenth to the size of a small one.
    const { entries } = ready;
    const batch = timing === "deferred" ? { entries } : { entries, hardState: this.#hardState };
    diskHealth.begin();
    try {
      await log.append(snapshot === null ? batch : { ...batch, snapshot }, timing);
    } finally {
      diskHealth.end();
    }
    let bytes = 0;
    for (const { data } of ready.entries) bytes += data.byteLength;
    this.#noteAppended(ready.entries);
    keeper.appended(bytes);
    // With "acked", the metrics count only the appends that cost a sync.
    if (timing !== "deferred" || log.deferred?.durability === "os") onAppended(monotonicMs() - begunMs);
  }

  /**
   * Updates the list of uncommitted membership changes after `entries` were written to the log. It adds the
   * changes among `entries`, and drops those that are now committed or overwritten.
   */
  #noteAppended(entries: readonly RaftEntry[]): void {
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

  #apply(committed: readonly RaftEntry[]): void {
    if (committed.length === 0 || this.#isCutShort) return;
    const wasStopping = this.#isStopping;
    for (const entry of committed) {
      if (entry.index !== this.#applied + 1)
        throw invariantError(`entry ${entry.index} comes after ${this.#applied}`);
      this.#applied = entry.index;
      if (!isCommand(entry)) this.#changeMembership(entry);
      if (entry.index > this.#appliedBefore) this.#applyToMachine(entry);
      // If applying this log entry made the node begin to stop, the entry removed it from the cluster. Skip
      // the remaining committed entries.
      if (this.#isStopping && !wasStopping) this.#isCutShort = true;
      if (this.#isCutShort) break;
    }
    this.#options.onApplied(this.#applied);
  }

  #applyToMachine(entry: RaftEntry): void {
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

  #changeMembership(entry: RaftEntry): void {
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

function removalsIn(entries: readonly RaftEntry[]): Removal[] {
  return entries.flatMap((entry) => {
    const change = isCommand(entry) ? null : changeOf(entry);
    return change?.kind === "remove" ? [{ index: entry.index, id: change.id }] : [];
  });
}
