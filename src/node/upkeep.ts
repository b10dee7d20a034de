/**
 * Wires a member's periodic tasks: the log's time, liveness of nodes, checkpoints and retention, behaviour upgrades, the
 * end of empty topics, erasures, schedules, the watch over its own catching up, and the repair of its files.
 */

import type { RaftNode } from "../../cluster/node.js";
import { limits as usualLimits } from "../base/limits/limits.js";
import type { LogClock } from "../commands/log-clock.js";
import { BehaviourKeeper } from "../replica/behaviour-keeper.js";
import { CatchUpWatch } from "../replica/catch-up-watch.js";
import type { ContactWatch } from "../replica/contact-watch.js";
import type { DiskShares } from "../replica/disk-shares.js";
import type { DueRoom } from "../replica/due-room.js";
import { EdgeBehaviours } from "../replica/feed/edge-behaviours.js";
import type { EdgeList } from "../replica/feed/edge-list.js";
import type { Feeds } from "../replica/feed/feeds.js";
import { NodeLiveness } from "../replica/node-liveness.js";
import type { Replica } from "../replica/replica.js";
import type { Submitter } from "../replica/submitter.js";
import { Timekeeper } from "../replica/timekeeper.js";
import { TopicKeeper } from "../replica/topic-keeper.js";
import { SelfRepair } from "../services/repair/self-repair.js";
import { Eraser } from "../services/retention/eraser.js";
import { Housekeeping } from "../services/retention/housekeeping.js";
import { Postponement } from "../services/retention/postponement.js";
import { postponedByMembers } from "../services/retention/postponement-peers.js";
import { RuleKeeper } from "../services/retention/rule-keeper.js";
import { nextOccurrence } from "../services/schedules/cron.js";
import { CronTimes } from "../services/schedules/cron-times.js";
import { ScheduleKeeper } from "../services/schedules/schedule-keeper.js";
import { isEdge } from "../state-machine/effects.js";
import type { MemberPorts } from "./ports.js";

/** The parts through which the tasks read and change the replicated state. */
export interface Group {
  readonly raft: RaftNode;
  readonly replica: Replica;
  readonly submitter: Submitter;
  readonly clock: LogClock;
  readonly contact: Pick<ContactWatch, "currentAtMs">;
  readonly diskShares: Pick<DiskShares, "roomOf">;
  readonly dueRoom: Pick<DueRoom, "nextDueMs">;
  readonly feeds: Pick<Feeds, "retained" | "behaviours">;
  readonly edges: Pick<EdgeList, "isVouchedFor" | "isStarting">;
}

export interface Upkeep {
  /** These three are started one by one, while the node starts. */
  readonly catchUp: CatchUpWatch;
  readonly timekeeper: Timekeeper;
  readonly liveness: NodeLiveness;
  readonly housekeeping: Housekeeping;
  readonly eraser: Eraser;
  readonly rules: RuleKeeper;
  readonly postponement: Postponement;
  readonly repair: SelfRepair;
  readonly schedules: ScheduleKeeper;
  /** Starts the other tasks, and resolves after the first round of retention. */
  start(): Promise<void>;
  /** Called after each envelope. */
  applied(): void;
  stop(): Promise<void>;
}

