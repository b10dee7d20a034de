/** Tests backups on a real, small file system that they share with a running node. Mounting it needs root. */
import { randomBytes } from "node:crypto";
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished, type TestContext } from "vitest";
import { runCommand } from "../../../load/lib/commands.ts";
import { diskSpace } from "../../../src/store/file-system.ts";
import { testDirectory } from "../../support/cleanup.ts";
import { needsLinux } from "../../support/linux.ts";
import { run } from "../cli/in-process.ts";
import { nodeIn } from "./support.ts";

const MIB = 2 ** 20;
const DISK_MIB = 512;

async function nodeOnSmallDisk(context: TestContext, historyMib: number) {
  needsLinux(context, "tmpfs");
  context.skip(process.getuid?.() !== 0, "mounting a file system needs the rights of root");
  const disk = testDirectory("small-disk");
  await runCommand("mount", "-t", "tmpfs", "-o", `size=${DISK_MIB}m`, "jangada-small", disk);
  onTestFinished(async () => void (await runCommand("umount", "--lazy", disk)));
  const node = await nodeIn(join(disk, "data"), {
    retentionBytes: historyMib * MIB,
    explicitRetention: ["retentionBytes"],
    messageSegmentBytes: 4 * MIB,
    logSegmentBytes: 4 * MIB,
  });
  const storedMib = async (): Promise<number> =>
    ((await (await fetch(`${node.url}/topics/camera`)).json()) as { messages: number }).messages;
  const publish = async (mib: number): Promise<void> => {
    for (let count = 0; count < mib; count++) {
      const response = await fetch(`${node.url}/topics/camera/messages`, {
        method: "POST",
        body: randomBytes(MIB),
      });
      expect(response.status, await response.text()).toBe(201);
    }
  };
  return { disk, node, storedMib, publish };
}

it("nightly backups on the node's disk keep succeeding while the history grows to its limit", async (context) => {
  const { disk, node, storedMib, publish } = await nodeOnSmallDisk(context, 80);
  const folder = join(disk, "backups");
  const kept: number[] = [];
  for (const mib of [1, 1, 1, 1, 1, 1, 1, 10, 20, 20, 20]) {
    await publish(mib);
    const { code, stderr } = await run(["backup", folder, "--keep", "7", "--data-dir", node.dataDir]);
    expect(code, stderr).toBe(0);
    const sizes = readdirSync(folder).map((name) => statSync(join(folder, name)).size);
    expect(sizes.reduce((sum, bytes) => sum + bytes)).toBeLessThan((await diskSpace(disk))?.freeBytes ?? 0);
    kept.push(sizes.length);
  }
  expect(kept.slice(0, 7)).toEqual([1, 2, 3, 4, 5, 6, 7]);
  expect(kept.at(-1)).toBeLessThan(7);
  expect(await storedMib()).toBe(77);
}, 300_000);

it("a stalled backup does not make the node reject writes", async (context) => {
  const { node, storedMib, publish } = await nodeOnSmallDisk(context, 40);
  await publish(40);
  const response = await fetch(`${node.url}/backup`, { method: "POST" });
  for (let mib = 0; mib < DISK_MIB; mib += 32) {
    await publish(32);
    await expect.poll(storedMib, { timeout: 60_000 }).toBeLessThan(80);
  }
  await expect(response.arrayBuffer()).rejects.toThrow();
  expect(await (await fetch(`${node.url}/overview`)).text()).toContain("backup_failed");
}, 300_000);
