/** The gauges of a node, computed at each GET /metrics. */

import type { LogStore } from "../../cluster/log/log-store.ts";
import type { RaftNode } from "../../cluster/node.ts";
import type { Metrics } from "../base/runtime/metrics.ts";
import { version } from "../base/runtime/package.ts";
import type { LogClock } from "../commands/log-clock.ts";
import { NEWEST_CLUSTER_VERSION } from "../state-machine/cluster-version.ts";
import { FEATURES } from "../state-machine/features.ts";
import type { MemberStore } from "../store/member-store.ts";
import type { TopicBrokers } from "../topics/registry.ts";
import type { FullSignal } from "./admission/full-signal.ts";
import type { MemoryWatch } from "./admission/memory-watch.ts";
import type { Replica } from "./applying/replica.ts";
import type { DiskWatch } from "./disk/disk-watch.ts";
import type { Submitter } from "./submitting/submitter.ts";

export interface GaugeSources {
  readonly raft: RaftNode;
  readonly disk: DiskWatch;
  readonly fullSignal: FullSignal;
  readonly memory: MemoryWatch;
  readonly log: Pick<LogStore, "bytes">;
  readonly replica: Replica;
  readonly store: Pick<MemberStore, "bytes" | "figures">;
  readonly brokers: TopicBrokers;
  readonly submitter: Submitter;
  readonly clients: () => readonly { readonly edge: string }[];
  readonly clock: Pick<LogClock, "wallOffsetMs">;
}

export function registerGauges(metrics: Metrics, sources: GaugeSources): void {
  const { raft, replica, store, log } = sources;
  metrics.gauge("raft_term", "The current Raft term", () => raft.status().term);
  metrics.gauge("raft_is_leader", "1 if this node is the Raft leader, otherwise 0", () =>
    raft.status().role === "leader" ? 1 : 0,
  );
  metrics.gauge("raft_has_leader", "1 if this node knows the current Raft leader, otherwise 0", () =>
    raft.status().leaderId === "" ? 0 : 1,
  );
  metrics.gauge("raft_voters", "Number of voting members in the cluster", () => raft.status().voters.length);
  metrics.gauge(
    "raft_learners",
    "Number of learners (non-voting members) in the cluster",
    () => raft.status().learners.length,
  );
  metrics.gauges(
    "raft_peer_alive",
    "1 if this node has recently received data from the peer, otherwise 0",
    "peer",
    () => raft.peers().map(({ id, isAlive }) => [id, isAlive ? 1 : 0] as const),
  );
  registerCatchUpGauges(metrics, raft);
  metrics.gauge(
    "raft_commit_index",
    "Index of the highest committed Raft log entry",
    () => raft.status().commit,
  );
  metrics.gauge(
    "raft_applied_index",
    "Index of the highest Raft log entry applied on this node",
    () => replica.appliedIndex,
  );
  metrics.gauge(
    "raft_durable_index",
    "Index of the highest Raft log entry included in a checkpoint on disk",
    () => replica.durableIndex,
  );
  metrics.gauge("raft_log_bytes", "Size of the Raft log", () => log.bytes());
  metrics.gauge("store_bytes", "Size of the segment files that store messages", () => store.bytes());
  metrics.gauge(
    "store_packed_bytes",
    "Size of the compressed (packed) message segments",
    () => store.figures?.compressedBytes ?? 0,
  );
  metrics.gauge(
    "store_cache_bytes",
    "Memory used to cache indexes and decompressed messages for history reads",
    () => store.figures?.cacheBytes ?? 0,
  );
  registerDiskGauges(metrics, sources);
  registerServingGauges(metrics, sources);
}

