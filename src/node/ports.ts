/**
 * Defines the dependencies ("ports") that are injected into a node: settings, limits, time, randomness,
 * storage and the network. `systemPorts` provides the real ones. The test simulator provides its own, and
 * runs the same node code on them.
 */

import type { RaftNodeLimits, RaftNodeOptions } from "../../cluster/node.ts";
import type { BufferPool } from "../base/limits/buffer-pool.ts";
import { type GivenMemory, limits } from "../base/limits/limits.ts";
import { type Clock, systemClock, systemUptimeMs } from "../base/runtime/clock.ts";
import { givenMemory } from "../base/runtime/given-memory.ts";
import type { Logger } from "../base/runtime/logger.ts";
import type { Metrics } from "../base/runtime/metrics.ts";
import { type Random, systemRandom } from "../base/runtime/random.ts";
import type { StallSensor } from "../base/runtime/stall-sensor.ts";
import type { ServeConfig } from "../config/config.ts";
import { createDialer } from "../protocols/bridge/link.ts";
import { systemAddresses } from "../protocols/dial/addresses.ts";
import { systemDial } from "../protocols/dial/connect.ts";
import { envelopeJson } from "../protocols/http/message/envelope.ts";
import { propertyHeaders } from "../protocols/http/message/properties.ts";
import type { SocketBudget } from "../protocols/socket-budget.ts";
import { createWebhookSender } from "../protocols/webhook/sender.ts";
import type { Resources } from "../replica/admission/check.ts";
import type { DataDirectory } from "../replica/directory/data-directory.ts";
import type { FeedLimits } from "../replica/feed/link.ts";
import type { FileStorage, Storage } from "../replica/storage.ts";
import type { SubmitterOptions } from "../replica/submitting/submitter-options.ts";
import type { Dialer } from "../services/consumers/bridge/link.ts";
import type { PushSender } from "../services/consumers/sender.ts";
import type { ClientEvents } from "../services/overview/clients/events.ts";
import type { ScrubLimits } from "../services/repair/scrubber.ts";
import type { ErasureLimits } from "../services/retention/eraser.ts";
import type { ReplicaMaintenanceOptions } from "../services/retention/maintenance.ts";
import { NEWEST_CLUSTER_VERSION } from "../state-machine/cluster-version.ts";
import type { MachineOptions } from "../state-machine/machine.ts";
import type { FanoutLimits } from "../topics/registry.ts";
import type { Lifecycle } from "./lifecycle.ts";
import { type PeerPorts, systemNetwork } from "./peers.ts";
import { ownBounds, ownMemory, payloadLimit } from "./workers/sizing.ts";

/** The dependencies of the part of a node that serves clients. They include no Raft log, disk or peers. */
export interface ServingPorts {
  readonly config: Pick<ServeConfig, "nodeId" | "topicsMax" | "autoCreate"> & {
    readonly payloadBytesMax: number;
  };
  readonly limits: {
    readonly submit: SubmitterOptions["limits"] & Resources["queueLimits"];
    readonly fanout: FanoutLimits;
    readonly feed: FeedLimits;
    readonly historyBytesMax: number;
  };
  /**
   * A number that identifies this run of the node. It is higher than in every earlier run with this node id.
   */
  readonly incarnation: number;
  readonly clock: Clock;
  /** Returns the time since the system booted, including time spent suspended. See `systemUptimeMs`. */
  readonly uptimeMs: () => number;
  readonly memory: GivenMemory;
  /** The budget that uncommitted commands share with the buffers of the protocol servers. */
  readonly pool?: BufferPool;
  readonly logger: Logger;
  readonly metrics: Pick<Metrics, "publishSeconds" | "deliverySeconds" | "wallClockJumps">;
  readonly sender: PushSender;
  readonly dialer: Dialer;
  /**
   * Detects periods in which this process did not run, as when its event loop is blocked. It is started when
   * the node begins to serve clients.
   */
  readonly stalls: StallSensor;
  readonly lifecycle: Lifecycle;
}

/**
 * The injected dependencies, such as configuration, disk and clock, with which a node runs Raft and stores
 * its data.
 */
