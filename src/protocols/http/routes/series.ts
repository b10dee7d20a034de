/**
 * The time series routes, which aggregate topics' numeric values into time steps so that a chart needs only
 * one small response.
 */

import * as z from "zod";
import { systemScheduler } from "../../../../common/scheduler.ts";
import { formatExactBytes } from "../../../../common/units.ts";
import { invalid, JangadaError } from "../../../base/errors.ts";
import { FIELD_RULE, type FieldPath } from "../../../base/fields/syntax.ts";
import { limits } from "../../../base/limits/limits.ts";
import { WHOLE } from "../../../base/readings/fields.ts";
import { givenBounds } from "../../../base/runtime/given-memory.ts";
import { csvText } from "../../../base/texts/csv-text.ts";
import { importedTopicOf } from "../../../base/topic-names/imported-topic.ts";
import { isWildcard } from "../../../base/topic-names/topic-name.ts";
import { EVENTS_MAX } from "../../../store/series/counter.ts";
import { METERS } from "../../../store/series/counter-rules.ts";
import { cellsOf, seriesColumnsOf } from "../../../store/series/csv.ts";
import { assertFewSteps, finestStepMs } from "../../../store/series/grid.ts";
import { KINDS } from "../../../store/series/points.ts";
import type { FilterSet } from "../../../topics/filter-set.ts";
import { timeMsOf } from "../../replay-rules.ts";
import { caughtUp, POSITION_HEADER } from "../consistency.ts";
import { identityOf } from "../context.ts";
import { parseRangeEnd } from "../history/before.ts";
import { readWithRetentionRetry } from "../history/retention-retry.ts";
import { type FoundLine, readLine, type SeriesCall } from "../history/series-line.ts";
import { fieldPathOf, parseSeriesQuery, seriesQuery } from "../history/series-query.ts";
import type { SeriesLine } from "../history/series-report.ts";
import { timestamp } from "../message/envelope.ts";
import { preferredType } from "../request/accept.ts";
import { Query } from "../request/query.ts";
import { parseReplayQuery } from "../request/replay.ts";
import { topicParams } from "../request/topic-path.ts";
import { addDataWarnings } from "../request/warnings.ts";
import { ResponseText } from "../response-text.ts";
import { filtersOf } from "../stream/stream-plan.ts";
import { readWithinPermissions, topicsParameter } from "./filters.ts";
import { JSON_TYPE, topicSource } from "./history-page.ts";
import {
  type Call,
  countSchema,
  positive,
  type Route,
  type RouteContext,
  route,
  UNLIMITED,
} from "./route.ts";
import { topicNamed } from "./topics.ts";

const CSV_TYPE = "text/csv";
const SKIPPED_HEADER = "Jangada-Skipped";
const LINES_MAX = 1_000;

const skippedSchema = countSchema.describe(
  "The number of messages in the range that have no numeric value in the field, or one in a unit that cannot be converted.",
);
const pointSchema = z
  .object({
    time: timestamp.describe("The start of the step, in milliseconds since 1970."),
    count: countSchema.describe(
      "The number of readings in the step. It can be 0 only with `kind=state` or `kind=counter`.",
    ),
    min: z.number(),
    max: z.number(),
    mean: z.number().describe("The mean value. With `kind=state`, it is weighted by time."),
    last: z.number(),
    sum: z.number().optional().describe("The sum of the readings. Present only with `sum=true`."),
    increase: z
      .number()
      .optional()
      .describe("What the counter has counted during the step. Present only with `kind=counter`."),
    estimated: z
      .boolean()
      .optional()
      .describe(
        "True if `increase` includes a share of an increase that was spread evenly between two readings.",
      ),
    integral: z
      .number()
      .optional()
      .describe("The value integrated over time, in hours. Present only with `kind=state`."),
  })
  .meta({ id: "SeriesPoint" });
const counterEventSchema = z
  .object({
    time: timestamp.describe("The time of the reading, in milliseconds since 1970."),
    from: z.number().describe("The counter's value before the reading."),
    to: z.number().describe("The value of the reading."),
    increase: z.number().describe("The increase that was counted for the reading."),
  })
  .meta({ id: "CounterEvent" });
const counterEventsSchema = z
  .object({
    count: positive.describe("The number of such readings in the range."),
    latest: z.array(counterEventSchema).describe(`The last ${EVENTS_MAX} of them, oldest first.`),
  })
  .meta({ id: "CounterEvents" });
