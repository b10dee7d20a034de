/**
 * Manages a webhook's destination: its URL, body format, headers, rate limit and signing secrets. The
 * replicated state stores it as JSON text that only this file reads and writes. Errors never quote the URL,
 * which may contain a password or token.
 */
import { randomBytes } from "node:crypto";
import { unescape as percentDecoded } from "node:querystring";
import { JangadaError } from "../../base/errors.ts";
import { completeAddress, type PresetName, presetOfAddress } from "../../base/texts/notification-presets.ts";
import { checkedHeaders, invalidHeaders, type OwnHeaders, valueIn } from "./headers.ts";
import { invalidAddress, presetUrl, telegramChat } from "./preset-address.ts";

/** The format of a webhook's request body: the message's JSON record, or its raw payload. */
export type BodyForm = "record" | "payload";

export interface WebhookDestination {
  readonly url: string;
  readonly body: BodyForm;
  readonly secret: string;
  /** The signing secret from before the last rotation. Requests are also signed with it until `untilMs`. */
  readonly previous?: { readonly secret: string; readonly untilMs: number };
  readonly headers?: OwnHeaders | undefined;
  /** The maximum number of webhook requests per second. */
  readonly maxRate?: number | undefined;
  /** The notification service whose format the requests have. It overrides `body`. */
  readonly preset?: PresetName | undefined;
  /** The Telegram chat that gets the notifications. */
  readonly chat?: string | undefined;
  /** Whether requests show each message's publisher. */
  readonly publisher?: true | undefined;
}

/**
 * The webhook settings in a create or update request. `null` removes a setting, and an omitted setting keeps
 * its value.
 */
export interface GivenDestination extends Pick<WebhookDestination, "url" | "body"> {
  readonly headers?: OwnHeaders | null | undefined;
  readonly maxRate?: number | null | undefined;
  readonly preset?: PresetName | null | undefined;
  readonly chat?: string | null | undefined;
  readonly publisher?: boolean | null | undefined;
}

export interface ShownDestination {
  readonly to: string;
  readonly body: BodyForm;
  readonly headers?: OwnHeaders;
  readonly maxRate?: number;
  readonly preset?: PresetName;
  readonly chat?: string;
  readonly publisher?: true;
}

export const SECRET_PREFIX = "whsec_";
/** The length of a generated signing secret. The Standard Webhooks specification asks for 24 to 64 bytes. */
const SECRET_BYTES = 32;
/** The maximum length of a destination URL. RFC 9110, 4.1 recommends that servers support this length. */
export const URL_LENGTH_MAX = 8_000;
export const MASK = "***";
/**
 * Matches the URL path segments that are safe to display. Any other segment may be a secret, as in the URLs
 * of Slack, Discord and ntfy.
 */
const PLAIN_SEGMENT = /^(|api|v\d{1,2}|(web)?hooks?|events?|callbacks?|services|jangada)$/;

function invalid(detail: string): JangadaError {
  return new JangadaError("invalid_request", `to: ${detail}`);
}

/** Parses a webhook URL. Throws `invalid_request` unless it is a usable HTTP or HTTPS URL. */
function parseAddress(text: string): URL {
  if (text.length > URL_LENGTH_MAX) throw invalid(`the address is longer than ${URL_LENGTH_MAX} characters`);
  if (!/^\s*https?:\/\/[^/\\]/i.test(text))
    throw invalid(
      "the address must begin with http:// or https:// and a host, as in https://crm.example/hook, or for a bridge with mqtt://, mqtts://, ws:// or wss://",
    );
  // Reject control characters, because `URL` would silently remove them and the webhook would call a
  // different address.
  if (/\p{Cc}/u.test(text.trim())) throw invalid("the address has a line break or another control character");
  if (!URL.canParse(text.trim()))
    throw invalid("the address has no valid host and port; in a password, write / ? # as %2F %3F %23");
  const url = new URL(text.trim());
  if (url.port === "0") throw invalid("the port must be from 1 to 65535");
  if (url.hash !== "")
    throw invalid("the part of an address after # is never sent; leave it out, or write # as %23");
  return url;
}

/**
 * Returns a URL for display in lists and error messages, with its credentials, query and possibly secret path
 * segments masked.
 */
export function masked({ protocol, username, password, host, pathname, search }: URL): string {
  const segments = pathname.split("/");
  const hiddenFrom = segments.findIndex((segment) => !PLAIN_SEGMENT.test(segment));
  const path = hiddenFrom === -1 ? pathname : [...segments.slice(0, hiddenFrom), MASK].join("/");
  const credentials = username === "" && password === "" ? "" : `${MASK}@`;
  return `${protocol}//${credentials}${host}${path}${search === "" ? "" : `?${MASK}`}`;
}

/** Returns the parts of a destination that must not be shown, both as they are sent and decoded. */
export function secretsOf({ url, preset, headers = {}, secret, previous }: WebhookDestination): string[] {
  const { username, password, pathname, search } = new URL(url);
  // Any ntfy topic is a secret. Telegram's method is none, and would mask the word "message".
  const isSecret = (segment: string): boolean =>
    preset === "ntfy" || !(PLAIN_SEGMENT.test(segment) || segment === "sendMessage");
  const queryValues = search.split("&").map((it) => it.slice(it.indexOf("=") + 1));
  const inUrl = [username, password, ...pathname.split("/").filter(isSecret), ...queryValues];
  const inHeaders = Object.values(headers).map((value) => value.replace(/^(Bearer|Basic|Token) /i, ""));
  return [
    ...inUrl,
    ...inUrl.map((text) => percentDecoded(text)),
    ...inHeaders,
    secret,
    previous?.secret ?? "",
  ];
}

