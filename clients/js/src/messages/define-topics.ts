/** Builds the declaration of an app's topics. A bundle that declares none leaves this file out. */
import { JangadaError } from "../base/errors.ts";
import { checkSchema, type Schema, type TopicDeclaration } from "./schema.ts";

/** Matches a filter whose wildcards are whole levels, with `#` last, and which is not under the broker's `$`. */
const FILTER = /^(?!\$|$)(?:(?:\+|[^/+#]*)\/)*(?:[+#]|[^/+#]*)$/;

/**
 * Declares the schema of each topic filter, for a client's `topics` option and for `schemas.apply`. If several
 * filters match a topic, the most specific one wins. Throws `invalid_filter`, or `invalid_request` for a value that
 * is not a Standard Schema.
 */
export function defineTopics<Schemas extends Readonly<Record<string, Schema>>>(
  schemas: Schemas,
): TopicDeclaration<Schemas> {
  const declared = Object.entries(schemas).map(([filter, schema]) => {
    if (!FILTER.test(filter))
      throw new JangadaError(
        "invalid_filter",
        `"${filter}" cannot be declared: give a topic filter that does not start with $, such as trucks/+/position`,
      );
    checkSchema(schema ?? null, `the schema of ${filter}`);
    const levels = filter.split("/");
    return { filter, schema, levels, rank: levels.map(rankOf).join("") };
  });
  declared.sort((a, b) => Number(a.rank > b.rank) - Number(a.rank < b.rank));
  return {
    schemas,
    match(topic) {
      const name = String(topic);
      if (name.startsWith("$")) return undefined;
      const levels = name.split("/");
      return declared.find((one) => matches(one.levels, levels));
    },
  };
}

/** Orders levels as a node does: a name is more specific than `+`, and `+` more than `#`. */
function rankOf(level: string): number {
  return level === "#" ? 2 : level === "+" ? 1 : 0;
}

function matches(filter: readonly string[], topic: readonly string[]): boolean {
  for (const [at, level] of filter.entries()) {
    if (level === "#") return true;
    if (at >= topic.length || (level !== "+" && level !== topic[at])) return false;
  }
  return filter.length === topic.length;
}
