/**
 * Renders a chart and its caption. The caption shows the latest value or the value under the pointer, and a
 * legend if there are several lines.
 */
import type { RefObject, VNode } from "preact";
import { useMemo, useRef } from "preact/hooks";
import { formatNumber, formatSpan } from "../../../../common/format.ts";
import { parseNumericValue } from "../../../../src/base/readings/fields.ts";
import { useThresholds } from "../alarms/chart-rules.tsx";
import { CALENDAR_STEPS, isWhole, type Span, stepSpan } from "../periods.ts";
import { barUnitOf, type ChartSpec, hasBars, unitOf } from "../pins.ts";
import { formatTotal, roundMoney } from "./amounts.ts";
import { integralOf } from "./integral.ts";
import { barLine, overdueAtMs, type Point, readingLine, stateLine, type Vertex } from "./lines.ts";
import { cut } from "./message.tsx";
import { COLOURS, formatValue, LINES_MAX, type PlotStyle, usePlotOf } from "./plot.tsx";
import { type ChartData, hasLegend, hasOnlySwitches, type Line, unitOfLine } from "./series.ts";
import { formatDay, formatSecond, whenOf } from "./time-labels.ts";

const VALUE_CHARACTERS_MAX = 24;
const NAME_CHARACTERS_MAX = 60;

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
   * The value of the charted payload field in the topic's newest message, with that message's time. It is
   * exactly as written, unless the chart has a factor.
   */
  readonly current: CaptionValue | undefined;
  /** The placeholder text to show while the chart has no points. */
  readonly instead: string;
}

interface DrawnLine extends Line {
  readonly vertices: readonly Vertex[];
  /** The line's last value, and the time within which it was measured. */
  readonly newest: Span & { readonly text: string };
  readonly overdueAtMs: number;
}

const momentOf = ({ text, atMs }: CaptionValue): DrawnLine["newest"] => ({
  text,
  sinceMs: atMs,
  endMs: atMs,
});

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
  return cut(
    unit === "" || !/\d$/.test(text) ? text : `${roundMoney(text, unit)} ${unit}`,
    VALUE_CHARACTERS_MAX,
  );
}

export function Figure(props: FigureProps): VNode {
  const { subject, charted, current, nowMs, instead } = props;
  if (charted !== null && charted.lines.length > 0) return <Drawn {...props} charted={charted} />;
  const mayRest = subject.kind === "state" || [0, 1].includes(parseNumericValue(current?.text ?? "") ?? 0);
  const silence =
    charted === null || current === undefined || mayRest ? "" : silenceOf(momentOf(current), nowMs);
  return (
    <figure>
      <figcaption>
        {current && (
          <Value
            text={current.text}
            when={whenOf(momentOf(current))}
            unit={unitOf(subject)}
            silence={silence}
          />
        )}
      </figcaption>
      <p class="no-plot">{instead}</p>
    </figure>
  );
}

/** Says how long ago a line's last value was measured. For a point that covers some time, that is a minimum. */
function silenceOf({ sinceMs, endMs }: Span, nowMs: number): string {
  if (nowMs <= endMs) return "";
  const least = formatSpan(nowMs - endMs);
  return `silent for ${least === formatSpan(nowMs - sinceMs) ? "" : "at least "}${least}`;
}

function lookOf({ kind, factor }: ChartSpec, charted: ChartData): PlotStyle["shape"] {
  if (hasBars(kind)) return "bars";
  if (!factor && hasOnlySwitches(charted)) return "switch";
  return kind === "state" ? "steps" : "line";
}

function drawnLines(
  { stepMs, lines: all, heldUntilMs }: ChartData,
  shape: PlotStyle["shape"],
  { span, current, isFixed, nowMs }: FigureProps,
): DrawnLine[] {
  const lines = all.slice(0, LINES_MAX);
  const period = isFixed ? span : undefined;
  const isState = shape === "switch" || shape === "steps";
  return lines.map((line, nth) => {
    const { points } = line;
    const { time = 0, last = 0 } = points.findLast(({ count }) => count > 0) ?? points[0] ?? {};
    // The caption shows the topic's current message, unless it is from before the chart's last step. That is
    // a late reading, so the step's last value is shown instead.
    const step = stepSpan(time, stepMs, period);
    const isCurrent = current !== undefined && current.atMs >= time;
    const newest = isCurrent ? momentOf(current) : { text: formatValue(last), ...step };
    const dueMs = overdueAtMs(points, newest.endMs, isState);
    // A fixed period can end in the future, for which a state is not known yet.
    const knownMs = isFixed ? Math.max(nowMs, time + stepMs) : span.endMs;
    const stretch = { ...span, stepMs };
    const vertices = isState
      ? stateLine(points, { ...stretch, endMs: Math.min(span.endMs, knownMs, dueMs) }, heldUntilMs)
      : shape === "bars"
        ? barLine(points, stretch, nth, lines.length, period)
        : readingLine(points, span, line.outagesMs);
    return { ...line, vertices, newest, overdueAtMs: dueMs };
  });
}

