/** Validates changes to the access rules, and describes them in human-readable form. */

import { problemOfChange } from "../../../base/access/check.ts";
import {
  type AccessChange,
  adminGroupOf,
  forbidsDelayed,
  grantsClaimOf,
  type Issuer,
  LIMIT_NAMES,
  revokerOf,
  type User,
} from "../../../base/access/model.ts";
import { invalid } from "../../../base/errors.ts";
import { settingsOf } from "../../../services/security/issuers.ts";

/** The changes that carry out a request, and what its sender should know about them. */
export interface Plan {
  readonly changes: readonly AccessChange[];
  readonly warnings: readonly string[];
}

/**
 * Quotes a name if it is empty, or contains whitespace, a quote, a comma or an unprintable character.
 *
 * The regular expression deliberately searches for a single bad character. A pattern that had to match the
 * entire name would overflow the stack on a name of several megabytes.
 */
export function quoteIfNeeded(text: string): string {
  return text === "" || /[\s",\p{C}]/u.test(text) ? JSON.stringify(text) : text;
}

/** A hash of zeros, which no known password has. It keeps tokens and certificates from using a user's name. */
export const UNKNOWN_PASSWORD = `$sha256$${"A".repeat(43)}`;

function fieldsOf({ password, groups, blocked }: Partial<User>): string {
  const fields: string[] = [];
  if (password === UNKNOWN_PASSWORD) fields.push("unusable password");
  else if (password !== undefined) fields.push(password === "" ? "no password" : "new password");
  if (groups !== undefined)
    fields.push(groups.length === 0 ? "no groups" : `groups ${groups.map(quoteIfNeeded).join(" ")}`);
  if (blocked !== undefined) fields.push(blocked ? "blocked" : "not blocked");
  return fields.join(", ");
}

/** Describes an issuer with those of its settings that decide what its tokens may do. */
function describeIssuer(issuer: Issuer): string {
  const group = adminGroupOf(issuer);
  const claim = grantsClaimOf(issuer);
  const powers: string[] = [];
  if (group !== "") powers.push(`${quoteIfNeeded(group)} are administrators`);
  if (claim !== "") powers.push(`tokens carry grants in ${quoteIfNeeded(claim)}`);
  if (revokerOf(issuer) !== "") powers.push(`${quoteIfNeeded(revokerOf(issuer))} may revoke tokens`);
  if (forbidsDelayed(issuer)) powers.push("no delayed messages");
  const { allowDelayed, sharedUsers } = settingsOf(issuer);
  if (allowDelayed) powers.push("delayed messages may outlive tokens");
  if (sharedUsers) powers.push("shared users");
  return `set issuer ${quoteIfNeeded(issuer.name)}${powers.length > 0 ? `: ${powers.join(", ")}` : ""}`;
}

/** Returns a one-line, human-readable description of an access change. It contains no secrets. */
export function describeAccessChange(change: AccessChange): string {
  switch (change.op) {
    case "add-user":
      return `add user ${quoteIfNeeded(change.name)}: ${fieldsOf(change)}`;
    case "set-user":
      return `set user ${quoteIfNeeded(change.name)}: ${fieldsOf(change)}`;
    case "set-issuer":
      return describeIssuer(change);
    case "remove-user":
    case "remove-issuer":
      return `${change.op.replace("-", " ")} ${quoteIfNeeded(change.name)}`;
    case "grant":
    case "revoke":
    case "deny":
    case "undeny": {
      const verb = change.op === "undeny" ? "remove deny" : change.op;
      return `${verb} ${quoteIfNeeded(change.to)} ${change.right} ${quoteIfNeeded(change.filter)}`;
    }
    case "set-limits": {
      const set = LIMIT_NAMES.filter((name) => change.limits[name] !== 0);
      return `limit ${quoteIfNeeded(change.to)}: ${set.map((name) => `${name} ${change.limits[name]}`).join(", ") || "none"}`;
    }
    case "set-key":
      return "make the key for cookies";
    case "use-login-service":
      return "use a login service";
  }
}

/** Sorts and deduplicates group names, which is the form in which the replicated state stores them. */
export function sortedGroups(groups: readonly string[]): string[] {
  return [...new Set(groups)].sort();
}

/**
 * The maximum length of a change's description in an error message. An invalid change can be as long as the
 * request body.
 */
const DESCRIPTION_LENGTH_MAX = 1_000;

/** Throws `invalid_request` for the first change that is not valid. */
export function assertApplicable(changes: readonly AccessChange[]): void {
  for (const change of changes) {
    const problem = problemOfChange(change);
    if (problem === null) continue;
    throw invalid(
      changes.length > 1
        ? `${problem} (${describeAccessChange(change).slice(0, DESCRIPTION_LENGTH_MAX)})`
        : problem,
    );
  }
}
