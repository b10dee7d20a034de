/** The limits on the replicated state. They are read through `limits` in limits.ts. */

const KIB = 1024;
const MIB = 1024 * KIB;
const HOUR_MS = 3_600_000;

/**
 * Limits on the data that Raft replicates, such as topics, sessions and retained messages. Those that the
 * state machine enforces must be the same on all nodes, or the replicas would diverge.
 */
export const stateLimits = {
  /**
   * The maximum length of a topic name or filter in UTF-8 bytes. It is far below MQTT's 65,535, because topic
   * names take space in memory and in the indexes of stored messages.
   */
  topicBytesMax: 1 * KIB,
  /** The maximum number of levels in a topic name or filter. The cost of matching grows with each level. */
  topicLevelsMax: 128,
  /**
   * The default of `--max-topics`, the maximum number of topics. A node checks it before proposing a command
   * to Raft. A node that is out of memory rejects new topics even below this limit.
   */
  topicsMax: 500_000,
  /**
   * The hard limit on the number of topics in the cluster. It is not configurable, because the replicated
   * state machine enforces it and must decide the same way on every node.
   */
  topicsInStateMax: 1_000_000,
  /** How often the leader checks whether all members support the next cluster version. */
  clusterVersionCheckPeriodMs: 1_000,
  /**
   * How long an auto-created topic may stay empty before it is removed. The leader checks every
   * `topicLookPeriodMs`.
   */
  topicEmptyMs: 10 * 60_000,
  topicLookPeriodMs: 30_000,

  /**
   * The cluster-wide limits on MQTT sessions, their subscriptions, and the total size of their will messages
   * (payload and properties). Every node holds these in memory; a session with ten subscriptions takes about
   * 1.6 KiB. The limits are not configurable, because the replicated state machine must enforce the same
   * values on every node.
   */
  sessionsInStateMax: 1_000_000,
  subscriptionsInStateMax: 10_000_000,
  willBytesInStateMax: 256 * MIB,

  /**
   * A shared subscription assigns no more messages to a subscriber that has this many unacknowledged. With a
   * higher limit, a slow subscriber would hold messages that faster ones could process. With a lower limit, a
   * subscriber would sit idle while Raft commits its acknowledgements.
   */
  sharedOutstandingMax: 256,
  /**
   * A fast subscriber may be assigned up to this many messages of a backlog, so that it
   * needs fewer commits. Its node still sends it only `sharedOutstandingMax` at a time.
   */
  sharedAssignedMax: 2_048,
  /**
   * Below cluster version 12, the maximum number of messages that a shared subscription queues while no
   * subscriber can accept more. Beyond it, the oldest are dropped and counted as lost.
   */
  sharedBacklogMax: 100_000,
  /**
   * The bounds on the messages that one shared subscription queues in memory, while the rest of its backlog is
   * only on disk. Between them, each gets an equal part of `sharedWindowsMax`.
   */
  sharedWindowMin: 16,
  sharedWindowMax: 10_000,
  sharedWindowsMax: 200_000,
  /** A shared subscription assigns nothing while this many of its dead letters are still to be written. */
  sharedDyingMax: 10_000,
  /**
   * How long a message that was alone at a worker's disconnect waits for another message to succeed, before it is
   * tried again anyway. It keeps a supervisor from restarting the worker so often that it gives up.
   */
  sharedRestMs: 3_000,
  /** A worker gets more of such messages at once after it has spent this long on acknowledging fewer. */
  sharedSlowTrialMs: 5_000,
  /** How long a worker is kept free for such a message. It is longer than a usual Keep Alive takes to expire. */
  sharedTrialMsMax: 120_000,
  /** A shared subscription's timeout for workers that acknowledge nothing, and the most that an operator may set. */
  sharedTimeoutMs: 1_800_000,
  sharedTimeoutSecondsMax: 2_592_000,
  /** The most shared subscriptions of one user that have dead letters, unless an operator has created them. */
  sharesWithLettersPerUserMax: 1_000,
  /** The most shared subscriptions without dead letters whose counts are remembered after they have ended. */
  endedSharesMax: 1_000,
  /**
   * The limits on the messages that all shared subscriptions together track in each node's memory. The first
   * is for messages that are assigned to a subscriber, at about 100 bytes each. The second is for messages
   * that still wait for a subscriber, at about 70 bytes each.
   */
  sharedHeldInStateMax: 1_000_000,
  sharedWaitingInStateMax: 1_000_000,
  /** The maximum number of share names that are set to keep an order, and the length of each in UTF-8 bytes. */
  orderedSharesMax: 10_000,
  orderedShareNameBytesMax: 256,

  /** The most entries in the list of dropped messages of a session, shared subscription or consumer. */
  dropsMax: 16,
  /**
   * The number of entries in the lists of all sessions from which no list grows beyond `dropsMin` entries. A
   * drop cannot be refused when memory is full, so the total needs its own limit.
   */
  dropsInStateMax: 100_000,
  dropsMin: 2,
  /**
   * The limits on the ended persistent sessions that are remembered for traces: their number and their encoded
   * size, in total and for one client id or session.
   */
  discardedSessionsMax: 20_000,
  discardedBytesMax: 3 * MIB,
  discardedSessionsPerClientMax: 4,
  discardedSessionBytesMax: 64 * KIB,
  /** How long an ended persistent session is remembered. It is well above the default retention of messages. */
  discardedSessionAgeMs: 30 * 24 * HOUR_MS,

  /**
   * How long, by default, a client is still shown as online after its last connection closes. The delay keeps
   * a browser from appearing offline during a page reload, which takes a second or two.
   */
  presenceGraceMs: 10_000,
  presenceGraceMsMax: 24 * HOUR_MS,
  presenceInfoBytesMax: 1 * KIB,
  /**
   * How long the broker keeps a client's connection status, the retained message on `$clients/ID`, after the
   * client's non-persistent session has ended.
   */
  goneClientMs: 7 * 24 * HOUR_MS,
  /** How much of the Reason String in a client's DISCONNECT is recorded. */
  reasonStringBytesMax: 200,

  /**
   * The maximum size of one message's forwarded MQTT 5 properties. They are stored with the message, but do
   * not count toward the payload limit.
   */
  messagePropertiesBytesMax: 64 * KIB,
  idempotencyKeyBytesMax: 255,
  /**
   * The maximum number of stored idempotency keys. Beyond it, the oldest key of the user with the most keys
   * is evicted.
   */
  idempotencyKeysMax: 100_000,
  idempotencyAgeMs: 24 * HOUR_MS,

  /**
   * The limits on the number and total size of pending delayed messages, which every node holds in memory.
   * The size includes their properties and the publisher's identity.
   */
  delayedMessagesMax: 1_000_000,
  delayedBytesMax: 1024 * MIB,
  delayKeyBytesMax: 255,
  /**
   * The longest time by which a publisher may delay a message's delivery, about ten years. A larger value is
   * most likely a mistake, such as milliseconds given as seconds.
   */
  delayDaysMax: 3_660,

  /**
   * The limits on the number and total size of retained messages, which every node holds in memory. Log
   * entries of cluster version 1 are replayed with the lower `retainedMessagesAtFirstMax` and
   * `retainedBytesAtFirstMax` instead.
   */
  retainedMessagesMax: 1_000_000,
  retainedBytesMax: 1024 * MIB,
  retainedMessagesAtFirstMax: 200_000,
  retainedBytesAtFirstMax: 128 * MIB,
};

