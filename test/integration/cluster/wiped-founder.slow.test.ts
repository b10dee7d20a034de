/** Tests restarting a cluster's first node, which the others joined, with the same command after it has lost its disk. */
import { rmSync } from "node:fs";
import { expect, it, vi } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { defaultConfig } from "../../../src/config/config.ts";
import { startNode } from "../../../src/node/node.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { publishTo } from "../retention/support.ts";
import { GrownCluster } from "./grown-cluster.ts";

it.each(["--peer-port", "--initial-cluster"])(
  "a cluster's first node, started with %s, refuses to create a second cluster after losing its disk",
  async (flag) => {
    const cluster = new GrownCluster();
    const flags = flag === "--peer-port" ? [] : [`${flag}=1=127.0.0.1:${await cluster.peerPort(1)}`];
    const first = await cluster.start(1, ...flags);
    await cluster.start(2);
    await first.close();
    await expect(cluster.start(1, ...flags)).rejects.toMatchObject({ code: "member_wiped" });
    // Start the node again, as a service manager would. It must still refuse, although its directory now has a log.
    await expect(cluster.start(1, ...flags)).rejects.toMatchObject({ code: "member_wiped" });

    await cluster.node(2).stop();
    const refusal = await cluster.start(1, ...flags).catch((error) => error);
    expect(refusal.code).toBe("member_wiped");
    rmSync(/delete (.*disputed)/.exec(refusal.message)![1]!);
    expect(await publishTo((await cluster.start(1, ...flags)).url, "a", "b")).toBe("stored");
  },
);

it("a single node keeps serving when a new cluster lists it by mistake", async () => {
  const cluster = new GrownCluster();
  const single = await cluster.start(1);
  const initialCluster = [
    { id: "1", peer: `127.0.0.1:${await cluster.peerPort(1)}` },
    { id: "2", peer: `127.0.0.1:${await freePort()}` },
  ];
  const config = {
    ...defaultConfig(),
    nodeId: "2",
    initialCluster,
    httpPort: 0,
    mqttPort: 0,
    dataDir: testDirectory("founder"),
  };
  const stopAsked = vi
    .waitUntil(() => cluster.warnings.includes("a node was refused at the peer port"), 60_000)
    .then(() => undefined);
  await expect(startNode(config, { logger: silentLogger, stopAsked })).rejects.toThrow(
    "stopped before it finished starting",
  );
  expect(await publishTo(single.url, "a", "b")).toBe("stored");
});
