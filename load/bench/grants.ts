/**
 * The cost of access control per message: a user with ten grants against an open node. Both nodes run at the same time on one core,
 * so the scheduler interleaves them and the machine's noise hits both alike. Each pair is new processes, since compilers differ by run.
 */
import { type Account, Administrator, basic, post } from "../lib/accounts.js";
import { Loader } from "../lib/loader.js";
import { cpuSeconds } from "../lib/machine.js";
import { MEASURED_BASE } from "../lib/sequence.js";
import { meanOf, median } from "../lib/statistics.js";
import { formatNumber, formatPercent, type Table } from "../lib/table.js";
import type { HttpLoadReport } from "../loaders/http-load.js";
import type { FanoutReport } from "../loaders/mqtt-fanout.js";
import type { Qos1Report } from "../loaders/mqtt-qos1.js";
import { jangada, LOAD_CPU, type Running } from "./contestants.js";
import type { BenchOptions } from "./rounds.js";
import { GRANTS_TARGET } from "./targets.js";

/** The two nodes and their optimising compilers share one core. */
const WARM_UP_MS = 7_000;
const PAIRS_PER_ROUND = 2;
const SUBSCRIBERS = 20;
/** Each for reading and writing. The load uses the last. */
const FILTERS = [
  ...["alarms/+/high", "billing/#", "config", "devices/%u/#", "fleet/+/+/gps", "jobs/%c"],
  ...["load/+/other", "load/eu/#", "prices", "load/%u/#"],
];

interface Workload {
  readonly name: string;
  readonly protocol: "mqtt" | "http";
  readonly loader: string;
  readonly args: object;
  /** The open node gets the same bytes and ignores the login, which leaves out the cost of a longer request. */
  readonly logsInAtBoth?: boolean;
  /** Messages that went through, and failures. */
  count(report: unknown): readonly [number, number];
}

const HTTP: Workload = {
  name: "HTTP publishes, 50 connections",
  protocol: "http",
  loader: "http-load",
  args: { path: "/topics/load%2Fshop%2F0/messages", connections: 50, base: MEASURED_BASE },
  count: ({ answered, refused }: HttpLoadReport) => [answered, refused],
};

const WORKLOADS: readonly Workload[] = [
  {
    name: "MQTT QoS 1, 50 publishers",
    protocol: "mqtt",
    loader: "mqtt-qos1",
    args: { topicPrefix: "load/shop", publishers: 50, window: 20 },
    count: ({ published, acknowledged }: Qos1Report) => [acknowledged, published - acknowledged],
  },
  {
    name: `MQTT QoS 0, 1 publisher to ${SUBSCRIBERS} subscribers`,
    protocol: "mqtt",
    loader: "mqtt-fanout",
    args: { topic: "load/shop/0", subscribers: SUBSCRIBERS, samples: 0, window: 2_000 },
    count: ({ published, delivered }: FanoutReport) => [published, published * SUBSCRIBERS - delivered],
  },
  HTTP,
  { ...HTTP, name: "the same, Authorization sent to both", logsInAtBoth: true },
];

/** Processor time of the node per message, in nanoseconds. */
async function costOf(
  workload: Workload,
  node: Running,
  measureMs: number,
  account?: Account,
): Promise<number> {
  const loader = await Loader.start(workload.loader, LOAD_CPU);
  try {
    const args = {
      ...node[workload.protocol],
      ...workload.args,
      payloadBytes: 100,
      warmUpMs: 0,
      measureMs,
      account,
    };
    const before = cpuSeconds(node.child.pid);
    const [done, failed] = workload.count(await loader.ask("run", args, measureMs + 60_000));
    if (done === 0 || failed !== 0) throw new Error(`${workload.name}: ${done} done, ${failed} failed`);
    return ((cpuSeconds(node.child.pid) - before) / done) * 1e9;
  } finally {
    await loader.stop();
  }
}

/** MQTT 3.1.1 also acknowledges a publish that it refuses, which would be cheap. */
async function checkStored({ http }: Running, account: Account): Promise<void> {
  const url = `http://${http?.host}:${http?.port}/topics/load%2Fshop%2F0`;
  const answer = await fetch(url, { headers: { authorization: basic(account) } });
  if (!answer.ok) throw new Error(`the user's publishes made no topic: ${await answer.text()}`);
}

async function measurePair(workload: Workload, options: BenchOptions): Promise<[number, number]> {
  const [open, closed] = await Promise.all([jangada(undefined, options.old).start(), jangada().start()]);
  try {
    const administrator = await Administrator.first(closed.http);
    const account = await administrator.addUser("shop");
    for (const [at, filter] of FILTERS.entries()) {
      await administrator.grant("shop", ["read", "write"], filter);
      // V8 specialises the HTTP server of a node that has only ever seen one route, so the open node is managed too.
      if (open.http !== null) await post(open.http, "/topics", { name: `other/${at}` });
    }
    const both = (ms: number): Promise<[number, number]> =>
      Promise.all([
        costOf(workload, open, ms, workload.logsInAtBoth ? account : undefined),
        costOf(workload, closed, ms, account),
      ]);
    await both(WARM_UP_MS);
    const costs = await both(options.seconds * 1000);
    await checkStored(closed, account);
    return costs;
  } finally {
    await Promise.all([open.stop(), closed.stop()]);
  }
}

export async function runGrants(options: BenchOptions): Promise<Table> {
  const count = options.rounds * PAIRS_PER_ROUND;
  const rows: string[][] = [];
  for (const workload of WORKLOADS) {
    const pairs: [number, number][] = [];
    while (pairs.length < count) {
      const pair = await measurePair(workload, options);
      pairs.push(pair);
      console.log(`  ${workload.name}, open and with grants: ${pair.map(formatNumber).join(" and ")} ns`);
    }
    const { mean, error } = meanOf(pairs.map(([open, closed]) => 100 * (closed / open - 1)));
    rows.push([
      workload.name,
      formatNumber(median(pairs.map(([open]) => open))),
      formatNumber(median(pairs.map(([, closed]) => closed))),
      `${mean.toFixed(1)}%`,
      `${error.toFixed(1)}%`,
      formatPercent(GRANTS_TARGET),
    ]);
  }
  const open = options.old === undefined ? "open node" : "old build";
  return {
    title: "A user with ten grants, nanoseconds of processor time per publish",
    columns: ["load", open, "ten grants", "extra", "standard error", "target"],
    rows,
    notes: [
      `"extra" is the mean of ${count} pairs of nodes; a pair shares one core at the same time. The password is a generated one, sent with every HTTP request.`,
    ],
  };
}
