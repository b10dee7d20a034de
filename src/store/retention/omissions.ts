/**
 * Describes the messages that must be removed from the middle of their topics. Retention itself removes only a topic's
 * oldest messages, so a rewrite has to copy the segments without these.
 */

import { firstIndex } from "../../../common/search.ts";
import type { PositionRange } from "../../state-machine/dead-letters/dead-letters.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { GoneMessages } from "../retention-store.ts";

/** A topic's messages that are past their retention, and are stored after one that a backlog needs. */
export interface HeldOmission extends PositionRange {
  /** Beyond `through`, the QoS 0 messages up to this position go too. */
  readonly qos0Through: number;
  /** Above this position, the removal is a loss for a backlog that exceeds its limit. */
  readonly lostAbove: number;
}

/** What a rewrite leaves out, by topic id. */
export interface Omissions {
  readonly held: ReadonlyMap<number, HeldOmission>;
  readonly gone: ReadonlyMap<number, GoneMessages>;
}

/** Returns why a message is left out, or `null` if it stays. */
export function omissionOf(
  { held, gone }: Omissions,
  { topic, position, qos }: StoredMessage,
): keyof GoneMessages | "held" | null {
  const { unneeded = [], overdue = [] } = gone.get(topic.id) ?? {};
  if (covers(unneeded, position, position)) return "unneeded";
  if (covers(overdue, position, position)) return "overdue";
  const range = held.get(topic.id);
  if (range === undefined || position <= range.after) return null;
  return position <= range.through || (qos === 0 && position <= range.qos0Through) ? "held" : null;
}

/** Returns whether a topic has gone messages between two positions, or held ones that go whatever their QoS. */
export function mayOmit({ held, gone }: Omissions, topicId: number, first: number, last: number): boolean {
  const { unneeded = [], overdue = [] } = gone.get(topicId) ?? {};
  return [held.get(topicId), reaching(unneeded, first), reaching(overdue, first)].some(
    (range) => range !== undefined && Math.max(range.after, first - 1) < Math.min(range.through, last),
  );
}

/** Returns whether all of a topic's messages from the position `first` to `last` are gone. */
export function isGone(gone: GoneMessages | undefined, first: number, last: number): boolean {
  return gone !== undefined && (covers(gone.unneeded, first, last) || covers(gone.overdue, first, last));
}

function covers(ranges: readonly PositionRange[], first: number, last: number): boolean {
  return (reaching(ranges, last)?.after ?? first) < first;
}

/** Returns the first of the sorted ranges that ends at `position` or later. */
function reaching(ranges: readonly PositionRange[], position: number): PositionRange | undefined {
  return ranges[firstIndex(ranges, ({ through }) => through >= position)];
}