/** Registers the gauges that members and edges have in common. */
export function registerServingGauges(
  metrics: Metrics,
  sources: Pick<GaugeSources, "fullSignal" | "memory" | "brokers" | "submitter" | "clients" | "clock"> & {
    readonly replica: Pick<Replica, "machine">;
  },
): void {
  const { replica, brokers, submitter, clock } = sources;
  metrics.gauge(
    "commands_pending",
    "Commands submitted on this node and not yet applied",
    () => submitter.pendingCommands,
  );
  metrics.gauge(
    "commands_pending_bytes",
    "Size of the commands submitted on this node and not yet applied",
    () => submitter.pendingBytes,
  );
  metrics.gauge(
    "writers_waiting",
    "Connections that wait for their turn to write",
    () => submitter.writes.waiting,
  );
  metrics.gauge(
    "buffers_latest_bytes",
    "Memory in which latest-value subscriptions track changed topics",
    () => brokers.latestBytes,
  );
  metrics.gauge(
    "wall_clock_offset_seconds",
    "How far this node's wall clock is ahead of the cluster's date and time",
    () => clock.wallOffsetMs / 1000,
  );
  metrics.gauges("build_info", "Always 1; the label holds this build's version", "version", () => [
    [version(), 1],
  ]);
  metrics.gauge(
    "build_behaviour",
    "The highest cluster version (behaviour) that this build supports",
    () => NEWEST_CLUSTER_VERSION,
  );
  metrics.gauge("behaviour", "The current cluster version (behaviour)", () => replica.machine.clusterVersion);
  for (const feature of FEATURES) feature.metrics?.(metrics, () => replica.machine);
  registerMemoryGauges(metrics, sources.memory);
  metrics.gauge(
    "users_at_disk_quota",
    "Users whose writes are rejected because they have reached their disk quota",
    () => sources.fullSignal.usersAtQuota,
  );
  metrics.gauge(
    "topic_brokers",
    "Active topic brokers, each of which serves the subscribers that have the same topic filters",
    () => brokers.stats().brokers,
  );
  metrics.gauge("subscriptions", "Active subscriptions", () => brokers.stats().subscriptions);
  metrics.gauge(
    "subscriptions_behind",
    "Subscriptions that are behind the live stream and catching up from memory or the store",
    () => brokers.stats().behind,
  );
  metrics.gauge(
    "queued_messages",
    "Messages queued for the next flush to subscribers",
    () => brokers.stats().queuedMessages,
  );
  metrics.gauge(
    "queued_bytes",
    "Size of the messages queued for the next flush to subscribers",
    () => brokers.stats().queuedBytes,
  );
  metrics.gauges("connections", "Connected clients, by protocol", "edge", () => {
    const counts = new Map<string, number>([
      ["mqtt", 0],
      ["sse", 0],
    ]);
    for (const { edge } of sources.clients()) counts.set(edge, (counts.get(edge) ?? 0) + 1);
    return counts;
  });
}

function registerCatchUpGauges(metrics: Metrics, raft: RaftNode): void {
  const left = (unit: "bytesLeft" | "secondsLeft") => () =>
    raft.peers().flatMap(({ id }) => {
      const value = raft.catchUps.of(id)?.[unit] ?? null;
      return value === null ? [] : [[id, value] as const];
    });
  metrics.gauges(
    "raft_catch_up_bytes",
    "Bytes that this leader still has to send to a peer that is catching up",
    "peer",
    left("bytesLeft"),
  );
  metrics.gauges(
    "raft_catch_up_seconds",
    "Estimated time until a peer is up to date",
    "peer",
    left("secondsLeft"),
  );
}

function registerDiskGauges(metrics: Metrics, { disk, raft, fullSignal }: GaugeSources): void {
  metrics.gauge(
    "disk_free_bytes",
    "Free bytes on the data directory's disk",
    () => disk.space?.freeBytes ?? Number.NaN,
  );
  metrics.gauge(
    "disk_size_bytes",
    "Size of the data directory's disk",
    () => disk.space?.totalBytes ?? Number.NaN,
  );
  metrics.gauge(
    "disk_reserve_bytes",
    "Size of the reserve file, which the node deletes to free space when the disk runs out",
    () => disk.reserveBytes,
  );
  metrics.gauge(
    "disk_full",
    "1 while this node rejects publishes because its disk is full or a user has reached its disk quota",
    () => Number(disk.full || raft.diskPressure.isPaused || fullSignal.usersAtQuota > 0),
  );
  metrics.gauge("disk_paused", "1 while this member has paused replication for lack of disk space", () =>
    Number(raft.diskPressure.isPaused),
  );
}

function registerMemoryGauges(metrics: Metrics, memory: MemoryWatch): void {
  metrics.gauges(
    "memory_used_bytes",
    "Memory counted against the memory limit, by holder (state or clients)",
    "holder",
    () => {
      const { stateBytes, clientBytes } = memory.report();
      return Object.entries({ state: stateBytes, clients: clientBytes });
    },
  );
  metrics.gauge(
    "memory_limit_bytes",
    "This node's limit on the memory used by the replicated state and by clients",
    () => memory.report().limitBytes,
  );
  metrics.gauge(
    "memory_full",
    "1 while this node's memory is full, so that no member accepts new topics or persistent sessions",
    () => Number(memory.isFull(memory.uses()[0])),
  );
}
