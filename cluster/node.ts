/** A member of a Raft group: recovers log, snapshots and state machine, connects the core to the peers and runs the Ready loop. */

import { asError } from "../common/errors.js";
import { RateLimitedLog } from "../common/rate-limited-log.js";
import { RestingTimer } from "../common/resting-timer.js";
import { ClusterError } from "./base/errors.js";
import type {
  ConfState,
  EngineLimits,
  GroupId,
  LogIndex,
  MembershipChange,
  NodeId,
  PeerMessage,
  Roster,
  Ticker,
} from "./base/types.js";
import { Behaviours } from "./behaviours.js";
import { Calls, FIRST_CALL_MAX } from "./calls.js";
import { CatchUps } from "./catch-ups.js";
import { CommitNotices } from "./commit-notices.js";
import { DiskPressure, type Space } from "./disk-pressure.js";
import { ForwardedProposals } from "./forwarded-proposals.js";
import { Heartbeats } from "./heartbeats.js";
import { KnownPeers, type Refusal, removedError } from "./known-peers.js";
import type { LogStore } from "./log/log-store.js";
import type { SnapshotStore } from "./log/snapshot-store.js";
import { MemberChanges } from "./member-changes.js";
import { type MemberReport, MemberReports } from "./member-reports.js";
import { isTooEarly, Membership } from "./membership.js";
import { type CoreStatus, type Dating, RaftCore } from "./raft-core.js";
import { Reads } from "./reads.js";
import { type CrashPoint, ReadyLoop } from "./ready-loop.js";
import { type Restart, restart, tagsInLog } from "./restart.js";
import { neededFrom, SnapshotKeeper } from "./snapshot-keeper.js";
import { SnapshotReceiver } from "./snapshot-receiver.js";
import { SnapshotSender } from "./snapshot-sender.js";
import type { StateMachine } from "./state-machine.js";
import type { PeerIdentity } from "./transport/handshake.js";
import type { PeerFrame, PeerView, Transport } from "./transport/transport.js";
import { WallClocks } from "./wall-clocks.js";

export interface RaftNodeLimits extends EngineLimits {
  readonly tickMs: number;
  /** The log may grow by this many bytes before a snapshot is taken and the log compacted. */
  readonly snapshotLogBytes: number;
  /** Shared by all snapshot transfers to peers. */
  readonly snapshotBytesPerSecondMax: number;
}

export interface RaftNodeOptions {
  readonly id: NodeId;
  /** Drawn with the data directory. */
  readonly tag: string;
  readonly log: LogStore;
  readonly snapshots: SnapshotStore;
  readonly machine: StateMachine;
  readonly dating?: Dating;
  /** The state comes from a backup: without a log, a new group begins from it. */
  readonly isRestored?: boolean;
  readonly space?: Space | undefined;
  /** The lowest entry that a reader of the log outside the group still needs; `null` for none. */
  readonly readersNeedFrom?: () => LogIndex | null;
  /** The newest behaviour that the state machine knows; see behaviours.ts. */
  readonly behaviour: number;
  /** The group's behaviour, as applied here. */
  readonly groupBehaviour: () => number;
  readonly transport: Transport;
  readonly group: GroupId;
  readonly ticker: Ticker;
  readonly random: () => number;
  readonly limits: RaftNodeLimits;
  readonly onWarning: (facts: object, text: string) => void;
  /** The loop ended because of an error, or this node does not belong any more: it must stop. Called at most once. */
  readonly onFailed: (error: Error) => void;
  /** The leader changed or was elected again; "" when there is none. */
  readonly onLeader?: (leaderId: NodeId | "") => void;
  /** One durable append took this long. */
  readonly onAppended?: (seconds: number) => void;
  readonly onSnapshot?: (index: LogIndex) => void;
  /** A snapshot that a peer sent took the place of this node's state. */
  readonly onInstalled?: (index: LogIndex) => void;
  readonly crashPoint?: (point: CrashPoint) => void;
}

/** The node's place in the group according to its settings. A membership in the log takes precedence. */
export interface Origin {
  /** Where peers dial this node, `host:port`; "" for a group of one that has no peer port. */
  readonly peer: string;
  /** The membership of a group that begins here and now; `null` for a node that joins one. */
  readonly founding: ConfState | null;
  /** Member addresses from the join ticket or the settings, for use before the log has current ones. */
  readonly contacts: ReadonlyMap<NodeId, string>;
}

