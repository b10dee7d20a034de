/**
 * Verifies JSON Web Tokens against the configured issuers. A verified token is cached while its key is valid.
 */

import { createHash } from "node:crypto";
import { decodeJwt, decodeProtectedHeader, errors, type JWTPayload, jwtVerify } from "jose";
import { RateLimitedLog } from "../../../common/rate-limited-log.ts";
import type { Identity } from "../../base/access/model.ts";
import type { AccessRules } from "../../base/access/rules.ts";
import { JangadaError } from "../../base/errors.ts";
import { authenticationLimits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import type { Logger } from "../../base/runtime/logger.ts";
import type { Metrics } from "../../base/runtime/metrics.ts";
import type { AccessListener } from "../../replica/broker.ts";
import { createAuthCache } from "./auth-cache.ts";
import { AuthenticationQueue } from "./authentication-queue.ts";
import type { KeyFailure, TokenListener } from "./credentials.ts";
import { sourceOf } from "./guess-limiter.ts";
import { checkIssuer, type IssuerSettings } from "./issuers.ts";
import { Jwks } from "./jwks.ts";
import { allFiltersOf, grantWarnings } from "./own-grants.ts";
import { withPlausibleTime } from "./revoke-tokens.ts";
import {
  type Bearer,
  badToken,
  bearerOf,
  checkAudience,
  nearAdminGroup,
  whyMissing,
  whyNoGroups,
} from "./token-claims.ts";
import { type TokenKey, usableKeys } from "./token-keys.ts";

/**
 * The maximum number of concurrent signature checks. jose uses the thread pool that also writes the Raft log,
 * and with this limit a log write waits about a millisecond at most.
 */
const SIGNATURES_AT_ONCE = 16;
/**
 * Matches a compact JWT without whitespace. Base64 decoders ignore whitespace, so one token could otherwise
 * fill the cache under many spellings.
 */
const COMPACT = /^[\w-]+={0,2}\.[\w-]+={0,2}\.[\w-]*={0,2}$/;
const EXPIRED = "has expired; get a new one";

/** A token issuer with its parsed settings and the source of its keys. */
interface Signer {
  readonly name: string;
  /** The issuer's settings as the JSON text stored in the access rules, used to detect changes. */
  readonly stored: string;
  readonly settings: IssuerSettings;
  readonly source: Pick<Jwks, keyof Jwks>;
}

interface Verified {
  readonly issuer: string;
  readonly key: TokenKey;
  readonly bearer: Bearer;
}

/** The approximate memory of a cached token with a few groups, and the overhead of each string in it. */
const ENTRY_BYTES = 512;
const TEXT_BYTES = 32;

/** Counts a token with many groups or grants as several cache entries, so that the cache's memory is bounded. */
function weightOf({ bearer }: Verified): number {
  const texts = [...bearer.groups, ...allFiltersOf(bearer.grants)];
  return 1 + Math.floor(texts.reduce((bytes, text) => bytes + TEXT_BYTES + text.length, 0) / ENTRY_BYTES);
}

/** An unverified JWT, with the fields that select its verification key. */
interface Token {
  readonly text: string;
  readonly iss: string;
  readonly alg: string;
  readonly kid: unknown;
}

/** Decodes a token without verifying it. Returns `null` if `text` does not have the form of a signed JWT. */
export function readToken(text: string): Token | null {
  if (!COMPACT.test(text)) return null;
  try {
    const { alg, kid } = decodeProtectedHeader(text);
    const { iss } = decodeJwt(text);
    return { text, iss: typeof iss === "string" ? iss : "", alg: alg ?? "", kid };
  } catch {
    return null;
  }
}

export class TokenChecker {
  onToken: TokenListener = () => null;
  readonly #rules: () => AccessRules;
  readonly #clock: Clock;
  readonly #log: RateLimitedLog;
  readonly #queue = new AuthenticationQueue(SIGNATURES_AT_ONCE);
  readonly #signers = new Map<string, Signer>();
  /** The cache of verified tokens, keyed by each token's SHA-256 hash. */
  readonly #verified = createAuthCache(weightOf);
  /** The number of failed JWKS fetches, keyed by issuer name. */
  readonly #failedFetches = new Map<string, number>();
  readonly #listeners: AccessListener[] = [];

  constructor(rules: () => AccessRules, clock: Clock, logger: Logger) {
    this.#rules = rules;
    this.#clock = clock;
    this.#log = new RateLimitedLog(logger, clock);
  }

  /**
   * Verifies a JWT and returns its identity, or `null` if `text` is not a token from a known issuer. Throws
   * or rejects with `login_failed`, `overloaded` or `not_ready`.
   */
  logIn(text: string, address: string): Identity | Promise<Identity> | null {
    const { revision } = this.#rules();
    const fingerprint = createHash("sha256").update(text).digest("base64");
    const known = this.#verified.get(fingerprint);
    if (known !== undefined) {
      const source = this.#signer(known.issuer)?.source;
      if (source?.refresh() === null && source.keys.includes(known.key))
        return this.#identityOf(known, revision);
    }
    const token = readToken(text);
    const signer = token === null ? null : this.#signer(token.iss);
    if (token === null || signer === null) return null;
    const { algorithms } = signer.settings;
    if (!algorithms.includes(token.alg)) throw badToken(`must be signed with ${algorithms.join(" or ")}`);
    return this.#verify(token, signer, address).then((verified) => {
      this.#verified.set(fingerprint, verified);
      return this.#identityOf(verified, revision);
    });
  }

  /**
   * Refreshes a token issuer's signing keys before a login cookie is checked. The cookie names the key that
   * signed the user's original JWT, and this node may not have fetched that key yet. If a promise is
   * returned, await it before calling `isWithdrawn`.
   */
  lookUpKey({ issuer, keyId }: Identity): Promise<void> | null {
    if (keyId === undefined) return null;
    const source = this.#signer(issuer)?.source;
    return source?.refresh() ?? (source?.hasWithdrawn(keyId) ? source.recheckAccess() : null);
  }

  /** Fetches the keys of all issuers, as often as logins would at most, and returns the issuers for which that fails. */
  async keyFailures(): Promise<KeyFailure[]> {
    const check = async ({ name: issuer }: { readonly name: string }): Promise<KeyFailure[]> => {
      const source = this.#signer(issuer)?.source;
      await source?.refresh();
      return source?.failure ? [{ issuer, reason: source.failure, hasKeys: source.keys.length > 0 }] : [];
    };
    return (await Promise.all([...this.#rules().issuers()].map(check))).flat();
  }

  isWithdrawn({ issuer, keyId }: Identity): boolean {
    return keyId !== undefined && (this.#signers.get(issuer)?.source.hasWithdrawn(keyId) ?? false);
  }

  onWithdrawal(listener: AccessListener): void {
    this.#listeners.push(listener);
  }

  register(metrics: Pick<Metrics, "totals">): void {
    const help = "Fetches from a JWKS address that failed, or gave keys that cannot be used";
    metrics.totals("jwks_fetch_failures", help, "issuer", () => this.#failedFetches);
  }

  close(): void {
    for (const { source } of this.#signers.values()) source.close();
  }

  #identityOf({ issuer, bearer }: Verified, revision: number): Identity | Promise<Identity> {
    if (bearer.expiresAtMs <= this.#clock.nowMs()) throw badToken(EXPIRED);
    if ((this.#rules().user(bearer.user)?.password ?? "") !== "") {
      throw badToken(
        "names a user who has a password here; log in with that, or give the issuer a user prefix",
      );
    }
    const token = bearer.token && { token: withPlausibleTime(bearer.token, this.#clock.nowMs()) };
    const identity: Identity = { by: "token", ...bearer, ...token, issuer, revision };
    const observed = bearer.token && this.onToken(issuer, bearer.token);
    return observed?.then(() => identity) ?? identity;
  }

  async #verify(token: Token, signer: Signer, address: string): Promise<Verified> {
    const { source } = signer;
    const attempt = (keys: readonly TokenKey[]): Promise<Verified | null> =>
      this.#queue.run(sourceOf(address), 1, token.text.length, () => this.#tryKeys(token, signer, keys));
    await source.refresh();
    const tried = source.keys;
    let verified = await attempt(tried);
    if (verified === null) {
      await source.recheckAccess();
      verified = await attempt(source.keys.filter((key) => !tried.includes(key)));
    }
    if (verified !== null) return verified;
    if (!source.isDown) throw badToken("has a signature that fits none of its issuer's keys");
    throw new JangadaError(
      "not_ready",
      "the keys of the token's issuer cannot be fetched; the node's log says why",
      {
        retryAfterSeconds: authenticationLimits.jwksPauseMs / 1_000,
      },
    );
  }

  async #tryKeys(
    { text, alg, kid }: Token,
    signer: Signer,
    keys: readonly TokenKey[],
  ): Promise<Verified | null> {
    const { name, settings } = signer;
    const options = {
      issuer: name,
      algorithms: settings.algorithms,
      requiredClaims: ["exp"],
      currentDate: new Date(this.#clock.nowMs()),
      // Accept a token whose `nbf` is slightly in the future, in case the issuer's clock is ahead. The JWT
      // library applies the same tolerance to `exp`, but `#identityOf` checks `exp` again without it.
      clockTolerance: authenticationLimits.issuerAheadMs / 1_000,
    };
    for (const key of keys) {
      const isOther = kid !== undefined && (key.jwk["kid"] ?? kid) !== kid;
      if (isOther || !key.algorithms.includes(alg)) continue;
      const result = await jwtVerify(text, key.object, options).catch((error: unknown) => {
        if (error instanceof errors.JWSSignatureVerificationFailed) return null;
        throw badToken(causeOf(error));
      });
      if (result !== null) return { issuer: name, key, bearer: this.#bearerOf(result.payload, signer, key) };
    }
    return null;
  }

  #bearerOf(claims: JWTPayload, { name: issuer, settings }: Signer, key: TokenKey): Bearer {
    checkAudience(claims, settings.audience);
    const bearer = bearerOf(claims, settings);
    const { groupsClaim: claim, grantsClaim, jwksUrl, adminGroup } = settings;
    if (grantsClaim !== undefined) this.#warnOfGrants(issuer, claims, grantsClaim, bearer);
    if (claim !== undefined && bearer.groups.length === 0) {
      const facts = { issuer, user: bearer.user, claim, reason: whyNoGroups(claims, claim) };
      this.#log.warn(`groups ${issuer}`, facts, "no groups were found in the groups claim of a token");
    }
    const group = adminGroup && nearAdminGroup(bearer.groups, adminGroup);
    if (group)
      this.#log.warn(
        `admins ${issuer}`,
        { issuer, user: bearer.user, group, adminGroup },
        "a token makes no administrator, because its group only resembles the issuer's admin group; the names must be equal",
      );
    // If the signing key came from a JWKS URL, remember its id, so that the login ends when the issuer
    // withdraws the key. A key in the issuer's settings needs no id, because editing the settings ends all of
    // that issuer's logins.
    return jwksUrl === undefined ? bearer : { ...bearer, keyId: key.id };
  }

  /** Logs likely mistakes in a token's grants: a misnamed claim, or a suspicious filter. */
  #warnOfGrants(issuer: string, claims: JWTPayload, claim: string, bearer: Bearer): void {
    const [warning] = grantWarnings(allFiltersOf(bearer.grants));
    const reason = whyMissing(claims, claim) ?? warning;
    if (reason === undefined) return;
    const text = "the grants claim of a token may not give the intended permissions";
    this.#log.warn(`grants ${issuer}`, { issuer, user: bearer.user, claim, reason }, text);
  }

  #signer(name: string): Signer | null {
    const rules = this.#rules();
    const stored = rules.issuer(name)?.settings;
    if (stored === undefined) return null;
    const known = this.#signers.get(name);
    if (known?.stored === stored) return known;
    for (const [other, { source }] of this.#signers) {
      if (other !== name && rules.issuer(other)) continue;
      source.close();
      this.#signers.delete(other);
      this.#failedFetches.delete(other);
    }
    let settings: IssuerSettings;
    try {
      settings = checkIssuer(JSON.parse(stored));
    } catch {
      // This node cannot parse the token issuer's settings, so reject the token. A newer release may have
      // added a restriction to the settings, and accepting the token would bypass it.
      throw badToken(
        "has an issuer whose settings this node cannot read; upgrade the node, or add the issuer again",
      );
    }
    const signer = { name, stored, settings, source: this.#keySource(name, stored, settings) };
    this.#signers.set(name, signer);
    return signer;
  }

  #keySource(
    issuer: string,
    stored: string,
    { keys = [], jwksUrl, algorithms }: IssuerSettings,
  ): Signer["source"] {
    if (jwksUrl === undefined)
      return {
        keys: usableKeys(keys, algorithms).keys,
        isDown: false,
        failure: null,
        refresh: () => null,
        recheckAccess: () => null,
        hasWithdrawn: () => false,
        close: () => {},
      };
    this.#failedFetches.set(issuer, 0);
    return new Jwks({
      url: jwksUrl,
      algorithms,
      clock: this.#clock,
      isInUse: () => this.#rules().issuer(issuer)?.settings === stored,
      onFailure: (reason) => {
        this.#failedFetches.set(issuer, (this.#failedFetches.get(issuer) ?? 0) + 1);
        this.#log.warn(`keys ${issuer}`, { issuer, reason }, "the keys of an issuer cannot be fetched");
      },
      onWithdrawal: () => {
        for (const listener of this.#listeners) listener((identity) => this.isWithdrawn(identity));
      },
    });
  }
}

/** Describes a JWT verification error for the client, without quoting the token. */
function causeOf(error: unknown): string {
  if (error instanceof errors.JWTExpired) return EXPIRED;
  if (!(error instanceof errors.JWTClaimValidationFailed))
    return "is malformed, or needs an extension that is not supported";
  if (error.reason === "check_failed")
    return 'is not valid yet ("nbf"); compare the clocks of the issuer and the node';
  return `must have a number of seconds in "${error.claim}"`;
}
