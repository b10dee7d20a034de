/**
 * Ends connections and sessions, whatever the cause. It handles will messages and session expiry, and
 * notifies the node that has the connection.
 */

import { encodeBody } from "../../delays/delay-records.ts";
import { willKeyOf } from "../../delays/delays.ts";
import type { DisplacedReason, EffectList } from "../../effects.ts";
import { bodyBytes, createMessage } from "../../message.ts";
import { DUE_BYTES_PER_ENVELOPE_MAX } from "../../needs.ts";
import { isPermitted } from "../../refusals/permitted.ts";
import { publishOrKeep } from "../../refusals/rules/keep-refused.ts";
import {
  ADMISSION_SINCE,
  DEADLINES_SINCE,
  DROPS_SINCE,
  HANDOVERS_SINCE,
  REVOCATIONS_SINCE,
} from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import type { Publishing } from "../../topics/rules/publish.ts";
import { SESSION_NEVER_EXPIRES, type Will } from "../commands.ts";
import type { SessionEndReason } from "../discarded-sessions.ts";
import { CHANGED_PROGRESS, CHANGED_SESSION, type SessionState } from "../session-state.ts";

/**
 * The maximum number of session timers handled per log entry, which bounds how long the entry blocks the
 * event loop. The rest wait for the next entry.
 */
const DUE_PER_ENVELOPE_MAX = 4_096;

/**
 * The disconnect reasons published under `$clients/`. They match the codes in the log lines about
 * disconnects.
 */
const DEPARTURES: Readonly<Record<DisplacedReason, string>> = {
  taken_over: "taken_over",
  administrative: "kicked",
  node_down: "node_down",
  revoked: "not_authorized",
  ack_timeout: "ack_timeout",
};

/** Ends a session's connection, and also the session if its expiry interval is 0 (MQTT 5.0, 3.1.2.11.2). */
export function endConnection(state: State, session: SessionState, effects: EffectList): void {
  detach(state, session);
  afterConnection(state, session, effects);
}

/**
 * Ends several connections. All are detached first, so that a shared subscription does not assign one
 * connection's will message to another that is also closing.
 */
export function loseConnections(state: State, sessions: readonly SessionState[], effects: EffectList): void {
  for (const session of sessions) {
    session.sentThrough = state.head;
    detach(state, session);
  }
  for (const session of sessions) afterConnection(state, session, effects);
}

function afterConnection(state: State, session: SessionState, effects: EffectList): void {
  const after = (seconds: number): number => state.timeMs + state.stretched(seconds * 1000);
  if (session.expirySeconds === 0) {
    endSession(state, session, "session_expired", effects);
    return;
  }
  session.endsAtMs = session.expirySeconds === SESSION_NEVER_EXPIRES ? 0 : after(session.expirySeconds);
  const delaySeconds = session.will?.delaySeconds ?? 0;
  if (delaySeconds === 0) publishWill(state, session, effects);
  else session.willAtMs = after(delaySeconds);
  state.sessions.schedule(session);
}

/**
 * Ends a connection because a new one resumes the same session. The old will message is published unless it
 * has a Will Delay Interval (MQTT-3.1.3-9).
 */
export function replaceConnection(state: State, session: SessionState, effects: EffectList): void {
  session.sentThrough = state.head;
  detach(state, session);
  if (session.will?.delaySeconds === 0) publishWill(state, session, effects);
}

/**
 * Tells the session's node to close the client's connection, and reports `announced` as the reason under
 * `$clients/`. Does nothing if the client is offline.
 */
export function displace(
  state: State,
  session: SessionState,
  reason: DisplacedReason,
  effects: EffectList,
  announced: string = DEPARTURES[reason],
): void {
  const { number, epoch, clientId, owner } = session;
  if (owner === null) return;
  state.presences.noteClient(session, announced);
  const publisher = effects.recordsPublishers ? session.publisher : null;
  const storedOwner = state.clusterVersion >= HANDOVERS_SINCE ? owner : null;
  if (state.clusterVersion >= DEADLINES_SINCE && reason !== "revoked")
    state.endedConnections.displaced(session, storedOwner, publisher, state.timeMs);
  effects.displaced({ session: number, epoch, clientId, owner, reason });
}

/** Deletes a session, and publishes its will message if that is still pending (MQTT 5.0, 3.1.2.5). */
export function endSession(
  state: State,
  session: SessionState,
  reason: SessionEndReason,
  effects: EffectList,
): void {
  if (session.owner !== null) session.sentThrough = state.head;
  detach(state, session);
  state.shares.sessionEnded(session, reason, effects);
  publishWill(state, session, effects);
  if (session.isPersistent && session.subscriptions.length > 0 && state.clusterVersion >= DROPS_SINCE)
    state.discardedSessions.add(session, { reason, endedAt: state.head, endedAtMs: state.timeMs });
  state.passes.end(session);
  state.sessions.delete(session);
}

/** Publishes delayed wills (MQTT 5.0, 3.1.3.2.2) and ends expired sessions. */
export function settleDue(state: State, effects: EffectList): void {
  for (let i = 0; i < DUE_PER_ENVELOPE_MAX; i += 1) {
    const session = state.sessions.takeDue(state.timeMs);
    if (session === undefined) return;
    settle(state, session, effects);
  }
}

