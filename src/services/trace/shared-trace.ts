/** Derives what became of a message at a shared subscription whose filter matches its topic. */
import { findDrop } from "../../state-machine/drops.js";
import type { StoredMessage } from "../../state-machine/message.js";
import type { SharedGroupView } from "../../state-machine/shared-subscriptions/shared-groups.js";
import { pending, type TraceSource, unknown, type Verdict, verdictOfPassed } from "./verdict.js";

export function traceShared(source: TraceSource, message: StoredMessage, group: SharedGroupView): Verdict {
  const { position } = message;
  const { history } = group;
  if (group.holderOf(position) !== undefined) return pending("unacknowledged");
  if (group.backlog.has(position)) return pending("queued");
  // The backlog is discarded when the last subscriber leaves, and nothing is queued until one joins.
  if (position <= history.since || !group.hasSubscribers) return unknown("subscription_changed");
  if (message.qos === 0) return unknown("qos0_publish");
  if (position <= history.unconfirmedThrough && findDrop(history.drops, position) === undefined)
    return unknown("qos0_subscription");
  return verdictOfPassed(source, message, history.drops);
}
