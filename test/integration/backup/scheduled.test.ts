/** Tests how `jangada backup DIR --keep` deletes old backups, and how a node remembers the time of its last backup. */
import { copyFileSync, readdirSync, readFileSync, statSync, utimesSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { freePort } from "../../../load/lib/support.ts";
import { testDirectory } from "../../support/cleanup.ts";
import type { TestNode } from "../../support/test-node.ts";
import { readText } from "../../tidy/source.ts";
import { run } from "../cli/in-process.ts";
import { problem, node as standIn } from "../cli/support.ts";
import { nodeIn, publish, said } from "./support.ts";

const dated = (year: number): string => `jangada-${year}-01-01T00-00-00.000Z.backup`;
const namesIn = (folder: string): string[] => readdirSync(folder).sort();
const backUp = (folder: string, url: string, keep = 1) =>
  run(["backup", folder, "--keep", String(keep), "--url", url]);

const overviewText = async ({ url }: TestNode): Promise<string> => (await fetch(`${url}/overview`)).text();

/** Returns the time in the overview, after checking that the metric agrees. */
async function lastBackupAt({ url }: TestNode): Promise<number | null> {
  const { lastBackupAt: atMs } = (await (await fetch(`${url}/overview`)).json()) as {
    lastBackupAt: number | null;
  };
  const metric = `\njangada_backup_last_success_timestamp_seconds ${(atMs ?? 0) / 1_000}\n`;
  expect(await (await fetch(`${url}/metrics`)).text()).toContain(metric);
  return atMs;
}

it("the backup command of the systemd recipe keeps seven backups, and the newest restores all data", async () => {
  const folder = join(testDirectory("backups"), "new");
  const node = await nodeIn(testDirectory("data"));
  const unit = readText("docs/recipes/jangada-backup.service");
  const command = (/^ExecStart=jangada (.*)$/m.exec(unit)?.[1] ?? "")
    .replace(/\$\{(\w+)\}/g, (_, name) => new RegExp(`${name}=(\\S+)`).exec(unit)?.[1] ?? "")
    .replace("/var/backups/jangada", folder)
    .replace("/var/lib/jangada", node.dataDir);
  await said(`user add admin --data-dir ${node.dataDir}`);
  const saved: string[] = [];
  for (let day = 1; day <= 8; day += 1) {
    await said(`pub t day-${day} --retain --data-dir ${node.dataDir}`);
    saved.push(/^saved (\S+):/.exec(await said(command))?.[1] ?? "");
  }
  expect(namesIn(folder).map((name) => join(folder, name))).toEqual(saved.slice(1));
  expect([folder, saved[7]!].map((path) => statSync(path).mode & 0o777)).toEqual([0o700, 0o600]);

  const restored = testDirectory("restored");
  await said(`restore ${saved[7]} --data-dir ${restored}`);
  await nodeIn(restored);
  for (const line of ["history t --json", "user ls"])
    expect(await said(`${line} --data-dir ${restored}`)).toBe(
      await said(`${line} --data-dir ${node.dataDir}`),
    );
});

it("backup --keep deletes only its own cluster's dated backups and abandoned partial files", async () => {
  const folder = testDirectory("backups");
  const node = await nodeIn(testDirectory("data"));
  await publish(node.url, "monday");
  const renamed = join(folder, "renamed.backup");
  await said(`backup ${renamed} --url ${node.url}`);
  const active = `${dated(2021)}.0123abcd.partial`;
  const abandoned = `${dated(2022)}.0123abcd.partial`;
  for (const name of [active, abandoned, dated(2999)]) copyFileSync(renamed, join(folder, name));
  utimesSync(join(folder, abandoned), 0, 0);
  writeFileSync(join(folder, dated(2020)), "unreadable");

  expect((await backUp(folder, node.url)).stderr).toContain(dated(2020));
  const kept = namesIn(folder);
  expect(kept).toEqual([
    dated(2020),
    active,
    expect.stringMatching(/^jangada-20.*backup$/),
    "renamed.backup",
  ]);

  // A restored copy has the same newest event id as the original.
  const copy = testDirectory("copy");
  await said(`restore ${renamed} --data-dir ${copy}`);
  for (const dataDir of [copy, testDirectory("wiped")]) {
    const other = await nodeIn(dataDir);
    expect(await lastBackupAt(other)).toBeNull();
    for (const _ of [1, 2]) expect((await backUp(folder, other.url)).stderr).toContain("another cluster");
  }
  await said(`backup ${folder} --url ${node.url}`);
  expect(namesIn(folder)).toEqual(expect.arrayContaining(kept));
  expect(namesIn(folder)).toHaveLength(kept.length + 3);
});

it("backup --keep deletes no older backup when the download is truncated", async () => {
  const folder = testDirectory("backups");
  const node = await nodeIn(testDirectory("data"));
  await backUp(folder, node.url);
  const estimate = await (await fetch(`${node.url}/backup/estimate`)).text();
  const before = namesIn(folder);
  const whole = readFileSync(join(folder, before[0]!));
  let sent = whole.subarray(0, -1);
  const broken = await standIn(({ url }, response) => {
    if (url === "/backup") return response.end(sent);
    if (url !== "/backup/estimate") return problem(response, 404, "not_found", "no such route");
    return response.setHeader("content-type", "application/json").end(estimate);
  });
  expect(await backUp(folder, broken.url)).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("cut off"),
  });
  expect(namesIn(folder)).toEqual(before);
  expect(broken.seen.map(({ url }) => url)).toEqual(["/backup/estimate", "/backup", "/backup/failure"]);
  sent = whole;
  expect(await backUp(folder, broken.url)).toMatchObject({
    code: 0,
    stderr: expect.stringContaining("not recorded"),
  });
  expect(namesIn(folder)).toEqual([expect.not.stringContaining(before[0]!)]);
});

