/** Charts of this node's statistics over the last hour. */
import type { VNode } from "preact";
import { formatBytes, formatNumber, formatSpan } from "../../../../common/format.ts";
import { formatRate } from "../columns.tsx";
import { BYTE_STEPS, COUNT_STEPS, MILLISECOND_STEPS, RATE_STEPS } from "./axis-steps.ts";
import { Chart, type ChartKind } from "./chart.tsx";
import type { Report } from "./use-report.ts";

const IN_BYTES = { show: formatBytes, steps: BYTE_STEPS };
const IN_TIME = { show: formatSpan, steps: MILLISECOND_STEPS };

const KINDS: readonly ChartKind[] = [
  {
    title: "Messages a second",
    lines: { in: "messagesIn", out: "messagesOut", refused: "refused" },
    show: formatRate,
    steps: RATE_STEPS,
  },
  { title: "Bytes a second", lines: { in: "bytesIn", out: "bytesOut" }, ...IN_BYTES },
  {
    title: "From publish to commit",
    lines: { median: "publishP50Ms", p99: "publishP99Ms" },
    ...IN_TIME,
  },
  { title: "Delivery", lines: { p99: "deliveryP99Ms" }, ...IN_TIME },
  { title: "Writes to disk", lines: { median: "diskP50Ms", p99: "diskP99Ms" }, ...IN_TIME },
  { title: "Memory", lines: { process: "memoryBytes", heap: "heapBytes" }, ...IN_BYTES },
  { title: "Clients", lines: { connected: "clients" }, show: formatNumber, steps: COUNT_STEPS },
];

export function NodeCharts({
  report: { nodeId, nodes, edges = [], history, now },
}: {
  readonly report: Report;
}): VNode {
  return (
    <section aria-labelledby="node">
      <div class="bar">
        <h2 id="node">The last hour{nodes.length + edges.length > 1 && ` at node ${nodeId}`}</h2>
        <a href="metrics">All metrics, for Prometheus</a>
      </div>
      <div class="charts">
        {KINDS.map((kind) => (
          <Chart key={kind.title} kind={kind} points={history.points} now={now} />
        ))}
      </div>
    </section>
  );
}
