/** Applies the session commands: connect, disconnect, takeover of a client id, and delivery progress. */
import { type Identity, OPEN_IDENTITY } from "../../../base/access/model.ts";
import type { Envelope } from "../../command.ts";
import { willKeyOf } from "../../delays/delays.ts";
import { publishOnce } from "../../delays/rules/delay-commands.ts";
import { type CommandResult, DISPLACED, DONE, type EffectList, isSameOwner, LATE } from "../../effects.ts";
import { DUE_BYTES_PER_ENVELOPE_MAX } from "../../needs.ts";
import {
  ADMISSION_SINCE,
  CORRECTIONS_SINCE,
  DROPS_SINCE,
  INFLIGHT_TABLE_SINCE,
  REVOCATIONS_SINCE,
} from "../../replay-rules.ts";
import { connectedSession, type State } from "../../state.ts";
import type {
  CloseSessionCommand,
  DisplaceSessionCommand,
  OpenSessionCommand,
  ProgressCommand,
  ReauthenticateCommand,
  ReleaseCommand,
  SessionProgress,
} from "../commands.ts";
import { passOf } from "../delivery-progress.ts";
import { CHANGED_PROGRESS, CHANGED_SESSION, ownedWill, type SessionState } from "../session-state.ts";
import { willBytesOf } from "../sessions.ts";
import { ensureNode } from "./node-commands.ts";
import { displace, endConnection, endSession, replaceConnection, settle } from "./session-lifecycle.ts";
import { forgetPassed, restrictToPermissions } from "./subscription-commands.ts";

const FOREIGN_SESSION: CommandResult = Object.freeze({
  kind: "failed",
  code: "not_authorized",
  detail:
    "the client id has a session of another user, or one with subscriptions that no grant allows: choose another id, grant those topics, or remove the session with `jangada sessions rm`",
});

const OVERTAKEN: CommandResult = Object.freeze({
  kind: "failed",
  code: "not_ready",
  detail: "this CONNECT was held up, and a later one with the same client id came first",
});
const TOO_MANY_WILLS: CommandResult = Object.freeze({
  kind: "failed",
  code: "overloaded",
  detail:
    "the will of this client's last connection has to come first, and too many wills are being published; connect again",
});
/**
 * A CONNECT is rejected as outdated if a connection with the same client id arrived more than this much
 * later. The value exceeds the clock difference between nodes, so that a newer CONNECT does not look
 * outdated. It is below any client's retry delay, so that an abandoned CONNECT cannot displace its own retry.
 */
const ARRIVAL_SLACK_MS = 500;

/**
 * Opens or resumes a session for a new connection. It implements one connection per client id (MQTT-3.1.4-3),
 * Session Present (MQTT-3.2.2-2, 3.2.2-3) and Clean Start (MQTT-3.1.2-4 to 3.1.2-6).
 */
