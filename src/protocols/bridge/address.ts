/**
 * Parses the remote broker URLs that users give for a bridge. Error messages never include the URL, because
 * it may contain a password or a token.
 */
import { invalid } from "../../base/errors.ts";
import { MASK, URL_LENGTH_MAX } from "../webhook/destination.ts";

const BROKER_SCHEME = /^\s*(mqtts?|wss?):/i;
/** Maps the URL schemes that other MQTT libraries use to the equivalent supported scheme. */
const OTHER_SCHEMES: Readonly<Record<string, string>> = {
  tcp: "mqtt",
  ssl: "mqtts",
  tls: "mqtts",
  "mqtt+ssl": "mqtts",
  "mqtt+tls": "mqtts",
};

export interface BrokerAddress {
  /** The broker's URL, with the user name and password removed. */
  readonly url: string;
  readonly username: string | undefined;
  readonly password: string | undefined;
}

/**
 * Returns whether `text` starts with an MQTT or WebSocket URL scheme. Other libraries' schemes, such as
 * `tcp://`, also count, so that the validation error can name the scheme to use instead.
 */
export function hasBrokerScheme(text: string): boolean {
  return BROKER_SCHEME.test(text) || ourSchemeFor(text) !== undefined;
}

function ourSchemeFor(text: string): string | undefined {
  const scheme = /^\s*([a-z+]+):\/\//i.exec(text)?.[1]?.toLowerCase() ?? "";
  return Object.hasOwn(OTHER_SCHEMES, scheme) ? OTHER_SCHEMES[scheme] : undefined;
}

export function isEncrypted(url: string): boolean {
  return /^(mqtts|wss):/.test(url);
}

/**
 * Returns the URL with its query string masked, because some services put a signature in the query of a
 * WebSocket URL.
 */
export function maskedAddress(url: string): string {
  return url.replace(/\?.*/s, `?${MASK}`);
}

/**
 * Parses the URL of a bridge's remote broker, and splits off its user name and password. Throws
 * `invalid_request`.
 *
 * API responses mask a URL's query string. If a client sends such a masked URL back, the real query is
 * restored from `present`, the bridge's current URLs.
 */
export function parseBrokerAddress(
  field: string,
  written: string,
  present: readonly string[] = [],
): BrokerAddress {
  const refuse = (detail: string): never => {
    throw invalid(`${field}: ${detail}`);
  };
  const text = written.trim();
  const problem = problemOfAddress(text);
  if (problem !== null) refuse(problem);
  const url = new URL(text);
  const [username, password] = [url.username, url.password].map((part) => {
    try {
      return part === "" ? undefined : decodeURIComponent(part);
    } catch {
      return refuse("the credentials contain a % that does not start an escape; write % as %25");
    }
  });
  // Convert unusual spellings of an IP address to the standard form, such as 0x7f.1 to 127.0.0.1, so that
  // forbidden addresses can be recognized. `URL` does that for `http:` but not for `mqtt:`, so parse the host
  // as an HTTP URL.
  const host = new URL(`http://${url.hostname}`).hostname + (url.port === "" ? "" : `:${url.port}`);
  const rest = url.protocol.startsWith("ws") ? url.pathname + url.search : "";
  const plain = `${url.protocol}//${host}${rest}`;
  if (url.search !== `?${MASK}`) return { url: plain, username, password };
  const whole =
    present.find((it) => maskedAddress(it) === plain) ??
    refuse(`${MASK} stands for a part of the address that is not shown; give the whole address`);
  return { url: whole, username, password };
}

function problemOfAddress(text: string): string | null {
  if (text.length > URL_LENGTH_MAX) return `the address is longer than ${URL_LENGTH_MAX} characters`;
  const ours = ourSchemeFor(text);
  if (ours !== undefined) return `begin the address with ${ours}:// instead`;
  if (!/^(mqtts?|wss?):\/\/[^/\\]/i.test(text))
    return "a broker's address must begin with mqtt://, mqtts://, ws:// or wss:// and a host, as in mqtts://hub.example:8883";
  // Reject control characters, which `URL` would remove silently.
  if (/\p{Cc}/u.test(text)) return "the address has a line break or another control character";
  const url = URL.canParse(text) ? new URL(text) : null;
  if (url === null || !URL.canParse(`http://${url.hostname}`))
    return "the address has no valid host and port; write an IPv6 address in brackets, and / ? # in a password as %2F %3F %23";
  if (url.port === "0") return "the port must be from 1 to 65535";
  if (text.includes("#"))
    return "an address has no part after #; topics go into `filters` and `in`, and # in a password is %23";
  if (url.protocol.startsWith("mqtt") && (url.pathname.length > 1 || url.search !== ""))
    return "an MQTT address ends with its port; topics go into `prefix`, and a path needs ws:// or wss://";
  return null;
}
