/** Declares the schemas feature. The state machine stores schemas and records refusals, but validates nothing. */

import { limits } from "../../../base/limits/limits.ts";
import { isTopicFilter } from "../../../base/topic-names/topic-name.ts";
import { STRICT_SCHEMAS_SINCE } from "../../cluster-version.ts";
import { type CommandResult, DONE, type Failed, UPGRADE_PENDING } from "../../effects.ts";
import { type Feature, isAdmin, NO_GROWTH } from "../../feature.ts";
import { SCHEMAS_SINCE } from "../../replay-rules.ts";
import type { State } from "../../state.ts";
import { CHANGE_SCHEMAS_CODEC } from "../codec.ts";
import type { ChangeSchemasCommand } from "../commands.ts";
import { type Schemas, schemaCost } from "../schemas.ts";

interface SchemaQueries {
  readonly schemas: Pick<Schemas, "revision" | "size" | "get" | "all" | "of">;
}

export const SCHEMAS = {
  commands: {
    "change-schemas": {
      since: () => SCHEMAS_SINCE,
      codec: CHANGE_SCHEMAS_CODEC,
      isAuthorized: isAdmin,
      growth: {
        ...NO_GROWTH,
        check({ schemas }, { set }, needs) {
          for (const schema of set) {
            const known = schemas.get(schema.filter);
            needs.grow("lasting", schemaCost(schema) - (known === undefined ? 0 : schemaCost(known)));
          }
        },
      },
      outlivesDeadline: () => false,
      apply: applyChange,
    },
  },
  stored: ["schemas"],
  loader: ({ schemas }) => ({ take: (record) => schemas.take(record), finish: () => undefined }),
  memoryBytes: ({ schemas }) => schemas.memoryBytes,
  queries: ({ schemas }): SchemaQueries => ({ schemas }),
  metrics(metrics, view) {
    metrics.gauge("schemas", "Topic filters that have a schema", () => view().schemas.size);
  },
} satisfies Feature<ChangeSchemasCommand, SchemaQueries>;

/** Returns why a filter cannot have a schema, or `null` if it can. */
export function faultOfSchemaFilter(filter: string): Failed | null {
  const quoted = JSON.stringify(filter.slice(0, limits.topicBytesMax));
  if (!isTopicFilter(filter))
    return { kind: "failed", code: "invalid_filter", detail: `${quoted} is not a topic filter` };
  if (!filter.startsWith("$")) return null;
  return {
    kind: "failed",
    code: "invalid_filter",
    detail: `${quoted}: topics under $ are the broker's own, and have no schema`,
  };
}

function applyChange(state: State, { set, remove }: ChangeSchemasCommand): CommandResult {
  const { schemas } = state;
  if (state.clusterVersion < SCHEMAS_SINCE) return UPGRADE_PENDING;
  if (remove.some((filter) => schemas.get(filter) === undefined))
    return { kind: "failed", code: "schema_not_found" };
  const filters = new Set(schemas.all().map(({ filter }) => filter));
  for (const filter of remove) filters.delete(filter);
  for (const { filter } of set) {
    const fault = faultOfSchemaFilter(filter);
    if (fault !== null) return fault;
    filters.add(filter);
  }
  if (filters.size > limits.schemasMax) return { kind: "failed", code: "too_many_schemas" };
  for (const filter of remove) schemas.remove(filter);
  const isStrict = state.clusterVersion >= STRICT_SCHEMAS_SINCE;
  for (const schema of set) schemas.set({ ...schema, isStrict }, () => state.takeSource());
  return DONE;
}