export function applyOpen(
  state: State,
  command: OpenSessionCommand,
  effects: EffectList,
  envelope: Envelope,
): CommandResult {
  const { clientId, identity = OPEN_IDENTITY, arrivedMs = state.timeMs } = command;
  // Register the submitting node before looking up the client's session. If the node has restarted,
  // registering it closes its old connections, which may delete that very session.
  const node = ensureNode(state, envelope.origin, envelope.incarnation, effects);
  const known = state.sessions.byClientId(clientId);
  if (!state.access.admits(identity))
    return { kind: "failed", code: identity.user === "" ? "login_required" : "login_failed" };
  if (known !== undefined && !mayTake(state, known, identity, command.cleanStart)) return FOREIGN_SESSION;
  // Reject a CONNECT whose arrival time is in the future, which happens if the cluster's clock restarted from
  // an earlier time while it was queued. It would look newer than any connection that the client has made
  // since, and would wrongly take that connection over.
  if (arrivedMs > state.timeMs + 2 * ARRIVAL_SLACK_MS) return LATE;
  const knownSinceMs = known?.owner ? known.sinceMs : (known?.createdAtMs ?? 0);
  const isSameClock = isSameOwner(known?.owner ?? null, node.owner);
  const throughMs = isSameClock ? arrivedMs + ARRIVAL_SLACK_MS : takesThroughMs(state, command, envelope);
  if (knownSinceMs > throughMs) return OVERTAKEN;
  if (exceedsLimits(state, command, known)) return { kind: "failed", code: "too_many_sessions" };
  const hasPendingWill = (known?.will ?? null) !== null || state.delays.wills.has(willKeyOf(clientId));
  if (
    hasPendingWill &&
    effects.willBytes >= DUE_BYTES_PER_ENVELOPE_MAX &&
    state.clusterVersion >= ADMISSION_SINCE
  )
    return TOO_MANY_WILLS;
  // Force a clean start if the session belongs to another user, so that a client never inherits that user's
  // subscriptions and messages.
  const cleanStart = command.cleanStart || (known !== undefined && isOfAnother(known, identity));
  const present = known && takeOver(state, known, { ...command, cleanStart }, effects);
  publishWaitingWill(state, clientId, effects);
  const session = present ?? createSession(state, command, arrivedMs);
  state.sessions.setIdentity(session, identity);
  restrictToPermissions(state, session);
  session.epoch += 1;
  session.expirySeconds = command.expirySeconds;
  session.endsAtMs = 0;
  session.willAtMs = 0;
  session.sinceMs = arrivedMs;
  session.openedAt = state.head;
  state.sessions.setOwner(session, node.owner);
  node.sessions.add(session);
  state.sessions.setWill(session, command.will && ownedWill(command.will));
  state.sessions.touch(session, CHANGED_SESSION);
  state.shares.online(session);
  state.presences.noteClient(session, null, { makesTopic: command.withoutTopic !== true });
  return { kind: "opened", session: session.number, epoch: session.epoch, present: present !== undefined };
}

function createSession(state: State, command: OpenSessionCommand, createdAtMs: number): SessionState {
  const { clusterVersion, head } = state;
  const isPersistent = command.expirySeconds > 0;
  const session = state.sessions.create(command.clientId, isPersistent, createdAtMs, head);
  if (isPersistent && clusterVersion >= INFLIGHT_TABLE_SINCE) session.setInflight(0, []);
  if (clusterVersion < DROPS_SINCE) return session;
  if (isPersistent) session.startedAt = head;
  else session.lacksExpiry = !command.cleanStart;
  state.discardedSessions.noteSuccessor(command.clientId, head);
  return session;
}

/**
 * Returns the latest time at which a client's existing connection may have begun for this CONNECT to replace
 * it. This keeps a delayed CONNECT from closing a newer connection on another node.
 *
 * The nodes' clocks can differ, so the result is the later of two estimates:
 * - When the CONNECT arrived, allowing for the clock difference. This is not used after a leader change, when
 *   the difference is unknown.
 * - The timestamp of the last log entry that the CONNECT's node had seen, but no later than the arrival. From
 *   cluster version 8, no tolerance is added, because entries with close timestamps can be a whole outage
 *   apart.
 */
function takesThroughMs(state: State, command: OpenSessionCommand, { deadline }: Envelope): number {
  const { arrivedMs = state.timeMs, seenMs = arrivedMs } = command;
  const aheadMs = deadline?.hasOutlivedLeader ? Number.POSITIVE_INFINITY : state.lagMs;
  const slackMs = state.clusterVersion >= CORRECTIONS_SINCE ? 0 : ARRIVAL_SLACK_MS;
  return Math.max(Math.min(seenMs, arrivedMs) + slackMs, arrivedMs - aheadMs + ARRIVAL_SLACK_MS);
}

/**
 * When a client reconnects, publishes its previous will message if that is still queued, for example because
 * the disks were full. Otherwise the old "offline" message would follow the new connection's "online". The
 * node already checked for disk space when it accepted the CONNECT.
 */