/**
 * Limits on consumers, which deliver stored messages to worker programs, webhooks or remote MQTT brokers. The
 * replicated state machine uses the limits from `consumersMax` down to `pullBytesMax`, so those must be the
 * same on all nodes.
 */
export const consumerLimits = {
  consumersMax: 10_000,
  consumerFiltersMax: 64,
  /**
   * The maximum length of a queue consumer's `workers` setting, which lists the users and groups that may
   * fetch its messages.
   */
  consumerWorkersMax: 1_000,
  /**
   * The upper bound of a queue consumer's `maxOpen` setting, the number of messages that may be delivered but
   * not yet acknowledged.
   */
  consumerOpenMax: 10_000,
  /**
   * The upper bound of two settings of a queue consumer: the time that a worker has to acknowledge a message,
   * and the delay before a failed message is delivered again.
   */
  consumerWaitMsMax: 7 * 24 * HOUR_MS,
  consumerBackoffsMax: 64,
  /**
   * The maximum number of messages that one queue consumer keeps ready for delivery. Every node tracks these
   * in memory, while the rest of the backlog is only on disk. `jobsInStateMax` is the limit for all consumers
   * together.
   */
  consumerWindowMax: 10_000,
  jobsInStateMax: 200_000,
  consumerReadAheadBytes: 64 * MIB,
  /**
   * The usual lower and upper bounds on how many messages of one topic a queue consumer lines up in memory,
   * if it delivers each topic in order. Between these bounds, the topics get equal shares of half of the
   * consumer's capacity. For example, a consumer with room for 10,000 messages and 50 topics lines up 100 per
   * topic.
   */
  laneJobsMin: 32,
  laneJobsMax: 256,
  /**
   * The maximum number of gaps in a consumer's dead-letter queue. Retrying or discarding messages from the
   * middle of the queue leaves gaps, which the consumer must remember. For example, discarding messages 2, 3
   * and 5 out of 1 to 6 leaves two gaps.
   */
  settledRangesMax: 10_000,
  /**
   * The initial delay before a delivery is retried when its destination, such as a webhook, is down. It
   * doubles up to `outageMsMax`.
   */
  outageFirstMs: 1_000,
  outageMsMax: 300_000,
  /**
   * How long a webhook or MQTT bridge may fail all deliveries before the broker gives up on a message. Each
   * time this period passes without a success, one repeatedly failing message is moved to the dead-letter
   * queue. This is the default of a consumer's `giveUpSeconds` setting.
   */
  giveUpMs: 3 * 24 * HOUR_MS,
  /**
   * The maximum number of long-polling requests that may wait for messages from one queue consumer.
   * `pullWaitMsMax` limits how long each waits.
   */
  waitingPullsMax: 10_000,
  pullWaitMsMax: 300_000,
  /**
   * The maximum total size of the message bodies that a worker can fetch from a queue consumer in one
   * request. A single message above this size is still returned, on its own.
   */
  pullBytesMax: 8 * MIB,

  pullMessagesMax: 1_000,
  /**
   * The maximum bytes of stored messages that the leader reads at a time for a queue consumer. It reads them
   * to line up the next deliveries, or to copy failed messages to the dead-letter topic.
   */
  fillBytesMax: 1 * MIB,
  /** The maximum number of messages that a worker of a queue consumer can acknowledge in one HTTP request. */
  acksMax: 10_000,
  /**
   * The maximum body size of the HTTP request in which a worker acknowledges queue messages. It fits
   * `acksMax` acknowledgements, each with a failure reason of maximum length.
   */
  ackBodyBytesMax: 6 * MIB,
  /**
   * The maximum body size of an HTTP request that creates or updates a queue consumer. It has room for the
   * longest allowed list of topic filters, a destination URL, and the CA certificates for a remote MQTT
   * broker. All public CAs together take 250 KiB.
   */
  consumerBodyBytesMax: MIB,
  /**
   * The maximum length, in characters, of the text that says why processing a queue message failed. A longer
   * text is truncated.
   */
  reasonLengthMax: 500,
  /**
   * The maximum number of deliveries, such as webhook requests, that one node pushes to other servers at a
   * time. Further deliveries are queued.
   */
  pushesMax: 1_024,
  /**
   * The maximum size of the message bodies that one bridge has read and that the remote broker has not
   * acknowledged yet.
   */
  bridgeBytesMax: 8 * MIB,
  /**
   * The maximum number of unacknowledged messages that a remote MQTT broker may send to this node over one
   * bridge connection.
   */
  bridgeReceiveMax: 4_096,
  /**
   * The timeout for opening a bridge's connection. The same timeout applies again to the wait for CONNACK.
   */
  bridgeConnectMs: 10_000,
  /** The initial delay before a bridge reconnects. It doubles up to `bridgePauseMsMax`. */
  bridgePauseFirstMs: 250,
  bridgePauseMsMax: 30_000,
  /** The longest retry delay that a webhook endpoint can request with a `Retry-After` response header. */
  retryAfterMsMax: 24 * HOUR_MS,
};

