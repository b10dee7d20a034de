/**
 * Keeps a member running when its disk is full. Members report their free space to each other. A member that
 * has no space for an append or a snapshot pauses: it still votes, but drops append messages. This is safe
 * because Raft tolerates message loss.
 *
 * Later log entries may delete data, but the paused member cannot reach them without storing the earlier
 * ones. It therefore recovers by installing a snapshot.
 *
 * To make room for the snapshot, the member may have to delete ("shed") its own data. It does so only once a
 * majority has applied an entry beyond the end of its log. It then appends nothing until the snapshot is
 * installed. Its log stays too short to win an election, so it never leads without its data.
 */
import type { LogIndex, NodeId, PeerMessage } from "./base/types.js";
import type { Calls } from "./calls.js";
import { isCount, objectFields } from "./log/snapshot-meta.js";
import type { RaftCore } from "./raft-core.js";

/**
 * The state of a member's disk. When "full", the member rejects publishes. When "paused", it is also missing
 * log entries and serves no clients.
 */
export type DiskState = "ok" | "full" | "paused";

export interface MemberDisk {
  readonly state: DiskState;
  /** The free space on the disk. This and `totalBytes` are 0 if the operating system does not report them. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/**
 * A member's memory usage, as calculated by the application. The replication layer only forwards it to peers.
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
 * Names one of three levels of free disk space. A member stops accepting log entries below the "pause" level,
 * and starts again above "resume". If the cluster has no quorum without it, it continues down to the lowest
 * level, "last".
 */
export type FreeSpaceThreshold = "resume" | "pause" | "last";

/**
 * The interface through which replication checks this member's disk space and frees the space used by the
 * state machine's data.
 */
export interface Space {
  disk(): MemberDisk;
  memory?(): MemberMemory;
  /**
   * Returns how many more bytes can be written before the free disk space drops to the level `floor`. The
   * result is negative if it is already lower.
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
   * Returns the disk space that `shed` would free by deleting the state machine's data to make room for a
   * snapshot.
   */
  sheddableBytes(): number;
  /**
   * Frees disk space by deleting most of the state machine's data, after durably recording that the state
   * must be restored from a snapshot. Never rejects.
   */
  shed(): Promise<void>;
  /**
   * Returns whether this member has deleted its state machine's data to free disk space, and is still waiting
   * for a peer's snapshot to replace it. The flag survives restarts.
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
   * Provides this member's disk usage. If it is `undefined`, the member never pauses and sends no disk
   * reports to its peers.
   */
  readonly space: Space | undefined;
  readonly calls: Pick<Calls, "call" | "handle">;
  readonly core: Pick<RaftCore, "isLeader" | "leaderId" | "applied" | "lastIndex" | "transferLeader">;
  readonly members: () => { readonly voters: readonly NodeId[]; readonly learners: readonly NodeId[] };
  readonly isAlive: (member: NodeId) => boolean;
  readonly isReceiving: () => boolean;
  /** Resolves once this member has applied every entry committed before the call. See `Reads.barrier`. */
  readonly barrier: () => Promise<void>;
  /** Takes a snapshot now, and compacts the log up to the snapshot's index. */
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
/** The number of ticks between disk reports to peers while the disk state is unchanged. */
const REPORT_TICKS = 20;
/**
 * The minimum number of Raft ticks between repeats of a costly reaction to a full disk. Examples are
 * transferring leadership, taking a snapshot, and making the leader resend entries.
 */
const RETRY_TICKS = 60;
/**
 * The number of times that an entry's payload may be stored on disk: in the Raft log, in the message store
 * and, for retained messages, in the state store.
 */
export const COPIES = 3;
/**
 * A member with a full disk still accepts appends up to this size if the cluster has no quorum without it.
 * Such a small entry may be a delete command that frees the disk.
 */
const SMALL_BYTES = 4096;
/**
 * An upper bound on the bytes that the state machine writes to disk in one uninterrupted run of applying
 * entries. A run ends when it applies backpressure through `StateMachine.rest`.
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
   * The disk space reservations of entries that were accepted but not yet applied, and so are not fully on
   * disk.
   */
  #admitted: { readonly index: LogIndex; readonly bytes: number }[] = [];
  /**
   * The disk space needed by the append or snapshot that did not fit, or `null` while appends are accepted.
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
   * Whether this member is paused for lack of disk space. It is paused from the first entry that does not fit
   * until it has caught up again.
   */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  /**
   * Whether a full disk has stopped this member from replicating, and the other voters with free space are no
   * majority. No deletion can then be committed, so removing old messages locally may be the only way to free
   * the disk.
   */
  get isPausedAndNeeded(): boolean {
    return this.#isPaused && !this.#isDispensable;
  }

