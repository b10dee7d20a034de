/**
 * The consensus engine as the rest of cluster/ uses it: proposals, messages and ticks go in, Readys come out. The engine leaves
 * these rules to its embedder; comments cite them as "engine rule N".
 *
 * 1. Handle one Ready at a time: persist its snapshot, entries and hard state atomically, send, apply (the snapshot first), then
 *    `advance`. During the write, a leader may send further appends, and committed commands that an earlier round persisted may
 *    be applied (ready-loop.ts). A leader counts itself for entries that it has not written: such a commit holds only for the
 *    entries up to a durable one of its own term (Raft thesis, section 3.6.2).
 * 2. While a Ready is pending, ticks, proposals and messages are safe, except a snapshot offer: hold that until after `advance`.
 * 3. A removed leader would go on leading: transfer the leadership first (member-changes.ts), and stop a removed node (node.ts).
 *    A leader that inherits its own removal commits nothing, and hands over (own-removal.ts).
 * 4. Found a group from a snapshot at index 1 (restart.ts). Take a snapshot after every membership change, because a learner
 *    rejects one that does not list it (snapshot-keeper.ts). Report the outcome of every transfer, or the leader sends that peer
 *    no more entries (snapshot-sender.ts).
 * 5. Call `readIndex` only on the leader, with a new context for each attempt: the engine's own forwarding can answer a repeated
 *    request with a stale index (reads.ts).
 * 6. A leader's appends and heartbeats may leave before its own write only if term and vote are unchanged and their commit index
 *    is durable here. A sole voter gets an entry as new and as committed in one Ready: persist before applying (ready-loop.ts).
 * 7. Validate a membership change before proposing or applying it: the engine swallows the error and installs an empty
 *    membership. Never call its `withProgress`, which destroys the record of messages in flight.
 * 8. Give the engine the real log as its storage, and never answer "snapshot temporarily unavailable": it would throw (engine.ts).
 * 9. The engine reads a lagging member's entries within a step, and sets no limit on their bytes in flight (log-sender.ts).
 * 10. The engine spreads entries as arguments: bound their number in a proposal (forwarded-proposals.ts) and in an append (engine.ts).
 * 11. The engine hands out committed entries by their bytes, whatever they cause: give back those that have to wait (ready-loop.ts).
 * 12. Only a leader tells of commits. A learner with the longest log that has missed the commit of its promotion would neither stand
 *    nor give its vote, so a request for a pre-vote carries its sender's commit index, and that entry's term as `rejectHint`.
 */

import { assertInvariant } from "../common/errors.js";
import type { LogTime, TermTime } from "../common/log-time.js";
import {
  type ConfState,
  EMPTY_HARD_STATE,
  type Entry,
  type GroupId,
  type HardState,
  isCommand,
  type LogIndex,
  type MembershipChange,
  type NodeId,
  type PeerMessage,
  type SnapshotMeta,
  type Term,
} from "./base/types.js";
import { ElectionClock } from "./election-clock.js";
import {
  checkChange,
  createEngine,
  type Engine,
  type EngineEntry,
  type EngineOptions,
  type EngineReady,
  fromEngineConfState,
  fromEngineEntry,
  fromEngineMessage,
  fromEngineSnapshot,
  holdCommitted,
  LogStorage,
  pb,
  SnapshotFailure,
  SnapshotFinish,
  StateFollower,
  StateLeader,
  StateSnapshot,
  safe,
  toEngineChange,
  toEngineEntry,
  toEngineMessage,
} from "./engine.js";
import { changeOf } from "./log/change-data.js";
import type { LogStore } from "./log/log-store.js";
import { LogSender } from "./log-sender.js";
import { OwnRemoval } from "./own-removal.js";
import type { Transport } from "./transport/transport.js";

/** The leader writes its time into each batch that it appends, because the batch may have waited for long at its origin. */
export interface Dating {
  /** `null` while this node does not know the log's time. */
  now(): TermTime | null;
  dated(payload: Uint8Array, time: LogTime): Uint8Array;
}

export interface CoreOptions extends EngineOptions {
  readonly dating?: Dating | undefined;
  readonly group: GroupId;
  readonly log: LogStore;
  /** Carries a follower's proposals to the leader. */
  readonly transport: Pick<Transport, "send">;
  /** The engine threw on an input: the node must stop. */
  readonly onBroken: (error: unknown) => void;
  /** The engine took an input, so a Ready may be due. */
  readonly onInput: () => void;
  /** Whether committed entries have to wait. */
  readonly isHeld?: () => boolean;
}