export function createUpkeep(ports: MemberPorts, group: Group): Upkeep {
  const { config, limits, logger, storage } = ports;
  const { raft, replica, submitter, clock } = group;
  const submit: Submitter["submit"] = (command, done) => submitter.submit(command, done);
  const shared = { clock, submit, logger, isLeader: () => raft.isLeader };
  const timekeeper = new Timekeeper({
    ...shared,
    appliedMs: () => replica.machine.timeMs,
    poll: (onLogTime) => raft.clocks.poll(onLogTime),
  });
  const liveness = new NodeLiveness({
    ...shared,
    nodeId: config.nodeId,
    nodesUp: () => replica.machine.nodes.up(),
    nextDueMs: () => group.dueRoom.nextDueMs(),
    isAlive: (node) => (isEdge(node) ? group.edges.isVouchedFor(node) : isServing(raft, node)),
    hearsMajority: () => hearsMajority(raft, config.nodeId),
    edgeGoneAfterMs: limits.edgeGoneAfterMs,
    goneAfterMs: limits.nodeGoneAfterMs,
  });
  const behaviours = createBehaviourKeeper(ports, group);
  const topics = new TopicKeeper({
    ...shared,
    // Without auto-creation every topic was made by name and stays, even if the first release did not record that.
    // A topic whose messages are damaged may look empty.
    isLeader: () => config.autoCreate && raft.isLeader && repair.hasSoundMessages,
    machine: () => replica.machine,
    store: storage.store,
    isPostponed: async () => (await rules.postponed(false)).members.length > 0,
    emptyMs: limits.topicEmptyMs,
    periodMs: limits.topicLookPeriodMs,
  });
  const repair = createRepair(ports, group);
  const postponement = createPostponement(ports, group);
  const rules = createRuleKeeper(ports, group, postponement);
  const housekeeping = createHousekeeping(ports, group, rules, postponement);
  const eraser = createEraser(ports, group, housekeeping);
  const peers = (): string[] =>
    raft.peers().flatMap(({ id, isAlive }) => (isAlive && id !== config.nodeId ? [id] : []));
  const cronTimes = new CronTimes({ own: nextOccurrence, calls: raft.calls, peers, clock, logger });
  const schedules = new ScheduleKeeper({
    ...shared,
    machine: () => replica.machine,
    cronTimes,
    diskRoomOf: (user) => group.diskShares.roomOf(user),
  });
  const catchUp = new CatchUpWatch(raft, config.nodeId, logger);
  return {
    catchUp,
    timekeeper,
    liveness,
    housekeeping,
    eraser,
    rules,
    postponement,
    repair,
    schedules,
    async start(): Promise<void> {
      await housekeeping.start();
      behaviours.start();
      topics.start();
      schedules.start();
      repair.start();
      eraser.start();
    },
    applied(): void {
      timekeeper.applied();
      liveness.applied();
      schedules.wake();
      postponement.saw(replica.machine.timeMs);
      housekeeping.applied();
    },
    async stop(): Promise<void> {
      for (const task of [liveness, timekeeper, behaviours, topics, schedules, catchUp]) task.stop();
      await Promise.all([repair.stop(), eraser.stop(), housekeeping.stop()]);
    },
  };
}

function hearsMajority(raft: RaftNode, self: string): boolean {
  const { voters } = raft.status();
  const heard = raft.peers().filter(({ id, isAlive }) => isAlive && id !== self && voters.includes(id));
  return 2 * (1 + heard.length) > voters.length;
}

/** A paused member cannot report the end of its connections. */
function isServing(raft: RaftNode, member: string): boolean {
  const isAlive = raft.peers().some(({ id, isAlive }) => id === member && isAlive);
  return isAlive && raft.diskPressure.diskOf(member)?.state !== "paused";
}

function createBehaviourKeeper(
  { behaviour: newest, config, limits, logger }: MemberPorts,
  { raft, replica, submitter, clock, feeds, edges }: Group,
): BehaviourKeeper {
  const ofEdges = new EdgeBehaviours({
    feeds,
    clock,
    calls: raft.calls,
    peers: () => {
      const { voters, learners } = raft.status();
      return [...voters, ...learners].filter((id) => id !== config.nodeId);
    },
    nodesUp: () => replica.machine.nodes.up(),
    isStarting: () => edges.isStarting,
    returnMs: limits.edgeGoneAfterMs,
  });
  return new BehaviourKeeper({
    clock,
    logger,
    newest,
    submit: (command, done) => submitter.submit(command, done),
    isLeader: () => raft.isLeader,
    behaviour: () => replica.machine.behaviour,
    common: () => raft.behaviours.common(),
    edgesLacking: (behaviour) => ofEdges.lacking(behaviour),
    periodMs: limits.behaviourLookPeriodMs,
  });
}

