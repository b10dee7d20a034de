/** Keeps a stream from starting before the `since` of its ticket. */
import type { FilterSet } from "../../../topics/filter-set.ts";
import { findReplayStart } from "../../replay-rules.ts";
import type { HttpContext } from "../context.ts";
import { removalOf } from "./removal.ts";
import { type StreamPlan, startingAfter } from "./stream-plan.ts";

/** Returns whether the stream must not show a message with this timestamp, on the cluster's replicated clock. */
export function isHidden(
  { broker }: HttpContext,
  { hiddenBeforeMs }: StreamPlan,
  timestampMs: number,
): boolean {
  return hiddenBeforeMs !== 0 && timestampMs < broker.state.calendar.logTimeOf(hiddenBeforeMs);
}

/** Moves the start that a stream asks for past the messages that its ticket hides. */
export async function pastHidden(
  context: HttpContext,
  plan: StreamPlan,
  readable: FilterSet,
): Promise<StreamPlan> {
  const { broker } = context;
  const { start, hiddenBeforeMs, isStartFound } = plan;
  if (hiddenBeforeMs === 0 || start === "live") return plan;
  const window = { last: Number.POSITIVE_INFINITY, since: { atMs: hiddenBeforeMs } };
  const first = await findReplayStart(context, { destroyed: false }, readable, window);
  if (start !== "earliest" && start >= first) return plan;
  // The search also passes the messages that retention has removed. A client that resumes may have missed those.
  const hasGap = start !== "earliest" && !isStartFound && removalOf(broker, readable, start) !== "none";
  return {
    ...startingAfter(plan, first),
    lostId: plan.lostId ?? (hasGap ? broker.eventId(start) : undefined),
  };
}
