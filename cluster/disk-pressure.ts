/**
 * Keeps a member with a full disk alive. Members tell each other of their room. A member without room for an append or a
 * snapshot pauses: it still votes, but drops appends, which to Raft is a loss of messages and therefore safe.
 *
 * The deletions that would free its disk lie behind entries that do not fit, so it returns by a snapshot. If that fits only
 * in place of its own data, the member sheds the data first and then needs a snapshot. It sheds only when
 * a majority has applied an entry beyond its log, and appends nothing until that snapshot is installed, so it can never be elected without its data.
 */
import type { LogIndex, NodeId, PeerMessage } from "./base/types.js";
import type { Calls } from "./calls.js";
import { fieldsOf, isCount } from "./log/snapshot-meta.js";
import type { RaftCore } from "./raft-core.js";

/** "full": the member refuses publishes. "paused": it also lacks entries, and serves no clients. */
export type DiskState = "ok" | "full" | "paused";

export interface MemberDisk {
  readonly state: DiskState;
  /** Both 0 when the system does not say. */
  readonly freeBytes: number;
  readonly totalBytes: number;
}

/** The state machine's account of a member's memory. Replication only carries it to the peers. */
export interface MemberMemory {
  readonly limitBytes: number;
  /** As of `appliedIndex`. */
  readonly stateBytes: number;
  readonly clientBytes: number;
  readonly appliedIndex: LogIndex;
}

/** The bounds on free space: a paused member resumes above the first, pauses at the second, or at the last if a quorum needs it. */
export type Floor = "resume" | "pause" | "last";

/** Port: this member's disk, and the state machine's data on it. */
export interface Space {
  disk(): MemberDisk;
  memory?(): MemberMemory;
  /** Free bytes above a floor; negative below it. */
  bytesAbove(floor: Floor): number;
  /** The bytes that the log may keep while room is tight, otherwise `null`. */
  tightLogBytes(): number | null;
  /** The room that a peer needs to install a snapshot taken now. */
  snapshotBytes(): number;
  /** The room that `shed` frees. */
  sheddableBytes(): number;
  /** Durably records that the state needs a snapshot, then drops its bulk. Never rejects. */
  shed(): Promise<void>;
  /** True from `shed` until a peer's snapshot is restored, across restarts. */
  needsSnapshot(): boolean;
  /** The member paused, or has caught up again. */
  onPaused(isPaused: boolean): void;
}

export interface DiskPressureOptions {
  readonly id: NodeId;
  /** Without it the member never pauses, and tells its peers nothing. */
  readonly space: Space | undefined;
  readonly calls: Pick<Calls, "call" | "handle">;
  readonly core: Pick<RaftCore, "isLeader" | "leaderId" | "applied" | "lastIndex" | "transferLeader">;
  readonly members: () => { readonly voters: readonly NodeId[]; readonly learners: readonly NodeId[] };
  readonly isAlive: (member: NodeId) => boolean;
  readonly isReceiving: () => boolean;
  /** See `Reads.barrier`. */
  readonly barrier: () => Promise<void>;
  /** Takes a snapshot now and cuts the log up to it. */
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
/** Ticks between two reports of an unchanged state. */
const REPORT_TICKS = 20;
/** Ticks between two attempts that cost the leader work: a handover, a snapshot, a probe of a paused member. */
const RETRY_TICKS = 60;
/** An entry is written to the log, again as messages, and once more with the state if they are retained. */
export const COPIES = 3;
/** A member that a quorum needs takes this much at any time, since it may be the deletion that frees the disk. */
const SMALL_BYTES = 4096;
/** More than a state machine stores between two of its rests. */
const STEP_BYTES = 32 * 1024 * 1024;
/** etcd's numbers of the messages that a paused member drops. */
const MSG = { append: 3, heartbeatResponse: 9, timeoutNow: 14, preVote: 17 } as const;

export class DiskPressure {
  readonly #options: DiskPressureOptions;
  readonly #reports = new Map<NodeId, Report>();
  readonly #memories = new Map<NodeId, MemberMemory>();
  /** Admitted entries that are not applied yet, and so not all on the disk. */
  #admitted: { readonly index: LogIndex; readonly bytes: number }[] = [];
  /** The size of the append or snapshot that did not fit; `null` while appends are taken. */
  #lackedBytes: number | null = null;
  #isPaused = false;
  #holdsEntries = false;
  /** The other voters with room are a majority. */
  #isDispensable = false;
  #isGroupFull = false;
  #wantsSnapshot = false;
  #isShedding = false;
  #isCatchingUp = false;
  #told = "";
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

