/**
 * Keeps a Raft member running when its disk is full. Members tell each other how much free space they have.
 *
 * A member with no room for an append or a snapshot still votes, but drops append messages. This is safe
 * because Raft tolerates message loss.
 *
 * If a user then deletes data, the full member gains nothing: the delete command is a log entry, and the
 * member has no room for the entries before it. It recovers by installing a snapshot taken after the deletion
 * instead.
 *
 * To make room for that snapshot, the member may delete its state machine's data. It must not become leader
 * without that data. So it first waits until a majority has applied entries beyond the end of its log, and
 * then appends nothing until the snapshot is installed. That majority will not vote for a candidate whose log
 * is behind their own.
 */
import type { LogIndex, NodeId, PeerMessage } from "./base/types.ts";
import type { Calls } from "./calls.ts";
import type { RaftCore } from "./engine/raft-core.ts";
import { isCount, objectFields } from "./log/snapshot-meta.ts";

/**
 * How a lack of disk space affects a member:
 * - "full": space is low, so it rejects publishes, but it still replicates the Raft log.
 * - "paused": it ran out of space for replication too. It serves no clients until it has space again and has
 *   caught up with the leader.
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
   * The bytes of memory that the member's copy of the replicated state uses. `appliedIndex` is the log index
   * at which this was measured, which shows whose measurement is more recent.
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
 * - "last": a member that the cluster needs for a quorum keeps accepting entries down to this.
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
   * Deletes most of this member's state machine data, to make room on a full disk for a snapshot from the
   * leader. It first records on disk that a snapshot is needed, so that a restart does not use the incomplete
   * data. Never rejects.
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
  readonly core: Pick<RaftCore, "isLeader" | "leaderId" | "applied" | "lastIndex">;
  readonly members: () => { readonly voters: readonly NodeId[]; readonly learners: readonly NodeId[] };
  readonly isAlive: (member: NodeId) => boolean;
  readonly isReceiving: () => boolean;
  /** Resolves once this member has applied every entry committed before the call. See `Reads.barrier`. */
  readonly barrier: () => Promise<void>;
  /**
   * Makes this member take a new snapshot, even if its state has not changed, and then compact its log.
   * Called on the leader when a follower with a full disk asks to catch up from a snapshot.
   */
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
 * attempts include taking a snapshot, and making the leader resend entries.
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
 * The most disk space that applying one batch of committed Raft entries is expected to use. Free space is not
 * checked during a batch. So a follower that a full disk has stopped, and that is needed for a quorum, waits
 * for this much room before it applies entries again.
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
   * While this member is dropping Raft appends because its disk is full, the bytes of disk space that it is
   * waiting for. For example, this is the size of a snapshot that did not fit. It is `null` if the member is
   * not waiting for space.
   */
  #lackedBytes: number | null = null;
  #isPaused = false;
  #holdsEntries = false;
  /**
   * Whether the cluster can commit without this member, because a majority of the voters are other members
   * that are reachable and have free disk space.
   */
  #isDispensable = false;
  #isGroupFull = false;
  #wantsSnapshot = false;
  #isShedding = false;
  #isCatchingUp = false;
  #lastReported = "";
  #ticks = 0;
  readonly #dueAtTick = { refresh: 0, offer: 0, heartbeat: 0, shed: 0 };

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
   * Whether this member has stopped replicating because its disk is full, and the cluster has no quorum
   * without it. Nothing can commit then, not even a command that would delete data. To free space, the member
   * must expire old messages by its own clock, without waiting for the Raft log.
   */
  get isPausedAndNeeded(): boolean {
    return this.#isPaused && !this.#isDispensable;
  }

  /**
   * Whether the cluster as a whole is out of disk space: a majority of the voters is reachable, but fewer
   * than a majority have room for new messages. The last of the disk space must then be saved for log entries
   * that delete data, so that the cluster can recover.
   */
  get isGroupFull(): boolean {
    return this.#isGroupFull;
  }

  /**
   * Whether this member has stopped applying committed entries because its disk is nearly full. It resumes in
   * any of these cases:
   * - Space has been freed, or it has installed a peer's snapshot.
   * - It becomes the leader.
   * - So many disks are full that the voters with free space are not a majority. The cluster then needs full
   *   members to process the commands that delete data.
   */
  get holdsEntries(): boolean {
    return this.#holdsEntries;
  }

  /**
   * The memory limit and usage that each peer last reported.
   *
   * A peer that is down stays listed, because the replicated state must still fit in its memory when it
   * returns. Its memory for client connections (`clientBytes`) is set to 0.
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
      // The disk is full, so drop appends and leadership transfers. The exception is an append whose previous
      // index is beyond the end of this member's log. It needs no space, because Raft's consistency check
      // rejects it. The leader learns from that rejection where this member's log ends.
      return kind === MSG.append ? index > this.#options.core.lastIndex : kind !== MSG.timeoutNow;
    }
    if (entries.length === 0 || index > this.#options.core.lastIndex) return true;
    const bytes = entries.reduce((sum, { data }) => sum + data.byteLength, 0);
    if (this.#reserve(index + entries.length, bytes, this.#floor("pause"), index)) return true;
    // This append does not fit on disk. Pause replication, unless space is still reserved for earlier appends
    // (`#admitted`). Those reservations assume the worst case, so there may be room again once their entries
    // are applied.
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
   * Returns whether an outgoing Raft message may be sent. A member with a full disk withholds two kinds,
   * provided that the others form a quorum without it:
   * - Pre-votes, so that it cannot become leader.
   * - Most heartbeat responses, which would make the leader resend entries that do not fit. They are all sent
   *   if the member wants a snapshot, because the leader waits for a response before sending one.
   */
  maySend({ kind }: PeerMessage): boolean {
    if (!this.#dropsAppends || !this.#isDispensable) return true;
    if (kind === MSG.heartbeatResponse) return this.#wantsSnapshot || this.#isDue("heartbeat");
    return kind !== MSG.preVote;
  }

  /**
   * Called after each batch of applied entries. Stops this member from applying more if its disk is nearly
   * full. The earlier check, when entries are appended, is not enough: applying a small entry can write a lot
   * of data.
   *
   * The leader never stops. Nor does a follower if the voters with free space are too few to form a majority.
   * Stopping would then block the whole cluster, including the delete commands that could free space.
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
    const { space } = this.#options;
    if (space === undefined) return;
    this.#ticks += 1;
    this.#count();
    this.#wantsSnapshot = false;
    if (space.needsSnapshot()) this.#pause(Number.POSITIVE_INFINITY);
    if (this.#lackedBytes !== null) this.#tryResume(space, this.#lackedBytes);
    else if (this.#isPaused && !this.#isCatchingUp) void this.#catchUp(space);
    if (this.#lackedBytes === null || this.#isGroupFull) this.#holdsEntries = false;
    this.#sendReports(space);
  }

  get #dropsAppends(): boolean {
    return this.#lackedBytes !== null || this.#options.space?.needsSnapshot() === true;
  }

  #floor(unlessNeeded: FreeSpaceThreshold): FreeSpaceThreshold {
    return this.#isDispensable ? unlessNeeded : "last";
  }

  /**
   * Reserves disk space for the log entries `after + 1` to `index`, whose total size is `bytes`. Returns
   * false if too little space would be left. `floor` names how much must stay free.
   *
   * A member that is needed for a quorum passes "last", the lowest amount. Small entries then always fit, so
   * that commands that delete data can still commit.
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
    // Decide whether this member must resume work despite its full disk, since otherwise not even a command
    // that deletes data could commit. The leader always must. A follower that has stopped applying entries
    // (`#holdsEntries`) must if the voters with free space are not a majority (`#isGroupFull`).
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
   * log. Such a peer will not vote for this member. If a majority is ahead, this member cannot become leader,
   * so it can safely delete its data to make room for a snapshot.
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

  #count(): void {
    const withFreeSpace = this.#votersWithFreeSpace();
    this.#isDispensable = this.#isMajority(withFreeSpace.filter((voter) => voter !== this.#options.id));
    this.#isGroupFull = !this.#isMajority(withFreeSpace) && this.#isMajority(this.#liveVoters());
  }

  #liveVoters(): NodeId[] {
    return this.#options.members().voters.filter((voter) => this.#options.isAlive(voter));
  }

  /**
   * Returns the reachable voters whose disks are not full. A voter that has not reported its disk usage
   * yet is included.
   */
  #votersWithFreeSpace(): NodeId[] {
    return this.#liveVoters().filter((voter) => (this.diskOf(voter)?.state ?? "ok") === "ok");
  }

  #isMajority(voters: readonly NodeId[]): boolean {
    return voters.length > this.#options.members().voters.length / 2;
  }

  #isDue(attempt: "refresh" | "offer" | "heartbeat" | "shed"): boolean {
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
