/**
 * The time axis shared by all charts on the screen. A range such as `24h` ends at the node's current time,
 * because the browser's clock may be wrong.
 */
import { useMemo, useRef, useState } from "preact/hooks";
import type { Span } from "../periods.ts";
import { type ChartExtent, isRange, type Range, sharedTimeAxis } from "../ranges.ts";
import { hashOf, routeOf } from "../route.ts";

/** Selects the time range of all charts on the screen, as a new entry in the browser's history. */
export function showRange(range: Range): void {
  if (isRange(range)) location.assign(hashOf("topics", { ...routeOf(location.hash), range }));
}

export interface TimeAxis extends Span {
  readonly range: Range;
  /** Returns the node's current time, or the browser's until a chart has reported it. */
  readonly nowMs: () => number;
  /**
   * Tells the shared time axis which times a chart covers (`reach`), so that the axis can be recomputed. A
   * chart passes `null` when it unmounts.
   */
  readonly note: (chart: object, reach: ChartExtent | null) => void;
}

export function useTimeAxis(chosen: Range | undefined): TimeAxis {
  const reaches = useRef(new Map<object, ChartExtent>());
  const [, setShown] = useState("");
  const now = (): ReturnType<typeof sharedTimeAxis> => sharedTimeAxis(chosen, [...reaches.current.values()]);
  const axis = now();
  const note: TimeAxis["note"] = (chart, reach) => {
    if (reach === null) reaches.current.delete(chart);
    else reaches.current.set(chart, reach);
    setShown(JSON.stringify(now()));
  };
  const nowMs = (): number =>
    Math.max(0, ...Array.from(reaches.current.values(), (reach) => reach.nowMs)) || Date.now();
  return useMemo(() => ({ ...axis, nowMs, note }), [JSON.stringify(axis), chosen]);
}
