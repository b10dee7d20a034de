/** Extracts the user, groups, grants and expiry from the claims of a token whose signature has been verified. */
import type { JWTPayload } from "jose";
import { isGroupName, isUserName } from "../../base/access/check.ts";
import { BUILT_IN_GROUPS, type Identity, type OwnGrants } from "../../base/access/model.ts";
import { JangadaError } from "../../base/errors.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import { asGroup, type IssuerSettings } from "./issuers.ts";
import { grantListSchema, isOversized, ownGrantsOf } from "./own-grants.ts";
import { tokenFactsOf } from "./revoke-tokens.ts";
import { isRecord } from "./token-keys.ts";

export type Bearer = Pick<
  Identity,
  "user" | "groups" | "grants" | "expiresAtMs" | "keyId" | "token" | "groupsAsOf"
>;

/**
 * The claims whose value is a space-separated list. In any other claim, a space is part of the group name.
 */
const SCOPE_CLAIMS = ["scope", "scp"];
/**
 * The largest accepted `exp` claim, which is in the year 5138. An `exp` mistakenly given in milliseconds
 * exceeds it, and would otherwise make the token valid forever.
 */
const EXP_MAX = 1e11;
/**
 * Maps a claim that can hold the user name to the claims that state whether the issuer has verified its
 * value. `xms_edov` is specific to Microsoft Entra.
 */
const VERIFIED_BY: ReadonlyMap<string, { readonly what: string; readonly flags: readonly string[] }> =
  new Map([
    ["email", { what: "an email address", flags: ["email_verified", "xms_edov"] }],
    ["phone_number", { what: "a phone number", flags: ["phone_number_verified"] }],
  ]);

export function badToken(cause: string): JangadaError {
  return new JangadaError("login_failed", `the token ${cause}`);
}

/**
 * Throws `login_failed` unless the token is intended for `audience`. Cognito's access tokens have no `aud`,
 * so `client_id` is checked instead. A token that has `aud` is valid only for those audiences, whichever
 * client obtained it.
 */
export function checkAudience(claims: JWTPayload, audience: string): void {
  const named = claims.aud === undefined ? [claims["client_id"]] : [claims.aud].flat();
  if (named.includes(audience)) return;
  const otherwise = claims.aud === undefined ? ', or as its "client_id"' : "";
  throw badToken(`must have ${JSON.stringify(audience)} in "aud"${otherwise}`);
}

/**
 * Returns the user, groups, grants and expiry in a token's claims. Throws `login_failed` if the claims are not
 * acceptable.
 */
export function bearerOf(claims: JWTPayload, settings: IssuerSettings): Bearer {
  const { userClaim = "sub", groupsClaim, grantsClaim, userPrefix = "", adminGroup } = settings;
  const { exp = 0 } = claims;
  if (exp > EXP_MAX)
    throw badToken('has an "exp" too far ahead; it counts seconds since 1970, not milliseconds');
  const name = claimAt(claims, userClaim);
  const user =
    (typeof name === "string" && name !== "") || Number.isSafeInteger(name) ? `${userPrefix}${name}` : "";
  if (!isUserName(user)) throw badToken(`has no valid user name in ${JSON.stringify(userClaim)}`);
  const { what, flags = [] } = VERIFIED_BY.get(userClaim) ?? {};
  const denial = flags.find((flag) => isNo(claims[flag]));
  if (denial !== undefined) throw badToken(`has ${what} that its issuer has not verified ("${denial}")`);
  const groups = groupsClaim === undefined ? [] : conferredGroups(namesIn(claims, groupsClaim), adminGroup);
  const bearer = {
    user,
    groups,
    expiresAtMs: Math.floor(exp * 1_000),
    token: tokenFactsOf(claims),
    ...(groupsClaim !== undefined && hasGroupsElsewhere(claims, groupsClaim) && { groupsAsOf: 0 }),
  };
  return grantsClaim === undefined ? bearer : { ...bearer, grants: grantsIn(claims, grantsClaim, groups) };
}

/**
 * Returns the grants in a claim, which has the format and the limits of a login service's `grants`. A token
 * without the claim has none. Throws `login_failed` if the claim is malformed or too large.
 */
function grantsIn(claims: JWTPayload, claim: string, groups: readonly string[]): OwnGrants {
  const invalid = (cause: string): JangadaError =>
    badToken(`has an invalid ${JSON.stringify(claim)} claim: ${cause}`);
  const checked = grantListSchema.safeParse(claimAt(claims, claim));
  if (!checked.success) {
    const { path = [], message = "" } = checked.error.issues[0] ?? {};
    throw invalid(`${[claim, ...path].join(".")} ${message}`);
  }
  if (isOversized([...groups, ...checked.data.map(({ filter }) => filter)]))
    throw invalid(
      `its filters and the token's groups have more than ${authenticationLimits.responseBytesMax} bytes together; use wildcards, or grant the permissions to a group`,
    );
  return ownGrantsOf(checked.data);
}

