/**
 * Traces a message to an MQTT client id, which may have had several sessions. It uses the current session, the
 * discarded ones that are remembered, and the client's events under `$clients/`.
 */
import { clientTopicOf } from "../../base/topic-names/topic-name.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { DiscardedSession } from "../../state-machine/sessions/discarded-sessions.ts";
import type { Session } from "../../state-machine/sessions/session-view.ts";
import { newestMessage } from "../find-message.ts";
import { clientStatusOf } from "./client-status.ts";
import { droppedOffline, sharesTopic, traceSession } from "./session-trace.ts";
import { mayBeShared } from "./shared-trace.ts";
import {
  isRecorded,
  notSubscribed,
  type TraceReason,
  type TraceSource,
  USE_PERSISTENT_SESSION,
  unknown,
  type Verdict,
} from "./verdict.ts";

/** The reasons for "unknown" that the client's events may be able to settle. */
const WITHOUT_SESSION: readonly TraceReason[] = ["clean_session", "no_session_expiry", "no_session"];
const AT_QOS_0: readonly TraceReason[] = ["qos0_publish", "qos0_subscription"];

export async function traceClient(
  source: TraceSource,
  message: StoredMessage,
  clientId: string,
): Promise<Verdict> {
  const first = traceSessions(source, message, clientId);
  const needsEvents = first.state === "unknown" && [...WITHOUT_SESSION, ...AT_QOS_0].includes(first.reason);
  const verdict = needsEvents ? await withEvents(source, message, clientId, first) : first;
  if (verdict.reason === "no_session") return { ...verdict, remedy: remedyWithoutSession(source, clientId) };
  return allowingForShares(
    source,
    message,
    clientId,
    allowingForSubscribe(source, message, clientId, verdict),
  );
}

/** Doubts the id only if nothing is known about it, and suggests `$clients/` only if that is off. */
function remedyWithoutSession({ state, messages }: TraceSource, clientId: string): string {
  const isKnown =
    state.sessions.byClientId(clientId) !== undefined ||
    state.discardedSessions.of(clientId).length > 0 ||
    messages.retained(clientTopicOf(clientId), true).length > 0;
  const steps = [
    !isKnown && "Check the id.",
    USE_PERSISTENT_SESSION,
    !state.presences.announcesClients && "`jangada presence clients on` records when clients are offline.",
  ];
  return steps.filter(Boolean).join(" ");
}

/**
 * Returns whether a session that has ended explains what became of a message. It does if the message was
 * published after that session began, and before the client's next session began.
 */
export function isInTimeOf({ session, succeededAt }: DiscardedSession, { position }: StoredMessage): boolean {
  return position > session.startedAt && position <= (succeededAt ?? position);
}

function traceSessions(source: TraceSource, message: StoredMessage, clientId: string): Verdict {
  const { sessions, discardedSessions } = source.state;
  const { position } = message;
  const current = sessions.byClientId(clientId);
  if (current?.isPersistent === true && position > current.startedAt)
    return traceSession(source, message, current);
  if (current?.isPersistent === false && position > current.openedAt)
    return unknown(whyNotPersistent(current));
  const ended = discardedSessions.of(clientId).find((discarded) => isInTimeOf(discarded, message));
  if (ended !== undefined) {
    if (position <= ended.endedAt) return traceSession(source, message, ended.session, ended);
    const detail = "The message was published after that.";
    return { ...notSubscribed(ended.reason), detail, atMs: ended.endedAtMs };
  }
  if (current?.isPersistent === false) {
    const detail =
      "The client connected after the message was published, so only an earlier connection can have got it.";
    return { ...unknown(whyNotPersistent(current)), detail };
  }
  return unknown(isRecorded(source, message) ? "no_session" : "not_recorded");
}

function whyNotPersistent({ lacksExpiry }: Session): TraceReason {
  return lacksExpiry ? "no_session_expiry" : "clean_session";
}

