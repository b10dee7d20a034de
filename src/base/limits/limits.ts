/**
 * The broker's main limits and their rationale. Those of publishing, replication and storage are here, and
 * this module also exports those of the other files in this folder. Relations between limits are asserted
 * when it loads. For a configurable limit, the value is the setting's default.
 */

import { assertInvariant } from "../errors.ts";
import { connectLimits, deliveryLimits, mqttLimits } from "./connections.ts";
import { httpLimits } from "./http.ts";
import { memoryBounds } from "./memory.ts";
import { accessLimits, consumerLimits, stateLimits } from "./state.ts";

export * from "./authentication.ts";
export * from "./disk.ts";
export * from "./fair-quota.ts";
export * from "./memory.ts";

const KIB = 1024;
const MIB = 1024 * KIB;
const HOUR_MS = 3_600_000;

/**
 * The value of a size setting that the node derives from its disk, and that of an age without a limit. Both
 * compare as larger than any explicit value, and JSON can carry them, unlike Infinity.
 */
export const AUTOMATIC = Number.MAX_SAFE_INTEGER;
export const FOREVER = Number.MAX_SAFE_INTEGER;

/**
 * Limits on sending messages to subscribers. A subscriber that keeps up gets new messages in batches from
 * memory. One that falls behind catches up from the message store.
 */
const readingLimits = {
  /**
   * New messages are collected into batches before they are sent to subscribers. A batch is sent immediately
   * once it reaches this many bytes, or `flushMessagesMax` messages.
   */
  flushBytesMax: 256 * KIB,
  flushMessagesMax: 4_096,
  /**
   * The maximum number of subscribers to which a batch of messages is written before yielding to the event
   * loop. That many writes take a few milliseconds.
   */
  flushReadersMax: 512,
  /**
   * The longest time for which a busy node delays a message, so that it can send it to subscribers in a
   * larger batch.
   */
  flushDelayMsMax: 50,
  /**
   * A subscriber counts as slow once this many unsent bytes are buffered in its socket. It is then no longer
   * sent new messages as they arrive, and catches up from the stored messages instead.
   */
  subscriberBufferBytesMax: 256 * KIB,
  /**
   * The size from which a payload is sent to all its subscribers from one shared buffer, without being
   * copied. A smaller payload is copied into a buffer together with other outgoing packets. Only subscribers
   * with identical topic filters can share such a buffer.
   */
  sharedPayloadBytesMin: 64 * KIB,
  /**
   * The limits on the total size and number of stored messages that are read at a time for a subscriber that
   * has fallen behind.
   */
  catchUpPageBytesMax: 256 * KIB,
  catchUpPageMessagesMax: 2_000,
};

