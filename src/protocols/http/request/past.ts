/** The parameters `last` and `since`, with which history and streams begin in the past. */
import * as z from "zod";
import type { Broker } from "../../../broker.js";
import { parseDurationMs } from "../../../config/units.js";
import { JangadaError } from "../../../errors.js";
import { limits } from "../../../limits/limits.js";
import type { FilterSet } from "../../../topics/filter-set.js";
import type { Query } from "./query.js";
import { TIME_RULE, timeOf } from "./time.js";

export interface Past {
  /** Infinity when only `since` is given. */
  readonly last: number;
  /** `{ atMs: 0 }` when only `last` is given. */
  readonly since: { readonly agoMs: number } | { readonly atMs: number };
}

const SINCE_RULE = `a duration with a unit, such as 30s, 10m or 1h30m, or ${TIME_RULE}`;

/** Describes the parameters that `pastOf` reads. */
export const pastQuery = {
  last: z
    .int()
    .min(0)
    .max(limits.lastMax)
    .optional()
    .describe("Begins with the last so many kept messages, oldest first. An event id is stronger."),
  since: z
    .string()
    .optional()
    .describe(
      `Begins with the kept messages since then: ${SINCE_RULE}. With \`last\`, the last so many of them. An event id is stronger.`,
    ),
};

/** `null` when neither parameter is given. Throws `invalid_request`. */
export function pastOf(query: Query): Past | null {
  const last = query.integer("last", 0, limits.lastMax);
  const since = query.one("since");
  if (last === undefined && since === undefined) return null;
  return { last: last ?? Number.POSITIVE_INFINITY, since: sinceOf(since ?? "0") };
}

function sinceOf(text: string): Past["since"] {
  if (text === "0") return { atMs: 0 };
  // Too short even for seconds since 1970, so it is meant as a duration.
  if (/^\d{1,8}$/.test(text))
    throw new JangadaError("invalid_request", `?since= needs a unit, such as ${text}s or ${text}m`);
  const agoMs = /[a-z]$/i.test(text) ? parseDurationMs(text, 1_000) : undefined;
  return agoMs === undefined ? { atMs: timeOf("since", text, SINCE_RULE) } : { agoMs };
}

/**
 * The position after which to read, as of the position `through`. The filters must be narrowed to the reader's rights, or
 * messages that it may not read would count. The search is given up when the client of `response` has left.
 */
export function startOfPast(
  { broker }: { readonly broker: Broker },
  response: { readonly destroyed: boolean },
  filters: FilterSet,
  { last, since }: Past,
  through = broker.head,
): Promise<number> {
  const sinceMs = "atMs" in since ? since.atMs : Math.max(0, broker.nowMs() - since.agoMs);
  return broker.startOfPast(filters, { last, sinceMs, through, isWanted: () => !response.destroyed });
}