/**
 * Limits on users and permissions. The replicated state machine uses the limits from `accessNameBytesMax`
 * down to `logoutMarginMs`, so those must be the same on all nodes.
 */
export const accessLimits = {
  /**
   * The maximum length of a user, group or issuer name in UTF-8 bytes. It is long enough for an email
   * address.
   */
  accessNameBytesMax: 256,
  groupsPerUserMax: 1_000,
  /**
   * The maximum total number of access control records: users, grants, deny rules, user and group limits,
   * token issuers and logouts. Each takes about 300 bytes of memory on every node.
   */
  accessRulesMax: 2_000_000,
  /**
   * The maximum number of topic permissions granted to one user or group. They are all saved to disk as one
   * record, so this bounds that record's size.
   */
  grantsPerSubjectMax: 20_000,
  /** The maximum number of deny rules of one user or group. A topic is tested against each of them. */
  denialsPerSubjectMax: 1_000,
  /** The maximum number of revoked users and token ids. Each takes about 500 bytes of memory on every node. */
  revocationsMax: 500_000,
  /** The maximum length of the id (`jti`) by which a token is revoked, in UTF-8 bytes. */
  tokenIdBytesMax: 1_024,
  /**
   * The maximum total size of one session's topic filters after expansion, in UTF-8 bytes. A wildcard
   * subscription that the client may read only in part is expanded into the filters that it may read. That
   * can produce one filter for each of its permissions.
   */
  narrowedBytesMax: 4 * 1024 * 1024,
  /**
   * The maximum number of logged-out session cookies that are remembered for one user. Beyond it, the oldest
   * logout is forgotten. To keep its cookie invalid, all cookies that the user was issued before that logout
   * are revoked.
   */
  logoutsPerUserMax: 100,
  /**
   * How long a logged-out session cookie stays on the revocation list after it has expired. Without this
   * margin, a node whose clock is behind would accept the cookie again.
   */
  logoutMarginMs: 3_600_000,

  /**
   * The burst allowance of a rate-limited user, who may publish this many milliseconds' worth of messages at
   * once.
   */
  userBurstMs: 1_000,
  /**
   * The longest time for which a user's rate limit delays an HTTP publish, or the user's other connections delay an
   * MQTT 5 publish at QoS 1 or 2. A publish that would wait longer is rejected.
   */
  userWaitMsMax: 5_000,
  /**
   * When an MQTT connection ends, its throttled publishes are stored at once, as an overdraft on its user's rate. Up
   * to this much of the overdraft slows nothing down.
   */
  userOverdraftMs: 900_000,
  /**
   * The overdraft may exceed `userOverdraftMs` by this many publishes or bytes. That is twice the longest queue, so
   * that one fits at any rate.
   */
  userOverdraftPublishes: 32_768,
  userOverdraftBytes: 8 * 1024 * 1024,
  /**
   * The maximum total size of the publishes from one MQTT connection that may wait because the user has
   * exceeded a rate limit. Beyond this size, the node stops reading from the connection.
   */
  pacedBytesMax: 1024 * 1024,
  /**
   * If such a full queue takes longer than this and the client's Keep Alive, the node keeps reading, and drops
   * further publishes at QoS 0.
   */
  pacedPauseMs: 60_000,
  /**
   * How long a rate-limited client's first publish waits for the queue of its previous connection, on another node
   * that is slow but has not been declared down.
   */
  handoverMsMax: 5_000,
};
