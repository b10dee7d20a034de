/**
 * Every limit with its reason, by area; memory.ts has those of the memory. Relations between limits are asserted at load. A limit
 * that operators may change is a setting whose default comes from here.
 */

import { assertInvariant } from "../errors.js";

export * from "./fair-share.js";
export * from "./memory.js";

const KIB = 1024;
const MIB = 1024 * KIB;
const HOUR_MS = 3_600_000;

/** The replicated state. A limit that decides a command's result must be equal on all nodes. */
const stateLimits = {
  /** A topic name or filter, UTF-8 bytes. MQTT allows 65,535; names are kept in memory and in every record's index. */
  topicBytesMax: 1 * KIB,
  /** Levels of a name or filter: matching walks them one by one. */
  topicLevelsMax: 128,
  /** Topics on the node (`--max-topics`): a node whose memory is full (memory.ts) refuses sooner. Checked when a command is submitted. */
  topicsMax: 500_000,
  /** Topics in the replicated state. This decides a command's result, so it cannot be a setting. */
  topicsInStateMax: 1_000_000,
  /** How often the leader asks whether every member knows the next behaviour. */
  behaviourLookPeriodMs: 1_000,
  /** A topic created by a publish ends after being empty this long; the leader checks once a period. */
  topicEmptyMs: 10 * 60_000,
  topicLookPeriodMs: 30_000,

  /**
   * Stored sessions, their subscriptions and their wills (payload and properties), all in memory on every node. These decide commands'
   * results, so they cannot be settings. A session of ten subscriptions costs about 1.6 KiB.
   */
  sessionsInStateMax: 1_000_000,
  subscriptionsInStateMax: 10_000_000,
  willBytesInStateMax: 256 * MIB,

  /**
   * Shared subscriptions: messages that one member may have unacknowledged before it is passed over. More would keep them from members that
   * are quicker; fewer would let a member wait for its acknowledgements to be committed.
   */
  sharedOutstandingMax: 256,
  /** Messages that a share keeps while none of its members has room: past it the oldest are lost, and counted. */
  sharedBacklogMax: 100_000,
  /** Messages of all shares together, in memory on every node: assigned to members (about 100 bytes each), and waiting (about 70). */
  sharedHeldInStateMax: 1_000_000,
  sharedWaitingInStateMax: 1_000_000,

  /** How long a presence outlasts its last connection unless that says otherwise, and at most. A reload takes a second or two. */
  presenceGraceMs: 10_000,
  presenceGraceMsMax: 24 * HOUR_MS,
  presenceInfoBytesMax: 1 * KIB,
  /** How long `$clients/ID` stays retained after the end of a session that was not kept. */
  goneClientMs: 7 * 24 * HOUR_MS,

  /** The forwarded MQTT 5 properties of one message. They are stored with it, but do not count as payload. */
  messagePropertiesBytesMax: 64 * KIB,
  idempotencyKeyBytesMax: 255,
  /** Idempotency keys remembered: past it the user that has most loses its oldest. */
  idempotencyKeysMax: 100_000,
  idempotencyAgeMs: 24 * HOUR_MS,

  /** All delayed messages that wait, in memory on every node. Their bytes include their properties and their publisher's login. */
  delayedMessagesMax: 1_000_000,
  delayedBytesMax: 1024 * MIB,
  delayKeyBytesMax: 255,
  /** About ten years. A longer delay is a mistake in the unit. */
  delayDaysMax: 3_660,

  /** All retained messages, in memory on every node. The `AtFirst` limits hold under the first release's behaviour. */
  retainedMessagesMax: 1_000_000,
  retainedBytesMax: 1024 * MIB,
  retainedMessagesAtFirstMax: 200_000,
  retainedBytesAtFirstMax: 128 * MIB,
};

