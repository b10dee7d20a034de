/** Parses the parameters of a watch, which sends the retained messages and their changes instead of published messages. */
import * as z from "zod";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { CONDITION_RULE } from "../../../base/fields/syntax.ts";
import type { WatchStart } from "../../../services/watches/watch.ts";
import { type WatchScope, Where } from "../../../services/watches/watch-scope.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import { caughtUp, isLost } from "../consistency.ts";
import type { HttpContext } from "../context.ts";
import type { Query } from "../request/query.ts";
import { conditionsIn, whereParameter } from "../request/where.ts";
import type { StreamStyle } from "./stream-formats.ts";

export interface WatchPlan extends WatchStart, Pick<WatchScope, "where"> {}

export const watchQuery = {
  watch: z
    .boolean()
    .optional()
    .describe(
      "Sends the matching retained messages and their changes, instead of published messages. `event: reset` removes all values, a message sets one, and `event: removed` removes one. The values are complete at each `event: ready`.",
    ),
  where: whereParameter.describe(
    `With \`watch\`, a condition that values must meet: ${CONDITION_RULE}. May be repeated.`,
  ),
  resume: z
    .string()
    .optional()
    .describe(
      "With `watch`, the `id` of the last `ready` event, or of the last listed value. Unless the stream begins with `reset`, it omits older values and removals, and its first `ready` has a `checksum` that the client must verify.",
    ),
  reach: z
    .string()
    .optional()
    .describe(
      "With `watch`, the event id of a write that the first values must include. A text that starts with `now` stands for all acknowledged writes. The first `ready` repeats it as `reached`, or as `lost` if the cluster has no such write.",
    ),
  list: z
    .boolean()
    .optional()
    .describe(
      "With `watch`, returns a page of the current values as JSON, oldest first, instead of a stream. Pass its `next` as `resume` for the next page.",
    ),
  preferList: z
    .boolean()
    .optional()
    .describe(
      "With `watch`, responds with 204 if the stream would begin with many values that `list` would send compressed.",
    ),
};

const REACH_LENGTH_MAX = 64;

/** Returns `null` for a stream that is no watch. Throws `invalid_cursor` if `resume` names no state of this cluster. */
export function watchPlanOf(
  { broker }: Pick<HttpContext, "broker">,
  query: Query,
  style: StreamStyle,
  resume: string | undefined,
): WatchPlan | null {
  const conditions = conditionsIn(query.all("where"));
  if (!query.flag("watch")) {
    if (conditions.length > 0) throw invalid("?where= selects current values, so it needs ?watch=true");
    return null;
  }
  const other = ["from", "last", "since", "until", "event"].find((name) => query.one(name) !== undefined);
  if (other !== undefined || style.body === "raw")
    throw invalid(
      `?watch= sends the current values as JSON records, so it cannot have ?${other ?? "format"}=`,
    );
  const where = conditions.length === 0 ? null : new Where(conditions);
  if (resume === undefined) return { after: null, where };
  const after = broker.positionOf(resume);
  return { after: isLost(resume, after) ? null : after, where };
}

/** Waits until this node has applied the write that `?reach=` names, or knows that it is lost. Throws `no_leader`. */
export async function awaitReach(
  context: Pick<HttpContext, "broker" | "cluster">,
  id: string,
): Promise<WatchStart["reach"]> {
  if (id.length > REACH_LENGTH_MAX) throw invalid("?reach= is an event id, or now");
  try {
    if (id.startsWith("now")) await context.cluster.readBarrier();
    else if (isLost(id, await caughtUp(context, () => context.broker.positionOf(id)))) return { lost: id };
    return { reached: id };
  } catch (error) {
    if (error instanceof JangadaError && error.code === "invalid_cursor") return { lost: id };
    throw error;
  }
}

/** Returns what a watch sees, where `filters` are those that its client may read. */
export function watchScopeOf(
  { broker }: Pick<HttpContext, "broker">,
  plan: {
    readonly hiddenBeforeMs: number;
    readonly latestMs: number | undefined;
    readonly watch: WatchPlan | null;
  },
  filters: FilterSet,
): WatchScope {
  const { hiddenBeforeMs, latestMs = 0, watch } = plan;
  const sinceMs = hiddenBeforeMs && broker.state.calendar.logTimeOf(hiddenBeforeMs);
  return { filters, sinceMs, intervalMs: latestMs, where: watch?.where ?? null };
}
