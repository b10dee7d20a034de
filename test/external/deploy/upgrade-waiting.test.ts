/** Tests, against real releases, that this build waits below the oldest serving version, and when it stops waiting. */
import { readFileSync } from "node:fs";
import { expect, it, onTestFinished } from "vitest";
import { BuildTestbed } from "../../../load/lib/build-testbed.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { askOnce } from "../../../load/lib/http-client.ts";
import { builtFile } from "../../../load/lib/paths.ts";
import { builtCheckout, LAST_RELEASE, programOf } from "../../../load/lib/releases.ts";
import { accepts } from "../../../load/lib/support.ts";
import {
  NEWEST_CLUSTER_VERSION,
  OLDEST_SERVING_VERSION,
} from "../../../src/state-machine/cluster-version.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { OldCluster } from "./old-data/old-cluster.ts";
import { Site, SLOWLY } from "./old-data/site.ts";

const CURRENT = builtFile("jangada.js");
const ADVICE = /at cluster version 1[01].*stop all members.*release 2\.0\.0/;

const versionAt = (node: ClusterNode): Promise<number> => node.metric("jangada_behaviour");

/** Starts a node of this build, and checks that it says why it waits, is alive, and serves nothing. */
async function startWaiting(testbed: BuildTestbed, node: ClusterNode) {
  testbed.give(node.id, CURRENT);
  const child = await node.spawn();
  onTestFinished(async () => void (await child.stop("SIGKILL")));
  const get = (path: string) => askOnce(node.http, "GET", path);
  await expect
    .poll(() => get("/readyz"), SLOWLY)
    .toEqual({ status: 503, body: expect.stringMatching(ADVICE) });
  await expect.poll(() => readFileSync(node.place.logFile, "utf8"), SLOWLY).toMatch(ADVICE);
  expect((await get("/healthz")).status).toBe(200);
  expect((await get("/topics")).status).toBe(503);
  expect(await accepts(node.mqtt.port)).toBe(false);
  return child;
}

it.each(["1.2.0", "1.3.0"])(
  "a member waits among those of %s, and a majority of this build opens the data without the third",
  async (release) => {
    const old = await OldCluster.start(release);
    const { cluster, testbed } = old;
    await old.writeFeatures("first");
    const first = await cluster.follower();
    await first.kill();
    const waiting = await startWaiting(testbed, first);
    await old.writeFeatures("second");
    expect((await askOnce(first.http, "GET", "/readyz")).status).toBe(503);
    await waiting.stop("SIGTERM");
    await cluster.close();

    const [second, third] = cluster.nodes.filter((node) => node !== first) as [ClusterNode, ClusterNode];
    for (const { id } of cluster.nodes) testbed.give(id, CURRENT);
    await Promise.all([first.start(), second.start()]);
    expect(await versionAt(first)).toBe(OLDEST_SERVING_VERSION);
    await old.checkFeatures([first, second]);

    // The third member's checkpoint is below the cluster's version, and a new member replays the log from version 1.
    await third.start();
    await expect.poll(() => versionAt(third), SLOWLY).toBe(NEWEST_CLUSTER_VERSION);
    await old.checkFeatures([third]);
    testbed.give(cluster.nodes.length + 1, CURRENT);
    await old.siteOf(await cluster.add()).publish("joined", "yes");
  },
);

it("members of 1.3.0 keep serving while a waiting member leads them, and that member can go back", async () => {
  const old = programOf(await builtCheckout("1.3.0"));
  const testbed = new BuildTestbed(testDirectory("led"), old);
  const cluster = await autoClose(Cluster.start({ size: 3, testbed }));
  const first = await cluster.follower();
  await first.stop();
  const waiting = await startWaiting(testbed, first);
  const site = new Site(await cluster.leader(), undefined);
  await site.json("POST", "/cluster/leader", { id: String(first.id) });
  await site.publish("a", "meanwhile");
  await waiting.stop("SIGTERM");
  testbed.give(first.id, old);
  await first.start();
  expect(await new Site(first, undefined).payloads("a")).toEqual(["meanwhile"]);
});

it("a new member of this build waits beside a node of 1.3.0, which keeps serving", async () => {
  const testbed = new BuildTestbed(testDirectory("joined"), programOf(await builtCheckout("1.3.0")));
  const cluster = await autoClose(Cluster.start({ size: 1, testbed }));
  const site = new Site(cluster.node(1), undefined);
  await startWaiting(testbed, new ClusterNode(2, await testbed.place(2), ["--join", site.url]));
  await site.publish("a", "meanwhile");
});

it("a cluster that is held at version 11 is upgraded on 2.0.0, even if a member of this build already waits", async () => {
  const last = programOf(await builtCheckout("2.0.0"));
  const testbed = new BuildTestbed(testDirectory("held"), last);
  for (const id of [1, 2, 3]) testbed.give(id, last, ["--max-cluster-version", "11"]);
  const cluster = await autoClose(Cluster.start({ size: 3, testbed }));
  await new Site(cluster.node(1), undefined).publish("a", "before");

  const first = await cluster.follower();
  await first.stop();
  testbed.give(first.id, CURRENT, ["--max-cluster-version", "11"]);
  await expect(first.start()).rejects.toThrow(/Upgrading from an older cluster version/);
  await startWaiting(testbed, first);
  for (const node of cluster.running) {
    await node.stop();
    testbed.give(node.id, last);
    await node.start();
  }
  await expect.poll(() => new Site(first, undefined).payloads("a"), SLOWLY).toEqual(["before"]);
  expect(await versionAt(first)).toBe(OLDEST_SERVING_VERSION);
});

it.each([[[1]], [[1, 2]]])(
  "a new cluster starts with this build on the members %j, and the last release on the rest",
  async (ids) => {
    const testbed = new BuildTestbed(testDirectory("mixed"), programOf(await builtCheckout(LAST_RELEASE)));
    for (const id of ids) testbed.give(id, CURRENT);
    const cluster = await autoClose(Cluster.start({ size: 3, testbed }));
    for (const node of cluster.nodes) await new Site(node, undefined).publish("a", String(node.id));
    expect(await versionAt(cluster.node(1))).toBe(OLDEST_SERVING_VERSION);
  },
);
