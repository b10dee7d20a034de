/**
 * The time axis shared by all charts on the screen. It ends at the node's current time, because the browser's
 * clock may be wrong.
 */
import { useMemo, useRef, useState } from "preact/hooks";
import { type ChartExtent, type Range, type Span, sharedTimeAxis } from "../ranges.js";

export interface TimeAxis extends Span {
  readonly range: Range;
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
  return useMemo(() => ({ ...axis, note }), [JSON.stringify(axis), chosen]);
}
