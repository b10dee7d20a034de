/** A node that looks well serves, and one that cannot serve says so. All times are those of the cluster's stepped clock. */
import { describe, expect, it } from "vitest";
import { Api, payloadsOf } from "../consumers/api.js";
import { SteppedCluster } from "./stepped-cluster.js";

describe("a pull that waits gets the next job", () => {
  it.each([
    ["a member", 5_000],
    ["an edge", 12_500],
  ])("at %s that was counted as down", async (kind, cutMs) => {
    const cluster = await SteppedCluster.start();
    const [leader, follower] = await cluster.byRole();
    const node = kind === "an edge" ? await cluster.edge() : follower;
    const api = new Api(leader.url, {});
    await cluster.during(api.add("jobs"));
    const pulled = new Api(node.url, {}).pull("jobs", "wait=60");
    await cluster.pass(1_000);
    cluster.cut(node);
    await cluster.pass(cutMs);
    await cluster.during(api.publish("jobs/a", "1"));
    expect(await cluster.during(api.show("jobs"))).toMatchObject({ open: 0, waitingPulls: 0 });
    cluster.heal();
    expect(payloadsOf(await cluster.during(pulled))).toEqual(["1"]);
  });
});
