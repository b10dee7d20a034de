/** Builds what a simulated process uses in place of the real clock, randomness, disk and network (see src/node/ports.ts). */

import { JangadaError } from "../../../src/base/errors.ts";
import type { Logger } from "../../../src/base/runtime/logger.ts";
import { StallSensor } from "../../../src/base/runtime/stall-sensor.ts";
import { Lifecycle } from "../../../src/node/lifecycle.ts";
import type { PeerGate, PeerNetwork } from "../../../src/node/peers.ts";
import type { CorePorts, ServingPorts } from "../../../src/node/ports.ts";
import type { Storage, StorageSpace } from "../../../src/replica/storage.ts";
import { PLENTY, type Profile, topicsMaxOf } from "../profile.ts";
import { addressOf } from "../world/sim-network.ts";
import type { Host } from "./setting.ts";

const ELECTION_TICKS = 10;
/** The shortest heartbeat interval for edges. The leader checks edges every 250 ms, and three heartbeats must take longer than that. */
const BEAT_MS_MIN = 125;
const UNCOUNTED = { inc: () => undefined };
const UNTIMED = { observe: () => undefined };

/** The part of the process context that members and edges share. */
type Process = Pick<Host, "id" | "setting" | "scope" | "clock" | "explains">;

export function simServingPorts(
  host: Process,
): Pick<CorePorts, "limits" | "clock" | "uptimeMs" | "memory" | "logger" | "lifecycle" | "stalls"> &
  Pick<ServingPorts, "metrics"> {
  const { clock, setting } = host;
  return {
    limits: limitsOf(setting.profile),
    clock,
    stalls: new StallSensor(clock),
    uptimeMs: () => clock.monotonicMs() + clock.uptimeOffsetMs,
    memory: { heapBytes: PLENTY, totalBytes: 2 * PLENTY },
    logger: loggerOf(host),
    metrics: { publishSeconds: UNTIMED, deliverySeconds: UNTIMED, wallClockJumps: UNCOUNTED },
    lifecycle: new Lifecycle(clock, ELECTION_TICKS * setting.profile.tickMs),
  };
}

export function simPorts(
  host: Host,
  space: StorageSpace,
  outward: Pick<CorePorts, "sender" | "dialer">,
): CorePorts {
  const { world } = host.setting;
  const serving = simServingPorts(host);
  return {
    ...serving,
    config: configOf(host),
    directory: host.directory,
    storage: storageOf(host, space),
    network: (gate) => networkOf(host, gate),
    incarnation: host.incarnation,
    clusterVersion: host.clusterVersion,
    ...outward,
    random: host.random,
    metrics: {
      ...serving.metrics,
      logAppendSeconds: UNTIMED,
      logAppends: UNCOUNTED,
      snapshotsInstalled: UNCOUNTED,
      leaderChanges: UNCOUNTED,
      snapshots: {
        inc: () => {
          world.counts.snapshots += 1;
        },
      },
      sessionMessagesLost: { inc: (messages) => world.fail(`sessions lose ${messages} messages`) },
    },
    crashPoint: host.onCrashPoint,
  };
}

export function configOf({
  id,
  arrival,
  setting: { profile },
}: Pick<Host, "id" | "arrival" | "setting">): CorePorts["config"] {
  const founders = arrival === "founds" && profile.voters.length > 1 ? profile.voters : [];
  return {
    nodeId: id,
    initialCluster: founders.map((founder) => ({ id: founder, peer: addressOf(founder) })),
    joinUrl: arrival === "founds" ? null : "any member",
    isLearner: arrival === "joins as learner",
    autoCreate: true,
    payloadBytesMax: 2 ** 20,
    topicsMax: topicsMaxOf(profile),
    retentionAgeMs: profile.retentionAgeMs,
    retentionBytes: profile.retentionBytes,
    sessionBacklogBytes: PLENTY,
  };
}

