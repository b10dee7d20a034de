/** Tests that retention keeps a consumer's unfinished jobs and dead letters, up to the size limit that also applies to sessions. */

import { afterEach, expect, it } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import { eventually } from "../../support/eventually.ts";
import { ageMessages } from "../../support/log-time.ts";
import { startTestNode, type TestNode } from "../../support/test-node.ts";
import { Api, payloadsOf } from "./api.ts";

let node: TestNode;
afterEach(() => node.close());

/** Restarts the node, because it runs retention when it starts. */
async function restarted(overrides: Parameters<typeof startTestNode>[0]): Promise<Api> {
  if (overrides?.retentionAgeMs !== undefined) await ageMessages(node, overrides.retentionAgeMs);
  await node.stop();
  node = await startTestNode({ ...overrides, dataDir: node.dataDir });
  const api = new Api(node.url);
  // After a restart with stricter settings, retention waits before it removes anything. This request ends that wait.
  return (await api.do("POST /retention/apply")).members.length > 0 ? restarted(overrides) : api;
}

it("retention keeps an expired job until it is done, and a dead letter until it is requeued", async () => {
  node = await startTestNode();
  let api = new Api(node.url);
  const kept = (topics: readonly string[]) =>
    Promise.all(topics.map(async (topic) => (await api.ask(`GET /topic?topic=${topic}`)).json.messages ?? 0));
  await api.add("jobs");
  await api.bury("jobs", "poison");
  await api.publish("other", "1");
  await api.publish("jobs/a", "1", "2");

  api = await restarted({ retentionAgeMs: 1 });
  expect(await kept(["jobs/a", "$dead/jobs", "jobs/x", "other"])).toEqual([2, 1, 0, 0]);
  await api.do("POST /consumers/jobs/redrive");
  expect(payloadsOf(await api.drain("jobs")).sort()).toEqual(["1", "2", "poison"]);

  api = await restarted({ retentionAgeMs: 1 });
  expect(await kept(["jobs/a", "$dead/jobs"])).toEqual([0, 0]);
});

it("when the backlog of a consumer that is set to drop is full, the oldest jobs are removed and reported as lost", async () => {
  const small = { messageSegmentBytes: 200_000, retentionBytes: 500_000 };
  node = await startTestNode(small);
  let api = new Api(node.url);
  await eventually(() => api.add("jobs", { whenFull: "drop" }));
  const payloads = Array.from({ length: 40 }, (_, at) => `${at} ${noise(64_000)}`);
  await api.publish("jobs/a", ...payloads);

  api = await restarted({ ...small, sessionBacklogBytes: 500_000 });
  const received = payloadsOf(await api.drain("jobs")).map(Number.parseFloat);
  const lost = payloads.length - received.length;
  expect(lost).toBeGreaterThan(0);
  expect(received).toEqual(payloads.slice(lost).map(Number.parseFloat));
  await api.shows("jobs", { lag: 0, lost });
  expect((await api.do("GET /overview")).problems).toContainEqual(
    expect.objectContaining({ kind: "consumer_lost", severity: "critical", subject: "jobs" }),
  );
  expect(await api.text("/metrics")).toContain(`jangada_consumer_lost_total{consumer="jobs"} ${lost}\n`);
});
