/**
 * All limits and their rationale, grouped by area. The memory limits are in memory.ts. Relations between
 * limits are asserted when the module loads. For a configurable limit, the value here is the setting's
 * default.
 */

import { assertInvariant } from "../errors.js";

export * from "./fair-quota.js";
export * from "./memory.js";

const KIB = 1024;
const MIB = 1024 * KIB;
const HOUR_MS = 3_600_000;

/** Limits on the replicated state. A limit that affects a command's result must be the same on all nodes. */
const stateLimits = {
  /**
   * The maximum length of a topic name or filter in UTF-8 bytes. MQTT allows 65,535, but names are kept in
   * memory and in every record's index.
   */
  topicBytesMax: 1 * KIB,
  /** The maximum number of levels in a topic name or filter. The cost of matching grows with each level. */
  topicLevelsMax: 128,
  /**
   * The default of `--max-topics`, which is checked when a command is submitted. A node that reaches its
   * memory limit (memory.ts) rejects new topics sooner.
   */
  topicsMax: 500_000,
  /**
   * The maximum number of topics in the replicated state. It affects command results, so it cannot be
   * configurable.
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
   * The limits on stored sessions, their subscriptions and their will messages (payload and properties),
   * which every node holds in memory. They affect command results, so they cannot be configurable. A session
   * with ten subscriptions takes about 1.6 KiB.
   */
  sessionsInStateMax: 1_000_000,
  subscriptionsInStateMax: 10_000_000,
  willBytesInStateMax: 256 * MIB,

  /**
   * The number of unacknowledged messages at which a shared subscription skips a subscriber. A higher value
   * would withhold messages from faster subscribers, and a lower one would stall a subscriber until its
   * acknowledgements commit.
   */
  sharedOutstandingMax: 256,
  /**
   * The maximum number of messages that a shared subscription queues while no subscriber can accept more.
   * Beyond it, the oldest are dropped and counted as lost.
   */
  sharedBacklogMax: 100_000,
  /**
   * The limits on messages across all shared subscriptions, which every node tracks in memory: messages
   * assigned to a subscriber (about 100 bytes each), and queued messages (about 70).
   */
  sharedHeldInStateMax: 1_000_000,
  sharedWaitingInStateMax: 1_000_000,

  /**
   * The default and the maximum grace period for which a presence is kept after its last connection closes. A
   * page reload takes a second or two.
   */
  presenceGraceMs: 10_000,
  presenceGraceMsMax: 24 * HOUR_MS,
  presenceInfoBytesMax: 1 * KIB,
  /** How long the `$clients/ID` message stays retained after a non-persistent session ends. */
  goneClientMs: 7 * 24 * HOUR_MS,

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
   * The longest delay of a message, about ten years. A longer delay is assumed to be given in the wrong unit.
   */
  delayDaysMax: 3_660,

  /**
   * The limits on the number and total size of retained messages, which every node holds in memory. The
   * `AtFirst` limits apply at the first cluster version.
   */
  retainedMessagesMax: 1_000_000,
  retainedBytesMax: 1024 * MIB,
  retainedMessagesAtFirstMax: 200_000,
  retainedBytesAtFirstMax: 128 * MIB,
};

/**
 * Limits on consumers, webhooks and bridges. Those in the first block affect command results, so they must be
 * the same on all nodes.
 */
