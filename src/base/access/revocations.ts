/** The table of revoked tokens and client certificates. Only the state machine modifies it. */
import type { CertificateId, Identity } from "./model.ts";
import { TokenObservations } from "./token-observations.ts";

/**
 * What a revocation names: all of a user's earlier tokens, one token, or one certificate (since cluster version 12).
 * Their order is part of the stored format.
 */
export const REVOCATION_KINDS = ["user", "id", "serial"] as const;

/** The `issuer` of a revocation that applies to a serial number whichever CA issued it. */
export const ANY_CA = "";

/** A target that stands for several certificates, when clients are told that they must check their access again. */
export const SEVERAL_CERTIFICATES: RevocationTarget = { issuer: ANY_CA, by: "serial", key: "" };

/** Identifies a revocation. An issuer has at most one for each user, and one for each token or certificate. */
export interface RevocationTarget {
  /** The name of the token's issuer, or of the certificate's CA. */
  readonly issuer: string;
  readonly by: (typeof REVOCATION_KINDS)[number];
  /** The user's name, the digest of the token's id as in `TokenFacts.jti`, or the serial number. */
  readonly key: string;
}

export interface Revocation extends RevocationTarget {
  /** The user's name, or the token's id as it was given, which is kept only for the list. It is "" for a certificate. */
  readonly name: string;
  /**
   * The date of the revocation. For a user it is a whole second, and tokens that were issued before it are
   * revoked.
   */
  readonly revokedAtMs: number;
  /** The date at which the revocation ends, or 0 for never. */
  readonly untilMs: number;
}

const NONE: readonly Revocation[] = [];

export class Revocations<Entry extends Revocation = Revocation> {
  readonly observations = new TokenObservations();
  readonly #byKey = new Map<string, Entry>();
  /** The number of revoked token ids of each issuer that has any. */
  readonly #idCounts = new Map<string, number>();
  #certificateCount = 0;

  get size(): number {
    return this.#byKey.size;
  }

  /** Returns all revocations, in no particular order. */
  all(): Iterable<Entry> {
    return this.#byKey.values();
  }

  get(target: RevocationTarget): Entry | undefined {
    return this.#byKey.get(keyOfTarget(target));
  }

  /** Returns the revocations that apply to a client's token or certificate. A token without `iat` counts as old. */
  allOf({ by, issuer, user, token, certificates }: Identity): readonly Revocation[] {
    if (certificates !== undefined && this.#certificateCount > 0)
      return certificates.flatMap((certificate) => this.ofCertificate(certificate));
    if (by !== "token" || this.#byKey.size === 0) return NONE;
    const ofUser = this.get({ issuer, by: "user", key: user });
    const ofId = token?.jti ? this.get({ issuer, by: "id", key: token.jti }) : undefined;
    const found = ofId === undefined ? NONE : [ofId];
    return ofUser !== undefined && 1_000 * (token?.iat ?? 0) < ofUser.revokedAtMs
      ? [...found, ofUser]
      : found;
  }

  /** Returns the revocations of a certificate: the one for its CA, and the one for any CA. */
  ofCertificate({ issuer, serial }: CertificateId): readonly Revocation[] {
    return [issuer, ANY_CA].flatMap((name) => this.get(targetOfCertificate({ issuer: name, serial })) ?? []);
  }

  /**
   * Returns whether an identity may be revoked although `allOf` cannot tell. A cookie or ticket from an older
   * release records neither its token's id nor its certificate, so any revoked one may be its own.
   */
  mayApplyTo(identity: Identity): boolean {
    if (identity.by === "token") return identity.token === undefined && this.#idCounts.has(identity.issuer);
    return this.#certificateCount > 0 && lacksCertificates(identity);
  }

  /** Adds a revocation, or replaces the one with the same target. */
  set(revocation: Entry): void {
    if (this.get(revocation) === undefined) this.#count(revocation, 1);
    this.#byKey.set(keyOfTarget(revocation), revocation);
  }

  delete(target: RevocationTarget): void {
    if (this.#byKey.delete(keyOfTarget(target))) this.#count(target, -1);
  }

  #count({ issuer, by }: RevocationTarget, change: 1 | -1): void {
    if (by === "serial") this.#certificateCount += change;
    if (by !== "id") return;
    const count = (this.#idCounts.get(issuer) ?? 0) + change;
    if (count === 0) this.#idCounts.delete(issuer);
    else this.#idCounts.set(issuer, count);
  }
}

/** Returns a string that is equal for equal targets. No name contains a line break. */
export function keyOfTarget({ issuer, by, key }: RevocationTarget): string {
  return [issuer, by, key].join("\n");
}

export function targetOfCertificate({ issuer, serial }: CertificateId): RevocationTarget {
  return { issuer, by: "serial", key: serial };
}

function lacksCertificates({ by, certificates, hasPartialChain }: Identity): boolean {
  return by === "certificate" && (certificates === undefined || hasPartialChain === true);
}

/** Returns whether an identity has the user or the token id that a revocation names, or may have its certificate. */
export function isTargetOf({ issuer, by, key }: RevocationTarget, identity: Identity): boolean {
  if (by === "serial")
    return (
      lacksCertificates(identity) ||
      (identity.certificates?.some(({ serial }) => key === "" || serial === key) ?? false)
    );
  return identity.issuer === issuer && key === (by === "user" ? identity.user : identity.token?.jti);
}