/** Consumers. The first block decides commands' results, so it must be equal on all nodes. */
const consumerLimits = {
  consumersMax: 10_000,
  consumerFiltersMax: 64,
  /** The users and groups that one consumer names as its workers. */
  consumerWorkersMax: 1_000,
  /** The highest `maxOpen`. */
  consumerOpenMax: 10_000,
  /** The longest lease, and the longest pause between two attempts. */
  consumerWaitMsMax: 7 * 24 * HOUR_MS,
  consumerBackoffsMax: 64,
  /** Jobs that are ready, in one consumer's table and in all. They are in memory on every node; the rest of a backlog is on disk only. */
  consumerWindowMax: 10_000,
  jobsInStateMax: 200_000,
  consumerReadAheadBytes: 64 * MIB,
  /** With topic order, the jobs of one topic in a table. Topics share half the window, within these bounds. */
  laneJobsMin: 32,
  laneJobsMax: 256,
  /** Runs of dead letters that were redriven or discarded by id, behind an older letter that was not. */
  settledRangesMax: 10_000,
  /** The pause after a push to an endpoint that is down doubles from the first to the second. */
  outageFirstMs: 1_000,
  outageMsMax: 300_000,
  /** When an endpoint has taken nothing for so long, a message that it keeps refusing is given up. A consumer may set another time. */
  giveUpMs: 3 * 24 * HOUR_MS,
  /** Pulls that wait at one consumer, and for how long. */
  waitingPullsMax: 10_000,
  pullWaitMsMax: 300_000,
  /** The bodies of one pull. A larger message comes alone. */
  pullBytesMax: 8 * MIB,

  pullMessagesMax: 1_000,
  /** The bodies that the leader reads at a time, to fill a table or to write dead letters. */
  fillBytesMax: 1 * MIB,
  /** Receipts in one request. */
  acksMax: 10_000,
  /** The body of that request: all receipts, each with a reason of the full length. */
  ackBodyBytesMax: 6 * MIB,
  /** The body that sets a consumer: all filters at their full length, an address, and a bridge's CA bundle. All public authorities have 250 KiB. */
  consumerBodyBytesMax: MIB,
  /** The reason for a failed attempt, in characters. A longer one is cut. */
  reasonLengthMax: 500,
  /** The pushes that one node has under way, and their bodies. More wait their turn. */
  pushesMax: 1_024,
  pushBytesMax: 64 * MIB,
  /** The bodies that one bridge has read and that the other broker has not acknowledged. */
  bridgeBytesMax: 8 * MIB,
  /** The messages that the other broker may send before a bridge has acknowledged the first. */
  bridgeReceiveMax: 4_096,
  /** For a bridge's connection, and again for its CONNACK. */
  bridgeConnectMs: 10_000,
  /** The pause between a bridge's connections doubles from the first to the second. */
  bridgePauseFirstMs: 250,
  bridgePauseMsMax: 30_000,
  /** The longest pause that `Retry-After` can ask for. */
  retryAfterMsMax: 24 * HOUR_MS,
};

/** Users and rights. The first block decides commands' results, so it must be equal on all nodes. */
const accessLimits = {
  /** A name of a user, group or issuer, UTF-8 bytes: room for an e-mail address. */
  accessNameBytesMax: 256,
  groupsPerUserMax: 1_000,
  /** Users, grants, limits and issuers together, in memory on every node at about 300 bytes each. */
  accessRulesMax: 2_000_000,
  /** Grants of one user or group: they are one record of the state. */
  grantsPerSubjectMax: 20_000,
  /** The readable parts of all narrowed subscriptions of one session, UTF-8 bytes: each wildcard may stand for every grant. */
  narrowedBytesMax: 4 * 1024 * 1024,
  /** Logouts of one user that are remembered singly. One that has no room ends all of the user's cookies from before it. */
  logoutsPerUserMax: 100,
  /** A logout is remembered this long after its cookie has expired, for a node whose clock is behind. */
  logoutMarginMs: 3_600_000,

  /** A user with a rate may publish this time's worth of messages at once. */
  userBurstMs: 1_000,
  /** A user is slowed down up to this wait, and refused beyond it. */
  userWaitMsMax: 5_000,
  /** Publishes of one MQTT connection that wait for their turn. Past it the connection is not read. */
  pacedBytesMax: 1024 * 1024,
};

