/**
 * Draws chart lines with uPlot. A single line of readings shows the mean of each interval, inside a band from
 * the minimum to the maximum.
 */
import { useMemo } from "preact/hooks";
import type UPlot from "uplot";
import type { Threshold } from "../alarms/rules.js";
import type { Span } from "../periods.js";
import { axisStyle, colour, type PlotOptions, timeScale, usePlot } from "../use-plot.js";
import type { Point, Vertex } from "./lines.js";
import { timeLabels } from "./time-labels.js";
import { addDragToZoom } from "./zoom.js";

/**
 * The number of line colours that dashboard.css defines. Additional lines reuse the colours with dash
 * patterns.
 */
export const COLOURS = 8;
const DASHES = [[], [8, 5], [2, 4]];
export const LINES_MAX = COLOURS * DASHES.length;

/**
 * The width of a chart's y-axis: 7 pixels per character of its longest label, plus a 16-pixel margin. Room
 * for at least 4 characters is reserved, so that most charts get the same width and line up.
 */
const LABEL = { character: 7, margin: 16, charactersMin: 4 } as const;

export interface PlotStyle {
  readonly shape: "line" | "switch" | "steps" | "bars";
  readonly lines: number;
  /**
   * The alarm thresholds to draw as horizontal lines. `raises` is true for a threshold that raises an alarm,
   * and false for one that clears it.
   */
  readonly levels: readonly { readonly value: number; readonly raises: boolean }[];
}

/** Formats a number with up to 12 significant digits, which hides floating-point rounding errors. */
export const formatValue = (value: number): string => String(Number(value.toPrecision(12)));

/**
 * Converts the vertices of a chart line (`given`) to the arrays that uPlot draws: one of times, then one for
 * each statistic in `figures`, such as "mean".
 *
 * `between` is the value to use where there is no data: 0 for bars, or `null` to break the line. It is also
 * added at each end, so that the axis covers the whole time range.
 */
function tableOf(
  given: readonly Vertex[],
  { sinceMs, endMs }: Span,
  figures: readonly (keyof Point)[],
  between: 0 | null,
): UPlot.AlignedData {
  // Clip the line to the time axis, keeping the nearest vertex beyond each end.
  const first = Math.max(
    0,
    given.findLastIndex(({ time }) => time <= sinceMs),
  );
  const last = given.findIndex(({ time }) => time >= endMs);
  const within = given.slice(first, last < 0 ? undefined : last + 1);
  const line = [
    { time: sinceMs - 1, point: null },
    ...within.map(({ time, point }) => ({ time: Math.min(endMs, Math.max(sinceMs, time)), point })),
    { time: endMs + 1, point: null },
  ];
  const columns = figures.map((figure) => line.map(({ point }) => point?.[figure] ?? between));
  return [line.map(({ time }) => time / 1_000), ...columns];
}

export function usePlotOf(
  lines: readonly { readonly vertices: readonly Vertex[] }[],
  shape: PlotStyle["shape"],
  span: Span,
  thresholds: readonly Threshold[],
): Pick<ReturnType<typeof usePlot>, "place"> & { readonly pointedMs: number | null } {
  const levels = thresholds.flatMap(({ raisesAt, clearsAt }) => [
    { value: raisesAt, raises: true },
    ...(clearsAt === null ? [] : [{ value: clearsAt, raises: false }]),
  ]);
  const look = useMemo(
    () => ({ shape, lines: lines.length, levels }),
    [shape, lines.length, JSON.stringify(levels)],
  );
  const data = useMemo((): UPlot.AlignedData => {
    const figures = lines.length === 1 ? (["mean", "max", "min"] as const) : (["mean"] as const);
    const [moments, ...columns] = uPlot.join(
      lines.map(({ vertices }) => tableOf(vertices, span, figures, shape === "bars" ? 0 : null)),
    );
    return [moments, ...columns, ...levels.map(({ value }) => Array.from(moments, () => value))];
  }, [lines, look]);
  const { place, pointedAt } = usePlot(look, optionsOf, data);
  const seconds = data[0][pointedAt];
  // Convert the time under the pointer from uPlot's seconds to milliseconds. Add 0.5, because a rounding
  // error could otherwise give a time just before the data point, and select the previous point.
  return { place, pointedMs: seconds === undefined ? null : 1_000 * seconds + 0.5 };
}

