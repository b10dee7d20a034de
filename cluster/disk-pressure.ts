/**
 * Keeps a member running when its disk is full. Members report their free space to each other. A member that
 * has no space for an append or a snapshot pauses: it still votes, but drops append messages. This is safe
 * because Raft tolerates message loss.
 *
 * The deletions that would free its disk come after entries that do not fit, so the member recovers by
 * installing a snapshot. If the snapshot fits only in place of the member's own data, the member first
 * deletes ("sheds") that data. It does so only when a majority has applied an entry beyond the end of its
 * log, and it appends nothing until the snapshot is installed. It can therefore never be elected without its
 * data.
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
  /** The memory used by the replicated state at `appliedIndex`. */
  readonly stateBytes: number;
  readonly clientBytes: number;
  readonly appliedIndex: LogIndex;
}

/**
 * A threshold of free disk space. A member pauses replication below "pause", and resumes above "resume". A
 * member that is needed for a quorum uses the lowest threshold, "last", instead.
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
   * Returns the free disk space in excess of the threshold `floor`. The result is negative below the
   * threshold.
   */
  bytesAbove(floor: FreeSpaceThreshold): number;
  /** Returns the maximum size of the Raft log while disk space is low, or `null` if space is not low. */
  tightLogBytes(): number | null;
  /** Returns the disk space that a peer would need to install a snapshot taken now. */
  snapshotBytes(): number;
  /** Returns the disk space that calling `shed` would free. */
  sheddableBytes(): number;
  /**
   * Frees disk space by deleting most of the state machine's data, after durably recording that the state
   * must be restored from a snapshot. Never rejects.
   */
  shed(): Promise<void>;
  /**
   * Returns whether `shed` has deleted the local data and no snapshot from a peer has replaced it yet. The
   * flag survives restarts.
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
 * The minimum number of ticks between retries of an action that is expensive for the leader: a leadership
 * transfer, a snapshot, or a probe of a paused member.
 */
const RETRY_TICKS = 60;
/**
 * The number of times that an entry's payload may be stored on disk: in the Raft log, in the message store
 * and, for retained messages, in the state store.
 */
export const COPIES = 3;
/**
 * The largest append that a member needed for a quorum accepts even when its disk is full, because the entry
 * may be the deletion that frees the disk.
 */
const SMALL_BYTES = 4096;
/** An upper bound on the bytes that the state machine stores between two pauses (see `StateMachine.rest`). */
const STEP_BYTES = 32 * 1024 * 1024;
/** The Raft message types that a member drops while paused by a full disk, by etcd's numbers. */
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
   * Whether this member is paused while the other voters with free disk space do not form a majority. In that
   * case, local retention may be the only way to free its disk.
   */
  get isPausedAndNeeded(): boolean {
    return this.#isPaused && !this.#isDispensable;
  }

  /**
   * Whether so many disks are full that the voters with free space do not form a majority. The remaining
   * space must then be reserved for deletions.
   */
  get isGroupFull(): boolean {
    return this.#isGroupFull;
  }

  /** Whether applying committed entries is suspended until local retention or a snapshot frees disk space. */
  get holdsEntries(): boolean {
    return this.#holdsEntries;
  }

  /**
   * The memory usage of each peer whose release reports it. A member that is down stays in the map with
   * `clientBytes` set to 0, because the state must still fit in its memory when it returns.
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

  /** Whether the leader should keep the entries that a member lacks. */
  keepsLogFor(member: NodeId): boolean {
    const report = this.#reports.get(member);
    if (report?.dropsAppends !== true) return true;
    return !report.wantsSnapshot && this.#options.space?.tightLogBytes() === null;
  }

  /**
   * Returns whether an incoming Raft message may be passed to the Raft core, given the free disk space.
   * Reserves space for the message's entries, and may pause this member if they do not fit.
   */
  admits(message: PeerMessage): boolean {
    const { kind, index, entries, snapshot } = message;
    if (this.#dropsAppends) {
      if (snapshot !== null) return !this.#isShedding && this.#isDue("offer");
      // Let through only appends that start beyond the end of the log. Raft rejects them, and the rejection
      // tells the leader this member's last index.
      return kind === MSG.append ? index > this.#options.core.lastIndex : kind !== MSG.timeoutNow;
    }
    if (entries.length === 0 || index > this.#options.core.lastIndex) return true;
    const bytes = entries.reduce((sum, { data }) => sum + data.byteLength, 0);
    if (this.#reserve(index + entries.length, bytes, this.#floor("pause"), index)) return true;
    // Pause only if no other entries have disk space reserved. Otherwise the append may fit when the leader
    // resends it.
    if (this.#admitted.length === 0) this.#pause(COPIES * bytes);
    return false;
  }

  /**
   * Reserves disk space for a batch that a follower forwarded. Returns false if the batch does not fit or
   * this node is not the leader.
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
   * Returns whether an outgoing Raft message may be sent. A member that is paused by a full disk and not
   * needed for a quorum starts no elections. It also responds to few heartbeats, because each response makes
   * the leader send entries.
   */
  maySend({ kind }: PeerMessage): boolean {
    if (!this.#dropsAppends || !this.#isDispensable) return true;
    if (kind === MSG.heartbeatResponse) return this.#wantsSnapshot || this.#isDue("heartbeat");
    return kind !== MSG.preVote;
  }

  /**
   * Called after each pause of the state machine. Stops applying entries if disk space has run low. Entries
   * are accepted by their size in the log, so applying a backlog can store more than the disk holds. A member
   * that the cluster needs keeps applying, because one of the entries may be the deletion that frees the
   * disk.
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
   * Reserves disk space for the entries up to `index`, replacing any reservations above index `after`.
   * Returns false if the entries do not fit.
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
    // Resume if the cluster needs this member. It may have stopped applying entries before it learned that
    // its peers are full too, and must accept the deletion that frees all their disks.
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
   * Returns whether `peer` accepts appends and has applied entries beyond the end of this member's log, so
   * that it has all of this member's data.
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
      // Discard the report of a peer that is down, because it may come back with a different disk or release.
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
