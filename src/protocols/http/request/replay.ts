/**
 * Parses the `last` and `since` query parameters, which make a history read or a stream start with stored
 * messages.
 */
import * as z from "zod";
import type { Warn } from "../../../../common/units.ts";
import { limits } from "../../../base/limits/limits.ts";
import { type ReplayWindow, SINCE_RULE, sinceOf } from "../../replay-rules.ts";
import type { Query } from "./query.ts";

/** The OpenAPI schemas of the `last` and `since` parameters, which `parseReplayQuery` parses. */
export const replayQuery = {
  last: z
    .int()
    .min(0)
    .max(limits.lastMax)
    .optional()
    .describe(
      "Starts with this many of the most recent stored messages, oldest first. Ignored if an event id gives the start.",
    ),
  since: z
    .string()
    .optional()
    .describe(
      `Starts with the messages stored since this time, given as ${SINCE_RULE}. \`last\` limits them to the most recent. Ignored if an event id gives the start.`,
    ),
};

/**
 * Parses `?last=` and `?since=` into the history to replay. Returns `null` if neither is given. Throws
 * `invalid_request`.
 */
export function parseReplayQuery(query: Query, warn: Warn): ReplayWindow | null {
  const last = query.integer("last", 0, limits.lastMax);
  const since = query.one("since");
  if (last === undefined && since === undefined) return null;
  return { last: last ?? Number.POSITIVE_INFINITY, since: sinceOf(since ?? "0", "?since=", warn) };
}