export interface MemberPorts extends PeerPorts {
  readonly config: PeerPorts["config"] &
    Partial<Pick<ServeConfig, "clusterVersionMax" | "configuredNodeId" | "recordPublishers">> &
    Pick<
      ServeConfig,
      | "autoCreate"
      | "topicsMax"
      | "retentionAgeMs"
      | "retentionBytes"
      | "sessionBacklogBytes"
      | "explicitRetention"
    >;
  readonly limits: MemberLimits;
  readonly directory: PeerPorts["directory"] &
    Pick<
      DataDirectory,
      | "isCopy"
      | "keepHasRun"
      | "keepIsCopy"
      | "retentionNote"
      | "keepRetentionNote"
      | "sizeNote"
      | "keepSizeNote"
      | "inheritedRetention"
    >;
  readonly storage: Storage;
  /** The highest cluster version that this build supports. */
  readonly clusterVersion: number;
  readonly clock: Clock;
  readonly random: Random;
  readonly memory: GivenMemory;
  readonly metrics: Pick<
    Metrics,
    | "logAppends"
    | "logAppendSeconds"
    | "snapshots"
    | "snapshotsInstalled"
    | "leaderChanges"
    | "sessionMessagesLost"
  >;
  readonly lifecycle: Lifecycle;
  readonly stalls: StallSensor;
  readonly crashPoint?: RaftNodeOptions["crashPoint"];
}

/**
 * The size limits and timeouts for a node's Raft replication, storage and background tasks. Fields without a
 * comment are documented in src/base/limits/.
 */
export interface MemberLimits
  extends Pick<ReplicaMaintenanceOptions, "checkpointPeriodMs" | "checkpointAt" | "retentionPeriodMs"> {
  readonly raft: RaftNodeLimits;
  /**
   * Overrides the limits on how much the replicated state may hold. Simulation tests lower them, so that a
   * short test can reach a limit.
   */
  readonly ceilings?: MachineOptions;
  readonly messageSegmentBytes: number;
  readonly retentionBytesMin: number;
  /** Overrides `limits.scrub`, the pacing of the background check for corrupt files. */
  readonly scrub?: ScrubLimits;
  /** Overrides `limits.erasure`, which sets when the data of deleted topics is erased from disk. */
  readonly erasure?: ErasureLimits;
  readonly checkpointSliceRecords: number;
  readonly nodeGoneAfterMs: number;
  /**
   * How long an edge node may be unreachable before it is declared down. An edge node serves clients without
   * running Raft, and reaches the cluster through one Raft member. If that member fails, the edge node needs
   * this time to notice and connect to another.
   */
  readonly edgeGoneAfterMs: number;
  readonly feed: FeedLimits;
  readonly clusterVersionCheckPeriodMs: number;
  readonly topicLookPeriodMs: number;
  readonly topicEmptyMs: number;
  /** How long a stopping node waits for pending commands before it closes its protocol servers. */
  readonly stopTimeoutMs: number;
  /**
   * How long after the start of a graceful shutdown the node stops waiting for its Raft proposals to commit.
   * It then closes its files and peer connections regardless.
   */
  readonly stopDeadlineMs: number;
}

export type CorePorts = MemberPorts & ServingPorts;

/**
 * The objects that the whole node shares, such as its configuration, logger and metrics. They are created
 * first at startup, before storage and replication.
 */
export interface FrontParts {
  readonly config: ServeConfig;
  readonly logger: Logger;
  readonly metrics: Metrics;
  readonly sockets: SocketBudget;
  readonly pool: BufferPool;
  readonly clientEvents: ClientEvents;
  readonly stalls: StallSensor;
  readonly lifecycle: Lifecycle;
}

export interface NodeParts extends FrontParts {
  readonly directory: DataDirectory;
}

const STOP_TIMEOUT_MS = 1_000;
/**
 * How much of a node's shutdown timeout (`limits.shutdownMs`) is reserved for the last step, closing its
 * files and Raft connections.
 */
const CLOSING_MS = 4_000;
/**
 * The heap size divided by this number limits how many bytes of Raft log entries a node applies at once.
 * Small messages take about 20 times as much space in memory as in the log. Applying 1/200 of the heap size
 * therefore fills about a tenth of the heap.
 */
