/** Tests that this build opens the data directories and the backup of every release, with all features' data. */
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { runCommand } from "../../../load/lib/commands.ts";
import { BATCH_BODY } from "../../../load/lib/consumer-api.ts";
import { builtFile } from "../../../load/lib/paths.ts";
import { builtCheckout, programOf, RELEASES } from "../../../load/lib/releases.ts";
import { startServer } from "../../../load/lib/server.ts";
import { limits } from "../../../src/base/limits/limits.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { OldCluster, positionOf, VERSIONS } from "./old-data/old-cluster.ts";
import { Site, SLOWLY } from "./old-data/site.ts";

const CURRENT = builtFile("jangada.js");
/** The lowest value of `--snapshot-log-bytes`. */
const SNAPSHOT_LOG_BYTES = 1024 * 1024;

it("every release is tested", () => {
  expect([...VERSIONS.keys()]).toEqual(expect.arrayContaining([...RELEASES.keys()]));
});

it.each([...VERSIONS.keys()])(
  "a killed cluster of %s and its backup open with all their data",
  async (release) => {
    const old = await OldCluster.start(release);
    const { cluster, testbed } = old;

    // A node takes a snapshot at startup if its log has twice the size at which one is due.
    const leader = old.siteOf(await cluster.leader());
    for (let count = 0; count < 4; count += 1)
      await leader.publish("filler", "x".repeat(SNAPSHOT_LOG_BYTES / 2));

    // The first member to be killed gets the later rounds from a peer, so this build applies their log entries.
    await old.writeFeatures("first");
    const lagging = await cluster.follower();
    await lagging.kill();
    await old.writeFeatures("second");
    if (old.hasBackups) await old.backUp(await cluster.follower());
    await old.writeFeatures("third");
    const backup = old.hasBackups ? await old.backUp(await cluster.leader()) : null;
    const acknowledged = await old.killLastTwo();

    const positions = await Promise.all(cluster.nodes.map(positionOf));
    expect(new Set(positions.map(({ checkpoint }) => checkpoint)).size, "different checkpoints").toBe(3);
    expect(new Set(positions.map(({ logEnd }) => logEnd)).size, "different ends of the logs").toBe(3);

    // Alone, the lagging member stays at the old cluster version. It writes a checkpoint there with this build, from
    // which it later has to continue with the old entries.
    testbed.give(lagging.id, CURRENT, ["--snapshot-log-bytes", String(SNAPSHOT_LOG_BYTES)]);
    const alone = await lagging.spawn();
    await alone
      .waitForLine((line) => line.includes("snapshot taken") || undefined, SLOWLY.timeout, "a snapshot")
      .finally(() => alone.stop("SIGKILL"));

    for (const { id } of cluster.nodes) testbed.give(id, CURRENT);
    await Promise.all(cluster.nodes.map((member) => member.start()));
    const sites = cluster.nodes.map((member) => old.siteOf(member));
    // Some checks use what only the newest cluster version can do with old data.
    for (const site of sites) {
      const version = async () => (await site.json("GET", "/overview")).behaviour;
      await expect.poll(version, SLOWLY).toBe(NEWEST_CLUSTER_VERSION);
    }
    await old.checkFeatures(cluster.nodes);
    const uncommitted = await sites[0]!.history("uncommitted");
    for (const site of sites) {
      expect(await site.payloads("last")).toEqual(acknowledged);
      expect(await site.history("uncommitted")).toEqual(uncommitted);
    }
    await cluster.close();
    if (backup === null) return;

    const dataDir = join(testDirectory("restored"), "data");
    await runCommand(process.execPath, CURRENT, "restore", backup, "--data-dir", dataDir);
    const restored = await startServer({ dataDir, readyTimeoutMs: 120_000 });
    onTestFinished(async () => void (await restored.child.stop("SIGKILL")));
    await old.checkRestored(restored);
  },
);

it.each([
  ["1.3.0", "SIGTERM", []],
  ["2.0.0", "SIGKILL", ["--max-cluster-version", "11"]],
] as const)(
  "a node of %s at cluster version 11 opens after %s, and delivers a shared subscription's long queue",
  async (release, signal, flags) => {
    const dataDir = join(testDirectory("queue"), "data");
    const start = async (program: string, ...flags: string[]) => {
      const server = await startServer({ dataDir, program, flags, readyTimeoutMs: SLOWLY.timeout });
      onTestFinished(async () => void (await server.child.stop("SIGKILL")));
      return { child: server.child, site: new Site(server, undefined) };
    };
    // At that version the whole queue is in memory, where this build keeps only a window of it.
    const jobs = Array.from({ length: 2 * limits.sharedWindowMax }, (_, at) => String(at));
    const old = await start(programOf(await builtCheckout(release)), ...flags);
    const worker = await old.site.connect("worker");
    await worker.subscribe("$share/workers/jobs");
    await worker.disconnect();
    for (let at = 0; at < jobs.length; at += 1_000)
      await old.site.publish("jobs", jobs.slice(at, at + 1_000).join("\n"), "", BATCH_BODY);
    await old.child.stop(signal);

    const { site } = await start(CURRENT);
    await site.publish("jobs", "new");
    expect(await (await site.connect("worker")).take(jobs.length + 1)).toEqual([...jobs, "new"]);
  },
);
