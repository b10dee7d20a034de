/** Tests what a node keeps under its default retention settings. */
import { statfs } from "node:fs/promises";
import { expect, it, onTestFinished } from "vitest";
import { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { noise } from "../../../load/lib/noise.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { WallClocks } from "../../../load/lib/wall-clocks.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { startTestNode } from "../../support/test-node.ts";
import { run } from "../cli/in-process.ts";
import { Api } from "../consumers/api.ts";
import { overviewAt, payloadsOf, putRule } from "./support.ts";

const HOUR_MS = 3_600_000;
const GIB = 2 ** 30;

it("meter readings are still there when a node starts 26 hours later, and a year later", async () => {
  const directory = testDirectory("defaults");
  const clocks = new WallClocks(directory);
  const node = new ClusterNode(1, await new LoopbackTestbed(directory).place(1), [], clocks.nodeArgs);
  onTestFinished(() => node.kill());
  const api = new Api(`http://${node.http.host}:${node.http.port}`);
  await node.start();
  await api.publishMany("meter", 48);

  for (const hours of [26, 365 * 24]) {
    await node.kill();
    clocks.set(hours * HOUR_MS);
    await node.start();
    expect(await payloadsOf(api.url, "meter")).toHaveLength(48);
    expect((await overviewAt(api.url)).problems.map(({ kind }) => kind)).not.toContain("removal_postponed");
  }
  const { reachMs } = (await api.do("GET /retention")).history;
  expect(reachMs).toBeGreaterThanOrEqual(364 * 24 * HOUR_MS);
});

it("the size limit is a fifth of the disk, and a rule without a budget is limited by the disk alone", async () => {
  const node = await autoClose(startTestNode());
  const api = new Api(node.url);
  const { blocks, bavail, bsize } = await statfs(node.dataDir);
  await putRule(node.url, "other/#", { last: 1 });

  const { defaults } = await api.do("GET /retention");
  expect(defaults).toMatchObject({ ageMs: null, automatic: true });
  expect(defaults.bytes / Math.max(GIB, (blocks * bsize) / 5)).toBeCloseTo(1, 1);
  expect((await api.do("PUT /retention?filter=audit/%23", { age: "forever" })).warnings).toEqual([]);
  await eventually(async () => {
    const limitOf = async (topic: string) => (await api.do(`GET /retention/why?topic=${topic}`)).nodeBytes;
    const [unlimited, plain] = [await limitOf("audit/a"), await limitOf("plain")];
    // On a disk that is mostly full, the free space allows no more than the size limit does.
    if (bavail > 0.4 * blocks) expect(unlimited).toBeGreaterThan(plain);
    else expect(unlimited).toBeGreaterThanOrEqual(plain);
  });
});

it("doctor says how much history the node has, and how long the space lasts", async () => {
  const node = await autoClose(startTestNode({ retentionBytes: GIB }));
  const api = new Api(node.url);
  await api.do("GET /retention");
  await api.publish("camera", noise(500_000), noise(500_000));

  await eventually(async () => expect((await api.do("GET /retention")).history.bytesPerDay).not.toBeNull());
  const { usedBytes, limitBytes, bytesPerDay, fullInMs } = (await api.do("GET /retention")).history;
  expect(usedBytes / 1_000_000).toBeCloseTo(1, 1);
  expect((bytesPerDay * fullInMs) / (24 * HOUR_MS) / (limitBytes - usedBytes)).toBeCloseTo(1, 2);
  expect(String((await run(["doctor", "--url", node.url])).stdout)).toMatch(
    /The history takes 97\d.* KiB\. Topics without a rule use .* of 1 GiB\. .* a day, the space lasts /,
  );
});