/** HTTP, event streams and WebSockets. */
const httpLimits = {
  /** Filters in one GET /stream. */
  streamFiltersMax: 64,
  /** History page. */
  historyLimitMax: 1_000,
  historyLimitDefault: 100,
  historyBytesMax: 8 * MIB,
  /** The same page as JSON. Only control characters, which take six bytes each, make it more than twice as large. */
  historyTextBytesMax: 16 * MIB,
  /** `?last=`: the search holds a position for each of these messages. */
  lastMax: 100_000,
  listLimitMax: 1_000,
  listLimitDefault: 100,

  /** One WebSocket message, which is buffered whole. Browser clients put many packets into one. A larger `--max-payload-bytes` raises the limit. */
  webSocketMessageBytesMax: 4 * MIB,

  /** Pings keep a WebSocket open through proxies that close it after a silent minute, as nginx does by default. */
  webSocketPingPeriodMs: 25_000,

  /** Request headers (Node's default) and bodies of management requests. */
  headerBytesMax: 16 * KIB,
  managementBodyBytesMax: 64 * KIB,
  /** Objects in a JSON body or in a record, unless the route has a limit of its own. */
  bodyEntriesMax: 10_000,
  /** Bodies above `managementBodyBytesMax` that are complete and not answered yet, all connections together. */
  httpBodyBytesHeldMax: 64 * MIB,
  /** Answers that one reading route makes at a time, and how long a read waits for its turn. */
  httpReadsAtOnce: 4,
  httpTurnWaitMs: 30_000,
  /** The body of PUT /access and POST /access/import: 50,000 users with two grants each are about 22 MiB as an indented document. */
  accessDocumentBytesMax: 32 * MIB,
  /** How long a refusal waits for rules that this node may not have applied yet. */
  accessCatchUpMs: 500,
  /** How long a logout waits for its commit. `@jangada/client` gives up after 5 s. */
  logoutWaitMs: 2_000,
  /** Accepted `Host` headers that are cached. Bounded, because a client can spell `localhost` in any number of ways. */
  hostsRememberedMax: 64,
  /** HTTP: user properties in the headers of one publish. */
  userPropertiesMax: 256,
  /** HTTP: properties of a message in the headers of an answer: more would not get through most clients and proxies. */
  propertyHeaderBytesMax: 4 * KIB,
  /** HTTP publish bodies that have begun and are not complete, all connections together: slow senders must not fill the memory. */
  httpBodyBytesUnderWayMax: 64 * MIB,
  /** A request body has no deadline, but is dropped after `httpBodyPatienceMs` below this rate: 4 kbit/s, slower than any real network. */
  httpBodyBytesPerSecondMin: 500,
  httpBodyPatienceMs: 30_000,
  /**
   * How long a connection may be idle. A POST sent just as the server closes is lost and not repeated, so the other side has to close first.
   * Cloud load balancers keep connections for up to ten minutes.
   */
  httpKeepAliveMs: 620_000,
  /** Large responses that clients have not read yet, all connections together. */
  httpAnswerBytesMax: 64 * MIB,
  /** Requests that wait for their replies at one process, and for how long. Node's fetch gives up after five minutes. */
  waitingRequestsMax: 10_000,
  requestTimeoutMsMax: 240_000,
  /** The replies that each process remembers for repeats of their requests. */
  recentReplyBytesMax: 4 * MIB,
  /** The value by which a reply is matched with its request, as JSON. */
  matchedFieldBytesMax: 1 * KIB,
  /** Backups that a node sends at a time, and how long one may stall: it keeps deleted messages on the disk. */
  backupsMax: 4,
  backupStallMs: 120_000,
  /** Pipelined requests that wait on one connection, and requests not yet started on all connections. */
  httpPipelinedMax: 1_024,
  httpPipelinedHeldMax: 8_192,
  /** HTTP/2: open streams of one connection, which are fifty for each of twenty tabs. */
  http2StreamsMax: 1_000,
  /** HTTP/2: what a client may send ahead of the node's reading, on one stream and on all of a connection. */
  http2StreamWindowBytes: 128 * KIB,
  http2ConnectionWindowBytes: 4 * MIB,
  /** HTTP/2: a connection that holds more gets no new streams. Unsent bytes count for each stream, even if they are shared. */
  http2SessionBytesMax: 256 * MIB,
  /** HTTP/2: broken streams, pings and settings of one connection together, at once and then in each second. */
  http2ControlBurst: 2_000,
  http2ControlPerSecond: 200,
  /** SSE: a comment this often keeps proxies awake; `retry:` tells browsers how long to wait before reconnecting. */
  sseCommentPeriodMs: 15_000,
  sseRetryMs: 1_000,
  /** HTTP/2: the client of a stream with a presence gets a PING in each period, and has so many periods to answer it. */
  presencePingPeriodMs: 12_000,
  presencePingPeriodsMax: 2,
  /** HTTP/1.1: the longest life of such a stream whose client reconnects, that client's wait, and the least grace for its return. */
  presenceRenewalMs: 60_000,
  renewalRetryMs: 250,
  renewalGraceMs: 5_000,
};

