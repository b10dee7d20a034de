/** From the claims of a token with a good signature to its user, groups and end. */
import type { JWTPayload } from "jose";
import { isGroupName, isUserName } from "../../base/access/check.js";
import { BUILT_IN_GROUPS, type Login } from "../../base/access/model.js";
import { JangadaError } from "../../base/errors.js";
import { asGroup, type IssuerSettings } from "./issuers.js";
import { isRecord } from "./token-keys.js";

export type Bearer = Pick<Login, "user" | "groups" | "expiresAtMs" | "keyId">;

/** These list their values with spaces between. In any other claim a space is part of the name. */
const SCOPE_CLAIMS = ["scope", "scp"];
/** The year 5138. An `exp` in milliseconds lies beyond it, and would make a token last for ever. */
const EXP_MAX = 1e11;
/** For a claim that names the user, the claims in which an issuer says whether it has verified it. `xms_edov` is Microsoft Entra's. */
const VERIFIED_BY: ReadonlyMap<string, { readonly what: string; readonly flags: readonly string[] }> =
  new Map([
    ["email", { what: "an email address", flags: ["email_verified", "xms_edov"] }],
    ["phone_number", { what: "a phone number", flags: ["phone_number_verified"] }],
  ]);

export function badToken(cause: string): JangadaError {
  return new JangadaError("login_failed", `the token ${cause}`);
}

/** Throws `login_failed`. Cognito's access tokens have no `aud`; a token that has one is for those services alone, whichever client got it. */
export function checkAudience(claims: JWTPayload, audience: string): void {
  const named = claims.aud === undefined ? [claims["client_id"]] : [claims.aud].flat();
  if (named.includes(audience)) return;
  const otherwise = claims.aud === undefined ? ', or as its "client_id"' : "";
  throw badToken(`must have ${JSON.stringify(audience)} in "aud"${otherwise}`);
}

/** Throws `login_failed`. */
export function bearerOf(claims: JWTPayload, settings: IssuerSettings): Bearer {
  const { userClaim = "sub", groupsClaim, userPrefix = "", adminGroup } = settings;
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
  return {
    user,
    groups: groupsClaim === undefined ? [] : conferredGroups(namesIn(claims, groupsClaim), adminGroup),
    expiresAtMs: Math.floor(exp * 1_000),
  };
}

/** Issuers write a flag as a boolean, a number or a text. */
function isNo(flag: unknown): boolean {
  return typeof flag !== "object" && /^(?:false|0|no)$/i.test(String(flag));
}

/** A claim of exactly that name, otherwise a path with dots. A step may have dots itself, as a URL or the id of a Keycloak client does. */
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

/** A group of a token without the admin group that differs from it only in case, or by a path such as Keycloak's `/staff/ops`. */
export function nearAdminGroup(groups: readonly string[], adminGroup: string): string | undefined {
  const core = (group: string): string => group.toLowerCase().replace(/^@(?:.*\/)?/, "");
  return groups.includes(adminGroup) ? undefined : groups.find((group) => core(group) === core(adminGroup));
}

/**
 * Whether the key of this value is a role that the user has: `true`, or Zitadel's organizations, as in `{"editor": {"ID": "DOMAIN"}}`.
 * Other keys are no roles, such as `roles` in Keycloak's `realm_access`.
 */
function isHeld(value: unknown): boolean {
  if (!isRecord(value)) return value === true;
  const domains = Object.values(value);
  return domains.length > 0 && domains.every((domain) => typeof domain === "string");
}

/** For the log. It names claims and never their values. */
export function whyNoGroups(claims: JWTPayload, claim: string): string {
  const value = claimAt(claims, claim);
  const fieldsIn = (object: object): string => Object.keys(object).join(", ").slice(0, 500);
  if (isRecord(value))
    return `the claim is an object without roles; add a dot and one of its fields: ${fieldsIn(value)}`;
  if (value !== undefined)
    return "the claim is empty, or has only names that a token cannot confer, such as admins";
  if (claimAt(claims["_claim_names"], claim) !== undefined || claims["hasgroups"] !== undefined)
    return "the user has more groups than the issuer puts in a token; have it send only the application's groups, or use roles";
  return `the token has no such claim; it has ${fieldsIn(claims)}`;
}

/** The valid groups among the names in a token or a certificate, with their `@`. An issuer's own group may be called `admins`. */
export function conferredGroups(names: readonly unknown[], adminGroup?: string): string[] {
  const groups = names.filter((name) => typeof name === "string").map(asGroup);
  return [...new Set(groups)]
    .filter((group) => isGroupName(group) && (group === adminGroup || !BUILT_IN_GROUPS.includes(group)))
    .sort();
}
