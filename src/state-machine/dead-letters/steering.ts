/** Applies an operator's requests to redrive or discard the dead letters of a consumer or a shared subscription. */
import { limits } from "../../base/limits/limits.ts";
import { type CommandResult, DONE } from "../effects.ts";
import type { DeadLetters } from "./dead-letters.ts";

/** A consumer or shared subscription. `counts.dead` is the number of its dead letters that are unhandled. */
interface LetterOwner {
  readonly letters: DeadLetters;
  readonly counts: { dead: number };
}

/** One dead letter. It must be the only one after the position `after`, up to its own `position`. */
export interface LetterPlace {
  readonly after: number;
  readonly position: number;
  readonly topicId: number;
}

export const JOB_NOT_FOUND: CommandResult = Object.freeze({ kind: "failed", code: "job_not_found" });
const TOO_SCATTERED: CommandResult = Object.freeze({
  kind: "failed",
  code: "invalid_request",
  detail: `the remaining dead letters lie in ${limits.settledRangesMax} separate runs: redrive or discard the oldest one first, or all of them`,
});

/** Marks all dead letters up to `head`, the newest stream position, to be delivered again. */
export function redriveLetters({ counts, letters }: LetterOwner, head: number): void {
  if (counts.dead === 0) return;
  letters.redrivenThrough = head;
  counts.dead = 0;
}

/**
 * Discards the dead letters up to `head`, the newest stream position. Those that are already queued for
 * redelivery are still delivered.
 */
export function discardLetters({ counts, letters }: LetterOwner, head: number): void {
  letters.settle({ after: 0, through: head });
  counts.dead = 0;
}

/** A dead-letter topic, or `undefined` if it does not exist. */
type DeadTopic = { readonly id: number; readonly newestPosition: number } | undefined;

/** Returns why a dead letter cannot be marked as handled, or `null` if it can. */
export function faultOfPlace(
  letters: DeadLetters,
  topic: DeadTopic,
  { after, position, topicId }: LetterPlace,
): CommandResult | null {
  const isLetter = topic?.id === topicId && after < position && position <= topic.newestPosition;
  if (!isLetter || !letters.isDead(position)) return JOB_NOT_FOUND;
  const startsRange = letters.isDead(after);
  return startsRange && letters.settled.length >= limits.settledRangesMax ? TOO_SCATTERED : null;
}

/** Marks one dead letter as handled. */
export function settleLetter(
  { counts, letters }: LetterOwner,
  topic: DeadTopic,
  place: LetterPlace,
): CommandResult {
  const fault = counts.dead === 0 ? JOB_NOT_FOUND : faultOfPlace(letters, topic, place);
  if (fault !== null) return fault;
  letters.settle({ after: place.after, through: place.position });
  counts.dead -= 1;
  return DONE;
}
