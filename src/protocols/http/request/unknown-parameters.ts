/**
 * Reports query parameters that a route does not declare, in a response header and in the log, so that a
 * mistake such as `?ttl=5` for `?expires=5` is noticed. Values are never reported, because they may be
 * secrets. routes/undeclared-input.ts rejects the parameters that a write must not ignore.
 */

import { unescape as unescaped } from "node:querystring";
import { RateLimitedLog } from "../../../../common/rate-limited-log.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { Logger } from "../../../base/runtime/logger.ts";
import { switchOf } from "../../../config/kinds.ts";
import { nearestWord } from "../../../config/nearest.ts";
import { isLenientFlag, type ParameterSchemas } from "./query.ts";
import type { RequestHead } from "./request-head.ts";

export const UNKNOWN_PARAMETERS_HEADER = "Jangada-Unknown-Parameters";

/**
 * The maximum number of names in `Jangada-Unknown-Parameters`. Proxies limit the size of response headers.
 */
const NAMES_MAX = 8;
const NAME_LENGTH_MAX = 40;
/**
 * How many distinct unknown query parameters have their log warnings rate-limited separately. Any further
 * ones share one rate limit per route. A client could otherwise flood the log by inventing new names.
 */
const MISTAKES_MAX = 100;

/**
 * Matches unknown parameters that are not reported: cache busters, including a bare number, and the padding
 * options of `EventSource` polyfills.
 */
const SILENT =
  /^(?:_.*|[\d.]*|[rtv]|ts|cb|rnd|rand(?:om)?|time(?:stamp)?|no[-_]?cache|(?:cache[-_]?)?bust(?:er)?|evs_preamble|padding)$/is;

/**
 * Maps each parameter to the lowercase names that other brokers and routes use for it, in order to suggest
 * the right name.
 */
const SYNONYMS: Readonly<Record<string, readonly string[]>> = {
  expires: ["ttl", "expiry", "expiration", "expires_in", "expiresin", "maxage", "max_age"],
  delay: ["delayseconds", "delay_seconds", "delayms", "delay_ms", "after", "in", "defer"],
  at: ["due", "when", "schedule", "notbefore", "not_before", "deliver_at", "deliverat"],
  from: ["since", "offset", "after", "start", "cursor"],
  after: ["since", "offset", "from", "start", "cursor"],
  cursor: ["after", "next", "page", "offset"],
  limit: ["count", "max", "size", "per_page"],
  max: ["limit", "count", "size", "batch", "max_messages", "maxmessages"],
  wait: ["timeout", "expires", "block", "waitseconds", "wait_seconds", "waittimeseconds"],
  last: ["tail", "latest", "newest", "history", "rewind", "n"],
  since: ["newer", "ago", "start_time", "starttime", "from", "start"],
  before: ["until", "to", "end", "stop", "older", "end_time", "endtime"],
  step: ["interval", "every", "bucket", "window", "resolution"],
  field: ["key", "keys", "path"],
  topic: ["filter"],
  event: ["name", "type", "events", "eventname", "event_name"],
  end: ["final", "done", "close", "eof"],
  until: ["end", "close", "stop"],
  presence: ["online", "present"],
  sort: ["order", "orderby"],
  dryRun: ["preview"],
  preview: ["dryrun", "dry_run", "dry-run"],
};

/** The part of a route's declaration that names its parameters. */
interface Described {
  readonly operationId: string;
  readonly params?: ParameterSchemas;
  readonly query?: ParameterSchemas;
}

interface Known {
  readonly names: readonly string[];
  /**
   * Matches a URL that may have a query parameter which the route does not declare. This quick test avoids
   * parsing the query of a correct URL.
   */
  readonly suspect: RegExp;
  readonly lenientFlags: readonly string[];
}

export interface UnknownParameter {
  readonly name: string;
  readonly nearest: string | undefined;
}

function knownOf({ params, query }: Described): Known {
  // Count the route's path parameters as known query parameters too, because `/topics/a` can also be written
  // as `/topic?topic=a`.
  const fields = Object.entries({ ...query, ...params }).map(([name, field]) => ({
    name,
    isAlias: field.meta()?.["x-alias-of"] !== undefined,
    isLenient: isLenientFlag(field),
  }));
  // A lenient flag counts as unknown unless its value is a boolean. The pattern passes the usual spellings,
  // and `undeclaredIn` checks the others.
  const forms = fields.map(({ name, isLenient }) => (isLenient ? `${name}=(?:true|false)` : name));
  return {
    names: fields.filter(({ isAlias }) => !isAlias).map(({ name }) => name),
    lenientFlags: fields.filter(({ isLenient }) => isLenient).map(({ name }) => name),
    suspect: new RegExp(`[?&](?!(?:${forms.join("|")})(?:[=&]|$))`),
  };
}