function limitsOf(profile: Profile): CorePorts["limits"] {
  const { checkpointPeriodMs, topicEmptyMs, edges } = profile;
  const beatMs = Math.max(BEAT_MS_MIN, (ELECTION_TICKS * profile.tickMs) / 2);
  return {
    raft: {
      tickMs: profile.tickMs,
      electionTicks: ELECTION_TICKS,
      heartbeatTicks: 1,
      messageBytesMax: profile.messageBytesMax,
      applyBytesMax: profile.applyBytesMax,
      uncommittedBytesMax: 1 << 26,
      inflightMessagesMax: 16,
      snapshotLogBytes: profile.snapshotLogBytes,
      snapshotBytesPerSecondMax: 1e9,
    },
    ceilings: profile.ceilings,
    submit: { ...profile.submit, queueWorkMax: profile.submit.submitBytesMax / 2 },
    fanout: profile.fanout,
    historyBytesMax: 1 << 20,
    messageSegmentBytes: profile.files?.messageSegmentBytes ?? 0,
    retentionBytesMin: profile.disks?.limitBytesMin ?? PLENTY,
    checkpointPeriodMs,
    checkpointAt: { logBytes: 20_000, records: 50, ageMs: 2 * checkpointPeriodMs },
    checkpointSliceRecords: 4,
    retentionPeriodMs: profile.retentionPeriodMs,
    erasure: { afterMs: profile.erasureMs, lookPeriodMs: profile.erasureMs / 2 },
    nodeGoneAfterMs: profile.goneAfterMs,
    edgeGoneAfterMs: 10 * beatMs,
    feed: {
      beatMs,
      memberSilenceBeats: 6,
      edgeSilenceBeats: 10,
      queueBytesMax: edges.queueBytesMax,
      timeoutMs: profile.submit.submitTimeoutMs,
      recentBytesMax: edges.recentBytesMax,
    },
    clusterVersionCheckPeriodMs: topicEmptyMs,
    topicLookPeriodMs: topicEmptyMs,
    topicEmptyMs,
    stopTimeoutMs: 100,
    stopDeadlineMs: 500,
  };
}

function storageOf({ disk, setting: { seams } }: Host, space: StorageSpace): Storage {
  return {
    store: seams.messageStore(disk),
    state: seams.stateStore(disk),
    log: seams.log(disk),
    snapshots: seams.snapshots(disk),
    space,
  };
}

export function networkOf(
  { id, scope, setting, join }: Pick<Host, "id" | "scope" | "setting" | "join">,
  gate: PeerGate,
): PeerNetwork {
  const { world, profile, network } = setting;
  const transport = network.join(id, scope, {
    ...gate,
    identity: () => ({ ...gate.identity(), id, address: addressOf(id) }),
    met: gate.onMet,
    refused: (by, code) => {
      world.counts.refusals += 1;
      const isAddressShared = [...setting.history.tags.keys()].some(
        (it) => it !== by && addressOf(it) === addressOf(by),
      );
      world.check(
        /^member_(removed|wiped|unknown)$/.test(code) || (code === "wrong_node_id" && isAddressShared),
        () => `node ${id} is refused by ${by}: ${code}`,
      );
      gate.onRefused(by, code, `is refused by ${by}: ${code}`);
    },
  });
  return {
    transport,
    address: () => addressOf(id),
    advertised: () => addressOf(id),
    mustListenFirst: profile.listensFirst,
    join: (_url, member) => join(member),
  };
}

/** Returns a logger that writes to the trace. A line with an error is a violation, unless an injected disk fault explains it. */
function loggerOf({ id, scope, setting: { world, profile }, explains }: Process): Logger {
  const line = (
    facts: {
      readonly error?: unknown;
      readonly err?: unknown;
      readonly index?: number;
      readonly reason?: string;
    },
    text: string,
  ): void => {
    if (!scope.alive) return;
    const detail = facts.index === undefined ? (facts.reason ?? "") : `entry ${facts.index}`;
    world.tell(`n${id}`, detail === "" ? text : `${text} (${detail})`);
    if (text.startsWith("the other members replace this leader"))
      world.counts["stalled leaders replaced"] += 1;
    const error = facts.error ?? facts.err;
    // A full disk delays dead letters, and the leader logs that.
    const isFull = profile.hasFullDisks && error instanceof JangadaError && error.code === "disk_full";
    if (error !== undefined && !isFull && !explains(error))
      world.fail(`node ${id} warned: ${text}: ${String(error)}`);
  };
  return { debug: () => undefined, info: line, warn: line, error: line, fatal: line };
}
