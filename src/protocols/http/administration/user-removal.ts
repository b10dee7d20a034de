/**
 * Removes users without giving anyone more access. Tokens, certificates and the login service need no stored
 * user, so a client can still log in with a removed name, and would be rid of what the record restricted.
 */
import { quoted } from "../../../../common/format.ts";
import { type AccessChange, NO_LIMITS, revokerOf, type User } from "../../../base/access/model.ts";
import type { AccessRules } from "../../../base/access/rules.ts";
import { JangadaError } from "../../../base/errors.ts";
import { settingsOf } from "../../../services/security/issuers.ts";
import type { Plan } from "../access/changes.ts";
import { type HttpContext, submitted } from "../context.ts";

/** Says why a removed user's name has to be blocked, or returns `undefined` if it does not. */
function whyBlocked(rules: AccessRules, user: User, keepsLimits: boolean): string | undefined {
  const { name, password, groups, blocked } = user;
  if (blocked) return "stays blocked";
  if (password !== "") {
    const issuer = [...rules.issuers()].find((one) => revokerOf(one) === name);
    return issuer && `is blocked, because a token with that name could revoke the tokens of ${issuer.name}`;
  }
  const isLimited = (to: string): boolean => rules.limitsTo(to) !== NO_LIMITS;
  const group = groups.find((one) => isLimited(one) || rules.denialsTo(one).length > 0);
  if (group === undefined && (keepsLimits || !isLimited(name))) return undefined;
  const lost = group === undefined ? "its limits" : `the deny rules and limits of ${group}`;
  return `is blocked, because its token or certificate would otherwise work without ${lost}`;
}

/** Returns who can log in with a name once no password reserves it, as far as the access rules show. */
function claimantOf(rules: AccessRules, name: string): string | undefined {
  const issuer = [...rules.issuers()].find((one) => name.startsWith(settingsOf(one).userPrefix ?? ""));
  if (issuer !== undefined) return `a token of ${issuer.name}`;
  return rules.usesLoginService ? "a user of the login service" : undefined;
}

/** Warns if the name of a user who loses a password becomes available to tokens or the login service. */
export function freedNameWarnings(rules: AccessRules, name: string): string[] {
  const claimant = claimantOf(rules, name);
  if (claimant === undefined) return [];
  return [`${claimant} can now log in as ${name}; jangada user block ${quoted(name)} prevents that`];
}

/** Plans to remove a user. `keepsLimits` is whether the same request gives the name limits again. */
export function removalOf(rules: AccessRules, user: User, keepsLimits = false): Plan {
  const { name } = user;
  const removal = { op: "remove-user", name } as const;
  const why = whyBlocked(rules, user, keepsLimits);
  if (why === undefined)
    return { changes: [removal], warnings: user.password === "" ? [] : freedNameWarnings(rules, name) };
  return {
    changes: [removal, { op: "set-user", name, blocked: true }],
    warnings: [`the name ${name} ${why}; to free it, run jangada user unblock and then jangada user rm`],
  };
}

/**
 * Ends the sessions that removed users opened with a password, so that a later user with the same name cannot
 * inherit them. The state machine does that itself, unless the name's record remains for a block.
 */
export async function endSessionsOfRemoved(
  context: HttpContext,
  changes: readonly AccessChange[],
): Promise<void> {
  const { access, sessions } = context.broker.state;
  const blocked = new Set(
    changes.flatMap((one) => (one.op === "remove-user" && access.user(one.name) ? one.name : [])),
  );
  if (blocked.size === 0) return;
  const clientIds = sessions
    .ofUsers(blocked)
    .flatMap(({ identity, clientId }) => (identity.by === "password" ? clientId : []));
  for (const clientId of clientIds)
    await submitted(context, { kind: "displace-session", clientId, forget: true }).catch((error: unknown) => {
      if (!(error instanceof JangadaError && error.code === "session_not_found")) throw error;
    });
}
