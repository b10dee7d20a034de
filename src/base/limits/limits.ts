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

/**
 * Limits on the data that Raft replicates, such as topics, sessions and retained messages. Those that the
 * state machine enforces must be the same on all nodes, or the replicas would diverge.
 */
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
   * How long a presence, a retained message that shows that a client is online, is kept after the client's
   * last connection closes. This is the default, and the maximum follows. It covers a page reload, which
   * takes a second or two.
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
   * The limits on the number and total size of retained messages, which every node holds in memory. A cluster
   * that has not been upgraded from the first cluster version uses the two lower `...AtFirstMax` limits
   * instead.
   */
  retainedMessagesMax: 1_000_000,
  retainedBytesMax: 1024 * MIB,
  retainedMessagesAtFirstMax: 200_000,
  retainedBytesAtFirstMax: 128 * MIB,
};

/**
 * Limits on consumers, which deliver stored messages to worker programs, webhooks or remote MQTT brokers. The
 * limits down to `pullBytesMax` affect the replicated state machine, so they must be the same on all nodes.
 */
const consumerLimits = {
  consumersMax: 10_000,
  consumerFiltersMax: 64,
  /** The maximum number of users and groups that a consumer can list as its workers. */
  consumerWorkersMax: 1_000,
  /** The highest allowed value of a consumer's `maxOpen` setting. */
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
   * The lower and upper bound on the pending messages per topic that a queue consumer tracks in memory, if it
   * delivers each topic in order. Within these bounds, its topics share half of the consumer's total
   * (`consumerWindowMax`).
   */
  laneJobsMin: 32,
  laneJobsMax: 256,
  /**
   * The maximum number of gaps in a consumer's dead-letter queue. A gap arises when a message is retried or
   * discarded by id while an older one stays in the queue. Adjacent removed messages form one gap.
   */
  settledRangesMax: 10_000,
  /** The initial retry delay after a push to an endpoint that is down. It doubles up to `outageMsMax`. */
  outageFirstMs: 1_000,
  outageMsMax: 300_000,
  /**
   * How long all deliveries to a push target, such as a webhook, may fail before a repeatedly rejected
   * message is moved to the dead-letter queue. Each consumer can override this default.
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
  /** The longest delay that an endpoint can request with `Retry-After`. */
  retryAfterMsMax: 24 * HOUR_MS,
};

