/** A chart of payload fields, for a single topic or for all topics that match a filter. */
import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { numericFieldsOf, parseNumericValue } from "../../../../src/base/readings/fields.ts";
import { converted } from "../factor.ts";
import { calendarSpan, parsePeriod, type Span } from "../periods.ts";
import { barUnitOf, type ChartSpec, hasBars, pinOf } from "../pins.ts";
import { isRelative, RANGES, type Range, shorter } from "../ranges.ts";
import { messageOf, usePolled } from "../use-polled.ts";
import { takenAt, unavailableFields } from "./current.ts";
import { Figure } from "./figure.tsx";
import type { Stored } from "./pages.ts";
import { formatValue } from "./plot.tsx";
import { type LastLoad, reloadDelayMs } from "./reloading.ts";
import { POLL_INTERVAL_MS, serialQueue, seriesReader } from "./requests.ts";
import { RetentionNote } from "./retention-note.tsx";
import { type ChartData, firstMsOf, hasLegend, loadChartData, timeFieldsOf } from "./series.ts";
import type { TimeAxis } from "./time-axis.ts";

/**
 * A separate queue for chart requests, so that a slow time series query does not delay the current value or
 * the message history.
 */
const inTurn = serialQueue();
/** The most warnings that a topic's page and a tile show without a click, and the most that any chart lists. */
const WARNINGS = { unfolded: 3, unfoldedInTile: 1, max: 24 } as const;

interface ChartProps {
  readonly subject: ChartSpec;
  readonly axis: TimeAxis;
  /**
   * The longest time range that the chart loads by default, such as "24h". It is `undefined` once the user
   * has selected a range, because that choice then applies.
   */
  readonly opening: Range | undefined;
  /** The newest live message, or `undefined` if there are only imported readings. */
  readonly newest: Stored | undefined;
  /** The current time on the node's clock, in milliseconds since the Unix epoch. */
  readonly nowMs: number;
  /** Whether the chart is on the board, where several warnings are folded to save space. */
  readonly isTile?: boolean;
}

export function Chart(props: ChartProps): VNode {
  const { subject, axis, opening } = props;
  // Use the time range that all charts on the screen share, but no more than this chart's default range
  // (`opening`). On the chart's first render, the shared range has not been adjusted for it yet, and could
  // make it load far too much data.
  const range = shorter(axis.range, opening ?? "all");
  return (
    <Charting
      key={`${range} ${pinOf(subject.topic, subject.field, { ...subject, unit: "", title: "" })}`}
      {...props}
      range={range}
    />
  );
}

interface LoadedChart extends LastLoad {
  /** The data of the last load that succeeded. */
  readonly data: ChartData | null;
  /** The id of the topic's newest message when the chart was loaded. */
  readonly newestId: string | undefined;
}

function useCharted(props: ChartProps & { readonly range: Range }): LoadedChart | null {
  const latest = useRef(props);
  latest.current = props;
  const look = useMemo(() => {
    let loaded = null as LoadedChart | null;
    let finishedAt = 0;
    return async (left: AbortSignal) => {
      const { subject, range, newest, nowMs } = latest.current;
      const delayMs =
        loaded === null ? 0 : reloadDelayMs(subject, range, loaded, newest?.id !== loaded.newestId);
      if (performance.now() < finishedAt + delayMs) return loaded;
      let startedAt = 0;
      const { data, failure } = await inTurn(() => {
        startedAt = performance.now();
        return loadChartData(seriesReader(left), subject, range, nowMs);
      }).then(
        (data) => ({ data, failure: null }),
        (error: unknown) => ({ data: loaded?.data ?? null, failure: messageOf(error) }),
      );
      finishedAt = performance.now();
      const firstMs = data === null ? undefined : firstMsOf(data);
      loaded = { data, failure, firstMs, newestId: newest?.id, atMs: nowMs, tookMs: finishedAt - startedAt };
      return loaded;
    };
  }, []);
  return usePolled(look, POLL_INTERVAL_MS).result;
}

