/** The limits on new connections and on MQTT clients. They are read through `limits` in limits.ts. */

const KIB = 1024;
const MIB = 1024 * KIB;

/** Limits on connections that are not authenticated yet, or are closing. */
export const connectLimits = {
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
export const mqttLimits = {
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
   * Two lower limits per MQTT session, which apply only when a member replays log entries of cluster
   * version 1. `subscriptionsPerConnectionMax` limits the session's subscriptions, and `unreleasedMax` its
   * QoS 2 publishes that await PUBREL.
   */
  subscriptionsPerConnectionMax: 1_000,
  unreleasedMax: 4_096,
  /**
   * The limit on the number of one MQTT connection's publishes that wait for a Raft commit.
   * At the limit, the node stops reading from the connection.
   */
  publishesInFlightMax: 1_024,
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
export const deliveryLimits = {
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
   * The value must not be below the socket's high-water mark, which is 64 KiB. Sending resumes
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
