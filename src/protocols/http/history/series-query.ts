/** Parses the query parameters of a time series request, other than its topics and fields. */
import * as z from "zod";
import { readDuration, type Warn } from "../../../../common/units.ts";
import { invalid } from "../../../base/errors.ts";
import { CONDITION_RULE, FIELD_RULE, type FieldPath, parseField } from "../../../base/fields/syntax.ts";
import { ZONE_RULE, zoneNamed } from "../../../config/zone.ts";
import { type CounterOptions, METERS } from "../../../store/series/counter-rules.ts";
import { DEFAULT_STEPS_MAX, monthsStep, POINTS_MAX, type SeriesStep } from "../../../store/series/grid.ts";
import { LocalTime } from "../../../store/series/local-time.ts";
import { KINDS, type SeriesKind } from "../../../store/series/points.ts";
import type { ReadingSelection } from "../../../store/series/readings.ts";
import { refuseAmbiguous } from "../../duration-rules.ts";
import { SINCE_RULE } from "../../replay-rules.ts";
import type { ValuesOf } from "../request/query.ts";
import { replayQuery } from "../request/replay.ts";
import { conditionsIn, whereParameter } from "../request/where.ts";
import { beforeParameter } from "./before.ts";

const STEP_RULE = "a duration with a unit, such as 10s, 5m, 1h, 1d or 1mo";
const MAX_INCREASE_RULE = "?maxIncrease= is a number above 0 without a unit, such as 50 or 2.5";
const MONTHS_MAX = 1_200;
/**
 * The value of `?time=` that makes a time series use the time at which the broker stored each message. A
 * timestamp that the publisher gave in the `jangada-time` user property is then ignored.
 */
const STORED = "(stored)";
/**
 * Matches `?time=` values to ignore, because web pages send a timestamp or random number there to bypass
 * caches.
 */
const CACHE_BUSTER = /^(?:[\d.]{6,})?$/;

export const seriesQuery = {
  kind: z
    .enum(KINDS)
    .optional()
    .describe(
      "How to interpret the values. `counter` adds `increase` to each point. `state` treats each value as lasting until the next, and adds `integral`.",
    ),
  since: replayQuery.since.describe(
    `The start of the range: ${SINCE_RULE}. By default, all stored readings are included.`,
  ),
  before: beforeParameter,
  last: replayQuery.last.describe("Uses only the last N messages of the range."),
  step: z
    .string()
    .optional()
    .describe(
      `The interval that each point covers: ${STEP_RULE}. A series has at most ${POINTS_MAX} points. Defaults to a round interval that gives at most ${DEFAULT_STEPS_MAX} points.`,
    ),
  zone: z
    .string()
    .optional()
    .describe(`The time zone in which days, weeks, months and years are aligned: ${ZONE_RULE}.`),
  time: z
    .string()
    .optional()
    .describe(
      `The payload field that contains the device's timestamp. By default, the user property \`jangada-time\` is used, or else the time at which the message was stored. \`${STORED}\` always uses the storage time.`,
    ),
  where: whereParameter.describe(`A condition that messages must meet: ${CONDITION_RULE}. May be repeated.`),
  hold: z
    .string()
    .optional()
    .describe("With `kind=state`, the maximum time for which a value remains valid, such as 1h."),
  closed: z
    .enum(["start", "end"])
    .optional()
    .describe("Has no effect. A counter's reading at midnight always completes the day before."),
  meter: z
    .enum(METERS)
    .optional()
    .describe(
      "With `kind=counter`, what a fall means. A `rising` meter has lost counts, a `resetting` one has restarted from zero, and a `net` one has run backwards. By default, the readings decide.",
    ),
  maxIncrease: z
    .number(MAX_INCREASE_RULE)
    .positive(MAX_INCREASE_RULE)
    .optional()
    .describe(
      "With `kind=counter`, the largest plausible change between two readings, such as 2.5. A larger one counts nothing.",
    ),
  sum: z.boolean().optional().describe("Adds `sum` to each point. Not allowed for counters and states."),
  expired: z.boolean().optional().describe("Includes messages that have expired but are still stored."),
  format: z
    .enum(["json", "csv"])
    .optional()
    .describe("The response format. It overrides the `Accept` header, which a link cannot set."),
};

