/**
 * Draws chart lines with uPlot. A single line of readings shows the mean of each interval, inside a band from
 * the minimum to the maximum.
 */
import { useMemo } from "preact/hooks";
import type UPlot from "uplot";
import type { Threshold } from "../alarms/rules.ts";
import { CALENDAR_STEPS, type Span } from "../periods.ts";
import { axisStyle, colour, type PlotOptions, timeScale, usePlot } from "../use-plot.ts";
import { barLabelTimes, type Vertex } from "./lines.ts";
import { timeLabels } from "./time-labels.ts";
import { addDragToZoom } from "./zoom.ts";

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
const LONE_BAND_PIXELS = 6;
const BAR_LABEL_PIXELS = 40;
/** The opacity with which the background colour is painted over an estimated bar, to make it pale. */
const VEIL_OPACITY = 0.5;

export interface PlotStyle {
  readonly shape: "line" | "switch" | "steps" | "bars";
  readonly lines: number;
  /** The period of each bar, if it is so long that the time axis labels the bars themselves. */
  readonly barUnit: "month" | "year" | undefined;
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
  figures: readonly ("mean" | "max" | "min")[],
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
  barUnit: PlotStyle["barUnit"],
): Pick<ReturnType<typeof usePlot>, "place"> & { readonly pointedMs: number | null } {
  const levels = thresholds.flatMap(({ raisesAt, clearsAt }) => [
    { value: raisesAt, raises: true },
    ...(clearsAt === null ? [] : [{ value: clearsAt, raises: false }]),
  ]);
  const look = useMemo(
    () => ({ shape, lines: lines.length, barUnit, levels }),
    [shape, lines.length, barUnit, JSON.stringify(levels)],
  );
  const data = useMemo((): UPlot.AlignedData => {
    const figures = lines.length === 1 ? (["mean", "max", "min"] as const) : (["mean"] as const);
    const estimatesOf = (vertices: readonly Vertex[]): Vertex[] =>
      vertices.map(({ time, point }) => ({ time, point: point?.estimated ? point : null }));
    const [moments, ...columns] = uPlot.join([
      ...lines.map(({ vertices }) => tableOf(vertices, span, figures, shape === "bars" ? 0 : null)),
      ...(shape === "bars"
        ? lines.map(({ vertices }) => tableOf(estimatesOf(vertices), span, ["mean"], 0))
        : []),
    ]);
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

/**
 * Draws a state as steps. uPlot's own steps continue through a gap and are clipped there, which leaves a
 * trace of the vertical line from the value before the gap to the one after it.
 */
function statePaths(plot: UPlot, series: number): UPlot.Series.Paths {
  const stroke = new Path2D();
  let heldY: number | null = null;
  for (const [at, value] of Array.from(plot.data[series] ?? []).entries()) {
    // A value is `null` in a gap, and `undefined` at a time that only another line has.
    if (value === null) heldY = null;
    if (typeof value !== "number") continue;
    const x = Math.round(plot.valToPos(plot.data[0][at] ?? 0, "x", true));
    const y = Math.round(plot.valToPos(value, "y", true));
    if (heldY === null) stroke.moveTo(x - 1, y);
    else stroke.lineTo(x, heldY);
    stroke.lineTo(x, y);
    heldY = y;
  }
  return { stroke };
}

/** Draws the band of each point that has a gap on both sides. uPlot gives such a band no width. */
function drawLoneBands(plot: UPlot, fill: string): void {
  const [times, , highest, lowest] = plot.data;
  const width = LONE_BAND_PIXELS * uPlot.pxRatio;
  plot.ctx.save();
  plot.ctx.fillStyle = fill;
  for (const at of lonePoints(plot, 1, false) ?? []) {
    const [max, min] = [highest?.[at], lowest?.[at]];
    if (typeof max !== "number" || typeof min !== "number") continue;
    const [top, bottom] = [plot.valToPos(max, "y", true), plot.valToPos(min, "y", true)];
    plot.ctx.fillRect(plot.valToPos(times[at] ?? 0, "x", true) - width / 2, top, width, bottom - top);
  }
  plot.ctx.restore();
}

function seriesOf(element: HTMLElement, shape: PlotStyle["shape"], nth: number): UPlot.Series {
  const stroke = colour(element, `--line-${1 + (nth % COLOURS)}`);
  const line = { stroke, width: 1.5, dash: DASHES[Math.floor(nth / COLOURS)] ?? [] };
  if (shape === "line") return { ...line, points: { size: 4, filter: lonePoints } };
  const paths = shape === "bars" ? uPlot.paths.stepped?.({ align: 1 }) : statePaths;
  const steps = { ...line, ...(paths && { paths }), points: { show: false, filter: lonePoints } };
  return shape === "bars" ? { ...steps, width: 0, fill: stroke, fillTo: 0 } : steps;
}

function veilOf(element: HTMLElement): UPlot.Series {
  return { ...seriesOf(element, "bars", 0), fill: colour(element, "--raised"), alpha: VEIL_OPACITY };
}

function levelOf(element: HTMLElement, raises: boolean): UPlot.Series {
  const look = raises ? { width: 1.5, dash: [6, 4] } : { width: 1, dash: [1, 3] };
  return { ...look, stroke: colour(element, "--danger"), points: { show: false } };
}

const VALUE_SCALES: Partial<Record<PlotStyle["shape"], UPlot.Scale>> = {
  switch: { range: [-0.1, 1.1] },
  bars: { range: (_, min, max) => [Math.min(0, 1.05 * min), Math.max(0, 1.05 * max) || 1] },
};

/** Returns the options of a time axis whose labels are below the middles of the bars. */
function barAxisOf(unit: "month" | "year"): UPlot.Axis {
  return {
    grid: { show: false },
    splits: ({ bbox }, _, first, last) => {
      // `tableOf` adds a millisecond at each end, which would belong to another bar.
      const span = { sinceMs: Math.round(1_000 * first) + 1, endMs: Math.round(1_000 * last) - 1 };
      const labelsMax = bbox.width / uPlot.pxRatio / BAR_LABEL_PIXELS;
      return barLabelTimes(span, unit, labelsMax).map((atMs) => atMs / 1_000);
    },
    values: (_, moments) => timeLabels(moments, CALENDAR_STEPS[unit].ms / 1_000),
  };
}

function optionsOf(element: HTMLElement, { shape, lines, barUnit, levels }: PlotStyle): PlotOptions {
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
    plugins: [
      { hooks: { ready: addDragToZoom } },
      { hooks: hasBand ? { drawAxes: (plot) => drawLoneBands(plot, colour(element, "--band")()) } : {} },
    ],
    axes: [
      {
        ...axis,
        size: (_, labels: string[] | null) => (labels?.some((label) => label.includes("\n")) ? 42 : 30),
        // The minimum distance between time labels, in pixels. It is at least the width of one second,
        // because labels show whole seconds and closer ones would read the same.
        space: (_, __, first, last, width) =>
          Math.max(last - first < 600 ? 75 : 55, (0.99 * width) / (last - first)),
        values: (_, moments, __, ___, step) => timeLabels(moments, step),
        ...(barUnit && barAxisOf(barUnit)),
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
    series: [
      ...series,
      ...Array.from({ length: shape === "bars" ? lines : 0 }, () => veilOf(element)),
      ...levels.map(({ raises }) => levelOf(element, raises)),
    ],
    bands: hasBand ? [{ series: [2, 3], fill: colour(element, "--band") }] : [],
  };
}