/**
 * Selects the points that uPlot draws as dots. Returns `null`, meaning every point, if there is space for
 * all. Otherwise returns the indexes of values with a gap on both sides, which no line would show.
 */
function lonePoints({ data }: UPlot, series: number, hasSpaceForAll: boolean): number[] | null {
  const values = Array.from(data[series] ?? []);
  const isLone = (at: number): boolean => values[at - 1] === null && values[at + 1] === null;
  return hasSpaceForAll ? null : [...values.keys()].filter(isLone);
}

function seriesOf(element: HTMLElement, shape: PlotStyle["shape"], nth: number): UPlot.Series {
  const stroke = colour(element, `--line-${1 + (nth % COLOURS)}`);
  const line = { stroke, width: 1.5, dash: DASHES[Math.floor(nth / COLOURS)] ?? [] };
  if (shape === "line") return { ...line, points: { size: 4, filter: lonePoints } };
  const paths = uPlot.paths.stepped?.({ align: 1 });
  const steps = { ...line, ...(paths && { paths }), points: { show: false, filter: lonePoints } };
  return shape === "bars" ? { ...steps, width: 0, fill: stroke, fillTo: 0 } : steps;
}

function levelOf(element: HTMLElement, raises: boolean): UPlot.Series {
  const look = raises ? { width: 1.5, dash: [6, 4] } : { width: 1, dash: [1, 3] };
  return { ...look, stroke: colour(element, "--danger"), points: { show: false } };
}

const VALUE_SCALES: Partial<Record<PlotStyle["shape"], UPlot.Scale>> = {
  switch: { range: [-0.1, 1.1] },
  bars: { range: (_, min, max) => [Math.min(0, 1.05 * min), Math.max(0, 1.05 * max) || 1] },
};

function optionsOf(element: HTMLElement, { shape, lines, levels }: PlotStyle): PlotOptions {
  const axis = axisStyle(element);
  const hasBand = shape === "line" && lines === 1;
  // Outline the minimum-to-maximum band. Without a stroke, a spike in a single interval would be too thin to
  // see.
  const bound: UPlot.Series = {
    show: hasBand,
    stroke: colour(element, "--band"),
    width: 1.5,
    points: { show: false },
  };
  const series = [
    {},
    ...Array.from({ length: lines }, (_, nth) => seriesOf(element, shape, nth)),
    ...(lines === 1 ? [bound, { ...bound }] : []),
  ];
  const widthOf = (labels: readonly string[] | null): number =>
    LABEL.margin +
    LABEL.character * Math.max(LABEL.charactersMin, ...(labels ?? []).map(({ length }) => length));
  return {
    height: element.clientHeight,
    cursor: {
      y: false,
      // Turn off uPlot's own zoom, which would not load the finer data of the selected period.
      bind: { mousedown: () => null, dblclick: () => null },
      // Show the hover marker only on data lines, not on alarm threshold lines.
      dataIdx: (_, nth, at) => (nth < series.length ? at : null),
    },
    plugins: [{ hooks: { ready: addDragToZoom } }],
    axes: [
      {
        ...axis,
        size: (_, labels: string[] | null) => (labels?.some((label) => label.includes("\n")) ? 42 : 30),
        // The minimum distance between time labels, in pixels. It is at least the width of one second,
        // because labels show whole seconds and closer ones would read the same.
        space: (_, __, first, last, width) =>
          Math.max(last - first < 600 ? 75 : 55, (0.99 * width) / (last - first)),
        values: (_, moments, __, ___, step) => timeLabels(moments, step),
      },
      {
        ...axis,
        space: 22,
        size: (_, labels) => widthOf(labels),
        values: (_, values) => values.map(formatValue),
        ...(shape === "switch" && { incrs: [1] }),
      },
    ],
    scales: { x: timeScale(0), y: VALUE_SCALES[shape] ?? {} },
    series: [...series, ...levels.map(({ raises }) => levelOf(element, raises))],
    bands: hasBand ? [{ series: [2, 3], fill: colour(element, "--band") }] : [],
  };
}
