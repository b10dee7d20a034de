/** Warnings about access rule changes that are valid but probably unintended. */

import { JangadaError } from "../../../clients/js/src/errors.js";
import type * as Wire from "../../../clients/js/src/wire.js";
import { covers, expand, overlap } from "../../base/access/filters.js";
import { ADMINS, ANONYMOUS, BUILT_IN_GROUPS, EVERYONE, USERS } from "../../base/access/model.js";
import { suggestion } from "../../config/nearest.js";
import { note, noteWarning } from "../base/output.js";
import { looksShellExpanded, QUOTING_HINT } from "../base/quoting-hint.js";
import { call } from "../remote/api.js";
import { isAuthFailure } from "../remote/credentials.js";
import { isOpen } from "../remote/node-facts.js";
import { findUser, formatGrant, grantsTo, usersOf } from "./api.js";
import { subjectsOf } from "./names.js";

type Warnings = AsyncIterable<string> | readonly string[];

/**
 * Prints the warnings that `checks` produce after a change. The change is already committed, so a failed
 * check does not fail the command.
 */
export async function warn(...checks: readonly Warnings[]): Promise<void> {
  try {
    for (const check of checks) for await (const text of check) noteWarning(text);
  } catch (failure) {
    if (!(failure instanceof JangadaError)) throw failure;
    note(`warning: done, but not checked for mistakes (${failure.code})`);
  }
}

export async function* openNodeWarnings(base: URL): AsyncIterable<string> {
  if (await isOpen(base))
    yield "the node is still open, so this has no effect yet; jangada user add NAME closes it";
}

/**
 * Yields a warning if the cluster has a scheduled or delayed message that can no longer be published. That
 * happens, for example, when its sender may no longer write to the topic. Call this after every change that
 * can remove a permission.
 */
export async function* stoppedDelayWarnings(base: URL): AsyncIterable<string> {
  const query = { stopped: true, limit: 1 };
  const { delayed } = await call<Wire.DelayedPage>(base, "GET delayed", { delayed: "array" }, { query });
  const first = delayed.find(({ stopped }) => stopped !== undefined);
  if (first !== undefined)
    yield `some schedules or delayed messages are stopped, such as ${first.key} of ${first.topic}; jangada delayed ls --stopped lists them with the cause`;
}

export async function noteClosed(base: URL, response: { readonly closed: boolean }): Promise<void> {
  if (!response.closed) return;
  note(
    "the cluster is closed now: from now on, clients need credentials and grants, and this cannot be undone. Commands that can read a node's data directory need neither",
  );
  await warn(closingWarnings(base));
}

/**
 * Yields a warning if turning on authentication has blocked delayed messages that anonymous clients scheduled
 * earlier. The CLI asks the node for such messages. If the CLI itself is now denied access, it cannot check,
 * and warns that there may be some.
 */
async function* closingWarnings(base: URL): AsyncIterable<string> {
  try {
    yield* stoppedDelayWarnings(base);
  } catch (failure) {
    if (!isAuthFailure(failure)) throw failure;
    yield "any schedules and delayed messages from before stop until you send them again as an authenticated user; jangada delayed ls --stopped lists them";
  }
}

export async function* unknownNameWarnings(base: URL, name: string): AsyncIterable<string> {
  if (BUILT_IN_GROUPS.includes(name) || (await findUser(base, name)) !== undefined) return;
  const known = new Set(BUILT_IN_GROUPS);
  for await (const user of usersOf(base)) {
    if (user.groups.includes(name)) return;
    for (const one of [user.name, ...user.groups]) known.add(one);
  }
  const missing = name.startsWith("@") ? `no user is in ${name}` : `there is no user ${name}`;
  yield `${missing} yet; until you add one, this counts only for tokens, certificates and responses of a login service with that name${suggestion(name, [...known])}`;
}

export function filterWarnings({ to, rights, filter }: Wire.NewGrant): readonly string[] {
  const mistakes: readonly (readonly [boolean, string])[] = [
    [looksShellExpanded(filter), QUOTING_HINT],
    [
      /(^|[/.])(\*+|>)($|[/.])/.test(filter),
      "* and > are plain characters; the wildcards are + (one level) and # (all below)",
    ],
    [filter.startsWith("$share/"), "a shared subscription needs a grant on its filter, without $share/NAME/"],
    [
      (to === EVERYONE || to === ANONYMOUS) && rights.includes("write") && !filter.includes("%u"),
      `unauthenticated clients may now publish there; ${USERS} are the authenticated clients`,
    ],
    [
      rights.includes("publisher") && rights.length === 1,
      "publisher only shows who published the messages that a client may read; to let it publish, grant write",
    ],
  ];
  return mistakes.flatMap(([isMade, text]) => (isMade ? [text] : []));
}

/**
 * After `jangada revoke`, yields a warning for each other grant that still gives the user or group `to` some
 * of the revoked access. For example, revoking read on `a/b` has no effect while read on `a/#` is granted.
 */
export async function* remainingGrantWarnings(
  base: URL,
  { to, rights, filter }: Wire.NewGrant,
): AsyncIterable<string> {
  const subjects = subjectsOf(to, (await findUser(base, to))?.groups);
  if (subjects.includes(ADMINS)) yield `${to} still may: ${ADMINS} have every permission`;
  const expanded = (text: string): string | null => expand(text, to.startsWith("@") ? "%u" : to, "%c");
  const revoked = expanded(filter);
  for (const grant of await grantsTo(base, to === EVERYONE ? [to, ANONYMOUS] : subjects)) {
    const left = expanded(grant.filter);
    if (!rights.includes(grant.right) || left === null || revoked === null || overlap(left, revoked) === null)
      continue;
    yield `${covers(left, revoked) ? "it" : "a part"} is still allowed by the grant ${formatGrant(grant)}`;
  }
}

export async function* groupWithoutGrantsWarnings(base: URL, group: string): AsyncIterable<string> {
  if (group !== ADMINS && (await grantsTo(base, [group])).length === 0)
    yield `${group} has no grants yet${suggestion(group, [ADMINS])}`;
}
