/**
 * The value types of settings. Each defines a zod schema, its description in help, and how a default is
 * formatted. Every schema accepts strings, which flags and environment variables provide. Where it suits the
 * type, a schema also accepts YAML's numbers, booleans or lists.
 */
import * as z from "zod";
import {
  DAY_MS,
  type DurationRule,
  formatDurationMs,
  formatExactBytes,
  parseBytes,
  readDuration,
} from "../../common/units.ts";
import { ConfigError } from "../base/errors.ts";
import { isPrintable, isTopicFilter } from "../base/topic-names/topic-name.ts";
import { ADDRESS_CLASSES, isNetwork } from "./networks.ts";
import { warningOfPath, withHome } from "./paths.ts";
import { isHost, splitPeer } from "./peer-address.ts";
import type { Founder } from "./serve-config.ts";

/** The value type of a setting or flag: how it is validated, described and formatted. */
export interface SettingKind<Value> {
  /** The placeholder for the value in help text, such as `BYTES`. It is "" for a switch. */
  readonly placeholder: string;
  /** A description of the valid values, which completes the error message "must be ...". */
  readonly expected: string;
  readonly schema: z.ZodType<Value>;
  format(value: Value): string;
  /**
   * Returns a warning if a setting's value is valid but probably a mistake. The warning is printed right
   * after the value, so it is worded like "is read as 30 milliseconds".
   */
  readonly warning?: (written: string) => string | undefined;
}

const must = (expected: string): { error: string } => ({ error: `must be ${expected}` });

function ranged(
  placeholder: string,
  expected: string,
  range: readonly [number, number],
  read: (text: string) => number | undefined,
  format: (value: number) => string,
): SettingKind<number> {
  const [least, most] = range;
  const said = must(expected);
  const schema = z.preprocess(
    (raw) => (typeof raw === "string" ? read(raw) : raw),
    z.int(said).min(least, said).max(most, said),
  );
  return { placeholder, expected, schema, format };
}

/** Returns the setting type for an integer from `least` to `most`. */
export function count(least: number, most: number, placeholder = "N"): SettingKind<number> {
  const read = (text: string): number | undefined =>
    /^\d{1,15}$/.test(text.trim()) ? Number(text) : undefined;
  return ranged(placeholder, `a whole number from ${least} to ${most}`, [least, most], read, String);
}

/**
 * Returns the setting type for the highest allowed cluster version. `oldest` is the lowest at which a node serves
 * clients. A lower value was valid in earlier releases, so the error names the upgrade step.
 */
export function clusterVersionLimit(oldest: number): SettingKind<number> {
  const kind = count(oldest, 255);
  const step = `for a cluster below version ${oldest}, remove the setting from all members, and see "Upgrading from an older cluster version" in docs/operations/upgrades.md`;
  const read = (raw: unknown): unknown => kind.schema.safeParse(raw).data;
  return { ...kind, schema: z.preprocess(read, z.int(must(`${kind.expected} (${step})`))) };
}

/** Returns the setting type for a number above 0, which may have a fraction. */
export function positiveNumber(): SettingKind<number> {
  const expected = "a number above 0 without a unit, such as 50 or 2.5";
  const read = (raw: unknown): unknown => (typeof raw === "string" ? Number(raw) : raw);
  const schema = z.preprocess(read, z.number(must(expected)).positive(must(expected)));
  return { placeholder: "NUMBER", expected, schema, format: String };
}

/** Returns the setting type for an integer from 0 to `most`, or the keyword `word`. */
export function countOr<Word extends string>(
  word: Word,
  most: number,
  placeholder = "N",
): SettingKind<number | Word> {
  const number = count(0, most);
  const expected = `${number.expected}, or ${word}`;
  const read = (raw: unknown): unknown =>
    typeof raw === "string" && raw.trim().toLowerCase() === word ? word : number.schema.safeParse(raw).data;
  const schema = z.preprocess(read, z.union([z.literal(word), z.int()], must(expected)));
  return { placeholder: `${placeholder}|${word}`, expected, schema, format: String };
}

