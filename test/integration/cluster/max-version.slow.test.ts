/** Tests --max-cluster-version. `campaign upgrade` tests the rollback with the real releases. */
import { expect, it, vi } from "vitest";
import { ClusterVersions } from "../../../cluster/cluster-versions.ts";
import { ClusterVersionUpgrader } from "../../../src/replica/maintenance/cluster-version-upgrader.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { overviewAt, publishTo } from "../retention/support.ts";
import { GrownCluster } from "./grown-cluster.ts";

const LIMIT = "--max-cluster-version=11";

it("--max-cluster-version on one member stops the cluster version from rising, but cannot lower it", async () => {
  const cluster = new GrownCluster();
  const version = async () => (await overviewAt(cluster.node(1).url)).behaviour;
  await cluster.start(1, LIMIT);
  await cluster.start(2, LIMIT, "--learner");
  const common = vi.spyOn(ClusterVersions.prototype, "common");
  await cluster.start(1);
  await expect.poll(() => common.mock.settledResults.map(({ value }) => value)).toContain(11);
  expect(await version()).toBe(11);

  await cluster.start(2, "--learner");
  await expect.poll(version).toBe(NEWEST_CLUSTER_VERSION);
  const late = await cluster.start(3, LIMIT, "--learner");
  expect(await publishTo(late.url, "a", "b")).toBe("stored");
  expect(cluster.warnings).toContainEqual(expect.stringContaining("already above --max-cluster-version"));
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
  expect(await check()).toMatchObject({ behaviour: 11, nextBehaviour: 11 });

  await cluster.start(2, "--learner");
  await expect.poll(check).toMatchObject({ behaviour: 11, nextBehaviour: NEWEST_CLUSTER_VERSION });
});
