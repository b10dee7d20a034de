/**
 * Renders a chart and its caption. The caption shows the latest value or the value under the pointer, and a
 * legend if there are several lines.
 */
import type { VNode } from "preact";
import { useMemo } from "preact/hooks";
import { parseNumericValue } from "../../../../common/fields.js";
import { formatNumber, formatSpan } from "../../../../common/format.js";
import { useThresholds } from "../alarms/chart-rules.js";
import { calendarSpan, DAY_MS, periodTitle, type Span } from "../periods.js";
import { type ChartSpec, hasBars, unitOf } from "../pins.js";
import { integralOf } from "./integral.js";
import { amountOf, barLine, overdueAtMs, type Point, readingLine, stateLine, type Vertex } from "./lines.js";
import { cut, formatMoment } from "./message.js";
import { COLOURS, formatValue, LINES_MAX, type PlotStyle, usePlotOf } from "./plot.js";
import { type ChartData, hasLegend, hasOnlySwitches, type Line } from "./series.js";
import { formatDay } from "./time-labels.js";

const VALUE_CHARACTERS_MAX = 24;
const NAME_CHARACTERS_MAX = 60;
/** The nominal length that the node reports for a step of one month. */
const MONTH_MS = 30 * DAY_MS;

interface CaptionValue {
  readonly text: string;
  readonly atMs: number;
}

interface FigureProps {
  readonly subject: ChartSpec;
  readonly charted: ChartData | null;
  readonly span: Span;
  /** Whether `span` is a fixed period, such as a month. */
  readonly isFixed: boolean;
  /** Whether `span` includes the present. */
  readonly isLive: boolean;
  readonly nowMs: number;
  /**
   * The value of the charted payload field in the topic's newest message, exactly as written, with that
   * message's time.
   */
  readonly current: CaptionValue | undefined;
  /** The placeholder text to show while the chart has no points. */
  readonly instead: string;
}

interface DrawnLine extends Line {
  readonly vertices: readonly Vertex[];
  readonly newest: CaptionValue;
  readonly overdueAtMs: number;
}

/** Formats a point's mean with one more decimal place than its minimum and maximum have. */
function formatMean({ mean, min, max }: Point): string {
  const texts = [min, max].map(formatValue);
  if (texts.join().includes("e")) return formatValue(mean);
  return formatValue(
    Number(mean.toFixed(1 + Math.max(...texts.map((text) => text.split(".")[1]?.length ?? 0)))),
  );
}

/** Appends `unit` to a value that ends in a digit. Any other value is a word or already includes a unit. */
function withUnit(text: string, unit: string): string {
  return cut(unit === "" || !/\d$/.test(text) ? text : `${text} ${unit}`, VALUE_CHARACTERS_MAX);
}

export function Figure(props: FigureProps): VNode {
  const { subject, charted, current, nowMs, instead } = props;
  if (charted !== null && charted.lines.length > 0) return <Drawn {...props} charted={charted} />;
  const mayRest = subject.kind === "state" || [0, 1].includes(parseNumericValue(current?.text ?? "") ?? 0);
  const silentMs = charted === null || current === undefined || mayRest ? 0 : nowMs - current.atMs;
  return (
    <figure>
      <figcaption>
        {current && (
          <Value text={current.text} when={whenOf(current.atMs)} unit={unitOf(subject)} silentMs={silentMs} />
        )}
      </figcaption>
      <p class="no-plot">{instead}</p>
    </figure>
  );
}

function lookOf({ kind }: ChartSpec, charted: ChartData): PlotStyle["shape"] {
  if (hasBars(kind)) return "bars";
  if (hasOnlySwitches(charted)) return "switch";
  return kind === "state" ? "steps" : "line";
}

