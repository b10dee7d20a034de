/** What is under way to one MQTT client. A part of `limits`. */
const KIB = 1024;

export const deliveryLimits = {
  /** QoS 1 and 2 messages sent to one connection and not yet acknowledged. */
  inflightMax: 1_024,
  /**
   * Bytes of them at first, about as many as TCP sends before it knows the line (RFC 6928), and at least. Later as many as the client takes in `lineWaitMs`:
   * an answer waits behind them.
   */
  lineBytesStart: 16 * KIB,
  lineBytesMin: 1 * KIB,
  lineWaitMs: 2_000,
  /** A client that has all that it may have, and acknowledges nothing for so long, is given more. */
  lineSilenceMs: 4_000,
  /**
   * Bytes that may wait in a client's stream at first, and in that of a slow one; `subscriberBufferBytesMax` in that of a quick one. Not below the high-water
   * mark of a stream, 64 KiB in newer versions of Node: only a stream that was above it says when it has drained.
   */
  backlogBytesStart: 64 * KIB,
  /** Exchanges of a kept session that are open, or over and not yet committed. */
  unsettledMax: 4_096,
  /** Copies of one message for subscriptions with different identifiers. Past it the message goes once, with all identifiers. */
  copiesMax: 64,
  /** Messages of shares at QoS 0 that wait for one member to take them: it has nothing to slow the publishers with. */
  sharedWaitingMax: 4_096,
  /** What clients acknowledged is committed this often, gathered; the cursors of sessions that nothing is sent to this seldom. */
  progressPeriodMs: 50,
  cursorPeriodMs: 10_000,
  /** MQTT 5: topics of one connection that have an alias towards it. */
  topicAliasesOutMax: 1_024,
};
