/**
 * A member of a Raft group. It recovers the log, the snapshots and the state machine, connects the Raft core
 * to the peers, and runs the Ready loop.
 */

import { asError } from "../common/errors.ts";
import type { IdleAwareTimer } from "../common/idle-aware-timer.ts";
import { RateLimitedLog } from "../common/rate-limited-log.ts";
import { ClusterError } from "./base/errors.ts";
import type { ConfState, LogIndex, MembershipChange, NodeId, PeerMessage, Roster } from "./base/types.ts";
import { Calls, FIRST_CALL_MAX } from "./calls.ts";
import { CatchUps } from "./catch-ups.ts";
import { ClusterVersions } from "./cluster-versions.ts";
import { CommitNotices } from "./commit-notices.ts";
import { CopyGuard } from "./copy-guard.ts";
import { DiskHealth } from "./disk-health.ts";
import { DiskPressure } from "./disk-pressure.ts";
import { ElectionTicks } from "./election-ticks.ts";
import { type CoreStatus, RaftCore } from "./engine/raft-core.ts";
import { ForwardedProposals } from "./forwarded-proposals.ts";
import { Heartbeats } from "./heartbeats.ts";
import { KnownPeers, type PeerRefusal, removedError } from "./known-peers.ts";
import { LateHeartbeats } from "./late-heartbeats.ts";
import { Leadership } from "./leadership.ts";
import { MemberChanges } from "./member-changes.ts";
import { type MemberReport, MemberReports } from "./member-reports.ts";
import { mustWaitForSnapshot, RaftMembership } from "./membership.ts";
import type { RaftNodeOptions } from "./node-options.ts";
import { Reads } from "./reads.ts";
import { ReadyLoop } from "./ready-loop.ts";
import { RelayedCalls } from "./relayed-calls.ts";
import { type Restart, restart, tagsInLog } from "./restart.ts";
import { neededFrom, SnapshotKeeper } from "./snapshot-keeper.ts";
import { SnapshotReceiver } from "./snapshot-receiver.ts";
import { SnapshotSender } from "./snapshot-sender.ts";
import { StalledLeader } from "./stalled-leader.ts";
import { startTicks } from "./tick-timer.ts";
import type { PeerIdentity } from "./transport/handshake.ts";
import type { PeerFrame, PeerView } from "./transport/transport.ts";
import { WallClocks } from "./wall-clocks.ts";

export type { RaftNodeLimits, RaftNodeOptions } from "./node-options.ts";

/**
 * The configured address and initial membership with which a node starts. A membership stored in the log
 * takes precedence.
 */
export interface Origin {
  /** The `host:port` at which peers dial this node, or "" for a single node without a peer port. */
  readonly peer: string;
  /** The initial membership if this node bootstraps a new cluster, or `null` if it joins an existing one. */
  readonly founding: ConfState | null;
  /**
   * Member addresses from the configuration or from joining the cluster. They are used until the log provides
   * current addresses.
   */
  readonly contacts: ReadonlyMap<NodeId, string>;
}

export interface NodeView extends CoreStatus {
  readonly voters: readonly NodeId[];
  readonly learners: readonly NodeId[];
  readonly roster: Roster;
}

export class RaftNode {
  /**
   * Proposes an encoded batch of commands as one Raft log entry. A leader appends it, and a follower forwards
   * it to the leader. Returns false if neither was possible. True does not guarantee a commit (see
   * `RaftCore.propose`).
   */
  readonly propose: (payload: Uint8Array) => boolean;
  readonly clocks: WallClocks;
  readonly clusterVersions: ClusterVersions;
  readonly catchUps: CatchUps;
  readonly diskPressure: DiskPressure;
  readonly diskHealth: DiskHealth;
  readonly copyGuard: CopyGuard;
  readonly stalledLeader: StalledLeader;
  readonly leadership: Leadership;
  readonly #options: RaftNodeOptions;
  readonly #membership = new RaftMembership();
  readonly #core: RaftCore;
  readonly #electionTicks: ElectionTicks;
  readonly #knownPeers = new KnownPeers(() => this.#membership.roster);
  readonly calls: Calls;
  readonly relayedCalls: RelayedCalls;
  readonly #reads: Reads;
  readonly #changes: MemberChanges;
  readonly #proposals: ForwardedProposals;
  readonly #notices: CommitNotices;
  readonly #heartbeats = new Heartbeats();
  readonly #lateHeartbeats: LateHeartbeats;
  readonly #reports: MemberReports;
  readonly #sender: SnapshotSender;
  readonly #receiver: SnapshotReceiver;
  #keeper: SnapshotKeeper | null = null;
  #loop: ReadyLoop | null = null;
  #running: Promise<void> = Promise.resolve();
  #isStopping = false;
  #hasFailed = false;
  #ticks: IdleAwareTimer | null = null;
  #followedTerm = 0;
  #leaderId: NodeId | "" = "";