/** One round of work: persist, then send, then apply, then `advance` (Raft thesis, section 10.2). */
export interface CoreReady {
  /** Set when term, vote or commit changed. */
  readonly hardState: HardState | null;
  /** To be persisted. */
  readonly entries: readonly Entry[];
  /** To be persisted and installed before `committed` is applied. */
  readonly snapshot: SnapshotMeta | null;
  /** To be sent after `hardState`, `entries` and `snapshot` are on disk. */
  readonly messages: readonly PeerMessage[];
  /** To be applied after `entries` are on disk (a single voter has the same entries in both). */
  readonly committed: readonly Entry[];
  /** Contexts of linearizable reads that may be answered once `index` is applied. */
  readonly reads: readonly { readonly context: string; readonly index: LogIndex }[];
}

/** How far a member is, as its leader knows. */
export interface MemberProgress {
  /** Highest index known to be on the member's disk. */
  readonly match: LogIndex;
  /** The member was offered a snapshot, and gets no entries until the outcome is reported. */
  readonly awaitsSnapshot: boolean;
}

export interface CoreStatus {
  readonly role: "follower" | "candidate" | "leader";
  readonly leaderId: NodeId | "";
  readonly term: Term;
  readonly commit: LogIndex;
  readonly applied: LogIndex;
  /** On a leader, every member including itself; empty elsewhere. */
  readonly progress: ReadonlyMap<NodeId, MemberProgress>;
  /** A leader that is handing over: it takes no proposals. */
  readonly isTransferring: boolean;
}

const NO_PROGRESS: ReadonlyMap<NodeId, MemberProgress> = new Map();

/** Hands out Readys after `load`, so that the log can be replayed; takes inputs between `open` and `stop`. Not re-entrant. */
export class RaftCore {
  readonly #options: CoreOptions;
  #loaded: { readonly engine: Engine; readonly storage: LogStorage } | null = null;
  readonly #electionClock = new ElectionClock();
  #logSender: LogSender | null = null;
  #ownRemoval: OwnRemoval | null = null;
  #loadedHardState = EMPTY_HARD_STATE;
  #followedTerm = 0;
  #wasOpened = false;
  #isStopped = false;
  #pending: EngineReady | null = null;

  constructor(options: CoreOptions) {
    this.#options = options;
  }

  /** Creates the engine over the recovered log. `confState` is the membership as of entry `applied`. */
  load(hardState: HardState, confState: ConfState, applied: LogIndex): void {
    const storage = new LogStorage(this.#options.log, hardState, confState);
    this.#loadedHardState = hardState;
    this.#loaded = { engine: createEngine(this.#options, storage, applied), storage };
    this.#logSender = new LogSender({
      ...this.#options,
      ...this.#loaded,
      input: (task) => this.#input(task),
    });
    this.#ownRemoval = new OwnRemoval(this.#engine);
    if (this.#options.isHeld) holdCommitted(this.#engine, this.#options.isHeld);
  }

  open(): void {
    this.#wasOpened = true;
  }

  stop(): void {
    this.#isStopped = true;
  }

  get isOpen(): boolean {
    return this.#wasOpened && !this.#isStopped;
  }

  get isLeader(): boolean {
    return this.#wasOpened && this.#engine.raft.state === StateLeader;
  }

  /** This node leads, and has applied all entries of former leaders. Any of those may change the time that it dates its own with. */
  get isReadyLeader(): boolean {
    if (!this.isLeader) return false;
    const { raftLog, term } = this.#engine.raft;
    return raftLog.applied === this.lastIndex || raftLog.term(raftLog.applied + 1)[0] === term;
  }