const consumerLimits = {
  consumersMax: 10_000,
  consumerFiltersMax: 64,
  /** The maximum number of users and groups that a consumer can list as its workers. */
  consumerWorkersMax: 1_000,
  /** The highest allowed value of a consumer's `maxOpen` setting. */
  consumerOpenMax: 10_000,
  /** The maximum duration of a job's lease, and of the delay between two delivery attempts. */
  consumerWaitMsMax: 7 * 24 * HOUR_MS,
  consumerBackoffsMax: 64,
  /**
   * The maximum number of ready jobs in one consumer's table; `jobsInStateMax` applies to all consumers
   * together. Every node holds these jobs in memory. The rest of a backlog is only on disk.
   */
  consumerWindowMax: 10_000,
  jobsInStateMax: 200_000,
  consumerReadAheadBytes: 64 * MIB,
  /**
   * The bounds on how many jobs of one topic a consumer with per-topic ordering holds in memory. Within these
   * bounds, the topics divide half of `consumerWindowMax` among them.
   */
  laneJobsMin: 32,
  laneJobsMax: 256,
  /**
   * The maximum number of separate ranges of dead letters that were redriven or discarded by id while an
   * older dead letter remains.
   */
  settledRangesMax: 10_000,
  /** The initial retry delay after a push to an endpoint that is down. It doubles up to `outageMsMax`. */
  outageFirstMs: 1_000,
  outageMsMax: 300_000,
  /**
   * How long an endpoint may accept nothing before the consumer gives up on a message that it keeps
   * rejecting. Each consumer can override this default.
   */
  giveUpMs: 3 * 24 * HOUR_MS,
  /**
   * The maximum number of pull requests that may wait on one consumer. `pullWaitMsMax` limits how long each
   * waits.
   */
  waitingPullsMax: 10_000,
  pullWaitMsMax: 300_000,
  /**
   * The maximum total size of the message bodies returned by one pull. A larger message is returned on its
   * own.
   */
  pullBytesMax: 8 * MIB,

  pullMessagesMax: 1_000,
  /**
   * The maximum size of the message bodies that the leader reads in one step, to refill a consumer's job
   * table or to write dead letters.
   */
  fillBytesMax: 1 * MIB,
  /** The maximum number of job receipts in one acknowledgement request. */
  acksMax: 10_000,
  /**
   * The maximum body size of an acknowledgement request. It fits `acksMax` receipts, each with a reason of
   * maximum length.
   */
  ackBodyBytesMax: 6 * MIB,
  /**
   * The maximum body size of a request that creates or updates a consumer. It fits all filters at maximum
   * length, a URL and a bridge's CA bundle (all public CAs together take 250 KiB).
   */
  consumerBodyBytesMax: MIB,
  /**
   * The maximum length of the reason for a failed job attempt, in characters. A longer reason is truncated.
   */
  reasonLengthMax: 500,
  /**
   * The limits on the number and total body size of one node's concurrent push deliveries. Further pushes are
   * queued.
   */
  pushesMax: 1_024,
  pushBytesMax: 64 * MIB,
  /**
   * The maximum size of the message bodies that one bridge has read and that the remote broker has not
   * acknowledged yet.
   */
  bridgeBytesMax: 8 * MIB,
  /** The maximum number of unacknowledged messages that the remote broker may send to a bridge. */
  bridgeReceiveMax: 4_096,
  /**
   * The timeout for opening a bridge's connection. The same timeout applies again to the wait for CONNACK.
   */
  bridgeConnectMs: 10_000,
  /** The initial delay before a bridge reconnects. It doubles up to `bridgePauseMsMax`. */
  bridgePauseFirstMs: 250,
  bridgePauseMsMax: 30_000,
  /** The longest delay that an endpoint can request with `Retry-After`. */
  retryAfterMsMax: 24 * HOUR_MS,
};

/**
 * Limits on users and permissions. Those in the first block affect command results, so they must be the same
 * on all nodes.
 */
const accessLimits = {
  /**
   * The maximum length of a user, group or issuer name in UTF-8 bytes. It is long enough for an email
   * address.
   */
  accessNameBytesMax: 256,
  groupsPerUserMax: 1_000,
  /**
   * The maximum total number of users, grants, limits and issuers. Each takes about 300 bytes of memory on
   * every node.
   */
  accessRulesMax: 2_000_000,
  /** The maximum number of grants of one user or group, which are stored in a single state record. */
  grantsPerSubjectMax: 20_000,
  /**
   * The maximum total size, in UTF-8 bytes, of the filters that result from restricting one session's
   * subscriptions to what it may read. One wildcard subscription can expand to a filter for every grant.
   */
  narrowedBytesMax: 4 * 1024 * 1024,
  /**
   * The maximum number of logouts that are tracked individually per user. When one is evicted, all of the
   * user's cookies issued before it are revoked.
   */
  logoutsPerUserMax: 100,
  /** How long a logout is kept after its cookie has expired, in case a node's clock is behind. */
  logoutMarginMs: 3_600_000,

  /**
   * The burst allowance of a rate-limited user, who may publish this many milliseconds' worth of messages at
   * once.
   */
  userBurstMs: 1_000,
  /**
   * The longest time for which a user's rate limit delays a publish. A publish that would wait longer is
   * rejected.
   */
  userWaitMsMax: 5_000,
  /**
   * The maximum size of one MQTT connection's publishes that are delayed by a rate limit. Beyond it, the node
   * stops reading from the connection.
   */
  pacedBytesMax: 1024 * 1024,
};