  /** From the first entry that did not fit until the member has caught up. */
  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** The member is paused, and the others are no majority with room. It may be that only its own retention can free its disk. */
  get isPausedAndNeeded(): boolean {
    return this.#isPaused && !this.#isDispensable;
  }

  /** Full disks leave no majority with room: the remaining room must be kept for deletions. */
  get isGroupFull(): boolean {
    return this.#isGroupFull;
  }

  /** Committed entries wait for room, which this member's own retention or a snapshot brings. */
  get holdsEntries(): boolean {
    return this.#holdsEntries;
  }

  /** Of the peers whose release reports it. A dead member stays, without clients: it must be able to return. */
  get memories(): ReadonlyMap<NodeId, MemberMemory> {
    return this.#memories;
  }

  /** This member's disk, and those of the live peers that report theirs. */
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

  /** Whether a peer's message may reach the core. */
  admits(message: PeerMessage): boolean {
    const { kind, index, entries, snapshot } = message;
    if (this.#dropsAppends) {
      if (snapshot !== null) return !this.#isShedding && this.#isDue("offer");
      // The core rejects an append beyond its log, which tells the leader where the member stands.
      return kind === MSG.append ? index > this.#options.core.lastIndex : kind !== MSG.timeoutNow;
    }
    if (entries.length === 0 || index > this.#options.core.lastIndex) return true;
    const bytes = entries.reduce((sum, { data }) => sum + data.byteLength, 0);
    if (this.#take(index + entries.length, bytes, this.#floor("pause"), index)) return true;
    // Behind other entries it may yet fit: the leader sends it again.
    if (this.#admitted.length === 0) this.#pause(COPIES * bytes);
    return false;
  }

  /** Whether the leader has room for a batch that a follower forwarded. */
  admitsProposal({ byteLength }: Uint8Array): boolean {
    const { isLeader, lastIndex } = this.#options.core;
    return isLeader && this.#take(lastIndex + 1, byteLength, "last", lastIndex + 1);
  }

  /** Whether a snapshot of this size may be fetched. The member pauses if not. */
  admitsSnapshot(bytes: number): boolean {
    const { space } = this.#options;
    if (space === undefined || bytes <= space.bytesAbove(this.#floor("pause"))) return true;
    this.#pause(bytes);
    return false;
  }

  /** A paused member leaves elections to the others, and answers few heartbeats: each answer makes the leader send entries. */
  maySend({ kind }: PeerMessage): boolean {
    if (!this.#dropsAppends || !this.#isDispensable) return true;
    if (kind === MSG.heartbeatResponse) return this.#wantsSnapshot || this.#isDue("heartbeat");
    return kind !== MSG.preVote;
  }

  /**
   * The state machine has rested. Entries are admitted by their bytes, so those that a member has missed may store more than its disk
   * holds. A member that the group needs goes on: one of the entries may be the deletion that frees the disk.
   */
  stepEnded(): void {
    const { space, core } = this.#options;
    if (space === undefined || space.bytesAbove("pause") >= 0) return;
    this.#count();
    if (this.#isGroupFull || core.isLeader || this.#options.members().voters.length === 1) return;
    this.#holdsEntries = true;
    this.#pause(this.#isDispensable ? 0 : STEP_BYTES);
  }

  /** A peer's snapshot was installed. */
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
    if (this.#lackedBytes !== null) this.#seekReturn(space, this.#lackedBytes);
    else if (this.#isPaused && !this.#isCatchingUp) void this.#catchUp(space);
    if (this.#lackedBytes === null || this.#isGroupFull) this.#holdsEntries = false;
    if (core.isLeader && this.#isDispensable && space.disk().state !== "ok") this.#handOver();
    this.#tell(space);
  }

  get #dropsAppends(): boolean {
    return this.#lackedBytes !== null || this.#options.space?.needsSnapshot() === true;
  }

  #floor(unlessNeeded: Floor): Floor {
    return this.#isDispensable ? unlessNeeded : "last";
  }

  /** Books room for entries up to `index`, which replace those above `after`. */
  #take(index: LogIndex, bytes: number, floor: Floor, after: LogIndex): boolean {
    const { space, core } = this.#options;
    if (space === undefined) return true;
    this.#admitted = this.#admitted.filter((each) => each.index > core.applied && each.index <= after);
    const owedBytes = COPIES * this.#admitted.reduce((sum, each) => sum + each.bytes, bytes);
    if (owedBytes > space.bytesAbove(floor) && (floor !== "last" || bytes > SMALL_BYTES)) return false;
    this.#admitted.push({ index, bytes });
    return true;
  }

  #pause(lackedBytes: number): void {
    this.#lackedBytes = lackedBytes;
    if (this.#isPaused) return;
    this.#isPaused = true;
    this.#options.space?.onPaused(true);
  }

  #seekReturn(space: Space, lackedBytes: number): void {
    const { core, isReceiving } = this.#options;
    if (this.#isShedding || isReceiving()) return;
    const spareBytes = space.bytesAbove(this.#floor("resume"));
    const isSmall = !this.#isDispensable && lackedBytes <= COPIES * SMALL_BYTES;
    // A member that began to hold entries before it had heard from its peers must take the deletion that frees them all.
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

  /** Whether a peer holds all of this member's data, and more. */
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
    const [furthest] = this.#votersWithRoom().sort((a, b) => applied(b) - applied(a));
    if (furthest !== undefined && this.#isDue("handover")) this.#options.core.transferLeader(furthest);
  }

  #count(): void {
    const withRoom = this.#votersWithRoom();
    this.#isDispensable = this.#isMajority(withRoom.filter((voter) => voter !== this.#options.id));
    this.#isGroupFull = !this.#isMajority(withRoom) && this.#isMajority(this.#liveVoters());
  }

  #liveVoters(): NodeId[] {
    return this.#options.members().voters.filter((voter) => this.#options.isAlive(voter));
  }

  /** A member of a release without reports counts as having room. */
  #votersWithRoom(): NodeId[] {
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

  #tell(space: Space): void {
    const { id, calls, core, members, isAlive } = this.#options;
    const disk = this.diskOf(id);
    const dropsAppends = this.#dropsAppends;
    const wantsSnapshot = this.#wantsSnapshot;
    const news = `${disk?.state} ${dropsAppends} ${wantsSnapshot}`;
    if (news === this.#told && this.#ticks % REPORT_TICKS !== 0) return;
    this.#told = news;
    const snapshotBytes = space.snapshotBytes();
    const report = { ...disk, applied: core.applied, snapshotBytes, dropsAppends, wantsSnapshot };
    const memory = space.memory?.();
    const peers = [...members().voters, ...members().learners];
    for (const [peer, known] of this.#memories) {
      if (!peers.includes(peer)) this.#memories.delete(peer);
      else if (!isAlive(peer)) this.#memories.set(peer, { ...known, clientBytes: 0 });
    }
    for (const peer of peers) {
      // A peer that returns may have another disk, or another release.
      if (!isAlive(peer)) this.#reports.delete(peer);
      else if (peer !== id)
        calls.call(peer, METHOD, { ...report, memory }, { timeoutMs: TIMEOUT_MS }).catch(() => undefined);
    }
  }
}

function memoryOf(params: unknown): MemberMemory | null {
  const { limitBytes, stateBytes, clientBytes, appliedIndex } = fieldsOf(fieldsOf(params)["memory"]);
  if (!isCount(limitBytes) || !isCount(stateBytes) || !isCount(clientBytes) || !isCount(appliedIndex))
    return null;
  return { limitBytes, stateBytes, clientBytes, appliedIndex };
}

/** `null` for a malformed report. */
function reportOf(params: unknown): Report | null {
  const { state, freeBytes, totalBytes, applied, snapshotBytes, dropsAppends, wantsSnapshot } =
    fieldsOf(params);
  if (state !== "ok" && state !== "full" && state !== "paused") return null;
  if (!isCount(freeBytes) || !isCount(totalBytes) || !isCount(applied) || !isCount(snapshotBytes))
    return null;
  const flags = { dropsAppends: dropsAppends === true, wantsSnapshot: wantsSnapshot === true };
  return { state, freeBytes, totalBytes, applied, snapshotBytes, ...flags };
}