export interface NodeView extends CoreStatus {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly roster: Roster;
}

export class RaftNode {
  /** `RaftCore.propose`, bound to this node's core. */
  readonly propose: (payload: Uint8Array) => boolean;
  readonly clocks: WallClocks;
  readonly behaviours: Behaviours;
  readonly catchUps: CatchUps;
  readonly diskPressure: DiskPressure;
  /** Called before a peer begins to read a snapshot. If it resolves to false, the peer is refused. */
  maySendSnapshot: (receiver: NodeId) => Promise<boolean> = async () => true;
  readonly #options: RaftNodeOptions;
  readonly #membership = new Membership();
  readonly #core: RaftCore;
  readonly #knownPeers = new KnownPeers(() => this.#membership.roster);
  readonly calls: Calls;
  readonly #reads: Reads;
  readonly #changes: MemberChanges;
  readonly #proposals: ForwardedProposals;
  readonly #notices: CommitNotices;
  readonly #heartbeats = new Heartbeats();
  readonly #reports: MemberReports;
  readonly #sender: SnapshotSender;
  readonly #receiver: SnapshotReceiver;
  #keeper: SnapshotKeeper | null = null;
  #loop: ReadyLoop | null = null;
  #running: Promise<void> = Promise.resolve();
  #isStopping = false;
  #hasFailed = false;
  #ticks: ReturnType<typeof startTicks> | null = null;
  #followedTerm = 0;
  #leaderId: NodeId | "" = "";

