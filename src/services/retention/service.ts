/**
 * The retention service that runs on each member. The rules are replicated state (see
 * state-machine/retention/).
 */

import type { RaftNode } from "../../../cluster/node.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Metrics } from "../../base/runtime/metrics.ts";
import type { ServeConfig } from "../../config/config.ts";
import type { RetentionSettings } from "../../config/serve-config.ts";
import type { Replica } from "../../replica/applying/replica.ts";
import type { Storage } from "../../replica/storage.ts";
import type { Submitter } from "../../replica/submitting/submitter.ts";
import type { MemberService } from "../service.ts";
import { BacklogWatch } from "./backlog-watch.ts";
import type { RetentionControl, RuleView } from "./control.ts";
import { GracePeriod, type GracePeriodOptions } from "./grace-period.ts";
import { postponedByMembers } from "./grace-period-peers.ts";
import { HistoryForecast } from "./history-forecast.ts";
import { ReplicaMaintenance, type ReplicaMaintenanceOptions } from "./maintenance.ts";
import { overbookedProblem, postponedProblem, removalProblems, ruleProblems, ruleRows } from "./problems.ts";
import { RuleKeeper } from "./rule-keeper.ts";
import { SizeLimit, type SizeLimitOptions } from "./size-limit.ts";
import type { TopicEvictions } from "./topic-evictions.ts";

export interface RetentionParts extends Pick<ReplicaMaintenanceOptions, "onFailed"> {
  readonly directory: GracePeriodOptions["directory"] & SizeLimitOptions["directory"];
  readonly config: Pick<ServeConfig, "nodeId">;
  /**
   * Returns the member's retention settings. This is a function because a joining member learns its settings
   * after the service is created.
   */
  readonly settings: () => RetentionSettings;
  readonly limits: Pick<
    ReplicaMaintenanceOptions,
    "checkpointPeriodMs" | "checkpointAt" | "retentionPeriodMs"
  > & { readonly messageSegmentBytes: number; readonly retentionBytesMin: number };
  readonly pool?: { readonly isMemoryShort: boolean };
  readonly storage: Storage;
  readonly raft: RaftNode;
  readonly replica: Replica;
  readonly submitter: Pick<Submitter, "submit">;
  readonly contact: { readonly currentAtMs: number };
  readonly feeds: { retained(): void };
  readonly evictions: Pick<TopicEvictions, "total">;
  /**
   * A clock whose `nowMs` returns the cluster-wide time that is recorded in Raft log entries, instead of this
   * node's wall-clock time.
   */
  readonly clock: Clock;
  readonly logger: Logger;
  readonly metrics: Pick<Metrics, "sessionMessagesLost">;
}

export interface RetentionService extends MemberService {
  readonly rules: RetentionControl;
  readonly sizeLimit: Pick<SizeLimit, "resolve">;
  readonly maintenance: Pick<ReplicaMaintenance, "report" | "erase" | "preview">;
}

export function createRetention(parts: RetentionParts): RetentionService {
  const { nodeId } = parts.config;
  const gracePeriod = createGracePeriod(parts);
  const { storage, replica, raft, submitter, clock } = parts;
  const sizeLimit = createSizeLimit(parts);
  const forecast = new HistoryForecast({ store: storage.store, clock, head: () => replica.machine.head });
  const backlogs = new BacklogWatch({
    nodeId,
    machine: () => replica.machine,
    store: storage.store,
    limitBytes: () => sizeLimit.heldBytesMax(gracePeriod.terms()),
    isLeader: () => raft.isLeader,
    submit: (command) => submitter.submit(command, () => undefined),
    scheduler: clock.scheduler,
  });
  const rules = createRuleKeeper(parts, { gracePeriod, sizeLimit, forecast });
  const maintenance = createMaintenance(parts, { rules, gracePeriod, sizeLimit, forecast, backlogs });
  return {
    rules,
    sizeLimit,
    maintenance,
    open: () => gracePeriod.open(),
    start: () => maintenance.start(),
    applied() {
      gracePeriod.saw(parts.replica.machine.timeMs);
      maintenance.applied();
    },
    stop: () => maintenance.stop(),
    metrics: (metrics) => registerMetrics(metrics, rules, maintenance, parts.evictions),
    *problems({ lost }) {
      const { latest, postponed } = maintenance.report();
      if (postponed !== null) yield postponedProblem(nodeId, postponed);
      yield* removalProblems(nodeId, { latest, lost, nowMs: parts.clock.nowMs() });
      yield* backlogs.problems();
    },
    overview(mayRead) {
      const views = rules.latest().filter(({ rule }) => mayRead(rule.filter));
      const problems = [
        ...ruleProblems(views, (rule) => rules.evictedTopics(rule)),
        ...rules.overbooked().map(overbookedProblem),
      ];
      return { problems, retention: ruleRows(views) };
    },
  };
}

