/** Keeps an operator from giving up the cluster's last administrator by accident. */
import type { IncomingMessage } from "node:http";
import {
  type AccessChange,
  ADMINS,
  adminGroupOf,
  type Identity,
  type User,
} from "../../../base/access/model.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { JangadaError } from "../../../base/errors.ts";
import { settingsOf } from "../../../services/security/issuers.ts";
import { LOCAL_SECRET_PREFIX, OS_USER_HEADER } from "../../../services/security/local-secret.ts";
import { UNKNOWN_PASSWORD } from "../access/changes.ts";
import { type HttpContext, identityOf, isExposed } from "../context.ts";
import { flag } from "../request/query.ts";

export const HOW_TO_ADD_ADMINISTRATOR = `on a node's machine, jangada user add NAME --groups ${ADMINS} adds one`;

export const forceFlag = flag.describe(
  "Makes the change even if it locks the caller out and leaves no administrator.",
);

function isAdministrator({ password, blocked, groups }: User): boolean {
  return password !== "" && password !== UNKNOWN_PASSWORD && !blocked && groups.includes(ADMINS);
}

/** Returns whether a user with a password is an administrator after the changes. */
export function leavesAdministrator(rules: AccessRules, changes: readonly AccessChange[]): boolean {
  const changed = new Map<string, User>();
  for (const change of changes) {
    if (change.op !== "add-user" && change.op !== "set-user" && change.op !== "remove-user") continue;
    const absent = { name: change.name, password: "", groups: [], blocked: false };
    const before = changed.get(change.name) ?? rules.user(change.name) ?? absent;
    changed.set(change.name, change.op === "remove-user" ? absent : { ...before, ...change });
  }
  for (const user of rules.users()) if (!changed.has(user.name) && isAdministrator(user)) return true;
  return [...changed.values()].some(isAdministrator);
}

/** Returns whether a change can end the administrator access of the client with this identity. */
function mayDemote(rules: AccessRules, { by, user, issuer }: Identity, change: AccessChange): boolean {
  if (change.op === "remove-user" || change.op === "set-user" || change.op === "add-user") {
    if (change.name !== user) return false;
    return by === "password" || (change.op !== "remove-user" && Boolean(change.blocked || change.password));
  }
  if ((change.op !== "remove-issuer" && change.op !== "set-issuer") || change.name !== issuer) return false;
  const stored = rules.issuer(issuer);
  if (change.op === "remove-issuer" || stored === undefined) return true;
  const [before, after] = [settingsOf(stored), settingsOf(change)];
  return before.adminGroup !== after.adminGroup || before.groupsClaim !== after.groupsClaim;
}

/**
 * Returns whether the client of an open node may have no access to a data directory. An open node ignores
 * credentials, and the answer only decides whether to ask, so the local secret is not verified.
 */
function mayBeRemote(context: HttpContext, request: IncomingMessage): boolean {
  const { authorization = "", [OS_USER_HEADER]: osUser } = request.headers;
  return isExposed(context, request) && osUser === undefined && !authorization.includes(LOCAL_SECRET_PREFIX);
}

/** Says how the changes would lock the request's sender out, or returns `undefined` if they would not. */
export async function lockoutBy(
  context: HttpContext,
  request: IncomingMessage,
  changes: readonly AccessChange[],
): Promise<string | undefined> {
  const identity = await identityOf(context, request);
  const { access } = context.broker.state;
  if (identity.by === "open") {
    const addsUser = changes.some(({ op }) => op === "add-user" || op === "set-user");
    const addsAdminGroup = changes.some((one) => one.op === "set-issuer" && adminGroupOf(one) !== "");
    if (!addsUser || addsAdminGroup || !mayBeRemote(context, request) || leavesAdministrator(access, changes))
      return undefined;
    return `this turns on authentication, but nobody could log in as an administrator, so the cluster could be managed only on a node's machine; first add the user admin, or one in ${ADMINS}`;
  }
  if (!changes.some((one) => mayDemote(access, identity, one)) || leavesAdministrator(access, changes))
    return undefined;
  return `${identity.user} would no longer be an administrator, and no other user with a password is one, so you would be locked out; first add another administrator`;
}

/** Throws `last_administrator` if the changes would lock the request's sender out, unless `force` is set. */
export async function assertNoLockout(
  context: HttpContext,
  request: IncomingMessage,
  changes: readonly AccessChange[],
  force: boolean,
): Promise<void> {
  const lockout = force ? undefined : await lockoutBy(context, request, changes);
  if (lockout !== undefined)
    throw new JangadaError("last_administrator", `${lockout}, or confirm it with --yes (?force=true)`);
}
