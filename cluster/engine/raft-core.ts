/**
 * Wraps the Raft engine for the rest of cluster/. Proposals, messages and ticks go in. The output is a
 * sequence of Readys: batches of entries to persist, messages to send and entries to apply. The engine
 * requires its caller to follow these rules:
 *
 * 1. Process one Ready at a time: persist its snapshot, entries and hard state atomically, send its messages,
 *    apply (the snapshot first), then call `advance`. During the write, a leader may send further appends,
 *    and committed commands that an earlier Ready persisted may be applied (ready-loop.ts). The engine counts
 *    the leader towards the quorum for entries that the leader has not written yet. Such a commit is valid
 *    only up to a durable entry of the leader's own term (Raft thesis, section 3.6.2).
 * 2. While a Ready is pending, the engine may be given ticks, proposals and messages, but not a snapshot
 *    offer. Defer the offer until after `advance`.
 * 3. A removed leader does not step down. Transfer leadership before the removal (member-changes.ts), and
 *    stop a removed node (node.ts). A leader that inherits its own removal must commit nothing and transfer
 *    leadership (patches/own-removal.ts).
 * 4. Bootstrap a group from a snapshot at index 1 or above (restart.ts). Take a snapshot after every
 *    membership change, because a learner rejects a snapshot that does not list it (snapshot-keeper.ts).
 *    Report the outcome of every snapshot transfer, or the leader sends that peer no more entries
 *    (snapshot-sender.ts).
 * 5. Call `readIndex` only on the leader, with a new context for each attempt. The engine's own forwarding
 *    can return a stale index for a repeated request (reads.ts).
 * 6. A leader may send appends and heartbeats before its own write only if the term and vote are unchanged,
 *    and its log is durable up to their commit index. A sole voter gets an entry as both new and committed in
 *    the same Ready, so persist it before applying it (ready-loop.ts).
 * 7. Validate a membership change before proposing or applying it, because the engine swallows the error and
 *    installs an empty membership. Never call `withProgress`, which destroys the record of messages in
 *    flight.
 * 8. Use the durable log as the engine's storage. Never return "snapshot temporarily unavailable", which
 *    makes the engine throw (engine.ts).
 * 9. Limit the number of entries in a proposal, because the engine spreads them as arguments
 *    (forwarded-proposals.ts).
 *
 * The files in patches/ correct the problems that a caller cannot avoid.
 */

import { assertInvariant } from "../../common/errors.ts";
import type { LogTime, TermTime } from "../../common/log-time.ts";
import {
  type ConfState,
  EMPTY_HARD_STATE,
  type GroupId,
  type HardState,
  type LogIndex,
  type MembershipChange,
  type NodeId,
  type PeerMessage,
  type RaftEntry,
  type SnapshotMeta,
  type Term,
} from "../base/types.ts";
import { changeOf } from "../log/change-data.ts";
import type { LogStore } from "../log/log-store.ts";
import type { Transport } from "../transport/transport.ts";
import { ElectionClock } from "./election-clock.ts";
import { checkLeaderMessage } from "./lost-entries.ts";
import { Abstention } from "./patches/abstention.ts";
import { ApplyPause } from "./patches/apply-pause.ts";
import { patchCampaignCheck } from "./patches/campaign-check.ts";
import { patchCommitResponses } from "./patches/commit-responses.ts";
import { takeCommittedCommands, takeQueuedAppends } from "./patches/during-write.ts";
import {
  appendEntries,
  checkMembershipChange,
  checkSafeInteger,
  createEngine,
  type Engine,
  type EngineOptions,
  type EngineReady,
  fromEngineConfState,
  fromEngineEntry,
  fromEngineMessage,
  fromEngineSnapshot,
  LogStorage,
  pb,
  SnapshotFailure,
  SnapshotFinish,
  toEngineChange,
  toEngineEntry,
  toEngineMessage,
} from "./patches/engine.ts";
import { EngineState, type MemberProgress } from "./patches/engine-state.ts";
import { LogSender } from "./patches/log-sender.ts";
import { OwnRemoval } from "./patches/own-removal.ts";
import { addCommitToPreVotes, commitFromPreVote } from "./patches/pre-vote-commit.ts";
import { patchSendWindow } from "./patches/send-window.ts";

