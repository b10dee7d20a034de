/**
 * Assembles the replication and storage of a cluster member: its Raft node, peer connections, state machine,
 * stores, snapshots and background tasks. Clients and subscribers are handled in serving.ts. This file
 * contains only wiring.
 */
import { ClusterError } from "../../cluster/base/errors.ts";
import { RaftNode } from "../../cluster/node.ts";
import { ConfigError } from "../base/errors.ts";
import {
  batchNameOf,
  markLacksCapacity,
  withLeaderTime,
  withoutPublishers,
} from "../commands/patch-header.ts";
import { ACKED_NEEDS_SINGLE_NODE } from "../config/durability.ts";
import type { DiskStatus } from "../replica/admission/check.ts";
import { Replica } from "../replica/applying/replica.ts";
import { awaitedByCopy, handleCopiedDirectory } from "../replica/directory/copied-directory.ts";
import { GROUP } from "../replica/directory/data-directory.ts";
import type { DiskFreeSpace } from "../replica/disk/disk-quotas.ts";
import { SyncPolicy } from "../replica/durability/sync-policy.ts";
import { TagRenewal } from "../replica/durability/tag-renewal.ts";
import type { EdgeList } from "../replica/feed/edge-list.ts";
import type { Feeds } from "../replica/feed/feeds.ts";
import { GroupControl } from "../replica/group-control.ts";
import { DueMessageGate } from "../replica/maintenance/due-message-gate.ts";
import { diskStatusOf, spaceOf } from "../replica/storage.ts";
import type { GenesisCommand } from "../state-machine/command.ts";
import { createFeeding } from "./feeding.ts";
import { sleep } from "./lifecycle.ts";
import { createMaintenance, type MemberMaintenance } from "./maintenance.ts";
import { awaitedMembers, createPeerSide, type PeerSide } from "./peers.ts";
import type { MemberPorts } from "./ports.ts";
import type { Serving, StateListener, Upstream } from "./serving.ts";

/** How often a starting node checks whether the cluster has committed the log entry that initializes it. */
const START_POLL_MS = 2;
/** How long a leader waits before it asks the members again whether they support a version that it serves. */
const UPGRADE_RETRY_MS = 100;
const FIRST_NOTICE_MS = 1_000;
const START_NOTICE_MS = 5_000;

/**
 * This node as a Raft member, with its storage and background tasks.
 *
 * The background tasks propose commands through the same `Submitter` as clients do. A `Submitter` numbers its
 * proposals, and the state machine expects one sequence of numbers per node, so a second one would conflict.
 */
export class LocalMember {
  readonly replica: Replica;
  readonly raft: RaftNode;
  readonly peers: PeerSide;
  readonly cluster: GroupControl;
  readonly serving: Serving;
  readonly feeds: Feeds;
  readonly edges: EdgeList;
  readonly maintenance: MemberMaintenance;
  readonly #ports: MemberPorts;
  readonly #dueMessageGate: DueMessageGate;
  readonly #syncPolicy: SyncPolicy;
  readonly #tagRenewal: TagRenewal;

