/** The authentication interface, which resolves the credentials that a client presents to an identity. */
import type { Identity, TokenFacts } from "../../base/access/model.ts";
import type { AccessListener } from "../../replica/broker.ts";

export interface ClientCertificate {
  readonly kind: "certificate";
  /** OpenSSL's verification error code, or `null` if the certificate is valid. */
  readonly failure: string | null;
  readonly commonNames: readonly string[];
  readonly organizations: readonly string[];
  readonly expiresAtMs: number;
  /** The certificates whose revocation ends the client's access. Empty if `failure` is set. */
  readonly chain: Pick<Identity, "certificates" | "hasPartialChain">;
}

/** Learns of each token that is about to be accepted. The client waits for the promise, if one is returned. */
export type TokenListener = (issuer: string, token: TokenFacts) => Promise<void> | null;

export type Credentials =
  /**
   * Credentials from MQTT CONNECT or HTTP Basic. The password may also be a token or the local admin secret,
   * with any user name. `clientId` is set only for MQTT.
   */
  | {
      readonly kind: "password";
      readonly user: string;
      readonly password: Uint8Array;
      readonly clientId?: string;
    }
  /** An HTTP bearer token, which may also be the local admin secret. */
  | { readonly kind: "bearer"; readonly token: string }
  | { readonly kind: "cookie"; readonly value: string }
  | ClientCertificate;

/**
 * Tracks the signing keys that token issuers remove from their JWKS. Each node detects removals
 * independently.
 */
export interface Withdrawals {
  /**
   * Fetches the signing keys of the JWT issuer behind `identity`, if this node's copy is missing or stale.
   * Returns a promise if the caller must wait for the fetch.
   *
   * Use this when a client presents a cookie that it got in exchange for a token. The keys show whether the
   * issuer has since removed the key that signed that token.
   */
  lookUpKey(identity: Identity): Promise<void> | null;
  isWithdrawn(identity: Identity): boolean;
  onWithdrawal(listener: AccessListener): void;
}

/** An issuer whose JWKS URL gave no usable key at the last fetch. */
export interface KeyFailure {
  readonly issuer: string;
  readonly reason: string;
  /** Whether the keys of an earlier fetch are still in use. */
  readonly hasKeys: boolean;
}

export interface Authenticator {
  keyFailures?(): Promise<KeyFailure[]>;
  readonly withdrawals?: Withdrawals;
  /** Whether an external login service checks the credentials that the cluster does not manage itself. */
  readonly hasService?: boolean;
  /**
   * Verifies credentials and returns the client's identity, synchronously unless it must wait for a password
   * check, a key fetch or the login service. The client's `address` is used to rate limit failed attempts.
   * Throws or rejects with a `JangadaError`: `login_failed`, or `rate_limited`, `overloaded` or `not_ready`
   * if a later attempt may succeed.
   */
  verify(credentials: Credentials, address: string): Identity | Promise<Identity>;
  /** Sets the single listener for verified tokens. */
  onToken?(listener: TokenListener): void;
  /** Hashes a user-chosen password for storage. */
  hash(password: Uint8Array): Promise<string>;
  /** Returns a cookie value that every node accepts as this identity until `expiresAtMs`. */
  cookieOf(identity: Identity): { readonly value: string; readonly expiresAtMs: number };
}
