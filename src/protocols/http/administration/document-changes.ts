/**
 * Computes the changes that make the stored access rules match a document. The document may be older than the
 * rules, so it never sets a stored user's password, and never lifts a block.
 */
import { isDeepStrictEqual } from "node:util";
import { quoted as forShell } from "../../../../common/format.ts";
import { type AccessChange, type AccessGrant, ADMINS, NO_LIMITS } from "../../../base/access/model.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { invalid } from "../../../base/errors.ts";
import { limits as accessLimits } from "../../../base/limits/limits.ts";
import { isPasswordHash } from "../../../services/security/passwords.ts";
import { type Plan, sortedGroups, UNKNOWN_PASSWORD } from "../access/changes.ts";
import { type AccessDocument, keyOfGrant, limitsRows, nameOf, withLimits } from "./document.ts";
import { issuerAsListed } from "./issuer-changes.ts";
import { freedNameWarnings, removalOf } from "./user-removal.ts";

type UserRow = AccessDocument["users"][number];

/**
 * The maximum number of token issuers in an access document. It is limited because all their keys are
 * validated in one turn of the event loop.
 */
const ISSUERS_MAX = 10_000;
const WARNINGS_MAX = 20;

const quoted = (name: string): string => JSON.stringify(name.slice(0, accessLimits.accessNameBytesMax));

const staysBlocked = (name: string): string =>
  `${name} stays blocked; only jangada user unblock ${forShell(name)} lifts a block`;

/** Returns the password hash for a user that the cluster does not have, or "" for none. */
function newPassword({ name, passwordHash, hasPassword }: UserRow, withHashes: boolean): string {
  if (!passwordHash) return hasPassword && passwordHash === undefined ? UNKNOWN_PASSWORD : "";
  if (!isPasswordHash(passwordHash))
    throw invalid(`user ${quoted(name)}: passwordHash is no known hash; leave it out and set a password`);
  if (withHashes) return passwordHash;
  throw invalid(
    `user ${quoted(name)} has a password hash, but is not in the cluster and may have been removed; take it out of the document, or add it with --with-hashes (?withHashes=true)`,
  );
}

function userPlan(rules: AccessRules, row: UserRow, withHashes: boolean): Plan {
  const { name, passwordHash, blocked } = row;
  const stored = rules.user(name);
  const groups = sortedGroups(row.groups);
  const losesPassword = passwordHash === null && Boolean(stored?.password);
  const storedGroups = stored?.groups ?? [];
  const hasOtherGroups =
    groups.length !== storedGroups.length || groups.some((group, at) => group !== storedGroups[at]);
  const fields = {
    ...(stored === undefined
      ? { password: newPassword(row, withHashes) }
      : losesPassword && { password: "" }),
    ...(hasOtherGroups && { groups }),
    ...(blocked && !stored?.blocked && { blocked }),
  };
  const warnings = losesPassword ? freedNameWarnings(rules, name) : [];
  if (fields.password === UNKNOWN_PASSWORD)
    warnings.push(`${name} cannot log in until jangada user passwd ${forShell(name)} sets a password`);
  if (stored !== undefined && passwordHash && passwordHash !== stored.password)
    warnings.push(
      `the password hash of ${name} is ignored; only jangada user passwd ${forShell(name)} changes a password`,
    );
  if (stored !== undefined && groups.includes(ADMINS) && !stored.groups.includes(ADMINS))
    warnings.push(`${name} becomes an administrator, because the document has it in ${ADMINS}`);
  if (stored?.blocked && !blocked) warnings.push(staysBlocked(name));
  return { changes: Object.keys(fields).length === 0 ? [] : [{ op: "set-user", name, ...fields }], warnings };
}

function omittedUserPlan(rules: AccessRules, name: string, keepsLimits: boolean): Plan {
  const user = rules.user(name);
  const isOnlyBlock =
    user === undefined || (user.blocked && user.password === "" && user.groups.length === 0);
  return isOnlyBlock ? { changes: [], warnings: [staysBlocked(name)] } : removalOf(rules, user, keepsLimits);
}

function firstWarnings(plans: readonly Plan[], part: string): string[] {
  const all = plans.flatMap(({ warnings }) => warnings);
  const more = all.length - WARNINGS_MAX;
  return more > 0 ? [...all.slice(0, WARNINGS_MAX), `and ${more} more warnings about ${part}`] : all;
}