  /**
   * Creates the Raft member without opening any file or socket. `serve` is a factory for the part of the node
   * that serves clients. The constructor calls it once the Raft node and state machine, which that part
   * needs, exist.
   */
  constructor(ports: MemberPorts, serve: (upstream: Upstream) => Serving) {
    this.#ports = ports;
    this.replica = this.#createReplica();
    this.#dueMessageGate = this.#createDueMessageGate();
    this.#syncPolicy = this.#createSyncPolicy();
    this.#tagRenewal = this.#createTagRenewal();
    this.peers = createPeerSide(ports, () => this.raft);
    this.raft = this.#createRaft();
    this.cluster = new GroupControl(
      this.raft,
      ports.config.nodeId,
      () => this.maintenance.settings.shared(),
      ports.storage.log.deferred?.durability !== "acked",
    );
    this.serving = serve(this.#upstream());
    const { submitter, clock, contact } = this.serving;
    const { raft, replica, cluster, serving } = this;
    const otherNode = (): string | null => this.maintenance.liveness.otherNode();
    const tagRenewal = this.#tagRenewal;
    const { feeds, edges } = createFeeding(ports, { raft, replica, cluster, serving, tagRenewal, otherNode });
    this.feeds = feeds;
    this.edges = edges;
    this.maintenance = createMaintenance(ports, {
      raft,
      replica,
      submitter,
      clock,
      contact,
      diskQuotas: this.serving.diskQuotas,
      evictor: this.serving.evictor,
      feeds,
      edges,
      dueMessageGate: this.#dueMessageGate,
    });
  }

  handOver(): Promise<void> {
    return this.raft.handOver();
  }

  /** Opens the stores, starts Raft, and waits until this node has applied the group's committed entries. */
  async start(): Promise<void> {
    const { clock, lifecycle } = this.#ports;
    await this.#open();
    this.maintenance.catchUp.start(clock);
    const cancelNotices = this.#reportStartupProgress();
    await lifecycle.unlessFailed(this.#untilCurrent()).finally(cancelNotices);
    if (lifecycle.phase === "starting") lifecycle.phase = "serving";
    this.#ports.stalls.start();
    for (const service of this.maintenance.services) await service.start();
  }

  /**
   * Opens storage and starts Raft without contacting other members, for the dry run of `serve --check`. A
   * real startup sets the cluster's replicated clock from the voters' wall clocks. The dry run uses only this
   * machine's.
   */
  async dryRun(): Promise<void> {
    const { clock, config, lifecycle } = this.#ports;
    await this.#open();
    // If this node is the only voter, it can commit any entries that were uncommitted when it stopped. Wait
    // until it has applied them, so that the dry run sees the same state as a real startup.
    if (this.raft.status().voters.join() === config.nodeId) await lifecycle.unlessFailed(this.#caughtUp());
    this.serving.clock.resume({ earliestMs: clock.nowMs(), latestMs: clock.nowMs() });
  }

  async #open(): Promise<void> {
    const { storage, clock, lifecycle } = this.#ports;
    await this.replica.open();
    for (const service of this.maintenance.services) await service.open?.();
    await storage.space.start(clock);
    await lifecycle.unlessFailed(this.#startRaft());
  }

  /** Returns the shutdown steps that stop replication. No log entry is applied after they have run. */
  stoppingSteps(): readonly (() => unknown)[] {
    return [
      () => this.feeds.stop(),
      () => this.#ports.storage.space.stop(),
      () => this.maintenance.stop(),
      () => this.raft.stop(),
      () => this.#syncPolicy.cancelTimer(),
    ];
  }

  /**
   * Returns the functions to call at shutdown to close the node's storage. Normally they first save the state
   * machine to disk. After a fatal error (`hasFailed`) they do not, and the next startup replays the Raft log
   * instead.
   */
  closingSteps(hasFailed: boolean): readonly (() => unknown)[] {
    return [
      () => (hasFailed ? this.replica.abort() : this.replica.close()),
      () => this.#ports.storage.log.close(),
    ];
  }

  get #listener(): StateListener {
    return this.serving.listener;
  }

  #upstream(): Upstream {
    const { raft, replica, cluster } = this;
    const { store } = this.#ports.storage;
    return {
      group: GROUP,
      replica,
      store,
      series: store,
      propose: (payload) => raft.propose(payload),
      isLeader: () => raft.isLeader,
      isReadyLeader: () => raft.isReadyLeader,
      barrier: () => raft.barrier(),
      isAlone: () => raft.peers().length === 0,
      isResting: () => raft.isResting,
      isAdmitted: () => true,
      disk: () => this.#diskStatus(),
      diskFreeSpace: () => this.#diskFreeSpace(),
      memories: () => raft.diskPressure.memories,
      liveness: {
        otherNode: () => this.maintenance.liveness.otherNode(),
        unreachableMembers: () => cluster.unreachableMembers(),
      },
      status: () => cluster.localStatus(),
    };
  }

  #diskStatus(): DiskStatus {
    return diskStatusOf(this.#ports.storage.space, this.raft.diskPressure, this.replica.unstoredBytes);
  }

  #diskFreeSpace(): DiskFreeSpace {
    const { spareBytes, sharedBytes } = this.#ports.storage.space.freeSpace();
    const { unstoredBytes, machine } = this.replica;
    const processes = 1 + this.raft.diskPressure.memories.size + machine.nodes.edgeCount;
    return { spareBytes: spareBytes - unstoredBytes, sharedBytes, processes };
  }

