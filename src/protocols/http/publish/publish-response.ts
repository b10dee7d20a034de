/** Writes the JSON response to a committed publish. The common cases are built by hand, for speed. */
import type { Identity } from "../../../base/access/model.ts";
import { nextRunMs } from "../../../services/schedules/next-run.ts";
import { hasRates } from "../../../services/security/usage.ts";
import type { Delayed, Published } from "../../../state-machine/effects.ts";
import type { HttpContext } from "../context.ts";
import { scheduleJson } from "../request/delay.ts";
import type { PublishTarget } from "./publish-target.ts";

/** Returns the date of a delayed publish's next run. A replayed result keeps its time if the publish has moved on. */
function dueDateOf({ broker }: HttpContext, { user }: Identity, { topic, key, dueMs }: Delayed): number {
  const { state } = broker;
  const waiting = state.delays.find(topic, key, user);
  return state.calendar.dateOf(waiting?.dueMs === dueMs ? nextRunMs(state, waiting, broker.nowMs()) : dueMs);
}

export function responseText(
  context: HttpContext,
  identity: Identity,
  target: PublishTarget,
  form: "message" | "lines" | "records",
  result: Published | Delayed,
): string {
  const { broker } = context;
  if (result.kind === "delayed")
    return JSON.stringify({
      topic: target.name,
      key: result.key,
      due: dueDateOf(context, identity, result),
      ...scheduleJson(target.delay?.schedule),
    });
  const timestamp = broker.state.calendar.dateOf(result.timestampMs);
  const first = broker.eventId(result.firstPosition);
  if (form === "message") {
    return `{"topic":${target.json},"id":"${first}","offset":${result.firstOffset},"timestamp":${timestamp}}`;
  }
  if (form === "records") {
    const { count, firstPosition, firstOffset } = result;
    const all = Array.from({ length: count }, (_, nth) => broker.eventId(firstPosition + nth));
    const rateLimit = rateLimitOf(context, identity);
    return JSON.stringify({ topic: target.name, ids: all, firstOffset, timestamp, rateLimit });
  }
  const ids = `"firstId":"${first}","lastId":"${broker.eventId(result.lastPosition)}"`;
  const offsets = `"firstOffset":${result.firstOffset},"lastOffset":${result.lastOffset}`;
  return `{"topic":${target.json},"count":${result.count},${ids},${offsets}}`;
}

export function rateLimitOf(context: HttpContext, identity: Identity): object | undefined {
  const { limits } = context.gate.permissionsOf(identity);
  const { publishesPerSecond, bytesPerSecond } = limits;
  return hasRates(limits) ? { publishesPerSecond, bytesPerSecond } : undefined;
}