/** Connections before the login, and while they close. */
const connectLimits = {
  /** MQTT: CONNECT, which is buffered before any login; also acknowledgements, DISCONNECT and AUTH. */
  connectPacketBytesMax: 64 * KIB,
  /**
   * MQTT and HTTP: the time for a new connection's CONNECT or request; a modem may need over ten seconds for the first byte. Each chunk of a
   * CONNECT restarts it, up to `connectMsMax` in all: 64 KiB at 220 bytes a second.
   */
  connectTimeoutMs: 30_000,
  connectMsMax: 300_000,
  /** MQTT: replaces `connectTimeoutMs` while more than `handshakesMax` connections are pending. */
  crowdedConnectTimeoutMs: 5_000,
  /** MQTT: a client id is a map key and a log field. The standard asks for 23 at least (MQTT-3.1.3-5). */
  clientIdBytesMax: 256,
  /** MQTT: sockets beyond `connectionsMax` that may wait for a CONNECT, to be told why they are refused. */
  handshakesMax: 1_024,
  /** MQTT: the memory of the long CONNECTs that wait for a login service. Its queue counts only their credentials. */
  waitingConnectBytesMax: 32 * MIB,
  /** MQTT: a CONNECT up to this length may always wait, so that the long ones of a stranger do not keep it out. */
  shortConnectBytesMax: 4 * KIB,
  /** MQTT: no new connection is read while so many sessions wait for their commit. Those that an election holds up are applied in one turn. */
  sessionsOpeningMax: 512,
  /** MQTT: how long a closed connection may take to read its last bytes. */
  closeLingerMs: 1_000,
  /** For a PROXY header and a TLS handshake together, without the wait in the node's own queue. */
  tlsHandshakeMs: 5_000,
  /** When more connections than this are silent after their handshake, they have `tlsHandshakeMs` for their first byte. */
  tlsSilentMax: 32,
  /** The largest plain TLS record with its header (RFC 8446, 5.1). */
  tlsHelloBytesMax: 16 * KIB + 5,
  /** The life of a session ticket and of its key, which could decrypt the recorded TLS 1.2 sessions of that time. */
  tlsSessionMs: 24 * 3_600_000,
  /** The interval at which the certificate's files are checked for changes. */
  certificateLookMs: 500,
  /** The same, while the file system reports no change. */
  certificateRestMs: 10_000,
};

/** A connected MQTT client. */
const mqttLimits = {
  /** Topic filters of one client (`--max-subscriptions`). Gateways use one for each value of each device: tens of thousands. */
  subscriptionsMax: 50_000,
  /** Filters of one session in the replicated state. This decides a command's result, so it must be equal on all nodes. */
  subscriptionsPerSessionMax: 100_000,
  /** The state machine's limits before behaviour `ROOM_SINCE`: a session's filters, and its unreleased QoS 2 packet identifiers. */
  subscriptionsPerConnectionMax: 1_000,
  unreleasedMax: 4_096,
  /** Publishes of one connection that wait for commit; at the limit the connection is not read. */
  publishesInFlightMax: 1_024,
  publishBytesInFlightMax: 4 * MIB,
  /**
   * The server's Receive Maximum: all packet identifiers. Widespread clients ignore a lower value and would be disconnected for it, so the
   * server slows a client by not reading it instead.
   */
  receiveMax: 65_535,
  /** Topic aliases that a client may define; each holds a topic name. */
  topicAliasesMax: 64,
  /** MQTT: SUBSCRIBEs and UNSUBSCRIBEs of one connection waiting for commit: past it the connection is not read. */
  subscribesInFlightMax: 32,
  /** Replies that a client has left unread; above the limit the connection is not read. */
  replyBytesMax: 64 * KIB,
  /**
   * One SUBSCRIBE or UNSUBSCRIBE. A library that reconnects sends all its filters in one packet: 50,000 of 80 bytes. The packet becomes one
   * command, which must not be larger than a batch of messages.
   */
  subscribePacketBytesMax: 4 * MIB,
  /** Filters in one such packet; also the upper bound of `--max-subscriptions`. */
  packetFiltersMax: 100_000,
  /** The filters of such packets that wait for commit, all connections together: past it further packets wait their turn. */
  pendingFiltersMax: 50_000,
  /** The part of an oversized PUBLISH that is kept to refuse it: the longest possible topic and the allowed properties. */
  refusedPublishBytesMax: 130 * KIB,

  /** `$SYS` topics are published this often, as mosquitto does. */
  sysIntervalMs: 10_000,
};

