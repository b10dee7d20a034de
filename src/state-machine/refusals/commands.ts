/** Defines the commands that handle the dead letters of refused publishes. Added in cluster version 13. */
import type { Letter } from "../dead-letters/letter-format.ts";
import type { LetterPlace } from "../dead-letters/steering.ts";
import type { OutgoingMessage } from "../message.ts";
import type { Publisher } from "../publisher.ts";

/** Stores the message of a dead letter in its topic, and marks the letter as handled. It does both or neither. */
export interface RedriveRefusedCommand {
  readonly kind: "redrive-refused";
  readonly place: LetterPlace;
  readonly topic: string;
  readonly message: OutgoingMessage;
  readonly publisher: Publisher | null;
  readonly autoCreate: boolean;
}

export interface DiscardRefusedCommand {
  readonly kind: "discard-refused";
  /** The letter to discard, or `null` for all. */
  readonly place: LetterPlace | null;
  /** A copy of the letter, which takes its place at the end of the list. */
  readonly copy: Letter | null;
}

/** Says whether the letters have filled the space for backlogs, which only a member's store can tell. */
export interface MarkRefusalsCommand {
  readonly kind: "mark-refusals";
  readonly isFull: boolean;
}

export type RefusalCommand = RedriveRefusedCommand | DiscardRefusedCommand | MarkRefusalsCommand;
