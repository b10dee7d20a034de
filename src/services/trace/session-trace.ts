/**
 * Derives what became of a message at one persistent session, from the session's subscriptions, its cursor and
 * its list of drops. Shared subscriptions are left to shared-trace.ts.
 */
import { deliversTopic } from "../../base/access/filters.ts";
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import { clientNumberOf } from "../../state-machine/effects.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { DiscardedSession } from "../../state-machine/sessions/discarded-sessions.ts";
import type { Session, SessionSubscription } from "../../state-machine/sessions/session-view.ts";
import {
  dropped,
  hasExpiredEverywhere,
  isRecorded,
  notSubscribed,
  pending,
  type TraceSource,
  unknown,
  type Verdict,
  verdictOfPassed,
} from "./verdict.ts";

/** Returns the non-shared subscriptions whose filter matches the topic, whenever they were made. */
export function subscriptionsTo({ subscriptions }: Session, topic: string): readonly SessionSubscription[] {
  return subscriptions.filter(({ share, filter }) => share === "" && filterMatches(filter, topic));
}

/** Returns whether any non-shared subscription matches the topic. A trace asks every session, so it builds no list. */
export function isSubscribedTo({ subscriptions }: Session, topic: string): boolean {
  return subscriptions.some((it) => filterMatches(it.filter, topic) && it.share === "");
}

export function sharesTopic({ subscriptions }: Session, topic: string): boolean {
  return subscriptions.some(({ share, filter }) => share !== "" && filterMatches(filter, topic));
}

/** Traces a message that was published during the session's lifetime. Pass `end` if the session is over. */
export function traceSession(
  source: TraceSource,
  message: StoredMessage,
  session: Session,
  end?: DiscardedSession,
): Verdict {
  const { position } = message;
  const matching = subscriptionsTo(session, message.topic.name);
  // Only a subscription that is still active is certain to have been served. UNSUBSCRIBE cancels a backlog.
  const active = matching.filter(
    ({ since, until }) => since < position && until === Number.POSITIVE_INFINITY,
  );
  const permitted = active.filter((subscription) => isPermitted(subscription, message));
  const served = permitted.filter(({ noLocal }) => !(noLocal && isOwn(message, session)));
  if (message.qos > 0 && served.some(({ qos }) => qos > 0)) return traceQueued(source, message, session, end);
  if (!isRecorded(source, message)) return unknown("not_recorded");
  if (message.qos === 0 && served.length > 0) return traceQos0("qos0_publish", message, session);
  if (position <= session.changedThrough) return unknown("subscription_changed");
  if (served.length > 0) return traceQos0("qos0_subscription", message, session);
  if (sharesTopic(session, message.topic.name)) return unknown("shared_subscription");
  if (permitted.length > 0) return notSubscribed("no_local");
  if (active.length > 0) return notSubscribed("not_authorized");
  const isLater = matching.some(({ since }) => since >= position);
  return notSubscribed(isLater ? "subscribed_later" : "no_subscription");
}

function isPermitted(subscription: SessionSubscription, { topic }: StoredMessage): boolean {
  return deliversTopic(subscription, topic.name);
}

/** A message that is only left as a retained message names its publisher by a hash of the client id. */
function isOwn({ sessionNumber }: StoredMessage, { number, clientId }: Session): boolean {
  return sessionNumber === number || sessionNumber === clientNumberOf(clientId);
}

/** Traces a message that the session has to receive at QoS 1 or 2. */
function traceQueued(
  source: TraceSource,
  message: StoredMessage,
  session: Session,
  end: DiscardedSession | undefined,
): Verdict {
  if (hasPassed(session, message.position)) return verdictOfPassed(source, message, session.drops);
  if (session.owner !== null) return pending("unacknowledged");
  const { expiresAtMs, position } = message;
  const isUnsent = position > session.sentThrough;
  // A QoS 2 message that is in flight is resent even after its expiry (MQTT-4.3.3-7).
  const canExpire = !session.inflight?.some(
    (it) => it.source === 0 && it.position === position && it.qos === 2,
  );
  if (end !== undefined) {
    const hasExpiredFirst = canExpire && expiresAtMs !== 0 && expiresAtMs <= end.endedAtMs;
    return hasExpiredFirst
      ? dropped("expired", isUnsent, expiresAtMs)
      : dropped(end.reason, isUnsent, end.endedAtMs);
  }
  // The drop is recorded only when the client comes back, but it is certain already.
  return canExpire && hasExpiredEverywhere(source, message)
    ? dropped("expired", isUnsent, expiresAtMs)
    : pending("offline");
}

/** Returns whether the message was acknowledged or dropped. At QoS 2, PUBREC is the acknowledgement. */
function hasPassed({ live, inflight }: Session, position: number): boolean {
  const open = inflight?.filter((exchange) => exchange.source === 0 && exchange.position === position) ?? [];
  if (open.length > 0) return open.every(({ received }) => received);
  return (
    position <= Math.max(live.through, live.inflightThrough) ||
    live.done.includes(position) ||
    live.received.includes(position)
  );
}

/** A QoS 0 message is known to be lost if it was published during the client's latest time offline. */
function traceQos0(
  reason: "qos0_publish" | "qos0_subscription",
  message: StoredMessage,
  { owner, closedAt, openedAt }: Session,
): Verdict {
  const { position } = message;
  const wasOffline = position > closedAt && (owner === null || position <= openedAt);
  return wasOffline ? droppedOffline(reason, message) : unknown(reason);
}

export function droppedOffline(reason: Verdict["reason"], { timestampMs }: StoredMessage): Verdict {
  return {
    ...dropped(reason, true, timestampMs),
    detail: "The client was offline when the message was published.",
  };
}