/** Returns the setting type `kind`, in which the keyword `word` also stands for the number `value`. */
export function orWord(kind: SettingKind<number>, word: string, value: number): SettingKind<number> {
  const isWord = (raw: unknown): boolean => typeof raw === "string" && raw.trim().toLowerCase() === word;
  const expected = `${kind.expected}, or ${word}`;
  const read = (raw: unknown): unknown => (isWord(raw) ? value : kind.schema.safeParse(raw).data);
  return {
    ...kind,
    placeholder: `${kind.placeholder}|${word}`,
    expected,
    schema: z.preprocess(read, z.int(must(expected))),
    format: (number) => (number === value ? word : kind.format(number)),
  };
}

/** Returns the setting type for a size from `least` to `most` bytes. */
export function bytes(least: number, most = Number.MAX_SAFE_INTEGER): SettingKind<number> {
  const upTo = most === Number.MAX_SAFE_INTEGER ? "or more" : `to ${formatExactBytes(most)}`;
  const expected = `a size (bytes, or with KiB, MiB, GiB), ${formatExactBytes(least)} ${upTo}`;
  return ranged("BYTES", expected, [least, most], parseBytes, formatExactBytes);
}

/**
 * The longest timer duration, rounded down to whole days. Node fires a timer of more than 2^31 - 1 ms
 * immediately.
 */
export const TIMER_SETTING_MS_MAX = 24 * DAY_MS;

/**
 * Returns the setting type for a duration from `leastMs` to `mostMs`. Pass `TIMER_SETTING_MS_MAX` as the
 * maximum if the value sets a timer.
 */
export function duration(leastMs: number, mostMs = Number.MAX_SAFE_INTEGER): SettingKind<number> {
  const upTo = mostMs === Number.MAX_SAFE_INTEGER ? "or more" : `to ${formatDurationMs(mostMs)}`;
  const expected = `a time with a unit (ms, s, m, h, d, w, y), ${formatDurationMs(leastMs)} ${upTo}`;
  const { read, warning } = timeReader({ plain: "ms", mostMs }, 1);
  return { ...ranged("TIME", expected, [leastMs, mostMs], read, formatDurationMs), warning };
}

/**
 * Creates the parser for a duration setting such as `90s`. It consists of two functions:
 * - `read` returns the duration in units of `unitMs`, or `undefined` if it is invalid.
 * - `warning` returns a description of a likely mistake, such as `6M` (minutes) meant as months. The caller
 *   logs it together with the flag or file that the value came from.
 */
function timeReader(
  rule: DurationRule,
  unitMs: number,
): { read(written: string): number | undefined; warning(written: string): string | undefined } {
  const reading = (written: string): { value: number | undefined; warning: string | undefined } => {
    let warning: string | undefined;
    const ms = readDuration(written, rule, (text) => {
      warning = text;
    });
    return { value: ms === undefined ? undefined : ms / unitMs, warning };
  };
  return { read: (written) => reading(written).value, warning: (written) => reading(written).warning };
}

const ON = /^(true|yes|on|1)$/i;
const OFF = /^(false|no|off|0)$/i;

/**
 * Converts words such as "yes" or "off" to a boolean. Any other value is returned unchanged, and fails
 * validation later.
 */
export function switchOf(raw: unknown): unknown {
  if (typeof raw !== "string" && typeof raw !== "number") return raw;
  const word = String(raw).trim();
  return ON.test(word) || (OFF.test(word) ? false : raw);
}

/**
 * Inverts an unvalidated boolean value such as "yes" or "off", for the `no-` form of a setting. Any other
 * value is returned unchanged.
 */
export function opposite(raw: unknown): unknown {
  const value = switchOf(raw);
  return typeof value === "boolean" ? !value : raw;
}

/** Returns the setting type for a boolean switch. */
export function toggle(): SettingKind<boolean> {
  const expected = "true or false";
  const schema = z.preprocess(switchOf, z.boolean(must(expected)));
  return { placeholder: "", expected, schema, format: String };
}

/**
 * Returns the setting type for one of `words`, matched case-insensitively. The keys of `synonyms` must be in
 * lower case.
 */