/** Limits on HTTP requests, event streams and WebSockets. */
const httpLimits = {
  /** The maximum number of topic filters in one `GET /stream` request. */
  streamFiltersMax: 64,
  /** The maximum number of messages in one page of history. */
  historyLimitMax: 1_000,
  historyLimitDefault: 100,
  historyBytesMax: 8 * MIB,
  /**
   * The maximum size of a history page encoded as JSON. Only control characters, which take six bytes each,
   * can make it more than twice `historyBytesMax`.
   */
  historyTextBytesMax: 16 * MIB,
  /** The maximum value of `?last=`. The search keeps the position of each of these messages in memory. */
  lastMax: 100_000,
  listLimitMax: 1_000,
  listLimitDefault: 100,

  /**
   * The maximum size of a WebSocket message, which is buffered in full. Browser clients put many MQTT packets
   * into one message. A larger `--max-payload-bytes` raises this limit.
   */
  webSocketMessageBytesMax: 4 * MIB,

  /**
   * The interval between WebSocket pings. They keep the connection open through proxies with a one-minute
   * idle timeout, the default of nginx.
   */
  webSocketPingPeriodMs: 25_000,

  /** The maximum size of a request's headers, equal to Node's default. */
  headerBytesMax: 16 * KIB,
  managementBodyBytesMax: 64 * KIB,
  /** The maximum number of objects in a JSON request body or record, unless the route sets its own limit. */
  bodyEntriesMax: 10_000,
  /**
   * The maximum total size, across all connections, of large request bodies (over `managementBodyBytesMax`)
   * that have been received and still await a response.
   */
  httpBodyBytesHeldMax: 64 * MIB,
  /** The maximum number of concurrent requests on one read route. Others wait for up to `httpTurnWaitMs`. */
  httpReadsAtOnce: 4,
  httpTurnWaitMs: 30_000,
  /**
   * The maximum body size of `PUT /access` and `POST /access/import`. An indented document of 50,000 users
   * with two grants each takes about 22 MiB.
   */
  accessDocumentBytesMax: 32 * MIB,
  /**
   * How long a node waits to catch up with the leader before denying a request, in case it has not applied
   * the latest access rules yet.
   */
  accessCatchUpMs: 500,
  /** How long a logout waits for its commit. `@jangada/client` gives up after 5 s. */
  logoutWaitMs: 2_000,
  /**
   * The maximum number of accepted `Host` header values that are cached. A bound is needed because a client
   * can spell `localhost` in any number of ways.
   */
  hostsRememberedMax: 64,
  /** The maximum number of user properties in the headers of one HTTP publish. */
  userPropertiesMax: 256,
  /**
   * The maximum size of the message properties sent as HTTP response headers. Most clients and proxies would
   * reject more.
   */
  propertyHeaderBytesMax: 4 * KIB,
  /**
   * The maximum total size of partially received HTTP publish bodies across all connections, so that slow
   * senders cannot exhaust memory.
   */
  httpBodyBytesUnderWayMax: 64 * MIB,
  /**
   * The minimum upload rate: 4 kbit/s, slower than any real network. A request body has no deadline, but is
   * aborted after `httpBodyTimeoutMs` below this rate.
   */
  httpBodyBytesPerSecondMin: 500,
  httpBodyTimeoutMs: 30_000,
  /**
   * The idle timeout of an HTTP connection. A POST sent just as the server closes is lost and not retried, so
   * the client must close first. Cloud load balancers keep idle connections for up to ten minutes.
   */
  httpKeepAliveMs: 620_000,
  /** The maximum total size of large responses that clients have not read yet, across all connections. */
  httpResponseBytesMax: 64 * MIB,
  /**
   * The limits on request-reply calls: how many may wait for a reply in one process, and for how long. Node's
   * `fetch` times out after five minutes.
   */
  waitingRequestsMax: 10_000,
  requestTimeoutMsMax: 240_000,
  /** The size of each process's cache of recent replies, which serves retried request-reply calls. */
  recentReplyBytesMax: 4 * MIB,
  /** The maximum JSON size of the field value that correlates a reply with its request. */
  matchedFieldBytesMax: 1 * KIB,
  /**
   * The limits on how many backups a node sends concurrently, and how long one may stall. A running backup
   * prevents deleted messages from being removed from disk.
   */
  backupsMax: 4,
  backupStallMs: 120_000,
  /** The limits on queued pipelined HTTP requests: per connection, and across all connections. */
  httpPipelinedMax: 1_024,
  httpPipelinedHeldMax: 8_192,
  /**
   * The maximum number of concurrent streams on one HTTP/2 connection: enough for twenty browser tabs with
   * fifty each.
   */
  http2StreamsMax: 1_000,
  /** The HTTP/2 flow control windows for incoming data: per stream, and per connection. */
  http2StreamWindowBytes: 128 * KIB,
  http2ConnectionWindowBytes: 4 * MIB,
  /**
   * The memory use above which an HTTP/2 connection is refused new streams. Unsent bytes count once per
   * stream, even if streams share the buffer.
   */
  http2SessionBytesMax: 256 * MIB,
  /**
   * The rate limit on stream resets, PING and SETTINGS frames of one HTTP/2 connection: the burst size, and
   * the sustained rate.
   */
  http2ControlBurst: 2_000,
  http2ControlPerSecond: 200,
  /**
   * The interval between SSE keep-alive comments, which prevent idle timeouts in proxies. `sseRetryMs` is the
   * reconnection delay sent in `retry:`.
   */
  sseCommentPeriodMs: 15_000,
  sseRetryMs: 1_000,
  /**
   * The interval between HTTP/2 PINGs to a client whose event stream holds a presence. The client must
   * respond within `presencePingPeriodsMax` intervals.
   */
  presencePingPeriodMs: 12_000,
  presencePingPeriodsMax: 2,
  /**
   * Over HTTP/1.1, an event stream that holds a presence is closed after at most this time, if its client
   * reconnects automatically. The client waits `renewalRetryMs`, and the presence is kept for at least
   * `renewalGraceMs`.
   */
  presenceRenewalMs: 60_000,
  renewalRetryMs: 250,
  renewalGraceMs: 5_000,
};