export const limits = Object.freeze({
  ...stateLimits,
  ...consumerLimits,
  ...accessLimits,
  ...httpLimits,
  ...connectLimits,
  ...mqttLimits,
  ...deliveryLimits,
  ...readingLimits,

  /**
   * The maximum size of a message's payload. A small node has a lower default for `--max-payload-bytes`, because a
   * new message is held in memory while it is being stored and sent to subscribers.
   */
  payloadBytesMax: memoryBounds(Number.POSITIVE_INFINITY).payloadBytes,
  contentTypeBytesMax: 256,

  /** The maximum number of messages in one NDJSON batch publish, which is committed as a single log entry. */
  batchMessagesMax: 10_000,
  /**
   * The maximum length of each list in an HTTP transaction: the conditions to check, the messages to publish,
   * and the queue messages to acknowledge. Its payloads together are limited by `batchBytesMax`.
   */
  transactionPartsMax: 1_000,
  /** The maximum body size of a transaction. It fits the largest payload in base64. */
  transactionBodyBytesMax: 11 * MIB,
  /** The maximum body size of one NDJSON batch publish. */
  batchBytesMax: 8 * MIB,
  /**
   * The maximum total size of the message properties in one HTTP batch publish. Properties given in the
   * request headers are stored with every message, so their size is multiplied by the number of messages.
   */
  batchPropertiesBytesMax: 16 * MIB,

  /**
   * Commands are batched into Raft log entries of about this size. Disks perform best when each synced write
   * has 64 to 256 KiB.
   */
  proposalBytesTarget: 256 * KIB,
  /**
   * The maximum number of log entries that one process has proposed but not yet applied. A single node exceeds it
   * while it pauses its log.
   */
  proposalsInFlightMax: 4,
  /**
   * The maximum total size and number of commands, such as publishes, that wait on one node for a Raft
   * commit. Beyond these limits, publishers are slowed down and then rejected. A small node has a lower size.
   */
  submitBytesMax: memoryBounds(Number.POSITIVE_INFINITY).submitBytes,
  submitCommandsMax: 100_000,
  /** The most work that may wait for its commit before busy clients take turns. It fills the batches in flight. */
  queueWorkMax: 6 * MIB,
  /**
   * How long a node waits for Raft to commit and apply a command, such as a publish, before it reports a
   * failure. The wait is extended to five election timeouts if that is longer, so that it outlasts a leader
   * election.
   */
  submitTimeoutMs: 10_000,
  /**
   * The default of `--election-timeout`, the same as in etcd. It is longer than the event loop stalls that
   * occur when many clients connect at once, so those do not trigger an election.
   */
  electionTimeoutMs: 1_000,
  /**
   * How long a node tolerates having no Raft leader. After that, it rejects new commands at once instead of
   * queuing them, and reports that it is not ready. If two election timeouts are longer than this, they apply
   * instead.
   */
  leaderlessMsMax: 2_000,

  /**
   * How long a node must stay unreachable before the cluster declares it down and treats its clients as
   * disconnected. A node counts as unreachable after one election timeout of silence, but at least one
   * second. With the defaults, it is therefore declared down after two seconds of silence.
   */
  nodeGoneAfterMs: 1_000,
  /**
   * The maximum number of unsent bytes on the connection between a Raft member and an edge node. An edge node
   * serves clients from a copy of the state, which the member keeps up to date.
   */
  feedQueueBytesMax: 4 * MIB,

  /** The default of `--max-connections`, which applies separately to MQTT and HTTP. */
  connectionsMax: 20_000,
  /**
   * The listen backlog, which the operating system may cap. Clients that do not fit retry after a second or
   * more.
   */
  acceptBacklog: 65_535,

  /**
   * The Raft flow control limits: the payload bytes in one append message, and the append messages in flight
   * to one peer.
   */
  raftMessageBytesMax: 1 * MIB,
  raftInflightMessagesMax: 16,
  /**
   * The total rate limit for sending snapshots to peers. It leaves disk, network and CPU capacity for
   * publishers.
   */
  snapshotBytesPerSecondMax: 64 * MIB,
  /**
   * The schedule of the background job that reads a member's files to detect corruption. After each run, the
   * job pauses for `restFactor` times the run's duration, so it reads for about 1% of the time. The pause is
   * never longer than a day.
   */
  scrub: {
    firstAfterMs: 2_000,
    bytesPerSecond: 8 * MIB,
    restFactor: 100,
    restMsMin: 30_000,
    restMsMax: 86_400_000,
  },
  /** The maximum payload bytes of the entries applied in one iteration of the Raft Ready loop. */
  raftApplyBytesMax: 16 * MIB,

  /**
   * The file sizes of Raft log segments and message segments. Log compaction and retention remove whole
   * segments.
   */
  logSegmentBytes: 64 * MIB,
  messageSegmentBytes: 64 * MIB,
  /** The growth of the Raft log that triggers the next snapshot. */
  snapshotLogBytes: 128 * MIB,
  /** How often a node checks whether it is time to save its in-memory state to disk (a checkpoint). */
  checkpointPeriodMs: 500,
  /**
   * The thresholds at which a busy node saves its in-memory state to its LMDB database (a checkpoint).
   * Reaching any one is enough:
   *
   * - `logBytes`: the growth of the Raft log since the last checkpoint. Replaying this much after a restart
   *   takes about a second.
   * - `records`: the number of changed records. Passing this many to LMDB blocks the event loop for about 25
   *   ms.
   * - `ageMs`: the time since the last checkpoint.
   */
  checkpointAt: { logBytes: 16 * MIB, records: 25_000, ageMs: 30_000 },
  /**
   * The number of changed records processed per event loop turn while the node saves its state to disk. That
   * many take about a millisecond.
   */
  checkpointSliceRecords: 256,

  /**
   * The least value of the default size limit, and of the default limit on backlogs. Both grow with the disk
   * (services/retention/size-limit.ts).
   */
  retentionBytesMin: 1024 * MIB,
  retentionPeriodMs: 10_000,
  /**
   * The schedule for erasing a deleted topic's data from disk, which should be done within a day. Erasing
   * starts 12 hours after the deletion, which leaves 12 hours to finish even if it is held up. `lookPeriodMs`
   * is how often a node checks whether erasing is due.
   */
  erasure: { afterMs: 12 * HOUR_MS, lookPeriodMs: 60_000 },
  erasureNamesMax: 10_000,
  /**
   * The maximum number of rules that say how long topics keep their messages. The replicated state machine
   * enforces this limit, so changing it requires a new cluster version.
   */
  retentionRulesMax: 1_000,
  /** The maximum number of schemas. The state machine enforces it too. */
  schemasMax: 1_000,
  /** The maximum size of a schema as JSON without white space, which bounds the time that compiling it takes. */
  schemaBytesMax: 64 * KIB,
  /** The maximum number of JSON values in a payload that has a schema, which bounds the memory for parsing it. */
  schemaValuesMax: 250_000,
  /** The maximum number of steps for validating the payloads of one command, which bounds the time that it takes. */
  schemaStepsMax: 200_000_000,

  /**
   * How long a node that is shutting down waits for Raft to commit the disconnection of its MQTT clients. It
   * is long enough for a leader election.
   */
  sessionsCloseMs: 3_000,
  /** The maximum duration of a graceful shutdown, from SIGTERM to exit. */
  shutdownMs: 10_000,
});

assertInvariant(limits.topicsMax <= limits.topicsInStateMax, "topicsMax must not exceed topicsInStateMax");
assertInvariant(limits.payloadBytesMax <= limits.batchBytesMax, "one payload must fit into a batch");
assertInvariant(limits.batchBytesMax < limits.logSegmentBytes / 2, "a batch must fit into a log segment");
assertInvariant(
  limits.batchBytesMax < limits.messageSegmentBytes / 2,
  "a batch must fit into a message segment",
);
assertInvariant(
  Math.max(limits.batchBytesMax, limits.transactionBodyBytesMax) < memoryBounds(0).submitBytes,
  "a batch or a transaction must fit into what may wait for commit",
);
assertInvariant(limits.inflightMax < limits.unsettledMax, "a window must fit into what may be unsettled");
assertInvariant(limits.unsettledMax < 65_535 / 2, "packet identifiers are 16 bits (MQTT 3.1.1, 2.3.1)");
assertInvariant(
  limits.publishesInFlightMax <= limits.receiveMax,
  "a client of QoS 1 is slowed before it has passed Receive Maximum",
);
assertInvariant(limits.retentionBytesMin > 2 * limits.messageSegmentBytes, "retention drops whole segments");
