/** Tells retention which messages a shared subscription still needs. */
import type { BacklogCursor } from "../holdings.ts";
import type { Place } from "./outcomes.ts";
import type { SharedGroup } from "./shared-group.ts";

/**
 * Yields a cursor for the group's filter, and one for its dead letters. A topic that has fallen behind the
 * others gets its own, so that one denied topic does not keep the history of all.
 */
export function* cursorsOf(group: SharedGroup): Iterable<BacklogCursor> {
  const { number: reader, user, filter, tally, queue, stored, members, outcomes } = group;
  const { dead } = outcomes;
  const byTopic = new Map<number, number>();
  let lowest = stored.unread === null ? Number.POSITIVE_INFINITY : stored.unread.after + 1;
  const need = ({ position, topicId }: Place, isBehind: boolean): void => {
    if (outcomes.isRedriven(position)) return;
    if (isBehind) byTopic.set(topicId, Math.min(position, byTopic.get(topicId) ?? position));
    else lowest = Math.min(lowest, position);
  };
  for (const item of queue.backlog.items()) {
    const isBehind = queue.audienceOf(item).isEmpty;
    need(item, isBehind);
    if (!isBehind && !outcomes.isRedriven(item.position) && !queue.index.audiences.areSeveral) break;
  }
  for (const member of members.all()) for (const item of member.items()) need(item, false);
  for (const item of dead?.dying.values() ?? []) if (!item.isRedriven) need(item, false);
  for (const bookmark of stored.bookmarks.all()) need(bookmark, true);
  const ofGroup = { reader, user, ...(stored.qos0From !== 0 && { hasQos0: true as const }) };
  if (lowest !== Number.POSITIVE_INFINITY) yield { filter, position: lowest, ...ofGroup };
  for (const [topicId, position] of byTopic) {
    const topic = tally.topicNameOf(topicId);
    if (topic !== undefined && position < lowest) yield { filter: topic, position, ...ofGroup };
  }
  if (dead !== null) yield { filter: group.deadTopic, position: dead.lowest, reader, user: dead.owner };
}
