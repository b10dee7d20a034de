/** Limits of the replicated state. A limit that decides a command's result must be equal on all nodes. A part of `limits`. */
const KIB = 1024;
const MIB = 1024 * KIB;
const HOUR_MS = 3_600_000;

export const stateLimits = {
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

  /** The forwarded MQTT 5 properties of one message. They are stored with it, but do not count as payload. */
  messagePropertiesBytesMax: 64 * KIB,
  idempotencyKeyBytesMax: 255,
  /** Idempotency keys remembered: past it the oldest are forgotten first. */
  idempotencyKeysMax: 100_000,
  idempotencyAgeMs: 24 * HOUR_MS,

  /** All retained messages, in memory on every node. The `AtFirst` limits hold under the first release's behaviour. */
  retainedMessagesMax: 1_000_000,
  retainedBytesMax: 1024 * MIB,
  retainedMessagesAtFirstMax: 200_000,
  retainedBytesAtFirstMax: 128 * MIB,
};
