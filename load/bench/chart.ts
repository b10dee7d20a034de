/** Draws line and bar charts as SVG. A chart has its own background, because a page's theme may differ from the system's. */

const PANEL = { width: 420, height: 198 };
const PLOT = { left: 64, top: 34, width: 336, height: 104 };
const HEAD = 36;
const COLUMNS = 2;
/** The height of a bar, and of a bar together with the label above it. */
const BAR = { height: 14, step: 42 };
/** The average width of a character, for laying out the legend. */
const CHARACTER_WIDTH = 7;

const STYLE = `text{font:13px system-ui,sans-serif;fill:#24292f}.title{font-weight:600}.page{fill:#fff}
path{fill:none;stroke:#d8dee4;stroke-linejoin:round}
.ours{color:#2f7fdb}.peer{color:#d9730d}.third{color:#7d8792}.range{color:#24292f}
path[class]{stroke:currentColor;stroke-width:2}path.peer{stroke-dasharray:5 3}
path.third{stroke-width:1.25}path.range{stroke-width:1}rect,circle{fill:currentColor}
@media(prefers-color-scheme:dark){text{fill:#dde3ea}.page{fill:#11151b}path{stroke:#363d47}
.ours{color:#4c9aef}.peer{color:#e58a35}.third{color:#8f99a5}.range{color:#fff}}`;

/** The colours of lines and bars, as classes of `STYLE`. */
export const PENS = ["ours", "peer", "third"] as const;
export type Pen = (typeof PENS)[number];

export interface Curve {
  readonly name: string;
  readonly pen: Pen;
  /** The points of the line. A point that has `min` and `max` is drawn as a dot with an error bar. */
  readonly points: readonly (readonly [x: number, value: number, min?: number, max?: number])[];
}

interface LinePanel {
  readonly title: string;
  /** The unit of the horizontal axis, such as "s". */
  readonly xUnit: string;
  /** Makes both axes logarithmic. Points at zero are left out. */
  readonly isLogarithmic?: boolean;
  readonly curves: readonly Curve[];
}

interface Bar extends Readonly<Record<"value" | "min" | "max", number>> {
  readonly label: string;
  readonly pen: Pen;
}

interface BarPanel {
  readonly title: string;
  readonly bars: readonly Bar[];
}

export type Panel = LinePanel | BarPanel;

interface Axis {
  readonly ticks: readonly number[];
  /** Returns the position of a value, from 0 to 1. */
  place(value: number): number;
}

const escaped = (words: string): string => words.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
const line = (pen: Pen | "range", path: string): string => `<path class="${pen}" d="M${path}"/>`;
const tickLabel = (value: number): string => value.toLocaleString("en-US");

function text(x: number, y: number, words: string, anchor = "start"): string {
  return `<text x="${x}" y="${y}" text-anchor="${anchor}">${escaped(words)}</text>`;
}

/** An axis from 0 to at least `largest`, in at most four round steps. */
function linearAxis(largest: number): Axis {
  const power = 10 ** Math.floor(Math.log10(largest / 4));
  const step = power * ([1, 2, 5].find((factor) => factor * power * 4 >= largest) ?? 10);
  const steps = Math.ceil(largest / step);
  const ticks = Array.from({ length: steps + 1 }, (_, at) => Number((at * step).toPrecision(3)));
  return { ticks, place: (value) => value / (steps * step) };
}

function logarithmicAxis(ticks: readonly number[]): Axis {
  const first = Math.min(...ticks);
  const length = Math.log(Math.max(...ticks) / first) || 1;
  return { ticks, place: (value) => Math.log(Math.max(value, first) / first) / length };
}

/** The powers of ten that enclose all positive values. */
function powersAround(values: readonly number[]): number[] {
  const exponents = values.filter((value) => value > 0).map(Math.log10);
  const first = Math.floor(Math.min(...exponents));
  const last = Math.ceil(Math.max(...exponents));
  return Array.from({ length: last - first + 1 }, (_, at) => 10 ** (first + at));
}