/** The delivery to one MQTT client. */
const deliveryLimits = {
  /** QoS 1 and 2 messages sent to one connection and not yet acknowledged. */
  inflightMax: 1_024,
  /**
   * The window of unacknowledged bytes. It starts near TCP's initial window (RFC 6928), then follows the bytes that the client acknowledges in
   * `lineWaitMs`, because replies wait behind them.
   */
  lineBytesStart: 16 * KIB,
  lineBytesMin: 1 * KIB,
  lineWaitMs: 2_000,
  /** A full window grows after this time without an acknowledgement. */
  lineSilenceMs: 4_000,
  /**
   * Bytes that may wait in the stream of a new or slow client; a fast one gets up to `subscriberBufferBytesMax`. Must not be below a stream's
   * high-water mark (64 KiB in newer versions of Node), or no "drain" event would follow.
   */
  backlogBytesStart: 64 * KIB,
  /** Exchanges of a kept session that are open, or over and not yet committed. */
  unsettledMax: 4_096,
  /** Copies of one message for subscriptions with identifiers. Past it equal identifiers share a copy; past as many different ones, all do. */
  copiesMax: 64,
  /** QoS 0 messages of shares that wait for one member. More are dropped, since a member cannot slow the publishers. */
  sharedWaitingMax: 4_096,
  /** A member of a share may hold the messages that it completes in this time beyond its Receive Maximum, so that it waits for no commit. */
  sharedAheadMs: 100,
  /** How often acknowledgements are committed, and the pause between two rounds over the cursors of idle sessions. */
  progressPeriodMs: 50,
  cursorPeriodMs: 10_000,
  /** Topic aliases that the server defines for one client. */
  topicAliasesOutMax: 1_024,
};