function createRepair(
  { config, limits, storage, clock, logger }: MemberPorts,
  { raft, replica }: Group,
): SelfRepair {
  const scrub = limits.scrub ?? usualLimits.scrub;
  return new SelfRepair({ nodeId: config.nodeId, raft, replica, storage, clock, logger, scrub });
}

function createEraser(
  { config, limits, storage, logger, lifecycle }: MemberPorts,
  { raft, replica, submitter, clock }: Group,
  housekeeping: Housekeeping,
): Eraser {
  return new Eraser({
    ...{ nodeId: config.nodeId, raft, replica, storage, housekeeping, clock, logger },
    tick: () => submitter.submit({ kind: "tick" }, () => undefined),
    limits: limits.erasure ?? usualLimits.erasure,
    onFailed: lifecycle.fail,
  });
}

function createPostponement(
  { config, directory, storage: { store, space }, logger }: MemberPorts,
  { raft, replica, clock, contact }: Group,
): Postponement {
  return new Postponement({
    settings: {
      ageMs: config.retentionAgeMs,
      bytes: config.retentionBytes,
      heldBytes: config.sessionBacklogBytes,
    },
    directory,
    machine: () => replica.machine,
    currentAtMs: () =>
      raft.diskPressure.isPausedAndNeeded
        ? clock.nowMs()
        : Math.max(replica.machine.timeMs, contact.currentAtMs),
    storedBytes: () => store.bytes(),
    // A little before publishes are refused.
    needsRoom: () => space.bytesAbove("resume") < 0,
    clock,
    logger,
  });
}

function createRuleKeeper(
  { config, storage }: MemberPorts,
  { raft, replica, submitter, clock }: Group,
  postponement: Postponement,
): RuleKeeper {
  return new RuleKeeper({
    machine: () => replica.machine,
    store: storage.store,
    clock,
    terms: () => postponement.terms(),
    postponed: postponedByMembers(config.nodeId, raft, postponement),
    defaults: { ageMs: config.retentionAgeMs, bytes: config.retentionBytes },
    disks: () => raft.diskPressure.disks(),
    isLeader: () => raft.isLeader,
    submit: (command) => submitter.submit(command, () => undefined),
  });
}

function createHousekeeping(
  { limits, storage: { store, space }, lifecycle, logger, metrics }: MemberPorts,
  { raft, replica, clock, feeds }: Group,
  rules: RuleKeeper,
  postponement: Postponement,
): Housekeeping {
  return new Housekeeping({
    replica,
    store,
    clock,
    checkpointPeriodMs: limits.checkpointPeriodMs,
    checkpointAt: limits.checkpointAt,
    retentionPeriodMs: limits.retentionPeriodMs,
    rules,
    postponement,
    // The other half is for the log, and for the snapshot that lets go of the old files.
    roomBytes: () => space.freeBytes() / 2,
    // A paused peer waits for this node's messages to fit on its disk.
    isEager: () => [...raft.diskPressure.disks().values()].some(({ state }) => state !== "ok"),
    isTight: () => space.leftBytes() !== null,
    onSessionLoss: (loss) => {
      metrics.sessionMessagesLost.inc(loss.messages);
      logger.warn(
        loss,
        "sessions or consumers lost messages, because their backlog exceeded --session-backlog-bytes",
      );
    },
    onEarlyLoss: (loss) => {
      if (loss.retention === "node")
        logger.info(
          loss,
          "messages were removed before their --retention-age, because all messages together exceeded --retention-bytes",
        );
      else if (loss.retention === "rule")
        logger.warn(
          loss,
          "the budget of a retention rule is full, so its topics lost their oldest messages early; see jangada retention ls",
        );
      else
        logger.warn(
          loss,
          "topics with their own retention, or a rule without bytes, exceed --retention-bytes, so the largest of them lost messages; raise --retention-bytes, or shorten their retention",
        );
    },
    onDamaged: () =>
      logger.warn(
        { code: "store_corrupt" },
        "the space in a damaged file of messages cannot be freed until it is repaired",
      ),
    onRetained: () => feeds.retained(),
    onFailed: lifecycle.fail,
  });
}