const HEAP_PER_APPLIED_BYTE = 200;
/**
 * The Raft tick interval. The leader sends a heartbeat on every tick. It is fixed instead of derived from the
 * election timeout, because members can have different timeouts while an operator changes that setting. A
 * leader with a long timeout would otherwise send heartbeats too rarely for a follower with a short one.
 */
const TICK_MS = 50;
const EDGE_GONE_BEATS = 10;

/**
 * Returns the timeouts and buffer sizes for streaming a Raft member's state to edge nodes, which serve
 * clients without taking part in Raft. The timeouts grow with the election timeout, so that raising that one
 * setting for a slow network adapts them too.
 */
export function feedLimits(config: Pick<ServeConfig, "electionTimeoutMs" | "workers">): FeedLimits {
  const { electionTimeoutMs } = config;
  return {
    beatMs: Math.max(electionTimeoutMs, limits.electionTimeoutMs) / 2,
    memberSilenceBeats: 6,
    edgeSilenceBeats: 10,
    queueBytesMax: limits.feedQueueBytesMax,
    timeoutMs: Math.max(limits.submitTimeoutMs, 5 * electionTimeoutMs),
    recentBytesMax: ownBounds(config).recentMessageBytes,
  };
}

/**
 * Returns the production clock, randomness, limits and outgoing network access that every kind of node needs
 * to serve clients. The test simulator supplies its own instead.
 */
export function systemServingPorts({ config, sockets }: Pick<NodeParts, "config" | "sockets">) {
  const feed = feedLimits(config);
  const bounds = ownBounds(config);
  const outward = { ...systemAddresses(config.pushNetworks), dial: systemDial, sockets };
  return {
    config: { ...config, payloadBytesMax: payloadLimit(config) },
    limits: {
      ...limits,
      feed,
      submit: {
        ...limits,
        submitBytesMax: bounds.submitBytes,
        submitTimeoutMs: feed.timeoutMs,
      },
      fanout: {
        ...limits,
        recentBatchBytesMax: bounds.recentBatchBytes,
        fanoutBytesMax: bounds.fanoutBytes,
        catchUpPageMessagesMax: Math.min(limits.catchUpPageMessagesMax, bounds.catchUpPageMessages),
      },
      stopTimeoutMs: STOP_TIMEOUT_MS,
      stopDeadlineMs: limits.shutdownMs - CLOSING_MS,
    },
    clusterVersion: NEWEST_CLUSTER_VERSION,
    clock: systemClock,
    uptimeMs: systemUptimeMs,
    sender: createWebhookSender({ ...outward, forms: { envelopeJson, propertyHeaders } }),
    dialer: createDialer(outward),
    random: systemRandom,
    memory: ownMemory(config),
  };
}

export function systemPorts(parts: NodeParts, storage: FileStorage): CorePorts {
  const { config, directory, logger } = parts;
  const serving = systemServingPorts(parts);
  return {
    ...parts,
    ...serving,
    limits: {
      ...serving.limits,
      raft: raftLimits(config, storage.snapshotLogBytes),
      messageSegmentBytes: storage.messageSegmentBytes,
      edgeGoneAfterMs: EDGE_GONE_BEATS * serving.limits.feed.beatMs,
    },
    storage,
    network: (gate) => systemNetwork(config, gate, logger),
    incarnation: directory.incarnation,
  };
}

export function raftLimits(config: ServeConfig, snapshotLogBytes: number): RaftNodeLimits {
  const { raftWindowBytes, uncommittedLogBytes } = ownBounds(config);
  return {
    tickMs: TICK_MS,
    electionTicks: Math.ceil(config.electionTimeoutMs / TICK_MS),
    heartbeatTicks: 1,
    messageBytesMax: Math.min(limits.raftMessageBytesMax, raftWindowBytes / limits.raftInflightMessagesMax),
    applyBytesMax: Math.min(
      limits.raftApplyBytesMax,
      Math.floor(givenMemory().heapBytes / HEAP_PER_APPLIED_BYTE),
    ),
    uncommittedBytesMax: uncommittedLogBytes,
    inflightMessagesMax: limits.raftInflightMessagesMax,
    snapshotLogBytes,
    snapshotBytesPerSecondMax: limits.snapshotBytesPerSecondMax,
  };
}