/**
 * Returns the names in `stored` that are missing from `wanted`, and throws if `wanted` has a duplicate.
 * `part` names the document section for the error message.
 */
function dropped(part: string, stored: readonly string[], wanted: readonly string[]): string[] {
  const names = new Set<string>();
  for (const name of wanted) {
    if (names.has(name)) throw invalid(`${part}: ${quoted(name)} stands twice; keep one`);
    names.add(name);
  }
  return stored.filter((name) => !names.has(name));
}

/**
 * Plans the changes that turn the current access rules into those of a document. Throws `invalid_request`.
 *
 * Users are removed first, which also deletes their grants and limits. If the document still lists those
 * grants or limits, later changes add them back.
 */
export function planOf(rules: AccessRules, document: AccessDocument, withHashes: boolean): Plan {
  const { users, grants, deny, limits, issuers } = document;
  if (issuers.length > ISSUERS_MAX) throw invalid(`issuers: a document has at most ${ISSUERS_MAX}`);
  const limited = new Set(limits.map(({ to }) => to));
  const plans = [
    ...dropped("users", Array.from(rules.users(), nameOf), users.map(nameOf)).map((name) =>
      omittedUserPlan(rules, name, limited.has(name)),
    ),
    ...users.map((row) => userPlan(rules, row, withHashes)),
  ];
  const changes = plans.flatMap((plan) => plan.changes);
  const removed = new Set(changes.flatMap((change) => (change.op === "remove-user" ? change.name : [])));

  const missing = new Map(grants.map((grant) => [keyOfGrant(grant), grant]));
  for (const grant of rules.grants()) {
    if (!removed.has(grant.to) && !missing.delete(keyOfGrant(grant)))
      changes.push({ ...grant, op: "revoke" });
  }
  for (const grant of missing.values()) changes.push({ ...grant, op: "grant" });

  const unlimited = dropped(
    "limits",
    limitsRows(rules).map(({ to }) => to),
    limits.map(({ to }) => to),
  );
  for (const { to, ...given } of [...limits, ...unlimited.map((to) => ({ to }))]) {
    const wanted = withLimits(NO_LIMITS, given);
    const stored = removed.has(to) ? NO_LIMITS : rules.limitsTo(to);
    if (!isDeepStrictEqual(wanted, stored)) changes.push({ op: "set-limits", to, limits: wanted });
  }

  for (const name of dropped("issuers", Array.from(rules.issuers(), nameOf), issuers.map(nameOf)))
    changes.push({ op: "remove-issuer", name });
  const ofIssuers = issuers.map(({ name, ...given }) => issuerAsListed(rules, name, given));
  for (const plan of ofIssuers) changes.push(...plan.changes);

  if (changes.length > 0 && [users, grants, limits, issuers].every(({ length }) => length === 0))
    throw invalid("the document is empty and would remove all users and grants; begin with an export");
  return {
    changes: deny === undefined ? changes : changes.concat(denyRuleChanges(rules, deny)),
    warnings: [
      ...keptDenyRuleWarnings(rules, document),
      ...firstWarnings(ofIssuers, "issuers"),
      ...firstWarnings(plans, "users"),
    ],
  };
}

/** Returns the changes that replace the stored deny rules with `wanted`. */
function denyRuleChanges(rules: AccessRules, wanted: readonly AccessGrant[]): AccessChange[] {
  const changes: AccessChange[] = [];
  const missing = new Map(wanted.map((rule) => [keyOfGrant(rule), rule]));
  for (const rule of rules.denials())
    if (!missing.delete(keyOfGrant(rule))) changes.push({ ...rule, op: "undeny" });
  for (const rule of missing.values()) changes.push({ ...rule, op: "deny" });
  return changes;
}

/** Warns if the cluster has deny rules that a document leaves in place, because it has no `deny` key. */
function keptDenyRuleWarnings(rules: AccessRules, { deny }: AccessDocument): string[] {
  const [stored] = rules.denials();
  if (deny !== undefined || stored === undefined) return [];
  return ["the document has no key deny, so the cluster keeps its deny rules; deny: [] removes them"];
}
