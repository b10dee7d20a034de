/** Defines the commands for shared subscriptions. All but the first were added in cluster version 12. */
import type { Letter } from "../dead-letters/letter-format.ts";
import type { LetterPlace } from "../dead-letters/steering.ts";

/** The orders that a shared subscription can keep. Their order here is part of the stored format. */
export const SHARE_ORDERS = ["none", "topic"] as const;

/** The settings of all shared subscriptions with one share name. */
export interface ShareSettings {
  readonly name: string;
  /** With "topic", the messages of each key go to one subscriber at a time, in order. */
  readonly order: (typeof SHARE_ORDERS)[number];
  /** The number of leading topic levels that form a key, or 0 for the whole topic name. */
  readonly levels: number;
}

/** Changes a share name's settings. The order "none" removes them. */
export interface SetShareCommand extends ShareSettings {
  readonly kind: "set-share";
}

/** Creates a group that lasts without subscribers, or makes an existing one last, and changes it. */
export interface PutGroupCommand {
  readonly kind: "put-group";
  readonly share: string;
  readonly filter: string;
  /** The users and user groups that may get its messages. An empty list allows any reader, and `null` changes nothing. */
  readonly workers: readonly string[] | null;
  /**
   * The stream position after which the group continues, and an estimate of the number of its messages that
   * follow. With `null`, an existing group keeps its backlog, and a new one starts after the newest message.
   */
  readonly seek: { readonly after: number; readonly messages: number } | null;
  /** The group's new timeout, or 0 for none. Added in cluster version 13, like the next field. */
  readonly timeoutMs?: number;
  /** How many of the messages that wait only on disk the seek skips, if any. */
  readonly skipped?: number;
}

export interface OfGroup {
  /** The number that identifies the group. */
  readonly group: number;
}

/**
 * Undoes `put-group`, which ends the group unless it has subscribers. For a group that has already ended, it
 * removes the counts and the record of dead letters.
 */
export interface DeleteGroupCommand extends OfGroup {
  readonly kind: "delete-group";
}

/** A stored message that the leader has read for a group. */
export interface FoundMessage {
  readonly position: number;
  readonly topicId: number;
  readonly qos: 0 | 1 | 2;
  readonly isExpired: boolean;
}

/** Lists a group's stored messages from the position `after` (exclusive) to `through` (inclusive), in order. */
export interface FillGroupCommand extends OfGroup {
  readonly kind: "fill-group";
  /** The revision of the group's backlog when the leader began to read. */
  readonly revision: number;
  /** The ids of the topics that were read from their bookmarks, or `null` for a read from the group's cursor. */
  readonly topics: readonly number[] | null;
  readonly after: number;
  readonly through: number;
  /** Whether retention has removed messages of that range. */
  readonly hasGap: boolean;
  readonly messages: readonly FoundMessage[];
}

/** A dead letter, with the name of the original message's topic. */
export interface FoundLetter {
  readonly position: number;
  readonly topicId: number;
  readonly topic: string;
}

/** Lists the dead letters from `after` (exclusive) to `through` (inclusive), for a redrive of all of them. */
export interface FillLettersCommand extends OfGroup {
  readonly kind: "fill-group-letters";
  readonly after: number;
  readonly through: number;
  readonly letters: readonly FoundLetter[];
}

/** Publishes the dead letter of the message at `position`. `letter` is `null` if that is no longer stored. */
export interface BuryGroupCommand extends OfGroup {
  readonly kind: "bury-group";
  readonly position: number;
  readonly letter: Letter | null;
}

/**
 * Redrives or discards at an operator's request. It fails with `job_not_found` if the message is finished or
 * the dead letter was already handled, and with `job_queued` if a connected worker has the message in flight.
 */
export interface SteerGroupCommand extends OfGroup {
  readonly kind: "steer-group";
  readonly action: "redrive" | "discard";
  /** What to act on: the position of a failing message, one dead letter, or "letters" for all dead letters. */
  readonly target: number | (LetterPlace & FoundLetter) | "letters";
}

export type ShareCommand =
  | SetShareCommand
  | PutGroupCommand
  | DeleteGroupCommand
  | FillGroupCommand
  | FillLettersCommand
  | BuryGroupCommand
  | SteerGroupCommand;
