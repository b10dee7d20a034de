/** Verifies JSON Web Tokens against the issuers in the rules. A verified token is remembered for as long as its key is valid. */
import { createHash } from "node:crypto";
import { decodeJwt, decodeProtectedHeader, errors, jwtVerify } from "jose";
import type { Login } from "../access/model.js";
import type { AccessRules } from "../access/rules.js";
import { JangadaError } from "../errors.js";
import { loginLimits } from "../limits/login.js";
import type { Clock } from "../runtime/clock.js";
import type { Logger } from "../runtime/logger.js";
import { SparingLog } from "../runtime/sparing-log.js";
import { FairQueue } from "./fair-queue.js";
import { sourceOf } from "./guesses.js";
import { checkIssuer, type IssuerSettings } from "./issuers.js";
import { Jwks } from "./jwks.js";
import { Recent } from "./recent.js";
import { type Bearer, badToken, bearerOf } from "./token-claims.js";
import { type TokenKey, usableKeys } from "./token-keys.js";

/** jose verifies on the pool that also writes the log. With so few at once, a write waits about a millisecond at most. */
const SIGNATURES_AT_ONCE = 16;
/** base64 decoders skip white space, which would let one token fill the memory under many spellings. */
const COMPACT = /^[\w-]+={0,2}\.[\w-]+={0,2}\.[\w-]*={0,2}$/;
const EXPIRED = "has expired; get a new one";

/** An issuer, ready for use. */
interface Signer {
  readonly name: string;
  /** The settings as the rules have them. */
  readonly stored: string;
  readonly settings: IssuerSettings;
  readonly source: Pick<Jwks, "keys" | "isDown" | "refresh" | "lookAgain">;
}

interface Verified {
  readonly issuer: string;
  readonly key: TokenKey;
  readonly bearer: Bearer;
}

/** A token with the parts that choose its key. None of them is verified. */
interface Token {
  readonly text: string;
  readonly iss: string;
  readonly alg: string;
  readonly kid: unknown;
}

