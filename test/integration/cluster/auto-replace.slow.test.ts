/** Tests that `--auto-replace` lets a member that has lost its data directory rejoin the cluster, without a change to its flags. */
import { renameSync, writeFileSync } from "node:fs";
import { expect, test, vi } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { dryRunNode } from "../../../src/node/check.ts";
import { startNode } from "../../../src/node/node.ts";
import { publishMessage } from "../../support/http-calls.ts";
import { run } from "../cli/in-process.ts";
import { overviewAt } from "../retention/support.ts";

import { type Machine, machine, WAIT } from "./machine.ts";

vi.setConfig({ testTimeout: 120_000 });

async function threeFounders(): Promise<readonly [Machine, Machine, Machine]> {
  const all = [await machine(1), await machine(2), await machine(3)] as const;
  for (const { flags } of all)
    flags["initial-cluster"] = all.map(({ peer }, at) => `${at + 1}=${peer}`).join();
  await Promise.all(all.map((it) => it.start()));
  await publishMessage(all[0].url, "kept", "from the start");
  return all;
}

test("each initial member in turn loses its disk and is replaced automatically, and the messages survive", async () => {
  const all = await threeFounders();
  const [one, two, three] = all;
  await one.stop();
  renameSync(one.dataDir, `${one.dataDir}.old`);
  await one.start();
  await one.expectVoters(2, 3, 1001);
  expect(one.lines).toContainEqual(expect.objectContaining({ nodeId: "1001", configuredNodeId: "1" }));
  await two.wipe();
  await two.start();
  await two.expectVoters(3, 1001, 1002);
  await three.wipe();
  await three.start();
  await three.expectVoters(1001, 1002, 1003);
  for (const { lines } of all) expect(JSON.stringify(lines)).not.toContain("wrong_node_id");

  await Promise.all(all.map((it) => it.stop()));
  await dryRunNode(one.config(), silentLogger, () => undefined);
  await expect(startNode({ ...one.config(), autoReplace: false }, { logger: silentLogger })).rejects.toThrow(
    "with --auto-replace if it has replaced node 1",
  );
  const nodes = await Promise.all(all.map((it) => it.start()));
  expect(nodes.map(({ nodeId }) => nodeId)).toEqual(["1001", "1002", "1003"]);
  for (const it of all) expect(await it.get("/topics/kept/messages")).toContain("from the start");

  await one.wipe();
  renameSync(`${one.dataDir}.old`, one.dataDir);
  await expect(one.start()).rejects.toMatchObject({
    code: "member_removed",
    message: expect.stringContaining("outdated"),
  });
  await publishMessage(two.url, "kept", "later");
});

test("a member that has lost its disk twice is reported as a problem until it restarts with its data intact", async () => {
  const [one, two] = await threeFounders();
  const kinds = async (): Promise<string[]> => (await overviewAt(one.url)).problems.map(({ kind }) => kind);
  for (const count of [1, 2]) {
    expect(await kinds()).not.toContain("replaced_repeatedly");
    await two.wipe();
    await two.start();
    await two.expectVoters(1, 3, 1000 * count + 2);
    expect(await two.get("/metrics")).toContain(`\njangada_raft_member_replacements ${count}\n`);
  }
  await expect.poll(kinds, WAIT).toContain("replaced_repeatedly");
  expect(String((await run(["doctor", "--url", one.url])).stdout)).toContain("replaced itself 2 times");
  await two.stop();
  await two.start();
  await expect.poll(kinds, WAIT).not.toContain("replaced_repeatedly");
  expect(await two.get("/metrics")).toContain("\njangada_raft_member_replacements 2\n");
});

test("when two of three members lose their disks, both wait with an error until one disk is restored", async () => {
  const [one, two, three] = await threeFounders();
  await Promise.all([one.stop(), two.wipe(), three.stop()]);
  renameSync(three.dataDir, `${three.dataDir}.old`);
  const replaced = two.start();
  void three.start();
  await expect.poll(() => JSON.stringify(two.lines), WAIT).toContain(`${one.peer} (no response)`);
  const survivor = one.start();
  await two.expectError("Node 3 has no data either");
  await three.expectError("jangada recover");
  expect(await two.get("/readyz")).toContain("which has lost its data");

  await three.wipe();
  renameSync(`${three.dataDir}.old`, three.dataDir);
  await Promise.all([three.start(), survivor, replaced]);
  await one.expectVoters(1, 3, 1002);
});

