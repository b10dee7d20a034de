/** How a client proves its user, and the `Authorization` header for that. Pure. */
import { JangadaError } from "./errors.js";

/**
 * A token for `Authorization: Bearer`, or a function that gives one for each request. If the node refuses that token, the function is called once
 * more, with `{ isRefused: true }`, so that it can pass over its cache.
 */
export type Token = string | ((last?: { readonly isRefused: true }) => string | Promise<string>);

/** The part of a `Response` that the client reads. */
export interface Answer {
  readonly status: number;
  readonly headers: { get(name: string): string | null };
  readonly body: {
    getReader(): { read(): Promise<{ done?: boolean; value?: Uint8Array | undefined }> };
  } | null;
}

/** The standard `fetch`, or a function that does as much of its work as the client needs. */
export type Fetch = (
  url: URL,
  init: {
    readonly method: string;
    readonly headers: Record<string, string>;
    readonly signal: AbortSignal;
    readonly credentials?: "include";
    readonly body?: string | Uint8Array<ArrayBuffer>;
  },
) => Promise<Answer>;

export interface Credentials {
  readonly token?: Token | undefined;
  /** With `password`, instead of a token. */
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** The page's cookie also goes to nodes of another origin. They must name the page in `--cors-origins`: browsers refuse `*` here. */
  readonly withCredentials?: boolean | undefined;
  /** Sends the requests, in place of the global `fetch`. */
  readonly fetch?: Fetch | undefined;
  /** The token is a ticket, which goes in the query. */
  readonly isTicket?: boolean;
}

/** A copy. Throws `invalid_request` for credentials that cannot be sent. */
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
  // RFC 7617, 2: the first colon ends the name.
  if (user?.includes(":") === true) {
    throw new JangadaError("invalid_request", "HTTP cannot send a user name with a colon: use a token");
  }
  return { token, user, password, withCredentials, ...(typeof fetch === "function" && { fetch }) };
}

/** Whether requests have no `Authorization` header, so that a page's cookie decides. */
export function usesCookie({ token, user }: Credentials): boolean {
  return token === undefined && user === undefined;
}

/** In UTF-8 (RFC 7617, 2.1). */
export function basic(user: string, password: string): string {
  return `Basic ${btoa(String.fromCharCode(...new TextEncoder().encode(`${user}:${password}`)))}`;
}

/** Drops the BOM and the line end of a token from a file. Throws `invalid_request` where `fetch` would fail as if the node were down. */
export function bearer(token: string): string {
  const text = String(token).trim();
  if (/[^\t -~\xa0-\xff]/.test(text)) {
    throw new JangadaError(
      "invalid_request",
      "the token has a character that no header can carry: give it as one line of ASCII",
    );
  }
  return `Bearer ${text}`;
}
