/** Builds the commands that revoke and restore tokens, and the facts by which a token is recognized. */
import { createHash } from "node:crypto";
import type { JWTPayload } from "jose";
import type { Identity, TokenFacts } from "../../base/access/model.ts";
import { ANY_CA, type Revocation, type RevocationTarget } from "../../base/access/revocations.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { RestoreTokensCommand, RevokeTokensCommand } from "../../state-machine/access/commands.ts";

/** The tokens that a request names: those of a user, or the one with this id. */
export type NamedTokens = { readonly issuer: string } & ({ readonly user: string } | { readonly id: string });

/** The length of the digest of a token's id: 96 bits, as for a cookie's id. */
const DIGEST_LENGTH = 16;

/** The largest age at which a refused token may still be new. Entra dates its tokens five minutes back. */
const BACKDATING_SECONDS_MAX = 900;

function digestOf(id: string): string {
  return createHash("sha256").update(id).digest("base64url").slice(0, DIGEST_LENGTH);
}

/**
 * Returns a verified token's id and time. An `iat` after `exp`, such as one in milliseconds, counts as missing,
 * because that token could otherwise never be revoked with its user.
 */
export function tokenFactsOf({ iat = 0, exp = 0, jti, uti }: JWTPayload): TokenFacts {
  // Entra calls the id `uti`, and some issuers send a row's number.
  const claim = jti ?? uti;
  const id = typeof claim === "string" || typeof claim === "number" ? String(claim) : "";
  return { iat: iat > 0 && iat <= exp ? Math.floor(iat) : 0, jti: id === "" ? "" : digestOf(id) };
}

/** Returns a token's facts without an `iat` that is further ahead than a clock error explains. */
export function withPlausibleTime(token: TokenFacts, nowMs: number): TokenFacts {
  return 1_000 * token.iat > nowMs + authenticationLimits.issuerAheadMs ? { ...token, iat: 0 } : token;
}

function targetOf(named: NamedTokens): RevocationTarget {
  const { issuer } = named;
  return "user" in named
    ? { issuer, by: "user", key: named.user }
    : { issuer, by: "id", key: digestOf(named.id) };
}

/**
 * Returns the command that revokes tokens until `untilMs`, or for ever if that is 0.
 *
 * For a user, it first waits for the next whole second on the issuer's clock. `iat` counts seconds, so only that
 * moment separates all earlier tokens from all later ones. Waiting before the command, rather than after it, means
 * that a client which it disconnects can get a working token at once.
 */
export async function revokeCommandOf(
  named: NamedTokens,
  untilMs: number,
  clock: Pick<Clock, "nowMs" | "after">,
  lead: IssuerLead,
): Promise<RevokeTokensCommand> {
  const nowMs = clock.nowMs();
  const isUser = "user" in named;
  const { revokedAtMs, waitMs } = isUser
    ? cutoffOf(nowMs, lead)
    : { revokedAtMs: Math.floor(nowMs), waitMs: 0 };
  if (isUser) await new Promise<void>((resolve) => clock.after(waitMs, resolve));
  const name = isUser ? named.user : named.id;
  return { kind: "revoke-tokens", revocation: { ...targetOf(named), name, revokedAtMs, untilMs } };
}

/** How far an issuer's clock is ahead at least, in milliseconds: as the caller gave it, and as its tokens showed. */
export interface IssuerLead {
  readonly given: number;
  readonly observed: number;
}

/**
 * Returns the date before which a user's tokens are revoked, and how long the issuer's clock needs to reach it. The
 * wait is at most two seconds whatever the lead, so a wrong lead cannot make a revocation hang.
 */
export function cutoffOf(
  nowMs: number,
  { given, observed }: IssuerLead,
): { revokedAtMs: number; waitMs: number } {
  const leadMs = Math.max(0, observed, Math.min(given, authenticationLimits.issuerAheadMs));
  // `iat` is rounded down, so the real lead may be up to a second more than a token has shown.
  const revokedAtMs =
    1_000 * (Math.floor((nowMs + Math.max(leadMs, observed + Math.min(observed, 1_000))) / 1_000) + 1);
  // The extra milliseconds allow for a timer that fires slightly early by the wall clock.
  return { revokedAtMs, waitMs: revokedAtMs - nowMs - leadMs + 2 };
}

export function restoreCommandOf(named: NamedTokens): RestoreTokensCommand {
  return { kind: "restore-tokens", ...targetOf(named) };
}

/** Tells a client why its token or certificate is refused, and what to do. */
export function describeRevocation(
  { issuer, by, key, revokedAtMs }: Revocation,
  { token, certificates }: Identity,
  nowMs: number,
): string {
  if (by === "serial")
    return certificates?.[0]?.serial === key && [ANY_CA, certificates[0].issuer].includes(issuer)
      ? `the client certificate ${key} was revoked; get a new one`
      : `the client certificate's intermediate CA ${key} was revoked; get a certificate from another CA`;
  if (by === "id") return 'the token was revoked; get a new one, with another id ("jti")';
  const revoked = `the user's tokens from before ${new Date(revokedAtMs).toISOString()} were revoked`;
  if (token?.iat === 0)
    return `${revoked}, and this one has no time of issue, or one in the future; add "iat" to it, in seconds since 1970`;
  // If the token is new, its age is the time by which the issuer dates its tokens back.
  const ageSeconds = Math.ceil(nowMs / 1_000) - (token?.iat ?? 0);
  const worksAtMs = revokedAtMs + 1_000 * ageSeconds;
  if (worksAtMs <= nowMs || ageSeconds > BACKDATING_SECONDS_MAX) return `${revoked}; get a new one`;
  const cause = ageSeconds > 5 ? `its issuer dates "iat" about ${ageSeconds} seconds back, and ` : "";
  return `${revoked}; get a new one. If this one is new, ${cause}a token that is signed after ${new Date(worksAtMs).toISOString()} will work`;
}
