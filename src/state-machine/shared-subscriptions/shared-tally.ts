import type { Permissions } from "../../base/access/permissions.ts";
import type { SessionState } from "../sessions/session-state.ts";

/** The limits and counters that apply across all shared subscriptions, and what each needs from the state. */
export interface SharedTally {
  /**
   * The maximum number of unacknowledged messages per subscriber. `heldMax` is the limit for all subscribers
   * together.
   */
  readonly outstandingMax: number;
  readonly heldMax: number;
  /** The most messages that a subscriber may be assigned if its node asks for more than `outstandingMax`. */
  readonly assignedMax: number;
  /**
   * The maximum number of unassigned messages per shared subscription. `waitingMax` is the limit for all of
   * them together. From cluster version 12, no message is dropped for these limits.
   */
  readonly backlogMax: number;
  readonly waitingMax: number;
  /**
   * Returns whether the overall message limits for shared subscriptions are enforced fairly, as they are from
   * cluster version 7. When such a limit is reached, the subscriptions with the most messages are then
   * restricted first, so that they cannot starve the others.
   */
  readonly isFair: () => boolean;
  /**
   * Drops queued messages from the shared subscriptions with the longest queues, until all queues together
   * are below the limit `waitingMax`.
   */
  readonly shedLargest: () => void;
  /** Returns whether dropped messages are recorded, as they are from cluster version 10. */
  readonly isRecording: () => boolean;
  /** Returns whether each shared subscription counts its dropped messages, as it does from cluster version 11. */
  readonly isCounting: () => boolean;
  /** Returns the current log time. */
  readonly nowMs: () => number;
  /** Returns whether shared subscriptions have a backlog on disk and dead letters, as from cluster version 12. */
  readonly isStored: () => boolean;
  readonly clusterVersion: () => number;
  /** Returns how many messages each shared subscription queues in memory, ahead of its backlog on disk. */
  readonly window: () => number;
  readonly topicNameOf: (topicId: number) => string | undefined;
  /** Returns a session's permissions as a worker. It has none if `workers` names only others. */
  readonly permissionsOf: (session: SessionState, workers: readonly string[]) => Permissions;
  /** Has the shared subscription with this id hand out messages at the end of the batch of commands. */
  readonly wake: (source: number) => void;
  /** For each user, the number of shared subscriptions that have begun to make dead letters under its name. */
  readonly letterOwners: Map<string, number>;
  /** The number of subscribers whose trial is on. See `SharedMember.trial`. */
  trials: number;
  held: number;
  waiting: number;
  /** The number of waiting and unacknowledged messages in all ordered subscriptions, and of their keys. */
  ordered: number;
  lanes: number;
  /**
   * The number of QoS 1 and 2 messages dropped because a backlog was full. This counter and the next three are
   * local to the process.
   */
  lost: number;
  /**
   * The number of QoS 1 and 2 messages that shared subscriptions dropped because a subscriber left. Either
   * the session that a message was assigned to ended (MQTT-4.8.2-5), or the last subscriber left while the
   * message was queued.
   */
  ended: number;
  /**
   * The number of messages that shared subscriptions dropped, instead of queuing them, when no subscriber was
   * available. That happens if the message has QoS 0, or if every subscriber subscribed with QoS 0.
   */
  unheard: number;
  /** The number of waiting messages that a seek has skipped. */
  skipped: number;
}
