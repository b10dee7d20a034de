/** Warnings about access rule changes that are valid but probably unintended. */

import { JangadaError } from "../../../clients/js/src/base/errors.ts";
import type * as Wire from "../../../clients/js/src/wire.ts";
import { covers, expand, overlap } from "../../base/access/filters.ts";
import { ADMINS, ANONYMOUS, EVERYONE, USERS } from "../../base/access/model.ts";
import { suggestion } from "../../config/nearest.ts";
import { note, noteWarning } from "../base/output.ts";
import { looksShellExpanded, QUOTING_HINT } from "../base/quoting-hint.ts";
import { call } from "../remote/api.ts";
import { isAuthFailure } from "../remote/credentials.ts";
import { isOpen } from "../remote/node-facts.ts";
import { denyRulesTo, findUser, formatGrant, grantsTo } from "./api.ts";
import { subjectsOf } from "./names.ts";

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
    yield "the node is still open, so this has no effect yet; jangada user add admin closes it";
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

type Mistakes = readonly (readonly [isMade: boolean, warning: string])[];

const warningsFor = (mistakes: Mistakes): string[] =>
  mistakes.flatMap(([isMade, text]) => (isMade ? [text] : []));

/** Returns a warning for each common mistake in the filter of a grant or deny rule, such as `*` as a wildcard. */
export function syntaxWarnings(filter: string): readonly string[] {
  return warningsFor([
    [looksShellExpanded(filter), QUOTING_HINT],
    [
      /(^|[/.])(\*+|>)($|[/.])/.test(filter),
      "* and > are plain characters; the wildcards are + (one level) and # (all below)",
    ],
  ]);
}

export function filterWarnings({ to, rights, filter }: Wire.NewGrant): readonly string[] {
  const mistakes: Mistakes = [
    [
      (to === EVERYONE || to === ANONYMOUS) && rights.includes("write") && !filter.includes("%u"),
      `unauthenticated clients may now publish there; ${USERS} are the authenticated clients`,
    ],
    [
      rights.includes("publisher") && rights.length === 1,
      "publisher only shows who published the messages that a client may read; to let it publish, grant write",
    ],
  ];
  return [...syntaxWarnings(filter), ...warningsFor(mistakes)];
}

/** Returns how much of the permissions in `asked` another grant or deny rule concerns. */
function extentOf(rule: Wire.Grant, { to, rights, filter }: Wire.NewGrant): "it" | "a part" | null {
  const expanded = (text: string): string | null => expand(text, to.startsWith("@") ? "%u" : to, "%c");
  const ofRule = expanded(rule.filter);
  const wanted = expanded(filter);
  if (!rights.includes(rule.right) || ofRule === null || wanted === null || overlap(ofRule, wanted) === null)
    return null;
  return covers(ofRule, wanted) ? "it" : "a part";
}

/**
 * After `jangada revoke`, yields a warning for each other grant that still gives the user or group `to` some
 * of the revoked access. For example, revoking read on `a/b` has no effect while read on `a/#` is granted.
 */
export async function* remainingGrantWarnings(base: URL, revoked: Wire.NewGrant): AsyncIterable<string> {
  const { to } = revoked;
  const subjects = subjectsOf(to, (await findUser(base, to))?.groups);
  if (subjects.includes(ADMINS)) yield `${to} still may: ${ADMINS} have every permission`;
  const denied = (await denyRulesTo(base, subjects)).filter((rule) => extentOf(rule, revoked) === "it");
  for (const grant of await grantsTo(base, to === EVERYONE ? [to, ANONYMOUS] : subjects)) {
    const extent = extentOf(grant, revoked);
    if (extent !== null && !denied.some(({ right }) => right === grant.right))
      yield `${extent} is still allowed by the grant ${formatGrant(grant)}`;
  }
}

/**
 * After `jangada grant` or `jangada deny rm`, yields a warning for each deny rule that still keeps the user or
 * group from some of that access.
 */
export async function* denyRuleWarnings(base: URL, allowed: Wire.NewGrant): AsyncIterable<string> {
  const subjects = subjectsOf(allowed.to, (await findUser(base, allowed.to))?.groups);
  if (subjects.includes(ADMINS)) return;
  for (const rule of await denyRulesTo(base, subjects)) {
    const extent = extentOf(rule, allowed);
    if (extent !== null) yield `${extent} is still forbidden by the deny rule ${formatGrant(rule)}`;
  }
}

/** After `jangada user rm`, yields a warning if the user had deny rules, which are not removed with it. */
export async function* keptDenyRuleWarnings(base: URL, name: string): AsyncIterable<string> {
  if ((await denyRulesTo(base, [name])).length > 0)
    yield `the deny rules for ${name} remain, for tokens and later users with that name; jangada deny ls lists them`;
}

export async function* groupWithoutGrantsWarnings(base: URL, group: string): AsyncIterable<string> {
  if (group === ADMINS || (await grantsTo(base, [group])).length > 0) return;
  if ((await denyRulesTo(base, [group])).length === 0)
    yield `${group} has no grants yet${suggestion(group, [ADMINS])}`;
}