function drawnLines(
  { stepMs, lines: all }: ChartData,
  shape: PlotStyle["shape"],
  { span, current, isFixed, nowMs }: FigureProps,
): DrawnLine[] {
  const lines = all.slice(0, LINES_MAX);
  const isState = shape === "switch" || shape === "steps";
  return lines.map((line, nth) => {
    const { points } = line;
    const { time = 0, last = 0 } = points.findLast(({ count }) => count > 0) ?? points[0] ?? {};
    // The caption shows the topic's current message if it belongs to the chart's last step. An earlier one is
    // a late reading, so the step's last value is shown instead.
    const isLate = current !== undefined && current.atMs < time;
    const isOfLastStep = current !== undefined && !isLate && current.atMs < time + stepMs;
    const text = current === undefined || isLate ? formatValue(last) : current.text;
    const newest = isOfLastStep ? current : { text, atMs: time };
    const dueMs = overdueAtMs(points, isOfLastStep ? current.atMs : time + stepMs, isState);
    // A fixed period can end in the future, for which a state is not known yet.
    const knownMs = isFixed ? Math.max(nowMs, time + stepMs) : span.endMs;
    const stretch = { ...span, stepMs };
    const vertices = isState
      ? stateLine(points, { ...stretch, endMs: Math.min(span.endMs, knownMs, dueMs) })
      : shape === "bars"
        ? barLine(points, stretch, nth, lines.length)
        : readingLine(points, span);
    return { ...line, vertices, newest, overdueAtMs: dueMs };
  });
}

/** Says when a value was measured. A step of a whole day or month is named by its date alone. */
function whenOf(atMs: number, stepMs = 0): string {
  const month = calendarSpan(atMs, "month");
  if (stepMs === MONTH_MS && month.sinceMs === atMs) return `in ${periodTitle(month)}`;
  if (stepMs >= DAY_MS) return `${stepMs === DAY_MS ? "on" : "from"} ${formatDay(new Date(atMs))}`;
  return `at ${formatMoment(atMs).replace(/\.\d+$/, "")}`;
}

const totalOf = (points: readonly Point[]): string =>
  formatValue(points.reduce((total, point) => total + amountOf(point), 0));

function Drawn(props: FigureProps & { readonly charted: ChartData }): VNode {
  const { subject, charted, span, nowMs, current, isFixed, isLive } = props;
  const { stepMs } = charted;
  const shape = useMemo(() => lookOf(subject, charted), [charted]);
  // Recompute the lines when the chart's data (`charted`) reloads, but not when a new message (`current`)
  // arrives. Until the reload, the data does not include that message, and `drawnLines` assumes that it does.
  const lines = useMemo(() => drawnLines(charted, shape, props), [charted, span]);
  const { place, pointedMs } = usePlotOf(lines, shape, span, useThresholds(subject).drawn);
  const unit = unitOf(subject);
  const isBars = shape === "bars";
  const showsTotal = isBars && (isFixed || subject.kind === "sum");
  const pointedIn = ({ points, vertices }: DrawnLine): Point | null | undefined => {
    if (pointedMs === null) return null;
    if (isBars) return points.findLast(({ time }) => time <= pointedMs && pointedMs < time + stepMs);
    return vertices.findLast(({ time }) => time <= pointedMs)?.point;
  };
  const captionOf = (
    { points, newest, overdueAtMs }: DrawnLine,
    pointed?: Point | null,
  ): Omit<ValueProps, "unit"> => {
    if (pointed) {
      const text = isBars ? totalOf([pointed]) : formatMean(pointed);
      return { text, when: whenOf(pointed.time, stepMs), silentMs: 0 };
    }
    const silentMs = isLive && nowMs > overdueAtMs ? nowMs - newest.atMs : 0;
    if (showsTotal) return { text: totalOf(points), when: "in total", silentMs };
    const isCurrent = current !== undefined && current.atMs > newest.atMs && nowMs <= overdueAtMs;
    const { text, atMs } = isCurrent ? current : newest;
    return { text, when: whenOf(atMs), silentMs };
  };
  const pointedPoints = lines.map(pointedIn);
  const pointedTime = pointedPoints.find(Boolean)?.time;
  const rows = lines.map((line, nth) => {
    const pointed = pointedPoints[nth];
    // A line without a value at the time under the pointer shows a dash.
    const isMissing = pointedTime !== undefined && !pointed;
    const caption = isMissing ? { text: "–", when: "", silentMs: 0 } : captionOf(line, pointed);
    return { ...line, pointed, value: { ...caption, unit: unitOf({ ...subject, field: line.field }) } };
  });
  const [only] = hasLegend(subject) ? [] : rows;
  const step = isBars && stepMs === MONTH_MS ? "1 month" : formatSpan(stepMs);
  const legendTime =
    pointedTime === undefined ? sumOfLines(subject, charted, shape) : whenOf(pointedTime, stepMs);
  const detailsOf = (points: readonly Point[], pointed?: Point | null): string => {
    if (showsTotal && !pointed) return `in bars of ${step}`;
    const shown = pointed ? [pointed] : points;
    const summary = [summaryOf(shown, unit), shape === "steps" && integralOf(shown, unit)]
      .filter(Boolean)
      .join(", ");
    if (pointed) return `${summary} in ${step}`;
    return isBars ? `${summary}, in bars of ${step}` : summary;
  };
  const more = charted.lines.length - lines.length;
  return (
    <figure>
      {only && (
        <figcaption>
          <Value {...only.value} />
          <span>{detailsOf(only.points, only.pointed)}</span>
        </figcaption>
      )}
      <div ref={place} class="plot" aria-hidden="true" />
      {!only && (
        <figcaption>
          <ul class="legend">
            {rows.map(({ name, value, points }, at) => (
              <li key={name} data-line={at % COLOURS} data-dash={Math.floor(at / COLOURS)}>
                <bdi>{cut(name, NAME_CHARACTERS_MAX)}</bdi> <Value {...value} isBrief />
                {shape === "steps" && <span> ({integralOf(points, value.unit)})</span>}
              </li>
            ))}
          </ul>
          <span class="legend-time">{legendTime}</span>
          {more > 0 && <span>{formatNumber(more)} more lines are not drawn.</span>}
        </figcaption>
      )}
    </figure>
  );
}