const KNOWN = new WeakMap<Described, Known>();

function knownTo(route: Described): Known {
  let known = KNOWN.get(route);
  if (known === undefined) {
    known = knownOf(route);
    KNOWN.set(route, known);
  }
  return known;
}

export interface UndeclaredParameter {
  readonly name: string;
  /** The parameter's value, or `undefined` if it has no equals sign. */
  readonly value: string | undefined;
  readonly isFirst: boolean;
}

const NONE: readonly UndeclaredParameter[] = [];

/**
 * Returns the URL's query parameters that the route does not declare. It allocates nothing if there are none.
 */
export function undeclaredIn(url: string, route: Described): readonly UndeclaredParameter[] {
  if (!url.includes("?")) return NONE;
  const { suspect, lenientFlags } = knownTo(route);
  if (!suspect.test(url)) return NONE;
  const pairs = url.slice(url.indexOf("?") + 1).split("&");
  return pairs.flatMap((pair, nth) => {
    // Decode without throwing on a malformed percent escape. This code only looks for unknown parameters, and
    // must not fail a request to a route that never reads its query string.
    const [name = "", value] = pair.split("=", 2).map((piece) => unescaped(piece.replaceAll("+", " ")));
    if (lenientFlags.includes(name) && typeof switchOf(value) === "boolean") return [];
    const isKnown = !suspect.test(`&${encodeURIComponent(name)}=${encodeURIComponent(value ?? "")}`);
    return isKnown || pair === "" ? [] : { name, value, isFirst: nth === 0 };
  });
}

export const isCacheBuster = (name: string): boolean => SILENT.test(name);

/** Returns the declared parameter that an unknown name probably meant, by synonym or similar spelling. */
export function nearestParameter(name: string, route: Described): string | undefined {
  const names = knownTo(route).names.filter((known) => known !== name);
  return names.find((known) => SYNONYMS[known]?.includes(name.toLowerCase())) ?? nearestWord(name, names);
}

/**
 * Formats the `Jangada-Unknown-Parameters` header, such as `ttl; nearest=expires, colour`. Names are
 * percent-encoded.
 */
export function unknownHeader(unknown: readonly UnknownParameter[]): string {
  return unknown
    .map(({ name, nearest }) => `${encodeURIComponent(name)}${nearest ? `; nearest=${nearest}` : ""}`)
    .join(", ");
}

export class UnknownParameters {
  readonly #log: RateLimitedLog;
  readonly #mistakes = new Set<string>();

  constructor(logger: Logger, clock: Clock) {
    this.#log = new RateLimitedLog(logger, clock);
  }

  /**
   * Returns a request's unknown query parameters with suggested corrections, or `null` if it has none. The
   * usual case allocates nothing.
   */
  of({ url = "" }: RequestHead, route: Described): readonly UnknownParameter[] | null {
    const undeclared = undeclaredIn(url, route);
    if (undeclared.length === 0) return null;
    const found = new Set<string>();
    for (const { name } of undeclared) {
      if (!isCacheBuster(name)) found.add([...name].slice(0, NAME_LENGTH_MAX).join(""));
      if (found.size === NAMES_MAX) break;
    }
    return found.size === 0
      ? null
      : [...found].map((name) => ({ name, nearest: nearestParameter(name, route) }));
  }

  log(
    { socket }: RequestHead,
    { operationId: route }: Described,
    unknown: readonly UnknownParameter[],
  ): void {
    for (const { name, nearest } of unknown) {
      const mistake = `${route} ${name}`;
      if (this.#mistakes.size < MISTAKES_MAX) this.#mistakes.add(mistake);
      this.#log.warn(
        this.#mistakes.has(mistake) ? mistake : route,
        { route, parameter: name, nearest, from: socket.remoteAddress },
        "a request has a parameter that its route does not know; /docs lists the known ones",
      );
    }
  }

  /** Logs a request's unknown query parameters, and lists them in a response header. */
  report(
    request: RequestHead,
    route: Described,
    response: { setHeader(name: string, value: string): unknown },
  ): void {
    const unknown = this.of(request, route);
    if (unknown === null) return;
    response.setHeader(UNKNOWN_PARAMETERS_HEADER, unknownHeader(unknown));
    this.log(request, route, unknown);
  }
}
