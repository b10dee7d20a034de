/** Safely builds topics and filters from untrusted input. */
import { JangadaError } from "../base/errors.ts";

/**
 * Matches values that are unsafe as a topic level: empty, starting with `$` (reserved for the broker), or
 * containing a separator or wildcard.
 */
const NO_LEVEL = /^$|^\$|[/+#]/;

/**
 * A template tag that safely inserts values into a topic or filter such as `users/${id}/#`. Throws
 * `invalid_topic` with status 400 if a value is empty, starts with `$`, or contains `/`, `+` or `#`.
 */
export function topic(parts: TemplateStringsArray, ...values: readonly (string | number | bigint)[]): string {
  for (const value of values) {
    // Allow only strings and numbers in a topic name. For example, an `undefined` user id would give the
    // topic "users/undefined", which unrelated users would then share. This also rejects arrays, which query
    // string parsers can produce.
    const isText = typeof value === "string" || typeof value === "bigint" || Number.isFinite(value);
    if (isText && !NO_LEVEL.test(String(value))) continue;
    throw new JangadaError(
      "invalid_topic",
      "a value in a topic must be text or a number, not empty, without / + # and without a leading $: use encodeURIComponent for other text",
      { status: 400 },
    );
  }
  return String.raw({ raw: parts }, ...values);
}