  /** Whether this node is a ready leader and knows the time with which to date new entries. */
  get canAppend(): boolean {
    return this.isReadyLeader && (this.#options.dating === undefined || this.logTime() !== null);
  }

  /** The latest term in which this process has seen another node lead; 0 for none. */
  get followedTerm(): number {
    return this.#followedTerm;
  }

  /** The log's time, or `null` unless this node has it from the latest leader, who may have reset it. */
  logTime(): LogTime | null {
    const time = this.#options.dating?.now() ?? null;
    return time !== null && time.term >= this.#followedTerm ? time : null;
  }

  /** This leader commits nothing, because its log holds its own removal (engine rule 3). */
  get mustHandOver(): boolean {
    return this.isLeader && this.#ownRemoval?.isPending() === true;
  }

  get leaderId(): NodeId | "" {
    return this.#wasOpened ? this.#engine.raft.lead : "";
  }

  /** Includes entries that are not on the disk yet. */
  get lastIndex(): LogIndex {
    return this.#engine.raft.raftLog.lastIndex();
  }

  get applied(): LogIndex {
    return this.#engine.raft.raftLog.applied;
  }

  /**
   * Appends a batch if this node leads, else sends it to the leader. False when no leader is known or `append` refuses. An accepted
   * batch can still be lost: the caller proposes it again until it arrives in `StateMachine.apply`.
   */
  propose(payload: Uint8Array): boolean {
    if (this.isLeader) return this.append([payload]);
    if (!this.isOpen || this.leaderId === "") return false;
    const { transport, group } = this.#options;
    transport.send(this.leaderId, { kind: "proposal", group, payload });
    return true;
  }

  /** Appends one entry per payload. False when this node is no ready leader, is handing over, lacks the time, or has too many uncommitted bytes. */
  append(payloads: readonly Uint8Array[]): boolean {
    const { dating } = this.#options;
    const time = dating && this.logTime();
    if (time === null || !this.isReadyLeader) return false;
    const batches = dating && time ? payloads.map((payload) => dating.dated(payload, time)) : payloads;
    return this.#input(() => this.#appendEntries(batches.map((data) => new pb.Entry({ data })))) ?? false;
  }

  /** Returns the index of the change's entry; `null` when this node does not lead or another change is under way. */
  proposeChange(change: MembershipChange): LogIndex | null {
    return this.#input((engine) => {
      const { raft } = engine;
      if (!this.isLeader || raft.pendingConfIndex > raft.raftLog.applied) return null;
      const data = toEngineChange(change);
      checkChange(engine, data);
      const index = raft.raftLog.lastIndex() + 1;
      return this.#appendEntries([new pb.Entry({ type: pb.EntryType.EntryConfChangeV2, data })])
        ? index
        : null;
    });
  }

  tick(): void {
    this.#logSender?.release();
    this.#input((engine) => this.#electionClock.tick(engine));
  }

  /** Takes any message of a peer but a snapshot offer, which the Ready loop passes to `step`. */
  receive(message: PeerMessage): void {
    this.#input(({ raft }) => {
      const { committed } = raft.raftLog;
      const tellsOfCommit = message.kind === pb.MessageType.MsgPreVote && message.rejectHint > 0;
      if (tellsOfCommit && raft.state === StateFollower)
        raft.raftLog.maybeCommit(message.commit, message.rejectHint);
      this.step(message);
      // The answer to a commit notice only repeats an earlier one. If that was lost, the leader asks again after a heartbeat.
      const isNotice = message.kind === pb.MessageType.MsgApp && message.entries.length === 0;
      if (isNotice && raft.raftLog.committed > committed) raft.msgs.pop();
    });
  }

  /** Asks for a linearizable read; a later Ready answers under `context`, which is unique and not "" (engine rule 5). */
  readIndex(context: string): void {
    this.#input((engine) => engine.readIndex(context));
  }

  transferLeader(peer: NodeId): void {
    this.#input((engine) => engine.transferLeader(peer));
  }

  reportUnreachable(peer: NodeId, hasHungUp = false): void {
    this.#input((engine) => {
      engine.reportUnreachable(peer);
      if (hasHungUp) this.#electionClock.hungUp(engine, peer);
    });
  }

  /** Lets the leader resume replication to a peer that was offered a snapshot (engine rule 4). */
  reportSnapshot(peer: NodeId, outcome: "installed" | "failed"): void {
    const status = outcome === "installed" ? SnapshotFinish : SnapshotFailure;
    this.#input((engine) => engine.reportSnapshot(peer, status));
  }

  /** Starts an election at once: a sole voter need not wait for the timeout. */
  campaign(): void {
    this.#engine.campaign();
  }

  /** Unlike `receive`, throws the engine's errors. A snapshot offer must wait until no Ready is pending (engine rule 2). */
  step(message: PeerMessage): void {
    assertInvariant(
      message.snapshot === null || this.#pending === null,
      "a snapshot frame was stepped while a Ready was pending",
    );
    this.#engine.step(toEngineMessage(message));
  }

  /** Sets the snapshot for followers that are behind the start of the log. */
  offerSnapshot(meta: SnapshotMeta): void {
    assertInvariant(this.#loaded !== null, "the core is not loaded");
    this.#loaded.storage.snapshot = meta;
  }

  hasReady(): boolean {
    return this.#pending === null && this.#engine.hasReady();
  }

  /** Takes the outstanding work; no other Ready is available before `advance` (engine rule 1). */
  ready(): CoreReady {
    assertInvariant(this.#pending === null, "a Ready was taken while another was pending");
    const ready = this.#engine.ready();
    this.#pending = ready;
    const { raftLog } = this.#engine.raft;
    for (const message of ready.messages) {
      if (message.type !== pb.MessageType.MsgPreVote) continue;
      // Engine rule 12.
      message.commit = raftLog.committed;
      [message.rejectHint] = raftLog.term(raftLog.committed);
    }
    const hard = ready.hardState;
    return {
      hardState: hard.isEmptyHardState()
        ? null
        : { term: safe(hard.term, "term"), vote: hard.vote, commit: safe(hard.commit, "commit") },
      entries: ready.entries.map(fromEngineEntry),
      snapshot: fromEngineSnapshot(ready.snapshot),
      messages: ready.messages.map(fromEngineMessage),
      committed: ready.committedEntries.map(fromEngineEntry),
      reads: ready.readStates.map((state) => ({ context: String(state.requestCtx), index: state.index })),
    };
  }

  /** Takes the appends that the leader of `term` has made since the pending Ready, up to the first message that must wait (engine rule 6). */
  takeAppends(term: Term, durable: LogIndex): readonly PeerMessage[] {
    const { raft } = this.#engine;
    if (!this.isLeader || raft.term !== term) return [];
    const late = raft.msgs.findIndex(
      ({ type, commit }) => type !== pb.MessageType.MsgApp || commit > durable,
    );
    return raft.msgs.splice(0, late < 0 ? raft.msgs.length : late).map(fromEngineMessage);
  }

  /** Takes the commands up to `durable` that were committed in `term` since the pending Ready. They count as a part of that Ready. */
  takeCommitted(term: Term, durable: LogIndex): readonly Entry[] {
    const { raft } = this.#engine;
    const ready = this.#pending;
    assertInvariant(ready !== null, "entries were taken without a Ready");
    const after = Math.max(raft.raftLog.applied, ready.appliedCursor());
    const last = Math.min(raft.raftLog.committed, durable);
    if (raft.term !== term || last <= after) return [];
    const committed = this.#options.log.entries(after + 1, last + 1, this.#options.applyBytesMax);
    const end = committed.findIndex((entry) => !isCommand(entry));
    const commands = end < 0 ? committed : committed.slice(0, end);
    for (const entry of commands) ready.committedEntries.push(toEngineEntry(entry));
    return commands;
  }

  /** Applies a committed membership change. `change` is `null` for an entry that the engine wrote itself. */
  applyConfChange(entry: Entry): { readonly confState: ConfState; readonly change: MembershipChange | null } {
    const { data } = toEngineEntry(entry);
    checkChange(this.#engine, data);
    // The engine clears the context of `data`, so the change is read from the entry.
    return { confState: fromEngineConfState(this.#engine.applyConfChange(data)), change: changeOf(entry) };
  }

  /** The pending Ready was persisted and sent. Its committed entries above `applied` come again in a later one. */
  advance(applied: LogIndex = Number.POSITIVE_INFINITY): void {
    assertInvariant(this.#pending !== null, "advance without a Ready");
    const ready = this.#pending;
    this.#pending = null;
    const { committedEntries } = ready;
    while ((committedEntries.at(-1)?.index ?? 0) > applied) committedEntries.pop();
    this.#engine.advance(ready);
  }

  /** Builds a map of all members: code that runs for each entry uses `isLeader` and `leaderId` instead. */
  status(): CoreStatus {
    if (!this.#wasOpened) {
      const { term, commit } = this.#loadedHardState;
      const progress = NO_PROGRESS;
      return { role: "follower", leaderId: "", term, commit, applied: 0, progress, isTransferring: false };
    }
    const { raft } = this.#engine;
    return {
      role: this.isLeader ? "leader" : raft.state === StateFollower ? "follower" : "candidate",
      leaderId: raft.lead,
      term: raft.term,
      commit: raft.raftLog.committed,
      applied: raft.raftLog.applied,
      progress: this.isLeader ? this.#progress() : NO_PROGRESS,
      isTransferring: raft.leadTransferee !== "",
    };
  }

  #progress(): ReadonlyMap<NodeId, MemberProgress> {
    const members = new Map<NodeId, MemberProgress>();
    for (const [id, { match, state }] of this.#engine.raft.prs.progress) {
      members.set(id, { match, awaitsSnapshot: state === StateSnapshot });
    }
    return members;
  }

  get #engine(): Engine {
    assertInvariant(this.#loaded !== null, "the core is not loaded");
    return this.#loaded.engine;
  }

  /** Runs `task` if the core is open. An error stops the node instead of reaching the socket or timer that brought the input. */
  #input<Result>(task: (engine: Engine) => Result): Result | null {
    if (!this.isOpen) return null;
    let result: Result | null = null;
    try {
      result = task(this.#engine);
      if (!this.isLeader && this.leaderId !== "") this.#followedTerm = this.#engine.raft.term;
    } catch (error) {
      this.#options.onBroken(error);
    }
    this.#options.onInput();
    return result;
  }

  #appendEntries(entries: EngineEntry[]): boolean {
    const { raft } = this.#engine;
    return raft.Step(new pb.Message({ type: pb.MessageType.MsgProp, from: raft.id, entries })) === null;
  }
}