const lineFields = {
  points: z.array(pointSchema).describe("The data points, oldest first."),
  unit: z
    .string()
    .optional()
    .describe("The unit of the points. Present only if the readings have one, as in `950 W`."),
  skipped: skippedSchema,
  hint: z
    .string()
    .optional()
    .describe("Describes the content of the newest message. Present only if every message was skipped."),
  expired: positive.optional().describe("The number of messages omitted because they have expired."),
  unselected: positive
    .optional()
    .describe("The number of messages omitted because they do not meet `where`."),
  badTimes: positive
    .optional()
    .describe("The number of readings omitted because their timestamp could not be parsed."),
  keptSince: timestamp
    .optional()
    .describe(
      "When the oldest remaining message was stored. Present only if retention has removed part of the range.",
    ),
  resets: counterEventsSchema
    .optional()
    .describe("The readings at which a counter restarted or rolled over."),
  glitches: counterEventsSchema
    .optional()
    .describe("A counter's false values, which jumped and came back. They add nothing to `increase`."),
  jumps: counterEventsSchema
    .optional()
    .describe("A counter's unexplained rises and falls, which may make `increase` wrong."),
  warnings: z
    .array(z.string())
    .optional()
    .describe("Human-readable explanations of missing or doubtful data. CSV has them in `Jangada-Warning`."),
};
const headFields = {
  stepMs: positive.describe(
    "The nominal length of a step. Calendar days, months and years may be longer or shorter.",
  ),
  kind: z
    .enum(KINDS)
    .optional()
    .describe(
      "How the values were interpreted. May be absent if the request has only a field, a range and a step.",
    ),
  meter: z.enum(METERS).optional().describe("The `meter` of the request. Nodes that ignore it omit it."),
  maxIncrease: z
    .number()
    .optional()
    .describe("The `maxIncrease` of the request. Nodes that ignore it omit it."),
};
const seriesSchema = z.object({ ...headFields, ...lineFields }).meta({ id: "Series" });
const seriesListSchema = z
  .object({
    ...headFields,
    series: z
      .array(z.object({ topic: z.string(), field: z.string(), ...lineFields }).meta({ id: "SeriesLine" }))
      .describe("One time series per topic and field, sorted by topic."),
  })
  .meta({ id: "SeriesList" });

const FIELD_TEXT = `The value to aggregate: ${FIELD_RULE}. If omitted, the whole payload is read as a number.`;
const oneQuery = { field: z.string().optional().describe(FIELD_TEXT), ...seriesQuery };
const listQuery = {
  topic: topicsParameter,
  field: z.array(z.string()).optional().describe(`${FIELD_TEXT} May be repeated.`),
  ...seriesQuery,
};
type AnyCall = Omit<Call<Record<never, never>, typeof seriesQuery>, "params" | "body">;

function typeOf({ query: { format }, request }: AnyCall): string {
  if (format !== undefined) return format === "csv" ? CSV_TYPE : JSON_TYPE;
  const type = preferredType(request.headers.accept, [JSON_TYPE, CSV_TYPE]);
  if (type !== null) return type;
  throw new JangadaError("not_acceptable", `Accept has neither ${JSON_TYPE} nor ${CSV_TYPE}`);
}

/**
 * Parses a time series request. If the length of its range is known, a request for too many points is
 * rejected before any message is read.
 */
async function callOf({ query, request, reply }: AnyCall, context: RouteContext): Promise<SeriesCall> {
  const { broker } = context;
  const warn = context.warnings.to(reply.raw);
  const asked = parseSeriesQuery(query, warn);
  const history = parseReplayQuery(new Query(request.url ?? ""), warn);
  const end = await caughtUp(context, () => parseRangeEnd(broker, query.before, history, warn));
  const { user } = await identityOf(context, request);
  const call = { context, response: reply.raw, user, asked, history, end, nowMs: broker.dateMs() };
  const span = spanOf(call);
  if (asked.step !== null && span !== null) assertFewSteps(...span, asked.step.ms);
  return call;
}

function spanOf({ history, end, nowMs }: SeriesCall): readonly [firstMs: number, lastMs: number] | null {
  const sinceMs = history === null ? 0 : timeMsOf(history.since, nowMs);
  const isByTime = sinceMs > 0 && !Number.isFinite(history?.last) && !Number.isFinite(end?.through);
  return isByTime ? [sinceMs, end === null ? nowMs : Math.min(nowMs, end.beforeMs - 1)] : null;
}

/**
 * Reads the time series of one payload field of a topic. Returns `null` if the topic does not exist. Also
 * returns `null` if the topic is deleted during the read, because the client could not tell that points are
 * missing.
 */
