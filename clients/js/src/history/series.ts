/** Time series queries, which aggregate a topic's numeric values per time step. */

import { shaped } from "../base/shape.ts";
import { topicPath } from "../requests/address.ts";
import type { Request } from "../requests/exchange.ts";
import type { Cancellable } from "../requests/managing.ts";
import type * as Wire from "../wire.ts";
import { type RangeOptions, rangeQuery } from "./history.ts";

export interface SeriesOptions extends RangeOptions, Cancellable {
  /**
   * The path of the JSON field to aggregate, such as `"power.phases[0]"` or `"[n=temp].v"`. By default, the
   * whole payload is read as a number.
   */
  readonly field?: string | undefined;
  /**
   * How to interpret the topic's numbers:
   * - `reading`: a measurement, such as a temperature.
   * - `counter`: a running total, such as an energy meter. Each point reports the `increase` in its interval,
   *   and whether that is `estimated`.
   * - `state`: a value that holds until the next message, such as on/off. Each point reports its `integral`
   *   over time.
   */
  readonly kind?: "reading" | "counter" | "state" | undefined;
  /**
   * The interval that each point covers, such as `"1h"` or `"1mo"`. By default, the node chooses a step that
   * gives at most 500 points.
   */
  readonly step?: string | undefined;
  /** The time zone to which steps of days, weeks, months and years are aligned, such as `"Europe/Lisbon"`. */
  readonly zone?: string | undefined;
  /** The JSON field with the device's own timestamp, to use instead of the publish time. */
  readonly time?: string | undefined;
  /** Conditions such as `"temperature < 80"`. Only messages that meet all conditions are included. */
  readonly where?: string | readonly string[] | undefined;
  /**
   * With `kind: "state"`, each value is assumed to last until the next message. This limits how long it may
   * last, such as `"1h"`.
   */
  readonly hold?: string | undefined;
  /** Has no effect. A counter's reading at midnight always completes the day before. */
  readonly closed?: "start" | "end" | undefined;
  /**
   * With `kind: "counter"`, what a fall means. A `"rising"` meter has lost counts, a `"resetting"` one has
   * restarted from zero, and a `"net"` one has run backwards. By default, the readings decide.
   */
  readonly meter?: "rising" | "resetting" | "net" | undefined;
  /**
   * With `kind: "counter"`, the largest plausible change between two readings. A larger one, such as that to
   * the first reading of a replacement meter, counts nothing.
   */
  readonly maxIncrease?: number | undefined;
  /**
   * Whether each point of the time series also reports the `sum` of its values. Applies only to
   * `kind: "reading"`.
   */
  readonly sum?: boolean | undefined;
  /** Whether to include messages that have expired but are still stored. */
  readonly expired?: boolean | undefined;
}

export interface SeriesListOptions extends Omit<SeriesOptions, "field"> {
  /** The paths of the JSON fields to aggregate. The result has one series per topic and field. */
  readonly field?: string | readonly string[] | undefined;
}

export interface SeriesPoint extends Wire.SeriesPoint {}

export interface Series extends Wire.Series {}

export interface SeriesList extends Wire.SeriesList {}

type Ask = (request: Request) => Promise<unknown>;

/**
 * The response timeout for time series queries. It is long because the node sends nothing until it has read
 * the whole range, and a retry would start over.
 */
const SERIES_MS_MAX = 300_000;

function requestOf(path: string, topic: readonly string[] | undefined, options: SeriesListOptions): Request {
  const { field, kind, step, zone, time, where, hold, closed, meter, maxIncrease, sum, expired, signal } =
    options;
  const values = { field, kind, time, where, hold, meter, maxIncrease, sum, expired };
  const query = { topic, ...values, step, zone, closed, ...rangeQuery(options) };
  return { method: "GET", path, query, signal, responseMsMax: SERIES_MS_MAX };
}

export async function askSeries(ask: Ask, topic: string, options: SeriesOptions): Promise<Series> {
  const response = await ask(requestOf(topicPath(topic, "/series"), undefined, options));
  return shaped<Series>(response, { stepMs: "number", points: "object", skipped: "number" });
}

export async function askList(
  ask: Ask,
  filters: readonly string[],
  options: SeriesListOptions,
): Promise<SeriesList> {
  const response = await ask(requestOf("series", filters, options));
  return shaped<SeriesList>(response, { stepMs: "number", series: "object" });
}
