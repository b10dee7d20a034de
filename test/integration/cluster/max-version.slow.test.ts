/** Tests --max-cluster-version. `campaign upgrade` tests the rollback with the real releases. */
import { expect, it, vi } from "vitest";
import { ClusterVersions } from "../../../cluster/cluster-versions.ts";
import { ClusterVersionUpgrader } from "../../../src/replica/maintenance/cluster-version-upgrader.ts";
import {
  NEWEST_CLUSTER_VERSION,
  OLDEST_SERVING_VERSION,
} from "../../../src/state-machine/cluster-version.ts";
import { overviewAt, publishTo } from "../retention/support.ts";
import { GrownCluster } from "./grown-cluster.ts";

const HELD = OLDEST_SERVING_VERSION;
const LIMIT = `--max-cluster-version=${HELD}`;

it("--max-cluster-version on one member stops the cluster version from rising, but cannot lower it", async () => {
  const cluster = new GrownCluster();
  const version = async () => (await overviewAt(cluster.node(1).url)).behaviour;
  await cluster.start(1, LIMIT);
  await cluster.start(2, LIMIT, "--learner");
  const common = vi.spyOn(ClusterVersions.prototype, "common");
  await cluster.start(1);
  await expect.poll(() => common.mock.settledResults.map(({ value }) => value)).toContain(HELD);
  expect(await version()).toBe(HELD);

  await cluster.start(2, "--learner");
  await expect.poll(version).toBe(NEWEST_CLUSTER_VERSION);
  const late = await cluster.start(3, LIMIT, "--learner");
  expect(await publishTo(late.url, "a", "b")).toBe("stored");
  expect(cluster.warnings).toContainEqual(expect.stringContaining("already above --max-cluster-version"));
});

it("a single node that restarts without --max-cluster-version shows its first client the newest version", async () => {
  const cluster = new GrownCluster();
  expect((await overviewAt((await cluster.start(1, LIMIT)).url)).behaviour).toBe(HELD);
  expect((await overviewAt((await cluster.start(1)).url)).behaviour).toBe(NEWEST_CLUSTER_VERSION);
});

it("POST /cluster/check reports the next cluster version when an upgrade is about to happen", async () => {
  const cluster = new GrownCluster();
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: "{}" };
  const check = async () => (await fetch(`${cluster.node(1).url}/cluster/check`, request)).json();
  await cluster.start(1, LIMIT);
  await cluster.start(2, LIMIT, "--learner");
  // Disable the automatic upgrade. Otherwise the cluster version would rise a few seconds after the last restart.
  vi.spyOn(ClusterVersionUpgrader.prototype, "start").mockReturnValue();
  await cluster.start(1);
  expect(await check()).toMatchObject({ behaviour: HELD, nextBehaviour: HELD });

  await cluster.start(2, "--learner");
  await expect.poll(check).toMatchObject({ behaviour: HELD, nextBehaviour: NEWEST_CLUSTER_VERSION });
});

it("--max-cluster-version is reported as holding back the cluster version, until the member restarts without it", async () => {
  const cluster = new GrownCluster();
  const held = async () =>
    (await overviewAt(cluster.node(1).url)).problems.filter(({ kind }) => kind === "cluster_version_held");
  await cluster.start(1, LIMIT);
  const cause = expect.stringMatching(/^Node 1 holds .*--max-cluster-version/);
  await expect.poll(held).toMatchObject([{ severity: "warning", cause }]);
  await cluster.start(1);
  expect(await held()).toEqual([]);
});