export function oneOf<const Word extends string>(
  words: readonly Word[],
  synonyms: Readonly<Record<string, NoInfer<Word>>> = {},
): SettingKind<Word> {
  const expected = `one of ${words.join(", ")}`;
  const known = new Map([
    ...words.map((word) => [word.toLowerCase(), word] as const),
    ...Object.entries(synonyms),
  ]);
  const schema = z.preprocess(
    (raw) => (typeof raw === "string" ? known.get(raw.trim().toLowerCase()) : raw),
    z.enum(words, must(expected)),
  );
  return { placeholder: words.join("|"), expected, schema, format: String };
}

/** Returns the setting type for a node id: a positive integer, stored as a string. */
export function nodeNumber(): SettingKind<string> {
  const expected = "a positive whole number of at most 15 digits";
  const schema = z.preprocess(
    (raw) => (typeof raw === "number" ? String(raw) : raw),
    z.string(must(expected)).regex(/^[1-9]\d{0,14}$/, must(expected)),
  );
  return { placeholder: "N", expected, schema, format: String };
}

/**
 * Returns the setting type for a file system path. Help shows it as a directory unless `placeholder` is
 * given.
 */
export function path(placeholder = "DIR"): SettingKind<string> {
  const expected = "a path";
  const schema = z
    .string(must(expected))
    .min(1, must(expected))
    .refine((written) => !written.includes("\0"), must(expected))
    .transform(withHome);
  return { placeholder, expected, schema, format: String, warning: warningOfPath };
}

/** Returns the setting type for an IP address or host name to listen on. `[::1]` is accepted as `::1`. */
export function listenAddress(): SettingKind<string> {
  const expected = "an IP address or a host name, without a port";
  const schema = z.preprocess(
    (raw) => (typeof raw === "string" ? raw.replace(/^\[(.*)\]$/, "$1") : raw),
    z.string(must(expected)).refine(isHost, must(expected)),
  );
  return { placeholder: "ADDRESS", expected, schema, format: String };
}

/**
 * The origin values that have no host: the wildcard, and "null", which local files and sandboxed pages send
 * (WHATWG HTML, 7.1.1).
 */
const HOSTLESS_ORIGINS: ReadonlySet<string> = new Set(["*", "null"]);
/**
 * Matches an origin (scheme, host and port) with an optional trailing slash, as copied from an address bar. A
 * wildcard port (`:*`) is captured separately, because `URL` cannot parse it.
 */