/** Limits on connections that are not authenticated yet, or are closing. */
const connectLimits = {
  /**
   * The maximum size of an MQTT CONNECT packet, which is buffered before authentication. It also applies to
   * acknowledgements, DISCONNECT and AUTH.
   */
  connectPacketBytesMax: 64 * KIB,
  /**
   * The time allowed for a new connection's MQTT CONNECT or first HTTP request. A modem may need over ten
   * seconds for the first byte. Each chunk of a CONNECT restarts the timer, up to `connectMsMax` in total,
   * which allows 64 KiB at 220 bytes per second.
   */
  connectTimeoutMs: 30_000,
  connectMsMax: 300_000,
  /**
   * The shorter timeout for an MQTT CONNECT that replaces `connectTimeoutMs` while more than `handshakesMax`
   * connections are pending.
   */
  stormConnectTimeoutMs: 5_000,
  /**
   * The maximum length of an MQTT client id, which is used as a map key and in logs. The specification
   * requires at least 23 (MQTT-3.1.3-5).
   */
  clientIdBytesMax: 256,
  /**
   * The number of MQTT sockets accepted beyond `connectionsMax`, so that their CONNECT can be rejected with a
   * reason code.
   */
  handshakesMax: 1_024,
  /**
   * The maximum memory of large MQTT CONNECT packets that wait for a login service. The service's own queue
   * accounts only for their credentials.
   */
  waitingConnectBytesMax: 32 * MIB,
  /**
   * CONNECT packets up to this size are exempt from `waitingConnectBytesMax`, so that an unauthenticated
   * client cannot lock them out by sending large ones.
   */
  shortConnectBytesMax: 4 * KIB,
  /**
   * The number of uncommitted MQTT session openings at which the node stops reading new connections. Openings
   * delayed by an election are all applied in one event loop turn.
   */
  sessionsOpeningMax: 512,
  /** How long an MQTT client has to read the remaining bytes after the node closes its connection. */
  closeLingerMs: 1_000,
  /**
   * The timeout for the PROXY header and the TLS handshake together. It excludes time spent in the node's own
   * queue.
   */
  tlsHandshakeMs: 5_000,
  /**
   * If more than this many connections have sent nothing since their TLS handshake, they must send their
   * first byte within `tlsHandshakeMs`.
   */
  tlsSilentMax: 32,
  /** The size of the largest plaintext TLS record, including its header (RFC 8446, 5.1). */
  tlsHelloBytesMax: 16 * KIB + 5,
  /**
   * The lifetime of a TLS session ticket and of its key. A leaked key could decrypt the TLS 1.2 sessions
   * recorded during that time.
   */
  tlsSessionMs: 24 * 3_600_000,
  /** The interval at which the certificate's files are checked for changes. */
  certificateLookMs: 500,
  /**
   * The longer interval at which the certificate files are checked while the file system reports no change.
   */
  certificateRestMs: 10_000,
};

