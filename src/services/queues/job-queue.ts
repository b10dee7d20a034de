/** Defines what an operator's requests about failed jobs need to know of a consumer or a shared subscription. */
import type { Command } from "../../state-machine/command.ts";
import type { LetterPlace } from "../../state-machine/dead-letters/steering.ts";
import type { StoredMessage } from "../../state-machine/message.ts";

/** A message that the queue has yet to finish. See `ConsumerJob` for the fields. */
export interface QueuedJob {
  /** The number that identifies the job in its queue. Pages of jobs are sorted by it. */
  readonly number: number;
  readonly position: number;
  readonly topicId: number;
  readonly isRedriven: boolean;
  readonly state: "waiting" | "leased" | "resting" | "dying" | "held" | "bookmark";
  readonly attempt: number;
  readonly reason: string;
  readonly dueMs: number;
}

/** What a webhook adds to a failing job, because it does not count attempts while its endpoint rejects every message. */
export interface PushHistory {
  /** The number of times that the job was handed to the webhook, including those that used no attempt. */
  readonly tries: number;
  /** The earliest time at which the outage makes the job a dead letter, or 0 if it is not part of an outage. */
  readonly giveUpAtMs: number;
}

export type JobAction = "redrive" | "discard";

/** A stored dead letter, with the name and the id of its original message's topic. */
export interface LetterTarget {
  readonly place: LetterPlace;
  readonly letter: StoredMessage;
  readonly topic: { readonly name: string; readonly id: number };
}

/** A view of a consumer or a shared subscription. It is valid only until the next log entry is applied. */
export interface JobQueue {
  /** The CLI command that manages such queues, for error messages. */
  readonly command: "consumer" | "share";
  readonly deadTopic: string;
  /**
   * `buried` counts all dead letters that were written, and `dead` those that are still unhandled. It is `null` if
   * they have to be counted by reading them.
   */
  readonly counts: { readonly buried: number; readonly dead: number } | null;
  /** The stream position up to which all dead letters have been redriven or discarded. */
  readonly lettersAfter: number;
  /** Returns whether the dead letter at `position` has been neither redriven nor discarded. */
  isDead(position: number): boolean;
  /** Returns whether the dead letter at `position` was redriven, and has no job yet. */
  awaitsRedrive(position: number): boolean;
  /** Yields the unfinished jobs that have failed, in order of their numbers. */
  failing(): Iterable<QueuedJob>;
  job(number: number): QueuedJob | undefined;
  /** Returns `undefined` unless the queue is a webhook that has this job. */
  pushesOf?(number: number): PushHistory | undefined;
  jobAt(position: number): QueuedJob | undefined;
  /** Returns the job for the message at `position`, if a worker has it. */
  openAt(position: number): QueuedJob | undefined;
  /** Returns whether the queue has yet to finish a message, which may still be on disk. */
  isWaiting(message: StoredMessage): boolean;
  /** Returns why a message cannot be delivered at `nowMs`, or `null` if it can. */
  obstacleTo(message: StoredMessage, isFromLetter: boolean, nowMs: number): string | null;
  /** Builds the command that acts on the job with a number, on one dead letter, or on all dead letters. */
  steer(action: JobAction, target: number | LetterTarget | "letters"): Command;
}
