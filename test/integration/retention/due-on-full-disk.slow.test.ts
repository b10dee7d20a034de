/** Tests a real node whose disk fills up while delayed messages wait. A preloaded module fakes the full disk. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { ClusterNode } from "../../../load/lib/cluster-node.ts";
import { askOnce } from "../../../load/lib/http-client.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { WallClocks } from "../../../load/lib/wall-clocks.ts";

const preload = (marker: string): string => `
  import fs from "node:fs";
  import { syncBuiltinESMExports } from "node:module";
  const { statfs } = fs.promises;
  fs.promises.statfs = async (path) =>
    ({ ...(await statfs(path)), bsize: 4096, frsize: 4096, blocks: 76_800, bavail: fs.existsSync(${JSON.stringify(marker)}) ? 5_000 : 60_000 });
  syncBuiltinESMExports();`;

it("on a full disk a node starts and accepts deletions, and delayed messages wait until space is free", async () => {
  const directory = temporaryDirectory("due");
  const marker = join(directory, "full");
  const place = await new LoopbackTestbed(directory).place(1);
  const clocks = new WallClocks(directory);
  const node = new ClusterNode(
    1,
    place,
    [],
    [...clocks.nodeArgs, `--import=data:text/javascript,${encodeURIComponent(preload(marker))}`],
  );
  onTestFinished(() => node.kill().then(() => removeDirectory(directory)));
  const ask = (method: "GET" | "POST" | "DELETE", path: string, body?: string) =>
    askOnce(node.http, method, path, body);
  const get = async (path: string): Promise<string> => (await ask("GET", path)).body;
  await node.start();
  expect((await ask("POST", "/topics/large/messages", "x")).status).toBe(201);
  for (const name of ["one", "two", "three"])
    expect((await ask("POST", `/topics/later/messages?key=${name}&delay=10m`, name)).status).toBe(201);
  await node.kill();

  writeFileSync(marker, "");
  clocks.set(20 * 60_000);
  await node.start();
  expect((await ask("DELETE", "/topics/large")).status).toBe(204);
  expect(await get("/metrics")).toContain("\njangada_delayed_messages 3\n");
  expect((await ask("DELETE", "/delayed?topic=later&key=two")).status).toBe(204);
  await expect.poll(() => node.child.tail).toContain("wait for free disk space");

  rmSync(marker);
  await expect.poll(() => get("/metrics")).toContain("\njangada_delayed_messages 0\n");
  expect(await get("/topics/later/messages")).toMatch(/^(?!.*"two").*"one".*"three"/s);
});
