/** Checks changes of access, puts them into words and commits them. */
import { randomBytes } from "node:crypto";
import type { IncomingMessage } from "node:http";
import { setImmediate as nextTurn } from "node:timers/promises";
import { problemOfChange } from "../../../access/check.js";
import { type AccessChange, LIMIT_NAMES, type User } from "../../../access/model.js";
import { JangadaError } from "../../../errors.js";
import { type HttpContext, submitted } from "../context.js";
import { assertMet } from "./requirement.js";

const KEY_BYTES = 32;

/** Quoted where it could be misread. */
function word(text: string): string {
  return /^[^\s",\p{C}]+$/u.test(text) ? text : JSON.stringify(text);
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
    case "remove-user":
    case "set-issuer":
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
  }
}

/** The form in which the state stores groups. */
export function sortedGroups(groups: readonly string[]): string[] {
  return [...new Set(groups)].sort();
}

/** Throws `invalid_request` for the first change that is not valid. */
export function assertValid(changes: readonly AccessChange[]): void {
  for (const change of changes) {
    const problem = problemOfChange(change);
    if (problem === null) continue;
    throw new JangadaError(
      "invalid_request",
      changes.length > 1 ? `${problem} (${wordsOf(change)})` : problem,
    );
  }
}

/** The change that gives the cluster its key for cookies, if it has none. */
function missingKey({ broker }: HttpContext): readonly AccessChange[] {
  return broker.access.key === ""
    ? [{ op: "set-key", key: randomBytes(KEY_BYTES).toString("base64url") }]
    : [];
}

/** Commits all changes or none. `closed` says whether they closed the cluster. */
export async function commit(
  context: HttpContext,
  request: IncomingMessage,
  changes: readonly AccessChange[],
): Promise<{ readonly closed: boolean }> {
  const { audit, broker, gate, guard } = context;
  // Each step takes tenths of a second for a large document, and heartbeats have to get through in between.
  await nextTurn();
  assertValid(changes);
  if (changes.length === 0) return { closed: false };
  audit.note(request, changes.map(wordsOf));
  await nextTurn();
  // Hashing a password takes long enough for the caller to lose the right.
  await guard.admit(request, (login) => assertMet(gate, login, "admin"));
  const wasClosed = broker.access.isClosed;
  await submitted(context, { kind: "change-access", changes: [...missingKey(context), ...changes] });
  return { closed: !wasClosed && broker.access.isClosed };
}
