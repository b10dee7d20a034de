/** Figures over time as one SVG. It has its own background, because a page's theme may differ from the system's. */

const PANEL = { width: 420, height: 198 };
const PLOT = { left: 56, top: 34, width: 336, height: 104 };
const HEAD = 40;
const COLUMNS = 2;

const STYLE = `text{font:13px system-ui,sans-serif;fill:#24292f}rect{fill:#fff}
path{fill:none;stroke:#d8dee4;stroke-linejoin:round}
.ours{stroke:#0b62c4;stroke-width:2}.peer{stroke:#b85400;stroke-width:2;stroke-dasharray:5 3}
.third{stroke:#57606a;stroke-width:1}
@media(prefers-color-scheme:dark){text{fill:#dde3ea}rect{fill:#11151b}path{stroke:#363d47}
.ours{stroke:#62adff}.peer{stroke:#ffa657}.third{stroke:#aab4bf}}`;

/** The classes of `STYLE` for lines. */
export const PENS = ["ours", "peer", "third"] as const;
type Pen = (typeof PENS)[number];

export interface Curve {
  readonly name: string;
  readonly pen: Pen;
  readonly points: readonly (readonly [time: number, value: number])[];
}

export interface Panel {
  readonly title: string;
  readonly timeUnit: string;
  readonly curves: readonly Curve[];
}

const line = (pen: Pen, path: string): string => `<path class="${pen}" d="M${path}"/>`;

function text(x: number, y: number, words: string | number, anchor = "start"): string {
  const escaped = String(words).replaceAll("&", "&amp;").replaceAll("<", "&lt;");
  return `<text x="${x}" y="${y}" text-anchor="${anchor}">${escaped}</text>`;
}

/** Round values from 0 to at least `largest`, in at most four steps. */
function ticksTo(largest: number): number[] {
  const power = 10 ** Math.floor(Math.log10(largest / 4));
  const step = power * ([1, 2, 5].find((factor) => factor * power * 4 >= largest) ?? 10);
  return Array.from({ length: Math.ceil(largest / step) + 1 }, (_, at) => Number((at * step).toPrecision(3)));
}

function plot({ title, timeUnit, curves }: Panel): string[] {
  const all = curves.flatMap(({ points }) => points);
  const times = ticksTo(Math.max(1, ...all.map(([time]) => time)));
  const values = ticksTo(Math.max(0.1, ...all.map(([, value]) => value)));
  const x = (time: number): number => Math.round((time / Math.max(...times)) * PLOT.width);
  const y = (value: number): number => Math.round((1 - value / Math.max(...values)) * PLOT.height);
  const pathOf = ({ points }: Curve): string =>
    points.map(([time, value]) => `${x(time)},${y(value)}`).join(" ");
  return [
    text(0, -12, title),
    ...values.map(
      (value) => `<path d="M0,${y(value)}h${PLOT.width}"/>${text(-8, y(value) + 4, value, "end")}`,
    ),
    ...times.map((time) => text(x(time), PLOT.height + 18, `${time} ${timeUnit}`, "middle")),
    ...curves.filter(({ points }) => points.length > 0).map((curve) => line(curve.pen, pathOf(curve))),
  ];
}

function legend(curves: readonly Curve[]): string[] {
  const [top, step] = [PLOT.height + 36, 126];
  return curves.map(
    ({ name, pen }, at) => line(pen, `${at * step},${top}h29`) + text(at * step + 36, top + 4, name),
  );
}

/** Panels in two columns, each with its legend below it. */
export function svgOf(title: string, caption: string, panels: readonly Panel[]): string {
  const [width, height] = [COLUMNS * PANEL.width, HEAD + Math.ceil(panels.length / COLUMNS) * PANEL.height];
  const plots = panels.flatMap((panel, at) => [
    `<g transform="translate(${(at % COLUMNS) * PANEL.width + PLOT.left} ${HEAD + Math.floor(at / COLUMNS) * PANEL.height + PLOT.top})">`,
    ...plot(panel),
    ...legend(panel.curves),
    "</g>",
  ]);
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${width}" height="${height}" viewBox="0 0 ${width} ${height}">`,
    `<title>${title}</title><style>${STYLE}</style><rect width="100%" height="100%" rx="6"/>`,
    text(PLOT.left, 28, caption),
    ...plots,
    "</svg>\n",
  ].join("\n");
}
