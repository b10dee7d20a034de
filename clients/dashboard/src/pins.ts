/**
 * Pure functions that encode and decode pins. A pin is a string that describes a chart, in the URL and in
 * storage.
 */
import { WHOLE } from "../../../src/base/readings/fields.ts";
import { factorText } from "./factor.ts";
import { type CalendarUnit, calendarUnitNamed } from "./periods.ts";

/**
 * The maximum number of pinned charts. Each chart polls the node, and the list can come from an untrusted
 * link.
 */
export const PINS_MAX = 24;

export const KINDS = ["reading", "counter", "sum", "state"] as const;
export type Kind = (typeof KINDS)[number];
export const kindOf = (name: string | null): Kind => KINDS.find((kind) => kind === name) ?? "reading";
/** Returns whether a kind of value is charted as bars, whose amounts add up to a total. */
export const hasBars = (kind: Kind): boolean => kind === "counter" || kind === "sum";

/** The values of a series' `meter` parameter, each with the text that the dashboard shows for it. */
export const METER_TYPES: ReadonlyMap<string, string> = new Map([
  ["rising", "Only rises"],
  ["resetting", "Resets to zero"],
  ["net", "Runs both ways"],
]);

/** The maximum number of fields that a chart has besides its first. */
export const MORE_FIELDS_MAX = 7;

/** The data that a chart plots: a topic, a payload field, the kind of value and its unit. */
export interface ChartSpec {
  /** A topic, or a filter with `+` wildcards. For a filter, the chart has one line per matching topic. */
  readonly topic: string;
  readonly field: string;
  readonly kind: Kind;
  readonly unit: string;
  readonly title?: string;
  /** Further fields to plot, each as a line of its own. */
  readonly also?: readonly string[];
  /** The conditions that a message must meet, joined by "and". */
  readonly where?: string;
  /** The payload field that holds the time of each reading. */
  readonly time?: string;
  /** For a counter, a key of `METER_TYPES`. */
  readonly meter?: string;
  /** For a counter, the largest plausible change between two readings. */
  readonly maxIncrease?: string;
  /** For a state, the longest time for which a value counts without a further reading, such as `1h`. */
  readonly hold?: string;
  /** For a counter or sums, the day, month or year that each bar covers. By default, the range decides. */
  readonly bars?: string;
  /** The number by which the device's values are multiplied to give `unit`, as `parseFactor` reads it. */
  readonly factor?: string;
}

/** Returns the period of a chart's bars, if it has bars and the user has chosen one. */
export function barUnitOf({ kind = "reading", bars }: Partial<ChartSpec>): CalendarUnit | undefined {
  return hasBars(kind) ? calendarUnitNamed(bars) : undefined;
}

export function chartedFields({ field, also = [] }: ChartSpec): readonly string[] {
  return [...new Set([field, ...also])].slice(0, 1 + MORE_FIELDS_MAX);
}

/** Splits a text into conditions at each `and` or `&&` that is not in quotes. */
export function conditionsOf(where: string): string[] {
  return where
    .replace(/("(?:[^"\\]|\\.)*"|'[^']*')|\sand\s|&&/gi, (_, quoted?: string) => quoted ?? "\n")
    .split("\n")
    .map((condition) => condition.trim())
    .filter((condition) => condition !== "");
}

/**
 * Matches the options at the end of a chart's description, such as `#?kind=counter` in
 * `meter#energy#?kind=counter`.
 *
 * Quotes and brackets are excluded, so that a quoted field name such as `["a#?b"]` is not mistaken for
 * options.
 */
const OPTIONS = /#\?([\w%&=+.*-]*)$/;

/**
 * Encodes a chart as `topic#field#?options`, omitting the parts that have default values. A topic cannot
 * contain `#`, so the first `#` ends it.
 *
 * The unit of a chart with a factor is stored as `scaledUnit`, because it is not the unit of the readings.
 */
export function pinOf(topic: string, field: string, settings: Partial<ChartSpec> = {}): string {
  const {
    kind = "reading",
    unit,
    title,
    also = [],
    where,
    time,
    meter,
    maxIncrease,
    hold,
    factor,
  } = settings;
  const bars = barUnitOf(settings);
  const options = new URLSearchParams(kind === "reading" ? {} : { kind });
  if (unit) options.set(factor ? "scaledUnit" : "unit", unit);
  if (title) options.set("title", title);
  for (const other of also) options.append("also", other);
  if (where) options.set("where", where);
  if (time) options.set("time", time);
  if (meter && kind === "counter") options.set("meter", meter);
  if (maxIncrease && kind === "counter") options.set("maxIncrease", maxIncrease);
  if (hold && kind === "state") options.set("hold", hold);
  if (bars) options.set("bars", bars);
  if (factor) options.set("factor", factor);
  return topic + (field === WHOLE ? "" : `#${field}`) + (options.size === 0 ? "" : `#?${options}`);
}

export function parsePin(pin: string): ChartSpec {
  const options = new URLSearchParams(OPTIONS.exec(pin)?.[1]);
  const [topic = "", ...rest] = pin.replace(OPTIONS, "").split("#");
  const title = options.get("title");
  const where = options.get("where");
  const time = options.get("time");
  const meter = options.get("meter");
  const maxIncrease = options.get("maxIncrease");
  const hold = options.get("hold");
  const bars = options.get("bars");
  const factor = factorText(options.get("factor") ?? "");
  return {
    topic,
    field: rest.join("#") || WHOLE,
    kind: kindOf(options.get("kind")),
    unit: options.get(factor ? "scaledUnit" : "unit") ?? "",
    ...(title && { title }),
    ...(options.has("also") && { also: options.getAll("also") }),
    ...(where && { where }),
    ...(time && { time }),
    ...(meter && { meter }),
    ...(maxIncrease && { maxIncrease }),
    ...(hold && { hold }),
    ...(bars && { bars }),
    ...(factor && { factor }),
  };
}

/**
 * Returns the chart's explicit unit, or infers one from the field name's suffix, such as `_kWh` or `_C`. A
 * plain `temperature` gets no unit, because it could be Celsius or Fahrenheit. Neither does a field with a
 * factor, whose values are no longer in the unit of its name.
 */
export function unitOf({ unit, field, factor }: ChartSpec): string {
  if (factor) return unit;
  const named = /(?:^|[._])(k?Wh?|hPa|ppm|lux)$|_([CF])$/.exec(field);
  return unit || (named?.[2] === undefined ? (named?.[1] ?? "") : `°${named[2]}`);
}

/** Returns up to `PINS_MAX` pinned charts from an untrusted list, dropping duplicates and invalid entries. */
export function pinsIn(list: unknown): readonly string[] {
  if (!Array.isArray(list)) return [];
  return [...new Set(list)].filter((pin) => typeof pin === "string" && /^[^#]/.test(pin)).slice(0, PINS_MAX);
}
