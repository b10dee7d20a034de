/** Topics and filters that contain a user's text. */
import { JangadaError } from "./errors.js";

/** A separator, a wildcard, or the first character of the broker's own topics. */
const NO_LEVEL = /^$|^\$|[/+#]/;

/**
 * A tag for templates, as in topic`users/${id}/#`: each value has to stay within one level. Throws `invalid_topic`, with the
 * status 400.
 */
export function topic(parts: TemplateStringsArray, ...values: readonly (string | number | bigint)[]): string {
  for (const value of values) {
    // A missing id would else put all its users into "users/undefined", and a query may hold a list.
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