function Charting(props: ChartProps & { readonly range: Range }): VNode {
  const { subject, axis, opening = "all", range, newest, nowMs, isTile = false } = props;
  const loaded = useCharted(props);
  const { data = null, failure = null, firstMs } = loaded ?? {};
  const period = parsePeriod(range);
  const isLive = period === undefined || (period.sinceMs <= nowMs && nowMs < period.endMs);
  const self = useRef({}).current;
  useLayoutEffect(() => axis.note(self, { opening, nowMs, firstMs }), [opening, nowMs, firstMs]);
  useLayoutEffect(() => () => axis.note(self, null), []);
  const unavailable = useMemo(
    () => (newest && isLive ? unavailableFields(newest, subject) : []),
    [newest, isLive],
  );
  const current = useMemo(() => {
    if (newest && unavailable.length > 0 && !hasLegend(subject))
      return { text: "Unavailable", atMs: takenAt(newest) };
    // The newest message may lie outside the period, fail the condition, or belong to any of several lines.
    // With a time field, only the node knows when the reading was taken.
    if (newest === undefined || !isLive || subject.where || subject.time || hasLegend(subject))
      return undefined;
    const text = numericFieldsOf(newest.payload ?? "").get(subject.field);
    return text === undefined ? undefined : { text: valueText(text, subject), atMs: takenAt(newest) };
  }, [newest, isLive]);
  const span = useMemo(() => (period ? axis : withWholeBars(axis, subject, nowMs)), [axis]);
  const warnings = (data?.warnings ?? []).map((text) =>
    isTile ? text.replaceAll("under Customize", "under Edit") : text,
  );
  const keptSinceMs = data?.keptSinceMs;
  // A line's query starts a little before its axis, so it can lack messages that would not be drawn anyway.
  const endsByRetention =
    keptSinceMs !== undefined && (range === "all" || hasBars(subject.kind) || keptSinceMs > span.sinceMs);
  const mayNeedTimeField = !isTile && !subject.time && period !== undefined && data?.lines.length === 0;
  if (mayNeedTimeField && timeFieldsOf(newest?.payload).length > 0)
    warnings.push("if the device sent its readings later, choose their time field under Customize");
  return (
    <>
      <Figure
        {...{ subject, current, isLive, span, charted: data, isFixed: period !== undefined }}
        // Messages that have yet to be loaded must not be mistaken for silence.
        nowMs={loaded === null || loaded.newestId === newest?.id ? nowMs : loaded.atMs}
        instead={data === null ? (failure ?? "…") : emptyText(range)}
      />
      {unavailable.length > 0 && (
        <p class="hint unavailable">
          The device says that it has no value{hasLegend(subject) && ` for ${unavailable.join(", ")}`}.
        </p>
      )}
      {data !== null && failure !== null && <p class="failure">{failure}</p>}
      <Warnings
        warnings={warnings}
        isFolded={warnings.length > WARNINGS[isTile ? "unfoldedInTile" : "unfolded"]}
      />
      {endsByRetention && <RetentionNote topic={subject.topic} beforeMs={keptSinceMs} />}
    </>
  );
}

/** Returns a field's value as the device wrote it, or converted if the chart has a factor. */
function valueText(written: string, { factor }: ChartSpec): string {
  const value = parseNumericValue(written);
  return factor && value !== null ? formatValue(converted(value, factor)) : written.replaceAll('"', "");
}

/** Widens a time axis that ends now to whole days, months or years, if the user has chosen such bars. */
function withWholeBars(axis: Span, subject: ChartSpec, nowMs: number): Span {
  const unit = barUnitOf(subject);
  if (unit === undefined) return axis;
  return { sinceMs: calendarSpan(axis.sinceMs, unit).sinceMs, endMs: calendarSpan(nowMs, unit).endMs };
}

function emptyText(range: Range): string {
  if (range === "all") return "There are no readings to chart.";
  return `There are no readings in ${isRelative(range) ? `the last ${RANGES[range].title}` : "this period"}.`;
}

function Warnings({
  warnings,
  isFolded,
}: {
  readonly warnings: readonly string[];
  readonly isFolded: boolean;
}): VNode {
  const list = warnings.slice(0, WARNINGS.max).map((warning) => (
    <p key={warning} class="hint warnings">
      {warning}
    </p>
  ));
  if (!isFolded) return <>{list}</>;
  return (
    <details class="chart-warnings">
      <summary>{warnings.length === 1 ? "1 warning" : `${warnings.length} warnings`}</summary>
      {list}
    </details>
  );
}