  constructor(options: RaftNodeOptions) {
    this.#options = options;
    const { id, group, transport, snapshots, ticker, limits, onWarning } = options;
    const after = (delayMs: number, task: () => void): (() => void) => ticker.after(delayMs, task);
    const monotonicMs = (): number => ticker.monotonicMs();
    this.#core = this.#createCore();
    this.propose = (payload) => {
      const isAccepted = this.#core.propose(payload);
      if (isAccepted && !this.#core.isLeader) this.stalledLeader.watch.forwarded(payload);
      return isAccepted;
    };
    const status = (): CoreStatus => this.#core.status();
    const isAlive = (member: NodeId): boolean => this.#isAlive(member);
    const send = (to: NodeId, frame: PeerFrame): void => transport.send(to, frame);
    this.calls = new Calls({ group, send, after, lastCall: Math.floor(options.random() * FIRST_CALL_MAX) });
    this.relayedCalls = new RelayedCalls(this.calls, () => this.peers());
    this.diskHealth = new DiskHealth(ticker, limits.tickMs, onWarning);
    const shared = { id, calls: this.calls, snapshots, status, isAlive, after, monotonicMs, onWarning };
    const electionMs = limits.electionTicks * limits.tickMs;
    this.#electionTicks = new ElectionTicks(electionMs);
    this.#lateHeartbeats = new LateHeartbeats(limits.electionTicks, (from) => this.#receivedBytes(from));
    this.#reads = new Reads({ ...shared, electionMs, readIndex: (context) => this.#core.readIndex(context) });
    this.#changes = new MemberChanges({
      ...shared,
      electionMs,
      membership: this.#membership,
      lastIndex: () => options.log.lastIndex(),
      propose: (change) => this.#core.proposeChange(change),
      transferLeader: (to) => this.#core.transferLeader(to),
      successor: () => this.leadership.successor(),
      met: (member) => this.#knownPeers.get(member),
      onMoved: (member, address) => {
        this.#knownPeers.expect(new Map([[member, address]]));
        this.#dialPeers();
      },
      mayVote: (member) => this.clusterVersions.isKnownTo(member, options.activeClusterVersion()),
    });
    this.clocks = new WallClocks(
      id,
      this.calls,
      ticker,
      () => this.#membership.current.voters,
      this.#core,
      electionMs,
    );
    this.clusterVersions = new ClusterVersions(
      id,
      this.calls,
      options.clusterVersion,
      this.#membership,
      (member) => this.peers().some((peer) => peer.id === member && peer.isTooOld === true),
    );
    this.#notices = new CommitNotices((message) => this.#send(message), after);
    this.#proposals = new ForwardedProposals({
      core: this.#core,
      canRead: (payload) => options.machine.canRead(payload),
      warnings: new RateLimitedLog({ warn: onWarning }, ticker),
    });
    this.#sender = new SnapshotSender({
      ...shared,
      bytesPerSecondMax: limits.snapshotBytesPerSecondMax,
      maySend: (member) => this.leadership.maySendSnapshot(member),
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
      hasFreeSpace: (bytes) => this.diskPressure.admitsSnapshot(bytes),
      onReady: (offer) => this.#loop?.offer(offer),
    });
    this.diskPressure = this.#createDiskPressure();
    this.leadership = new Leadership({
      ...shared,
      electionMs,
      core: this.#core,
      voters: () => this.#membership.current.voters,
      catchUps: this.catchUps,
      diskPressure: this.diskPressure,
      diskHealth: this.diskHealth,
      transfer: (to) => this.#changes.transfer(to),
    });
    this.copyGuard = new CopyGuard({
      ...options,
      calls: this.calls,
      core: this.#core,
      membership: this.#membership,
      peers: () => this.peers(),
      onFailed: (error) => this.#fail(error),
    });
    this.stalledLeader = this.#createStalledLeader(electionMs);
    transport.onFrame((from, frame) => this.#receive(from, frame));
    transport.onUnreachable((member, hasHungUp) => {
      this.#core.reportUnreachable(member, hasHungUp);
      this.#sender.unreachable(member);
    });
  }

  /**
   * Starts listening for peers and dialing them. If the operating system chooses the port, call this before
   * `start`, which needs to be given this node's actual address.
   */
  async listen(): Promise<void> {
    await this.#options.transport.start();
  }

  /**
   * Opens the log and the snapshots, recovers the state machine, and starts the Ready loop. Resolves once all
   * entries known to be committed are applied, as far as disk space allows. Rejects with `log_corrupt`,
   * `log_version`, `snapshot_corrupt` or `disk_failed`.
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
    this.copyGuard.start();
    core.open();
    this.#dialPeers();
    if (this.#membership.isOnlyVoter(id)) core.campaign();
    this.#ticks = startTicks(this.#options, {
      tick: (ticks) => this.#tick(ticks),
      runMaintenance: () => this.#runMaintenance(),
      leadsAlone: () => core.isLeader && this.#membership.isOnlyMember(id),
    });
    this.#running = this.#loop.run().catch((error: unknown) => this.#fail(error));
  }

  /** Whether the cluster has no other voter or learner. */
  get isOnlyMember(): boolean {
    return this.#membership.isOnlyMember(this.#options.id);
  }

  /** Whether this member does not help to form a quorum, because its data directory may be outdated. */
  get isAbstaining(): boolean {
    return this.copyGuard.isAbstaining;
  }

  /** Whether this node is downloading or installing a peer's snapshot. */
  get isReceivingSnapshot(): boolean {
    return this.#receiver.isReceiving || this.#loop?.isInstalling === true;
  }

  /** Whether committed entries wait because the state machine has asked for a pause. */
  get isResting(): boolean {
    return this.#loop?.isResting === true;
  }

  get isLeader(): boolean {
    return this.#core.isLeader;
  }

  /**
   * Whether this node is the leader and has applied all entries of previous leaders. See
   * `RaftCore.isReadyLeader`.
   */
  get isReadyLeader(): boolean {
    return this.#core.isReadyLeader;
  }

  /** Resolves once this node has applied every entry committed before the call. See `Reads.barrier`. */
  barrier(): Promise<void> {
    return this.#reads.barrier();
  }

  get changes(): MemberChanges {
    return this.#changes;
  }

  /**
   * Returns the reason to reject a peer's connection, or `null` to accept it. The transport calls this during
   * the handshake.
   */
  checkPeer(hello: PeerIdentity): PeerRefusal | null {
    return this.#knownPeers.checkPeer(hello);
  }

  meet(hello: PeerIdentity): void {
    this.#knownPeers.meet(hello);
    this.#receiver.met(hello.id);
    if (this.#core.isOpen) this.#dialPeers();
  }

  /**
   * Stops this node with an error. The transport calls this when a peer has rejected the node permanently.
   */
  expelled(code: "member_removed" | "member_wiped" | "member_duplicate", text: string): void {
    this.#fail(new ClusterError(code, text));
  }

  status(): NodeView {
    const { voters, learners } = this.#membership.current;
    return { ...this.#core.status(), voters, learners, roster: this.#membership.roster };
  }

  peers(): readonly PeerView[] {
    return this.#options.transport.peers();
  }

  /**
   * Returns the leader's report on each member's replication progress. Rejects with `no_leader` or
   * `call_timeout`.
   */
  matches(): Promise<ReadonlyMap<NodeId, MemberReport>> {
    return this.#reports.ask();
  }

  /**
   * Tries to transfer leadership to another voter if this node is the leader. Used before the node shuts down
   * or is removed.
   */
  async handOver(): Promise<void> {
    const { role, voters } = this.status();
    if (role === "leader" && voters.length > 1) await this.#changes.transfer("").catch(() => undefined);
  }

  /**
   * Takes a new snapshot to replace the newest one, which is corrupt. If `atOnce` is true, skips the backoff
   * after a failed attempt.
   */
  renewSnapshot(damage: ClusterError, atOnce: boolean): void {
    this.#keeper?.renew(damage);
    if (atOnce) this.#keeper?.cancelBackoff();
  }

  get isRenewingSnapshot(): boolean {
    return this.#keeper?.isRenewing === true;
  }

  /** Takes a snapshot, and compacts the log up to it. */
  cutLog(): void {
    this.#keeper?.refresh();
  }

  /**
   * Stops replication after the current Raft Ready has been processed. The stores stay open, because the
   * caller owns them.
   */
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
      isAbstaining: () => this.isAbstaining,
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
      isReceiving: () => this.isReceivingSnapshot,
      barrier: () => this.barrier(),
      refreshSnapshot: () => this.#keeper?.refresh(),
    });
  }

  #createStalledLeader(electionMs: number): StalledLeader {
    const { id, log, ticker, limits, nameOf, onWarning } = this.#options;
    return new StalledLeader({
      id,
      calls: this.calls,
      core: this.#core,
      ticker,
      electionTicks: limits.electionTicks,
      electionMs,
      nameOf,
      voters: () => this.#membership.current.voters,
      isAlive: (member) => this.#isAlive(member),
      canHelp: () =>
        !this.isAbstaining && !this.diskPressure.isPaused && this.diskHealth.condition().hungMs === null,
      writtenIndex: () => log.lastIndex(),
      receivedBytes: (from) => this.#receivedBytes(from),
      onWarning,
    });
  }

  #createKeeper(): SnapshotKeeper {
    const { id, log, snapshots, machine, ticker, limits, onWarning, onSnapshot, crashPoint } = this.#options;
    // A busy node retries a failed snapshot several times a second.
    const warnings = new RateLimitedLog({ warn: onWarning }, ticker);
    return new SnapshotKeeper({
      log,
      diskHealth: this.diskHealth,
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
      isReceiving: () => this.isReceivingSnapshot,
      onTaken: (meta) => {
        this.#core.offerSnapshot(meta);
        this.#loop?.kick();
        onSnapshot?.(meta.index);
      },
      onWarning: (facts, text) => warnings.warn(text, facts, text),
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
      diskHealth: this.diskHealth,
      ...begun,
      syncTimingOf: this.#options.syncTimingOf,
      send: (message) => this.#notices.send(message),
      gather: () => {
        this.#proposals.flush();
        this.#reportLeader();
      },
      onRead: (context, index) => this.#reads.confirmed(context, index),
      onApplied: (index) => {
        this.#changes.applied(index, null);
        this.#reads.applied(index);
      },
      onMembership: (index, change) => this.#membershipChanged(index, change),
      onAppended: (milliseconds) => onAppended?.(milliseconds / 1000),
      monotonicMs: () => ticker.monotonicMs(),
      crashPoint,
    });
  }

  #send(message: PeerMessage): void {
    const { transport, group, snapshots } = this.#options;
    if (message.snapshot !== null) {
      // Raft is offering a snapshot to a follower, so create that snapshot if it is not on disk yet. In a
      // newly bootstrapped cluster, the first snapshot exists only as metadata and has no files to download.
      this.#keeper?.want(message.snapshot.index);
      this.#sender.offered(message.to, message.snapshot.index);
    }
    if (mustWaitForSnapshot(message, this.#membership, snapshots.latest()?.meta.index ?? 0)) return;
    if (this.#heartbeats.isNeeded(message) && this.diskPressure.maySend(message))
      transport.send(message.to, { kind: "raft", group, message });
  }

  #receive(from: NodeId, frame: PeerFrame): void {
    if (frame.group !== this.#options.group || !this.#core.isOpen) return;
    switch (frame.kind) {
      case "raft":
        if (this.#admits(frame.message)) this.#step(frame.message);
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

  #admits(message: PeerMessage): boolean {
    return (
      this.stalledLeader.admits(message) &&
      this.copyGuard.admits(message) &&
      this.diskPressure.admits(message)
    );
  }

  /**
   * Passes a peer's message to the Raft core. A snapshot offer is deferred until the snapshot has been
   * downloaded, if this node needs it.
   */
  #step(message: PeerMessage): void {
    this.#heartbeats.received(message);
    this.#lateHeartbeats.received(message);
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

  /**
   * Throws `member_removed` if this node was removed from the cluster. A removed node that restarts finds the
   * removal in its own log.
   */
  #assertBelongs(): void {
    if (this.#membership.roster.removed.includes(this.#options.id)) throw removedError(this.#options.id);
  }

  #dialPeers(): void {
    this.#options.transport.setPeers(this.#knownPeers.reachable(this.#membership.addresses()));
  }

  #isAlive(id: NodeId): boolean {
    return id === this.#options.id || this.peers().some((peer) => peer.id === id && peer.isAlive);
  }

  #receivedBytes(from: NodeId): number {
    return this.#options.transport.receivedEntryBytes?.(from) ?? 0;
  }

  #tick(ticks: number): void {
    const repeated = this.#lateHeartbeats.tick();
    if (repeated?.term === this.#core.term && this.#admits(repeated)) this.#core.receive(repeated);
    if (this.#electionTicks.passes(this.diskHealth.currentMs)) this.#core.tick();
    this.diskPressure.tick();
    this.stalledLeader.tick();
    this.#keeper?.takeWhenDue(ticks);
  }

  #runMaintenance(): void {
    if (this.#isStopping) return;
    this.copyGuard.runMaintenance();
    this.#changes.runMaintenance();
    const { progress, commit, isTransferring } = this.#core.status();
    if (this.#core.mustHandOver && !isTransferring) void this.handOver();
    this.#sender.settle((peer) => progress.get(peer)?.awaitsSnapshot === true);
    this.catchUps.sample({ progress, commit });
    this.leadership.check();
  }

  #reportLeader(): void {
    const { leaderId, followedTerm } = this.#core;
    if (leaderId === this.#leaderId && followedTerm === this.#followedTerm) return;
    this.#followedTerm = followedTerm;
    this.#leaderId = leaderId;
    if (leaderId !== "") this.#receiver.leaderFound(leaderId, this.#core.term);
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
