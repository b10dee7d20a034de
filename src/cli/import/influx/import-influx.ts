/** `jangada import influx`: turns the points of an InfluxDB export into rows for the import pipeline. */
import { ConfigError } from "../../../base/errors.ts";
import { note } from "../../base/output.ts";
import { importReadings } from "../readings/pipeline.ts";
import type { RowReader, RowSink } from "../readings/source.ts";
import { normalize, withNormalizedNames } from "../readings/unicode.ts";
import { type LineHandler, type Point, parseLineProtocol } from "./line-protocol.ts";
import type { InfluxOptions } from "./options.ts";

type Precision = NonNullable<InfluxOptions["precision"]>;

/** The number of a timestamp's digits that stand for fractions of a second. */
const FRACTION_DIGITS = { s: 0, ms: 3, us: 6, ns: 9 } as const;
/** The range of plausible times, from 1973 to the year 5138. A timestamp falls into it in only one unit. */
const PLAUSIBLE_MS = { min: 1e11, max: 1e14 } as const;
/** Matches the comments with which an InfluxDB 1.x export says where the following points are from. */
const CONTEXT = /^# CONTEXT-(DATABASE|RETENTION-POLICY):\s*(.*)$/;
/** Matches the first line of the CSV that InfluxDB 2.x returns for a query. */
const ANNOTATED_CSV = /^#(?:group|datatype|default),/;
const EMPTY_REMEDY =
  "InfluxDB exports nothing, without an error, if a path or name is wrong, so check --engine-path and --bucket-id (2.x), or -datadir, -waldir and -database (1.x)";

export function importInflux(paths: readonly string[], given: InfluxOptions): Promise<void> {
  const { precision = "ns" } = given;
  const read: RowReader = (file, sink) => {
    sink.describe(`precision: ${precision}`);
    return parseLineProtocol(file.chunks(), new PointRows(sink, precision));
  };
  // In InfluxDB, the last write of a point wins. An export can list it after the value that it replaced.
  return importReadings(
    paths,
    { ...withNormalizedNames(given), duplicates: given.duplicates ?? "last" },
    read,
    EMPTY_REMEDY,
  );
}

class PointRows implements LineHandler {
  readonly #sink: RowSink;
  readonly #precision: Precision;
  /** The labels `database` and `policy`, if the export names them. */
  readonly #context = new Map<string, string>();
  #previous: { readonly point: Point; readonly timeMs: number } | null = null;
  #hasSkippedInternal = false;
  #hasWarnedOfResolution = false;

  constructor(sink: RowSink, precision: Precision) {
    this.#sink = sink;
    this.#precision = precision;
  }

  comment(text: string): void {
    if (ANNOTATED_CSV.test(text))
      throw new ConfigError(
        "the file is the CSV result of a query, not line protocol; use jangada import csv",
      );
    const [, kind, name = ""] = CONTEXT.exec(text) ?? [];
    if (kind !== undefined) this.#context.set(kind === "DATABASE" ? "database" : "policy", normalize(name));
  }

  invalid(line: number, cause: string): void {
    this.#sink.reject(line, cause);
  }

  point(line: number, point: Point): void {
    if (this.#context.get("database") === "_internal") {
      if (!this.#hasSkippedInternal) note("the database _internal, InfluxDB's own statistics, is left out");
      this.#hasSkippedInternal = true;
      return;
    }
    const timeMs = timeOf(point.timestamp, this.#precision);
    if (timeMs === null) {
      this.#sink.reject(line, implausibleTime(point.timestamp, this.#precision));
      return;
    }
    this.#checkResolution(line, point, timeMs);
    const labels = new Map(this.#context).set("measurement", point.measurement);
    for (const [name, value] of point.tags) labels.set(labels.has(name) ? `tag.${name}` : name, value);
    this.#sink.add({ line, timeMs, labels, fields: point.fields });
  }

  /** Warns once if consecutive points of a series are distinct in InfluxDB, but share a millisecond. */
  #checkResolution(line: number, point: Point, timeMs: number): void {
    const previous = this.#previous;
    this.#previous = { point, timeMs };
    if (this.#hasWarnedOfResolution || previous?.timeMs !== timeMs) return;
    const { tags, timestamp, fields } = previous.point;
    // Consecutive points of one series share their map of tags.
    if (tags !== point.tags || timestamp === point.timestamp) return;
    if (![...fields.keys()].some((name) => point.fields.has(name))) return;
    this.#hasWarnedOfResolution = true;
    note(`line ${line}: this series has several points in one millisecond; only one of them can be imported`);
  }
}

/** Converts a timestamp to whole milliseconds, or returns `null` if the time is not plausible. */
function timeOf(timestamp: string, precision: Precision): number | null {
  // Cut off digits instead of dividing, because rounding could move a point into the next day.
  const digits = `${timestamp}000`;
  const timeMs = Number(digits.slice(0, Math.max(0, digits.length - FRACTION_DIGITS[precision])));
  return timeMs >= PLAUSIBLE_MS.min && timeMs < PLAUSIBLE_MS.max ? timeMs : null;
}

function implausibleTime(timestamp: string, precision: Precision): string {
  const fitting = (Object.keys(FRACTION_DIGITS) as Precision[]).find(
    (unit) => timeOf(timestamp, unit) !== null,
  );
  const remedy =
    fitting === undefined ? "" : `; if all timestamps are like this one, pass --precision ${fitting}`;
  return `the timestamp ${timestamp} ${precision} is not between 1973 and now${remedy}`;
}
