/** What the charts share: the life of a uPlot in an element, and its colours in both themes. */
import type { RefObject } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
// The page loads uPlot as a global from its minified script, a third of the module's size.
import type UPlot from "uplot";

/** The width is the element's. */
export type PlotOptions = Omit<UPlot.Options, "width" | "legend" | "hooks">;

interface Plotted {
  /** For the element to draw in. */
  readonly place: RefObject<HTMLDivElement | null>;
  /** The index of the point under the pointer, or -1. */
  readonly pointedAt: number;
}

/** Makes the plot anew when `kind` changes, and draws it anew when `data` does. */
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

/** A canvas cannot use CSS variables. Resolved at each drawing, since the theme may change. */
export function colour(element: HTMLElement, variable: string): () => string {
  return () => {
    element.style.color = `var(${variable})`;
    return getComputedStyle(element).color;
  };
}

/** The look of every axis. */
export function axisOf(element: HTMLElement): UPlot.Axis {
  const grid = { stroke: colour(element, "--rule"), width: 1 };
  return { stroke: colour(element, "--muted"), grid, ticks: { show: false } };
}

/** At least `secondsMin` wide: uPlot's own range for a single sample spans years. */
export function timeScale(secondsMin: number): UPlot.Scale {
  return {
    range: ({ data: [moments] }) => {
      const last = moments[moments.length - 1] ?? 0;
      return [Math.min(moments[0] ?? last, last - secondsMin), last];
    },
  };
}
