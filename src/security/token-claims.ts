/** From the claims of a token with a good signature to its user, groups and end. */
import type { JWTPayload } from "jose";
import { isGroupName, isUserName } from "../access/check.js";
import { BUILT_IN_GROUPS, type Login } from "../access/model.js";
import { JangadaError } from "../errors.js";
import type { IssuerSettings } from "./issuers.js";
import { isRecord } from "./token-keys.js";

export type Bearer = Pick<Login, "user" | "groups" | "expiresAtMs">;

/** These list their values with spaces between. In any other claim a space is part of the name. */
const SCOPE_CLAIMS = ["scope", "scp"];
/** The year 5138. An `exp` in milliseconds lies beyond it, and would make a token last for ever. */
const EXP_MAX = 1e11;

export function badToken(cause: string): JangadaError {
  return new JangadaError("login_failed", `the token ${cause}`);
}

/** Throws `login_failed`. */
export function bearerOf(claims: JWTPayload, settings: IssuerSettings): Bearer {
  const { userClaim = "sub", groupsClaim, userPrefix = "" } = settings;
  const { exp = 0 } = claims;
  if (exp > EXP_MAX)
    throw badToken('has an "exp" too far ahead; it counts seconds since 1970, not milliseconds');
  const name = claimAt(claims, userClaim);
  const user =
    (typeof name === "string" && name !== "") || Number.isSafeInteger(name) ? `${userPrefix}${name}` : "";
  if (!isUserName(user)) throw badToken(`has no valid user name in ${JSON.stringify(userClaim)}`);
  if (userClaim === "email" && [false, "false"].some((no) => no === claims["email_verified"])) {
    throw badToken("has an email address that its issuer has not verified");
  }
  return {
    user,
    groups: groupsClaim === undefined ? [] : groupsOf(claims, groupsClaim),
    expiresAtMs: Math.floor(exp * 1_000),
  };
}

/** A claim of exactly that name, which may be a URL; otherwise a path with dots. */
function claimAt(claims: JWTPayload, name: string): unknown {
  const path = Object.hasOwn(claims, name) ? [name] : name.split(".");
  return path.reduce<unknown>(
    (at, step) => (isRecord(at) && Object.hasOwn(at, step) ? at[step] : undefined),
    claims,
  );
}

function groupsOf(claims: JWTPayload, claim: string): string[] {
  const value = claimAt(claims, claim);
  const names: unknown[] =
    typeof value === "string" && SCOPE_CLAIMS.includes(claim) ? value.split(" ") : [value].flat();
  return conferredGroups(names);
}

/** The valid groups among the names in a token or a certificate, with their `@`. */
export function conferredGroups(names: readonly unknown[]): string[] {
  const groups = names
    .filter((name) => typeof name === "string")
    .map((name) => (name.startsWith("@") ? name : `@${name}`));
  return [...new Set(groups)]
    .filter((group) => isGroupName(group) && !BUILT_IN_GROUPS.includes(group))
    .sort();
}
