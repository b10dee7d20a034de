/** Declares the retention rules feature and its commands. */

import { type Feature, FREES_DISK, isAdmin, NO_GROWTH } from "../../feature.ts";
import { MEASURE_BUDGETS_CODEC, REMOVE_RETENTION_CODEC, SET_RETENTION_CODEC } from "../codec.ts";
import type { RetentionCommand } from "../commands.ts";
import { type RetentionRules, retentionRuleCost } from "../retention-rules.ts";
import { applyChange, applyMeasure } from "./rule-commands.ts";

interface RetentionQueries {
  readonly retention: Pick<
    RetentionRules,
    "size" | "current" | "get" | "uses" | "isRefusing" | "hasFullBacklog"
  >;
}

export const RETENTION = {
  commands: {
    "set-retention": {
      codec: SET_RETENTION_CODEC,
      isAuthorized: isAdmin,
      growth: {
        ...FREES_DISK,
        // A node that is low on memory rejects permanent data before temporary ("passing") data. Count a new
        // retention rule as temporary, because an operator may need the rule to empty topics and so free
        // memory.
        check({ retention }, { rule: { filter } }, needs) {
          if (retention.get(filter) === undefined) needs.grow("passing", retentionRuleCost(filter));
        },
      },
      outlivesDeadline: () => false,
      apply: applyChange,
    },
    "remove-retention": {
      codec: REMOVE_RETENTION_CODEC,
      isAuthorized: isAdmin,
      growth: FREES_DISK,
      outlivesDeadline: () => false,
      apply: applyChange,
    },
    "measure-budgets": {
      codec: MEASURE_BUDGETS_CODEC,
      isAuthorized: isAdmin,
      growth: NO_GROWTH,
      outlivesDeadline: () => false,
      apply: applyMeasure,
    },
  },
  stored: ["retention"],
  loader: ({ retention }) => ({ take: (record) => retention.take(record), finish: () => undefined }),
  memoryBytes: ({ retention }) => retention.memoryBytes,
  queries: ({ retention }): RetentionQueries => ({ retention }),
} satisfies Feature<RetentionCommand, RetentionQueries>;