/** Subscribers: served live from batches, and from the store when they are behind. */
const readingLimits = {
  /** A topic broker's queue: flushed at once when it is this long. */
  flushBytesMax: 256 * KIB,
  flushMessagesMax: 4_096,
  /** Subscribers that get a flush in one piece: a few milliseconds of writes. */
  flushReadersMax: 512,
  /** The longest that a message waits for a fuller flush under load. */
  flushDelayMsMax: 50,
  /** Bytes that may wait in one subscriber's socket before it counts as slow and reads from the store instead. */
  subscriberBufferBytesMax: 256 * KIB,
  /** From this size on, subscribers share one copy of a payload even if their filters differ. */
  sharedPayloadBytesMin: 64 * KIB,
  /** One page of a catching-up subscriber. */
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

  /** One payload (`--max-payload-bytes`): it is held in memory from the socket to the slowest live subscriber. */
  payloadBytesMax: 2 * MIB,
  contentTypeBytesMax: 256,

  /** Messages in one NDJSON publish: they are committed as one entry. */
  batchMessagesMax: 10_000,
  /** In each list of a transaction. Its body is bounded like that of a batch. */
  transactionPartsMax: 1_000,
  /** Body of one NDJSON publish. */
  batchBytesMax: 8 * MIB,
  /** The properties in its headers are stored with every line: all those copies together. */
  batchPropertiesBytesMax: 16 * MIB,

  /** Commands gathered into one log entry before another is begun: 64 to 256 KiB a commit is where the disk is best. */
  proposalBytesTarget: 256 * KIB,
  /** Entries of one process that are proposed and not yet applied. */
  proposalsInFlightMax: 4,
  /** Bytes submitted and not yet committed on this node: past it publishers are slowed, then refused. */
  submitBytesMax: 32 * MIB,
  submitCommandsMax: 100_000,
  /** How long a caller waits for its command to be applied: several elections fit in. */
  submitPatienceMs: 10_000,
  /** `--election-timeout`, as in etcd. It outlasts the longest turns of a node that takes a crowd. */
  electionTimeoutMs: 1_000,
  /** How long there may be no leader before commands are refused at once and readiness says so; at least two election timeouts. */
  leaderlessMsMax: 2_000,

  /** A node that has been silent for an election timeout, at least a second, plus this time is declared gone, and its clients count as disconnected. */
  nodeGoneAfterMs: 1_000,
  /** Unsent bytes on the link between an edge and its member. */
  feedQueueBytesMax: 4 * MIB,

  /** Connections by protocol server (`--max-connections`). */
  connectionsMax: 20_000,
  /** Connections that the operating system may queue; it has a cap of its own. Further clients retry after a second or more. */
  acceptBacklog: 65_535,

  /** Payload bytes of one append to a peer, and appends in flight to one peer. */
  raftMessageBytesMax: 1 * MIB,
  raftInflightMessagesMax: 16,
  /** Snapshots on their way to peers, all together: the rest of disk, network and processor belongs to publishers. */
  snapshotBytesPerSecondMax: 64 * MIB,
  /** The background check of a member's files reads for at most a hundredth of the time, unless that makes it rest for over a day. */
  scrub: {
    firstAfterMs: 2_000,
    bytesPerSecond: 8 * MIB,
    restFactor: 100,
    restMsMin: 30_000,
    restMsMax: 86_400_000,
  },
  /** Payload bytes applied in one round of the Ready loop. */
  raftApplyBytesMax: 16 * MIB,

  /** Raft log segments and message segments: one is the step of retention and of compaction. */
  logSegmentBytes: 64 * MIB,
  messageSegmentBytes: 64 * MIB,
  /** A snapshot is taken when the log has grown this much since the last. */
  snapshotLogBytes: 128 * MIB,
  /** How often a node asks whether a checkpoint is due. */
  checkpointPeriodMs: 500,
  /**
   * Under traffic a checkpoint waits for one of these. The log bounds the replay at a restart to about a second. The records bound
   * the one step that cannot be spread over turns, their handing over to LMDB, to about 25 ms.
   */
  checkpointAt: { logBytes: 16 * MIB, records: 25_000, ageMs: 30_000 },
  /** Records that a checkpoint handles in one turn of the event loop: about a millisecond of work. */
  checkpointSliceRecords: 256,

  /** Default retention: a day, and 1 GiB on the node. */
  retentionAgeMs: 24 * HOUR_MS,
  retentionBytes: 1024 * MIB,
  retentionPeriodMs: 10_000,
  /** An erasure begins so long after a deletion. The other half of the promised day is for the work, and for what it has to wait for. */
  erasure: { afterMs: 12 * HOUR_MS, lookPeriodMs: 60_000 },
  erasureNamesMax: 10_000,
  /** Decides results, so it changes only with a behaviour. */
  retentionRulesMax: 1_000,

  /** Bytes that lagging kept sessions may keep from retention, beyond `retentionBytes`. */
  sessionBacklogBytes: 1024 * MIB,

  /** How long a shutdown waits for its clients' `close-session` commands to commit; long enough for an election. */
  sessionsCloseMs: 3_000,
  /** From SIGTERM to exit. */
  shutdownMs: 10_000,
});

