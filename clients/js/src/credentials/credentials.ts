/** The client's credential types, and pure functions that build the `Authorization` header from them. */
import { JangadaError } from "../base/errors.ts";

/**
 * A token for `Authorization: Bearer`, or a function that returns one for each call. If the node rejects
 * the token, the function is called once more with `{ isRefused: true }`, so that it can bypass its cache.
 * If the function throws, it is retried, unless it throws a `Response` or an error with a permanent `status`,
 * such as 401.
 */
export type Token = string | ((last?: { readonly isRefused: true }) => string | Promise<string>);

/** The part of a `Response` that the client reads. */
export interface FetchResponse {
  readonly status: number;
  readonly headers: { get(name: string): string | null };
  readonly body: {
    getReader(): { read(): Promise<{ done?: boolean; value?: Uint8Array | undefined }> };
  } | null;
}

/** The subset of the standard `fetch` function that the client needs. */
export type Fetch = (
  url: URL,
  init: {
    readonly method: string;
    readonly headers: Record<string, string>;
    readonly signal: AbortSignal;
    readonly credentials?: "include";
    readonly keepalive?: true;
    readonly body?: string | Uint8Array<ArrayBuffer>;
  },
) => Promise<FetchResponse>;

export interface Credentials {
  readonly token?: Token | undefined;
  /**
   * The user name for HTTP Basic authentication. Requires `password`, and cannot be combined with `token`.
   */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /**
   * Whether the browser also sends the session cookie to nodes on another origin. Those nodes must list the
   * page's origin in `--cors-origins`, because browsers reject `*` for requests with credentials.
   */
  readonly withCredentials?: boolean | undefined;
  /** A custom function for sending requests. Defaults to the global `fetch`. */
  readonly fetch?: Fetch | undefined;
  /**
   * Whether `token` is the secret from a signed subscription URL (a ticket). If so, it is sent in the query
   * string instead of the `Authorization` header.
   */
  readonly isTicket?: boolean;
}

/**
 * Validates the credentials and returns a copy. Throws `invalid_request` if they are incomplete, conflicting
 * or cannot be sent over HTTP.
 */
export function checkedCredentials({
  token,
  user,
  password,
  withCredentials,
  fetch,
}: Credentials): Credentials {
  if ((user === undefined) !== (password === undefined)) {
    const missing = user === undefined ? "user" : "password";
    throw new JangadaError("invalid_request", `the ${missing} is missing: give both user and password`);
  }
  if (user !== undefined && token !== undefined) {
    throw new JangadaError("invalid_request", "give either a token, or user and password");
  }
  // In Basic authentication, the first colon ends the user name (RFC 7617, 2).
  if (user?.includes(":") === true) {
    throw new JangadaError("invalid_request", "HTTP cannot send a user name with a colon: use a token");
  }
  return { token, user, password, withCredentials, ...(typeof fetch === "function" && { fetch }) };
}

/**
 * Returns whether requests have no `Authorization` header, so that a browser authenticates with its session
 * cookie.
 */
export function usesCookie({ token, user }: Credentials): boolean {
  return token === undefined && user === undefined;
}

/** Returns the `Authorization` header value for Basic authentication, encoded as UTF-8 (RFC 7617, 2.1). */
export function basic(user: string, password: string): string {
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;
}

/**
 * Returns the `Authorization` header value for a token, trimming the BOM and newline that a token file may
 * have. Throws `invalid_request` for characters that are illegal in a header, because the error from `fetch`
 * would look like a network failure.
 */
export function bearer(token: string): string {
  const text = String(token).trim();
  if (text.startsWith("[object "))
    throw new JangadaError(
      "invalid_request",
      `the token is ${text}: give its text, as in await response.text()`,
    );
  if (/[^\t -~\xa0-\xff]/.test(text)) {
    throw new JangadaError(
      "invalid_request",
      "the token has a character that no header can carry: give it as one line of ASCII",
    );
  }
  return `Bearer ${text}`;
}
