/** Draws the points of a field with uPlot. The caption has the value under the pointer, or else the newest. */
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import type UPlot from "uplot";
import { formatNumber } from "../../../../common/format.js";
import { formatClock } from "../time-of-day.js";
import { axisOf, colour, type PlotOptions, timeScale, usePlot } from "../use-plot.js";
import { formatDay, formatMoment } from "./message.js";
import type { Points } from "./series.js";

const HEIGHT = 180;
const SECONDS_MIN = 10;
const DAY_SECONDS = 86_400;
/** Pixels of the value axis: for each character of its longest label, and beside them. */
const LABEL = { character: 7, margin: 16 } as const;

/** Twelve digits hide the noise of a double's last ones. */
const formatValue = (value: number): string => String(Number(value.toPrecision(12)));

interface PlotProps {
  readonly points: Points;
  /** A state holds until the next message, so its line has steps. */
  readonly isState: boolean;
}

export function Plot({ points, isState }: PlotProps): VNode {
  const { times, values } = points;
  const data = useMemo<UPlot.AlignedData>(
    () => [times.map((at) => at / 1_000), [...values]],
    [times, values],
  );
  const { place, pointedAt } = usePlot(isState, optionsOf, data);
  const summary = useMemo(() => summaryOf(values), [values]);
  const at =
    typeof values[pointedAt] === "number" ? pointedAt : values.findLastIndex((value) => value !== null);
  return (
    <figure>
      <figcaption>
        <span>
          <strong>{String(values[at])}</strong> at {formatMoment(times[at] ?? 0)}
        </span>
        <span>{summary}</span>
      </figcaption>
      <div ref={place} aria-hidden="true" />
    </figure>
  );
}

function summaryOf(values: Points["values"]): string {
  const numbers = values.filter((value) => value !== null);
  if (numbers.length === 1) return "1 value";
  return `${formatNumber(numbers.length)} values from ${Math.min(...numbers)} to ${Math.max(...numbers)}`;
}

function timeLabels(moments: readonly number[], step: number): string[] {
  return moments.map((moment) => {
    const date = new Date(moment * 1_000);
    const clock = formatClock(date);
    if (step >= DAY_SECONDS || clock === "00:00:00") return formatDay(date);
    return step >= 60 ? clock.slice(0, 5) : clock;
  });
}

function optionsOf(element: HTMLElement, isState: boolean): PlotOptions {
  const axis = axisOf(element);
  const steps = isState ? uPlot.paths.stepped?.({ align: 1 }) : undefined;
  const widthOf = (labels: readonly string[] | null): number =>
    LABEL.margin + LABEL.character * Math.max(1, ...(labels ?? []).map(({ length }) => length));
  return {
    height: HEIGHT,
    cursor: { y: false, drag: { x: false } },
    axes: [
      {
        ...axis,
        size: 30,
        // A second has one label, however wide it is.
        space: (_, __, first, last, width) => Math.max(75, (0.99 * width) / (last - first)),
        values: (_, moments, __, ___, step) => timeLabels(moments, step),
      },
      {
        ...axis,
        space: 28,
        size: (_, labels) => widthOf(labels),
        values: (_, values) => values.map(formatValue),
        ...(isState && { incrs: [1] }),
      },
    ],
    scales: {
      x: timeScale(SECONDS_MIN),
      ...(isState && { y: { range: [-0.1, 1.1] } }),
    },
    series: [
      {},
      {
        stroke: colour(element, "--line-1"),
        width: 1.5,
        points: { size: 4 },
        ...(steps && { paths: steps }),
      },
    ],
  };
}
