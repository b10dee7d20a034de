/** Tests how a node sums its workers' statistics, including those of slow, frozen and dead workers. */
import { expect, it } from "vitest";
import { createMetrics } from "../../../src/base/runtime/metrics.ts";
import type { NodeLinks } from "../../../src/replica/peers/node-query.ts";
import { silenceProblems } from "../../../src/services/overview/health/problems.ts";
import { NodeMetrics } from "../../../src/services/overview/metrics/node-metrics.ts";
import { type ProcessStats, WorkerTally } from "../../../src/services/overview/statistics/worker-tally.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function stage() {
  const clock = new ManualClock();
  const running = new Set<string>();
  const frozen = new Set<string>();
  const asked: string[] = [];
  const answers = new Map<string, (question: unknown) => Promise<unknown>>();
  const linksOf = (self: string): NodeLinks => ({
    self: () => self,
    nodes: () => ["1", "edge-host-tag", "worker-2-1-tag", ...running],
    serve: (_name, answer) => void answers.set(self, answer),
    async ask(node, _name, question) {
      asked.push(node);
      if (frozen.has(node)) await new Promise(() => undefined);
      return JSON.parse(JSON.stringify(await answers.get(node)?.(question)));
    },
  });
  const tallyAt = (self: string, read: () => ProcessStats) =>
    new WorkerTally({ links: linksOf(self), clock, name: "figures", read: async () => read() });
  const worker = (name: string, sent: number) => {
    running.add(name);
    tallyAt(name, () => ({ counters: { sent }, gauges: { clients: 1 } }));
  };
  return {
    clock,
    running,
    frozen,
    asked,
    linksOf,
    worker,
    node: tallyAt("1", () => ({ counters: {}, gauges: {} })),
  };
}

it("a node without worker processes sends no query for their statistics", async () => {
  const { node, asked } = stage();
  expect([await node.gather(), asked]).toEqual([null, []]);
});

it("a dead worker process still counts in the node's counters, but not in its gauges", async () => {
  const { node, worker, running } = stage();
  for (let life = 1; life <= 50; life += 1) {
    running.clear();
    worker(`worker-1-1-tag${life}`, 10);
    expect(await node.gather()).toEqual({ counters: { sent: 10 * life }, gauges: { clients: 1 } });
  }
});

it("a frozen worker process contributes its last known statistics, and is not counted twice when it recovers", async () => {
  const { node, worker, running, frozen, clock } = stage();
  const name = "worker-1-1-tag";
  worker(name, 10);
  await node.gather();
  frozen.add(name);
  const late = node.gather();
  clock.advance(1_000);
  expect(await late).toEqual({ counters: { sent: 10 }, gauges: { clients: 1 } });
  running.clear();
  expect(await node.gather()).toEqual({ counters: { sent: 10 }, gauges: {} });
  frozen.clear();
  worker(name, 12);
  expect(await node.gather()).toEqual({ counters: { sent: 12 }, gauges: { clients: 1 } });
});

it("a node combines each metric with its worker processes' values as a sum, a maximum or its own value alone", async () => {
  const { clock, linksOf, running } = stage();
  const processOf = (name: string, value: number) => {
    const metrics = createMetrics();
    const users = Array.from({ length: 100 }, (_, at) => [`${name} ${at}`, 1] as const);
    metrics.gauges("user_connections", "Users", "user", () => [...users, ['a "b" 1\n# HELP c', value]]);
    metrics.gauges("lag_messages", "Lag", "reader", () => [["connection", value]]);
    metrics.gauge("topics", "Topics", () => value);
    metrics.totals("wills", "Wills", "outcome", () => [["published", value]]);
    metrics.deliverySeconds.observe(value);
    if (name !== "1") metrics.protocol("mqtt").refused("kicked");
    running.add(name);
    return new NodeMetrics(metrics, linksOf(name), clock);
  };
  const node = processOf("1", 1);
  processOf("worker-1-1-tag", 4);
  processOf("worker-1-2-tag", 2);
  const lines = (await node.expose()).text.split("\n");
  for (const line of [
    'jangada_user_connections{user="a \\"b\\" 1\\n# HELP c"} 7',
    'jangada_lag_messages{reader="connection"} 4',
    "jangada_topics 1",
    'jangada_wills_total{outcome="published"} 1',
    'jangada_delivery_seconds_bucket{le="2"} 2',
    "jangada_delivery_seconds_sum 7",
    'jangada_refused_total{edge="mqtt",code="kicked"} 2',
  ])
    expect(lines).toContain(line);
  expect(lines.filter((line) => line.startsWith("jangada_user_connections"))).toHaveLength(100);
});

it("an unresponsive worker process is reported as a problem, unless its whole node is unresponsive", () => {
  const problems = [...silenceProblems(["worker-1-1-tag", "2", "worker-2-1-tag"])];
  expect(problems).toMatchObject([{ kind: "worker_silent", node: "1" }]);
});