/** Limits on a connected MQTT client. */
const mqttLimits = {
  /**
   * The default of `--max-subscriptions`, the maximum number of topic filters per client. Gateways subscribe
   * to each value of each device, and need tens of thousands.
   */
  subscriptionsMax: 50_000,
  /**
   * The maximum number of subscriptions of one session in the replicated state. It affects command results,
   * so it must be the same on all nodes.
   */
  subscriptionsPerSessionMax: 100_000,
  /**
   * The per-session limits on subscriptions and on unreleased QoS 2 packet identifiers that the state machine
   * applies before cluster version `HIGHER_LIMITS_SINCE`.
   */
  subscriptionsPerConnectionMax: 1_000,
  unreleasedMax: 4_096,
  /**
   * The limits on one connection's uncommitted publishes. At either limit, the node stops reading from the
   * connection.
   */
  publishesInFlightMax: 1_024,
  publishBytesInFlightMax: 4 * MIB,
  /**
   * The server's MQTT Receive Maximum, set to the highest possible value. Popular clients ignore a lower
   * value and would be disconnected, so the server applies backpressure by pausing reads instead.
   */
  receiveMax: 65_535,
  /** The maximum number of topic aliases that a client may define. Each keeps a topic name in memory. */
  topicAliasesMax: 64,
  /**
   * The maximum number of uncommitted SUBSCRIBE and UNSUBSCRIBE packets per connection. Beyond it, the node
   * stops reading from the connection.
   */
  subscribesInFlightMax: 32,
  /**
   * The maximum size of the response packets that a client has not read yet. Beyond it, the node stops
   * reading from the connection.
   */
  replyBytesMax: 64 * KIB,
  /**
   * The maximum size of a SUBSCRIBE or UNSUBSCRIBE packet. A reconnecting client sends all its filters in one
   * packet, and this fits 50,000 filters of 80 bytes. The packet becomes one command, which must not be
   * larger than a batch of messages.
   */
  subscribePacketBytesMax: 4 * MIB,
  /**
   * The maximum number of filters in one SUBSCRIBE or UNSUBSCRIBE packet. It is also the upper bound of
   * `--max-subscriptions`.
   */
  packetFiltersMax: 100_000,
  /**
   * The maximum number of filters in uncommitted SUBSCRIBE and UNSUBSCRIBE packets across all connections.
   * Further packets are queued.
   */
  pendingFiltersMax: 50_000,
  /**
   * How much of an oversized PUBLISH packet is buffered in order to reject it: enough for the longest
   * possible topic and the allowed properties.
   */
  refusedPublishBytesMax: 130 * KIB,

  /** `$SYS` topics are published this often, as mosquitto does. */
  sysIntervalMs: 10_000,
};

