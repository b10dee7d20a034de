/** The gauges of a node, computed at each GET /metrics. */

import type { LogStore } from "../../cluster/log/log-store.js";
import type { RaftNode } from "../../cluster/node.js";
import type { Metrics } from "../base/runtime/metrics.js";
import { version } from "../base/runtime/package.js";
import type { LogClock } from "../commands/log-clock.js";
import { NEWEST_BEHAVIOUR } from "../state-machine/behaviour.js";
import { FEATURES } from "../state-machine/features.js";
import type { MessageStore } from "../store/message-store.js";
import type { TopicBrokers } from "../topics/registry.js";
import type { FullSignal } from "./admission/full-signal.js";
import type { MemoryWatch } from "./admission/memory-watch.js";
import type { DiskWatch } from "./disk-watch.js";
import type { Replica } from "./replica.js";
import type { Submitter } from "./submitter.js";

export interface GaugeSources {
  readonly raft: RaftNode;
  readonly disk: DiskWatch;
  readonly fullSignal: FullSignal;
  readonly memory: MemoryWatch;
  readonly log: Pick<LogStore, "bytes">;
  readonly replica: Replica;
  readonly store: MessageStore;
  readonly brokers: TopicBrokers;
  readonly submitter: Submitter;
  readonly clients: () => readonly { readonly edge: string }[];
  readonly clock: Pick<LogClock, "wallOffsetMs">;
}

export function registerGauges(metrics: Metrics, sources: GaugeSources): void {
  const { raft, replica, store, log } = sources;
  metrics.gauge("raft_term", "Current term", () => raft.status().term);
  metrics.gauge("raft_is_leader", "1 while this node leads", () => (raft.status().role === "leader" ? 1 : 0));
  metrics.gauge("raft_has_leader", "1 while a leader is known", () =>
    raft.status().leaderId === "" ? 0 : 1,
  );
  metrics.gauge("raft_voters", "Voting members", () => raft.status().voters.length);
  metrics.gauge("raft_learners", "Members without a vote", () => raft.status().learners.length);
  metrics.gauges("raft_peer_alive", "1 while something is heard from a peer", "peer", () =>
    raft.peers().map(({ id, isAlive }) => [id, isAlive ? 1 : 0] as const),
  );
  registerCatchUpGauges(metrics, raft);
  metrics.gauge("raft_commit_index", "Highest committed entry", () => raft.status().commit);
  metrics.gauge("raft_applied_index", "Highest applied entry", () => replica.appliedIndex);
  metrics.gauge(
    "raft_durable_index",
    "Highest entry whose effect is durable without the log",
    () => replica.durableIndex,
  );
  metrics.gauge("raft_log_bytes", "Bytes of the Raft log", () => log.bytes());
  metrics.gauge("store_bytes", "Bytes of the message segments", () => store.bytes());
  metrics.gauge(
    "store_packed_bytes",
    "Bytes of the packed message segments",
    () => store.figures?.packedBytes ?? 0,
  );
  metrics.gauge(
    "store_cache_bytes",
    "Memory of the indexes and unpacked messages that are kept for readers of the past",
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
    "wall_clock_offset_seconds",
    "By how much this node's wall clock is ahead of the log's time",
    () => clock.wallOffsetMs / 1000,
  );
  metrics.gauges("build_info", "Always 1; the label has this build's version", "version", () => [
    [version(), 1],
  ]);
  metrics.gauge("build_behaviour", "The newest behaviour that this build knows", () => NEWEST_BEHAVIOUR);
  metrics.gauge("behaviour", "The behaviour that the cluster follows now", () => replica.machine.behaviour);
  for (const feature of FEATURES) feature.metrics?.(metrics, () => replica.machine);
  registerMemoryGauges(metrics, sources.memory);
  metrics.gauge(
    "users_at_disk_quota",
    "Users whose writes are refused for their disk quota",
    () => sources.fullSignal.usersAtQuota,
  );
  metrics.gauge("topic_brokers", "Topic brokers at work", () => brokers.stats().brokers);
  metrics.gauge("subscriptions", "Running subscriptions", () => brokers.stats().subscriptions);
  metrics.gauge(
    "subscriptions_behind",
    "Subscriptions that read from memory or the store",
    () => brokers.stats().behind,
  );
  metrics.gauge(
    "queued_messages",
    "Messages waiting for the next flush",
    () => brokers.stats().queuedMessages,
  );
  metrics.gauge("queued_bytes", "Bytes waiting for the next flush", () => brokers.stats().queuedBytes);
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
    "Bytes left for a peer that this leader brings up to date",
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
  metrics.gauge("disk_reserve_bytes", "Bytes set aside for a disk that runs out", () => disk.reserveBytes);
  metrics.gauge("disk_full", "1 while this node refuses publishes because of its disk", () =>
    Number(disk.full || raft.diskPressure.isPaused || fullSignal.usersAtQuota > 0),
  );
  metrics.gauge("disk_paused", "1 while this member is behind for lack of room", () =>
    Number(raft.diskPressure.isPaused),
  );
}

function registerMemoryGauges(metrics: Metrics, memory: MemoryWatch): void {
  metrics.gauges("memory_used_bytes", "Memory that counts against the limit, by its holder", "holder", () => {
    const { stateBytes, clientBytes } = memory.report();
    return Object.entries({ state: stateBytes, clients: clientBytes });
  });
  metrics.gauge(
    "memory_limit_bytes",
    "Memory of state and clients at which this node is full",
    () => memory.report().limitBytes,
  );
  metrics.gauge(
    "memory_full",
    "1 while this node's memory is full, so that no member takes new topics or kept sessions",
    () => {
      const [{ usedBytes, limitBytes }] = memory.uses();
      return Number(usedBytes >= limitBytes);
    },
  );
}
