/**
 * Lets the user drag across a chart to zoom in. uPlot's own selection works only with a mouse, so this uses
 * pointer events. The style sheet leaves vertical swipes to the browser, which then cancels the drag.
 */
import type UPlot from "uplot";
import { periodText, roundPeriod } from "../periods.ts";
import { showRange } from "./time-axis.ts";

/** The shortest drag that zooms, in pixels. A shorter one is a click or a tap. */
const DRAG_PIXELS_MIN = 12;

export function addDragToZoom(plot: UPlot): void {
  const { over } = plot;
  let startX: number | null = null;
  const xOf = ({ clientX }: PointerEvent): number =>
    Math.min(over.clientWidth, Math.max(0, clientX - over.getBoundingClientRect().left));
  const select = (from: number, to: number): void =>
    plot.setSelect(
      { left: Math.min(from, to), width: Math.abs(to - from), top: 0, height: over.clientHeight },
      false,
    );
  const cancel = (): void => {
    startX = null;
    select(0, 0);
  };
  over.onpointerdown = (event) => {
    if (!event.isPrimary || event.button !== 0) return cancel();
    startX = xOf(event);
    over.setPointerCapture(event.pointerId);
  };
  over.onpointermove = (event) => {
    if (startX !== null) select(startX, xOf(event));
  };
  over.onpointercancel = cancel;
  over.onpointerup = () => {
    const { left, width } = plot.select;
    cancel();
    if (width < DRAG_PIXELS_MIN) return;
    const msAt = (x: number): number => 1_000 * plot.posToVal(x, "x");
    showRange(periodText(roundPeriod({ sinceMs: msAt(left), endMs: msAt(left + width) })));
  };
}
