/**
 * Validates user names, group names and access control changes. The state machine's results depend on these
 * checks, so changing a check requires a new cluster version.
 */
import { limits } from "../limits/limits.ts";
import { isPrintable, isTopicFilter, utf8Bytes } from "../topic-names/topic-name.ts";
import { type AccessChange, ANONYMOUS, EVERYONE, LIMIT_NAMES, USERS, type User } from "./model.ts";

const NAME_RULE = `1 to ${limits.accessNameBytesMax} bytes without control characters`;

export function isName(name: string): boolean {
  return (
    name !== "" && name.isWellFormed() && isPrintable(name) && utf8Bytes(name) <= limits.accessNameBytesMax
  );
}

export function isUserName(name: string): boolean {
  return isName(name) && !name.startsWith("@");
}

export function isGroupName(name: string): boolean {
  return isName(name) && name.startsWith("@") && name.length > 1;
}

/**
 * Returns whether `name` is a built-in group whose membership depends only on whether a client is
 * authenticated.
 */
export function isImpliedGroup(name: string): boolean {
  return name === EVERYONE || name === USERS || name === ANONYMOUS;
}

/**
 * Validates an access control change. Returns a human-readable error message, or `null` if the change is
 * valid.
 */
export function problemOfChange(change: AccessChange): string | null {
  switch (change.op) {
    case "add-user":
    case "set-user":
    case "remove-user":
      return problemOfUser(change);
    case "grant":
    case "revoke":
    case "deny":
    case "undeny":
      return problemOfSubject(change.to) ?? problemOfFilter(change.filter);
    case "set-limits":
      return LIMIT_NAMES.every(
        (name) => Number.isSafeInteger(change.limits[name]) && change.limits[name] >= 0,
      )
        ? problemOfSubject(change.to)
        : "a limit is a whole number, or 0 for none";
    case "set-issuer":
    case "remove-issuer":
      return isName(change.name) ? null : `an issuer's name is ${NAME_RULE}`;
    case "set-key":
    case "use-login-service":
      return null;
  }
}

function problemOfUser({ name, groups = [] }: Pick<User, "name"> & Partial<User>): string | null {
  if (!isUserName(name)) return `${quoted(name)} is not a user's name: ${NAME_RULE}, not beginning with @`;
  if (groups.length > limits.groupsPerUserMax)
    return `a user is in at most ${limits.groupsPerUserMax} groups`;
  for (const group of groups) {
    if (!isGroupName(group)) return `${quoted(group)} is not a group's name: ${NAME_RULE}, beginning with @`;
    if (isImpliedGroup(group))
      return `${group} cannot be joined: it is built in, and a client belongs to it depending on whether it is authenticated`;
  }
  return null;
}

function problemOfSubject(name: string): string | null {
  return isUserName(name) || isGroupName(name)
    ? null
    : `${quoted(name)} is not a user or a @group: ${NAME_RULE}`;
}

function problemOfFilter(filter: string): string | null {
  if (isTopicFilter(filter)) return null;
  return `${quoted(filter)} is not a topic filter: '#' only as the last level, '+' only as a whole level`;
}

function quoted(text: string): string {
  return JSON.stringify(text.slice(0, limits.accessNameBytesMax));
}

/**
 * Returns whether an access control change counts as adding a user, a permission or a token issuer. Such
 * changes can be rejected when a size limit is reached or the disk is full. Removing a rule, adding a deny rule
 * or blocking a user returns false, because an administrator must always be able to take access away.
 */
export function addsRule(change: AccessChange): boolean {
  if (change.op === "set-user") return change.blocked !== true;
  return change.op === "add-user" || change.op === "grant" || change.op === "set-issuer";
}
