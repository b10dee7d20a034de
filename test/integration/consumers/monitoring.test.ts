/** Tests how consumers are shown in the cluster overview, the metrics and `jangada top`. */

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { afterAll, beforeAll, expect, it } from "vitest";
import { consumerTable } from "../../../src/cli/top/overview-text.ts";
import { type OverviewReport, shapes } from "../../../src/services/overview/base/report.ts";
import { CONSUMERS_IN_METRICS } from "../../../src/services/overview/metrics/consumer-metrics.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api, receiptsOf } from "./api.ts";

/** A webhook endpoint that responds with the status in its path. */
const endpoint = createServer((request, response) => response.writeHead(Number(request.url?.slice(1))).end());
let node: TestNode;
let api: Api;

beforeAll(async () => {
  node = await startTestNode();
  api = new Api(node.url);
  await once(endpoint.listen(0, "127.0.0.1"), "listening");
  const base = `http://127.0.0.1:${(endpoint.address() as AddressInfo).port}`;
  for (const name of ["idle", "slow", "failing"]) await api.add(name);
  await api.add("down", { to: `${base}/503` });
  await api.add("gone", { to: `${base}/410` });
  await api.publishMany("slow/a", 1_500);
  const [done, retry] = receiptsOf(await api.pull("slow", "max=5"));
  await api.ack("slow", { done: [done], retry: [{ receipt: retry, afterSeconds: 600 }] });
  await api.bury("failing", "1", "2");
  for (const name of ["down", "gone"]) await api.publish(`${name}/a`, "1");
  await api.shows("down", { state: "down" });
  await api.shows("gone", { state: "paused" });
});

afterAll(async () => {
  await node.close();
  endpoint.close();
});

const overview = async (): Promise<OverviewReport> => shapes.overview.parse(await api.do("GET /overview"));
const problemsOf = ({ problems }: OverviewReport) =>
  problems.filter(({ kind, node }) => node === null && kind !== "ceiling");

it("the overview gives a cause and a remedy for each consumer problem", async () => {
  const problem = (kind: string, subject: string, cause: RegExp, remedy: string) => ({
    kind,
    subject,
    cause: expect.stringMatching(cause),
    remedy: expect.stringContaining(remedy),
  });
  expect(problemsOf(await overview())).toMatchObject([
    problem("endpoint_down", "down", /1 message behind.*503/, "Repair the endpoint"),
    problem("consumer_paused", "gone", /410/, "`jangada consumer resume gone`"),
    {
      ...problem("dead_letters", "failing", /2 dead letters/, "`jangada consumer redrive failing`"),
      topics: ["$dead/failing"],
    },
    problem("slow_consumer", "slow", /1,?499 messages behind/, "Start more workers"),
  ]);
});

it("the overview lists unhealthy consumers first", async () => {
  const { consumers } = await overview();
  expect(consumers.map(({ name }) => name)).toEqual(["down", "gone", "failing", "slow", "idle"]);
  expect(consumerTable(consumers.slice(2, 4)).split("\n")).toEqual([
    " lag  open  dead   state  consumer",
    "   0     0     2  active  failing",
    "1499     3     0  active  slow",
    "",
    "",
  ]);
});

it("the metrics have each consumer's lag, counts and state", async () => {
  expect((await api.text("/metrics")).split("\n")).toEqual(
    expect.arrayContaining([
      'jangada_consumer_lag_messages{consumer="slow"} 1499',
      'jangada_consumer_lag_messages{consumer="idle"} 0',
      'jangada_consumer_open_messages{consumer="slow"} 3',
      'jangada_consumer_done_total{consumer="slow"} 1',
      'jangada_consumer_retried_total{consumer="slow"} 1',
      'jangada_consumer_dead_messages{consumer="failing"} 2',
      'jangada_consumer_dead_lettered_total{consumer="failing"} 2',
      'jangada_consumer_down{consumer="down"} 1',
      'jangada_consumer_paused{consumer="gone"} 1',
      'jangada_consumer_unauthorized{consumer="gone"} 0',
      'jangada_consumers{state="active"} 3',
    ]),
  );
});

it("with many consumers, metric series and problems are capped, and unhealthy consumers are included", async () => {
  const names = Array.from({ length: CONSUMERS_IN_METRICS }, (_, at) => `many-${at}`);
  await Promise.all(names.map((name) => api.add(name)));
  const paused = ["newest", ...names.slice(0, 6)];
  await api.add("newest");
  await Promise.all(paused.map((name) => api.do(`PATCH /consumers/${name}`, { paused: true })));
  const series = (await api.text("/metrics")).match(/^jangada_consumer_paused\{.*/gm);
  expect(series).toHaveLength(CONSUMERS_IN_METRICS);
  expect(series).toContain('jangada_consumer_paused{consumer="newest"} 1');
  const found = problemsOf(await overview()).filter(({ kind }) => kind === "consumer_paused");
  expect([found.length, found.at(-1)?.cause]).toEqual([5, expect.stringContaining("3 more consumers")]);
});

it("a consumer's lag includes the messages that wait for an earlier job of their topic", async () => {
  const own = new Api((await autoClose(startTestNode())).url);
  await own.add("ordered", { order: "topic" });
  await own.publishMany("ordered/a", 3_000);
  await own.publish("ordered/b", "1");
  await own.pull("ordered", "max=1");
  expect(receiptsOf(await own.pull("ordered", "max=1&wait=30"))).toHaveLength(1);
  expect(await own.text("/metrics")).toContain('jangada_consumer_lag_messages{consumer="ordered"} 3001');
});
