/**
 * Code shared by all charts: the lifecycle of a uPlot instance, and its colours in the light and dark themes.
 */
import type { RefObject } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
// The page loads uPlot as a global from its minified script, which is a third of the size of its ES module.
import type UPlot from "uplot";

/**
 * The uPlot options that a chart supplies. `usePlot` sets the rest, taking the width from the container
 * element.
 */
export type PlotOptions = Omit<UPlot.Options, "width" | "legend" | "hooks">;

interface Plotted {
  /** The ref to attach to the element that will contain the plot. */
  readonly place: RefObject<HTMLDivElement | null>;
  /** The index of the point under the pointer, or -1. */
  readonly pointedAt: number;
}

/**
 * A hook that draws `data` as a uPlot chart, and redraws it when `data` changes. `kind` describes the chart's
 * appearance, and `optionsOf` converts it to uPlot options. The chart is recreated when `kind` changes.
 */
export function usePlot<Kind>(
  kind: Kind,
  optionsOf: (element: HTMLElement, kind: Kind) => PlotOptions,
  data: UPlot.AlignedData,
): Plotted {
  const [pointedAt, setPointedAt] = useState(-1);
  const place = useRef<HTMLDivElement>(null);
  const plot = useRef<UPlot | null>(null);
  useEffect(() => {
    const element = place.current;
    if (element === null) return;
    const options = optionsOf(element, kind);
    const size = () => ({ width: element.clientWidth, height: element.clientHeight || options.height });
    const hooks = { setCursor: [({ cursor }: UPlot) => setPointedAt(cursor.idx ?? -1)] };
    const made = new uPlot({ ...options, ...size(), legend: { show: false }, hooks }, data, element);
    const fit = new ResizeObserver(() => made.setSize(size()));
    fit.observe(element);
    const theme = matchMedia("(prefers-color-scheme: dark)");
    theme.onchange = () => made.redraw(false);
    plot.current = made;
    return () => {
      theme.onchange = null;
      fit.disconnect();
      made.destroy();
    };
  }, [kind]);
  useEffect(() => plot.current?.setData(data), [data]);
  return { place, pointedAt };
}

/**
 * Returns a function that resolves a CSS colour variable, which a canvas cannot use directly. uPlot calls it
 * on every draw, so the colour follows theme changes.
 */
export function colour(element: HTMLElement, variable: string): () => string {
  return () => {
    element.style.color = `var(${variable})`;
    return getComputedStyle(element).color;
  };
}

/** Returns the style shared by all chart axes. */
export function axisStyle(element: HTMLElement): UPlot.Axis {
  const grid = { stroke: colour(element, "--rule"), width: 1 };
  return { stroke: colour(element, "--muted"), grid, ticks: { show: false } };
}

/**
 * Returns a time scale that spans the data, and at least `secondsMin` seconds. uPlot's default range for a
 * single sample spans years.
 */
export function timeScale(secondsMin: number): UPlot.Scale {
  return {
    range: ({ data: [moments] }) => {
      const last = moments[moments.length - 1] ?? 0;
      return [Math.min(moments[0] ?? last, last - secondsMin), last];
    },
  };
}