/**
 * Limits on users and permissions. The limits down to `logoutMarginMs` affect the replicated state machine,
 * so they must be the same on all nodes.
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
   * The maximum total size of one session's topic filters after expansion, in UTF-8 bytes. A wildcard
   * subscription that the client may read only in part is expanded into the filters that it may read. That
   * can produce one filter for each of its permissions.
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
   * The maximum size of one HTTP page of message history after JSON encoding. It is twice the limit before
   * encoding (`historyBytesMax`). Only payloads with control characters can exceed it, because JSON escapes
   * each as six bytes.
   */
  historyTextBytesMax: 16 * MIB,
  /**
   * The largest N in `?last=N`, with which a subscriber asks for the N most recent stored messages. It is
   * limited because finding them keeps each message's sequence number in memory.
   */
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
  /**
   * The default number of requests that one HTTP GET route handles concurrently. Further requests are queued
   * for up to `httpTurnWaitMs`.
   */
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
   * The slowest rate at which a client may upload an HTTP request body: 4 kbit/s, below any real network. An
   * upload that stays slower for `httpBodyTimeoutMs` is aborted. There is no limit on its total duration.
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
   * The memory that one HTTP/2 connection may use before its new streams are refused. Unsent response data
   * counts towards it. A buffer that is queued on several streams counts once for each.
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
   * The interval between HTTP/2 PINGs to a client that is shown as online for as long as its SSE stream is
   * open. The client counts as gone if it does not respond within `presencePingPeriodsMax` intervals.
   */
  presencePingPeriodMs: 12_000,
  presencePingPeriodsMax: 2,
  /**
   * How often an HTTP/1.1 client that is shown as online must prove that it is still there. The server closes
   * its SSE stream after at most this time, provided that the client reconnects automatically.
   *
   * The client reconnects after `renewalRetryMs`. It stays online for at least `renewalGraceMs` meanwhile.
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
   * The maximum total size of the large MQTT CONNECT packets held in memory while an external login service
   * checks their credentials. They need their own limit, because the queue for that service counts only the
   * credentials, not whole packets.
   */
  waitingConnectBytesMax: 32 * MIB,
  /**
   * MQTT CONNECT packets up to this size do not count towards the memory limit for packets that await
   * authentication (`waitingConnectBytesMax`). An attacker who fills that limit with large packets thus
   * cannot lock out ordinary clients.
   */
  shortConnectBytesMax: 4 * KIB,
  /**
   * The maximum number of connecting MQTT clients that wait for Raft to commit their session. At this number,
   * the node stops reading from new connections. Otherwise they would pile up during an election, and then
   * all be processed in one long event loop turn.
   */
  sessionsOpeningMax: 512,
  /** How long an MQTT client has to read the remaining bytes after the node closes its connection. */
  closeLingerMs: 1_000,
  /**
   * The total time that a new connection has to send its PROXY protocol header and complete the TLS
   * handshake. Time spent waiting for a busy node to start the handshake does not count.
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
   * The hard limit on the subscriptions of one MQTT session. The replicated state machine enforces it, so it
   * must be the same on all nodes.
   */
  subscriptionsPerSessionMax: 100_000,
  /**
   * Two older limits per MQTT session: on its subscriptions, and on its QoS 2 publishes that await PUBREL.
   * They apply only until the cluster is upgraded to the version `HIGHER_LIMITS_SINCE`.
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
   * How many bytes of messages may be sent to a new MQTT client before it acknowledges any. This is close to
   * TCP's initial window (RFC 6928).
   *
   * The limit then adapts to the amount that the client acknowledges within `lineWaitMs`. Sending more would
   * delay responses such as PINGRESP, which queue behind the messages.
   */
  lineBytesStart: 16 * KIB,
  lineBytesMin: 1 * KIB,
  lineWaitMs: 2_000,
  /**
   * How long to wait for an acknowledgement from an MQTT client that has reached its limit of unacknowledged
   * bytes. If none arrives, the limit is doubled, because the client may acknowledge in batches and be
   * waiting for more messages.
   */
  lineSilenceMs: 4_000,
  /**
   * The outgoing bytes that may be buffered in the socket of a new or slow MQTT client. A fast client gets up
   * to `subscriberBufferBytesMax`. This value must not be below the socket's high-water mark (64 KiB in newer
   * Node versions), or no "drain" event would fire.
   */
  backlogBytesStart: 64 * KIB,
  /**
   * The maximum number of unfinished QoS 1 and 2 deliveries to one persistent session. A delivery is finished
   * only once the client has acknowledged it and Raft has committed that acknowledgement.
   */
  unsettledMax: 4_096,
  /**
   * The maximum number of copies of one message sent to an MQTT client whose subscriptions overlap and have
   * subscription identifiers. The client normally gets one copy per matching subscription. If that is too
   * many, it gets one per distinct identifier. If that is still too many, it gets a single copy.
   */
  copiesMax: 64,
  /**
   * The maximum number of QoS 0 messages from shared subscriptions that are queued for one subscriber.
   * Further messages are dropped, because a subscriber cannot slow the publishers.
   */
  sharedWaitingMax: 4_096,
  /**
   * How many milliseconds' worth of messages a shared subscription assigns to a subscriber in advance, on top
   * of its Receive Maximum. Each assignment needs a Raft commit, so without this reserve a fast subscriber
   * would sit idle.
   */
  sharedAheadMs: 100,
  /**
   * How often the acknowledgements from MQTT subscribers are committed to the Raft log. An idle session also
   * saves how far it has read, but only every `cursorPeriodMs`.
   */
  progressPeriodMs: 50,
  cursorPeriodMs: 10_000,
  /** The maximum number of topic aliases that the server defines for one client. */
  topicAliasesOutMax: 1_024,
};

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
   * The maximum number of conditions, of messages to publish, and of queue jobs in one HTTP transaction. Each
   * of the three is counted separately. The size of the request body is limited by `batchBytesMax`.
   */
  transactionPartsMax: 1_000,
  /** The maximum body size of one NDJSON batch publish. */
  batchBytesMax: 8 * MIB,
  /**
   * The maximum total size of the message properties in one HTTP batch publish. Properties given in the
   * request headers are stored with every message, so their size is multiplied by the number of messages.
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
   * The maximum total size and number of commands, such as publishes, that wait on one node for a Raft
   * commit. Beyond these limits, publishers are slowed down and then rejected.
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
   * How long a node may stay silent, on top of one election timeout, before the cluster declares it down and
   * treats its clients as disconnected. An election timeout below one second counts as one second here.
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
   * When a busy node takes a checkpoint, which saves its in-memory state to LMDB. Reaching any one threshold
   * triggers it:
   *
   * - `logBytes` of new Raft log. This keeps the replay after a restart to about a second.
   * - `records` changed records. Passing them to LMDB is the only step that cannot yield, and this keeps it
   *   to about 25 ms.
   * - An age of `ageMs`.
   */
  checkpointAt: { logBytes: 16 * MIB, records: 25_000, ageMs: 30_000 },
  /**
   * The number of changed records processed per event loop turn while the node saves its state to disk. That
   * many take about a millisecond.
   */
  checkpointSliceRecords: 256,

  /** By default, stored messages are kept for one day, and up to a total of 1 GiB per node. */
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
   * The maximum number of rules that say how long topics keep their messages. The replicated state machine
   * enforces this limit, so changing it requires a new cluster version.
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
   * The maximum memory of the authentication attempts that are queued for checking. It applies separately to
   * the queue for passwords and the queue for token signatures. One IP address may fill half a queue, which
   * is about 20,000 passwords.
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
   * The number of wrong tokens that one IP address may try against the external login service before it is
   * rate limited. They are counted by address because tokens come without a user name. The same number
   * applies to wrong long passwords, counted per user name.
   */
  tokenGuessesMax: 100,
  tokenGuessPeriodMs: 100,
  /**
   * The length from which a password or token is considered impossible to guess. Failed attempts with such a
   * secret and no user name are not rate limited. Otherwise one attacker could lock out all clients behind
   * the same proxy.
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
   * After the external login service has accepted an HTTP client, requests on the same connection reuse that
   * result for this long. The credentials are then looked up again in the node's cache of the service's
   * responses.
   */
  connectionCacheMs: 1_000,
  responseCacheBytesMax: 64 * MIB,
  /**
   * The maximum number of groups, and of grants, in a login service response. Each session and each HTTP
   * publish writes them to the Raft log.
   */
  responseEntriesMax: 256,
  /**
   * The maximum total size of the group names and permitted topic filters that the external login service may
   * return for one client. It matches the HTTP header limit, which bounds the same data in a token.
   */
  responseBytesMax: 16 * KIB,
  responseBodyBytesMax: 64 * KIB,

  cookieMs: 12 * HOUR_MS,
  /** The maximum size of a session cookie. Browsers drop a cookie whose name and value exceed 4,096 bytes. */
  cookieBytesMax: 4_000,

  /**
   * The default lifetime of a ticket, the signed credential in a URL that opens one event stream. A web page
   * that stays open for a day needs only one.
   */
  ticketMs: 24 * HOUR_MS,
  ticketMsMax: 7 * 24 * HOUR_MS,
  /**
   * The maximum size of a ticket, the signed credential in a URL that opens one event stream. The whole URL
   * must fit in the 8 KiB request line that nginx and Apache accept.
   */
  ticketBytesMax: 6_000,
  /**
   * A signed stream URL (ticket) lists its user's groups. If that list is larger than this, only the groups
   * that affect access to the stream are included. This keeps typical tickets far below `ticketBytesMax`.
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
     * The free disk space below which the node saves space at the cost of speed. For example, it compacts the
     * Raft log sooner and stops preallocating log files.
     */
    tight: part(512, 4),
    /** The free bytes above which a full disk accepts writes again. */
    resume: part(256, 8),
    /**
     * The free disk space below which the disk counts as full and publishes are rejected. The remainder is
     * enough to finish the publishes in flight, save the state, and rewrite one message file.
     */
    full: part(192, 10),
    /**
     * The disk space kept for lighter users when the disk is nearly full. The user who writes the most is
     * rejected this many bytes before the `full` threshold rejects everyone.
     */
    shared: part(128, 10),
    /**
     * The free disk space below which a Raft member stops accepting log entries, provided that the cluster
     * can continue without it.
     */
    pause: part(96, 20),
    /**
     * The lowest threshold of free disk space. Below it, the node releases the space that it set aside for
     * emergencies (`reserveBytes`), and accepts only commands that free space.
     */
    last: part(16, 40),
    /**
     * The disk space that a node sets aside so that it can recover from a full disk. It is enough to start,
     * replay the Raft log, and rewrite one message file whose messages are mostly deleted.
     */
    reserveBytes: part(48, 16),
    /**
     * The size at which the Raft log is compacted while disk space is low. It is small, so that a compaction
     * alone never frees enough space for a full disk to accept publishes again.
     */
    tightLogBytes: part(16, 160),
    /**
     * On a small disk, these cap the default size of a message file, of a Raft log file, and of the log's
     * growth between snapshots. A disk that counts as full then still has space to rewrite any one message
     * file.
     */
    messageSegmentBytes: fileBytes(32),
    logSegmentBytes: fileBytes(64),
    snapshotLogBytes: fileBytes(16),
  };
}
