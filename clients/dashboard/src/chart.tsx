/** A time series chart, drawn by uPlot. The legend has the newest values as text, for screen readers. */
import type { VNode } from "preact";
import { useEffect, useRef } from "preact/hooks";
// The page loads uPlot as a global from its minified script, a third of the module's size.
import type UPlot from "uplot";
import { formatClock } from "../../format.js";

export interface Series {
  readonly name: string;
  readonly values: readonly (number | null)[];
}

interface ChartProps {
  readonly title: string;
  /** Seconds since 1970. */
  readonly times: readonly number[];
  readonly series: readonly Series[];
  readonly show: (value: number) => string;
  /** Allowed distances between ticks of the value axis; round decimal ones by default. */
  readonly steps?: readonly number[] | undefined;
}

const HEIGHT = 140;
/** The least width of the time axis. */
const SECONDS_MIN = 60;
/** Pixels: the height of one line of text, and the least distance between labels. */
const TIME_AXIS = { size: 30, space: 80 } as const;
const COLOURS = ["--line-1", "--line-2", "--line-3"] as const;

export function Chart({ title, times, series, show, steps }: ChartProps): VNode {
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  useEffect(() => {
    const element = place.current;
    if (element === null) return;
    const made = new uPlot(
      optionsOf(element, { series, show, steps }),
      [[], ...series.map(() => [])],
      element,
    );
    const fit = new ResizeObserver(() => made.setSize({ width: element.clientWidth, height: HEIGHT }));
    fit.observe(element);
    plot.current = made;
    return () => {
      fit.disconnect();
      made.destroy();
    };
    // The series never change; the next effect sets their values.
  }, []);
  useEffect(() => {
    plot.current?.setData([[...times], ...series.map(({ values }) => [...values])]);
  }, [times, series]);
  return (
    <figure>
      <figcaption>
        {title}
        {series.map(({ name, values }, at) => (
          <span key={name} class={`line-${at + 1}`}>
            {name} {lastOf(values, show)}
          </span>
        ))}
      </figcaption>
      <div ref={place} aria-hidden="true" />
    </figure>
  );
}

function lastOf(values: readonly (number | null)[], show: (value: number) => string): string {
  const last = values.at(-1) ?? null;
  return last === null ? "-" : show(last);
}

/** A canvas cannot use CSS variables. Resolved at each drawing, since the theme may change. */
function colour(element: HTMLElement, variable: string): () => string {
  return () => {
    element.style.color = `var(${variable})`;
    return getComputedStyle(element).color;
  };
}

function optionsOf(
  element: HTMLElement,
  { series, show, steps }: Pick<ChartProps, "series" | "show" | "steps">,
): UPlot.Options {
  const grid = { stroke: colour(element, "--edge"), width: 1 };
  const axis = { stroke: colour(element, "--muted"), grid, ticks: { show: false } };
  return {
    width: element.clientWidth,
    height: HEIGHT,
    legend: { show: false },
    cursor: { show: false },
    axes: [
      {
        ...axis,
        ...TIME_AXIS,
        values: (_, moments) => moments.map((moment) => formatClock(new Date(moment * 1_000))),
      },
      { ...axis, size: 70, values: (_, values) => values.map(show), ...(steps && { incrs: [...steps] }) },
    ],
    scales: {
      x: { range: ({ data: [moments] }) => windowOf(moments) },
      y: { range: (_, __, most) => [0, Math.max(most, 1)] },
    },
    series: [
      {},
      ...series.map((_, at) => ({
        stroke: colour(element, COLOURS[at] ?? COLOURS[0]),
        width: 1.5,
        // uPlot shows points while there are few; a line needs two samples.
        points: { size: 5 },
      })),
    ],
  };
}

/** uPlot's own range for a single sample spans years. */
function windowOf(moments: ArrayLike<number>): [first: number, last: number] {
  const last = moments[moments.length - 1] ?? 0;
  return [Math.min(moments[0] ?? last, last - SECONDS_MIN), last];
}