/**
 * Explains, for the log, that a token lacks the claim, by listing the names of those that it has. Returns
 * `undefined` if it has the claim.
 */
export function whyMissing(claims: JWTPayload, claim: string): string | undefined {
  if (claimAt(claims, claim) !== undefined) return undefined;
  return `the token has no such claim; it has ${fieldsIn(claims)}`;
}

function fieldsIn(object: object): string {
  return Object.keys(object).join(", ").slice(0, 500);
}

/** Returns whether a claim is explicitly false. Issuers encode flags as booleans, numbers or strings. */
function isNo(flag: unknown): boolean {
  return typeof flag !== "object" && /^(?:false|0|no)$/i.test(String(flag));
}

/**
 * Returns the claim with exactly this name, or else resolves the name as a dotted path. A path segment may
 * itself contain dots, as in a URL or a Keycloak client id.
 */
function claimAt(within: unknown, name: string): unknown {
  if (!isRecord(within)) return undefined;
  if (Object.hasOwn(within, name)) return within[name];
  for (let dot = name.indexOf("."); dot !== -1; dot = name.indexOf(".", dot + 1)) {
    const step = name.slice(0, dot);
    if (Object.hasOwn(within, step)) return claimAt(within[step], name.slice(dot + 1));
  }
  return undefined;
}

function namesIn(claims: JWTPayload, claim: string): unknown[] {
  const value = claimAt(claims, claim);
  const names: unknown[] =
    typeof value === "string" && SCOPE_CLAIMS.includes(claim) ? value.split(" ") : [value].flat();
  return names.flatMap((name) =>
    isRecord(name) ? Object.keys(name).filter((role) => isHeld(name[role])) : [name],
  );
}

/**
 * Detects a likely misconfiguration of `adminGroup`. Returns an entry of `groups` that differs from it only
 * in case or by a path prefix, such as Keycloak's `/staff/ops` for `ops`. Returns `undefined` if there is
 * none, or if `groups` contains an exact match.
 */
export function nearAdminGroup(groups: readonly string[], adminGroup: string): string | undefined {
  const core = (group: string): string => group.toLowerCase().replace(/^@(?:.*\/)?/, "");
  return groups.includes(adminGroup) ? undefined : groups.find((group) => core(group) === core(adminGroup));
}

/**
 * Returns whether a value in an object claim marks its key as one of the user's roles. The value must be
 * `true` or a Zitadel organization map, as in `{"editor": {"ID": "DOMAIN"}}`. Other keys, such as `roles` in
 * Keycloak's `realm_access`, are not roles.
 */
function isHeld(value: unknown): boolean {
  if (!isRecord(value)) return value === true;
  const domains = Object.values(value);
  return domains.length > 0 && domains.every((domain) => typeof domain === "string");
}

/**
 * Explains, for the log, why a token conferred no groups. The text includes claim names but never their
 * values.
 */
export function whyNoGroups(claims: JWTPayload, claim: string): string {
  const value = claimAt(claims, claim);
  if (isRecord(value))
    return `the claim is an object without roles; add a dot and one of its fields: ${fieldsIn(value)}`;
  const missing = whyMissing(claims, claim);
  if (missing === undefined)
    return "the claim is empty, or has only names that a token cannot confer, such as admins";
  if (hasGroupsElsewhere(claims, claim))
    return "the user has more groups than the issuer puts in a token; have it send only the application's groups, or use roles";
  return missing;
}

/**
 * Returns whether the issuer left the groups out of a token because the user has too many, as Entra does.
 * `hasgroups` refers only to the claim `groups`.
 */
function hasGroupsElsewhere(claims: JWTPayload, claim: string): boolean {
  if (claimAt(claims, claim) !== undefined) return false;
  return (
    claimAt(claims["_claim_names"], claim) !== undefined ||
    (claim === "groups" && claims["hasgroups"] !== undefined)
  );
}

/**
 * Converts the group names in a token or certificate to the broker's form, with a leading `@`. Invalid names
 * and the broker's built-in groups, such as `@admins`, are dropped. The group that is configured as the
 * issuer's administrators (`adminGroup`) is kept even if it has a built-in name.
 */
export function conferredGroups(names: readonly unknown[], adminGroup?: string): string[] {
  const groups = names.filter((name) => typeof name === "string").map(asGroup);
  return [...new Set(groups)]
    .filter((group) => isGroupName(group) && (group === adminGroup || !BUILT_IN_GROUPS.includes(group)))
    .sort();
}
