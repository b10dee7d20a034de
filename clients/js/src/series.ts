/** A topic's numbers, summed up by steps of time. */
import { type Query, topicPath } from "./address.js";
import type { Request } from "./exchange.js";
import { type RangeOptions, rangeQuery } from "./history.js";
import type { Cancellable } from "./managing.js";
import { shaped } from "./shape.js";
import { unsupported } from "./stream-options.js";
import type * as Wire from "./wire.js";

export interface SeriesOptions extends RangeOptions, Cancellable {
  /** The path of a JSON field, such as `"power.phases[0]"` or `"[n=temp].v"`. Without it, the whole payload is the number. */
  readonly field?: string | undefined;
  /** A `counter` adds `increase`. A `state` holds each value until the next, and adds `integral`. */
  readonly kind?: "reading" | "counter" | "state" | undefined;
  /** The time of one point, such as `"1h"` or `"1mo"`. By default the node chooses one that gives at most 500 points. */
  readonly step?: string | undefined;
  /** Makes days, weeks, months and years local, such as `"Europe/Lisbon"`. */
  readonly zone?: string | undefined;
  /** The field with the device's own time. */
  readonly time?: string | undefined;
  /** Only messages that meet all of these, such as `"temperature < 80"`. */
  readonly where?: string | readonly string[] | undefined;
  /** For a state: the longest time for which a value counts, such as `"1h"`. */
  readonly hold?: string | undefined;
  /** For plain readings: adds `sum`. */
  readonly sum?: boolean | undefined;
  /** Includes the messages that have expired and are still stored. */
  readonly expired?: boolean | undefined;
}

export interface SeriesListOptions extends Omit<SeriesOptions, "field"> {
  /** Each topic gets a line for each of these. */
  readonly field?: string | readonly string[] | undefined;
}

export interface SeriesPoint extends Wire.SeriesPoint {}

export interface Series extends Wire.Series {}

export interface SeriesList extends Wire.SeriesList {}

type Ask = (request: Request) => Promise<unknown>;

/** The node is silent until it has read the whole range, and a retry would begin again. */
const SERIES_MS_MAX = 300_000;

/** An older node ignores these, and its answer then has no `kind`. */
function newerOf({ kind, zone, time, where, hold, sum, expired }: SeriesListOptions): Query {
  return { kind, zone, time, where, hold, sum, expired };
}

function requestOf(path: string, topic: readonly string[] | undefined, options: SeriesListOptions): Request {
  const { field, step, signal } = options;
  const query = { topic, field, step, ...newerOf(options), ...rangeQuery(options) };
  return { method: "GET", path, query, signal, answerMsMax: SERIES_MS_MAX };
}

/** Throws `unsupported` if the node has ignored one of the options. */
export async function askSeries(ask: Ask, topic: string, options: SeriesOptions): Promise<Series> {
  const answer = await ask(requestOf(topicPath(topic, "/series"), undefined, options));
  const series = shaped<Series>(answer, { stepMs: "number", points: "object", skipped: "number" });
  const [newer] = Object.entries(newerOf(options)).find(([, value]) => value && `${value}` !== "") ?? [];
  if (newer === undefined || "kind" in series) return series;
  throw unsupported(`"${newer}"`);
}

export async function askList(
  ask: Ask,
  filters: readonly string[],
  options: SeriesListOptions,
): Promise<SeriesList> {
  return shaped<SeriesList>(await ask(requestOf("series", filters, options)), {
    stepMs: "number",
    series: "object",
  });
}