function publishWaitingWill(state: State, clientId: string, effects: EffectList): void {
  const waiting = state.delays.wills.get(willKeyOf(clientId));
  if (waiting === undefined) return;
  effects.willBytes += waiting.payloadBytes;
  publishOnce(state, waiting, effects);
}

function isOfAnother(known: SessionState, identity: Identity): boolean {
  return known.identity.user !== "" && known.identity.user !== identity.user;
}

/**
 * Returns whether a connecting client may replace `known`, another user's session with the same client id.
 * From cluster version 6, it may if that user is blocked or removed, or if the client id equals the
 * connecting client's own user name. Without this rule, any user could lock a device out forever, by leaving
 * a persistent session under the device's client id.
 */
function mayEvict(state: State, known: SessionState, identity: Identity): boolean {
  if (state.clusterVersion < REVOCATIONS_SINCE) return false;
  const isBlockedOrGone = state.access.subjectsOf(known.identity).length === 0;
  return isBlockedOrGone || identity.user === known.clientId;
}

function mayTake(state: State, known: SessionState, identity: Identity, cleanStart: boolean): boolean {
  if (known.identity.user !== "") return !isOfAnother(known, identity) || mayEvict(state, known, identity);
  // The session belongs to no user, so anyone may take it over. Otherwise an anonymous client could lock a
  // real device out by connecting first with the device's client id. The exception, checked below, is a
  // session that has subscriptions and dates from before access control was turned on (`by` is "open").
  if (known.identity.by !== "open" || known.subscriptions.length === 0) return true;
  // This session was created before access control was turned on, so it has no owner. Use the client's read
  // permissions to decide whether it may resume the session, since queued messages that it may not read would
  // be lost. An anonymous client needs permission for all of the subscriptions, and a logged-in user for any
  // part of one.
  const permissions = state.access.permissionsOf(identity, known.clientId);
  if (identity.user === "") return known.subscriptions.every(({ filter }) => permissions.mayRead(filter));
  return cleanStart || known.subscriptions.some(({ filter }) => permissions.within(filter)?.length !== 0);
}

function exceedsLimits(state: State, command: OpenSessionCommand, known: SessionState | undefined): boolean {
  const { sessions } = state;
  if (known === undefined && sessions.size >= state.sessionsMax) return true;
  const present = willBytesOf(known?.will ?? null);
  const added = willBytesOf(command.will);
  return added > present && sessions.willBytes - present + added > state.willBytesMax;
}

/**
 * Ends the session's earlier connection. Returns the session if it can be resumed, `undefined` if it has
 * ended.
 */
function takeOver(
  state: State,
  known: SessionState,
  { cleanStart, isOwnerUnreachable }: OpenSessionCommand,
  effects: EffectList,
): SessionState | undefined {
  if (!settle(state, known, effects)) return undefined;
  if (known.owner !== null && !isOwnerUnreachable) state.shares.blame(known);
  displace(state, known, "taken_over", effects, isOwnerUnreachable && "node_down");
  if (cleanStart || known.expirySeconds === 0) {
    endSession(state, known, cleanStart ? "clean_start" : "session_expired", effects);
    return undefined;
  }
  if (known.owner !== null) replaceConnection(state, known, effects);
  return known;
}

export function applyClose(state: State, command: CloseSessionCommand, effects: EffectList): CommandResult {
  state.endedConnections.closed(command.session, command.epoch);
  const session = connectedSession(state, command);
  if (session === undefined) return DISPLACED;
  if (!command.withWill) state.sessions.setWill(session, null);
  // A session that began with an expiry of 0 cannot get one at DISCONNECT (MQTT 5.0, 3.14.2.2.2).
  if (command.expirySeconds !== null && session.expirySeconds > 0)
    session.expirySeconds = command.expirySeconds;
  session.sentThrough = Math.max(session.sentThrough, Math.min(command.sentThrough, state.head));
  state.presences.noteClient(session, command.reason ?? "connection_lost", {
    clientReason: command.clientReason,
  });
  state.shares.blame(session, command.blamed && new Set(command.blamed));
  endConnection(state, session, effects);
  return DONE;
}