  /**
   * Whether fewer than a majority of voters have free disk space. What little space remains must then be kept
   * for log entries that delete data.
   */
  get isGroupFull(): boolean {
    return this.#isGroupFull;
  }

  /**
   * Whether this member has stopped applying committed entries because its disk is nearly full. It resumes
   * once space is freed, by removing old messages locally or by installing a snapshot.
   */
  get holdsEntries(): boolean {
    return this.#holdsEntries;
  }

  /**
   * The memory usage that each peer last reported; older releases report none. A peer that is down stays
   * listed, because the replicated state must still fit in its memory when it returns. Its memory for clients
   * counts as 0.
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
   * Returns whether the leader should postpone log compaction for a lagging `member`. Normally it should. If
   * the member's disk is full, it should not once the member asks for a snapshot or the leader's own disk
   * runs low.
   */
  keepsLogFor(member: NodeId): boolean {
    const report = this.#reports.get(member);
    if (report?.dropsAppends !== true) return true;
    return !report.wantsSnapshot && this.#options.space?.tightLogBytes() === null;
  }

  /**
   * Returns false if an incoming Raft message must be dropped for lack of disk space. Otherwise reserves
   * space for its entries. If they do not fit, this member may stop accepting appends until space is freed.
   */
  admits(message: PeerMessage): boolean {
    const { kind, index, entries, snapshot } = message;
    if (this.#dropsAppends) {
      if (snapshot !== null) return !this.#isShedding && this.#isDue("offer");
      // The disk is full, so drop any append that Raft could store. An append that starts beyond the end of
      // the log may pass: Raft rejects it, which tells the leader this member's last index.
      return kind === MSG.append ? index > this.#options.core.lastIndex : kind !== MSG.timeoutNow;
    }
    if (entries.length === 0 || index > this.#options.core.lastIndex) return true;
    const bytes = entries.reduce((sum, { data }) => sum + data.byteLength, 0);
    if (this.#reserve(index + entries.length, bytes, this.#floor("pause"), index)) return true;
    // The append does not fit on disk. Do not pause replication while earlier entries still have space
    // reserved: once they are applied, the leader's retry may fit.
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
   * Returns whether there is disk space to download a snapshot of this size. Pauses this member if there is
   * not.
   */
  admitsSnapshot(bytes: number): boolean {
    const { space } = this.#options;
    if (space === undefined || bytes <= space.bytesAbove(this.#floor("pause"))) return true;
    this.#pause(bytes);
    return false;
  }

  /**
   * Returns false if an outgoing Raft message should be dropped because this member's disk is full. Pre-votes
   * are dropped, so that it starts no election. So are most heartbeat responses, because each makes the
   * leader resend entries. Nothing is dropped if the cluster needs this member for a quorum.
   */
  maySend({ kind }: PeerMessage): boolean {
    if (!this.#dropsAppends || !this.#isDispensable) return true;
    if (kind === MSG.heartbeatResponse) return this.#wantsSnapshot || this.#isDue("heartbeat");
    return kind !== MSG.preVote;
  }

  /**
   * Stops applying committed entries if disk space has run low. Called each time the state machine's
   * backpressure ends. The check is needed because applying an entry can write far more than its size in the
   * log.
   *
   * The leader keeps applying, and so does every member if no majority has free space. One of the entries may
   * be a delete command that frees the disk.
   */
  stepEnded(): void {
    const { space, core } = this.#options;
    if (space === undefined || space.bytesAbove("pause") >= 0) return;
    this.#count();
    if (this.#isGroupFull || core.isLeader || this.#options.members().voters.length === 1) return;
    this.#holdsEntries = true;
    this.#pause(this.#isDispensable ? 0 : STEP_BYTES);
  }

  /** Resumes accepting appends. Called after a snapshot from a peer has been installed. */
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
   * Reserves disk space for new log entries that total `bytes` and end at `index`. Returns false if free
   * space would drop below the level `floor`. The new entries overwrite the log beyond index `after`, so
   * earlier reservations for that part are dropped.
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
    // Accept appends again despite the full disk if this member is the leader. Also do so if it stopped
    // applying entries and has since learned that no majority has free space. It must then help to commit a
    // delete command that frees all the disks.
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
   * Returns whether `peer` has all of this member's data: it has applied entries beyond the end of this
   * member's log. Returns false if a full disk has stopped the peer from accepting appends.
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
   * Returns the live voters that have free disk space. A voter whose release sends no disk reports is assumed
   * to have space.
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