export interface SeriesRequestOptions extends CounterOptions {
  readonly kind: SeriesKind;
  readonly hasSum: boolean;
  readonly holdMs: number;
  readonly step: SeriesStep | null;
  readonly local: LocalTime;
  readonly selection: Omit<ReadingSelection, "path">;
}

/** Validates the query of a time series request and returns its options. Throws `invalid_request`. */
export function parseSeriesQuery(query: ValuesOf<typeof seriesQuery>, warn: Warn): SeriesRequestOptions {
  const { kind = "reading", zone, where = [], hold, sum = false, expired = false } = query;
  const time = CACHE_BUSTER.test(query.time ?? "") ? undefined : query.time;
  if (hold !== undefined && kind !== "state") throw invalid("?hold= is for a state: add kind=state");
  if (query.closed === "end" && kind !== "counter")
    throw invalid("?closed=end is for a counter: add kind=counter");
  for (const name of ["meter", "maxIncrease"] as const)
    if (query[name] !== undefined && kind !== "counter")
      throw invalid(`?${name}= is for a counter: add kind=counter`);
  if (sum && kind !== "reading")
    throw invalid(
      `?sum= is for plain readings: a ${kind} has its ${kind === "state" ? "integral" : "increase"}`,
    );
  const holdMs =
    hold === undefined
      ? Number.POSITIVE_INFINITY
      : readDuration(hold, {}, (warning) => warn(`?hold= ${warning}`));
  if (!holdMs) throw invalid("?hold= is a duration with a unit, such as 10m or 1h");
  return {
    ...{ kind, holdMs, hasSum: sum },
    meter: query.meter,
    maxIncrease: query.maxIncrease,
    step: query.step === undefined ? null : stepOf(query.step, zone !== undefined),
    local: new LocalTime(zone === undefined ? null : zoneNamed(zone)),
    selection: { conditions: conditionsIn(where), time: timeOf(time), hasExpired: expired },
  };
}

/**
 * Parses `?field=`. An absent field gives the empty path, meaning the whole payload. Throws
 * `invalid_request`.
 */
export function fieldPathOf(text: string | undefined): FieldPath {
  if (text === undefined) return [];
  return parseField(text, (cause) =>
    invalid(`?field= ${cause}: it is ${FIELD_RULE}, or left out for a plain number`),
  );
}

function timeOf(text: string | undefined): ReadingSelection["time"] {
  if (text === undefined) return null;
  return text === STORED
    ? "stored"
    : parseField(text, (cause) => invalid(`?time= ${cause}: it is ${FIELD_RULE}`));
}

/**
 * Parses `?step=`, the interval between the points of a time series, such as `5m` or `1mo`. Months and
 * years follow the calendar. Without a time zone, a step of over 100 years is accepted as a plain duration.
 */
function stepOf(text: string, hasZone: boolean): SeriesStep {
  const [, count, unit] = /^\s*(\d+)\s*(?:(mo|mon|months?)|y|years?)\s*$/i.exec(text) ?? [];
  if (count !== undefined && (unit !== undefined || hasZone || 12 * Number(count) <= MONTHS_MAX)) {
    const months = Number(count) * (unit === undefined ? 12 : 1);
    if (months < 1 || months > MONTHS_MAX) throw invalid(`?step= has 1 to ${MONTHS_MAX} months`);
    return monthsStep(months);
  }
  const ms = readDuration(text, { plain: "s" }, (warning) =>
    refuseAmbiguous("?step=")(`${warning}; a month of the calendar is 1mo`),
  );
  if (ms === undefined) throw invalid(`?step= is ${STEP_RULE}`);
  if (hasZone && ms > monthsStep(MONTHS_MAX).ms)
    throw invalid(`?step= has at most ${MONTHS_MAX} months in a zone`);
  if (ms === 0) throw invalid("?step= is at least 1ms");
  if (!/[a-z]/i.test(text))
    throw invalid(`?step= needs a unit, such as ${Number(text)}s or ${Number(text)}m`);
  return { ms };
}
