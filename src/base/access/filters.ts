/** Operations on topic filters: intersection, containment, and expansion of the placeholders in grants. */
import { filterMatches, isTopicFilter, levels } from "../topic-names/topic-name.ts";

const PLACEHOLDER = /%[uc%]/g;
const NOT_A_LEVEL = /^$|[+#/]/;

/**
 * Replaces `%u` and `%c` in a grant's filter with the user name and client id. Returns `null` if that is
 * unsafe: a name is empty, contains `/` or a wildcard, or makes the filter invalid or start with `$` (as in
 * `$SYS`).
 */
export function expand(filter: string, user: string, clientId: string): string | null {
  if (!filter.includes("%")) return filter;
  let isSafe = true;
  const expanded = fillIn(filter, user, clientId, (name) => {
    isSafe &&= !NOT_A_LEVEL.test(name);
  });
  return isSafe && isTopicFilter(expanded) && isReserved(expanded) === isReserved(filter) ? expanded : null;
}

/** Replaces the placeholders in a filter without any check, and passes each inserted name to `onName`. */
export function fillIn(
  filter: string,
  user: string,
  clientId: string,
  onName?: (name: string) => void,
): string {
  return filter.replace(PLACEHOLDER, (placeholder) => {
    if (placeholder === "%%") return "%";
    const name = placeholder === "%u" ? user : clientId;
    onName?.(name);
    return name;
  });
}

/** Returns the intersection of two topic filters, or `null` if no topic matches both. */
export function overlap(a: string, b: string): string | null {
  if (isReserved(a) !== isReserved(b)) return null;
  const left = a.split("/");
  const right = b.split("/");
  const both: string[] = [];
  for (let i = 0; i < left.length || i < right.length; i += 1) {
    const one = left[i];
    const other = right[i];
    if (one === "#" || other === "#") {
      both.push(...(one === "#" ? right : left).slice(i));
      break;
    }
    if (one === undefined || other === undefined) return null;
    if (one !== other && one !== "+" && other !== "+") return null;
    both.push(one === "+" ? other : one);
  }
  return both.join("/") || null;
}

/**
 * Whether the topic filter `outer` matches every topic that the filter `inner` matches. It avoids
 * allocations, because it may run for each of 100,000 filters in one SUBSCRIBE packet.
 */
export function covers(outer: string, inner: string): boolean {
  if (!filterMatches(outer, inner)) return false;
  // `filterMatches` treats `inner` as a plain topic name, so it would claim that `a/+` covers `a/#`. If
  // `inner` ends in `#`, then `outer` must also end in `#`, at the same level or an earlier one.
  return !inner.endsWith("#") || (outer.endsWith("#") && levels(outer) <= levels(inner));
}

/** Returns whether a filter starts with `$`. Wildcards do not match such a first level (MQTT-4.7.2-1). */
function isReserved(filter: string): boolean {
  return filter.startsWith("$");
}

/** A subscription's filter, with the limits that its client's permissions put on it. */
export interface Narrowed {
  readonly filter: string;
  /**
   * The parts of `filter` that the client may read, if it may not read all of it. For example, `#` may be
   * narrowed to `["a/#", "b/#"]`.
   */
  readonly within?: readonly string[] | undefined;
  /** The filters of the deny rules that take topics out of `within`. It is absent if there are none. */
  readonly except?: readonly string[] | undefined;
}

/** Returns whether a subscription delivers the messages of `topic`. */
export function deliversTopic({ filter, within = [filter], except = [] }: Narrowed, topic: string): boolean {
  const matches = (part: string): boolean => filterMatches(part, topic);
  return within.some(matches) && !except.some(matches);
}

/** Returns whether permissions limit two subscriptions in the same way. */
export function areNarrowedAlike(a: Omit<Narrowed, "filter">, b: Omit<Narrowed, "filter">): boolean {
  return areSameParts(a.within, b.within) && areSameParts(a.except, b.except);
}

/**
 * Returns whether two lists hold the same topic filters in the same order. Each list holds the filters to
 * which a client's permissions restrict one subscription. `undefined` means that the subscription is
 * unrestricted, and equals only `undefined`.
 */
function areSameParts(a: readonly string[] | undefined, b: readonly string[] | undefined): boolean {
  if (a === undefined || b === undefined) return a === b;
  return a.length === b.length && a.every((part, i) => part === b[i]);
}

/**
 * Captures text that looks like a placeholder but is not supported: a percent sign with a letter (except
 * `%u`, `%c` and URL escapes such as `%C3`), and other brokers' `${username}` and `{client_id}`.
 */
const LIKE_PLACEHOLDER = /%[uc%]|%[A-F][\dA-F]|(%[a-zA-Z]|[$%]?\{[\w.]{1,40}\})/g;
const WARNINGS_MAX = 20;
const FILTER_SHOWN_MAX = 200;

/**
 * Returns warnings, at most `WARNINGS_MAX`, for the filters that contain an unsupported placeholder, which
 * would be matched literally.
 */
export function placeholderWarnings(filters: Iterable<string>): string[] {
  const warnings = new Set<string>();
  for (const filter of filters) {
    if (warnings.size === WARNINGS_MAX) break;
    const unknown = Array.from(filter.matchAll(LIKE_PLACEHOLDER)).find((match) => match[1])?.[1];
    if (unknown !== undefined)
      warnings.add(
        `${JSON.stringify(filter.slice(0, FILTER_SHOWN_MAX))}: ${unknown} is no placeholder, and matches only itself; the placeholders are %u (the user), %c (the client id) and %% (a percent sign)`,
      );
  }
  return [...warnings];
}
