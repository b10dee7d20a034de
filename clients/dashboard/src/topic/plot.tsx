/** Draws a series with uPlot: a line of the means, in a band from the lowest to the highest value. */
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import type UPlot from "uplot";
import { formatNumber, formatSpan } from "../../../../common/format.js";
import { formatClock } from "../time-of-day.js";
import { axisOf, colour, type PlotOptions, timeScale, usePlot } from "../use-plot.js";
import { isStateOf, readingLine, stateLine } from "./lines.js";
import { cut, formatDay, formatMoment } from "./message.js";
import type { Charted, Point } from "./series.js";

const SECONDS_MIN = 10;
const VALUE_CHARACTERS_MAX = 24;
const DAY_SECONDS = 86_400;
/** Pixels of the value axis: for each character of its longest label, and beside them. */
const LABEL = { character: 7, margin: 16 } as const;

/** Twelve digits hide the noise of a double's last ones. */
const formatValue = (value: number): string => String(Number(value.toPrecision(12)));

/** A mean needs one decimal more than its readings. */
function formatMean({ mean, min, max }: Point): string {
  const texts = [min, max].map(formatValue);
  if (texts.join().includes("e")) return formatValue(mean);
  return formatValue(
    Number(mean.toFixed(1 + Math.max(...texts.map((text) => text.split(".")[1]?.length ?? 0)))),
  );
}

interface Reading {
  readonly text: string;
  readonly atMs: number;
}

interface PlotProps {
  readonly charted: Charted | null;
  /** The value in the newest message, as it was written. */
  readonly current: Reading | undefined;
  /** Shown while there is no point. */
  readonly instead: string;
}

export function Plot({ charted, current, instead }: PlotProps): VNode {
  const last = charted?.points.at(-1);
  if (charted !== null && last !== undefined)
    return <Drawn charted={charted} current={current ?? { text: formatValue(last.last), atMs: last.time }} />;
  return (
    <figure>
      <Caption reading={current} summary="" />
      <p class="no-plot">{instead}</p>
    </figure>
  );
}

/** The caption has the step under the pointer, or else the newest value. */
function Drawn({ charted, current }: { readonly charted: Charted; readonly current: Reading }): VNode {
  const { points, sinceMs, beforeMs, stepMs } = charted;
  const { isState, line, data } = useMemo(() => {
    const isState = isStateOf(points);
    // The two ends make the axis span the whole range, so that a silence at either end shows.
    const line = [
      { time: sinceMs - 1, point: null },
      ...(isState ? stateLine : readingLine)(charted),
      { time: beforeMs + 1, point: null },
    ];
    const column = (sum: keyof Point): (number | null)[] => line.map(({ point }) => point?.[sum] ?? null);
    const data: UPlot.AlignedData = [
      line.map(({ time }) => time / 1_000),
      column("mean"),
      column("max"),
      column("min"),
    ];
    return { isState, line, data };
  }, [charted]);
  const { place, pointedAt } = usePlot(isState, optionsOf, data);
  const pointed = line[pointedAt]?.point;
  return (
    <figure>
      {pointed ? (
        <Caption
          reading={{ text: formatMean(pointed), atMs: pointed.time }}
          summary={`${summaryOf([pointed])} in ${formatSpan(stepMs)}`}
        />
      ) : (
        <Caption reading={current} summary={summaryOf(points)} />
      )}
      <div ref={place} class="plot" aria-hidden="true" />
    </figure>
  );
}

function Caption({
  reading,
  summary,
}: {
  readonly reading: Reading | undefined;
  readonly summary: string;
}): VNode {
  return (
    <figcaption>
      {reading !== undefined && (
        <span>
          <strong>{cut(reading.text, VALUE_CHARACTERS_MAX)}</strong> at{" "}
          {formatMoment(reading.atMs).replace(/\.\d+$/, "")}
        </span>
      )}
      <span>{summary}</span>
    </figcaption>
  );
}

function summaryOf(points: readonly Point[]): string {
  const count = points.reduce((sum, point) => sum + point.count, 0);
  if (count === 1) return "1 value";
  const [lowest, highest] = [
    Math.min(...points.map(({ min }) => min)),
    Math.max(...points.map(({ max }) => max)),
  ];
  return `${formatNumber(count)} values from ${formatValue(lowest)} to ${formatValue(highest)}`;
}

/** A value between two breaks has no line, so it gets a dot also where the others are too dense for one. */
function lonePoints({ data }: UPlot, series: number, hasRoomForAll: boolean): number[] | null {
  const values = Array.from(data[series] ?? []);
  const isLone = (at: number): boolean => values[at - 1] === null && values[at + 1] === null;
  return hasRoomForAll ? null : [...values.keys()].filter(isLone);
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
  // Without a stroke, a spike of one step would be too thin to see.
  const bound: UPlot.Series = {
    show: !isState,
    stroke: colour(element, "--band"),
    width: 1.5,
    points: { show: false },
  };
  const widthOf = (labels: readonly string[] | null): number =>
    LABEL.margin + LABEL.character * Math.max(1, ...(labels ?? []).map(({ length }) => length));
  return {
    height: element.clientHeight,
    cursor: { y: false, drag: { x: false } },
    axes: [
      {
        ...axis,
        size: 30,
        // A second has one label, however wide it is.
        space: (_, __, first, last, width) =>
          Math.max(last - first < 600 ? 75 : 55, (0.99 * width) / (last - first)),
        values: (_, moments, __, ___, step) => timeLabels(moments, step),
      },
      {
        ...axis,
        space: 22,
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
        points: isState ? { show: false, filter: lonePoints } : { size: 4, filter: lonePoints },
        ...(steps && { paths: steps }),
      },
      bound,
      { ...bound },
    ],
    bands: isState ? [] : [{ series: [2, 3], fill: colour(element, "--band") }],
  };
}