/**
 * Adds a timestamp to each batch of commands as the leader appends it to the Raft log. A timestamp from the
 * submitting node could be stale, because a batch may wait there for a long time.
 */
export interface Timestamper {
  /**
   * Returns the current time on the cluster's replicated clock, which timestamps Raft log entries. Returns
   * `null` while this node does not know that time.
   */
  now(): TermTime | null;
  dated(payload: Uint8Array, time: LogTime): Uint8Array;
}

export interface CoreOptions extends EngineOptions {
  readonly dating?: Timestamper | undefined;
  readonly group: GroupId;
  readonly log: LogStore;
  /** The transport over which a follower forwards proposals to the leader. */
  readonly transport: Pick<Transport, "send">;
  /** Called when the Raft engine throws while processing an input. The node must then stop. */
  readonly onBroken: (error: unknown) => void;
  /** Called after each input to the Raft engine, because a Ready may now be available. */
  readonly onInput: () => void;
  /** Returns whether applying committed entries is suspended, in which case Readys omit them. */
  readonly isHeld?: () => boolean;
  /** Returns whether this member must not start an election. */
  readonly isAbstaining?: () => boolean;
}

/**
 * A batch of work from the Raft engine. The caller must persist, then send, then apply, and finally call
 * `advance` (Raft thesis, section 10.2).
 */
export interface CoreReady {
  /** The new hard state if the term, vote or commit index changed, and `null` otherwise. */
  readonly hardState: HardState | null;
  /** The new entries to write to the log. */
  readonly entries: readonly RaftEntry[];
  /** The snapshot to persist and install before `committed` is applied, if any. */
  readonly snapshot: SnapshotMeta | null;
  /** The messages to send once `hardState`, `entries` and `snapshot` are on disk. */
  readonly messages: readonly PeerMessage[];
  /**
   * The committed entries to apply once `entries` are on disk. With a single voter, an entry can be in both
   * lists.
   */
  readonly committed: readonly RaftEntry[];
  /**
   * The results of Raft ReadIndex requests. `context` is the request id that was passed to `readIndex`. The
   * read may be served once this node has applied the log up to `index`.
   */
  readonly reads: readonly { readonly context: string; readonly index: LogIndex }[];
}

export interface CoreStatus {
  readonly role: "follower" | "candidate" | "leader";
  readonly leaderId: NodeId | "";
  readonly term: Term;
  readonly commit: LogIndex;
  readonly applied: LogIndex;
  /**
   * The replication progress of every member, including this node. The map is empty unless this node is the
   * leader.
   */
  readonly progress: ReadonlyMap<NodeId, MemberProgress>;
  /** Whether this leader is transferring leadership, during which it accepts no proposals. */
  readonly isTransferring: boolean;
}

const NO_PROGRESS: ReadonlyMap<NodeId, MemberProgress> = new Map();

/**
 * The wrapper around the Raft engine. Its methods are not re-entrant. It is started in two steps:
 *
 * 1. After `load`, it hands out committed entries, so that the node can replay its log.
 * 2. After `open`, it also accepts proposals, ticks and messages from peers, until `stop` is called.
 */
export class RaftCore {
  readonly #options: CoreOptions;
  #loaded: { readonly engine: Engine; readonly state: EngineState; readonly storage: LogStorage } | null =
    null;
  readonly #electionClock = new ElectionClock();
  #logSender: LogSender | null = null;
  #ownRemoval: OwnRemoval | null = null;
  #applyPause: ApplyPause | null = null;
  #abstention: Abstention | null = null;
  #loadedHardState = EMPTY_HARD_STATE;
  #followedTerm = 0;
  #wasOpened = false;
  #isStopped = false;
  #pending: EngineReady | null = null;

  constructor(options: CoreOptions) {
    this.#options = options;
  }

