/**
 * Creates a Raft member's background tasks:
 * - For the cluster: maintaining the replicated clock, detecting failed nodes, upgrading the cluster version,
 *   reporting health and progress in catching up with the leader, and finding out which voters are fit to lead.
 * - For storage: taking checkpoints, enforcing retention, erasing deleted data, and repairing damaged files.
 * - For topics: removing empty ones, reporting evicted ones, and publishing recurring messages.
 */

import type { RaftNode } from "../../cluster/node.ts";
import { limits as usualLimits } from "../base/limits/limits.ts";
import type { LogClock } from "../commands/log-clock.ts";
import type { Replica } from "../replica/applying/replica.ts";
import type { DiskQuotas } from "../replica/disk/disk-quotas.ts";
import type { TopicEvictor } from "../replica/eviction/topic-evictor.ts";
import { EdgeClusterVersions } from "../replica/feed/edge-cluster-versions.ts";
import type { EdgeList } from "../replica/feed/edge-list.ts";
import type { Feeds } from "../replica/feed/feeds.ts";
import { ClusterVersionUpgrader } from "../replica/maintenance/cluster-version-upgrader.ts";
import type { DueMessageGate } from "../replica/maintenance/due-message-gate.ts";
import { EmptyTopicRemover } from "../replica/maintenance/empty-topic-remover.ts";
import { createEmptyTopicsCheck } from "../replica/maintenance/empty-topics.ts";
import { NodeLiveness } from "../replica/maintenance/node-liveness.ts";
import { ServingUpgrader } from "../replica/maintenance/serving-upgrader.ts";
import { Timekeeper } from "../replica/maintenance/timekeeper.ts";
import type { Submitter } from "../replica/submitting/submitter.ts";
import { CatchUpWatch } from "../replica/watches/catch-up-watch.ts";
import type { ContactWatch } from "../replica/watches/contact-watch.ts";
import { LostEdges } from "../services/lost-edges.ts";
import { MemberViews } from "../services/overview/members/member-views.ts";
import { SelfRepair } from "../services/repair/self-repair.ts";
import { createReplacementReport } from "../services/replacements.ts";
import { Eraser } from "../services/retention/eraser.ts";
import { MemberSettings } from "../services/retention/member-settings.ts";
import { createRetention, type RetentionService } from "../services/retention/service.ts";
import { TopicEvictions } from "../services/retention/topic-evictions.ts";
import { nextOccurrence } from "../services/schedules/cron.ts";
import { CronTimes } from "../services/schedules/cron-times.ts";
import { ScheduleKeeper } from "../services/schedules/schedule-keeper.ts";
import type { MemberService } from "../services/service.ts";
import { createVoterFitness } from "../services/voter-fitness.ts";
import { isEdge } from "../state-machine/effects.ts";
import type { MemberPorts } from "./ports.ts";

/** The components through which maintenance tasks read and change the replicated state. */
export interface MaintenanceParts {
  readonly raft: RaftNode;
  readonly replica: Replica;
  readonly submitter: Submitter;
  readonly clock: LogClock;
  readonly contact: Pick<ContactWatch, "currentAtMs">;
  readonly diskQuotas: Pick<DiskQuotas, "freeSpaceOf">;
  readonly evictor: Pick<TopicEvictor, "prepare">;
  readonly dueMessageGate: Pick<DueMessageGate, "nextDueMs">;
  readonly feeds: Pick<Feeds, "retained" | "clusterVersions">;
  readonly edges: Pick<EdgeList, "isVouchedFor" | "isStarting">;
}

export interface MemberMaintenance {
  /**
   * The background task that reports this node's progress in catching up with the leader's log. Like
   * `timekeeper` and `liveness`, it already runs while the node is starting.
   */
  readonly catchUp: CatchUpWatch;
  readonly timekeeper: Timekeeper;
  readonly liveness: NodeLiveness;
  readonly servingUpgrader: ServingUpgrader;
  readonly retention: RetentionService;
  readonly evictions: TopicEvictions;
  readonly settings: MemberSettings;
  readonly eraser: Eraser;
  readonly repair: SelfRepair;
  readonly schedules: ScheduleKeeper;
  readonly memberViews: MemberViews;
  /**
   * The background tasks, such as retention, to start once the node has caught up with the Raft log. They are
   * started in this order.
   */
  readonly services: readonly MemberService[];
  /** Notifies the maintenance tasks that a batch of commands has been applied. */
  applied(): void;
  stop(): Promise<void>;
}