test("a second process started with a member's id does not replace that member, even while the member is down", async () => {
  const [one, two] = await threeFounders();
  const duplicate = await machine(2);
  duplicate.flags["initial-cluster"] = two.flags["initial-cluster"]!;
  await expect(duplicate.start()).rejects.toMatchObject({
    code: "member_exists",
    message: expect.stringContaining("duplicate"),
  });
  await two.stop();
  void duplicate.start();
  await duplicate.expectError("at its old peer address");
  await two.start();
  await one.expectVoters(1, 2, 3);
});

test("a node with --auto-replace cannot join if it has the wrong cluster secret or was removed from the cluster", async () => {
  const [one, two] = await threeFounders();
  await two.wipe();
  writeFileSync(String(two.flags["cluster-secret-file"]), "fedcba9876543210".repeat(4));
  void two.start();
  await expect
    .poll(() => two.get("/readyz"), WAIT)
    .toContain("no member accepts this node: peer_unauthorized");
  // Under systemd, this rejection is what makes the service's start fail.
  expect(two.progress?.rejection).toMatchObject({ code: "join_refused" });
  await one.expectVoters(1, 2, 3);

  await two.stop();
  two.flags["cluster-secret-file"] = one.flags["cluster-secret-file"]!;
  await run(["cluster", "remove", "2", "--url", one.url]);
  await expect(two.start()).rejects.toMatchObject({ code: "member_removed" });
  await one.expectVoters(1, 3);
});

/** Grows a cluster from one node to three. The first node gets `--auto-replace` and the member list at its next start. */
async function grownCluster(): Promise<readonly [Machine, Machine, Machine]> {
  const all = [await machine(1), await machine(2), await machine(3)] as const;
  const [one, two, three] = all;
  one.autoReplace = false;
  one.flags["retention-age"] = "30d";
  for (const { flags } of [two, three]) flags["join"] = one.url;
  await Promise.all(all.map((it) => it.start()));
  await three.expectVoters(1, 2, 3);
  one.autoReplace = true;
  one.flags["initial-cluster"] = all.map(({ peer }, at) => `${at + 1}=${peer}`).join();
  return all;
}

test("in a cluster that grew from one node, both the first node and a later member are replaced after losing their disks", async () => {
  const [one, two] = await grownCluster();
  await one.stop();
  await one.start();
  await publishMessage(one.url, "kept", "from the start");
  await one.wipe();
  await one.start();
  await one.expectVoters(2, 3, 1001);
  expect(await one.get("/topics/kept/messages")).toContain("from the start");

  await two.wipe();
  for (const _ of ["the replacement", "a restart"]) {
    await two.start();
    await two.expectVoters(3, 1001, 1002);
    expect(await two.get("/topic?topic=kept")).toContain(`:${30 * 86_400_000}`);
    await two.stop();
  }
});

test("two members that have lost their disks do not form a new cluster while the third is down", async () => {
  const [one, two, three] = await grownCluster();
  await Promise.all([one.wipe(), two.wipe(), three.stop()]);
  void one.start();
  void two.start();
  await expect.poll(() => JSON.stringify(one.lines), WAIT).toContain(`${three.peer} (no response)`);
  void three.start();
  await one.expectError("has lost its data");
  await two.expectError("has lost its data");
});

test("--auto-replace is rejected when the configuration names no other member", async () => {
  const founder = await machine(1);
  expect(() => founder.config()).toThrow("needs --join, or --initial-cluster with all members");
});

test("--auto-replace rejects --peer-port 0, and is ignored on a node without a peer port", async () => {
  const single = await machine(1);
  single.flags["peer-port"] = 0;
  expect(() => single.config()).toThrow("needs a fixed --peer-port");
  Reflect.deleteProperty(single.flags, "peer-port");
  expect((await single.start()).nodeId).toBe("1");
});
