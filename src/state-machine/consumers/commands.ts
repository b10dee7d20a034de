/** Defines the commands that manage consumers and their jobs. */

import type { Letter } from "../dead-letters/letter-format.ts";
import type { OutgoingMessage } from "../message.ts";

/** The configuration of a consumer. All durations are in milliseconds. */
export interface ConsumerSettings {
  readonly filters: readonly string[];
  /** The user with whose permissions the consumer reads, or "" for unrestricted access. */
  readonly user: string;
  /**
   * The users and groups that may pull this consumer's jobs, besides administrators and the consumer's own
   * `user`. Before version 12, a consumer without this list lets the readers of all its topic filters pull. From
   * then on, a consumer without workers is given an empty list.
   */
  readonly workers?: readonly string[];
  /**
   * The delivery order. With "topic", each topic has at most one leased job at a time, so its messages are
   * processed in order.
   */
  readonly order: "none" | "topic";
  readonly maxOpen: number;
  /** How long a worker has to acknowledge a leased job, or a push endpoint has to respond. */
  readonly ackWaitMs: number;
  readonly maxAttempts: number;
  /** The retry delays after the first failed attempt, after the second, and so on. */
  readonly backoffMs: readonly number[];
  /**
   * Whether an operator set `maxAttempts` or `backoffMs` explicitly. If so, every HTTP 500 from the push
   * endpoint counts towards the message's `maxAttempts`. Otherwise a 500 may be treated as an outage of the
   * endpoint, which does not count.
   */
  readonly hasOwnRetries?: true;
  /**
   * How long to keep retrying when the consumer's push endpoint rejects every message. After this long
   * without a success, one message that has failed repeatedly becomes a dead letter.
   */
  readonly giveUpMs?: number;
  /**
   * Whether a consumer that workers pull loses its oldest messages when its backlog is full. Otherwise
   * publishes to its topics are refused. Added in cluster version 12.
   */
  readonly dropsWhenFull?: true;
  /**
   * The push destination and its secrets, as JSON that the state machine does not parse, or "" for a pull
   * consumer.
   */
  readonly destination: string;
}

/**
 * A `seek` position that skips all existing messages. Any position beyond the newest message is clamped to
 * that message.
 */
export const SEEK_LATEST = 2 ** 52;

/** Creates or updates a consumer. */
export interface PutConsumerCommand {
  readonly kind: "put-consumer";
  readonly name: string;
  /**
   * The expected revision of the consumer, or 0 if it should not exist yet. On a mismatch the command fails
   * with `consumer_changed`.
   */
  readonly revision: number;
  readonly settings: ConsumerSettings;
  /**
   * The stream position after which the consumer continues. With `null`, an existing consumer keeps its
   * position and a new one starts after the newest message.
   */
  readonly seek: number | null;
  readonly isPaused: boolean | null;
  /** Whether to deliver the consumer's dead letters again. */
  readonly redrives: boolean;
  /** How many waiting messages the seek or the new filters skip, if any. Added in cluster version 13. */
  readonly skipped?: number;
}

export interface OfConsumer {
  /** The number that identifies the consumer. */
  readonly consumer: number;
}

/**
 * A worker's request for up to `max` jobs from a consumer's work queue. If no job is available, the request
 * is stored and waits up to `waitMs` for one. A `max` of 0 cancels a waiting request.
 */
export interface PullCommand extends OfConsumer {
  readonly kind: "pull";
  /** The id of the pull request, unique within the submitting process. */
  readonly pull: number;
  readonly max: number;
  readonly waitMs: number;
}

/**
 * The outcomes that an acknowledgement can report for a job. The order is part of the binary format. Workers
 * send the first four, and nodes send the rest:
 *
 * - "release" returns a job that the node did not deliver.
 * - "skip" drops a job that must not be delivered.
 * - "lost" drops a job whose message retention has removed.
 * - "failed" lets the state machine decide whether the message or the endpoint is at fault.
 * - "unconfirmed" is "done" for a message that a bridge sent at QoS 0.
 * - "unsent" is "skip" for a message that a bridge or webhook has not sent under this lease.
 */
export const ACK_OUTCOMES = [
  "done",
  "retry",
  "extend",
  "dead",
  "release",
  "skip",
  "lost",
  "failed",
  "unconfirmed",
  "unsent",
] as const;

export interface JobAcknowledgement {
  readonly job: number;
  readonly lease: number;
  readonly outcome: (typeof ACK_OUTCOMES)[number];
  /**
   * How long to wait before the job is delivered again. If `outcome` is "retry", `null` means the consumer's
   * configured retry delay. If it is "failed", this is the minimum wait that the push endpoint asked for.
   */
  readonly afterMs: number | null;
  /** The failure reason for the outcomes "retry", "dead" and "failed". It may be empty. */
  readonly reason: string;
}

export interface AckCommand extends OfConsumer {
  readonly kind: "ack";
  readonly acks: readonly JobAcknowledgement[];
}

/** Identifies the stored message that a job delivers. */
export interface JobSource {
  readonly position: number;
  readonly topicId: number;
  /**
   * The id of the topic whose queue this job joins if the consumer processes each topic in order. For a job
   * that redelivers a dead letter, it is the original message's topic rather than the dead-letter topic.
   */
  readonly lane: number;
  /** The size of the message's payload and properties. */
  readonly bytes: number;
}

/**
 * Adds a batch of stored messages to a consumer's work queue. The leader reads them from disk and submits
 * this command when the consumer has fallen behind, or when dead letters are to be redelivered.
 */
