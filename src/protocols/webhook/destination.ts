/**
 * A consumer's destination: its address, the form of the body, its headers, its rate and the signing secrets. The replicated state
 * keeps it as JSON text that only this file reads and writes. No error here repeats the address,
 * which may hold a password or a token.
 */
import { randomBytes } from "node:crypto";
import { JangadaError } from "../../base/errors.js";
import { checkedHeaders, invalidHeaders, type OwnHeaders, valueIn } from "./headers.js";

/** The JSON record of a message, or its bare payload. */
export type BodyForm = "record" | "payload";

export interface Destination {
  readonly url: string;
  readonly body: BodyForm;
  readonly secret: string;
  /** The secret before the last rotation, which signs too until `untilMs`. */
  readonly previous?: { readonly secret: string; readonly untilMs: number };
  readonly headers?: OwnHeaders | undefined;
  /** Pushes a second. */
  readonly maxRate?: number | undefined;
}

/** `null` removes a field, and a missing one stays. */
export interface GivenDestination extends Pick<Destination, "url" | "body"> {
  readonly headers?: OwnHeaders | null | undefined;
  readonly maxRate?: number | null | undefined;
}

export interface ShownDestination {
  readonly to: string;
  readonly body: BodyForm;
  readonly headers?: OwnHeaders;
  readonly maxRate?: number;
}

export const SECRET_PREFIX = "whsec_";
/** Standard Webhooks asks for 24 to 64. */
const SECRET_BYTES = 32;
/** RFC 9110, 4.1, asks servers to take 8,000. */
export const URL_LENGTH_MAX = 8_000;
export const MASK = "***";
/** Parts of a path that are shown. Any other may be the secret: Slack, Discord and ntfy have theirs in the path. */
const PLAIN_SEGMENT = /^(|api|v\d{1,2}|(web)?hooks?|events?|callbacks?|services|jangada)$/;

function invalid(detail: string): JangadaError {
  return new JangadaError("invalid_request", `to: ${detail}`);
}

/** Throws `invalid_request` for text that is no address to push to. */
function parseAddress(text: string): URL {
  if (text.length > URL_LENGTH_MAX) throw invalid(`the address is longer than ${URL_LENGTH_MAX} characters`);
  if (!/^\s*https?:\/\/[^/\\]/i.test(text))
    throw invalid(
      "the address must begin with http:// or https:// and a host, as in https://crm.example/hook, or for a bridge with mqtt://, mqtts://, ws:// or wss://",
    );
  // `URL` would drop these silently, and so call another address than the one that was written.
  if (/\p{Cc}/u.test(text.trim())) throw invalid("the address has a line break or another control character");
  if (!URL.canParse(text.trim()))
    throw invalid("the address has no valid host and port; in a password, write / ? # as %2F %3F %23");
  const url = new URL(text.trim());
  if (url.port === "0") throw invalid("the port must be from 1 to 65535");
  if (url.hash !== "")
    throw invalid("the part of an address after # is never sent; leave it out, or write # as %23");
  return url;
}

/** An address as lists and reasons show it. */
export function masked({ protocol, username, password, host, pathname, search }: URL): string {
  const segments = pathname.split("/");
  const hiddenFrom = segments.findIndex((segment) => !PLAIN_SEGMENT.test(segment));
  const path = hiddenFrom === -1 ? pathname : [...segments.slice(0, hiddenFrom), MASK].join("/");
  const login = username === "" && password === "" ? "" : `${MASK}@`;
  return `${protocol}//${login}${host}${path}${search === "" ? "" : `?${MASK}`}`;
}

/** A client that reads a consumer and writes it back sends the masked address, which stands for the present one. */
function unmasked(url: URL, present: string | undefined): string {
  const isMasked = url.username === MASK || url.pathname.endsWith(`/${MASK}`) || url.search === `?${MASK}`;
  if (!isMasked) return url.href;
  if (present !== undefined && masked(new URL(present)) === url.href) return present;
  throw invalid(`${MASK} stands for a part of the address that is not shown; give the whole address`);
}

function maskedHeaders(headers: OwnHeaders): OwnHeaders {
  return Object.fromEntries(Object.keys(headers).map((name) => [name, MASK]));
}

/** A stored value goes only to the origin that it was given for. Otherwise a slip in the address would hand it to a stranger. */
function headersFor(
  url: URL,
  given: GivenDestination["headers"],
  present: Destination | undefined,
): OwnHeaders | undefined {
  const stored = present?.headers ?? {};
  const kept = (name: string): string => {
    const value = valueIn(stored, name);
    if (value === undefined || present === undefined)
      throw invalidHeaders(`${MASK} keeps the present value, but there is no ${name} yet; give its value`);
    if (new URL(present.url).origin !== url.origin)
      throw invalidHeaders(
        `${name} was given for another scheme, host or port; give the headers again with the new address, or remove them`,
      );
    return value;
  };
  const wanted = Object.entries(checkedHeaders(given === undefined ? maskedHeaders(stored) : (given ?? {})));
  const headers = checkedHeaders(
    Object.fromEntries(wanted.map(([name, value]) => [name, value === MASK ? kept(name) : value])),
  );
  if (url.username + url.password !== "" && valueIn(headers, "Authorization") !== undefined)
    throw invalidHeaders("the login in the address is sent as Authorization too; leave one of them out");
  return wanted.length === 0 ? undefined : headers;
}

function newSecret(): string {
  return SECRET_PREFIX + randomBytes(SECRET_BYTES).toString("base64");
}

export function readDestination(destination: string): Destination {
  return JSON.parse(destination) as Destination;
}

/**
 * Keeps the secrets of `before`. If that is "", it makes a secret and returns it. Throws `invalid_request` for a bad address or header.
 */
export function makeDestination(
  given: GivenDestination,
  before: string,
): { destination: string; secret: string | null } {
  const present = before === "" ? undefined : readDestination(before);
  const secret = present?.secret ?? newSecret();
  const url = unmasked(parseAddress(given.url), present?.url);
  const made: Destination = {
    ...present,
    url,
    body: given.body,
    secret,
    headers: headersFor(new URL(url), given.headers, present),
    maxRate: given.maxRate === undefined ? present?.maxRate : (given.maxRate ?? undefined),
  };
  return { destination: JSON.stringify(made), secret: present === undefined ? secret : null };
}

/** Makes a new secret. The present one signs too for `graceMs`; one from an earlier rotation ends now. */
export function rotateSecret(
  destination: string,
  graceMs: number,
  nowMs: number,
): { destination: string; secret: string } {
  const { secret: old, previous: _ended, ...rest } = readDestination(destination);
  const secret = newSecret();
  const previous = graceMs > 0 && { previous: { secret: old, untilMs: nowMs + graceMs } };
  return { destination: JSON.stringify({ ...rest, secret, ...previous } satisfies Destination), secret };
}

/** What lists may show: the address without login, query and the parts of the path that may be secret, and the headers' names. */
export function describeDestination(destination: string): ShownDestination {
  const { url, body, headers, maxRate } = readDestination(destination);
  return {
    to: masked(new URL(url)),
    body,
    ...(headers && { headers: maskedHeaders(headers) }),
    ...(maxRate !== undefined && { maxRate }),
  };
}

/** The whole address, which must not be shown. */
export function urlOf(destination: string): string {
  return readDestination(destination).url;
}
