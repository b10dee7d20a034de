/** `jangada top`: shows a periodically refreshed view of the cluster and one node, until Ctrl-C. */

import { setTimeout as sleep } from "node:timers/promises";
import type * as Wire from "../../../clients/js/src/wire.ts";
import type { MetricsSample } from "../../../clients/metrics-sample.ts";
import { ConfigError } from "../../base/errors.ts";
import { count, duration, oneOf } from "../../config/kinds.ts";
import { type CliCommand, type Given, optionsHelp, readArguments } from "../base/command.ts";
import { oneLine, print } from "../base/output.ts";
import { edgeTable, leaderLine, memberTable } from "../cluster.ts";
import { call } from "../remote/api.ts";
import { clusterOf, metricsOf } from "../remote/node-facts.ts";
import { nodeOptions, selectNode } from "../remote/select-node.ts";
import { figuresText } from "./figures-text.ts";
import { clientTable, consumerTable, problemsText, topicTable } from "./overview-text.ts";

const options = {
  every: { kind: duration(100, 3_600_000), help: "the time between updates (default: 2s)" },
  count: { kind: count(1, Number.MAX_SAFE_INTEGER), help: "exit after N updates" },
  sort: {
    kind: oneOf(["in", "out", "lag"]),
    help: "sort the clients by messages published (in), messages received (out) or lag (default: in)",
  },
  rows: { kind: count(0, 10), help: "how many clients, topics and consumers to show (default: 5)" },
  ...nodeOptions,
};

const EVERY_MS = 2_000;
const ROWS = 5;
const LISTS = { in: "publishers", out: "subscribers", lag: "slow" } as const;
const HOME_AND_CLEAR = "\u001b[H\u001b[J";

export const top: CliCommand = {
  name: "top",
  usage: "top [flags]",
  summary: "watch problems, rates, and the busiest clients and topics",
  options,
  details:
    () => `On a terminal, the display is updated in place. A file or a pipe gets one report after another.
The cluster's rates are averages over the last 5 to 10 seconds. The node's latencies cover the time
since the last update.

${optionsHelp(options)}`,
  async run(argv) {
    const { options: given, positionals } = readArguments(argv, options);
    if (positionals.length > 0) throw new ConfigError("top accepts only flags");
    const base = await selectNode(given);
    let before = await metricsOf(base);
    for (let looks = given.count ?? Number.POSITIVE_INFINITY; looks > 0; looks -= 1) {
      await sleep(given.every ?? EVERY_MS);
      const now = await metricsOf(base);
      const screen = await screenText(base, given, before, now);
      if (process.stdout.isTTY) process.stdout.write(HOME_AND_CLEAR);
      await print(`${screen}\n`);
      before = now;
    }
    return 0;
  },
};

function overviewOf(base: URL): Promise<Wire.Overview> {
  const shape = { problems: "array", nodes: "array", topics: "array", publishers: "array" } as const;
  return call<Wire.Overview>(base, "GET overview", shape, { query: { since: Date.now() } });
}

async function screenText(
  base: URL,
  { sort = "in", rows = ROWS }: Given<typeof options>,
  before: MetricsSample,
  now: MetricsSample,
): Promise<string> {
  const group = await clusterOf(base, true);
  const overview = await overviewOf(base);
  const problems = problemsText(overview);
  const tolerance = group.tolerance === undefined ? "" : `${oneLine(group.tolerance.summary)}\n`;
  const clients = clientTable(overview[LISTS[sort]].slice(0, rows));
  const topics = topicTable(overview.topics.slice(0, rows));
  const consumers = consumerTable(overview.consumers.slice(0, rows));
  return `${leaderLine(group)}\n${tolerance}\n${problems}${figuresText(overview, before, now)}${clients}${topics}${consumers}${memberTable(group, group.nodeId === group.leaderId)}${edgeTable(group)}`;
}
