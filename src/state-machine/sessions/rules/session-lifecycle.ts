/** The end of connections and sessions, for every cause: wills, expiry, and the effects that tell the owning node. */
import { ADMISSION_SINCE, DEADLINES_SINCE, REVOCATIONS_SINCE } from "../../behaviour.js";
import { encodeBody } from "../../delays/delay-records.js";
import { willKeyOf } from "../../delays/delays.js";
import { bodyBytes, type DisplacedReason, type EffectList } from "../../effects.js";
import { DUE_BYTES_PER_ENVELOPE_MAX } from "../../needs.js";
import type { State } from "../../state.js";
import { applyPublish, type Publishing } from "../../topics/rules/publish.js";
import { SESSION_NEVER_EXPIRES, type Will } from "../commands.js";
import { CHANGED_PROGRESS, CHANGED_SESSION, type SessionState } from "../session-state.js";

/** Bounds the pause of one envelope; further sessions that are due wait for the next. */
const DUE_PER_ENVELOPE_MAX = 4_096;

/** The reasons under `$clients/` are the codes of the log's lines about departures. */
const DEPARTURES: Readonly<Record<DisplacedReason, string>> = {
  taken_over: "taken_over",
  administrative: "kicked",
  node_down: "node_down",
  revoked: "not_authorized",
};

/** The session's connection ends, and perhaps the session with it (MQTT 5.0, 3.1.2.11.2). */
export function endConnection(state: State, session: SessionState, effects: EffectList): void {
  detach(state, session);
  afterConnection(state, session, effects);
}

/** Ends several connections. All are detached first, so that a share assigns none of their wills to one of them. */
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
    endSession(state, session, effects);
    return;
  }
  session.endsAtMs = session.expirySeconds === SESSION_NEVER_EXPIRES ? 0 : after(session.expirySeconds);
  const delaySeconds = session.will?.delaySeconds ?? 0;
  if (delaySeconds === 0) publishWill(state, session, effects);
  else session.willAtMs = after(delaySeconds);
  state.sessions.schedule(session);
}

/**
 * The connection is replaced by another of the same session, which goes on. Its will is published, unless it was to wait
 * (MQTT-3.1.3-9).
 */
export function replaceConnection(state: State, session: SessionState, effects: EffectList): void {
  session.sentThrough = state.head;
  detach(state, session);
  if (session.will?.delaySeconds === 0) publishWill(state, session, effects);
}

/** Tells the owning node to close the session's connection, if there is one. */
export function displace(
  state: State,
  session: SessionState,
  reason: DisplacedReason,
  effects: EffectList,
): void {
  const { number, epoch, clientId, owner } = session;
  if (owner === null) return;
  state.presences.noteClient(session, DEPARTURES[reason]);
  if (state.behaviour >= DEADLINES_SINCE && reason !== "revoked")
    state.endedConnections.displaced(session, state.timeMs);
  effects.displaced({ session: number, epoch, clientId, owner, reason });
}

/** The session is over: its will is published if that was still to come (MQTT 5.0, 3.1.2.5). */
export function endSession(state: State, session: SessionState, effects: EffectList): void {
  detach(state, session);
  state.shares.offline(session, true);
  publishWill(state, session, effects);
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

/** Publishes the session's will or ends the session, if either is due. Returns whether the session still exists. */
export function settle(state: State, session: SessionState, effects: EffectList): boolean {
  const { timeMs } = state;
  if (session.endsAtMs !== 0 && session.endsAtMs <= timeMs) {
    endSession(state, session, effects);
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

/** Separates the session from its connection. */
function detach(state: State, session: SessionState): void {
  if (session.owner === null) return;
  state.nodes.get(session.owner.node)?.sessions.delete(session);
  state.sessions.setOwner(session, null);
  session.sinceMs = state.timeMs;
  session.closedAt = state.head;
  state.sessions.touch(session, CHANGED_SESSION | CHANGED_PROGRESS);
  state.shares.offline(session, false);
}

/**
 * Publishes the session's will, if it has one, and takes it out of the session (MQTT-3.1.2-8, MQTT-3.1.2-10). One that cannot be
 * published, or that its user may no longer write, is dropped and counted.
 */
function publishWill(state: State, session: SessionState, effects: EffectList): void {
  const { will } = session;
  if (will === null) return;
  state.sessions.setWill(session, null);
  const { login, clientId, number } = session;
  const mayPublish =
    !hasLoginEnded(state, session) && state.access.rightsOf(login, clientId).mayWrite(will.topic, clientId);
  if (mayPublish && mustWait(state, effects)) delayWill(state, session, will);
  else if (
    mayPublish &&
    applyPublish(state, publishOf(will, number, state.timeMs), effects).kind === "published"
  ) {
    state.wills.published += 1;
    effects.willBytes += bodyBytes(will);
  } else {
    state.wills.dropped += 1;
    return;
  }
  state.endedConnections.willPublished(session, will.topic);
}

/** One small command, such as the start of a node, can make every will due. None overtakes another that waits. */
function mustWait({ behaviour, delays }: State, { lacksRoom, willBytes }: EffectList): boolean {
  return (
    behaviour >= ADMISSION_SINCE &&
    (lacksRoom || willBytes >= DUE_BYTES_PER_ENVELOPE_MAX || delays.wills.size > 0)
  );
}

/** The will becomes a delayed publish that is due, so its session can end. It passes the quota, since it only changes its place in memory. */
function delayWill({ delays, timeMs }: State, { login, clientId, number }: SessionState, will: Will): void {
  const { topic, messages, autoCreate, publisher } = publishOf(will, number, timeMs);
  const body = {
    login,
    clientId,
    publisher,
    autoCreate,
    expirySeconds: will.expirySeconds || null,
    messages,
  };
  // A due time of 0 would mean never.
  delays.put({ dueMs: Math.max(1, timeMs), topic, key: willKeyOf(clientId), body: encodeBody(body) }, body);
}

/** The will of a connection with a stolen password must not outlive that password. */
function hasLoginEnded({ access, behaviour }: State, { login }: SessionState): boolean {
  return behaviour >= REVOCATIONS_SINCE && login.user !== "" && !access.admits(login);
}

export function publishOf(will: Will, publisher: number, nowMs: number): Publishing {
  const { topic, payload, contentType, qos, retain, properties, expirySeconds } = will;
  const expiresAtMs = expirySeconds === 0 ? 0 : nowMs + expirySeconds * 1000;
  return {
    kind: "publish",
    topic,
    messages: [{ payload, contentType, qos, retain, properties, expiresAtMs }],
    autoCreate: true,
    idempotency: null,
    publisher,
    receipt: null,
    isOwed: true,
    isWill: true,
  };
}
