/** Tests that a new node supports every feature as soon as it reports that it is ready. */
import { expect, it, vi } from "vitest";
import { ClusterVersions } from "../../../cluster/cluster-versions.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { autoClose } from "../../support/cleanup.ts";
import { startTestNode } from "../../support/test-node.ts";
import { overviewAt } from "../retention/support.ts";

it("a new node becomes ready only at the newest cluster version, even if a member is slow to report its own", async () => {
  const limits = vi.spyOn(ClusterVersions.prototype, "limits").mockResolvedValueOnce(new Map([["1", null]]));
  const node = await autoClose(startTestNode().finally(() => limits.mockRestore()));
  expect((await overviewAt(node.url)).behaviour).toBe(NEWEST_CLUSTER_VERSION);
});
