/** The live chart of one field, of a topic or of all that match a filter. */
import type { VNode } from "preact";
import { useLayoutEffect, useMemo, useRef } from "preact/hooks";
import { numericFieldsOf } from "../../../../common/fields.js";
import { read } from "../api.js";
import { pinOf, type Subject } from "../pins.js";
import { RANGES, type Range, shorter } from "../ranges.js";
import { usePolled } from "../use-polled.js";
import { Figure } from "./figure.js";
import type { Stored } from "./pages.js";
import { LOOK_EVERY_MS, queryOf, turns } from "./requests.js";
import { type Charted, chartedOf, firstMsOf, hasLines, type ReadSeries } from "./series.js";
import type { TimeAxis } from "./time-axis.js";

/** A long series must not hold up the values and the history. */
const inTurn = turns();
/** The node may have to read millions of messages. */
const PATIENCE_MS = 120_000;
/** A chart rests so many times as long as its last update took, so that a busy topic costs the node little. */
const REST = { times: 10, msMax: 10_000 } as const;
/** The chart of a quiet topic is read again after this time, since a state goes on, and retention removes messages. */
const RENEW_MS = 60_000;

interface ChartProps {
  readonly subject: Subject;
  readonly axis: TimeAxis;
  /** The range that it opens on by itself. `undefined` if the user has chosen one. */
  readonly opening: Range | undefined;
  readonly newest: Stored;
  /** The node's time. */
  readonly nowMs: number;
  readonly showsWarnings?: boolean;
}

export function Chart(props: ChartProps): VNode {
  const { subject, axis, opening } = props;
  // The axis learns of this chart only after its first rendering.
  const range = shorter(axis.range, opening ?? "all");
  return (
    <Charting
      key={`${range} ${pinOf(subject.topic, subject.field, { kind: subject.kind })}`}
      {...props}
      range={range}
    />
  );
}

function useCharted(
  props: ChartProps & { readonly range: Range },
): ReturnType<typeof usePolled<Charted | null>> {
  const latest = useRef(props);
  latest.current = props;
  const look = useMemo(() => {
    let charted = null as Charted | null;
    let newestId = "";
    let readAt = 0;
    let restsUntil = 0;
    return (left: AbortSignal) =>
      inTurn(async () => {
        const { subject, range, newest, nowMs } = latest.current;
        const startedAt = performance.now();
        if (startedAt < restsUntil || (newest.id === newestId && startedAt < readAt + RENEW_MS))
          return charted;
        const readSeries: ReadSeries = (path, query) =>
          read(`${path}?${queryOf(query)}`, AbortSignal.any([left, AbortSignal.timeout(PATIENCE_MS)]));
        charted = await chartedOf(readSeries, subject, range, nowMs);
        [newestId, readAt] = [newest.id, performance.now()];
        restsUntil = readAt + Math.min(REST.msMax, REST.times * (readAt - startedAt));
        return charted;
      });
  }, []);
  return usePolled(look, LOOK_EVERY_MS);
}

function Charting(props: ChartProps & { readonly range: Range }): VNode {
  const { subject, axis, opening = "all", range, newest, nowMs, showsWarnings = false } = props;
  const { answer, failure } = useCharted(props);
  const self = useRef({}).current;
  const firstMs = (answer && firstMsOf(answer)) ?? undefined;
  useLayoutEffect(() => axis.note(self, { opening, nowMs, firstMs }), [opening, nowMs, firstMs]);
  useLayoutEffect(() => () => axis.note(self, null), []);
  const current = useMemo(() => {
    const text = numericFieldsOf(newest.payload ?? "").get(subject.field);
    return text === undefined || hasLines(subject.topic)
      ? undefined
      : { text: text.replaceAll('"', ""), atMs: newest.timestamp };
  }, [newest]);
  const empty =
    range === "all"
      ? "No kept message has this number."
      : `No message of the last ${RANGES[range].title} has this number.`;
  return (
    <>
      <Figure
        {...{ subject, current, nowMs, span: axis, charted: answer }}
        instead={answer === null ? (failure ?? "…") : empty}
      />
      {answer !== null && failure !== null && <p class="failure">{failure}</p>}
      {showsWarnings &&
        answer?.warnings.map((warning) => (
          <p key={warning} class="hint warnings">
            {warning}
          </p>
        ))}
    </>
  );
}