  constructor(options: RaftNodeOptions) {
    this.#options = options;
    const { id, group, transport, snapshots, ticker, limits, onWarning } = options;
    const after = (delayMs: number, task: () => void): (() => void) => ticker.after(delayMs, task);
    const monotonicMs = (): number => ticker.monotonicMs();
    this.#core = this.#createCore();
    this.propose = this.#core.propose.bind(this.#core);
    const status = (): CoreStatus => this.#core.status();
    const isAlive = (member: NodeId): boolean => this.#isAlive(member);
    const send = (to: NodeId, frame: PeerFrame): void => transport.send(to, frame);
    this.calls = new Calls({ group, send, after, lastCall: Math.floor(options.random() * FIRST_CALL_MAX) });
    const shared = { id, calls: this.calls, snapshots, status, isAlive, after, monotonicMs, onWarning };
    const electionMs = limits.electionTicks * limits.tickMs;
    this.#reads = new Reads({ ...shared, electionMs, readIndex: (context) => this.#core.readIndex(context) });
    this.#changes = new MemberChanges({
      ...shared,
      electionMs,
      membership: this.#membership,
      lastIndex: () => options.log.lastIndex(),
      propose: (change) => this.#core.proposeChange(change),
      transferLeader: (to) => this.#core.transferLeader(to),
      met: (member) => this.#knownPeers.get(member),
      onMoved: (member, address) => {
        this.#knownPeers.expect(new Map([[member, address]]));
        this.#dialPeers();
      },
      mayVote: (member) => this.behaviours.isKnownTo(member, options.groupBehaviour()),
    });
    this.clocks = new WallClocks(
      id,
      this.calls,
      ticker,
      () => this.#membership.current.voters,
      this.#core,
      electionMs,
    );
    this.behaviours = new Behaviours(id, this.calls, options.behaviour, this.#membership);
    this.#notices = new CommitNotices((message) => this.#send(message), after);
    this.#proposals = new ForwardedProposals({
      core: this.#core,
      canRead: (payload) => options.machine.canRead(payload),
      warnings: new RateLimitedLog({ warn: onWarning }, ticker),
    });
    this.#sender = new SnapshotSender({
      ...shared,
      bytesPerSecondMax: limits.snapshotBytesPerSecondMax,
      maySend: (member) => this.maySendSnapshot(member),
      onFailed: (member) => this.#core.reportSnapshot(member, "failed"),
      onInstalled: (member) => this.#core.reportSnapshot(member, "installed"),
      onDamaged: (error) => this.#keeper?.renew(error),
    });
    this.catchUps = new CatchUps({ ...shared, log: options.log, sender: this.#sender });
    this.#reports = new MemberReports({ ...shared, catchUps: this.catchUps });
    this.#receiver = new SnapshotReceiver({
      ...shared,
      idle: async () => {
        await this.#loop?.settled();
        await this.#keeper?.idle();
      },
      hasRoom: (bytes) => this.diskPressure.admitsSnapshot(bytes),
      onReady: (offer) => this.#loop?.offer(offer),
    });
    this.diskPressure = this.#createDiskPressure();
    transport.onFrame((from, frame) => this.#receive(from, frame));
    transport.onUnreachable((member, hasHungUp) => {
      this.#core.reportUnreachable(member, hasHungUp);
      this.#sender.unreachable(member);
    });
  }

  /** Listens for peers and dials them. Comes before `start` when the system chooses the port. */
  async listen(): Promise<void> {
    await this.#options.transport.start();
  }

  /**
   * Opens the log and the snapshots, brings the state machine back, begins the loop. Resolves when everything that was known to
   * be committed is applied, as far as the disk has room. Rejects with `log_corrupt`, `log_version`, `snapshot_corrupt`, `disk_failed`.
   */
  async start({ peer, founding, contacts }: Origin): Promise<void> {
    const { id, tag } = this.#options;
    this.#knownPeers.expect(contacts);
    this.#knownPeers.meet({ id, tag, clusterId: "", address: peer });
    const { hardState, from, offer } = await restart(this.#options, founding, this.#membership);
    this.#assertBelongs();
    const inLog = tagsInLog(this.#options.log, from, this.#membership.roster);
    for (const [member, { tag: told, peer: address }] of inLog) {
      if (member !== id) this.#knownPeers.meet({ id: member, tag: told, clusterId: "", address });
    }
    const core = this.#core;
    core.load(hardState, this.#membership.current, from);
    if (offer !== null) core.offerSnapshot(offer);
    this.#keeper = this.#createKeeper();
    this.#loop = this.#createLoop(this.#keeper, { hardState, from });
    await this.#loop.replay(hardState.commit);
    this.#reads.applied(core.applied);
    this.#assertBelongs();
    if (this.#isStopping) return;
    core.open();
    this.#dialPeers();
    if (this.#membership.isOnlyVoter(id)) core.campaign();
    this.#ticks = startTicks(this.#options, {
      tick: (ticks) => this.#tick(ticks),
      chore: () => this.#chore(),
      leadsAlone: () => core.isLeader && this.#membership.isOnlyMember(id),
    });
    this.#running = this.#loop.run().catch((error: unknown) => this.#fail(error));
  }

  get isLeader(): boolean {
    return this.#core.isLeader;
  }

  /** See `RaftCore.isReadyLeader`. */
  get isReadyLeader(): boolean {
    return this.#core.isReadyLeader;
  }

  /** See `Reads.barrier`. */
  barrier(): Promise<void> {
    return this.#reads.barrier();
  }

  get changes(): MemberChanges {
    return this.#changes;
  }

  /** For the transport: why a peer is turned away, `null` when it is let in. */
  refusalOf(hello: PeerIdentity): Refusal | null {
    return this.#knownPeers.refusalOf(hello);
  }

  meet(hello: PeerIdentity): void {
    this.#knownPeers.meet(hello);
    this.#receiver.met(hello.id);
    if (this.#core.isOpen) this.#dialPeers();
  }

  /** For the transport: a peer turned this node away for good. */
  expelled(code: "member_removed" | "member_wiped", text: string): void {
    this.#fail(new ClusterError(code, text));
  }

  status(): NodeView {
    const { voters, learners } = this.#membership.current;
    return { ...this.#core.status(), voters, learners, roster: this.#membership.roster };
  }

  peers(): readonly PeerView[] {
    return this.#options.transport.peers();
  }

  /** The leader's report on each member. Rejects with `no_leader`. */
  matches(): Promise<ReadonlyMap<NodeId, MemberReport>> {
    return this.#reports.ask();
  }

  /** Before a stop or a removal: another voter takes over, if one can. */
  async handOver(): Promise<void> {
    const { role, voters } = this.status();
    if (role === "leader" && voters.length > 1) await this.#changes.transfer("").catch(() => undefined);
  }

  /** Replaces the damaged newest snapshot. `atOnce`: even if the last attempt has only just failed. */
  renewSnapshot(damage: ClusterError, atOnce: boolean): void {
    this.#keeper?.renew(damage);
    if (atOnce) this.#keeper?.endRest();
  }

  get isRenewingSnapshot(): boolean {
    return this.#keeper?.isRenewing === true;
  }

  /** Takes a snapshot, and compacts the log up to it. */
  cutLog(): void {
    this.#keeper?.refresh();
  }

  /** Lets the current round finish. The stores stay open: they belong to the caller. */
  async stop(): Promise<void> {
    this.#isStopping = true;
    this.#core.stop();
    this.#ticks?.stop();
    const received = this.#receiver.stop();
    this.calls.stop();
    this.#sender.stop();
    this.#loop?.stop();
    await this.#options.transport.stop();
    await received;
    await this.#running;
    await this.#keeper?.stop();
  }

  #createCore(): RaftCore {
    const { id, group, log, transport, random, limits, onWarning } = this.#options;
    return new RaftCore({
      dating: this.#options.dating,
      id,
      group,
      log,
      transport,
      random,
      onWarning: (text) => onWarning({}, text),
      onBroken: (error) => this.#fail(error),
      onInput: () => this.#loop?.kick(),
      isHeld: () => this.#loop?.isHeld === true,
      ...limits,
    });
  }

  #createDiskPressure(): DiskPressure {
    return new DiskPressure({
      id: this.#options.id,
      space: this.#options.space,
      calls: this.calls,
      core: this.#core,
      members: () => this.#membership.current,
      isAlive: (member) => this.#isAlive(member),
      isReceiving: () => this.#receiver.isReceiving || this.#loop?.isInstalling === true,
      barrier: () => this.barrier(),
      refreshSnapshot: () => this.#keeper?.refresh(),
    });
  }

  #createKeeper(): SnapshotKeeper {
    const { id, log, snapshots, machine, limits, onWarning, onSnapshot, crashPoint } = this.#options;
    return new SnapshotKeeper({
      log,
      snapshots,
      machine,
      membership: this.#membership,
      snapshotLogBytes: limits.snapshotLogBytes,
      tightLogBytes: () => this.#options.space?.tightLogBytes() ?? null,
      neededFrom: () =>
        neededFrom({
          id,
          status: this.#core.status(),
          isAlive: (member) => this.#isAlive(member) && this.diskPressure.keepsLogFor(member),
          ofTransfers: this.#sender.neededFrom(),
          ofReaders: this.#options.readersNeedFrom?.() ?? null,
        }),
      isAlone: () => this.#membership.isOnlyMember(id),
      isReceiving: () => this.#receiver.isReceiving || this.#loop?.isInstalling === true,
      onTaken: (meta) => {
        this.#core.offerSnapshot(meta);
        this.#loop?.kick();
        onSnapshot?.(meta.index);
      },
      onWarning,
      onBeyondRepair: (error) => this.#fail(error),
      crashPoint: (point) => crashPoint?.(point),
    });
  }

  #createLoop(keeper: SnapshotKeeper, begun: Pick<Restart, "hardState" | "from">): ReadyLoop {
    const { log, snapshots, machine, ticker, onAppended, crashPoint } = this.#options;
    return new ReadyLoop({
      core: this.#core,
      log,
      snapshots,
      machine,
      membership: this.#membership,
      keeper,
      diskPressure: this.diskPressure,
      ...begun,
      send: (message) => this.#notices.send(message),
      gather: () => {
        this.#proposals.flush();
        this.#tellLeader();
      },
      onRead: (context, index) => this.#reads.confirmed(context, index),
      onApplied: (index) => {
        this.#changes.applied(index, null);
        this.#reads.applied(index);
      },
      onMembership: (index, change) => this.#membershipChanged(index, change),
      onAppended: (milliseconds) => onAppended?.(milliseconds / 1000),
      monotonicMs: () => ticker.monotonicMs(),
      crashPoint: (point) => crashPoint?.(point),
    });
  }

  #send(message: PeerMessage): void {
    const { transport, group, snapshots } = this.#options;
    if (message.snapshot !== null) {
      // A newly founded group has no snapshot on disk yet.
      this.#keeper?.want(message.snapshot.index);
      this.#sender.offered(message.to, message.snapshot.index);
    }
    if (isTooEarly(message, this.#membership, snapshots.latest()?.meta.index ?? 0)) return;
    if (this.#heartbeats.isNeeded(message) && this.diskPressure.maySend(message))
      transport.send(message.to, { kind: "raft", group, message });
  }

  #receive(from: NodeId, frame: PeerFrame): void {
    if (frame.group !== this.#options.group || !this.#core.isOpen) return;
    switch (frame.kind) {
      case "raft":
        if (this.diskPressure.admits(frame.message)) this.#step(frame.message);
        return;
      case "proposal":
        this.#notices.proposed(from);
        if (this.diskPressure.admitsProposal(frame.payload)) this.#proposals.received(from, frame.payload);
        this.#loop?.kick();
        return;
      default:
        this.calls.receive(from, frame);
    }
  }

  /** The offer of a snapshot waits until its bytes are here; everything else is stepped as it comes. */
  #step(message: PeerMessage): void {
    this.#heartbeats.received(message);
    if (message.snapshot === null) this.#core.receive(message);
    else if (message.snapshot.index <= this.#core.status().commit) this.#loop?.offer(message);
    else this.#receiver.offered(message);
  }

  #membershipChanged(index: LogIndex, change: MembershipChange | null): void {
    this.#ticks?.wake();
    if (change === null) this.diskPressure.installed();
    if (change === null) this.#options.onInstalled?.(index);
    else this.#changes.applied(index, change);
    this.#dialPeers();
    if (this.#loop === null || this.#isStopping) return;
    if (change?.kind === "remove" && change.id === this.#options.id) {
      this.#fail(removedError(this.#options.id));
    }
  }

  /** A removed node that restarts finds the removal in its own log. */
  #assertBelongs(): void {
    if (this.#membership.roster.removed.includes(this.#options.id)) throw removedError(this.#options.id);
  }

  #dialPeers(): void {
    this.#options.transport.setPeers(this.#knownPeers.reachable(this.#membership.addresses()));
  }

  #isAlive(id: NodeId): boolean {
    return id === this.#options.id || this.peers().some((peer) => peer.id === id && peer.isAlive);
  }

  #tick(ticks: number): void {
    this.#core.tick();
    this.diskPressure.tick();
    this.#keeper?.takeWhenDue(ticks);
  }

  #chore(): void {
    if (this.#isStopping) return;
    this.#changes.chore();
    const { progress, commit, isTransferring } = this.#core.status();
    if (this.#core.mustHandOver && !isTransferring) void this.handOver();
    this.#sender.settle((peer) => progress.get(peer)?.awaitsSnapshot === true);
    this.catchUps.sample({ progress, commit });
  }

  #tellLeader(): void {
    const { leaderId, followedTerm } = this.#core;
    if (leaderId === this.#leaderId && followedTerm === this.#followedTerm) return;
    this.#followedTerm = followedTerm;
    this.#leaderId = leaderId;
    this.#options.onLeader?.(leaderId);
  }

  #fail(error: unknown): void {
    this.#isStopping = true;
    this.#core.stop();
    this.#ticks?.stop();
    this.#loop?.stop();
    if (this.#hasFailed) return;
    this.#hasFailed = true;
    this.#options.onFailed(asError(error));
  }
}

/** Ticks between two runs of the periodic membership and snapshot checks. */
const CHORE_TICKS = 4;
/** The length of a rest, and of the time before the first one. */
const REST_TICKS = 20;

interface Ticked {
  /** `ticks` is more than 1 after a rest. */
  tick(ticks: number): void;
  chore(): void;
  leadsAlone(): boolean;
}

/**
 * A leader without other members sends no heartbeats and needs no election, so it ticks seldom. The caller wakes the timer when the
 * membership changes.
 */
function startTicks({ ticker, limits, space }: RaftNodeOptions, member: Ticked): RestingTimer {
  let runs = 0;
  const mayRest = (): boolean =>
    runs >= REST_TICKS && member.leadsAlone() && (space?.tightLogBytes() ?? null) === null;
  return new RestingTimer({
    clock: ticker,
    periodMs: limits.tickMs,
    task(ticks) {
      member.tick(ticks);
      runs += 1;
      if (ticks > 1 || runs % CHORE_TICKS === 0) member.chore();
    },
    restMs: () => (mayRest() ? REST_TICKS * limits.tickMs : 0),
  });
}
