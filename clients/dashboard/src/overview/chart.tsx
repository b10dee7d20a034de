/**
 * A time series chart, drawn by uPlot. The legend shows the values under the pointer, or the latest values
 * otherwise.
 */
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import type UPlot from "uplot";
import { formatClock } from "../time-of-day.ts";
import { axisStyle, colour, type PlotOptions, timeScale, usePlot } from "../use-plot.ts";
import type { Point } from "./use-report.ts";

export interface ChartKind {
  readonly title: string;
  /** Maps each line's legend label to the statistic that it plots. */
  readonly lines: Readonly<Record<string, keyof Point>>;
  readonly show: (value: number) => string;
  /** The allowed intervals between ticks on the value axis. */
  readonly steps: readonly number[];
}

interface ChartProps {
  readonly kind: ChartKind;
  readonly points: readonly Point[];
  readonly now: Point;
}

const HEIGHT = 140;
/** The minimum span of the time axis, in seconds. */
const SECONDS_MIN = 60;
/**
 * The time axis layout in pixels: `size` is its height (one line of text), and `space` is the minimum
 * distance between labels.
 */
const TIME_AXIS = { size: 30, space: 65 } as const;
const COLOURS = ["--line-1", "--line-2", "--line-3"] as const;

export function Chart({ kind, points, now }: ChartProps): VNode {
  const data = useMemo(() => dataOf(kind, points.length === 0 ? [now] : points), [kind, points, now]);
  const { place, pointedAt } = usePlot(kind, optionsOf, data);
  const point = points[pointedAt] ?? now;
  return (
    <figure>
      <figcaption>
        <div>
          {kind.title} {point !== now && <small>at {formatClock(new Date(point.at))}</small>}
        </div>
        {Object.entries(kind.lines).map(([name, figure], at) => (
          <span key={name} class={`line-${at + 1}`}>
            {name} {point[figure] === null ? "-" : kind.show(point[figure])}
          </span>
        ))}
      </figcaption>
      <div ref={place} aria-hidden="true" />
    </figure>
  );
}

function dataOf({ lines }: ChartKind, points: readonly Point[]): UPlot.AlignedData {
  return [
    points.map(({ at }) => at / 1_000),
    ...Object.values(lines).map((figure) => points.map((point) => point[figure])),
  ];
}

function optionsOf(element: HTMLElement, { lines, show, steps }: ChartKind): PlotOptions {
  const axis = axisStyle(element);
  return {
    height: HEIGHT,
    cursor: { y: false, drag: { x: false }, points: { show: false } },
    axes: [
      {
        ...axis,
        ...TIME_AXIS,
        values: (_, moments) => moments.map((moment) => formatClock(new Date(moment * 1_000))),
      },
      {
        ...axis,
        size: 70,
        space: 20,
        values: (_, values) => values.map(show),
        incrs: [...steps],
      },
    ],
    scales: {
      x: timeScale(SECONDS_MIN),
      y: { range: (_, __, most) => [0, Math.max(1.1 * most, 1)] },
    },
    series: [
      {},
      ...Object.keys(lines).map((_, at) => ({
        stroke: colour(element, COLOURS[at] ?? COLOURS[0]),
        width: 1.5,
        points: { show: false, size: 4, filter: lonePoints },
      })),
    ],
  };
}

/**
 * Returns the indexes of values with a gap on both sides, such as the latency of an occasional publish. No
 * line reaches these values, so they are drawn as dots.
 */
function lonePoints({ data }: UPlot, series: number): number[] {
  const has = (at: number): boolean => typeof data[series]?.[at] === "number";
  return [...data[0].keys()].filter((at) => has(at) && !has(at - 1) && !has(at + 1));
}