/** Limits on message delivery to one MQTT client. */
const deliveryLimits = {
  /** The maximum number of unacknowledged QoS 1 and 2 messages sent to one connection. */
  inflightMax: 1_024,
  /**
   * The initial size of a client's window of unacknowledged bytes, close to TCP's initial window (RFC 6928).
   * The window then adapts to what the client acknowledges within `lineWaitMs`, because response packets
   * queue behind these bytes.
   */
  lineBytesStart: 16 * KIB,
  lineBytesMin: 1 * KIB,
  lineWaitMs: 2_000,
  /** The time without an acknowledgement after which a client's full send window is enlarged. */
  lineSilenceMs: 4_000,
  /**
   * The number of bytes that may be buffered for a new or slow client. A fast client gets up to
   * `subscriberBufferBytesMax`. It must not be below the stream's high-water mark (64 KiB in newer Node
   * versions), or no "drain" event would fire.
   */
  backlogBytesStart: 64 * KIB,
  /**
   * The maximum number of a persistent session's QoS 1 and 2 deliveries that are in flight, or whose
   * completion is not committed yet.
   */
  unsettledMax: 4_096,
  /**
   * The maximum number of copies of one message sent for overlapping subscriptions with subscription
   * identifiers. Beyond it, subscriptions with the same identifier share a copy. If the distinct identifiers
   * also exceed it, a single copy is sent.
   */
  copiesMax: 64,
  /**
   * The maximum number of QoS 0 messages from shared subscriptions that are queued for one subscriber.
   * Further messages are dropped, because a subscriber cannot slow the publishers.
   */
  sharedWaitingMax: 4_096,
  /**
   * The prefetch of a shared subscription. Beyond its Receive Maximum, a subscriber is assigned as many
   * messages as it completes in this time, so that it never waits for a commit.
   */
  sharedAheadMs: 100,
  /**
   * How often subscribers' acknowledgements are committed. `cursorPeriodMs` is the interval between passes
   * that update the cursors of idle sessions.
   */
  progressPeriodMs: 50,
  cursorPeriodMs: 10_000,
  /** The maximum number of topic aliases that the server defines for one client. */
  topicAliasesOutMax: 1_024,
};