export function createMaintenance(ports: MemberPorts, group: MaintenanceParts): MemberMaintenance {
  const { config, limits, logger, storage } = ports;
  const { raft, replica, submitter, clock } = group;
  const submit: Submitter["submit"] = (command, done) => submitter.submit(command, done);
  const shared = { clock, submit, logger, isLeader: () => raft.isLeader };
  const timekeeper = new Timekeeper({
    ...shared,
    isReadyLeader: () => raft.isReadyLeader,
    appliedMs: () => replica.machine.timeMs,
    poll: (onLogTime) => raft.clocks.poll(onLogTime),
  });
  const lostEdges = new LostEdges({
    nodes: () => replica.machine.nodes,
    goneAfterMs: limits.edgeGoneAfterMs,
    clock: ports.clock,
  });
  const liveness = new NodeLiveness({
    ...shared,
    nodeId: config.nodeId,
    nodesUp: () => replica.machine.nodes.up(),
    nextDueMs: () => group.dueMessageGate.nextDueMs(),
    isAlive: (node) => (isEdge(node) ? group.edges.isVouchedFor(node) : isServing(raft, node)),
    hearsMajority: () => hearsMajority(raft, config.nodeId),
    edgeGoneAfterMs: limits.edgeGoneAfterMs,
    goneAfterMs: limits.nodeGoneAfterMs,
    onDeclaredDown: (node) => lostEdges.declaredDown(node),
  });
  const servingUpgrader = new ServingUpgrader({
    submit,
    logger,
    machine: () => replica.machine,
    isReadyLeader: () => raft.isReadyLeader,
    voters: () => raft.status().voters,
    limits: () => raft.clusterVersions.limits(),
  });
  const versionUpgrader = createClusterVersionUpgrader(ports, group, servingUpgrader);
  const topics = new EmptyTopicRemover({
    ...shared,
    // Only the leader removes empty topics, so returning false here turns that cleanup off. Without
    // `autoCreate`, users create topics on purpose, so even empty ones must stay. Checking each topic would
    // not be enough: Jangada's first release did not record how a topic was created.
    isLeader: () => config.autoCreate && raft.isLeader,
    machine: () => replica.machine,
    store: storage.store,
    emptyEverywhere: createEmptyTopicsCheck({
      nodeId: config.nodeId,
      raft,
      machine: () => replica.machine,
      store: storage.store,
      hasReliableCounts: () => repair.hasIntactMessages && !replica.needsSnapshot,
      topicsMax: config.topicsMax,
    }),
    emptyMs: limits.topicEmptyMs,
    periodMs: limits.topicLookPeriodMs,
  });
  const common = { ...group, nodeId: config.nodeId, storage, logger, onFailed: ports.lifecycle.fail };
  const repair = new SelfRepair({ ...common, clock: ports.clock, scrub: limits.scrub ?? usualLimits.scrub });
  const settings: MemberSettings = new MemberSettings({
    ...ports,
    ...common,
    resolve: (sizes) => retention.sizeLimit.resolve(sizes),
  });
  const evictions = new TopicEvictions({
    ...common,
    machine: () => replica.machine,
    periodMs: limits.topicLookPeriodMs,
  });
  const retention = createRetention({ ...ports, ...common, evictions, settings: () => settings.current() });
  const eraser = new Eraser({
    ...common,
    maintenance: retention.maintenance,
    tick: () => submit({ kind: "tick" }, () => undefined),
    limits: limits.erasure ?? usualLimits.erasure,
  });
  const peers = (): string[] =>
    raft.peers().flatMap(({ id, isAlive }) => (isAlive && id !== config.nodeId ? [id] : []));
  const cronTimes = new CronTimes({ own: nextOccurrence, calls: raft.calls, peers, clock, logger });
  const schedules = new ScheduleKeeper({
    ...shared,
    machine: () => replica.machine,
    cronTimes,
    freeQuotaOf: (user) => group.diskQuotas.freeSpaceOf(user),
  });
  const catchUp = new CatchUpWatch(raft, config.nodeId, logger);
  const memberViews = createMemberViews(ports, group);
  const views = () => memberViews.gather();
  const services: readonly MemberService[] = [
    settings,
    retention,
    versionUpgrader,
    topics,
    evictions,
    schedules,
    repair,
    eraser,
    createVoterFitness({ nodeId: config.nodeId, leadership: raft.leadership, views, repair, settings }),
    lostEdges,
    createReplacementReport({ ...ports, removed: () => raft.status().roster.removed }),
  ];
  return {
    catchUp,
    timekeeper,
    liveness,
    servingUpgrader,
    retention,
    evictions,
    settings,
    eraser,
    repair,
    schedules,
    memberViews,
    services,
    applied(): void {
      timekeeper.applied();
      liveness.applied();
      schedules.wake();
      for (const service of services) service.applied?.();
    },
    async stop(): Promise<void> {
      await Promise.all([liveness, timekeeper, catchUp, ...services].map((task) => task.stop()));
    },
  };
}