  #createReplica(): Replica {
    const { storage, limits, memory, clock, lifecycle } = this.#ports;
    return new Replica({
      stateStore: storage.state,
      messageStore: storage.store,
      onEffect: (effect) => this.#listener.onEffect(effect),
      onApplied: (applied) => {
        this.#tagRenewal.applied();
        this.#listener.onApplied(applied);
        this.maintenance.applied();
      },
      onTopicEnded: (topic, stored) => this.maintenance.evictions.topicEnded(topic, stored),
      watched: () => this.#listener.watched(),
      onEntries: (entries) => this.feeds.applying(entries),
      onRestored: (before) => {
        this.#listener.onRestored(before);
        this.maintenance.timekeeper.applied();
        this.feeds.restored();
      },
      ceilings: limits.ceilings,
      memory,
      diskLeftBytes: () => storage.space.leftBytes(),
      segmentBytes: limits.messageSegmentBytes,
      slices: { records: limits.checkpointSliceRecords, pause: () => clock.scheduler.nextTurn("the log") },
      syncLog: () => this.#syncPolicy.sync(),
      onStateDamaged: () => this.maintenance.repair.stateIsDamaged(),
      onBroken: lifecycle.fail,
    });
  }

  #createDueMessageGate(): DueMessageGate {
    const { logger } = this.#ports;
    return new DueMessageGate({
      machine: () => this.replica.machine,
      disk: () => this.#diskStatus(),
      isLeader: () => this.raft.isLeader,
      nowMs: () => this.serving.clock.nowMs(),
      logger,
    });
  }

  #createSyncPolicy(): SyncPolicy {
    const { storage, clock, lifecycle } = this.#ports;
    return new SyncPolicy({
      log: storage.log,
      clock,
      machine: () => this.replica.machine,
      isOnlyMember: () => this.raft.isOnlyMember,
      isStarting: () => lifecycle.phase === "starting",
      hasEdges: () => this.feeds.hasEdgeServers,
      onFailed: lifecycle.fail,
    });
  }

  #createTagRenewal(): TagRenewal {
    const { storage, random, logger, lifecycle } = this.#ports;
    return new TagRenewal({
      log: storage.log,
      machine: () => this.replica.machine,
      submit: (...given) => this.serving.submitter.submit(...given),
      random,
      logger,
      onFailed: lifecycle.fail,
    });
  }

  /** Applies this leader's `--record-publishers` setting to a new log entry, and so to every node. */
  #withRecordingSetting(payload: Uint8Array): Uint8Array {
    return this.#ports.config.recordPublishers === false ? withoutPublishers(payload) : payload;
  }

  /** Flags a new log entry if the timers that store messages must not fire when it is applied. */
  #gated(payload: Uint8Array): Uint8Array {
    return this.#tagRenewal.isPending ? markLacksCapacity(payload) : this.#dueMessageGate.marked(payload);
  }

  #createRaft(): RaftNode {
    const ports = this.#ports;
    const { config, logger, directory, storage, metrics, lifecycle, crashPoint } = ports;
    const space = { ...spaceOf(storage, this.replica, ports), memory: () => this.serving.memory.report() };
    return new RaftNode({
      id: config.nodeId,
      tag: directory.tag,
      isRestored: directory.restoredFrom !== "",
      copyFlag: { isSet: directory.isCopy, save: (isCopy) => directory.keepIsCopy(isCopy) },
      log: storage.log,
      snapshots: storage.snapshots,
      space,
      // Keep Raft log entries from being compacted while an edge node, which copies this node's state, has
      // yet to receive them. The edge would otherwise have to download the whole state again. If disk space
      // is low, compact them anyway.
      readersNeedFrom: () => (space.tightLogBytes() === null ? this.feeds.neededFrom() : null),
      machine: this.replica,
      dating: {
        now: () => this.serving.clock.logTime(),
        dated: (payload, time) => this.#gated(withLeaderTime(this.#withRecordingSetting(payload), time)),
      },
      nameOf: batchNameOf,
      syncTimingOf: (entries) => this.#syncPolicy.timingOf(entries),
      clusterVersion: ports.clusterVersion,
      activeClusterVersion: () => this.replica.machine.clusterVersion,
      transport: this.peers.transport,
      group: GROUP,
      ticker: ports.clock,
      random: ports.random.unit,
      limits: ports.limits.raft,
      onWarning: (facts, text) => logger.warn(facts, text),
      onFailed: lifecycle.fail,
      onLeader: (leaderId) => {
        this.maintenance.catchUp.wake();
        this.maintenance.schedules.wake();
        metrics.leaderChanges.inc();
        logger.info(
          { leaderId, term: this.raft.status().term },
          leaderId === "" ? "the cluster has no leader" : "a leader was elected",
        );
        this.#listener.onLeader(leaderId);
        this.feeds.tellStatus();
      },
      onAppended: (seconds) => {
        metrics.logAppends.inc();
        metrics.logAppendSeconds.observe(seconds);
        this.#ports.stalls.appended(seconds);
      },
      onSnapshot: (index) => {
        metrics.snapshots.inc();
        logger.info({ index }, "snapshot taken");
      },
      onInstalled: (index) => {
        metrics.snapshotsInstalled.inc();
        logger.info({ index }, "this node replaced its state with a snapshot from a peer");
      },
      ...(crashPoint && { crashPoint }),
    });
  }

  /**
   * Starts Raft and the peer listener. If the operating system chooses the peer port, the listener starts
   * first, because the node needs the port number to advertise its address.
   */
  async #startRaft(): Promise<void> {
    const { raft, peers } = this;
    if (peers.mustListenFirst) await raft.listen();
    await raft.start(await peers.origin());
    this.#checkDurability();
    peers.assertReaches(raft.status());
    // Record in the data directory that this node has a Raft log, before the node can vote. If the log is
    // later lost, startup can then tell this node from a new one. Starting as new would be unsafe: having
    // forgotten its vote, the node could vote twice in one term.
    await this.#ports.directory.keepHasRun();
    if (!peers.mustListenFirst) await raft.listen();
  }

  /**
   * Rejects `--durability acked` if the data directory belongs to a cluster.
   */
  #checkDurability(): void {
    const { storage } = this.#ports;
    if (storage.log.deferred?.durability !== "acked") return;
    if (!this.raft.isOnlyMember)
      throw new ConfigError(
        `--durability ${ACKED_NEEDS_SINGLE_NODE}; this node's cluster has other members, so start it with --durability fsync`,
      );
  }

  /**
   * Reports what startup is waiting for in the log and in GET /readyz, until the returned function is called.
   */
  #reportStartupProgress(): () => void {
    const { logger, lifecycle, directory, clock } = this.#ports;
    const { raft, maintenance } = this;
    const { servingUpgrader } = maintenance;
    const awaitedPeers = (): string =>
      maintenance.catchUp.addTo(
        raft.isAbstaining
          ? awaitedByCopy(raft.copyGuard.awaitedVoters, raft.peers())
          : awaitedMembers(raft.status(), raft.peers(), raft.changes.unmet),
      );
    lifecycle.awaited = () => {
      const { advice } = servingUpgrader;
      if (advice === null) return awaitedPeers();
      const hasLeader = raft.status().leaderId !== "";
      return `${hasLeader ? maintenance.catchUp.addTo("the cluster's upgrade") : awaitedPeers()}. ${advice}`;
    };
    lifecycle.lacksPeers = () =>
      raft.peers().length > 0 &&
      (raft.status().leaderId === "" || raft.changes.unmet.length > 0 || servingUpgrader.advice !== null);
    const notice = (level: "info" | "warn"): void => {
      const { leaderId, roster } = raft.status();
      const joining = roster.clusterId === "" && directory.ticket !== null;
      logger[level](
        { leaderId, unmet: raft.changes.unmet, joining },
        `still starting: ${lifecycle.waiting()}`,
      );
    };
    const cancelFirst = clock.after(FIRST_NOTICE_MS, () => notice("info"));
    const cancelOthers = clock.every(START_NOTICE_MS, () => notice("warn"));
    return () => {
      cancelFirst();
      cancelOthers();
    };
  }

  /**
   * Waits until the cluster version is one that this release serves, and raises it if this node is the leader.
   * Resolves with the position of the last message from before this node did so, or else with `null`.
   */
  async #untilServingVersion(): Promise<number | null> {
    const { lifecycle, clock } = this.#ports;
    const { raft, replica } = this;
    const { servingUpgrader, timekeeper } = this.maintenance;
    const mustWait = (): boolean => servingUpgrader.isNeeded && lifecycle.phase === "starting";
    let head: number | null = null;
    while (mustWait()) {
      // A new cluster writes nothing until all its initial members have connected.
      const mayUpgrade = raft.isReadyLeader && (replica.machine.streamTag !== "" || raft.changes.isFounded);
      if (mayUpgrade) {
        head ??= replica.machine.head;
        // The leader needs the cluster's time for every entry that it appends.
        await timekeeper.start(() => mustWait() && !raft.diskPressure.isPaused);
        await servingUpgrader.attempt();
      }
      if (mustWait()) await sleep(clock, mayUpgrade ? UPGRADE_RETRY_MS : START_POLL_MS);
    }
    return head;
  }

  /**
   * Waits at startup until this node has applied all committed log entries. Then tells the cluster that the
   * node has restarted, so that its former clients count as disconnected.
   *
   * In a new cluster, it first waits for all initial members to connect, and initializes the replicated
   * state. No writes are accepted before that, so a member that loses its disk during setup loses no
   * acknowledged data.
   */
  async #untilCurrent(): Promise<void> {
    const { logger, lifecycle, directory, clock } = this.#ports;
    const { raft, replica } = this;
    const { timekeeper, liveness } = this.maintenance;
    const isStarting = (): boolean => lifecycle.phase === "starting";
    const mayWrite = (): boolean => isStarting() && !raft.diskPressure.isPaused;
    const isOnlyVoter = raft.status().voters.join() === this.#ports.config.nodeId;
    const headBeforeUpgrade = await this.#untilServingVersion();
    while (replica.machine.streamTag === "" && isStarting()) {
      // Submit the command that initializes a new cluster, once all initial members have connected. Always
      // sleep before retrying: with a full disk the command fails immediately, and this loop would otherwise
      // block the event loop.
      if (raft.changes.isFounded) {
        await timekeeper.start(mayWrite);
        await this.#submitGenesis();
      }
      await sleep(clock, START_POLL_MS);
    }
    await this.#caughtUp();
    // An operator who moves the members in turn stops the next one when this one is ready.
    while (raft.isAbstaining && mayWrite()) await sleep(clock, START_POLL_MS);
    // The upgrade's log entry may have published delayed messages, which the original of a copied data directory
    // does not have. Their event ids must not count as the original's.
    const head = headBeforeUpgrade ?? replica.machine.head;
    await timekeeper.start(mayWrite);
    this.#tagRenewal.start();
    while (this.#tagRenewal.isPending && mayWrite()) await sleep(clock, START_POLL_MS);
    const renew = async (streamTag: string): Promise<void> => {
      await this.#submitGenesis({ renews: streamTag, through: head });
      if (replica.machine.streamTag === streamTag) await sleep(clock, START_POLL_MS);
    };
    await handleCopiedDirectory({ directory, isOnlyVoter, replica, logger, renew, isStarting });
    const refusal = await liveness.announce("");
    if (refusal !== null)
      logger.warn(
        { code: refusal },
        "the node could not tell the cluster that it restarted, so its clients from before the restart still count as connected",
      );
    liveness.start();
  }

  #submitGenesis(more: Pick<GenesisCommand, "renews" | "through"> = {}): Promise<void> {
    const command = { kind: "genesis", streamTag: this.#ports.random.tag(4), ...more } as const;
    return new Promise((resolve) => this.serving.submitter.submit(command, () => resolve()));
  }

  /**
   * Waits until this node has applied all committed Raft entries. Returns early if a full disk has stopped
   * replication. Startup must finish even then, so that the node can report its status and free space by
   * deleting old messages.
   */
  async #caughtUp(): Promise<void> {
    while (this.#ports.lifecycle.phase === "starting" && !this.raft.diskPressure.isPaused) {
      try {
        await this.raft.barrier();
        return;
      } catch (error) {
        if (error instanceof ClusterError && error.code === "shutdown") throw error;
      }
    }
  }
}