function createGracePeriod({
  settings,
  directory,
  storage: { store, space },
  logger,
  raft,
  replica,
  clock,
  contact,
}: RetentionParts): GracePeriod {
  return new GracePeriod({
    settings: {
      get ageMs() {
        return settings().retentionAgeMs;
      },
      get bytes() {
        return settings().retentionBytes;
      },
      get heldBytes() {
        return settings().sessionBacklogBytes;
      },
    },
    directory,
    machine: () => replica.machine,
    currentAtMs: () =>
      raft.diskPressure.isPausedAndNeeded
        ? clock.nowMs()
        : Math.max(replica.machine.timeMs, contact.currentAtMs),
    storedBytes: () => store.bytes(),
    // Tell the grace period when the disk is nearly full. It then stops postponing the removal of old
    // messages, so that space is freed before publishes have to be rejected.
    needsFreeSpace: () => space.bytesAbove("resume") < 0,
    clock,
    logger,
  });
}

function createSizeLimit({
  config,
  limits,
  directory,
  storage,
  raft,
  replica,
  logger,
}: RetentionParts): SizeLimit {
  const { store, space } = storage;
  return new SizeLimit({
    disks() {
      const { voters, learners } = raft.status();
      const peers = [...voters, ...learners].filter((id) => id !== config.nodeId);
      return {
        totalBytes: space.disk().totalBytes,
        freeBytes: space.freeBytes(),
        spareBytes: space.bytesAbove("resume"),
        peers: peers.map((id) => raft.diskPressure.diskOf(id)?.totalBytes),
      };
    },
    store,
    hasFullBacklog: () => replica.machine.retention.hasFullBacklog || replica.machine.refusals.isFull,
    directory,
    fileBytes: limits.messageSegmentBytes,
    limitBytesMin: limits.retentionBytesMin,
    logger,
  });
}

function createRuleKeeper(
  { config, settings, storage, raft, replica, submitter, clock }: RetentionParts,
  {
    gracePeriod,
    sizeLimit,
    forecast,
  }: { gracePeriod: GracePeriod; sizeLimit: SizeLimit; forecast: HistoryForecast },
): RuleKeeper {
  return new RuleKeeper({
    machine: () => replica.machine,
    store: storage.store,
    clock,
    terms: () => gracePeriod.terms(),
    postponed: postponedByMembers(config.nodeId, raft, gracePeriod),
    settings() {
      const { retentionAgeMs: ageMs, retentionBytes: bytes, sessionBacklogBytes: heldBytes } = settings();
      return { ageMs, bytes, heldBytes };
    },
    sizeLimit,
    forecast,
    disks: () => raft.diskPressure.disks(),
    isLeader: () => raft.isLeader,
    submit: (command) => submitter.submit(command, () => undefined),
  });
}

