/**
 * What is known about the users of one client, or of one view from `as`. A back end may use one client for many
 * users, with a `token` or `fetch` function that reads the current user from `AsyncLocalStorage`.
 */

import { page } from "../browser/page.ts";
import { type Credentials, type Token, usesCookie } from "./credentials.ts";

/** A token, and what it says about its user. The client cannot verify that. */
export interface NamedToken {
  readonly text: string | undefined;
  /** The issuer and subject of a JWT, the other lasting claims of one without a subject, or else the text. */
  readonly name: string;
  /** Whether `name` is a subject. Only then does another name prove that the user is another one. */
  readonly hasSubject: boolean;
}

/** The tokens that the token function has returned between two calls of `reauthenticate`, for any purpose. */
export interface Period {
  first?: string | undefined;
  latest?: string | undefined;
  /** The first token that was asked for in the period and returned after it, so that it may be the next user's. */
  late?: string | undefined;
  /** The latest token of the periods before. */
  readonly before?: string | undefined;
}

let views = 0;

export class Callers {
  readonly credentials: Credentials;
  readonly isView: boolean;
  /**
   * Writes are ordered only if this is equal. Views with fixed tokens share it if these name the same user. A view
   * with a token function has its own, because its user is not known when a call begins.
   */
  readonly orderName: string;
  period: Period = {};
  #lastNamed: NamedToken | undefined;

  constructor(credentials: Credentials, isView: boolean) {
    const { token } = credentials;
    this.credentials =
      typeof token === "function" ? { ...credentials, token: this.#noting(token) } : credentials;
    this.isView = isView;
    if (!isView) this.orderName = "";
    else if (typeof token === "function") this.orderName = `view ${++views}`;
    else this.orderName = `user ${this.named(token).name}`;
  }

  /** Whether a custom `fetch` may add each caller's credentials, which the client then never sees. */
  get mayFetchAddCredentials(): boolean {
    return this.credentials.fetch !== undefined && usesCookie(this.credentials);
  }

  /** Whether all calls are one user's. A page has one user at a time, whatever its credentials are. */
  get haveOneUser(): boolean {
    if (this.isView || page.document !== undefined) return true;
    return typeof this.credentials.token !== "function" && !this.mayFetchAddCredentials;
  }

  /** Called when the user may have changed. A view's user never does. */
  onReauthenticate(): void {
    if (!this.isView) this.period = { before: this.period.latest ?? this.period.before };
  }

  named(text: string | undefined): NamedToken {
    if (this.#lastNamed === undefined || this.#lastNamed.text !== text) this.#lastNamed = namedToken(text);
    return this.#lastNamed;
  }

  #noting(token: Exclude<Token, string>): Token {
    return (...last) => {
      const { period } = this;
      const note = (text: string): string => {
        if (period === this.period) Object.assign(period, { first: period.first || text, latest: text });
        else period.late ||= text;
        return text;
      };
      const result = token(...last);
      return typeof result === "string" ? note(result) : Promise.resolve(result).then(note);
    };
  }
}

function namedToken(text: string | undefined): NamedToken {
  const claims = claimsIn(String(text));
  if (claims === undefined) return { text, name: String(text), hasSubject: false };
  const { iss, sub } = claims;
  // Without a subject, an unknown claim names the user. So all count, except those that change with every token.
  const naming = sub === undefined ? { ...claims, iat: 0, nbf: 0, exp: 0, jti: 0 } : [iss, sub];
  return { text, name: JSON.stringify(naming), hasSubject: sub !== undefined };
}

/** Returns the claims of a JWT, or `undefined` for any other token. */
function claimsIn(token: string): Readonly<Record<string, unknown>> | undefined {
  const [, payload, signature] = token.split(".");
  if (payload === undefined || signature === undefined) return undefined;
  try {
    return { ...JSON.parse(atob(payload.replace(/-/g, "+").replace(/_/g, "/"))) };
  } catch {
    return undefined;
  }
}