const ORIGIN = /^([a-z][a-z0-9+.-]*:\/\/[^/?#@\s]+?)(:\*)?\/?$/i;

/** Normalises an origin to the form that browsers send: lower case, without the default port. */
function originIn(text: string): string | undefined {
  if (HOSTLESS_ORIGINS.has(text)) return text;
  const [, place = "", anyPort = ""] = ORIGIN.exec(text) ?? [];
  if (!URL.canParse(place)) return undefined;
  const { protocol, host, origin } = new URL(place);
  // Require a host with at most one `*` wildcard.
  if (host === "" || host.split("*").length > 2) return undefined;
  // For app schemes such as `capacitor:` and `chrome-extension:`, `URL.origin` is just "null". These apps
  // send `scheme://host` in their Origin header, so build that form by hand.
  return (origin === "null" ? `${protocol}//${host.toLowerCase()}` : origin) + anyPort;
}

function splitAtCommas(text: string): string[] {
  return text
    .split(",")
    .map((part) => part.trim())
    .filter((part) => part !== "");
}

/**
 * Returns the setting type for a list, given as comma-separated text or as an array. Each item is validated
 * separately.
 */
function listOf(
  placeholder: string,
  expected: string,
  isGood: (text: string) => boolean,
  /** Converts each valid list item to its canonical form. By default, items stay as written. */
  normalize: (text: string) => string = (text) => text,
): SettingKind<readonly string[]> {
  const schema = z.preprocess(
    (raw) => (typeof raw === "string" ? splitAtCommas(raw) : raw),
    z.array(z.string(must(expected)).refine(isGood, must(expected)).transform(normalize), must(expected)),
  );
  const format = (list: readonly string[]): string => (list.length === 0 ? "none" : list.join(","));
  return { placeholder, expected, schema, format };
}

/** Returns the setting type for a list of CORS origins: scheme, host and port, without a path. */
export function origins(): SettingKind<readonly string[]> {
  const expected =
    "origins such as https://example.org, https://*.example.org or capacitor://localhost separated by commas, or *";
  const isOrigin = (text: string): boolean => originIn(text) !== undefined;
  return listOf("ORIGINS", expected, isOrigin, (text) => originIn(text) ?? text);
}

/** Returns the setting type for a list of host names that are allowed in the `Host` header. */
export function hostNames(): SettingKind<readonly string[]> {
  const isGood = (name: string): boolean => name === "*" || isHost(name);
  return listOf("NAMES", "host names without ports separated by commas, or *", isGood);
}

export function networks(): SettingKind<readonly string[]> {
  return listOf("ADDRESSES", "IP addresses or networks such as 10.0.0.0/24 separated by commas", isNetwork);
}

/**
 * Returns the setting type for a list of IP networks and address classes such as `private`. The keyword
 * `none` stands for the empty list.
 */
export function networksOrClasses(): SettingKind<readonly string[]> {
  const words: readonly string[] = [...ADDRESS_CLASSES, "none"];
  const expected = `${ADDRESS_CLASSES.join(", ")}, IP addresses or networks such as 10.0.0.0/24 separated by commas, or none`;
  const isGood = (text: string): boolean => words.includes(text.toLowerCase()) || isNetwork(text);
  return listOf("NETWORKS", expected, isGood, (text) => text.toLowerCase());
}

/**
 * Returns the setting type for a comma-separated list of MQTT topic filters. A trailing comma is rejected,
 * because it suggests that a filter was lost. For example, YAML reads the last `#` in `secret/#, #` as a
 * comment, leaving `secret/#,`.
 */
export function topicFilters(): SettingKind<readonly string[]> {
  const kind = listOf("FILTERS", "topic filters separated by commas", isTopicFilter);
  const isWhole = (raw: unknown): boolean => typeof raw !== "string" || !/,\s*$/.test(raw);
  return { ...kind, schema: z.unknown().refine(isWhole, must(kind.expected)).pipe(kind.schema) };
}

/** Wraps a setting type so that its default can be `null`. Users cannot give `null` as a value. */
export function optional<Value>(kind: SettingKind<Value>): SettingKind<Value | null> {
  return { ...kind, format: (value) => (value === null ? "none" : kind.format(value)) };
}

/** Returns the setting type for a non-empty string. */
export function text(placeholder: string): SettingKind<string> {
  const expected = "some text";
  return { placeholder, expected, schema: z.string(must(expected)).min(1, must(expected)), format: String };
}

/**
 * Returns the setting type for a non-empty string without control characters, which can be sent in an HTTP
 * header.
 */
export function printable(placeholder: string): SettingKind<string> {
  const expected = "text without control characters";
  const schema = z.string(must(expected)).min(1, must(expected)).refine(isPrintable, must(expected));
  return { placeholder, expected, schema, format: String };
}

export function httpUrls(): SettingKind<readonly string[]> {
  const { schema } = httpUrl();
  const expected = "URLs that begin with http:// or https://, separated by commas";
  return listOf("URLS", expected, (url) => schema.safeParse(url).success);
}

/** Returns the setting type for an http:// or https:// URL. */
export function httpUrl(): SettingKind<string> {
  const expected = "a URL that begins with http:// or https://";
  const schema = z.url({ protocol: /^https?$/, ...must(expected) });
  return { placeholder: "URL", expected, schema, format: String };
}

/**
 * Returns the setting type for a duration in whole seconds, at least one. A number without a unit means
 * seconds.
 */
export function seconds(most = Number.MAX_SAFE_INTEGER): SettingKind<number> {
  const upTo = most === Number.MAX_SAFE_INTEGER ? "or more" : `to ${most}s`;
  const expected = `a time in whole seconds with a unit (s, m, h, d, w, y), 1s ${upTo}`;
  const { read, warning } = timeReader({ plain: "s", mostMs: most * 1_000 }, 1_000);
  return { ...ranged("TIME", expected, [1, most], read, (value) => `${value}s`), warning };
}

/**
 * Returns the flag type for a duration in seconds, which may be 0 or fractional. A number without a unit
 * means seconds. The range is validated by the node that receives it.
 */
export function time(expected = "a time such as 0, 90s or 1h"): SettingKind<number> {
  const { read, warning } = timeReader({ plain: "s" }, 1_000);
  const schema = z.preprocess((written) => read(String(written)), z.number(must(expected)));
  return { placeholder: "TIME", expected, schema, format: String, warning };
}

export function times(): SettingKind<readonly number[]> {
  const { expected, schema: one, warning } = time("times separated by commas, such as 1s,30s,5m");
  return {
    placeholder: "TIMES",
    expected,
    schema: z.preprocess((written) => String(written).split(","), z.array(one)),
    format: String,
    warning: (written) =>
      written
        .split(",")
        .map((part) => warning?.(part))
        .find(Boolean),
  };
}

/** The length at which a value is truncated in error messages. */
const SHOWN_LENGTH_MAX = 80;

/** Formats a value for an error message: as single-line JSON, truncated if it is long. */
export function quoteValue(value: unknown): string {
  const text = JSON.stringify(value) ?? String(value);
  return text.length > SHOWN_LENGTH_MAX ? `${text.slice(0, SHOWN_LENGTH_MAX)}...` : text;
}

/**
 * Validates a setting's `raw` value against its type `kind`, and returns the parsed value. If it is invalid,
 * throws a `ConfigError` that names where it was given (`place`, such as `flag --mqtt-port`).
 */
export function checkValue<Value>(kind: SettingKind<Value>, raw: unknown, place: string): Value {
  const checked = kind.schema.safeParse(raw);
  if (checked.success) return checked.data;
  const reason = checked.error.issues[0]?.message ?? `must be ${kind.expected}`;
  throw new ConfigError(`${place}: ${reason}, not ${quoteValue(raw)}`);
}

/** Returns a one-line warning if the value is valid but probably a mistake, and otherwise `undefined`. */
export function warningOf(kind: SettingKind<unknown>, raw: unknown, place: string): string | undefined {
  const warning = kind.warning?.(String(raw));
  return warning && `${place}: ${quoteValue(raw)} ${warning}`;
}

/** Returns the setting type for the `host:port` at which others connect to a node. */
export function peerAddress(): SettingKind<string> {
  const expected = "host:port with a port from 1 to 65535, IPv6 in brackets";
  const error = { error: `must be ${expected}` };
  const schema = z.string(error).refine((text) => splitPeer(text) !== undefined, error);
  return { placeholder: "HOST:PORT", expected, schema, format: String };
}

/**
 * Returns the setting type for the initial cluster members: `1=host:port,2=host:port`. A configuration file
 * may also give a list of such entries, or a map from node ids to addresses.
 */
export function founders(): SettingKind<readonly Founder[]> {
  const expected = "ID=HOST:PORT separated by commas, every number and every address once";
  const error = { error: `must be ${expected}` };
  const founder = z.object({ id: nodeNumber().schema, peer: peerAddress().schema }, error);
  const schema = z.preprocess(
    entriesOf,
    z
      .array(founder, error)
      .min(1, error)
      .refine((list) => isEachOnce(list.map(({ id }) => id)), { error: "must name every number once" })
      .refine((list) => isEachOnce(list.map(({ peer }) => peer)), { error: "must name every address once" })
      .transform((list) => Object.freeze(list.map((entry) => Object.freeze(entry)))),
  );
  return {
    placeholder: "1=HOST:PORT,2=...",
    expected,
    schema,
    format: (list) => (list.length === 0 ? "none" : list.map(({ id, peer }) => `${id}=${peer}`).join(",")),
  };
}

/**
 * Converts the string, list or map notation of `--initial-cluster` to `{ id, peer }` entries. Other input is
 * returned unchanged, and fails validation later.
 */
function entriesOf(raw: unknown): unknown {
  if (typeof raw === "string") return raw.split(",").map((part) => entryOf(part.trim()));
  if (Array.isArray(raw))
    return raw.map((item: unknown) => (typeof item === "string" ? entryOf(item) : item));
  if (typeof raw !== "object" || raw === null) return raw;
  return Object.entries(raw).map(([id, peer]: [string, unknown]) => ({ id, peer }));
}

function entryOf(text: string): unknown {
  const [, id, peer] = /^([^=]*)=(.*)$/.exec(text) ?? [];
  return id === undefined || peer === undefined ? text : { id: id.trim(), peer: peer.trim() };
}

function isEachOnce(words: readonly string[]): boolean {
  return new Set(words).size === words.length;
}
