/** The lines of `jangada doctor` that show a running node's figures for information, without judging them. */

import { type MetricsSample, parseMetrics, quantileOf, sumOf } from "../../../clients/metrics-sample.ts";
import { formatBytes, formatNumber, formatSpan } from "../../../common/format.ts";
import { type Finding, good } from "./examinations.ts";

interface Figure {
  /** The line is left out if the node does not export this metric, as an edge does not for its disk. */
  readonly metric: string;
  /** The kinds of problem that replace the line, because it would read `ok` beside them. */
  readonly kinds: readonly string[];
  readonly text: (value: number, metrics: MetricsSample) => string;
}

const FIGURES: readonly Figure[] = [
  {
    metric: "jangada_log_appends_total",
    kinds: ["disk_slow", "disk_hung"],
    text(_, metrics) {
      const ms = quantileOf(parseMetrics("", 0), metrics, "jangada_log_append_seconds", 0.99) ?? 0;
      return `99% of log writes since the start took at most ${formatSpan(ms)}`;
    },
  },
  {
    metric: "jangada_memory_limit_bytes",
    kinds: ["memory_low", "memory_full"],
    text: (limit, metrics) =>
      `state and clients take ${formatBytes(sumOf(metrics, "jangada_memory_used_bytes"))} of ${formatBytes(limit)}`,
  },
  {
    metric: "jangada_connections",
    kinds: [],
    text: (count) => `clients connected to this node: ${formatNumber(count)}`,
  },
  {
    metric: "jangada_messages_dropped_total",
    kinds: ["messages_dropped"],
    text: (count) => `messages dropped since the start: ${formatNumber(count)}`,
  },
  {
    metric: "jangada_wall_clock_offset_seconds",
    kinds: ["clock_offset"],
    text: (seconds) => `its clock is ${formatSpan(1_000 * Math.abs(seconds))} from the cluster's time`,
  },
  {
    metric: "process_max_fds",
    kinds: ["descriptors_low"],
    text: (max, metrics) => `${sumOf(metrics, "process_open_fds")} of ${max} file descriptors in use`,
  },
];

/** `problemKinds` are the kinds of the problems that concern this node. */
export function figureFindings(metrics: MetricsSample, problemKinds: readonly string[]): readonly Finding[] {
  return FIGURES.filter(
    ({ metric, kinds }) => metrics.sums.has(metric) && !kinds.some((kind) => problemKinds.includes(kind)),
  ).map(({ metric, text }) => good(text(sumOf(metrics, metric), metrics)));
}
