/** Derives what became of a message at a shared subscription whose filter matches its topic. */
import { filterMatches } from "../../base/topic-names/topic-name.js";
import { findDrop } from "../../state-machine/drops.js";
import type { StoredMessage } from "../../state-machine/message.js";
import type { SharedGroupView } from "../../state-machine/shared-subscriptions/group-view.js";
import {
  isUnconfirmedRecorded,
  pending,
  type TraceSource,
  unknown,
  type Verdict,
  verdictOfPassed,
} from "./verdict.js";

/** Returns whether any shared subscription, even one that has ended since, may have had the message. */
export function mayBeShared(state: TraceSource["state"], message: StoredMessage): boolean {
  const { position, topic } = message;
  if (!isUnconfirmedRecorded(state, message) || position <= state.recordingStart.endedSharesOf(topic.name))
    return true;
  for (const {
    filter,
    isCollecting,
    outcomes: { history },
  } of state.shares.byNumber.values())
    if (isCollecting && position > history.since && filterMatches(filter, topic.name)) return true;
  return false;
}

export function traceShared(source: TraceSource, message: StoredMessage, group: SharedGroupView): Verdict {
  const { position } = message;
  const { history, dead } = group.outcomes;
  if (group.members.holderOf(position) !== undefined || dead?.dying.has(position) === true)
    return pending("unacknowledged");
  const isDue = message.qos > 0 || position <= group.stored.replayThrough;
  const isOnDisk = isDue && group.stored.has({ position, topicId: message.topic.id });
  if (isOnDisk || group.queue.backlog.has(position)) return pending("queued");
  // The backlog is discarded when the last subscriber leaves, and nothing is queued until one joins.
  if (position <= history.since || !group.isCollecting) return unknown("subscription_changed");
  if (message.qos === 0) return unknown("qos0_publish");
  if (position <= history.unconfirmedThrough && findDrop(history.drops, position) === undefined)
    return unknown("qos0_subscription");
  return verdictOfPassed(source, message, history.drops);
}