interface ValueProps {
  readonly text: string;
  /** The time that the value belongs to, such as "at 12:00:00" or "in total". */
  readonly when: string;
  readonly unit: string;
  /**
   * How long the topic has sent no value, shown as "silent for …". It is 0 unless the silence is unusually
   * long for this topic.
   */
  readonly silentMs: number;
  readonly isBrief?: boolean;
}

function Value({ text, when, unit, silentMs, isBrief = false }: ValueProps): VNode {
  return (
    <span class={silentMs > 0 ? "overdue" : undefined}>
      <strong>{withUnit(text, unit)}</strong>{" "}
      {silentMs > 0 ? <em>silent for {formatSpan(silentMs)}</em> : !isBrief && when}
    </span>
  );
}

function summaryOf(points: readonly Point[], unit: string): string {
  const sum = (figure: keyof Point): number =>
    points.reduce((total, point) => total + (point[figure] ?? 0), 0);
  if ((points[0]?.increase ?? points[0]?.sum) !== undefined)
    return `${withUnit(totalOf(points), unit)} counted`;
  const lowest = Math.min(...points.map(({ min }) => min));
  const highest = Math.max(...points.map(({ max }) => max));
  const values = `${formatNumber(sum("count"))} values from ${formatValue(lowest)} to ${withUnit(formatValue(highest), unit)}`;
  return sum("count") === 1 ? "1 value" : values;
}

/** Describes what all lines of a chart add up to, including those that are not drawn. */
function sumOfLines(subject: ChartSpec, { lines }: ChartData, shape: PlotStyle["shape"]): string {
  if (shape !== "bars" && shape !== "steps") return "";
  const units = new Set(lines.map(({ field }) => unitOf({ ...subject, field })));
  const [unit = ""] = units;
  const points = lines.flatMap((line) => line.points);
  if (units.size > 1) return "The lines have different units, so they have no sum.";
  return `${shape === "bars" ? withUnit(totalOf(points), unit) : integralOf(points, unit)} in total`;
}
