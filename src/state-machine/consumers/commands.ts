/** The commands about consumers, since behaviour 6. */
import type { OutgoingMessage } from "../topics/commands.js";

/** Times are in milliseconds. */
export interface ConsumerSettings {
  readonly filters: readonly string[];
  /** The user with whose grants it reads; "" to read everything. */
  readonly user: string;
  /** The users and groups that may pull, besides `user` and administrators. Without it the grants decide. Since behaviour 7. */
  readonly workers?: readonly string[];
  /** "topic": each topic has at most one open job, and its messages come in order. */
  readonly order: "none" | "topic";
  readonly maxOpen: number;
  /** The length of a lease, and the time that an endpoint has to answer. */
  readonly ackWaitMs: number;
  readonly maxAttempts: number;
  /** The pause after the first failed attempt, after the second, and so on. */
  readonly backoffMs: readonly number[];
  /** An operator gave `maxAttempts` or `backoffMs`, so an endpoint's 500 always spends an attempt. Since behaviour 7. */
  readonly hasOwnRetries?: true;
  /** When the endpoint has taken nothing for so long, a message that it keeps refusing is given up. Since behaviour 7. */
  readonly giveUpMs?: number;
  /** Where it is pushed, with its secrets, as JSON that the state machine does not read; "" if workers pull it. */
  readonly destination: string;
}

/** A `seek` beyond the head means the head. */
export const SEEK_LATEST = 2 ** 52;

/** Makes or changes a consumer. */
export interface PutConsumerCommand {
  readonly kind: "put-consumer";
  readonly name: string;
  /** That of the consumer which the submitter saw, 0 for none. With any other the command fails (`consumer_changed`). */
  readonly revision: number;
  readonly settings: ConsumerSettings;
  /** The consumer goes on after this position; `null` leaves it where it is, and a new one at the head. */
  readonly seek: number | null;
  readonly isPaused: boolean | null;
  /** Its dead letters are offered again. */
  readonly redrives: boolean;
}

export interface OfConsumer {
  /** Its number. */
  readonly consumer: number;
}

/** Leases up to `max` jobs. If there are none, the pull waits in the state. A `max` of 0 withdraws the pull that waits. */
export interface PullCommand extends OfConsumer {
  readonly kind: "pull";
  /** Unique within the submitting process. */
  readonly pull: number;
  readonly max: number;
  readonly waitMs: number;
}

/**
 * Workers say the first four. A node gives back a job that it did not deliver ("release"), and drops one that is not to be
 * delivered ("skip") or whose message retention has removed ("lost"). With "failed" the machine decides whether the message or the endpoint is
 * to blame; since behaviour 7. The order is part of the format.
 */
export const ACK_OUTCOMES = ["done", "retry", "extend", "dead", "release", "skip", "lost", "failed"] as const;

export interface Acknowledgement {
  readonly job: number;
  readonly lease: number;
  readonly outcome: (typeof ACK_OUTCOMES)[number];
  /** For "retry"; `null` for the consumer's back-off. For "failed", the least rest that the endpoint has asked for. */
  readonly afterMs: number | null;
  /** For "retry", "dead" and "failed"; may be "". */
  readonly reason: string;
}

export interface AckCommand extends OfConsumer {
  readonly kind: "ack";
  readonly acks: readonly Acknowledgement[];
}

/** Where a job's message is stored. */
export interface JobSource {
  readonly position: number;
  readonly topicId: number;
  /** The id of the topic in whose order it goes. For a dead letter that is the original's. */
  readonly lane: number;
  /** Of its payload and properties. */
  readonly bytes: number;
}

/** The leader adds a page of the backlog, or of the dead letters, to the consumer's table. */
export interface FillCommand extends OfConsumer {
  readonly kind: "fill";
  readonly revision: number;
  readonly isRedrive: boolean;
  /** `jobs` are all its messages above `after` and up to `through`. */
  readonly after: number;
  readonly through: number;
  /** The highest position above `after` at which the leader's retention has removed a matching message; 0 for none. */
  readonly trimmedThrough: number;
  readonly jobs: readonly JobSource[];
  /** The leader has passed over the topics with bookmarks, as of this `Consumer.nextNumber`. Since behaviour 7. */
  readonly asOf?: number;
}

/** `jobs` are all the messages of a bookmark's topic from its position up to `through`. */
export interface LaneFill {
  /** Its number. */
  readonly bookmark: number;
  readonly through: number;
  readonly jobs: readonly JobSource[];
}

/** The leader adds the next messages of topics whose lanes have run low. Since behaviour 7. */
export interface FillLanesCommand extends OfConsumer {
  readonly kind: "fill-lanes";
  readonly revision: number;
  /** Retention has removed some of their messages. */
  readonly hasLoss: boolean;
  readonly lanes: readonly LaneFill[];
}

/** A dead letter. No other letter of its topic lies above `after` and below it; the closer `after` is to the one before, the less the state has to keep. */
export interface LetterSource extends JobSource {
  readonly after: number;
}

/**
 * An operator redrives or discards one job. It fails with `job_not_found` if the job is finished or the letter no longer dead. An
 * unfinished job that is redriven is tried now, and a dead letter becomes a job again. Since behaviour 7.
 */
export interface SteerJobCommand extends OfConsumer {
  readonly kind: "steer-job";
  readonly action: "redrive" | "discard";
  /** The number of an unfinished job, one dead letter, or all of them. */
  readonly target: number | LetterSource | "letters";
}

/** The leader supplies the dead letter of a job that has failed, since the machine holds no bodies. */
export interface BuryCommand extends OfConsumer {
  readonly kind: "bury";
  readonly job: number;
  /** `null` if the message is gone. */
  readonly letter: Pick<OutgoingMessage, "payload" | "contentType" | "properties"> | null;
}

/** A message that a bridge has got from the other broker. It counts only from the process that has claimed the bridge. */
export interface ReceiveCommand extends OfConsumer {
  readonly kind: "receive";
  readonly topic: string;
  readonly autoCreate: boolean;
  readonly message: OutgoingMessage;
}

/**
 * "gone" pauses the consumer. The last three are a bridge's: "linked" has the protocol as its reason, "refused" counts a message
 * that came in and cannot be stored, and "note" only sets the last error. The order is part of the format.
 */
export const ENDPOINT_STATES = ["up", "down", "gone", "linked", "refused", "note"] as const;

/** The pushing process says how the endpoint is doing, so that every node can show it. */
export interface ReportPushCommand extends OfConsumer {
  readonly kind: "report-push";
  readonly revision: number;
  readonly endpoint: (typeof ENDPOINT_STATES)[number];
  readonly reason: string;
}

export interface DeleteConsumerCommand extends OfConsumer {
  readonly kind: "delete-consumer";
}

/** The submitting process takes over the pushing, and the leases of the one before end. */
export interface ClaimPushCommand extends OfConsumer {
  readonly kind: "claim-push";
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
  | ReportPushCommand;