const startOf = (step: Span): string =>
  isWhole(step, "day") ? formatDay(new Date(step.sinceMs)) : formatSecond(step.sinceMs);

/**
 * Returns a ref for a caption, and the height that it had before the pointer changed its text. If the height
 * changed too, the plot would move away from under the finger.
 */
function useRestingHeight(isPointed: boolean): readonly [RefObject<HTMLElement | null>, string] {
  const caption = useRef<HTMLElement>(null);
  const height = useRef("");
  if (!isPointed) height.current = "";
  else height.current ||= `${caption.current?.getBoundingClientRect().height ?? 0}px`;
  return [caption, height.current];
}

function Drawn(props: FigureProps & { readonly charted: ChartData }): VNode {
  const { subject, charted, span, nowMs, current, isFixed, isLive } = props;
  const { stepMs } = charted;
  const shape = useMemo(() => lookOf(subject, charted), [charted]);
  // Recompute the lines when the chart's data (`charted`) reloads, but not when a new message (`current`)
  // arrives. Until the reload, the data does not include that message, and `drawnLines` assumes that it does.
  const lines = useMemo(() => drawnLines(charted, shape, props), [charted, span]);
  const isBars = shape === "bars";
  const barUnit = (["month", "year"] as const).find((name) => isBars && CALENDAR_STEPS[name].ms === stepMs);
  const thresholds = useThresholds(subject, lines[0]?.unit).drawn;
  const { place, pointedMs } = usePlotOf(lines, shape, span, thresholds, barUnit);
  const [caption, height] = useRestingHeight(pointedMs !== null);
  // A chart of days, months or years that ends now answers how much the latest one has had.
  const showsLastBar = !isFixed && barUnitOf(subject) !== undefined;
  const showsTotal = isBars && !showsLastBar && (isFixed || subject.kind === "sum");
  const spanAt = (time: number): Span => stepSpan(time, stepMs, isFixed ? span : undefined);
  const pointedIn = ({ points, vertices }: DrawnLine): Point | null | undefined => {
    if (pointedMs === null) return null;
    if (isBars) return points.findLast(({ time }) => time <= pointedMs && pointedMs < spanAt(time).endMs);
    return vertices.findLast(({ time }) => time <= pointedMs)?.point;
  };
  const captionOf = (
    { points, newest, overdueAtMs, isUnavailable }: DrawnLine,
    unit: string,
    pointed?: Point | null,
  ): Omit<ValueProps, "unit"> => {
    if (pointed) {
      const text = isBars ? formatTotal([[pointed]], unit) : formatMean(pointed);
      return { text, when: whenOf(spanAt(pointed.time)), silence: "" };
    }
    const silence = isLive && nowMs > overdueAtMs ? silenceOf(newest, nowMs) : "";
    if (showsTotal) return { text: formatTotal([points], unit), when: "in total", silence, isAmount: true };
    const lastBar = showsLastBar ? points.at(-1) : undefined;
    if (lastBar)
      return {
        text: formatTotal([[lastBar]], unit),
        when: whenOf(spanAt(lastBar.time)),
        silence,
        isAmount: true,
      };
    if (isUnavailable && isLive && current === undefined)
      return { text: "Unavailable", when: "", silence: "" };
    // A value that is only held was measured before the chart begins, so no step tells its time.
    if (points.every(({ count }) => count === 0))
      return { text: current?.text ?? newest.text, when: current ? whenOf(momentOf(current)) : "", silence };
    const isCurrent = current !== undefined && current.atMs > newest.sinceMs && nowMs <= overdueAtMs;
    const shown = isCurrent ? momentOf(current) : newest;
    return { text: shown.text, when: whenOf(shown), silence };
  };
  const pointedPoints = lines.map(pointedIn);
  const pointedTime = pointedPoints.find(Boolean)?.time;
  const rows = lines.map((line, nth) => {
    const pointed = pointedPoints[nth];
    // A line without a value at the time under the pointer shows a dash.
    const isMissing = pointedTime !== undefined && !pointed;
    const unit = unitOfLine(subject, line);
    const value = isMissing ? { text: "–", when: "", silence: "" } : captionOf(line, unit, pointed);
    return { ...line, pointed, value: { ...value, unit } };
  });
  const [only] = hasLegend(subject) ? [] : rows;
  const step = barUnit ? `1 ${barUnit}` : formatSpan(stepMs);
  const legendTime =
    pointedTime === undefined ? sumOfLines(subject, charted, shape) : whenOf(spanAt(pointedTime));
  const detailsOf = (points: readonly Point[], unit: string, pointed?: Point | null): string => {
    // The first bar is whole, so a total can begin before a range such as "7 days" does.
    const bars = `in bars of ${step}${isFixed ? "" : ` since ${startOf(spanAt(points[0]?.time ?? 0))}`}`;
    if (showsTotal && !pointed) return bars;
    const shown = pointed ? [pointed] : points;
    const summary = [summaryOf(shown, unit), shape === "steps" && integralOf(shown, unit)]
      .filter(Boolean)
      .join(", ");
    return isBars && !pointed ? `${summary}, ${bars}` : summary;
  };
  const more = charted.lines.length - lines.length;
  return (
    <figure>
      {only && (
        <figcaption ref={caption} style={{ height }}>
          <Value {...only.value} />
          <span>{detailsOf(only.points, only.value.unit, only.pointed)}</span>
        </figcaption>
      )}
      <div ref={place} class="plot" aria-hidden="true" />
      {!only && (
        <figcaption ref={caption} style={{ minHeight: height }}>
          <ul class="legend">
            {rows.map(({ name, value, points }, at) => (
              <li key={name} data-line={at % COLOURS} data-dash={Math.floor(at / COLOURS)}>
                <bdi>{cut(name, NAME_CHARACTERS_MAX)}</bdi>{" "}
                <Value {...value} isBrief={!showsLastBar || pointedTime !== undefined} />
                {shape === "steps" && <span> ({integralOf(points, value.unit)})</span>}
              </li>
            ))}
          </ul>
          <span class="legend-time">{legendTime}</span>
          {more > 0 && <span>{formatNumber(more)} more lines are not drawn.</span>}
        </figcaption>
      )}
      {lines.some(({ points }) => points.some(({ estimated }) => estimated)) && (
        <p class="hint estimates">
          Pale bars are estimated, by spreading the increase between two readings evenly.
        </p>
      )}
    </figure>
  );
}

