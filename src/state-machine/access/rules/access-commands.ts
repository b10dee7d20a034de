/**
 * Applies changes to the access rules. A change takes effect on all sessions, connected or offline, at the
 * same stream position.
 */

import { addsRule, problemOfChange } from "../../../base/access/check.ts";
import type { AccessChange, AccessGrant } from "../../../base/access/model.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { limits } from "../../../base/limits/limits.ts";
import { dropDelaysOf } from "../../delays/rules/delay-commands.ts";
import { type CommandResult, DONE, type EffectList } from "../../effects.ts";
import { SAFE_ACCESS_SINCE } from "../../replay-rules.ts";
import { displace, endSession, loseConnections } from "../../sessions/rules/session-lifecycle.ts";
import { restrictToPermissions } from "../../sessions/rules/subscription-commands.ts";
import type { SessionState } from "../../sessions/session-state.ts";
import type { State } from "../../state.ts";
import type { ChangeAccessCommand, LogOutCommand } from "../commands.ts";

export function applyChangeAccess(
  state: State,
  { changes }: ChangeAccessCommand,
  effects: EffectList,
): CommandResult {
  const refusal = validateAccessChanges(state, changes);
  if (refusal !== null || changes.length === 0) return refusal ?? DONE;
  const users = state.access.advance(changes);
  for (const change of changes) state.accessRecords.touch(change);
  const removed = new Set(changes.flatMap((change) => (change.op === "remove-user" ? [change.name] : [])));
  dropDelaysOf(state, removed);
  for (const accessChanged of state.hooks.accessChanged) accessChanged(state, removed, effects);
  const sessions =
    users === null
      ? state.sessions.page(0, Number.POSITIVE_INFINITY).filter(mayBeAffected)
      : state.sessions.ofUsers(users);
  // Apply the new permissions to all sessions before disconnecting any client. A disconnect may publish a
  // will message, which must not reach a session that has just lost permission to read it.
  const revoked = sessions.filter((session) => !mayStayConnected(state, session) && session.owner !== null);
  for (const session of revoked) displace(state, session, "revoked", effects);
  loseConnections(state, revoked, effects);
  for (const session of sessions) {
    const { by, user } = session.identity;
    // End the sessions of removed users, so that a new user with the same name cannot inherit them.
    if (by === "password" && !session.isOver && state.access.user(user) === undefined)
      endSession(state, session, "session_removed", effects);
  }
  return DONE;
}

export function applyLogOut(state: State, { user, cookie, expiresAtMs }: LogOutCommand): CommandResult {
  const { access, accessRecords, dateMs } = state;
  if (access.logouts.of(user)?.recent.some((logout) => logout.cookie === cookie)) return DONE;
  for (const expired of access.logouts.expire(dateMs)) accessRecords.touchLogouts(expired);
  access.logOut(user, cookie, expiresAtMs);
  accessRecords.touchLogouts(user);
  return DONE;
}

/** Returns false for an offline session from when access control was off, to which no rule applies yet. */
function mayBeAffected({ owner, identity }: SessionState): boolean {
  return owner !== null || identity.by !== "open";
}

/** Restricts the session to its current permissions, and returns whether its connection may stay open. */
function mayStayConnected(state: State, session: SessionState): boolean {
  // A blocked user's session keeps collecting messages, like an offline one, because the block may be lifted.
  const isBlocked = state.access.user(session.identity.user)?.blocked === true;
  if (isBlocked && state.clusterVersion >= SAFE_ACCESS_SINCE) return false;
  // Restrict the session's subscriptions to what its user may read. Skip a session from when access control
  // was off ("open"): it has no user yet, and must keep its undelivered messages until a user resumes it.
  const hasLost = session.identity.by !== "open" && restrictToPermissions(state, session);
  return !hasLost && state.access.admits(session.identity);
}

function validateAccessChanges({ access }: State, changes: readonly AccessChange[]): CommandResult | null {
  let added = 0;
  for (const change of changes) {
    const detail = problemOfChange(change);
    if (detail !== null) return { kind: "failed", code: "invalid_request", detail };
    if (change.op === "add-user" && access.user(change.name) !== undefined)
      return { kind: "failed", code: "user_exists" };
    if (isAddition(change)) added += 1;
  }
  const isFull = added > 0 && access.size + added > limits.accessRulesMax;
  if (isFull || hasTooManyGrants(access, changes)) return { kind: "failed", code: "access_full" };
  const crowded = subjectWithTooManyDenials(access, changes);
  if (crowded === undefined) return null;
  const detail = `${crowded} would have more than ${limits.denialsPerSubjectMax} deny rules; combine them with wildcards`;
  return { kind: "failed", code: "access_full", detail };
}

/** Returns whether a change counts against the limits on the number and the memory of access rules. */
export function isAddition(change: AccessChange): boolean {
  return addsRule(change) || change.op === "deny";
}

function subjectWithTooManyDenials(
  access: AccessRules,
  changes: readonly AccessChange[],
): string | undefined {
  const after = new Map<string, Set<string>>();
  const keyOf = ({ right, filter }: AccessGrant): string => `${right} ${filter}`;
  for (const change of changes) {
    if (change.op !== "deny" && change.op !== "undeny") continue;
    const rules = after.getOrInsertComputed(change.to, () => new Set(access.denialsTo(change.to).map(keyOf)));
    if (change.op === "deny") rules.add(keyOf(change));
    else rules.delete(keyOf(change));
  }
  return [...after].find(([, rules]) => rules.size > limits.denialsPerSubjectMax)?.[0];
}

function hasTooManyGrants(access: AccessRules, changes: readonly AccessChange[]): boolean {
  const counts = new Map<string, number>();
  return changes.some((change) => {
    if (change.op !== "grant") return false;
    const count = (counts.get(change.to) ?? access.grantsTo(change.to).length) + 1;
    counts.set(change.to, count);
    return count > limits.grantsPerSubjectMax;
  });
}