assertInvariant(limits.topicsMax <= limits.topicsInStateMax, "what a node takes, the state must take");
assertInvariant(limits.payloadBytesMax <= limits.batchBytesMax, "one payload must fit into a batch");
assertInvariant(limits.batchBytesMax < limits.logSegmentBytes / 2, "a batch must fit into a log segment");
assertInvariant(
  limits.batchBytesMax < limits.messageSegmentBytes / 2,
  "a batch must fit into a message segment",
);
assertInvariant(
  limits.historyBytesMax < limits.httpAnswerBytesMax / 2,
  "a page must fit into the answers that stand",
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

/** Logging in: passwords, guesses, tokens and their keys. */
export const loginLimits = {
  /** The longest password that can be set. */
  passwordBytesMax: 4 * KIB,
  /** The costs that an imported hash may name: a few seconds, and more than any guideline asks of a server. */
  pbkdf2RoundsMax: 2_000_000,
  argon2KibMax: 256 * KIB,
  argon2KibPassesMax: 1 * MIB,

  /** Memory of the logins that wait for a hash, and of those that wait for a signature. One address gets half: 20,000 passwords. */
  waitingBytesMax: 128 * MIB,
  /** After this a waiting client is told to come back. Its hash is still computed and remembered. */
  hashWaitMs: 25_000,
  /** The hashing thread holds tens of MiB, so it ends when it has had no work for this long. */
  hashThreadIdleMs: 10_000,
  /** Entries in each of the tables of verified passwords, verified tokens, wrong passwords and guesses. */
  rememberedMax: 100_000,

  /** Different wrong passwords for one name from one address: so many at once, then one for each period. */
  guessesMax: 10,
  guessPeriodMs: 6_000,

  /** A login service's tokens have no name, so the wrong ones of an address count together. A name's long passwords have as many. */
  tokenGuessesMax: 100,
  tokenGuessPeriodMs: 100,
  /** A secret of this length that comes without a name is not throttled. */
  unguessableLength: 32,
  /** After this a question that still waits for its turn is dropped, and its client is told to come back. */
  questionWaitMs: 25_000,
  /** Short, so that a user who has just signed up gets in. */
  refusalCacheMs: 1_000,
  /** How long an HTTP connection keeps a service's login before it looks into the cache again. */
  connectionCacheMs: 1_000,
  answerCacheBytesMax: 64 * MIB,
  /** An answer's groups, and its grants. Each session and each HTTP publish carries them into the log. */
  answerEntriesMax: 256,
  /** Their names and filters together: as much as a token in a header can have. */
  answerBytesMax: 16 * KIB,
  answerBodyBytesMax: 64 * KIB,

  cookieMs: 12 * HOUR_MS,
  /** Browsers drop a cookie whose name and value exceed 4,096 bytes. */
  cookieBytesMax: 4_000,

  /** A page that stays open for a day needs no second ticket. */
  ticketMs: 24 * HOUR_MS,
  ticketMsMax: 7 * 24 * HOUR_MS,
  /** nginx and Apache take a request line of 8 KiB, and the holder adds parameters. */
  ticketBytesMax: 6_000,
  /** Longer lists of groups are shortened, so that an ordinary ticket stays far below that. */
  ticketGroupBytesMax: 300,

  /** How far an issuer's clock may be ahead, for `nbf`. */
  issuerAheadMs: 60_000,
  /** A token without `kid` is tried with each key. */
  issuerKeysMax: 100,
  jwksBytesMax: 1 * MIB,
  jwksTimeoutMs: 5_000,
  /** A key that the issuer has withdrawn is accepted for at most this long: the keys are fetched again after it. */
  jwksFreshMs: 300_000,
  /** Between two fetches for unknown keys, and after a failed one: any client can send a token with an unknown key. */
  jwksPauseMs: 10_000,
  /** How long fetched keys serve while the issuer does not answer. */
  jwksOutageMs: 24 * HOUR_MS,
};

export type DiskBounds = ReturnType<typeof diskBounds>;

/** Bounds on free space and sizes of files, which shrink with a small disk. */
export function diskBounds(totalBytes: number) {
  const part = (mibMax: number, divisor: number): number =>
    Math.min(mibMax * MIB, Math.floor(totalBytes / divisor));
  const fileBytes = (divisor: number): number => Math.max(1, Math.floor(totalBytes / divisor / MIB)) * MIB;
  return {
    /** Free bytes below which the log and the snapshots give back the room that only makes them faster. */
    tight: part(512, 4),
    /** Free bytes above which a full disk counts as having room again. */
    resume: part(256, 8),
    /** Free bytes below which publishes are refused: those in flight, a checkpoint and a rewritten segment still fit. */
    full: part(192, 10),
    /** The room above `full` that the user who writes most leaves to the others. */
    shared: part(128, 10),
    /** Free bytes below which a member takes no entries, if the group can do without it. */
    pause: part(96, 20),
    /** Free bytes below which the reserve is spent, and only commands that free room are taken. */
    last: part(16, 40),
    /** Enough to start, to replay the log and to rewrite a segment whose messages are mostly deleted. */
    reserveBytes: part(48, 16),
    /** The log's size on a tight disk: cutting it must not lift a full disk above `resume`. */
    tightLogBytes: part(16, 160),
    /** Ceilings for the defaults of these settings. A full disk has room to rewrite any message segment. */
    messageSegmentBytes: fileBytes(32),
    logSegmentBytes: fileBytes(64),
    snapshotLogBytes: fileBytes(16),
  };
}