/**
 * Publishes the session's will or ends the session, if either is due. Returns whether the session still
 * exists.
 */
export function settle(state: State, session: SessionState, effects: EffectList): boolean {
  const { timeMs } = state;
  if (session.endsAtMs !== 0 && session.endsAtMs <= timeMs) {
    endSession(state, session, "session_expired", effects);
    return false;
  }
  if (session.willAtMs !== 0 && session.willAtMs <= timeMs) {
    session.willAtMs = 0;
    publishWill(state, session, effects);
    state.sessions.touch(session, CHANGED_SESSION);
    state.sessions.schedule(session);
  }
  return true;
}

/**
 * Marks an MQTT session as offline, and stops shared subscriptions from assigning messages to it. Does
 * nothing if it is offline already.
 */
function detach(state: State, session: SessionState): void {
  if (session.owner === null) return;
  state.nodes.get(session.owner.node)?.sessions.delete(session);
  state.sessions.setOwner(session, null);
  session.sinceMs = state.timeMs;
  session.closedAt = state.head;
  state.sessions.touch(session, CHANGED_SESSION | CHANGED_PROGRESS);
  state.shares.offline(session);
}

/**
 * Publishes the session's will message, if any, and removes it from the session (MQTT-3.1.2-8,
 * MQTT-3.1.2-10). One that is no longer authorized is dropped, and one that cannot be stored becomes a dead letter.
 * Both are counted.
 */
function publishWill(state: State, session: SessionState, effects: EffectList): void {
  const { will } = session;
  if (will === null) return;
  state.sessions.setWill(session, null);
  const { identity, clientId, number, publisher } = session;
  const mayPublish =
    !isIdentityRevoked(state, session) &&
    isPermitted(state.access.permissionsOf(identity, clientId), will.topic, clientId);
  // The queue of wills has no place for a refusal, so such a will needs free disk space now.
  if (!mayPublish || (will.refusal !== undefined && effects.lacksCapacity)) {
    state.wills.dropped += 1;
    return;
  }
  if (will.refusal === undefined && mustWait(state, effects)) delayWill(state, session, will);
  else {
    const write = { ...willPublishOf(will, number, state.timeMs), publisher };
    const isPublished = publishOrKeep(state, write, effects, will.refusal);
    state.wills[isPublished ? "published" : "dropped"] += 1;
    if (!isPublished) return;
    effects.willBytes += bodyBytes(will);
  }
  state.endedConnections.willPublished(session, will.topic);
}

/** Removes a session's will message, if any, without publishing it. */
export function discardWill(state: State, session: SessionState): void {
  if (session.will === null) return;
  state.sessions.setWill(session, null);
  state.sessions.touch(session, CHANGED_SESSION);
  state.wills.dropped += 1;
}

/**
 * Returns whether a will message must be queued instead of published now. From cluster version 8, it must in
 * three cases:
 *
 * - The disks are full.
 * - This log entry has already published its maximum bytes of wills. One entry, such as a node's restart, can
 *   trigger the wills of all that node's clients.
 * - Earlier wills are still queued, and must be published first.
 */
function mustWait({ clusterVersion, delays }: State, { lacksCapacity, willBytes }: EffectList): boolean {
  return (
    clusterVersion >= ADMISSION_SINCE &&
    (lacksCapacity || willBytes >= DUE_BYTES_PER_ENVELOPE_MAX || delays.wills.size > 0)
  );
}

/**
 * Queues a will message that cannot be published now, by storing it as a delayed publish that is already due.
 * The session can then be deleted without losing the will. The quota for delayed publishes is not checked,
 * because the will was already in memory.
 */
function delayWill(
  { delays, timeMs }: State,
  { identity, clientId, number }: SessionState,
  will: Will,
): void {
  const { topic, messages, autoCreate, sessionNumber } = willPublishOf(will, number, timeMs);
  const body = {
    identity,
    clientId,
    sessionNumber,
    autoCreate,
    expirySeconds: will.expirySeconds || null,
    messages,
  };
  // Use at least 1, because a due time of 0 means "never".
  delays.put({ dueMs: Math.max(1, timeMs), topic, key: willKeyOf(clientId), body: encodeBody(body) }, body);
}

/**
 * Returns whether the session's credentials have been revoked. A will message that was set with a stolen
 * password must not be published after the password changes.
 */
function isIdentityRevoked({ access, clusterVersion }: State, { identity }: SessionState): boolean {
  return clusterVersion >= REVOCATIONS_SINCE && identity.user !== "" && !access.admits(identity);
}

export function willPublishOf(will: Will, sessionNumber: number, nowMs: number): Publishing {
  const { topic, expirySeconds } = will;
  const expiresAtMs = expirySeconds === 0 ? 0 : nowMs + expirySeconds * 1000;
  return {
    kind: "publish",
    topic,
    messages: [createMessage({ ...will, expiresAtMs })],
    autoCreate: true,
    idempotency: null,
    sessionNumber,
    receipt: null,
    isBrokerInitiated: true,
    isWill: true,
  };
}