interface ValueProps {
  readonly text: string;
  /** The time that the value belongs to, such as "at 12:00:00" or "in total". */
  readonly when: string;
  readonly unit: string;
  /** How long the topic has sent no value, as "silent for …". It is "" unless that is unusually long. */
  readonly silence: string;
  /** Whether the value is a sum, which needs its time even beside `silence`. */
  readonly isAmount?: boolean;
  readonly isBrief?: boolean;
}

function Value({ text, when, unit, silence, isAmount = false, isBrief = false }: ValueProps): VNode {
  const hasWhen = !isBrief && (isAmount || silence === "");
  return (
    <span class={silence === "" ? undefined : "overdue"}>
      <strong>{withUnit(text, unit)}</strong> {hasWhen && when}
      {hasWhen && silence !== "" && ", "}
      {silence !== "" && <em>{silence}</em>}
    </span>
  );
}

function summaryOf(points: readonly Point[], unit: string): string {
  const count = points.reduce((total, point) => total + point.count, 0);
  if ((points[0]?.increase ?? points[0]?.sum) !== undefined)
    return `${withUnit(formatTotal([points], unit), unit)} counted`;
  if (count === 0) return "held from an earlier reading";
  const lowest = Math.min(...points.map(({ min }) => min));
  const highest = Math.max(...points.map(({ max }) => max));
  const values = `${formatNumber(count)} values from ${formatValue(lowest)} to ${withUnit(formatValue(highest), unit)}`;
  return count === 1 ? "1 value" : values;
}

/** Describes what all lines of a chart add up to, including those that are not drawn. */
function sumOfLines(subject: ChartSpec, { lines }: ChartData, shape: PlotStyle["shape"]): string {
  if (shape !== "bars" && shape !== "steps") return "";
  const units = new Set(lines.map((line) => unitOfLine(subject, line)));
  const [unit = ""] = units;
  const points = lines.map((line) => line.points);
  if (units.size > 1) return "The lines have different units, so they have no sum.";
  return `${shape === "bars" ? withUnit(formatTotal(points, unit), unit) : integralOf(points.flat(), unit)} in total`;
}