/** Replaces a connection's identity. Its subscriptions, its groups and its will then follow the new permissions. */
export function applyReauthenticate(state: State, command: ReauthenticateCommand): CommandResult {
  const { identity } = command;
  const session = connectedSession(state, command);
  if (session === undefined) return DISPLACED;
  if (identity.user !== session.identity.user) return { kind: "failed", code: "not_authorized" };
  if (!state.access.admits(identity)) return { kind: "failed", code: "login_failed" };
  state.sessions.setIdentity(session, identity);
  restrictToPermissions(state, session);
  state.sessions.touch(session, CHANGED_SESSION);
  state.shares.identityChanged(session);
  return DONE;
}

export function applyDisplace(
  state: State,
  command: DisplaceSessionCommand,
  effects: EffectList,
): CommandResult {
  const session = state.sessions.byClientId(command.clientId);
  if (session === undefined || !settle(state, session, effects)) {
    return { kind: "failed", code: "session_not_found" };
  }
  const wasConnected = session.owner !== null;
  displace(state, session, "administrative", effects);
  session.sentThrough = wasConnected ? state.head : session.sentThrough;
  if (command.forget) endSession(state, session, "session_removed", effects);
  else if (wasConnected) endConnection(state, session, effects);
  return DONE;
}

/**
 * Applies delivery progress reports, and skips those from a replaced connection. The session need not be
 * connected, because an acknowledgement stays valid after a disconnect.
 */
export function applyProgress(state: State, command: ProgressCommand): CommandResult {
  for (const entry of command.entries) {
    const session = state.sessions.byNumber(entry.session);
    if (session?.epoch !== entry.epoch) continue;
    if (entry.inflight !== undefined && session.isPersistent) {
      session.setInflight(entry.source, entry.inflight.exchanges);
      state.sessions.touch(session, CHANGED_PROGRESS);
    }
    if (entry.source === 0) takeLive(state, session, entry);
    else if (!takePass(state, session, entry)) {
      state.shares.progress(session, entry);
    }
  }
  return DONE;
}

function takeLive(state: State, session: SessionState, entry: SessionProgress): void {
  if (!session.isPersistent) return;
  const through = Math.min(entry.through, state.head);
  session.sentThrough = Math.max(session.sentThrough, Math.min(entry.sentThrough, state.head));
  const inflightThrough = Math.min(entry.inflight?.through ?? 0, state.head);
  session.live.take({ through, inflightThrough, received: entry.received, done: entry.done });
  if (entry.drops !== undefined) for (const drop of entry.drops) state.sessions.noteDrop(session, drop);
  state.sessions.touch(session, CHANGED_PROGRESS);
  forgetPassed(state, session);
}

/**
 * Applies a client's acknowledgements of the retained messages that it was sent after a SUBSCRIBE. Returns
 * false if `entry` does not belong to any such unfinished delivery of the session.
 */
function takePass(state: State, session: SessionState, entry: SessionProgress): boolean {
  const pass = passOf(session.passes, entry.source);
  if (pass === undefined) return false;
  pass.take({ ...entry, inflightThrough: entry.inflight?.through ?? 0 });
  if (pass.through >= pass.asOf) state.passes.finish(session, pass);
  state.sessions.touch(session, CHANGED_PROGRESS);
  return true;
}

/** Handles a PUBREL, which frees the packet identifier for another message (MQTT 5.0, 4.3.3). */
export function applyRelease(state: State, command: ReleaseCommand): CommandResult {
  const session = connectedSession(state, command);
  if (session === undefined) return DISPLACED;
  if (session.releaseIncoming(command.packetId)) state.sessions.touch(session, CHANGED_PROGRESS);
  return DONE;
}
