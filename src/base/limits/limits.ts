/**
 * The broker's main limits and their rationale, grouped by area. The memory limits are in memory.ts.
 * Relations between limits are asserted when the module loads. For a configurable limit, the value here is
 * the setting's default.
 */

import { assertInvariant } from "../errors.js";
import { memoryBounds } from "./memory.js";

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
   * The maximum number of messages that a shared subscription queues while no subscriber can accept more.
   * Beyond it, the oldest are dropped and counted as lost.
   */
  sharedBacklogMax: 100_000,
  /**
   * The limits on the messages that all shared subscriptions together track in each node's memory. The first
   * is for messages that are assigned to a subscriber, at about 100 bytes each. The second is for messages
   * that still wait for a subscriber, at about 70 bytes each.
   */
  sharedHeldInStateMax: 1_000_000,
  sharedWaitingInStateMax: 1_000_000,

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
   * The limits on the number and total size of retained messages, which every node holds in memory. A cluster
   * that still runs at cluster version 1 uses the lower `retainedMessagesAtFirstMax` and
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
const consumerLimits = {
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
const accessLimits = {
  /**
   * The maximum length of a user, group or issuer name in UTF-8 bytes. It is long enough for an email
   * address.
   */
  accessNameBytesMax: 256,
  groupsPerUserMax: 1_000,
  /**
   * The maximum total number of access control records: users, granted permissions, user and group limits,
   * token issuers and logouts. Each takes about 300 bytes of memory on every node.
   */
  accessRulesMax: 2_000_000,
  /**
   * The maximum number of topic permissions granted to one user or group. They are all saved to disk as one
   * record, so this bounds that record's size.
   */
  grantsPerSubjectMax: 20_000,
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
   * The longest time for which a user's rate limit delays an HTTP publish, an MQTT CONNECT, or an MQTT 5
   * client's next acknowledgement. An operation that would wait longer is rejected.
   */
  userWaitMsMax: 5_000,
  /**
   * When an MQTT connection ends, its throttled publishes are stored at once. If that puts its user further
   * ahead of its rate than this, new connections wait. It covers a full queue at ten publishes per second.
   */
  userOverdraftMs: 900_000,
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
};

/** Limits on HTTP requests, event streams and WebSockets. */
const httpLimits = {
  /** The maximum number of topic filters in one stream, history read or ticket. */
  streamFiltersMax: 1_000,
  /** The maximum size of the body of `POST /stream`. */
  streamBodyBytesMax: 512 * KIB,
  /** The maximum number of messages in one page of history. */
  historyLimitMax: 1_000,
  historyLimitDefault: 100,
  historyBytesMax: 8 * MIB,
  /**
   * The maximum size of one HTTP page of message history after JSON encoding. It is twice the limit on the
   * raw messages (`historyBytesMax`), which is enough for ordinary payloads. It matters for payloads full of
   * control characters, each of which JSON expands to six bytes.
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
  /**
   * The maximum number of objects in one JSON document of an HTTP request body, unless the route sets its own
   * limit. Many tiny objects take far more memory when parsed than as text.
   */
  bodyEntriesMax: 10_000,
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
   * Before a node denies an HTTP request, it waits up to this long to catch up with the Raft leader. The user
   * or permission that the request needs may have just been added, in an entry that this node has not applied
   * yet.
   */
  accessCatchUpMs: 500,
  /**
   * How long a logout request waits for Raft to commit the revocation of its session cookie. The response
   * clears the cookie in the browser, so it must be sent before `@jangada/client` times out after 5 s.
   */
  logoutWaitMs: 2_000,
  /**
   * The maximum number of accepted `Host` header values that are cached. Without a bound, a client could grow
   * the cache forever, because names such as `a.localhost` and `b.localhost` are all accepted.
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
   * The slowest rate at which a client may upload an HTTP request body: 4 kbit/s, below any real network. An
   * upload that stays slower for `httpBodyTimeoutMs` is aborted. There is no limit on its total duration.
   */
  httpBodyBytesPerSecondMin: 500,
  httpBodyTimeoutMs: 30_000,
  /**
   * The idle timeout of an HTTP connection. It exceeds the ten minutes for which cloud load balancers keep
   * idle connections, so that the load balancer closes first. If the server closed first, a POST sent at that
   * moment would be lost and not retried.
   */
  httpKeepAliveMs: 620_000,
  /**
   * The limits on HTTP requests that publish a message and wait for a reply: how many may wait in one
   * process, and for how long. The longest wait is four minutes, because a caller that uses Node's `fetch`
   * gives up after five.
   */
  waitingRequestsMax: 10_000,
  requestTimeoutMsMax: 240_000,
  /**
   * The size of each process's cache of replies to recent request-reply calls. A client that retries such a
   * call can get its reply from this cache.
   */
  recentReplyBytesMax: 4 * MIB,
  /**
   * The maximum size of a JSON field value that the broker compares. It applies in two places:
   *
   * - The correlation field, such as `id`, by which a reply is matched to its request.
   * - A string that is tested by a condition, such as `state = open` in an alarm rule.
   */
  matchedFieldBytesMax: 1 * KIB,
  /**
   * The limits on backup downloads: how many a node serves at once, and how long one may make no progress. A
   * stalled download must not last forever, because deleted messages cannot be removed from disk while a
   * backup is running.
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
   * The interval between the keep-alive comments on an SSE stream, which keep proxies from closing it as
   * idle. The next field, `sseRetryMs`, tells clients how long to wait before reconnecting.
   */
  sseCommentPeriodMs: 15_000,
  sseRetryMs: 1_000,
  /**
   * The interval between the HTTP/2 PINGs that check whether an SSE client is still connected. They are sent
   * to clients whose online status (presence) the broker publishes. A client counts as gone if it does not
   * respond within `presencePingPeriodsMax` intervals.
   */
  presencePingPeriodMs: 12_000,
  presencePingPeriodsMax: 2,
  /**
   * How often the server closes an HTTP/1.1 SSE stream to check that its client is still there. HTTP/1.1 has
   * no PING, but a client that reconnects is evidently alive. This is done only if the broker publishes the
   * client's online status, and the client reconnects automatically.
   *
   * The client is told to reconnect after `renewalRetryMs`. It has at least `renewalGraceMs` to do so before
   * it is shown as offline.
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
   * The time allowed for a new connection to send its MQTT CONNECT or first HTTP request. It is long because
   * a device on a modem may need over ten seconds to send its first byte.
   *
   * The timer restarts whenever part of a CONNECT arrives, up to `connectMsMax` in total. That is enough for
   * the largest CONNECT, 64 KiB, at 220 bytes per second.
   */
  connectTimeoutMs: 30_000,
  connectMsMax: 300_000,
  /**
   * The time that a new connection has to send its MQTT CONNECT during a flood of connections. It applies
   * instead of the longer `connectTimeoutMs` when more than `handshakesMax` connections have yet to send
   * theirs.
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
   * MQTT CONNECT packets up to this size do not count towards the memory limit for packets that await
   * authentication (`waitingConnectBytes`). An attacker who fills that limit with large packets thus
   * cannot lock out ordinary clients.
   */
  shortConnectBytesMax: 4 * KIB,
  /**
   * The maximum number of MQTT CONNECTs that may wait for Raft to commit their session. At this number, the
   * node stops reading from new connections. Nothing commits during an election, so without a limit CONNECTs
   * would pile up, and then stall the event loop by all completing at once.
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
   * How many connections a node tolerates that have completed the TLS handshake but have not sent any data
   * yet. Above this number, it closes such connections early, after `tlsHandshakeMs` of silence.
   */
  tlsSilentMax: 32,
  /**
   * The maximum size of the first TLS record that a client sends, which carries its ClientHello. It is the
   * largest size that TLS allows: 16 KiB plus a 5-byte header (RFC 8446, 5.1).
   */
  tlsHelloBytesMax: 16 * KIB + 5,
  /**
   * The lifetime of a TLS session ticket, and of the key that encrypts tickets. Replacing the key limits the
   * harm if it leaks: an attacker could decrypt only the TLS 1.2 sessions recorded during its lifetime.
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
   * The default of `--max-subscriptions`, the maximum number of topic filters per client. It is high because
   * an IoT gateway may subscribe separately to every reading of every device, which takes tens of thousands
   * of filters.
   */
  subscriptionsMax: 50_000,
  /**
   * The hard limit on the subscriptions of one MQTT session. The replicated state machine enforces it, so it
   * must be the same on all nodes.
   */
  subscriptionsPerSessionMax: 100_000,
  /**
   * Two older, lower limits per MQTT session, which apply only until the cluster is upgraded from cluster
   * version 1. `subscriptionsPerConnectionMax` limits the session's subscriptions, and `unreleasedMax` its
   * QoS 2 publishes that await PUBREL.
   */
  subscriptionsPerConnectionMax: 1_000,
  unreleasedMax: 4_096,
  /**
   * The limits on the number and total size of one MQTT connection's publishes that wait for a Raft commit.
   * At either limit, the node stops reading from the connection.
   */
  publishesInFlightMax: 1_024,
  publishBytesInFlightMax: 4 * MIB,
  /**
   * The Receive Maximum that the server announces to MQTT 5 clients, set to the highest possible value.
   * Popular clients ignore this limit, so with a lower value they would exceed it and be disconnected. The
   * server slows a fast publisher by pausing reads from its socket instead.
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
   * The maximum size of a SUBSCRIBE or UNSUBSCRIBE packet, unless `--max-payload-bytes` is larger. It fits
   * 50,000 filters of 80 bytes, because a reconnecting client sends all its filters in one packet. The packet
   * is replicated as one command in the Raft log, so this must not exceed the limit for a batch publish,
   * `batchBytesMax`.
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
   * How many bytes at the start of an oversized PUBLISH packet are buffered. The node needs the fields before
   * the payload to send a proper rejection. This size fits the longest possible topic and the largest allowed
   * properties.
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
   * How many bytes of unacknowledged messages may be in flight to a newly connected MQTT client. Without a
   * limit, messages would pile up on a slow network, and responses such as PINGRESP would be stuck behind
   * them.
   *
   * This starting value is close to TCP's initial window (RFC 6928). The limit then follows the client's
   * speed: it becomes the amount that the client acknowledges in `lineWaitMs`.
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
   * How many outgoing bytes may be buffered in the socket of a new or slow MQTT client before sending pauses.
   * A fast client gets up to `subscriberBufferBytesMax`.
   *
   * The value must not be below the socket's high-water mark, 64 KiB in newer Node versions. Sending resumes
   * on the "drain" event, and Node never emits that for a buffer that stayed below the mark.
   */
  backlogBytesStart: 64 * KIB,
  /**
   * The maximum number of unfinished QoS 1 and 2 deliveries to one persistent session. A delivery is finished
   * only once the client has acknowledged it and Raft has committed that acknowledgement.
   */
  unsettledMax: 4_096,
  /**
   * The maximum number of PUBLISH packets that one MQTT client gets for a single message. If several of its
   * subscriptions match and have Subscription Identifiers, it normally gets one packet for each.
   *
   * Above this limit, subscriptions with the same identifier share a packet. If that still exceeds the limit,
   * the client gets a single packet with all the identifiers.
   */
  copiesMax: 64,
  /**
   * The maximum number of QoS 0 messages from shared subscriptions that are queued for one subscriber.
   * Further messages are dropped. Publishers never wait for a slow subscriber, so the queue would otherwise
   * grow without bound.
   */
  sharedWaitingMax: 4_096,
  /**
   * A shared subscription assigns each subscriber extra messages beyond its Receive Maximum, enough to keep
   * it busy for this long. Assigning messages takes a Raft commit. Without the extra messages, a fast
   * subscriber would sit idle during each commit.
   */
  sharedAheadMs: 100,
  /**
   * How often the acknowledgements from MQTT subscribers are committed to the Raft log. Those on which no
   * delivery depends may wait 200 ms more, to share a disk write with another command.
   *
   * A session that receives nothing still moves past the messages that do not match its subscriptions. That
   * progress is committed less often, every `cursorPeriodMs`.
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
   * The default of `--max-payload-bytes`, the maximum size of a message's payload. Large payloads are costly,
   * because a new message is held in memory while it is being sent to subscribers.
   */
  payloadBytesMax: 2 * MIB,
  contentTypeBytesMax: 256,

  /** The maximum number of messages in one NDJSON batch publish, which is committed as a single log entry. */
  batchMessagesMax: 10_000,
  /**
   * The maximum length of each list in an HTTP transaction: the conditions to check, the messages to publish,
   * and the queue messages to acknowledge. The size of the request body is limited by `batchBytesMax`.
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
   * Commands are batched into Raft log entries of about this size. Disks perform best when each synced write
   * has 64 to 256 KiB.
   */
  proposalBytesTarget: 256 * KIB,
  /** The maximum number of log entries that one process has proposed but not yet applied. */
  proposalsInFlightMax: 4,
  /**
   * The maximum total size and number of commands, such as publishes, that wait on one node for a Raft
   * commit. Beyond these limits, publishers are slowed down and then rejected. A small node has a lower size.
   */
  submitBytesMax: memoryBounds(Number.POSITIVE_INFINITY).submitBytes,
  submitCommandsMax: 100_000,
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

  /** By default, stored messages are kept for one day, and up to a total of 1 GiB per node. */
  retentionAgeMs: 24 * HOUR_MS,
  retentionBytes: 1024 * MIB,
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

  /**
   * How far the stored messages may exceed the normal size limit (`retentionBytes`), in order to keep
   * messages that persistent sessions have not received yet.
   */
  sessionBacklogBytes: 1024 * MIB,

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
  3 * 1.5 * limits.historyBytesMax <= memoryBounds(0).httpResponseBytes,
  "three history pages, half as large again in JSON, must fit into the limit on unread responses",
);
assertInvariant(
  limits.batchBytesMax < memoryBounds(0).submitBytes,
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
   * The highest cost parameters accepted in an imported password hash. At these values, checking one password
   * takes a few seconds. No security guideline recommends that much for a server.
   */
  pbkdf2RoundsMax: 2_000_000,
  argon2KibMax: 256 * KIB,
  argon2KibPassesMax: 1 * MIB,

  /**
   * How long a client waits for its password to be checked before it is told to retry. The check still runs
   * and its result is cached, so that the retry can be answered quickly.
   */
  hashWaitMs: 25_000,
  /**
   * The worker thread that hashes passwords is stopped after being idle for this long, to free the tens of
   * MiB that it uses.
   */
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
   * rate limited.
   *
   * A password of at least `unguessableLength` characters is probably a token, so it gets this limit too.
   * Such passwords are counted per IP address and user name.
   */
  tokenGuessesMax: 100,
  tokenGuessPeriodMs: 100,
  /**
   * The length from which a password or token is considered impossible to guess.
   *
   * Failed logins with such a long secret are not rate limited if they have no user name. Without a name, the
   * limit would apply to the whole IP address, so one attacker could lock out all clients behind the same
   * proxy.
   */
  unguessableLength: 32,
  /**
   * How long a client's credentials may wait in the queue for the external login service. After that, the
   * attempt is dropped and the client is told to retry.
   */
  questionWaitMs: 25_000,
  /**
   * How long the node remembers that the external login service rejected a client's credentials. It is short,
   * so that a user who was rejected and then signs up is not kept out by the cached rejection.
   */
  refusalCacheMs: 1_000,
  /**
   * How long an HTTP connection stays authenticated after the external login service has accepted its
   * credentials. The next request after that is authenticated again, usually from the node's cache of the
   * service's responses.
   */
  connectionCacheMs: 1_000,
  responseCacheBytesMax: 64 * MIB,
  /**
   * The maximum number of groups that the external login service may return for one client, and likewise of
   * topic permissions. They are limited because they are written to the Raft log with each of the client's
   * sessions and HTTP publishes.
   */
  responseEntriesMax: 256,
  /**
   * The maximum total size of the group names and permitted topic filters that the external login service may
   * return for one client. It equals the size limit of HTTP headers, so the service can return as much as a
   * bearer token could carry.
   */
  responseBytesMax: 16 * KIB,
  responseBodyBytesMax: 64 * KIB,

  cookieMs: 12 * HOUR_MS,
  /** The maximum size of a session cookie. Browsers drop a cookie whose name and value exceed 4,096 bytes. */
  cookieBytesMax: 4_000,

  /**
   * The default lifetime of a ticket, the signed credential in a URL that opens one event stream. It lets a
   * web page keep using the same URL for a whole day.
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
  /**
   * The maximum number of signing keys per token issuer. It bounds the cost of verifying a JWT without a key
   * id (`kid`), which has to be tried against every key.
   */
  issuerKeysMax: 100,
  jwksBytesMax: 1 * MIB,
  jwksTimeoutMs: 5_000,
  /**
   * How long fetched JWKS keys are cached. While the issuer is reachable, this bounds how long a key that it
   * has withdrawn is still accepted.
   */
  jwksFreshMs: 300_000,
  /**
   * The minimum wait before a token issuer's keys (JWKS) are fetched again, after a failed fetch or because a
   * token names an unknown key. Without it, any client could trigger a flood of fetches by sending tokens
   * with made-up key ids.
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
     * The disk space that the user who writes the most must leave for other users. As the disk fills up, that
     * user's writes are rejected this many bytes before everyone else's, which stop at the `full` threshold.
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
     * replay the Raft log, and compact one message file. Compacting needs space before it frees any, because
     * it copies the file's remaining messages to a new file.
     */
    reserveBytes: part(48, 16),
    /**
     * The size at which the Raft log is compacted while disk space is low.
     *
     * Publishing stops when free space falls to `full`, and restarts when it rises to `resume`. This size is
     * less than the difference between the two. Otherwise publishing could keep stopping and restarting
     * merely because the log grows and is compacted.
     */
    tightLogBytes: part(16, 160),
    /**
     * On a small disk, these three values cap the default size of a message file, the default size of a Raft
     * log file, and the log's default growth between snapshots.
     *
     * Small files matter because the space of deleted messages is reclaimed by copying the rest of their
     * file. That copy must fit on a nearly full disk.
     */
    messageSegmentBytes: fileBytes(32),
    logSegmentBytes: fileBytes(64),
    snapshotLogBytes: fileBytes(16),
  };
}