  /**
   * Creates the Raft library's instance at startup, from the log and `hardState` found on disk. `applied` is
   * the index of the last applied entry, and `confState` is the membership at that index.
   */
  load(hardState: HardState, confState: ConfState, applied: LogIndex): void {
    const storage = new LogStorage(this.#options.log, hardState, confState);
    this.#loadedHardState = hardState;
    const engine = createEngine(this.#options, storage, applied);
    this.#loaded = { engine, state: new EngineState(engine), storage };
    this.#logSender = new LogSender({
      ...this.#options,
      ...this.#loaded,
      input: (task) => this.#input(task),
    });
    // The window wraps the log sender, so that nothing is read for a follower whose window is full.
    patchSendWindow(this.#engine, this.#options);
    patchCommitResponses(this.#engine);
    patchCampaignCheck(this.#engine, this.#options.log);
    this.#ownRemoval = new OwnRemoval(this.#engine, this.#options.log);
    this.#applyPause = new ApplyPause(this.#engine, this.#options.isHeld ?? (() => false));
    this.#abstention = new Abstention(this.#engine, this.#options.isAbstaining ?? (() => false));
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
    return this.#wasOpened && this.#state.role === "leader";
  }

  /**
   * Whether this node is the leader and has applied all entries from earlier terms. A new leader appends no
   * commands until then. It must timestamp each command with the cluster's replicated clock, and an entry
   * that it has not applied yet might adjust that clock.
   */
  get isReadyLeader(): boolean {
    if (!this.isLeader) return false;
    const { applied, lastIndex, term } = this.#state;
    return applied === lastIndex || this.#state.termAt(applied + 1) === term;
  }

  /**
   * Whether this node can append commands to the Raft log now. It must be the leader, and have applied all
   * entries from earlier terms. It must also know the time on the cluster's replicated clock, to timestamp
   * the new entries.
   */
  get canAppend(): boolean {
    return this.isReadyLeader && (this.#options.dating === undefined || this.logTime() !== null);
  }

  /** The latest term in which this process has seen another node as leader, or 0 if it never has. */
  get followedTerm(): number {
    return this.#followedTerm;
  }

  /**
   * Returns the current time on the cluster's replicated clock, which timestamps log entries. Returns `null`
   * if this node has not learned that time yet. It must learn the time again whenever another node becomes
   * leader, because a new leader may reset the clock.
   */
  logTime(): LogTime | null {
    const time = this.#options.dating?.now() ?? null;
    return time !== null && time.term >= this.#followedTerm ? time : null;
  }

  /**
   * Whether this leader must transfer leadership, because an uncommitted entry in its log removes it from the
   * cluster. It commits nothing until then.
   *
   * If it committed its own removal, it could shut down before telling the other nodes. They would still
   * count it as a voter, and might be unable to elect a leader without it.
   */
  get mustHandOver(): boolean {
    return this.isLeader && this.#ownRemoval?.isPending() === true;
  }

  get leaderId(): NodeId | "" {
    return this.#wasOpened ? this.#state.leaderId : "";
  }

  /** The index of the last log entry, including entries that are not on disk yet. */
  get lastIndex(): LogIndex {
    return this.#state.lastIndex;
  }

  get lastTerm(): Term {
    return this.#state.lastTerm;
  }

  get term(): Term {
    return this.#state.term;
  }

  get commit(): LogIndex {
    return this.#state.commit;
  }

  get applied(): LogIndex {
    return this.#state.applied;
  }

  /**
   * Proposes `payload` as one Raft log entry. A leader appends it, and a follower forwards it to the leader.
   * Returns false if no leader is known or the append is rejected.
   *
   * Even an accepted proposal can be lost, so the caller must repeat it until the state machine has applied
   * it.
   */
  propose(payload: Uint8Array): boolean {
    if (this.isLeader) return this.append([payload]);
    if (!this.isOpen || this.leaderId === "") return false;
    const { transport, group } = this.#options;
    transport.send(this.leaderId, { kind: "proposal", group, payload });
    return true;
  }

  /**
   * Appends one Raft log entry per payload. Returns false, and appends nothing, in these cases:
   *
   * - This node is not the leader, or is transferring leadership.
   * - It has not yet applied all entries from earlier terms.
   * - Its log has too many uncommitted bytes.
   * - It does not yet know the cluster's time, which it needs to timestamp the entries.
   */
  append(payloads: readonly Uint8Array[]): boolean {
    const { dating } = this.#options;
    const time = dating && this.logTime();
    if (time === null || !this.isReadyLeader) return false;
    const batches = dating && time ? payloads.map((payload) => dating.dated(payload, time)) : payloads;
    return (
      this.#input((engine) =>
        appendEntries(
          engine,
          batches.map((data) => new pb.Entry({ data })),
        ),
      ) ?? false
    );
  }

  /**
   * Proposes a membership change, and returns the index of its entry. Returns `null` if this node is not the
   * leader, another change is in progress, or the Raft engine rejects the entry, as it does during a
   * leadership transfer.
   */
  proposeChange(change: MembershipChange): LogIndex | null {
    return this.#input((engine) => {
      if (!this.isLeader || this.#state.hasPendingChange) return null;
      const data = toEngineChange(change);
      checkMembershipChange(engine, data);
      const index = this.lastIndex + 1;
      return appendEntries(engine, [new pb.Entry({ type: pb.EntryType.EntryConfChangeV2, data })])
        ? index
        : null;
    });
  }

  tick(): void {
    this.#logSender?.release();
    this.#input((engine) => this.#electionClock.tick(engine, this.#state));
  }

  /**
   * Processes any Raft message from a peer except InstallSnapshot. The Raft library cannot safely take a
   * snapshot message while its last batch of output (a Ready) is being processed. Queue such a message, and
   * pass it to `step` between batches.
   */
  receive(message: PeerMessage): void {
    this.#input((engine) => {
      commitFromPreVote(engine, message);
      const checked = checkLeaderMessage(this.#state, message);
      if (checked !== null) this.step(checked);
    });
  }

  giveUpVoteIn(term: Term): void {
    this.#input(() => this.#abstention?.giveUpVoteIn(term));
  }

  hasSavedVoteIn(term: Term): boolean {
    return this.#abstention?.hasSavedVoteIn(term) === true;
  }

  /**
   * Starts a Raft ReadIndex request for a linearizable read. A later Ready returns the result, labeled with
   * `context`, which must be non-empty and unique to this attempt.
   *
   * Call this only on the leader. On a follower, the Raft engine forwards the request, and can return a stale
   * index if the request is repeated.
   */
  readIndex(context: string): void {
    this.#input((engine) => engine.readIndex(context));
  }

  transferLeader(peer: NodeId): void {
    this.#input((engine) => engine.transferLeader(peer));
  }

  reportUnreachable(peer: NodeId, hasHungUp = false): void {
    this.#input((engine) => {
      engine.reportUnreachable(peer);
      if (hasHungUp) this.#electionClock.hungUp(this.#state, peer);
    });
  }

  /**
   * Reports the outcome of a snapshot transfer to the Raft engine. Every outcome must be reported, because
   * the leader sends that peer no entries until then.
   */
  reportSnapshot(peer: NodeId, outcome: "installed" | "failed"): void {
    const status = outcome === "installed" ? SnapshotFinish : SnapshotFailure;
    this.#input((engine) => engine.reportSnapshot(peer, status));
  }

  /** Starts an election immediately. A sole voter uses this to avoid waiting for the election timeout. */
  campaign(): void {
    this.#engine.campaign();
  }

  /**
   * Passes a peer's message to the Raft engine. Unlike `receive`, it throws the engine's errors to the
   * caller. Never pass a snapshot message between `ready` and `advance`, when the engine cannot process it
   * safely.
   */
  step(message: PeerMessage): void {
    assertInvariant(
      message.snapshot === null || this.#pending === null,
      "a snapshot frame was stepped while a Ready was pending",
    );
    this.#engine.step(toEngineMessage(message));
  }

  /**
   * Sets the snapshot that the leader offers to a follower that needs entries which have already been
   * compacted.
   */
  offerSnapshot(meta: SnapshotMeta): void {
    assertInvariant(this.#loaded !== null, "the core is not loaded");
    this.#loaded.storage.snapshot = meta;
  }

  hasReady(): boolean {
    return this.#pending === null && this.#engine.hasReady();
  }

  /**
   * Returns the Raft engine's outstanding work. Only one Ready may be processed at a time, so call `advance`
   * before requesting the next.
   */
  ready(): CoreReady {
    assertInvariant(this.#pending === null, "a Ready was taken while another was pending");
    const ready = this.#engine.ready();
    this.#pending = ready;
    addCommitToPreVotes(this.#engine, ready);
    const hard = ready.hardState;
    return {
      hardState: hard.isEmptyHardState()
        ? null
        : {
            term: checkSafeInteger(hard.term, "term"),
            vote: hard.vote,
            commit: checkSafeInteger(hard.commit, "commit"),
          },
      entries: ready.entries.map(fromEngineEntry),
      snapshot: fromEngineSnapshot(ready.snapshot),
      messages: ready.messages.map(fromEngineMessage),
      committed: ready.committedEntries.map(fromEngineEntry),
      reads: ready.readStates.map((state) => ({ context: String(state.requestCtx), index: state.index })),
    };
  }

  /**
   * Removes and returns the queued AppendEntries messages that the leader may send while its own disk write
   * is still in progress. Returns none if this node is no longer the leader of `term`.
   *
   * `durable` is the last log index on this node's disk. A message with a higher commit index stays queued,
   * as do those behind it, because a crash could still lose the entries that it calls committed.
   */
  takeAppends(term: Term, durable: LogIndex): readonly PeerMessage[] {
    return this.isLeader && this.term === term ? takeQueuedAppends(this.#engine, durable) : [];
  }

  /**
   * Returns newly committed commands, so that the node can apply them while it is still writing later entries
   * to disk. The Raft library will not deliver them again.
   *
   * It returns nothing beyond `durable`, the last log index already on this node's disk, and nothing at all
   * if the current term is no longer `term`.
   */
  takeCommitted(term: Term, durable: LogIndex): readonly RaftEntry[] {
    const { log, applyBytesMax } = this.#options;
    const ready = this.#pending;
    assertInvariant(ready !== null, "entries were taken without a Ready");
    if (this.term !== term) return [];
    return takeCommittedCommands(this.#engine, ready, durable, (lo, hi) =>
      log.entries(lo, hi, applyBytesMax),
    );
  }

  /**
   * Applies a committed membership entry to the Raft engine. Returns the new membership, and the change that
   * was requested. `change` is `null` if the engine generated the entry itself.
   */
  applyConfChange(entry: RaftEntry): {
    readonly confState: ConfState;
    readonly change: MembershipChange | null;
  } {
    const { data } = toEngineEntry(entry);
    checkMembershipChange(this.#engine, data);
    // Decode the membership change from the original log entry. `data`, the Raft engine's copy, cannot be
    // used because `applyConfChange` erases part of it.
    return { confState: fromEngineConfState(this.#engine.applyConfChange(data)), change: changeOf(entry) };
  }

  /**
   * Notifies the Raft engine that the pending Ready has been persisted and sent. Its committed entries above
   * index `applied` are delivered again in a later Ready.
   */
  advance(applied: LogIndex = Number.POSITIVE_INFINITY): void {
    assertInvariant(this.#pending !== null, "advance without a Ready");
    const ready = this.#pending;
    this.#pending = null;
    this.#applyPause?.keepUnapplied(ready, applied);
    this.#abstention?.saved(ready);
    this.#engine.advance(ready);
  }

  /**
   * Returns the Raft status. On a leader this builds a map of all members, so per-entry code should use
   * `isLeader` and `leaderId` instead.
   */
  status(): CoreStatus {
    if (!this.#wasOpened) {
      const { term, commit } = this.#loadedHardState;
      const progress = NO_PROGRESS;
      return { role: "follower", leaderId: "", term, commit, applied: 0, progress, isTransferring: false };
    }
    const { role, leaderId, term, commit, applied, isTransferring } = this.#state;
    const progress = role === "leader" ? this.#state.progress() : NO_PROGRESS;
    return { role, leaderId, term, commit, applied, progress, isTransferring };
  }

  get #state(): EngineState {
    assertInvariant(this.#loaded !== null, "the core is not loaded");
    return this.#loaded.state;
  }

  get #engine(): Engine {
    assertInvariant(this.#loaded !== null, "the core is not loaded");
    return this.#loaded.engine;
  }

  /**
   * Runs `task`, a call into the Raft library, and returns its result. Returns `null` if Raft has not started
   * or has stopped. An exception stops the node, instead of reaching the socket handler or timer that made
   * the call.
   */
  #input<Result>(task: (engine: Engine) => Result): Result | null {
    if (!this.isOpen) return null;
    let result: Result | null = null;
    try {
      result = task(this.#engine);
      if (!this.isLeader && this.leaderId !== "") this.#followedTerm = this.#state.term;
    } catch (error) {
      this.#options.onBroken(error);
    }
    this.#options.onInput();
    return result;
  }
}
