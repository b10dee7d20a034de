/** Tests members that start with outdated data, because their data directory was replaced by an older copy or a disk snapshot. */
import { cpSync, existsSync, readdirSync, renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { expect, test, vi } from "vitest";
import { publishMessage } from "../../support/http-calls.ts";
import { run } from "../cli/in-process.ts";
import { type Machine, machine, WAIT } from "./machine.ts";

vi.setConfig({ testTimeout: 120_000 });

async function cluster({ size = 3, autoReplace = false } = {}) {
  const all: Machine[] = [];
  for (let id = 1; id <= size; id += 1) all.push(await machine(id));
  for (const it of all) {
    it.autoReplace = autoReplace;
    it.flags["initial-cluster"] = all.map(({ peer }, at) => `${at + 1}=${peer}`).join();
  }
  await Promise.all(all.map((it) => it.start()));
  await publishMessage(all[0]!.url, "kept", "from the start");
  return all as [Machine, Machine, Machine];
}

/**
 * Stops a member and copies its data directory. The returned function stops the member again and restores the copy.
 * With "snapshot", nothing shows the copy, as in a file system snapshot: node.json keeps its inode and birth time,
 * and there is no record of the other files.
 */
async function save(member: Machine, how: "copy" | "snapshot" = "copy") {
  await member.stop();
  const { dataDir } = member;
  const saved = `${dataDir}.saved`;
  cpSync(dataDir, saved, { recursive: true });
  return async () => {
    await member.stop();
    if (how === "snapshot") renameSync(join(dataDir, "node.json"), join(saved, "node.json"));
    if (how === "snapshot") rmSync(join(saved, "groups/0/file-ids.json"));
    rmSync(dataDir, { recursive: true });
    renameSync(saved, dataDir);
  };
}

async function moveToNewDisk(member: Machine) {
  await (await save(member))();
}

async function publish(at: Machine, count: number) {
  for (let nth = 1; nth <= count; nth += 1) await publishMessage(at.url, "kept", `message ${nth}.`);
}

async function expectMessages(members: readonly Machine[], count: number) {
  for (const member of members) {
    const stored = await member.get("/topics/kept/messages?limit=100");
    expect(stored.match(/message \d+\./g) ?? []).toHaveLength(count);
  }
}

async function expectWaiting(copy: Machine, missing: Machine) {
  const text = new RegExp(
    `for node \\d at ${missing.peer}: .* is a copy.*its original directory.*start the missing members`,
  );
  // Match only the warning that the node repeats after it has waited five seconds, which is several election timeouts.
  const warnings = () =>
    copy.lines
      .map(({ msg }) => String(msg))
      .filter((msg) => text.test(msg) && /\(([5-9]|\d\d+) s\)/.test(msg));
  copy.lines.length = 0;
  await expect.poll(warnings, WAIT).not.toEqual([]);
  expect(await copy.get("/readyz")).toMatch(text);
}

/** Leaves nodes 1 and 2 with 30 messages that node 3 lacks, stops all, and reverts node 2. */
async function revertedWhileAllAreDown(how: "copy" | "snapshot") {
  const [a, b, c] = await cluster();
  const revert = await save(b, how);
  await b.start();
  await c.stop();
  await publish(a, 30);
  await Promise.all([a.stop(), revert()]);
  return [a, b, c] as const;
}

/** Reverts node 2 while node 1 stays the leader. */
async function revertedWhileOthersRun(how: "copy" | "snapshot", autoReplace: boolean) {
  const [a, b, c] = await cluster({ autoReplace });
  await run(["cluster", "transfer", "1", "--url", a.url]);
  const revert = await save(b, how);
  await b.start();
  await publish(b, 30);
  await revert();
  return [a, b, c] as const;
}

test("a member started on an old copy of its data directory forms no quorum with a lagging member, so no message is lost", async () => {
  const [a, b, c] = await revertedWhileAllAreDown("copy");
  const lagging = c.start();
  b.start().catch(() => undefined);
  await expectWaiting(b, a);
  await b.stop();
  const copy = b.start();
  await expectWaiting(b, a);
  await Promise.all([a.start(), copy, lagging]);
  await expectMessages([a, b, c], 30);

  // Node 2 is an ordinary member again, and forms a quorum with node 3.
  await Promise.all([a.stop(), b.stop()]);
  await b.start();
  await expectMessages([b, c], 30);
});

test("a member whose log was put back, while node.json stayed as rsync leaves it, forms no quorum with a lagging member", async () => {
  const [a, b, c] = await cluster();
  const [groups, saved] = [join(b.dataDir, "groups"), `${b.dataDir}.saved`];
  await b.stop();
  cpSync(groups, saved, { recursive: true });
  await b.start();
  await c.stop();
  await publish(a, 30);
  await Promise.all([a.stop(), b.stop()]);
  rmSync(groups, { recursive: true });
  renameSync(saved, groups);
  const starting = [b.start(), c.start()];
  await expectWaiting(b, a);
  await Promise.all([a.start(), ...starting]);
  await expectMessages([a, b, c], 30);
});

test("when the cluster has lost committed messages to a reverted disk, the member that still has them stops to preserve them", async () => {
  const [a, b, c] = await revertedWhileAllAreDown("snapshot");
  await Promise.all([b.start(), c.start()]);
  // Transfer the leadership several times, to reach a Raft term that node 1 has certainly not seen.
  for (const id of "23232") await run(["cluster", "transfer", id, "--url", b.url]);
  a.autoReplace = true;
  await expect(a.start()).rejects.toMatchObject({
    code: "log_diverged",
    message: expect.stringContaining("jangada recover"),
  });
  await Promise.all([b.stop(), c.stop()]);
  await run(["recover", "--data-dir", a.dataDir, "--yes"]);
  await a.start();
  await expectMessages([a], 30);
});

test.each(["copy", "snapshot"] as const)(
  "a follower whose data directory is reverted to a %s stops, and prints recovery instructions that work",
  async (how) => {
    const [a, b] = await revertedWhileOthersRun(how, false);
    await expect(b.start()).rejects.toMatchObject({
      code: "member_outdated",
      message: expect.stringContaining('"jangada cluster remove 2" at another member'),
    });
    await run(["cluster", "remove", "2", "--url", a.url]);
    const added = await machine(4);
    added.autoReplace = false;
    added.flags["join"] = a.url;
    await added.start();
    await added.expectVoters(1, 3, 4);
    await expectMessages([added], 30);
  },
);

test.each(["copy", "snapshot"] as const)(
  "with --auto-replace, a follower whose data directory is reverted to a %s moves that data aside and is replaced",
  async (how) => {
    const [a, b] = await revertedWhileOthersRun(how, true);
    expect((await b.start()).nodeId).toBe("1002");
    await a.expectVoters(1, 3, 1002);
    await expectMessages([b], 30);
    const folder = join(b.dataDir, readdirSync(b.dataDir).find((name) => name.startsWith("outdated-"))!);
    expect(b.lines).toContainEqual(expect.objectContaining({ code: "member_outdated", folder }));
    expect(existsSync(join(folder, "groups/0/log"))).toBe(true);
  },
);

test("members that move to new disks, in turn or all at once, start by themselves and keep their ids", async () => {
  const all = await cluster({ autoReplace: true });
  for (const member of all) {
    await moveToNewDisk(member);
    await member.start();
  }
  await moveToNewDisk(all[2]);
  await publish(all[0], 30);
  await Promise.all([moveToNewDisk(all[0]), moveToNewDisk(all[1])]);
  await Promise.all(all.map((it) => it.start()));
  await all[2].expectVoters(1, 2, 3);
  await expectMessages(all, 30);
});

test("a member started on a copied directory can be recovered with jangada recover when its only peer is gone for good", async () => {
  const [a, b] = await cluster({ size: 2 });
  await publish(b, 3);
  await Promise.all([a.stop(), moveToNewDisk(b)]);
  b.start().catch(() => undefined);
  await expectWaiting(b, a);
  await b.stop();
  await run(["recover", "--data-dir", b.dataDir, "--yes"]);
  await b.start();
  await expectMessages([b], 3);
});