/** Returns a webhook's URL for display. A preset's whole path is masked, since any ntfy topic is a secret. */
function shownUrl({ url, preset }: WebhookDestination): string {
  return masked(preset === undefined ? new URL(url) : new URL(`/${MASK}`, url));
}

/**
 * Returns the URL to store when a webhook is updated. The API masks the secrets in URLs, and a client may
 * send such a URL back unchanged. If `url` is the masked form of the URL in `present`, the stored one is
 * kept. Any other masked URL throws.
 */
function unmasked(url: URL, present: WebhookDestination | undefined): string {
  const isMasked = url.username === MASK || url.pathname.endsWith(`/${MASK}`) || url.search === `?${MASK}`;
  if (!isMasked) return url.href;
  if (present !== undefined && shownUrl(present) === url.href) return present.url;
  throw invalid(`${MASK} stands for a part of the address that is not shown; give the whole address`);
}

/** Returns the URL, preset and Telegram chat that a webhook has after an update. */
function addressFor(
  given: GivenDestination,
  present: WebhookDestination | undefined,
): Pick<WebhookDestination, "url" | "preset" | "chat"> {
  const preset = given.preset === undefined ? present?.preset : (given.preset ?? undefined);
  if (given.chat && preset !== "telegram")
    throw new JangadaError("invalid_request", "chat: only the preset telegram has one; leave it out");
  if (preset === undefined)
    return { url: unmasked(parseAddress(given.url), present), preset, chat: undefined };
  const address = completeAddress(given.url, preset);
  if (!URL.canParse(address)) throw invalidAddress(preset);
  const pasted = new URL(unmasked(parseAddress(address), present));
  const url = presetUrl(preset, pasted).href;
  // A topic or token alone means the public service, which must not silently replace a self-hosted server.
  if (!given.url.includes("/") && present !== undefined && presetOfAddress(present.url) === null)
    throw invalid(`this webhook sends to ${new URL(present.url).host}; give the whole URL, with its host`);
  if (preset !== "telegram") return { url, preset, chat: undefined };
  const kept = given.chat === undefined ? present?.chat : undefined;
  return { url, preset, chat: telegramChat(given.chat || pasted.searchParams.get("chat_id") || kept || "") };
}

function maskedHeaders(headers: OwnHeaders): OwnHeaders {
  return Object.fromEntries(Object.keys(headers).map((name) => [name, MASK]));
}

/**
 * Returns a webhook's custom headers, replacing masked values with the stored ones. A stored value is reused
 * only for the same origin, so that a mistyped URL cannot leak it to a third party.
 */
function headersFor(
  url: URL,
  given: GivenDestination["headers"],
  present: WebhookDestination | undefined,
): OwnHeaders | undefined {
  const stored = present?.headers ?? {};
  const storedValue = (name: string): string => {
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
    Object.fromEntries(wanted.map(([name, value]) => [name, value === MASK ? storedValue(name) : value])),
  );
  if (url.username + url.password !== "" && valueIn(headers, "Authorization") !== undefined)
    throw invalidHeaders(
      "the credentials in the address are sent as Authorization too; leave one of them out",
    );
  return wanted.length === 0 ? undefined : headers;
}

function newSecret(): string {
  return SECRET_PREFIX + randomBytes(SECRET_BYTES).toString("base64");
}

export function readDestination(destination: string): WebhookDestination {
  return JSON.parse(destination) as WebhookDestination;
}

/**
 * Builds the JSON that stores a webhook's settings. `before` is its current JSON, or "" for a new webhook. An
 * existing webhook keeps its signing secrets. A new one gets a generated secret, which is also returned.
 * Throws `invalid_request` for an invalid URL or header.
 */
export function makeDestination(
  given: GivenDestination,
  before: string,
): { destination: string; secret: string | null } {
  const present = before === "" ? undefined : readDestination(before);
  const secret = present?.secret ?? newSecret();
  const address = addressFor(given, present);
  const made: WebhookDestination = {
    ...present,
    ...address,
    body: given.body,
    secret,
    headers: headersFor(new URL(address.url), given.headers, present),
    maxRate: given.maxRate === undefined ? present?.maxRate : (given.maxRate ?? undefined),
    publisher: given.publisher === undefined ? present?.publisher : given.publisher || undefined,
  };
  if (made.publisher && made.preset !== undefined)
    throw new JangadaError(
      "invalid_request",
      "publisher: a webhook with a preset sends only a text; leave one of them out",
    );
  return { destination: JSON.stringify(made), secret: present === undefined ? secret : null };
}

/**
 * Generates a new signing secret. Requests are also signed with the replaced secret for `graceMs`, and any
 * older secret is dropped immediately.
 */
export function rotateSecret(
  destination: string,
  graceMs: number,
  nowMs: number,
): { destination: string; secret: string } {
  const { secret: old, previous: _ended, ...rest } = readDestination(destination);
  const secret = newSecret();
  const previous = graceMs > 0 && { previous: { secret: old, untilMs: nowMs + graceMs } };
  return {
    destination: JSON.stringify({ ...rest, secret, ...previous } satisfies WebhookDestination),
    secret,
  };
}

/**
 * Returns a destination's settings for display. Header values and the URL's credentials, query and possibly
 * secret path segments are masked.
 */
export function describeDestination(destination: string): ShownDestination {
  const stored = readDestination(destination);
  const { body, headers, maxRate, preset, chat, publisher } = stored;
  return {
    to: shownUrl(stored),
    body,
    ...(headers && { headers: maskedHeaders(headers) }),
    ...(maxRate !== undefined && { maxRate }),
    ...(preset && { preset }),
    ...(chat && { chat }),
    ...(publisher && { publisher }),
  };
}

/** Returns the destination's full URL. It may contain secrets, so it must not be displayed. */
export function urlOf(destination: string): string {
  return readDestination(destination).url;
}
