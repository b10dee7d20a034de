/** Checks changes of access and puts them into words. */

import { problemOfChange } from "../../../base/access/check.js";
import { type AccessChange, adminGroupOf, LIMIT_NAMES, type User } from "../../../base/access/model.js";
import { invalid } from "../../../base/errors.js";

/** Quoted where it could be misread. It searches, because matching all of a name of megabytes overflows the stack. */
function word(text: string): string {
  return text === "" || /[\s",\p{C}]/u.test(text) ? JSON.stringify(text) : text;
}

function fieldsOf({ password, groups, blocked }: Partial<User>): string {
  const fields: string[] = [];
  if (password !== undefined) fields.push(password === "" ? "no password" : "new password");
  if (groups !== undefined)
    fields.push(groups.length === 0 ? "no groups" : `groups ${groups.map(word).join(" ")}`);
  if (blocked !== undefined) fields.push(blocked ? "blocked" : "not blocked");
  return fields.join(", ");
}

/** One line for people, without a secret. */
export function wordsOf(change: AccessChange): string {
  switch (change.op) {
    case "add-user":
      return `add user ${word(change.name)}: ${fieldsOf(change)}`;
    case "set-user":
      return `set user ${word(change.name)}: ${fieldsOf(change)}`;
    case "set-issuer": {
      const group = adminGroupOf(change);
      return `set issuer ${word(change.name)}${group && `: ${word(group)} are administrators`}`;
    }
    case "remove-user":
    case "remove-issuer":
      return `${change.op.replace("-", " ")} ${word(change.name)}`;
    case "grant":
    case "revoke":
      return `${change.op} ${word(change.to)} ${change.right} ${word(change.filter)}`;
    case "set-limits": {
      const set = LIMIT_NAMES.filter((name) => change.limits[name] !== 0);
      return `limit ${word(change.to)}: ${set.map((name) => `${name} ${change.limits[name]}`).join(", ") || "none"}`;
    }
    case "set-key":
      return "make the key for cookies";
    case "use-login-service":
      return "use a login service";
  }
}

/** The form in which the state stores groups. */
export function sortedGroups(groups: readonly string[]): string[] {
  return [...new Set(groups)].sort();
}

/** A change that is not valid may be as long as the body. */
const WORDS_LENGTH_MAX = 1_000;

/** Throws `invalid_request` for the first change that is not valid. */
export function assertValid(changes: readonly AccessChange[]): void {
  for (const change of changes) {
    const problem = problemOfChange(change);
    if (problem === null) continue;
    throw invalid(
      changes.length > 1 ? `${problem} (${wordsOf(change).slice(0, WORDS_LENGTH_MAX)})` : problem,
    );
  }
}
