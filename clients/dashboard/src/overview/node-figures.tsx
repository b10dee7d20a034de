/** The charts of this node's last hour. */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../../format.js";
import { formatRate } from "../columns.js";
import { Chart, type ChartKind } from "./chart.js";
import { type Report, useReport } from "./use-report.js";

const IN_BYTES = { show: formatBytes, steps: Array.from({ length: 41 }, (_, power) => 2 ** power) };

export const TRAFFIC: readonly ChartKind[] = [
  {
    title: "Messages a second",
    lines: { in: "messagesIn", out: "messagesOut", refused: "refused" },
    show: formatRate,
  },
  { title: "Bytes a second", lines: { in: "bytesIn", out: "bytesOut" }, ...IN_BYTES },
  {
    title: "From publish to commit",
    lines: { median: "publishP50Ms", p99: "publishP99Ms" },
    show: formatSpan,
  },
];

const ALL: readonly ChartKind[] = [
  ...TRAFFIC,
  { title: "Delivery", lines: { p99: "deliveryP99Ms" }, show: formatSpan },
  { title: "Writes to disk", lines: { median: "diskP50Ms", p99: "diskP99Ms" }, show: formatSpan },
  { title: "Memory", lines: { process: "memoryBytes", heap: "heapBytes" }, ...IN_BYTES },
  { title: "Clients", lines: { connected: "clients" }, show: formatNumber },
];

export function Charts({
  kinds,
  report,
}: {
  readonly kinds: readonly ChartKind[];
  readonly report: Report;
}): VNode {
  return (
    <div class="charts">
      {kinds.map((kind) => (
        <Chart key={kind.title} kind={kind} points={report.history.points} now={report.now} />
      ))}
    </div>
  );
}

export function NodeFigures(): VNode {
  const { answer, failure } = useReport();
  return (
    <section aria-labelledby="node">
      <h2 id="node">This node</h2>
      {failure !== null && <p class="failure">{failure}</p>}
      {answer !== null && <Charts kinds={ALL} report={answer} />}
      <p>
        All figures, for Prometheus: <a href="metrics">/metrics</a>
      </p>
    </section>
  );
}
