/** Tests that a consumer's messages wait for a permission, and what they cost and show meanwhile. */
import { expect, it } from "vitest";
import { noise } from "../../../load/lib/noise.ts";
import { autoClose } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode } from "../../support/test-node.ts";
import { connectBridge, sideAt } from "../bridge/support.ts";
import { as, PASSWORD } from "../http/access/closed-host.ts";
import { Api, payloadsOf, receiptsOf } from "./api.ts";

const SMALL = { messageSegmentBytes: 200_000, retentionBytes: 500_000, sessionBacklogBytes: 500_000 };

/** Starts a node whose user `ann` may read `granted`. */
async function stage(granted: string, overrides: Parameters<typeof startTestNode>[0] = {}) {
  const node = await autoClose(startTestNode(overrides));
  const root = new Api(node.url, as("root"));
  await eventually(() =>
    root.do("POST /access/users", { name: "root", password: PASSWORD, groups: ["@admins"] }),
  );
  await root.do("POST /access/users", { name: "ann", password: PASSWORD });
  const add = (kind: "grants" | "deny", filter: string) =>
    root.do(`POST /access/${kind}`, { to: "ann", rights: ["read"], filter });
  const remove = (kind: "grants" | "deny", filter: string) =>
    root.do(`DELETE /access/${kind}?${new URLSearchParams({ to: "ann", rights: "read", filter })}`);
  await add("grants", granted);
  let rules = 0;
  /** Sets a rule, which also makes retention run. */
  const keep = (filter: string, last: number) =>
    root.do(`PUT /retention?filter=${encodeURIComponent(filter)}`, { last });
  const runRetention = () => keep("unrelated/#", ++rules);
  const stored = async (topic: string) => (await root.ask(`GET /topic?topic=${topic}`)).json.messages ?? 0;
  const problems = async () =>
    (await root.do("GET /overview")).problems.map(({ kind }: { kind: string }) => kind);
  return { root, ann: new Api(node.url, as("ann")), add, remove, keep, runRetention, stored, problems };
}

it("a denied topic outlasts its retention and is counted apart, while the others go on and are trimmed", async () => {
  const { root, ann, add, remove, keep, runRetention, stored, problems } = await stage("trucks/#");
  await keep("trucks/#", 1);
  await root.add("trucks", { as: "ann", order: "topic" });
  await root.publish("trucks/stolen", "1");
  await add("deny", "trucks/stolen");
  const [id] = await root.publish("trucks/stolen", "2", "3");
  await root.publish("trucks/other", "a", "b");
  await root.shows("trucks", { state: "active", lag: 2, withheld: 3 });
  expect(payloadsOf(await ann.drain("trucks"))).toEqual(["a", "b"]);

  await runRetention();
  await expect.poll(() => stored("trucks/other")).toBe(1);
  expect(await stored("trucks/stolen")).toBe(3);
  expect((await problems()).join()).not.toMatch(/consumer|backlog/);
  await expect
    .poll(() => root.text("/metrics"))
    .toContain('jangada_consumer_withheld_messages{consumer="trucks"} 3\n');
  expect(await root.text(`/trace?id=${id}`)).toMatch(/"pending".*It waits until/);

  await remove("deny", "trucks/stolen");
  expect(await ann.drain("trucks")).toMatchObject(
    ["1", "2", "3"].map((payload) => ({ payload, attempt: 1 })),
  );
  expect(await root.show("trucks")).not.toHaveProperty("withheld");
});

it.each([
  ["was never granted", "jobs/mine", ""],
  ["is denied", "jobs/#", "jobs/big"],
  ["is all that the user could read", "jobs/big", "jobs/big"],
])("a topic that %s does not fill the backlog until publishes are refused", async (_, granted, denied) => {
  const { root, ann, add, runRetention, stored, problems } = await stage(granted, SMALL);
  await root.add("jobs", { as: "ann" });
  if (denied !== "") await add("deny", denied);
  await root.publish("jobs/mine", "1");
  await root.publish("jobs/big", ...Array.from({ length: 40 }, () => noise(64_000)));
  await runRetention();
  await expect.poll(() => stored("jobs/big")).toBeLessThan(25);
  await root.publish("jobs/mine", "2");
  expect(await problems()).not.toContain("backlog_refusing");
  expect((await root.show("jobs")).withheld).toBeGreaterThan(0);
  if (granted !== denied) expect(payloadsOf(await ann.drain("jobs"))).toEqual(["1", "2"]);
});

it("a worker with a deny rule gets the other jobs, and cannot complete a denied one", async () => {
  const { root, ann, add, remove } = await stage("jobs/#");
  await root.add("jobs", { workers: ["ann"] });
  await root.publish("jobs/x", "early");
  const [early] = receiptsOf(await ann.pull("jobs"));
  await add("deny", "jobs/x");
  const done = [{ consumer: "jobs", receipt: early }];
  expect((await ann.ask("POST /transactions", { done })).outcome).toBe("lease_lost");
  expect(await ann.ack("jobs", { done: [early] })).toEqual([early]);

  await root.publishMany("jobs/x", 1_000);
  await root.publish("jobs/y", "other");
  expect(payloadsOf(await ann.drain("jobs"))).toEqual(["other"]);
  await root.shows("jobs", { lag: 0, withheld: 1_001 });
  const pulled = ann.pull("jobs", "max=1&wait=60");
  await root.shows("jobs", { waitingPulls: 1 });
  await remove("deny", "jobs/x");
  expect(await pulled).toMatchObject([{ payload: "early", attempt: 1 }]);
});

it("a bridge forwards what waited, in order, when a revoked grant returns", async () => {
  const { root, add, remove } = await stage("site/#");
  const remote = await autoClose(startTestNode());
  const to = `mqtt://127.0.0.1:${remote.mqttPort}`;
  const far = await sideAt(to, "site/#");
  await connectBridge(root, "site", { to, as: "ann" });
  await remove("grants", "site/#");
  await root.publish("site/b", "1");
  await add("grants", "site/a");
  await root.publish("site/b", "2");
  await root.publish("site/a", "3");
  await expect.poll(() => far.heard).toEqual(["site/a 3"]);
  await root.shows("site", { lag: 0, withheld: 2 });
  await add("grants", "site/b");
  await expect.poll(() => far.heard).toEqual(["site/a 3", "site/b 1", "site/b 2"]);
});
