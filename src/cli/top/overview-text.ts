/** Formats the response of `GET /overview` for `jangada top`, and formats lag values. */

import type * as Wire from "../../../clients/js/src/wire.ts";
import { formatBytes, formatNumber } from "../../../common/format.ts";
import { oneLine, table } from "../base/output.ts";

/**
 * Formats a lag with its trend. For example, `~1200 (+30/s)` is an estimate that grows by 30 messages per
 * second.
 */
export function lagText({
  lag,
  lagExact,
  lagTrend,
}: Pick<Wire.Session, "lag" | "lagExact" | "lagTrend">): string {
  const trend = typeof lagTrend === "number" && Math.abs(lagTrend) >= 0.05 ? lagTrend : 0;
  const change = trend === 0 ? "" : ` (${trend > 0 ? "+" : ""}${formatNumber(trend)}/s)`;
  return `${lagExact === false ? "~" : ""}${lag}${change}`;
}

export function problemsText({ problems, nodes }: Wire.Overview): string {
  const linesOf = ({ severity, cause, remedy, topics }: Wire.Overview["problems"][number]): string[] => [
    `${severity}: ${cause}`,
    ...(topics.length === 0 ? [] : [`  Topics: ${topics.join(", ")}`]),
    `  ${remedy}`,
  ];
  const silent = nodes.filter(({ alive, now }) => alive && now === null);
  const lines = [
    ...(problems.length === 0 ? ["no problems"] : problems.flatMap(linesOf)),
    ...silent.map(({ id }) => `node ${id} is left out: it is busy or starting`),
  ];
  return `${lines.map(oneLine).join("\n")}\n\n`;
}

export function clientTable(clients: readonly Wire.OverviewClient[]): string {
  return table(
    ["in/s", "bytes in/s", "out/s", "lag", "node", "edge", "client"],
    clients.map(({ rates, node, edge, id, user, ...lag }) => [
      formatNumber(rates.messagesIn),
      formatBytes(rates.bytesIn),
      formatNumber(rates.messagesOut),
      lagText(lag),
      node,
      edge,
      user === "" || edge === "http" ? id : `${id} (user ${user})`,
    ]),
  );
}

export function topicTable(topics: Wire.Overview["topics"]): string {
  return table(
    ["in/s", "bytes in/s", "topic"],
    topics.map(({ name, rates }) => [formatNumber(rates.messagesIn), formatBytes(rates.bytesIn), name]),
  );
}

export function consumerTable(consumers: Wire.Overview["consumers"]): string {
  return table(
    ["lag", "open", "dead", "state", "consumer"],
    consumers.map(({ name, state, open, dead, ...lag }) => [
      lagText(lag),
      String(open),
      String(dead),
      state,
      name,
    ]),
  );
}
