/** Port: from the secrets that a client shows to its login. */
import type { Login } from "../../base/access/model.js";
import type { AccessListener } from "../../replica/broker.js";

export interface ClientCertificate {
  readonly kind: "certificate";
  /** OpenSSL's code for a certificate that is not valid. */
  readonly failure: string | null;
  readonly commonNames: readonly string[];
  readonly organizations: readonly string[];
  readonly expiresAtMs: number;
}

export type Credentials =
  /** MQTT and HTTP Basic. The password may also be a token or the local secret, under any name. Only MQTT has `clientId`. */
  | {
      readonly kind: "password";
      readonly user: string;
      readonly password: Uint8Array;
      readonly clientId?: string;
    }
  /** A token, or the local secret. */
  | { readonly kind: "bearer"; readonly token: string }
  | { readonly kind: "cookie"; readonly value: string }
  | ClientCertificate;

/** The keys that issuers take out of their key sets. Each node learns of that by itself. */
export interface Withdrawals {
  /** For a login that comes without its token: fetches the issuer's keys where this node's are missing or old. */
  lookUpKey(login: Login): Promise<void> | null;
  isWithdrawn(login: Login): boolean;
  onWithdrawal(listener: AccessListener): void;
}

export interface Authenticator {
  readonly withdrawals?: Withdrawals;
  /** A login service is asked about the credentials that are not the cluster's own. */
  readonly hasService?: boolean;
  /**
   * Answers without a promise where no slow hash or key is needed. `address` is the client's, for the throttle on guesses. Throws or rejects with
   * `JangadaError` `login_failed`, or with `rate_limited`, `overloaded` or `not_ready` where a later attempt may succeed.
   */
  verify(credentials: Credentials, address: string): Login | Promise<Login>;
  /** The hash to store of a password that a person chose. */
  hash(password: Uint8Array): Promise<string>;
  /** A value that every node takes for this login until `expiresAtMs`. */
  cookieOf(login: Login): { readonly value: string; readonly expiresAtMs: number };
}