async function lineOf(
  call: SeriesCall,
  name: string,
  path: FieldPath,
  leastStepMs = 1,
): Promise<FoundLine | null> {
  const { broker } = call.context;
  const topic = broker.topics.get(name);
  if (topic === undefined) return null;
  const companion = broker.topics.get(importedTopicOf(name));
  const imported = companion && {
    topic: companion,
    source: topicSource(call.context, companion, limits.historyLimitMax),
  };
  const lostImported = (): boolean =>
    companion !== undefined && broker.topics.get(companion.name)?.id !== companion.id;
  const found = await readWithRetentionRetry(broker, {
    source: topicSource(call.context, topic, limits.historyLimitMax),
    end: call.end,
    read: (source) => readLine(call, { topic, source, imported, path, leastStepMs }),
    isEmpty: ({ line }) => line.points.length === 0 && line.skipped === 0,
  }).catch((error: unknown) => {
    if (broker.topics.get(name)?.id === topic.id && !lostImported()) throw error;
  });
  // Start again if the imported readings were removed meanwhile, since the points may have a part of them.
  if (lostImported()) return lineOf(call, name, path, leastStepMs);
  return broker.topics.get(name)?.id === topic.id ? (found ?? null) : null;
}

function csvHead({ asked }: SeriesCall, names: string): string {
  return `${names}time,${seriesColumnsOf(asked.kind, asked.hasSum)}\n`;
}

async function addRows(
  text: ResponseText,
  { asked, user }: SeriesCall,
  names: string,
  line: SeriesLine,
): Promise<void> {
  const figures = seriesColumnsOf(asked.kind, asked.hasSum);
  for (const point of line.points) {
    text.add(`${names}${cellsOf(point, figures, asked.local)}\n`);
    if (systemScheduler.isDue()) await systemScheduler.nextTurn({ user });
  }
}

async function series(
  given: Call<typeof topicParams, typeof oneQuery>,
  context: RouteContext,
): Promise<string | Buffer> {
  const { params, query, reply } = given;
  const type = typeOf(given);
  const path = fieldPathOf(query.field);
  const call = await callOf(given, context);
  await caughtUp(context, () => topicNamed(context.broker, params.topic));
  const found = await context.seriesTurns.run(call.user, reply.raw, () => lineOf(call, params.topic, path));
  if (found === null) throw new JangadaError("topic_not_found");
  const { stepMs, through, line } = found;
  const { kind, meter, maxIncrease } = call.asked;
  const text = new ResponseText();
  if (type === CSV_TYPE) await addRows(text.add(csvHead(call, "")), call, "", line);
  else text.addJson({ stepMs, kind, meter, maxIncrease, ...line });
  if (type === CSV_TYPE) addDataWarnings(reply.raw, line.warnings ?? []);
  reply.type(`${type}; charset=utf-8`);
  reply.headers({ [POSITION_HEADER]: context.broker.eventId(through), [SKIPPED_HEADER]: line.skipped });
  return text.whole();
}

/**
 * Returns the sorted names of the topics that the filters select. Throws `invalid_request` for more than
 * `most`.
 */
async function topicsOf({ context, user }: SeriesCall, readable: FilterSet, most: number): Promise<string[]> {
  const filters = readable.filters.map(({ filter }) => filter);
  const names = new Set(readable.asked.map(({ filter }) => filter).filter((filter) => !isWildcard(filter)));
  for (const name of filters) if (!isWildcard(name) && context.broker.topics.get(name)) names.add(name);
  const range = { filters: filters.filter(isWildcard), prefix: "", after: null, limit: most };
  for (const step of context.broker.topics.steps(range)) {
    for (const { name } of step) if (readable.matches(name)) names.add(name);
    if (names.size > most) break;
    if (systemScheduler.isDue()) await systemScheduler.nextTurn({ user });
  }
  if (names.size <= most) return [...names].sort();
  throw invalid(
    `too many lines: topics times fields are at most ${LINES_MAX}; ask for a narrower filter, or for fewer fields`,
  );
}

interface Listed {
  readonly text: ResponseText;
  readonly skipped: number;
  /** The warnings of all series, each after its topic and field. */
  readonly warnings: readonly string[];
}

/**
 * Reads one time series for each combination of topic and field, and serializes them as JSON or CSV.
 *
 * All series must have the same interval between points. Unless the client chose one, `leastStepMs` is tried
 * first. If that gives a series too many points, all are read again with a longer interval.
 */
