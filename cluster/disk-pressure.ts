/**
 * Keeps a Raft member running when its disk is full. Members tell each other how much free space they have.
 *
 * A member with no room for an append or a snapshot still votes, but drops append messages. This is safe
 * because Raft tolerates message loss.
 *
 * Deleting data through the log cannot help that member, since it would first have to store all the entries
 * before the deletion. It recovers by installing a newer snapshot instead.
 *
 * To make room for that snapshot, the member may delete its own state. It does so only once a majority has
 * applied entries beyond the end of its log, and it appends nothing until the snapshot is installed. That
 * majority will not vote for its shorter log, so it cannot become leader without its state.
 */
import type { LogIndex, NodeId, PeerMessage } from "./base/types.js";
import type { Calls } from "./calls.js";
import { isCount, objectFields } from "./log/snapshot-meta.js";
import type { RaftCore } from "./raft-core.js";

/**
 * How a lack of disk space affects a member:
 * - "full": it rejects publishes.
 * - "paused": it has also had to stop replicating, and serves no clients until it has caught up.
 */
export type DiskState = "ok" | "full" | "paused";

export interface MemberDisk {
  readonly state: DiskState;
  /** The free space on the disk. This and `totalBytes` are 0 if the operating system does not report them. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/**
 * A member's memory limit and usage. The broker calculates these numbers, and the Raft layer only passes them
 * on to the other members.
 */
export interface MemberMemory {
  readonly limitBytes: number;
  /**
   * The bytes of memory that the replicated state used when the member had applied the log up to
   * `appliedIndex`.
   */
  readonly stateBytes: number;
  readonly clientBytes: number;
  readonly appliedIndex: LogIndex;
}

/**
 * The thresholds of free disk space that control whether a member accepts log entries, from highest to
 * lowest:
 * - "resume": a member that has stopped accepting entries starts again above this.
 * - "pause": a member normally stops accepting entries below this.
 * - "last": replaces both of those if the cluster needs this member for a quorum.
 */
export type FreeSpaceThreshold = "resume" | "pause" | "last";

/**
 * The callbacks that the Raft layer uses to cope with a full disk. They report this member's free space, and
 * can delete its state machine's data to make room for a snapshot.
 */
export interface Space {
  disk(): MemberDisk;
  memory?(): MemberMemory;
  /**
   * Returns by how many bytes the free disk space exceeds the threshold named by `floor`. The result is
   * negative if the free space is below that threshold.
   */
  bytesAbove(floor: FreeSpaceThreshold): number;
  /**
   * Returns the reduced size limit that applies to the Raft log because the disk is nearly full. Returns
   * `null` if there is enough space.
   */
  tightLogBytes(): number | null;
  /** Returns the disk space that a peer would need to install a snapshot taken now. */
  snapshotBytes(): number;
  /**
   * Returns how many bytes of disk space this member would gain by deleting its state machine's data, as
   * `shed` does.
   */
  sheddableBytes(): number;
  /**
   * Frees disk space by deleting most of the state machine's data, after durably recording that the state
   * must be restored from a snapshot. Never rejects.
   */
  shed(): Promise<void>;
  /**
   * Returns whether this member needs a snapshot from a peer because it has deleted its own state to free
   * disk space. This is recorded on disk, so it stays true after a restart.
   */
  needsSnapshot(): boolean;
  /**
   * Called with `true` when the member pauses replication for lack of disk space, and with `false` once it
   * has caught up again.
   */
  onPaused(isPaused: boolean): void;
}

export interface DiskPressureOptions {
  readonly id: NodeId;
  /**
   * Reports this member's disk usage. If it is `undefined`, the member accepts log entries without checking
   * for free space, and does not tell its peers about its disk.
   */
  readonly space: Space | undefined;
  readonly calls: Pick<Calls, "call" | "handle">;
  readonly core: Pick<RaftCore, "isLeader" | "leaderId" | "applied" | "lastIndex" | "transferLeader">;
  readonly members: () => { readonly voters: readonly NodeId[]; readonly learners: readonly NodeId[] };
  readonly isAlive: (member: NodeId) => boolean;
  readonly isReceiving: () => boolean;
  /** Resolves once this member has applied every entry committed before the call. See `Reads.barrier`. */
  readonly barrier: () => Promise<void>;
  /** Requests a new snapshot even if the state has not changed, followed by log compaction. */
  readonly refreshSnapshot: () => void;
}

interface Report extends MemberDisk {
  readonly applied: LogIndex;
  readonly snapshotBytes: number;
  readonly dropsAppends: boolean;
  readonly wantsSnapshot: boolean;
}

const METHOD = "room";
const TIMEOUT_MS = 1_000;
/**
 * How often a member sends its disk usage to its peers, in Raft ticks. An important change, such as the disk
 * becoming full, is sent on the next tick.
 */
const REPORT_TICKS = 20;
/**
 * How many Raft ticks a member waits before it repeats an expensive attempt to recover from a full disk. Such
 * attempts include transferring leadership, taking a snapshot, and making the leader resend entries.
 */
const RETRY_TICKS = 60;
/**
 * The factor by which a log entry's size is multiplied when reserving disk space for it. A published payload
 * is written up to three times: to the Raft log, to its topic's history and, if it is retained, as the
 * topic's retained message.
 */
export const COPIES = 3;
/**
 * The largest append that a member accepts despite a full disk, if the cluster needs that member for a
 * quorum. This lets delete commands, which are small, still commit and free up space.
 */
const SMALL_BYTES = 4096;
/**
 * An upper bound on the bytes that applying log entries writes between two checks of the free disk space. The
 * space is checked each time the state machine takes a break from applying (`StateMachine.rest`).
 */
const STEP_BYTES = 32 * 1024 * 1024;
/**
 * The numbers that etcd's Raft gives to four message types. A member may drop these messages while its disk
 * is full.
 */
const MSG = { append: 3, heartbeatResponse: 9, timeoutNow: 14, preVote: 17 } as const;

export class DiskPressure {
  readonly #options: DiskPressureOptions;
  readonly #reports = new Map<NodeId, Report>();
  readonly #memories = new Map<NodeId, MemberMemory>();
  /**
   * The log entries that this member has accepted but not yet applied, as the last index and size of each
   * batch. They will still cause disk writes, so space is reserved for them.
   */
  #admitted: { readonly index: LogIndex; readonly bytes: number }[] = [];
  /**
   * If this member is dropping Raft appends because its disk is full, the number of bytes that it needs in
   * order to continue. Otherwise `null`.
   */
  #lackedBytes: number | null = null;
  #isPaused = false;
  #holdsEntries = false;
  /** Whether the other live voters that have free disk space form a majority without this member. */
  #isDispensable = false;
  #isGroupFull = false;
  #wantsSnapshot = false;
  #isShedding = false;
  #isCatchingUp = false;
  #lastReported = "";
  #ticks = 0;
  readonly #dueAtTick = { handover: 0, refresh: 0, offer: 0, heartbeat: 0, shed: 0 };