function legend(curves: readonly Curve[]): string[] {
  const top = PLOT.height + 36;
  let next = 0;
  return curves.map(({ name, pen }) => {
    const left = next;
    next += 42 + name.length * CHARACTER_WIDTH;
    return line(pen, `${left},${top}h21`) + text(left + 27, top + 4, name);
  });
}

function drawLines({ xUnit, isLogarithmic, curves }: LinePanel): string[] {
  const visible = ({ points }: Curve): Curve["points"] =>
    points.filter(([at, value]) => Number.isFinite(value) && (!isLogarithmic || (at > 0 && value > 0)));
  const xs = curves.flatMap(visible).map(([at]) => at);
  const ys = curves.flatMap(visible).flatMap(([, value, min = value, max = value]) => [min, max]);
  const xAxis = isLogarithmic ? logarithmicAxis([...new Set(xs)]) : linearAxis(Math.max(1, ...xs));
  const yAxis = isLogarithmic ? logarithmicAxis(powersAround(ys)) : linearAxis(Math.max(0.1, ...ys));
  const x = (at: number): number => Math.round(xAxis.place(at) * PLOT.width);
  const y = (value: number): number => Math.round((1 - yAxis.place(value)) * PLOT.height);
  const draw = (curve: Curve): string[] => {
    const points = visible(curve);
    if (points.length === 0) return [];
    const marks = points.flatMap(([at, value, min, max]) => {
      if (min === undefined || max === undefined) return [];
      const dot = `<circle class="${curve.pen}" cx="${x(at)}" cy="${y(value)}" r="3"/>`;
      return dot + line("range", `${x(at) - 3},${y(min)}h6m-3,0V${y(max)}m-3,0h6`);
    });
    return [line(curve.pen, points.map(([at, value]) => `${x(at)},${y(value)}`).join(" ")), ...marks];
  };
  return [
    ...yAxis.ticks.map(
      (value) => `<path d="M0,${y(value)}h${PLOT.width}"/>${text(-8, y(value) + 4, tickLabel(value), "end")}`,
    ),
    ...xAxis.ticks.map((at) => text(x(at), PLOT.height + 18, `${tickLabel(at)} ${xUnit}`.trim(), "middle")),
    ...curves.flatMap(draw),
    ...legend(curves),
  ];
}

/** Draws horizontal bars that start at zero, each with an error bar from `min` to `max`. */
function drawBars({ bars }: BarPanel): string[] {
  const largest = Math.max(...bars.map(({ max }) => max)) || 1;
  const x = (value: number): number => Math.round((value / largest) * PLOT.width);
  return bars.flatMap(({ label, pen, value, min, max }, at) => {
    const top = at * BAR.step + 18;
    return [
      text(0, top - 6, label),
      `<rect class="${pen}" y="${top}" width="${Math.max(1, x(value))}" height="${BAR.height}"/>`,
      line("range", `${x(min)},${top + 3}v8m0,-4H${x(max)}m0,-4v8`),
    ];
  });
}

function heightOf(panel: Panel): number {
  return "bars" in panel ? PLOT.top + panel.bars.length * BAR.step + 8 : PANEL.height;
}

/** Lays out the panels in two columns below a caption. */
export function svgOf(title: string, caption: string, panels: readonly Panel[]): string {
  const width = COLUMNS * PANEL.width;
  const elements: string[] = [];
  let height = HEAD;
  for (let first = 0; first < panels.length; first += COLUMNS) {
    const row = panels.slice(first, first + COLUMNS);
    for (const [column, panel] of row.entries()) {
      elements.push(
        `<g transform="translate(${column * PANEL.width + PLOT.left} ${height + PLOT.top})">`,
        `<text class="title" y="-12">${escaped(panel.title)}</text>`,
        ...("bars" in panel ? drawBars(panel) : drawLines(panel)),
        "</g>",
      );
    }
    height += Math.max(...row.map(heightOf));
  }
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}">`,
    `<title>${escaped(title)}</title><style>${STYLE}</style>`,
    '<rect class="page" width="100%" height="100%" rx="6"/>',
    text(PLOT.left, 26, caption),
    ...elements,
    "</svg>\n",
  ].join("\n");
}