function createMaintenance(
  {
    limits,
    storage: { store, space },
    onFailed,
    logger,
    metrics,
    raft,
    replica,
    clock,
    feeds,
    pool,
  }: RetentionParts,
  tasks: Pick<ReplicaMaintenanceOptions, "rules" | "gracePeriod" | "sizeLimit" | "forecast" | "backlogs">,
): ReplicaMaintenance {
  return new ReplicaMaintenance({
    replica,
    store,
    clock,
    checkpointPeriodMs: limits.checkpointPeriodMs,
    checkpointAt: limits.checkpointAt,
    retentionPeriodMs: limits.retentionPeriodMs,
    ...tasks,
    // Let the compaction of message files use at most half of the free disk space, leaving the rest for the
    // Raft log and a new snapshot. Compaction frees nothing until that snapshot is taken, because the current
    // one holds hard links to the old files.
    freeSpaceBytes: () => space.freeBytes() / 2,
    // Reclaim even small amounts of space here if any member's disk is full. That member may need a snapshot
    // of this node's messages to catch up, so they must shrink enough to fit on its disk.
    isEager: () => [...raft.diskPressure.disks().values()].some(({ state }) => state !== "ok"),
    isTight: () => space.leftBytes() !== null,
    isMemoryShort: () => pool?.isMemoryShort === true,
    onSessionLoss: (loss) => {
      metrics.sessionMessagesLost.inc(loss.messages);
      logger.warn(
        loss,
        "sessions or consumers lost messages, because their backlog exceeded --session-backlog-bytes",
      );
    },
    onEarlyLoss: (loss) => {
      if (loss.retention === "node")
        logger.warn(
          loss,
          "the history has reached its size limit (--retention-bytes), so topics lost their oldest messages",
        );
      else if (loss.retention === "rule")
        logger.warn(
          loss,
          "the budget of a retention rule is full, so its topics lost their oldest messages early; see jangada retention ls",
        );
      else
        logger.warn(
          loss,
          "topics with their own retention, or a rule without bytes, exceed the disk or --retention-bytes, so they lost messages; give them more space, or shorten their retention",
        );
    },
    onDamaged: () =>
      logger.warn(
        { code: "store_corrupt" },
        "the space in a damaged file of messages cannot be freed until it is repaired",
      ),
    onRetained: () => feeds.retained(),
    onFailed,
  });
}

function registerMetrics(
  metrics: Metrics,
  rules: RuleKeeper,
  maintenance: ReplicaMaintenance,
  evictions: RetentionParts["evictions"],
): void {
  metrics.gauges("store_held_bytes", "Bytes of message files, by the reason they are kept", "reason", () =>
    Object.entries(maintenance.report().held),
  );
  for (const unit of ["messages", "bytes"] as const) {
    const help = `The ${unit} that --retention-bytes or a budget removed within the node's, a topic's or a rule's retention`;
    metrics.totals(`retention_early_${unit}`, help, "retention", () =>
      Object.entries(maintenance.report().early).map(([retention, count]) => [
        retention,
        count[unit] + (retention === "node" ? evictions.total[unit] : 0),
      ]),
    );
  }
  metrics.gauge(
    "retention_postponed_messages",
    "Messages whose removal is postponed, because the settings or the clock have changed",
    () => maintenance.report().postponed?.messages ?? 0,
  );
  metrics.gauge(
    "retention_postponed_seconds",
    "Seconds of running time left in the grace period before postponed messages are removed",
    () => (maintenance.report().postponed?.leftMs ?? 0) / 1000,
  );
  metrics.gauge("retention_limit_bytes", "The size limit of the history", () => rules.defaults.bytes);
  const gauge = (name: string, help: string, figure: (view: RuleView) => number | undefined): void =>
    metrics.gauges(name, help, "filter", () =>
      rules.latest().flatMap((view) => {
        const value = figure(view);
        return value === undefined ? [] : [[view.rule.filter, value] as const];
      }),
    );
  gauge("retention_rule_used_bytes", "Bytes on disk that a retention rule keeps", (it) => it.usedBytes);
  gauge(
    "retention_rule_budget_bytes",
    "Byte budget of a retention rule, if it has one",
    (it) => it.rule.bytes,
  );
  gauge(
    "retention_rule_reach_seconds",
    "Age of a retention rule's oldest message",
    (it) => (it.reachMs ?? 0) / 1000,
  );
  gauge("retention_rule_filling", "1 while a retention rule's budget is forecast to be too small", (it) =>
    Number(it.state === "filling"),
  );
  gauge("retention_rule_refusing", "1 while a retention rule refuses new messages", (it) =>
    Number(it.state === "refusing"),
  );
}
