/** The route that sums up a topic's numbers by steps of time, so that a chart needs one small answer. */

import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.js";
import { JangadaError } from "../../../errors.js";
import { limits } from "../../../limits/limits.js";
import { type Past, SINCE_RULE, startOfPast, timeMsOf } from "../../past-rules.js";
import { AnswerText } from "../answer-text.js";
import { caughtUp, POSITION_HEADER } from "../consistency.js";
import { loginOf } from "../context.js";
import { timestamp } from "../message/envelope.js";
import { beforeParameter, type End, endOf, throughOf } from "../past/before.js";
import { FIELD_RULE, type FieldPath, fieldPathOf, hintOf, numberAt } from "../past/field.js";
import { readAgainIfOvertaken } from "../past/overtaken.js";
import {
  assertFewSteps,
  DEFAULT_STEPS_MAX,
  POINTS_MAX,
  Points,
  STEP_RULE,
  stepMsOf,
} from "../past/points.js";
import type { Source } from "../past/source.js";
import { preferredType } from "../request/accept.js";
import { pastOf, pastQuery } from "../request/past.js";
import { Query } from "../request/query.js";
import { topicParams } from "../request/topic-path.js";
import { JSON_TYPE, topicSource } from "./history-page.js";
import {
  type Call,
  count,
  type Json,
  positive,
  type Route,
  type RouteContext,
  route,
  UNLIMITED,
} from "./route.js";
import { topicNamed } from "./topics.js";

const CSV_TYPE = "text/csv";
const CSV_HEAD = "time,count,min,max,mean,last";
const SKIPPED_HEADER = "Jangada-Skipped";

const skippedSchema = count.describe("Messages of the range that have no number in the field.");

const seriesSchema = z
  .object({
    stepMs: positive,
    points: z
      .array(
        z.object({
          time: timestamp.describe(
            "The start of the step in milliseconds since 1970: a multiple of `stepMs`.",
          ),
          count: positive,
          min: z.number(),
          max: z.number(),
          mean: z.number(),
          last: z.number(),
        }),
      )
      .describe("Oldest first. A step without values has no point."),
    skipped: skippedSchema,
    hint: z.string().optional().describe("Only if every message was skipped: what the newest one has."),
  })
  .meta({ id: "Series" });
type Series = Json<typeof seriesSchema>;

const seriesQuery = {
  field: z.string().optional().describe(`It is ${FIELD_RULE}. Without it, the whole payload is the number.`),
  since: pastQuery.since.describe(`Only messages since then: ${SINCE_RULE}. By default, all that are kept.`),
  before: beforeParameter,
  last: pastQuery.last.describe("Only the last so many messages of the range."),
  step: z
    .string()
    .optional()
    .describe(
      `The time of one point: ${STEP_RULE}. A series has at most ${POINTS_MAX} points. By default, a round step that gives at most ${DEFAULT_STEPS_MAX}.`,
    ),
  format: z.enum(["json", "csv"]).optional().describe("In place of `Accept`, which a link cannot set."),
};
type SeriesCall = Call<typeof topicParams, typeof seriesQuery>;

interface Plan {
  readonly user: string;
  readonly source: Source;
  readonly past: Past | null;
  readonly end: End | null;
  readonly path: FieldPath;
  readonly points: Points;
}

function typeOf({ query: { format }, request }: SeriesCall): string {
  if (format !== undefined) return format === "csv" ? CSV_TYPE : JSON_TYPE;
  const type = preferredType(request.headers.accept, [JSON_TYPE, CSV_TYPE]);
  if (type !== null) return type;
  throw new JangadaError("not_acceptable", `Accept has neither ${JSON_TYPE} nor ${CSV_TYPE}`);
}

/** Refuses too many points before anything is read, if the request tells how long its range is. */
function emptyPoints(step: string | undefined, past: Past | null, end: End | null, nowMs: number): Points {
  const stepMs = step === undefined ? undefined : stepMsOf(step);
  const sinceMs = past === null ? 0 : timeMsOf(past.since, nowMs);
  const lastMs = end === null ? nowMs : Math.min(nowMs, end.beforeMs - 1);
  const isByTime = sinceMs > 0 && !Number.isFinite(past?.last) && !Number.isFinite(end?.through);
  if (stepMs !== undefined && isByTime) assertFewSteps(sinceMs, lastMs, stepMs);
  return new Points(stepMs, lastMs);
}