/** Settles an "unknown" if `$clients/` proves that the client was offline when the message was published. */
async function withEvents(
  source: TraceSource,
  message: StoredMessage,
  clientId: string,
  verdict: Verdict,
): Promise<Verdict> {
  const event = await newestMessage(source, clientTopicOf(clientId), message.position - 1);
  // A connect may be missing after an event from before the events were last turned on.
  const { presences, recordingStart } = source.state;
  const isComplete = presences.announcesClients && isRecorded(source, message);
  if (event === undefined || !isComplete || event.position <= recordingStart.clientEvents) return verdict;
  const status = clientStatusOf(event);
  if (status === undefined) return verdict;
  const { connected, noSessionExpiry } = status;
  if (connected) {
    const reason = noSessionExpiry === true ? "no_session_expiry" : verdict.reason;
    const detail =
      "The client counted as connected when the message was published, but an outage is only noticed some time after it begins.";
    return { ...unknown(reason), detail };
  }
  if (AT_QOS_0.includes(verdict.reason)) return droppedOffline(verdict.reason, message);
  // Only the disconnect event of a session that ended with its connection has an expiry.
  if (event.expiresAtMs === 0) return verdict;
  const reason = noSessionExpiry === true ? "no_session_expiry" : "clean_session";
  const detail = "The client was offline when the message was published.";
  return { ...notSubscribed(reason), detail, atMs: event.timestampMs };
}

function isLoss({ state }: Verdict): boolean {
  return state === "dropped" || state === "not_subscribed";
}

/** Returns the persistent session that began before `position`, if the client has had no other since. */
function onlySessionSince(
  { sessions, discardedSessions }: TraceSource["state"],
  clientId: string,
  position: number,
): { readonly session: Session; readonly endedAt: number } | undefined {
  const session = sessions.byClientId(clientId);
  if (session === undefined)
    return discardedSessions
      .of(clientId)
      .find((one) => one.succeededAt === null && position > one.session.startedAt);
  const isOnly = session.isPersistent && position > session.startedAt;
  return isOnly ? { session, endedAt: Number.POSITIVE_INFINITY } : undefined;
}

/**
 * Withdraws the claim that a client did not get a message, if it may have got it from the backlog of a shared
 * subscription. That needs no session at the time of the publish. A QoS 0 message is never in a backlog.
 */
function allowingForShares(
  { state }: TraceSource,
  message: StoredMessage,
  clientId: string,
  verdict: Verdict,
): Verdict {
  const { position, topic, qos } = message;
  if (!isLoss(verdict) || qos === 0) return verdict;
  const only = onlySessionSince(state, clientId, position);
  const mayHaveJoined =
    only === undefined ||
    (position <= only.endedAt &&
      (position <= only.session.changedThrough || sharesTopic(only.session, topic.name)));
  if (!mayHaveJoined || !mayBeShared(state, message)) return verdict;
  const detail = "The client may have got the message through a shared subscription, which is not recorded.";
  return { ...verdict, state: "unknown", detail };
}

/**
 * Withdraws the claim that a client did not get a message, if a later SUBSCRIBE may have delivered it as a
 * retained message or as history. Those deliveries are not recorded.
 */
function allowingForSubscribe(
  { state }: TraceSource,
  { position, retain }: StoredMessage,
  clientId: string,
  verdict: Verdict,
): Verdict {
  if (!isLoss(verdict)) return verdict;
  const current = state.sessions.byClientId(clientId);
  const discarded = state.discardedSessions.of(clientId);
  const known = [...discarded.map(({ session }) => session), ...(current === undefined ? [] : [current])];
  const isReplayed = known.some(({ replayedThrough }) => position <= replayedThrough);
  // Any other session since then may have subscribed, even one of which nothing is remembered.
  const isOnlySession = onlySessionSince(state, clientId, position) !== undefined;
  // This session has had no matching subscription since, so its SUBSCRIBE packets were for other topics.
  if (isOnlySession && verdict.reason === "no_subscription") return verdict;
  const isSentRetained = retain && (!isOnlySession || known.some((one) => position <= one.retainedThrough));
  if (!isReplayed && !isSentRetained) return verdict;
  if (verdict.reason === "subscribed_later") return unknown(isReplayed ? "subscription_changed" : "retained");
  const detail = `A later SUBSCRIBE may have delivered the message as ${isReplayed ? "history" : "a retained message"}.`;
  return { ...verdict, state: "unknown", detail };
}