function createMemberViews(
  { config: { nodeId }, limits, lifecycle, stalls }: MemberPorts,
  { raft, edges }: MaintenanceParts,
): MemberViews {
  return new MemberViews({
    nodeId,
    raft,
    timeoutMs: Math.max(usualLimits.electionTimeoutMs, limits.raft.electionTicks * limits.raft.tickMs),
    facts: () => {
      // The phase changes before the node's servers and workers have started, and `edges.isStarting` after.
      const isStarting = lifecycle.phase === "starting" || edges.isStarting;
      const stalledMs = stalls.overloadMs();
      return {
        runningMs: lifecycle.runningMs,
        starting: isStarting ? lifecycle.waiting() : null,
        isCutOff: !isStarting && lifecycle.refusal() === "no_leader",
        isStopping: lifecycle.phase === "leaving" || lifecycle.phase === "stopping",
        handedOverMs: raft.leadership.handedOverMs,
        cannotCommit: lifecycle.cannotCommit,
        overload: stalledMs === null ? null : { stalledMs, shedsClients: lifecycle.isCutOff },
      };
    },
  });
}

function hearsMajority(raft: RaftNode, self: string): boolean {
  const { voters } = raft.status();
  const heard = raft.peers().filter(({ id, isAlive }) => isAlive && id !== self && voters.includes(id));
  return 2 * (1 + heard.length) > voters.length;
}

/**
 * Returns whether a Raft member can serve clients: it is reachable, and not paused by a full disk. A member
 * with a full disk disconnects its clients, but cannot write those disconnections to the log. Returning false
 * makes the leader declare the member down, which marks its clients as disconnected.
 */
function isServing(raft: RaftNode, member: string): boolean {
  const isAlive = raft.peers().some(({ id, isAlive }) => id === member && isAlive);
  return isAlive && raft.diskPressure.diskOf(member)?.state !== "paused";
}

function createClusterVersionUpgrader(
  { clusterVersion: supported, config, limits, logger }: MemberPorts,
  { raft, replica, submitter, clock, feeds, edges }: MaintenanceParts,
  servingUpgrader: ServingUpgrader,
): ClusterVersionUpgrader {
  const newest = Math.min(supported, config.clusterVersionMax ?? supported);
  raft.clusterVersions.limit = newest;
  const ofEdges = new EdgeClusterVersions({
    feeds,
    clock,
    calls: raft.calls,
    peers: () => {
      const { voters, learners } = raft.status();
      return [...voters, ...learners].filter((id) => id !== config.nodeId);
    },
    nodesUp: () => replica.machine.nodes.up(),
    // A leader of an earlier release upgrades only when no member expects edges to return. A member that cannot
    // start before that upgrade must therefore expect none.
    isStarting: () => edges.isStarting && !servingUpgrader.isNeeded,
    returnMs: limits.edgeGoneAfterMs,
  });
  return new ClusterVersionUpgrader({
    clock,
    logger,
    newest,
    submit: (command, done) => submitter.submit(command, done),
    isLeader: () => raft.isLeader,
    clusterVersion: () => replica.machine.clusterVersion,
    common: () => raft.clusterVersions.common(),
    edgesLacking: (clusterVersion) => ofEdges.lacking(clusterVersion),
    periodMs: limits.clusterVersionCheckPeriodMs,
  });
}
