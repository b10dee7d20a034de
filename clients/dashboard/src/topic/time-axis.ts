/** The time axis of the charts on one screen. It ends now, by the node's clock, since a browser's may be wrong. */
import { useMemo, useRef, useState } from "preact/hooks";
import { axisOf, type Range, type Reach, type Span } from "../ranges.js";

export interface TimeAxis extends Span {
  readonly range: Range;
  /** A chart says what it knows, and `null` when it goes. */
  readonly note: (chart: object, reach: Reach | null) => void;
}

export function useTimeAxis(chosen: Range | undefined): TimeAxis {
  const reaches = useRef(new Map<object, Reach>());
  const [, setShown] = useState("");
  const now = (): ReturnType<typeof axisOf> => axisOf(chosen, [...reaches.current.values()]);
  const axis = now();
  const note: TimeAxis["note"] = (chart, reach) => {
    if (reach === null) reaches.current.delete(chart);
    else reaches.current.set(chart, reach);
    setShown(JSON.stringify(now()));
  };
  return useMemo(() => ({ ...axis, note }), [JSON.stringify(axis), chosen]);
}