  constructor(options: DiskPressureOptions) {
    this.#options = options;
    options.calls.handle(METHOD, async (from, params) => {
      const report = reportOf(params);
      if (report === null) return {};
      this.#reports.set(from, report);
      const memory = memoryOf(params);
      if (memory === null) this.#memories.delete(from);
      else this.#memories.set(from, memory);
      this.#count();
      if (report.wantsSnapshot && options.core.isLeader && this.#isDue("refresh")) options.refreshSnapshot();
      return {};
    });
  }

  /**
   * Whether this member has fallen behind because its disk was full. This becomes true when there is no room
   * to append entries, apply them or download a snapshot. It stays true until the member accepts appends
   * again and has caught up with the leader.
   */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  /**
   * Whether this member has stopped replicating because its disk is full, and the cluster cannot commit
   * without it. Not even a delete command can commit then, so the member may have to free space by removing
   * old messages on its own.
   */
  get isPausedAndNeeded(): boolean {
    return this.#isPaused && !this.#isDispensable;
  }

  /**
   * Whether so many voters have full disks that those with free space are not a majority. The little space
   * that remains must then be saved for delete commands, so that the cluster can recover.
   */
  get isGroupFull(): boolean {
    return this.#isGroupFull;
  }

  /**
   * Whether this member has stopped applying committed entries because its disk is nearly full. It resumes
   * once space has been freed or it has installed a peer's snapshot. It also resumes if it becomes the
   * leader, or if full disks leave too few voters with free space for a majority.
   */
  get holdsEntries(): boolean {
    return this.#holdsEntries;
  }

  /**
   * The memory limit and usage that each peer last reported. Peers on older releases do not report them.
   *
   * A peer that is down stays listed, with `clientBytes` set to 0. Its limit still matters, because it must
   * be able to load the replicated state when it returns.
   */
  get memories(): ReadonlyMap<NodeId, MemberMemory> {
    return this.#memories;
  }

  /** Returns the disk usage of this member and of every live peer that reports it. */
  disks(): ReadonlyMap<NodeId, MemberDisk> {
    const disks = new Map<NodeId, MemberDisk>();
    const { voters, learners } = this.#options.members();
    for (const member of [...voters, ...learners]) {
      const disk = this.diskOf(member);
      if (disk !== undefined) disks.set(member, disk);
    }
    return disks;
  }

  diskOf(member: NodeId): MemberDisk | undefined {
    const { id, space, isAlive } = this.#options;
    const disk = member === id ? space?.disk() : this.#reports.get(member);
    if (disk === undefined || !isAlive(member)) return undefined;
    const state = member === id && this.#isPaused ? "paused" : disk.state;
    return { state, freeBytes: disk.freeBytes, totalBytes: disk.totalBytes };
  }

  /**
   * Returns whether the leader should keep the log entries that a lagging `member` needs, instead of
   * compacting them. It should, with two exceptions for a member that is dropping appends for lack of disk
   * space:
   * - The member has asked for a snapshot, so it no longer needs the entries.
   * - The leader is running out of disk space too.
   */
  keepsLogFor(member: NodeId): boolean {
    const report = this.#reports.get(member);
    if (report?.dropsAppends !== true) return true;
    return !report.wantsSnapshot && this.#options.space?.tightLogBytes() === null;
  }

  /**
   * Checks an incoming Raft message against the free disk space. If its entries fit, reserves space for them
   * and returns true. If not, returns false, and the caller must drop the message. Later appends may then be
   * dropped too, until space is freed.
   */
  admits(message: PeerMessage): boolean {
    const { kind, index, entries, snapshot } = message;
    if (this.#dropsAppends) {
      if (snapshot !== null) return !this.#isShedding && this.#isDue("offer");
      // The disk is full, so drop appends and leadership transfers. Let an append through only if it would
      // leave a gap in the log. Raft rejects such an append without writing it, and the rejection tells the
      // leader where this member's log ends.
      return kind === MSG.append ? index > this.#options.core.lastIndex : kind !== MSG.timeoutNow;
    }
    if (entries.length === 0 || index > this.#options.core.lastIndex) return true;
    const bytes = entries.reduce((sum, { data }) => sum + data.byteLength, 0);
    if (this.#reserve(index + entries.length, bytes, this.#floor("pause"), index)) return true;
    // This append does not fit on disk, so drop it. Stop accepting further appends only if no space is
    // reserved for unapplied entries. Those reservations are pessimistic, so once they are released, the
    // leader's retry may fit.
    if (this.#admitted.length === 0) this.#pause(COPIES * bytes);
    return false;
  }

  /**
   * On the leader, reserves disk space for a proposal that a follower forwarded. Returns false if the
   * proposal does not fit or this node is not the leader.
   */
  admitsProposal({ byteLength }: Uint8Array): boolean {
    const { isLeader, lastIndex } = this.#options.core;
    return isLeader && this.#reserve(lastIndex + 1, byteLength, "last", lastIndex + 1);
  }

  /**
   * Returns whether the disk has room to download a snapshot of size `bytes`. If not, this member also stops
   * accepting log entries until space is freed.
   */
  admitsSnapshot(bytes: number): boolean {
    const { space } = this.#options;
    if (space === undefined || bytes <= space.bytesAbove(this.#floor("pause"))) return true;
    this.#pause(bytes);
    return false;
  }

  /**
   * Returns whether an outgoing Raft message may be sent. A member that is dropping appends for lack of disk
   * space suppresses two kinds, unless the cluster needs it for a quorum:
   * - Pre-votes, so that it cannot become leader.
   * - Most heartbeat responses, because each makes the leader resend entries that this member cannot store.
   *   These are not suppressed while the member is asking for a snapshot.
   */
  maySend({ kind }: PeerMessage): boolean {
    if (!this.#dropsAppends || !this.#isDispensable) return true;
    if (kind === MSG.heartbeatResponse) return this.#wantsSnapshot || this.#isDue("heartbeat");
    return kind !== MSG.preVote;
  }

  /**
   * Checks the free disk space between batches of applied entries, and stops applying if it is too low.
   * Checking when entries are appended is not enough, because applying one can write far more than its own
   * size.
   *
   * The leader never stops, and no member stops if full disks leave too few voters with free space for a
   * majority. Applying must go on then, because a later entry may be the delete command that frees the disks.
   */
  stepEnded(): void {
    const { space, core } = this.#options;
    if (space === undefined || space.bytesAbove("pause") >= 0) return;
    this.#count();
    if (this.#isGroupFull || core.isLeader || this.#options.members().voters.length === 1) return;
    this.#holdsEntries = true;
    this.#pause(this.#isDispensable ? 0 : STEP_BYTES);
  }

  /**
   * Called after this member has installed a snapshot from a peer. If a full disk had made it drop Raft
   * appends, it now accepts them again.
   */
  installed(): void {
    this.#lackedBytes = null;
  }

  tick(): void {
    const { space, core } = this.#options;
    if (space === undefined) return;
    this.#ticks += 1;
    this.#count();
    this.#wantsSnapshot = false;
    if (space.needsSnapshot()) this.#pause(Number.POSITIVE_INFINITY);
    if (this.#lackedBytes !== null) this.#tryResume(space, this.#lackedBytes);
    else if (this.#isPaused && !this.#isCatchingUp) void this.#catchUp(space);
    if (this.#lackedBytes === null || this.#isGroupFull) this.#holdsEntries = false;
    if (core.isLeader && this.#isDispensable && space.disk().state !== "ok") this.#handOver();
    this.#sendReports(space);
  }

  get #dropsAppends(): boolean {
    return this.#lackedBytes !== null || this.#options.space?.needsSnapshot() === true;
  }

  #floor(unlessNeeded: FreeSpaceThreshold): FreeSpaceThreshold {
    return this.#isDispensable ? unlessNeeded : "last";
  }

  /**
   * Reserves disk space for a batch of log entries of total size `bytes`. Returns false if that would leave
   * less free space than the threshold `floor`. At the lowest threshold, "last", a batch of up to
   * `SMALL_BYTES` is always accepted.
   *
   * The batch follows the log index `after` and ends at `index`. It replaces any existing entries beyond
   * `after`, so their reservations are released.
   */
  #reserve(index: LogIndex, bytes: number, floor: FreeSpaceThreshold, after: LogIndex): boolean {
    const { space, core } = this.#options;
    if (space === undefined) return true;
    this.#admitted = this.#admitted.filter((each) => each.index > core.applied && each.index <= after);
    const reservedBytes = COPIES * this.#admitted.reduce((sum, each) => sum + each.bytes, bytes);
    if (reservedBytes > space.bytesAbove(floor) && (floor !== "last" || bytes > SMALL_BYTES)) return false;
    this.#admitted.push({ index, bytes });
    return true;
  }

  #pause(lackedBytes: number): void {
    this.#lackedBytes = lackedBytes;
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.#options.space?.onPaused(true);
  }

  #tryResume(space: Space, lackedBytes: number): void {
    const { core, isReceiving } = this.#options;
    if (this.#isShedding || isReceiving()) return;
    const spareBytes = space.bytesAbove(this.#floor("resume"));
    const isSmall = !this.#isDispensable && lackedBytes <= COPIES * SMALL_BYTES;
    // A member must resume despite its full disk in two cases:
    // - It is the leader.
    // - It stopped applying entries, but the voters with free space are not a majority. Without this member,
    //   the cluster could not commit a delete command to free the disks.
    const isNeeded = core.isLeader || (this.#holdsEntries && this.#isGroupFull);
    if (!space.needsSnapshot() && (lackedBytes <= spareBytes || isSmall || isNeeded)) {
      this.#lackedBytes = null;
      return;
    }
    const leader = this.#reports.get(core.leaderId);
    if (leader === undefined || leader.applied <= core.lastIndex) return;
    this.#wantsSnapshot = leader.snapshotBytes <= spareBytes;
    if (this.#wantsSnapshot || leader.snapshotBytes > spareBytes + space.sheddableBytes()) return;
    if (!this.#isMajority(this.#liveVoters().filter((voter) => this.#isAhead(voter)))) return;
    if (!this.#isDue("shed")) return;
    this.#isShedding = true;
    void space.shed().then(() => {
      this.#isShedding = false;
    });
  }

  /**
   * Returns whether `peer` is still accepting appends and has applied entries beyond the end of this member's
   * log. If that holds for a majority, this member can safely delete its own data to make room for a
   * snapshot.
   */
  #isAhead(peer: NodeId): boolean {
    const report = this.#reports.get(peer);
    return report !== undefined && !report.dropsAppends && report.applied > this.#options.core.lastIndex;
  }

  async #catchUp(space: Space): Promise<void> {
    this.#isCatchingUp = true;
    const isCurrent = await this.#options.barrier().then(
      () => true,
      () => false,
    );
    this.#isCatchingUp = false;
    if (!isCurrent || this.#dropsAppends) return;
    this.#isPaused = false;
    space.onPaused(false);
  }

  #handOver(): void {
    const applied = (voter: NodeId): LogIndex => this.#reports.get(voter)?.applied ?? 0;
    const [furthest] = this.#votersWithFreeSpace().sort((a, b) => applied(b) - applied(a));
    if (furthest !== undefined && this.#isDue("handover")) this.#options.core.transferLeader(furthest);
  }

  #count(): void {
    const withFreeSpace = this.#votersWithFreeSpace();
    this.#isDispensable = this.#isMajority(withFreeSpace.filter((voter) => voter !== this.#options.id));
    this.#isGroupFull = !this.#isMajority(withFreeSpace) && this.#isMajority(this.#liveVoters());
  }

  #liveVoters(): NodeId[] {
    return this.#options.members().voters.filter((voter) => this.#options.isAlive(voter));
  }

  /**
   * Returns the reachable voters whose disks are not full. A voter that has not reported its disk usage, such
   * as one on an older release, is included.
   */
  #votersWithFreeSpace(): NodeId[] {
    return this.#liveVoters().filter((voter) => (this.diskOf(voter)?.state ?? "ok") === "ok");
  }

  #isMajority(voters: readonly NodeId[]): boolean {
    return voters.length > this.#options.members().voters.length / 2;
  }

  #isDue(attempt: "handover" | "refresh" | "offer" | "heartbeat" | "shed"): boolean {
    if (this.#ticks < this.#dueAtTick[attempt]) return false;
    this.#dueAtTick[attempt] = this.#ticks + RETRY_TICKS;
    return true;
  }

  #sendReports(space: Space): void {
    const { id, calls, core, members, isAlive } = this.#options;
    const disk = this.diskOf(id);
    const dropsAppends = this.#dropsAppends;
    const wantsSnapshot = this.#wantsSnapshot;
    const news = `${disk?.state} ${dropsAppends} ${wantsSnapshot}`;
    if (news === this.#lastReported && this.#ticks % REPORT_TICKS !== 0) return;
    this.#lastReported = news;
    const snapshotBytes = space.snapshotBytes();
    const report = { ...disk, applied: core.applied, snapshotBytes, dropsAppends, wantsSnapshot };
    const memory = space.memory?.();
    const peers = [...members().voters, ...members().learners];
    for (const [peer, known] of this.#memories) {
      if (!peers.includes(peer)) this.#memories.delete(peer);
      else if (!isAlive(peer)) this.#memories.set(peer, { ...known, clientBytes: 0 });
    }
    for (const peer of peers) {
      // Forget the disk usage that a peer reported once that peer is down. It may come back with a different
      // disk or software release.
      if (!isAlive(peer)) this.#reports.delete(peer);
      else if (peer !== id)
        calls.call(peer, METHOD, { ...report, memory }, { timeoutMs: TIMEOUT_MS }).catch(() => undefined);
    }
  }
}

function memoryOf(params: unknown): MemberMemory | null {
  const { limitBytes, stateBytes, clientBytes, appliedIndex } = objectFields(objectFields(params)["memory"]);
  if (!isCount(limitBytes) || !isCount(stateBytes) || !isCount(clientBytes) || !isCount(appliedIndex))
    return null;
  return { limitBytes, stateBytes, clientBytes, appliedIndex };
}

/** Parses a peer's disk report. Returns `null` if it is malformed. */
function reportOf(params: unknown): Report | null {
  const { state, freeBytes, totalBytes, applied, snapshotBytes, dropsAppends, wantsSnapshot } =
    objectFields(params);
  if (state !== "ok" && state !== "full" && state !== "paused") return null;
  if (!isCount(freeBytes) || !isCount(totalBytes) || !isCount(applied) || !isCount(snapshotBytes))
    return null;
  const flags = { dropsAppends: dropsAppends === true, wantsSnapshot: wantsSnapshot === true };
  return { state, freeBytes, totalBytes, applied, snapshotBytes, ...flags };
}
