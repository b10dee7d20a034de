/** Formats the figures of `jangada top`: the cluster's totals, and then those of the responding node. */

import type * as Wire from "../../../clients/js/src/wire.ts";
import { type MetricsSample, quantileOf, sumOf } from "../../../clients/metrics-sample.ts";
import { formatBytes, formatNumber, formatSpan } from "../../../common/format.ts";

type Row = readonly [name: string, ...values: string[]];

const NAME_WIDTH = 16;

/** `before` and `now` are two samples of the node's metrics. */
export function figuresText(overview: Wire.Overview, before: MetricsSample, now: MetricsSample): string {
  const isEdge = now.sums.has("jangada_edge_has_member");
  const heading = isEdge ? "at this edge" : "at this node";
  const own = nodeRows(before, now).filter(([name]) => !isEdge || (name !== "disk" && name !== "kept"));
  const sessions: Row = ["sessions", formatNumber(sumOf(now, "jangada_sessions"))];
  return (
    section("in the cluster", [...trafficRows(clusterTraffic(overview)), sessions]) + section(heading, own)
  );
}

function section(heading: string, rows: readonly Row[]): string {
  const lines = rows.map(([name, ...values]) => `${name.padEnd(NAME_WIDTH)}${values.join("   ")}\n`);
  return `${heading}:\n${lines.join("")}\n`;
}

type Traffic = Pick<Wire.OverviewPoint, "published" | "messagesOut" | "clients" | "refused">;

function clusterTraffic({ now, nodes, edges }: Wire.Overview): Traffic {
  const sum = (figure: keyof Traffic): number =>
    [...nodes, ...edges].reduce((total, node) => total + (node.now?.[figure] ?? 0), 0);
  // Every node applies every publish, so its own `published` already covers the cluster.
  return {
    published: now.published,
    messagesOut: sum("messagesOut"),
    clients: sum("clients"),
    refused: sum("refused"),
  };
}

function trafficRows({ published, messagesOut, clients, refused }: Traffic): readonly Row[] {
  return [
    ["messages", `in ${formatNumber(published)}/s`, `out ${formatNumber(messagesOut)}/s`],
    ["refused", `${formatNumber(refused)}/s`],
    ["clients", formatNumber(clients)],
  ];
}

function nodeRows(before: MetricsSample, now: MetricsSample): readonly Row[] {
  const within = (name: string, quantile: number): string => {
    const ms = quantileOf(before, now, name, quantile);
    return ms === null ? "-" : formatSpan(ms);
  };
  const timing = (name: string): string => `median ${within(name, 0.5)}, p99 ${within(name, 0.99)}`;
  return [
    ["publish", timing("jangada_publish_seconds")],
    ["disk", timing("jangada_log_append_seconds")],
    ["behind", formatNumber(sumOf(now, "jangada_subscriptions_behind"))],
    ["memory", formatBytes(sumOf(now, "process_resident_memory_bytes"))],
    ["kept", formatBytes(sumOf(now, "jangada_store_bytes"))],
  ];
}