async function listOf(
  call: SeriesCall,
  names: readonly string[],
  fields: ReadonlyMap<string, FieldPath>,
  isCsv: boolean,
  leastStepMs: number,
): Promise<Listed> {
  const text = new ResponseText().add(isCsv ? csvHead(call, "topic,field,") : '{"series":[');
  let stepMs = call.asked.step?.ms ?? leastStepMs;
  let lines = 0;
  let skipped = 0;
  let hasPoints = false;
  const warnings: string[] = [];
  const bytesMax = givenBounds().seriesResponseBytes;
  for (const topic of names) {
    for (const [field, path] of fields) {
      const found = await lineOf(call, topic, path, stepMs);
      if (found !== null && found.stepMs > stepMs && hasPoints)
        return listOf(call, names, fields, isCsv, found.stepMs);
      const line: SeriesLine = found?.line ?? { points: [], skipped: 0, hint: "the topic does not exist" };
      stepMs = found?.stepMs ?? stepMs;
      hasPoints ||= line.points.length > 0;
      skipped += line.skipped;
      warnings.push(...(line.warnings ?? []).map((warning) => `${topic} ${field}: ${warning}`));
      if (text.length > bytesMax)
        throw invalid(
          `too many points: on this node all lines together have at most ${formatExactBytes(bytesMax)}; ask for a longer step, or for fewer lines`,
        );
      if (isCsv) await addRows(text, call, `${csvText(topic)},${csvText(field)},`, line);
      else text.add(lines++ === 0 ? "" : ",").addJson({ topic, field, ...line });
    }
  }
  const { kind, meter, maxIncrease } = call.asked;
  const head = JSON.stringify({ stepMs, kind, meter, maxIncrease });
  return {
    text: isCsv ? text : text.add(`],${head.slice(1)}`),
    skipped,
    warnings,
  };
}

async function seriesList(
  given: Call<Record<never, never>, typeof listQuery>,
  context: RouteContext,
): Promise<string | Buffer> {
  const { query, request, reply } = given;
  const type = typeOf(given);
  const filters = filtersOf(query.topic);
  const fields = new Map((query.field ?? [WHOLE]).map((field) => [field, fieldPathOf(field)]));
  const call = await callOf(given, context);
  const span = spanOf(call);
  const { text, skipped, warnings } = await context.seriesTurns.run(call.user, reply.raw, () =>
    readWithinPermissions(context, request, filters, async (readable) => {
      const names = await topicsOf(call, readable, Math.floor(LINES_MAX / fields.size));
      return listOf(call, names, fields, type === CSV_TYPE, span === null ? 1 : finestStepMs(...span));
    }),
  );
  if (type === CSV_TYPE) addDataWarnings(reply.raw, warnings);
  reply.type(`${type}; charset=utf-8`).header(SKIPPED_HEADER, skipped);
  return text.whole();
}

const BOTH_ROUTES = {
  method: "GET",
  // The time series handlers limit their own concurrency with the `seriesTurns` queue. They validate a
  // request before queueing it, so an invalid one fails without waiting.
  atOnce: UNLIMITED,
  tag: "messages",
} as const;
const ERRORS = ["invalid_topic", "invalid_cursor", "not_acceptable", "no_leader", "overloaded"] as const;

export const seriesRoutes: readonly Route[] = [
  route({
    ...BOTH_ROUTES,
    operationId: "series",
    path: "/topics/:topic/series",
    summary:
      "Aggregates a topic's numeric values into a time series: count, minimum, maximum, mean and last value per step",
    requires: "read",
    params: topicParams,
    query: oneQuery,
    response: {
      status: 200,
      description: "The time series.",
      body: {
        [JSON_TYPE]: seriesSchema,
        [CSV_TYPE]: z
          .string()
          .describe("One row per point. Times are in RFC 3339 format, in the time zone `zone`."),
      },
      headers: {
        [POSITION_HEADER]: z
          .string()
          .describe("The end of the range, as an event id from which a stream can resume."),
        [SKIPPED_HEADER]: skippedSchema,
      },
    },
    errors: [...ERRORS, "topic_not_found"],
    handle: series,
  }),

  route({
    ...BOTH_ROUTES,
    operationId: "seriesList",
    path: "/series",
    summary: `Returns a time series for each field of each readable topic that matches the filters, up to ${LINES_MAX} series`,
    // No topic permission is required here, because the handler restricts the filters to what the client may
    // read.
    requires: "admission",
    query: listQuery,
    response: {
      status: 200,
      description: "The time series, which all have the same step.",
      body: {
        [JSON_TYPE]: seriesListSchema,
        [CSV_TYPE]: z.string().describe("One row per point, starting with its topic and field."),
      },
      headers: { [SKIPPED_HEADER]: skippedSchema },
    },
    errors: [...ERRORS, "invalid_filter", "not_authorized", "too_many_subscriptions"],
    handle: seriesList,
  }),
];
