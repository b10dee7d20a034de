/** Revokes tokens (JWTs) before they expire, and lists and undoes revocations. */

import { shaped } from "../base/shape.ts";
import { awaitRemoval, type Cancellable, json, paged, type Send, signalOf } from "../requests/managing.ts";
import type * as Wire from "../wire.ts";

/** Selects a user's tokens, or the one token whose `jti` or `uti` is `id`. `user` includes the issuer's prefix. */
export type RevokedTokens = { readonly issuer: string } & (
  | { readonly user: string; readonly id?: undefined }
  | { readonly id: string; readonly user?: undefined }
);

export type NewRevocation = RevokedTokens & {
  /**
   * When to forget the revocation: a `Date`, Unix milliseconds, or a duration from now such as "1h". The
   * tokens must have expired by then. By default, it is kept until it is deleted.
   */
  readonly until?: Date | number | string | undefined;
  /**
   * `Date.now()` on the machine that signs the tokens. The cluster allows for a lead of that clock which it has
   * seen in tokens, and this also covers one that it has not seen yet.
   */
  readonly issuerTime?: number | undefined;
};

export interface Revocation extends Wire.Revocation {}

const REVOCATIONS = "access/revocations";

export class Revocations {
  readonly #send: Send;

  constructor(send: Send) {
    this.#send = send;
  }

  /**
   * Revokes one token, or all tokens that were issued to a user until now, and closes their connections. A
   * token with `iat` that is signed after the call has resolved works. Revoking a user takes up to two seconds.
   */
  async add(revocation: NewRevocation, options: Cancellable = {}): Promise<Revocation> {
    const signal = signalOf("revocations.add", options);
    const { until } = revocation;
    // Send a `Date` as a number, so that `json` rejects an invalid one instead of encoding it as `null`.
    const body = json({ ...revocation, until: until instanceof Date ? until.getTime() : until });
    const response = await this.#send({ method: "POST", path: REVOCATIONS, ...body, signal });
    return shaped<Revocation>(response, { issuer: "string" });
  }

  /** Undoes a revocation, so that its tokens work again. Throws `revocation_not_found`. */
  async delete({ issuer, user, id }: RevokedTokens, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("revocations.delete", options, "removes");
    const removal = this.#send({ method: "DELETE", path: REVOCATIONS, query: { issuer, user, id }, signal });
    return awaitRemoval(removal, "revocation_not_found");
  }

  /** Yields the revocations of one issuer, or of all issuers whose tokens the client may revoke. */
  list(issuer?: string, { signal }: Cancellable = {}): AsyncGenerator<Revocation, void, void> {
    const request = { path: REVOCATIONS, query: { issuer }, signal };
    return paged<Revocation>(this.#send, request, "revocations", { issuer: "string" });
  }
}