/** Limits on serving subscribers, who receive live batches, or read from the store when they fall behind. */
const readingLimits = {
  /** The size at which a topic broker's message queue is flushed immediately, in bytes and in messages. */
  flushBytesMax: 256 * KIB,
  flushMessagesMax: 4_096,
  /**
   * The maximum number of subscribers that a flush writes to without yielding, which takes a few
   * milliseconds.
   */
  flushReadersMax: 512,
  /**
   * The longest time for which a message is held back under load, so that it can be flushed in a larger
   * batch.
   */
  flushDelayMsMax: 50,
  /**
   * The number of bytes buffered in a subscriber's socket at which it counts as slow, and switches from live
   * delivery to reading from the store.
   */
  subscriberBufferBytesMax: 256 * KIB,
  /** From this size on, subscribers share one copy of a payload even if their filters differ. */
  sharedPayloadBytesMin: 64 * KIB,
  /** The maximum size of one page that is read from the store for a subscriber that is catching up. */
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
   * The default of `--max-payload-bytes`. A payload stays in memory from its arrival until the slowest live
   * subscriber has received it.
   */
  payloadBytesMax: 2 * MIB,
  contentTypeBytesMax: 256,

  /** The maximum number of messages in one NDJSON batch publish, which is committed as a single log entry. */
  batchMessagesMax: 10_000,
  /**
   * The maximum number of items in each list of a transaction. The request body has the same size limit as a
   * batch.
   */
  transactionPartsMax: 1_000,
  /** The maximum body size of one NDJSON batch publish. */
  batchBytesMax: 8 * MIB,
  /**
   * The maximum total size of a batch's header properties, counted once per message because each message
   * stores a copy.
   */
  batchPropertiesBytesMax: 16 * MIB,

  /**
   * The target size of the commands batched into one log entry. Disks perform best at 64 to 256 KiB per
   * commit.
   */
  proposalBytesTarget: 256 * KIB,
  /** The maximum number of log entries that one process has proposed but not yet applied. */
  proposalsInFlightMax: 4,
  /**
   * The limits on a node's submitted but uncommitted commands. Beyond them, publishers are slowed down and
   * then rejected.
   */
  submitBytesMax: 32 * MIB,
  submitCommandsMax: 100_000,
  /**
   * How long a caller waits for its command to be applied. It is long enough for several leader elections.
   */
  submitTimeoutMs: 10_000,
  /**
   * The default of `--election-timeout`, the same as in etcd. It exceeds the longest event loop turns during
   * a connection storm.
   */
  electionTimeoutMs: 1_000,
  /**
   * How long the cluster may have no leader before the node rejects commands immediately and reports that it
   * is not ready. The effective value is at least two election timeouts.
   */
  leaderlessMsMax: 2_000,

  /**
   * A node is declared down, and its clients disconnected, after it has been silent for this time plus one
   * election timeout (counted as at least a second).
   */
  nodeGoneAfterMs: 1_000,
  /** The maximum number of unsent bytes on the connection between an edge and its member. */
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
   * The pacing of the scrub, a background integrity check of a member's files. It reads for at most 1% of the
   * time, but never pauses for more than a day.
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
  /** How often a node asks whether a checkpoint is due. */
  checkpointPeriodMs: 500,
  /**
   * The thresholds for a checkpoint under load; reaching any one triggers it. `logBytes` limits log replay
   * after a restart to about a second. `records` limits the hand-over to LMDB, the only step that cannot
   * yield, to about 25 ms.
   */
  checkpointAt: { logBytes: 16 * MIB, records: 25_000, ageMs: 30_000 },
  /**
   * The number of records that a checkpoint processes per event loop turn, which takes about a millisecond.
   */
  checkpointSliceRecords: 256,

  /** Default retention: a day, and 1 GiB on the node. */
  retentionAgeMs: 24 * HOUR_MS,
  retentionBytes: 1024 * MIB,
  retentionPeriodMs: 10_000,
  /**
   * The timing of erasure, which removes deleted topics' data from disk within a day. It starts 12 hours
   * after the deletion, leaving the other 12 for the work and anything that it must wait for.
   */
  erasure: { afterMs: 12 * HOUR_MS, lookPeriodMs: 60_000 },
  erasureNamesMax: 10_000,
  /**
   * The maximum number of retention rules. It affects command results, so changing it requires a new cluster
   * version.
   */
  retentionRulesMax: 1_000,

  /**
   * The extra bytes of messages, beyond `retentionBytes`, that are kept for persistent sessions that are
   * behind.
   */
  sessionBacklogBytes: 1024 * MIB,

  /**
   * How long a shutdown waits for its clients' `close-session` commands to commit; long enough for an
   * election.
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
  limits.historyBytesMax < limits.httpResponseBytesMax / 2,
  "a history page must fit into the limit on unread responses",
);
assertInvariant(
  limits.batchBytesMax < limits.submitBytesMax,
  "a batch must fit into what may wait for commit",
);
assertInvariant(limits.inflightMax < limits.unsettledMax, "a window must fit into what may be unsettled");
assertInvariant(
  limits.publishesInFlightMax < limits.unreleasedMax,
  "a client that stays within the window of its publishes can release them all",
);
assertInvariant(limits.unsettledMax < 65_535 / 2, "packet identifiers are 16 bits (MQTT 3.1.1, 2.3.1)");
assertInvariant(
  limits.publishesInFlightMax <= limits.receiveMax,
  "a client of QoS 1 is slowed before it has passed Receive Maximum",
);
assertInvariant(limits.retentionBytes > 2 * limits.messageSegmentBytes, "retention drops whole segments");

/** Limits on authentication: passwords, failed attempts, tokens and signing keys. */
export const authenticationLimits = {
  /** The longest password that can be set. */
  passwordBytesMax: 4 * KIB,
  /**
   * The highest cost parameters accepted in an imported password hash. They take a few seconds, and exceed
   * what any guideline recommends for a server.
   */
  pbkdf2RoundsMax: 2_000_000,
  argon2KibMax: 256 * KIB,
  argon2KibPassesMax: 1 * MIB,

  /**
   * The memory limit of each authentication queue: one for password hashing, and one for signature checks.
   * One IP address may use half, about 20,000 passwords.
   */
  waitingBytesMax: 128 * MIB,
  /**
   * How long a client waits for its password check before it is told to retry. The hash is still computed and
   * cached.
   */
  hashWaitMs: 25_000,
  /** The hashing thread holds tens of MiB, so it ends when it has had no work for this long. */
  hashThreadIdleMs: 10_000,
  /**
   * The maximum number of entries in each authentication cache: verified passwords, verified tokens, wrong
   * passwords and failed attempts.
   */
  rememberedMax: 100_000,

  /**
   * The number of different wrong passwords allowed in a burst for one user name from one IP address. After
   * that, one is allowed every `guessPeriodMs`.
   */
  guessesMax: 10,
  guessPeriodMs: 6_000,

  /**
   * The burst of wrong login service tokens allowed per IP address, since tokens come without a user name.
   * Long passwords get the same allowance per user name.
   */
  tokenGuessesMax: 100,
  tokenGuessPeriodMs: 100,
  /**
   * A secret of at least this length that is sent without a user name is exempt from the rate limit on failed
   * attempts.
   */
  unguessableLength: 32,
  /**
   * How long a request to the login service may be queued before it is dropped and the client is told to
   * retry.
   */
  questionWaitMs: 25_000,
  /**
   * How long a rejection by the login service is cached. It is short, so that a user who has just signed up
   * can connect.
   */
  refusalCacheMs: 1_000,
  /**
   * How long an HTTP connection reuses an identity from the login service before it checks the shared cache
   * again.
   */
  connectionCacheMs: 1_000,
  responseCacheBytesMax: 64 * MIB,
  /**
   * The maximum number of groups, and of grants, in a login service response. Each session and each HTTP
   * publish writes them to the Raft log.
   */
  responseEntriesMax: 256,
  /**
   * The maximum total size of the group names and grant filters in a login service response. It equals what a
   * token in an HTTP header can carry.
   */
  responseBytesMax: 16 * KIB,
  responseBodyBytesMax: 64 * KIB,

  cookieMs: 12 * HOUR_MS,
  /** The maximum size of a session cookie. Browsers drop a cookie whose name and value exceed 4,096 bytes. */
  cookieBytesMax: 4_000,

  /** The default lifetime of a stream ticket, so that a page that stays open for a day needs only one. */
  ticketMs: 24 * HOUR_MS,
  ticketMsMax: 7 * 24 * HOUR_MS,
  /**
   * The maximum size of a stream ticket. It must fit, with other query parameters, in the 8 KiB request line
   * that nginx and Apache accept.
   */
  ticketBytesMax: 6_000,
  /**
   * The size above which a ticket's group list is reduced to the relevant groups, so that typical tickets
   * stay far below `ticketBytesMax`.
   */
  ticketGroupBytesMax: 300,

  /** The clock skew allowed when a token's `nbf` (not before) claim is checked. */
  issuerAheadMs: 60_000,
  /** The maximum number of keys per issuer. A token without a `kid` header is tried against every key. */
  issuerKeysMax: 100,
  jwksBytesMax: 1 * MIB,
  jwksTimeoutMs: 5_000,
  /**
   * How long fetched JWKS keys are cached. This bounds how long a key that the issuer has withdrawn is still
   * accepted.
   */
  jwksFreshMs: 300_000,
  /**
   * The minimum interval between JWKS fetches triggered by unknown keys, and after a failed fetch. Any client
   * can send a token with an unknown key.
   */
  jwksPauseMs: 10_000,
  /** How long cached JWKS keys stay in use while the issuer is unreachable. */
  jwksOutageMs: 24 * HOUR_MS,
};

export type DiskBounds = ReturnType<typeof diskBounds>;

/**
 * Returns the free space thresholds and file size limits for a disk of `totalBytes`. They scale down for
 * small disks.
 */
export function diskBounds(totalBytes: number) {
  const part = (mibMax: number, divisor: number): number =>
    Math.min(mibMax * MIB, Math.floor(totalBytes / divisor));
  const fileBytes = (divisor: number): number => Math.max(1, Math.floor(totalBytes / divisor / MIB)) * MIB;
  return {
    /**
     * The free bytes below which the Raft log and the snapshots release disk space that they hold only for
     * performance.
     */
    tight: part(512, 4),
    /** The free bytes above which a full disk accepts writes again. */
    resume: part(256, 8),
    /**
     * The free bytes below which publishes are rejected. This leaves space for publishes in flight, a
     * checkpoint and one segment rewrite.
     */
    full: part(192, 10),
    /**
     * The free space above the `full` threshold that the user who writes the most must leave for other users.
     */
    shared: part(128, 10),
    /**
     * The free bytes below which a member stops accepting log entries, provided that the cluster can continue
     * without it.
     */
    pause: part(96, 20),
    /**
     * The free bytes below which the reserved space is released, and only commands that free space are
     * accepted.
     */
    last: part(16, 40),
    /**
     * The disk space held in reserve: enough to start, replay the log and rewrite a segment whose messages
     * are mostly deleted.
     */
    reserveBytes: part(48, 16),
    /**
     * The size of the Raft log when disk space is low. It is small enough that compacting the log cannot lift
     * a full disk above `resume`.
     */
    tightLogBytes: part(16, 160),
    /**
     * Upper bounds on the defaults of the settings with these names. They ensure that a full disk still has
     * space to rewrite any message segment.
     */
    messageSegmentBytes: fileBytes(32),
    logSegmentBytes: fileBytes(64),
    snapshotLogBytes: fileBytes(16),
  };
}