export interface FillCommand extends OfConsumer {
  readonly kind: "fill";
  readonly revision: number;
  readonly isRedrive: boolean;
  /**
   * The leader read the stream from position `after` (exclusive) to `through` (inclusive). `jobs` lists the
   * messages that it found there for the consumer.
   */
  readonly after: number;
  readonly through: number;
  /**
   * Tells the consumer that it has missed messages, because retention deleted them before the leader could
   * read them for this command. It is the stream position of the newest such message, or 0 if there is none.
   */
  readonly trimmedThrough: number;
  readonly jobs: readonly JobSource[];
  /**
   * The version of the consumer's job queue (its `nextNumber`) when the leader read this command's messages
   * from disk. The command is rejected if the queue has changed since, because the consumer may now need
   * messages that the leader skipped.
   */
  readonly asOf?: number;
}

/**
 * The next messages of one topic, for a consumer that had stopped reading that topic because its job queue
 * was full. `jobs` lists all of the topic's messages from where reading stopped up to stream position
 * `through`.
 */
export interface LaneFill {
  /** The id of the placeholder job that records where the consumer stopped reading this topic. */
  readonly bookmark: number;
  readonly through: number;
  readonly jobs: readonly JobSource[];
}

/**
 * Adds jobs for topics that a consumer had stopped reading because their job queues were full. The leader
 * submits this command when those queues are nearly empty again.
 */
export interface FillLanesCommand extends OfConsumer {
  readonly kind: "fill-lanes";
  readonly revision: number;
  /**
   * Whether retention deleted some of the messages that this command should have added to the consumer's job
   * queues.
   */
  readonly hasLoss: boolean;
  readonly lanes: readonly LaneFill[];
}

/**
 * Identifies one dead letter to redeliver or discard. It must be the only dead letter after stream position
 * `after`, up to its own `position`.
 *
 * For dead letters at 10 and 25, the second can be given as the range from 10 to 25. Such ranges have no gaps
 * between them, so the consumer can merge them in its record of what it has handled.
 */
export interface LetterSource extends JobSource {
  readonly after: number;
}

/**
 * Retries ("redrive") or discards a job at an operator's request. A redrive retries an unfinished job
 * immediately, and turns a dead letter back into a job. The command fails with `job_not_found` if the job is
 * finished or the dead letter was already handled.
 */
export interface SteerJobCommand extends OfConsumer {
  readonly kind: "steer-job";
  readonly action: "redrive" | "discard";
  /** What to act on: the number of an unfinished job, one dead letter, or "letters" for all dead letters. */
  readonly target: number | LetterSource | "letters";
}

/**
 * Publishes the dead letter of a failed job. The leader supplies the content, because the state machine does
 * not hold message bodies.
 */
export interface BuryCommand extends OfConsumer {
  readonly kind: "bury";
  readonly job: number;
  /**
   * The content of the dead letter, or `null` if the original message is no longer stored. `publisher` is that
   * of the original message, if it has one.
   */
  readonly letter: Letter | null;
}

/**
 * Stores a message that a bridge received from the remote broker. It is accepted only from the process that
 * has claimed the bridge.
 */
export interface ReceiveCommand extends OfConsumer {
  readonly kind: "receive";
  readonly topic: string;
  readonly autoCreate: boolean;
  readonly message: OutgoingMessage;
  /**
   * Set if the message is this broker's report of the bridge's connection state, and so does not come from
   * the remote broker.
   */
  readonly isStateReport?: true;
}

/**
 * What a node can report about the endpoint to which a consumer pushes messages. The order is part of the
 * binary format.
 *
 * - "up", "down": the endpoint is working, or is not.
 * - "gone": the endpoint no longer exists, which pauses the consumer.
 * - "linked": an MQTT bridge has connected. The command's `reason` names the protocol.
 * - "refused": a bridge received a message that cannot be stored.
 * - "note": a bridge had an error, which is only recorded as its last error.
 */
export const ENDPOINT_STATES = ["up", "down", "gone", "linked", "refused", "note"] as const;

/**
 * Reports the state of a push endpoint, so that every node can display it. The process that pushes to the
 * endpoint submits it.
 */
export interface ReportPushCommand extends OfConsumer {
  readonly kind: "report-push";
  readonly revision: number;
  readonly endpoint: (typeof ENDPOINT_STATES)[number];
  readonly reason: string;
}

/**
 * Reports that a consumer's backlog has reached its limit on the leader's disk, or has room again. While it is
 * full, publishes to the consumer's topics are refused if their publishers can be told. Added in cluster version 12.
 */
export interface MarkBacklogCommand extends OfConsumer {
  readonly kind: "mark-backlog";
  readonly isFull: boolean;
  /**
   * Set if retention has removed some of its jobs since the last report. It is the number of those that were not
   * queued yet. Added in cluster version 13.
   */
  readonly lost?: number;
}

export interface DeleteConsumerCommand extends OfConsumer {
  readonly kind: "delete-consumer";
}

/**
 * Makes the submitting process responsible for pushing a consumer's jobs, and ends the leases of the previous
 * owner.
 */
export interface ClaimPushCommand extends OfConsumer {
  readonly kind: "claim-push";
}

/**
 * Erases the dead letters that were made from messages of topics whose names start with `prefix`. It ends a
 * deletion by prefix, and covers the topics that had already been removed for being empty.
 */
export interface EraseLettersCommand {
  readonly kind: "erase-letters";
  readonly prefix: string;
}

export type ConsumerCommand =
  | PutConsumerCommand
  | DeleteConsumerCommand
  | PullCommand
  | AckCommand
  | FillCommand
  | FillLanesCommand
  | SteerJobCommand
  | BuryCommand
  | ReceiveCommand
  | ClaimPushCommand
  | ReportPushCommand
  | MarkBacklogCommand
  | EraseLettersCommand;