async function sumUp(
  { reply }: SeriesCall,
  context: RouteContext,
  { user, source, past, end, path, points }: Plan,
): Promise<Series> {
  const { answers, broker, pastReads } = context;
  const { filters } = source;
  const inTurn = <Result>(read: () => Promise<Result>): Promise<Result> =>
    pastReads.run(user, reply.raw, limits.historyLimitMax, read);
  const { start, through } = await inTurn(async () => {
    const through = await throughOf(context, reply.raw, filters, end, source.head);
    return {
      through,
      start: past === null ? 0 : await startOfPast(context, reply.raw, filters, past, through),
    };
  });
  let [after, skipped] = [start, 0];
  let lastSkipped: Uint8Array | undefined;
  const addPage = async (): Promise<void> => {
    const page = await source.read(after, limits.historyLimitMax, through);
    for (const { payload, timestampMs } of page.messages) {
      const value = numberAt(payload, path);
      if (value === null) [skipped, lastSkipped] = [skipped + 1, payload];
      else points.add(broker.calendar.dateOf(timestampMs), value);
      if (systemScheduler.isDue()) await systemScheduler.nextTurn({ user });
    }
    after = page.next;
  };
  while (after < Math.min(through, source.newest)) {
    await inTurn(() => answers.make(reply.raw, source.pageBytes, addPage));
    if (systemScheduler.isDue()) await systemScheduler.nextTurn({ user });
  }
  reply.header(POSITION_HEADER, broker.eventId(through));
  const found: Series = { stepMs: points.stepMs, points: points.list(), skipped };
  return found.points.length > 0 || lastSkipped === undefined
    ? found
    : { ...found, hint: hintOf(lastSkipped) };
}

function csvOf({ points }: Series): AnswerText {
  const text = new AnswerText().add(`${CSV_HEAD}\n`);
  for (const { time, count, min, max, mean, last } of points)
    text.add(`${new Date(time).toISOString()},${count},${min},${max},${mean},${last}\n`);
  return text;
}

async function series(call: SeriesCall, context: RouteContext): Promise<string | Buffer> {
  const { params, query, request, reply } = call;
  const { broker } = context;
  const type = typeOf(call);
  const path = fieldPathOf(query.field);
  const warn = context.warnings.to(reply.raw);
  const past = pastOf(new Query(request.url ?? ""), warn);
  const end = await caughtUp(context, () => endOf(broker, query.before, past, warn));
  const points = emptyPoints(query.step, past, end, broker.dateMs());
  const { user } = await loginOf(context, request);
  const { id, source } = await caughtUp(context, () => {
    const topic = topicNamed(broker, params.topic);
    return { id: topic.id, source: topicSource(context, topic, limits.historyLimitMax) };
  });
  const found = await context.seriesTurns.run(user, reply.raw, () =>
    readAgainIfOvertaken(broker, {
      source,
      end,
      read: (from) => sumUp(call, context, { user, source: from, past, end, path, points }),
      isEmpty: (series) => series.points.length === 0 && series.skipped === 0,
    }),
  );
  // The part that was read before a deletion would pass for the whole.
  if (broker.topic(params.topic)?.id !== id) throw new JangadaError("topic_not_found");
  reply.type(`${type}; charset=utf-8`).header(SKIPPED_HEADER, found.skipped);
  return (type === CSV_TYPE ? csvOf(found) : new AnswerText().addJson(found)).whole();
}

export const seriesRoute: Route = route({
  operationId: "series",
  method: "GET",
  path: "/topics/:topic/series",
  // The handler takes a turn once the request has proved valid.
  atOnce: UNLIMITED,
  tag: "messages",
  summary: "Count, minimum, maximum, mean and last value of a topic's numbers, by steps of time",
  requires: "read",
  params: topicParams,
  query: seriesQuery,
  answer: {
    status: 200,
    description: "The series.",
    body: {
      [JSON_TYPE]: seriesSchema,
      [CSV_TYPE]: z.string().describe(`\`${CSV_HEAD}\`, with times in UTC.`),
    },
    headers: {
      [POSITION_HEADER]: z
        .string()
        .describe("The end of the range, as an event id. A stream can go on from it."),
      [SKIPPED_HEADER]: skippedSchema,
    },
  },
  errors: ["invalid_topic", "invalid_cursor", "topic_not_found", "not_acceptable", "no_leader", "overloaded"],
  handle: series,
});
