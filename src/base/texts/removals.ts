/** Describes what an action removes, in the same words for the command line and the dashboard. */

import { escaped, formatCount } from "../../../common/format.ts";

/** What an action removes for good. An optional count is absent if it is 0. */
export interface Removals {
  /** The number of topics that are deleted or lose messages. */
  readonly topics: number;
  /** The number of stored messages, including imported readings. `bytes` is the size of their payloads. */
  readonly messages: number;
  readonly bytes: number;
  /** How many of `messages` are imported readings. */
  readonly imported?: number | undefined;
  /** The number of retained messages. Each may also be one of `messages`. */
  readonly retained?: number | undefined;
  /** The number of dead letters that lose their payload with the topic that they came from, or to its age limit. */
  readonly deadLetters?: number | undefined;
  /** The number of delayed messages that are cancelled. A schedule counts as one. */
  readonly delayed?: number | undefined;
  /** The number of messages that wait for a session, group or consumer, and that it will not get. They may stay stored. */
  readonly skipped?: number | undefined;
  /** The shared subscriptions that end with their last worker's session, and so skip messages. */
  readonly endedGroups?: readonly string[] | undefined;
  /** Set if more may be removed, because the node could not read its stored messages to count them. */
  readonly incomplete?: boolean | undefined;
}

export const NO_REMOVALS: Removals = Object.freeze({ topics: 0, messages: 0, bytes: 0 });

/** Lists what is removed, such as "3 messages and 41,349 imported readings". Returns "" for nothing. */
export function removalsText(removals: Removals): string {
  const { messages, imported = 0, retained = 0, deadLetters = 0, delayed = 0, incomplete } = removals;
  const counts = [
    [messages - imported, "message"],
    [imported, "imported reading"],
    [retained, "retained message"],
    [deadLetters, "dead letter"],
    [delayed, "delayed message"],
  ] as const;
  const parts = counts.filter(([count]) => count > 0).map(([count, noun]) => formatCount(count, noun));
  if (incomplete) parts.push("possibly messages that the node cannot count now");
  return parts.length < 2 ? parts.join("") : `${parts.slice(0, -1).join(", ")} and ${parts.at(-1)}`;
}

/** Reports the deletion of a topic that does not exist, but had dead letters. */
export function erasedLettersText(topic: string, removals: Removals): string {
  return `there is no topic ${topic}, but erased what was left of it: ${removalsText(removals)}`;
}

/** Says what is skipped, as in "skip 16 waiting messages and end the group $share/a/b". Returns "" for nothing. */
export function skippingText({ skipped = 0, endedGroups = [] }: Removals): string {
  if (skipped === 0) return "";
  const [first, ...others] = endedGroups;
  const more = others.length > 0 ? ` and ${others.length} more` : "";
  return `skip ${formatCount(skipped, "waiting message")}${first ? ` and end the group ${escaped(first)}${more}` : ""}`;
}

/** Returns whether the action removes or skips anything, or might. */
export function removesAny(removals: Removals): boolean {
  return removalsText(removals) + skippingText(removals) !== "";
}

/** Returns the sentences with which a user is asked. `lost` is from `removalsText`, and `skipping` from `skippingText`. */
export function lossSentences(lost: string, skipping: string): string {
  return [skipping && `This will ${skipping}.`, lost && `This removes ${lost} for good.`]
    .filter(Boolean)
    .join(" ");
}