/** `null` unless the text has the form of a signed JWT. */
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
  readonly #rules: () => AccessRules;
  readonly #clock: Clock;
  readonly #log: SparingLog;
  readonly #queue = new FairQueue(SIGNATURES_AT_ONCE);
  readonly #signers = new Map<string, Signer>();
  /** By the token's SHA-256. */
  readonly #verified = new Recent<Verified>();

  constructor(rules: () => AccessRules, clock: Clock, logger: Logger) {
    this.#rules = rules;
    this.#clock = clock;
    this.#log = new SparingLog(logger, clock);
  }

  /** `null` unless the text is a token of a known issuer. Throws or rejects with `login_failed`, `overloaded` or `not_ready`. */
  logIn(text: string, address: string): Login | Promise<Login> | null {
    const { revision } = this.#rules();
    const fingerprint = createHash("sha256").update(text).digest("base64");
    const known = this.#verified.get(fingerprint);
    if (known !== undefined) {
      const source = this.#signer(known.issuer)?.source;
      if (source?.refresh() === null && source.keys.includes(known.key))
        return this.#loginOf(known, revision);
    }
    const token = readToken(text);
    const signer = token === null ? null : this.#signer(token.iss);
    if (token === null || signer === null) return null;
    const { algorithms } = signer.settings;
    if (!algorithms.includes(token.alg)) throw badToken(`must be signed with ${algorithms.join(" or ")}`);
    return this.#verify(token, signer, address).then((verified) => {
      this.#verified.set(fingerprint, verified);
      return this.#loginOf(verified, revision);
    });
  }

  #loginOf({ issuer, bearer }: Verified, revision: number): Login {
    if (bearer.expiresAtMs <= this.#clock.nowMs()) throw badToken(EXPIRED);
    if ((this.#rules().user(bearer.user)?.password ?? "") !== "") {
      throw badToken(
        "names a user who has a password here; log in with that, or give the issuer a user prefix",
      );
    }
    return { by: "token", ...bearer, issuer, revision };
  }

  async #verify(token: Token, signer: Signer, address: string): Promise<Verified> {
    const { source } = signer;
    const attempt = (keys: readonly TokenKey[]): Promise<Verified | null> =>
      this.#queue.run(sourceOf(address), 1, token.text.length, () => this.#tryKeys(token, signer, keys));
    await source.refresh();
    const tried = source.keys;
    let verified = await attempt(tried);
    if (verified === null) {
      await source.lookAgain();
      verified = await attempt(source.keys.filter((key) => !tried.includes(key)));
    }
    if (verified !== null) return verified;
    if (!source.isDown) throw badToken("has a signature that fits none of its issuer's keys");
    throw new JangadaError(
      "not_ready",
      "the keys of the token's issuer cannot be fetched; the node's log says why",
      {
        retryAfterSeconds: loginLimits.jwksPauseMs / 1_000,
      },
    );
  }

  async #tryKeys(
    { text, alg, kid }: Token,
    { name, settings }: Signer,
    keys: readonly TokenKey[],
  ): Promise<Verified | null> {
    const options = {
      issuer: name,
      audience: settings.audience,
      algorithms: settings.algorithms,
      requiredClaims: ["exp"],
      currentDate: new Date(this.#clock.nowMs()),
      // For `nbf` only: `#loginOf` holds `exp` exactly.
      clockTolerance: loginLimits.issuerAheadMs / 1_000,
    };
    for (const key of keys) {
      const isOther = kid !== undefined && (key.jwk["kid"] ?? kid) !== kid;
      if (isOther || !key.algorithms.includes(alg)) continue;
      const result = await jwtVerify(text, key.object, options).catch((error: unknown) => {
        if (error instanceof errors.JWSSignatureVerificationFailed) return null;
        throw badToken(causeOf(error, settings));
      });
      if (result !== null) return { issuer: name, key, bearer: bearerOf(result.payload, settings) };
    }
    return null;
  }

  #signer(name: string): Signer | null {
    const rules = this.#rules();
    const stored = rules.issuer(name)?.settings;
    if (stored === undefined) return null;
    const known = this.#signers.get(name);
    if (known?.stored === stored) return known;
    for (const other of this.#signers.keys()) if (!rules.issuer(other)) this.#signers.delete(other);
    let settings: IssuerSettings;
    try {
      settings = checkIssuer(JSON.parse(stored));
    } catch {
      // A newer build may have stored a condition that this one would skip.
      throw badToken(
        "has an issuer whose settings this node cannot read; upgrade the node, or add the issuer again",
      );
    }
    const signer = { name, stored, settings, source: this.#keySource(name, settings) };
    this.#signers.set(name, signer);
    return signer;
  }

  #keySource(issuer: string, { keys = [], jwksUrl, algorithms }: IssuerSettings): Signer["source"] {
    if (jwksUrl === undefined)
      return {
        keys: usableKeys(keys, algorithms),
        isDown: false,
        refresh: () => null,
        lookAgain: () => null,
      };
    const onFailure = (reason: string): void =>
      this.#log.warn(issuer, { issuer, reason }, "the keys of an issuer cannot be fetched");
    return new Jwks({ url: jwksUrl, algorithms, clock: this.#clock, onFailure });
  }
}

/** Never quotes the token. */
function causeOf(error: unknown, { audience }: IssuerSettings): string {
  if (error instanceof errors.JWTExpired) return EXPIRED;
  if (!(error instanceof errors.JWTClaimValidationFailed))
    return "is malformed, or needs an extension that is not supported";
  if (error.claim === "aud") return `must have ${JSON.stringify(audience)} in "aud"`;
  if (error.reason === "check_failed")
    return 'is not valid yet ("nbf"); compare the clocks of the issuer and the node';
  return `must have a number of seconds in "${error.claim}"`;
}