it("backup rejects --keep without a directory, and --keep 0", async () => {
  const folder = testDirectory("backups");
  const { url, seen } = await standIn((_, response) => response.end());
  writeFileSync(join(folder, "file"), "");
  for (const target of ["-", "verify", join(folder, "file")])
    expect(await backUp(target, url)).toMatchObject({
      code: 2,
      stderr: expect.stringContaining("needs a directory"),
    });
  expect((await backUp(folder, url, 0)).code).toBe(2);
  expect(seen).toEqual([]);
});

it("a backup to a volume that is not mounted fails, and stays a problem across a restart", async () => {
  const dataDir = testDirectory("data");
  const node = await nodeIn(dataDir);
  expect((await backUp(join(testDirectory("backups"), "unmounted/backups"), node.url)).code).toBe(1);
  await node.stop();
  expect(await overviewText(await nodeIn(dataDir))).toMatch(/backup_failed.*ENOENT.*unmounted/);
});

it("a node remembers the time of its last backup across a restart, unless the stored time is damaged or in the future", async () => {
  const dataDir = testDirectory("data");
  let node = await nodeIn(dataDir);
  await (await fetch(`${node.url}/backup`, { method: "POST" })).arrayBuffer();
  expect(await lastBackupAt(node)).toBeNull();
  for (const text of [null, '{"atMs":9e12}', "{"]) {
    await backUp(testDirectory("backups"), node.url);
    const atMs = await lastBackupAt(node);
    expect(atMs).toBeGreaterThan(Date.UTC(2025));
    await node.stop();
    if (text !== null) writeFileSync(join(dataDir, "groups/0/last-backup.json"), text);
    node = await nodeIn(dataDir);
    expect(await lastBackupAt(node)).toBe(text === null ? atMs : null);
  }
});

it("after a backup through an edge, every member reports the backup's time, even one that was down", async () => {
  const members = await Promise.all(
    ["1", "2", "3"].map(async (id) => ({ id, port: await freePort(), dataDir: testDirectory("data") })),
  );
  const initialCluster = members.map(({ id, port }) => ({ id, peer: `127.0.0.1:${port}` }));
  const start = ({ id, dataDir }: (typeof members)[number]) =>
    nodeIn(dataDir, { nodeId: id, initialCluster });
  const [first, second, third] = await Promise.all(members.map(start));
  const edge = await nodeIn(testDirectory("edge"), { edgeOf: [first!.url] });
  await third!.stop();
  expect((await backUp(join(testDirectory("backups"), "unmounted/backups"), edge.url)).code).toBe(1);
  expect(await overviewText(second!)).toContain("backup_failed");
  expect((await backUp(testDirectory("backups"), edge.url)).code).toBe(0);
  expect(await overviewText(second!)).not.toContain("backup_failed");
  await edge.stop();
  const atMs = await lastBackupAt(first!);
  expect(atMs).not.toBeNull();
  expect(await lastBackupAt(second!)).toBe(atMs);
  const returned = await start(members[2]!);
  await expect.poll(() => lastBackupAt(returned)).toBe(atMs);
});

it("a node reads the time of its last backup from a last-backup.json written by release 1.1.0", async () => {
  const dataDir = testDirectory("data");
  await (await nodeIn(dataDir)).stop();
  writeFileSync(join(dataDir, "groups/0/last-backup.json"), '{"atMs":1700000000000}');
  expect(await lastBackupAt(await nodeIn(dataDir))).toBe(1_700_000_000_000);
});
