/** Limits of a connected MQTT client. A part of `limits`. */
const KIB = 1024;
const MIB = 1024 * KIB;

export const mqttLimits = {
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
  /** The part of an oversized PUBLISH that is kept to refuse it: the longest possible topic and the allowed properties. */
  refusedPublishBytesMax: 130 * KIB,

  /** `$SYS` topics are published this often, as mosquitto does. */
  sysIntervalMs: 10_000,
};
