/** Tests that retention rules still apply on three real nodes after heavy publishing, a snapshot, a full restart and a restore. */
import { randomBytes } from "node:crypto";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { WORKER_FLAGS, waitForWorkers } from "../../../load/campaigns/harness/edges.ts";
import { Cluster } from "../../../load/lib/cluster.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { autoClose, testDirectory } from "../../support/cleanup.ts";
import { eventually } from "../../support/eventually.ts";
import { urlOf } from "../../support/http-calls.ts";
import { said } from "../backup/support.ts";
import { mqttAt } from "../tls/support.ts";
import { payloadsOf, publishTo, putRule, ruleRows } from "./support.ts";

const MIB = 2 ** 20;
const SMALL = [
  ...["--log-segment-bytes", "17MiB", "--message-segment-bytes", "17MiB"],
  ...["--snapshot-log-bytes", "34MiB", "--retention-bytes", "36MiB"],
];
const ROUNDS = 130;

const numbers = (from: number, to: number): string[] =>
  Array.from({ length: to - from }, (_, n) => `${from + n}`);

async function clusterIn(directory: string, flags: readonly string[], size = 3): Promise<Cluster> {
  mkdirSync(directory, { recursive: true });
  return autoClose(Cluster.start({ size, testbed: new LoopbackTestbed(directory), flags }));
}

async function scratch(): Promise<string> {
  const directory = testDirectory("retention");
  return directory;
}

it("retention rules still apply on every node after a flood, a restart and a restore, and a protected topic loses nothing", {
  timeout: 300_000,
}, async () => {
  const directory = await scratch();
  const cluster = await clusterIn(join(directory, "first"), SMALL);
  const absent = await cluster.follower();
  const url = urlOf(await cluster.leader());
  await putRule(url, "dev/+/telemetry", { age: "30d", bytes: "4MiB" });
  await putRule(url, "dev/+/position", { last: 100 });
  const audit = ["before its rule"];
  await publishTo(url, "audit/log", "before its rule");
  // Stop this node before the audit topic's retention rule is added, so that it later starts without knowing the rule.
  await absent.kill();
  await putRule(url, "audit/#", { age: "forever", bytes: "256KiB", whenFull: "refuse" });
  const writeAudit = async (at: string): Promise<string> => {
    const entry = randomBytes(2_000).toString("base64");
    const outcome = await publishTo(at, "audit/log", entry);
    if (outcome === "stored") audit.push(entry);
    return outcome;
  };
  for (const round of numbers(0, ROUNDS)) {
    const telemetry = `${round} ${randomBytes(60_000).toString("base64")}`;
    const outcomes = await Promise.all([
      publishTo(url, "flood", randomBytes(800_000)),
      publishTo(url, `dev/${Number(round) % 2}/telemetry`, telemetry),
      publishTo(url, "dev/1/position", round),
    ]);
    expect(outcomes).toEqual(["stored", "stored", "stored"]);
    await writeAudit(url);
  }

  const expectRulesToHold = async ({ nodes }: Cluster): Promise<void> => {
    for (const node of nodes) {
      const at = urlOf(node);
      await eventually(async () => {
        expect(await payloadsOf(at, "dev/1/position")).toEqual(numbers(ROUNDS - 100, ROUNDS));
        const rows = await ruleRows(at);
        expect(rows["dev/+/telemetry"]?.usedBytes).toBeLessThan(4.3 * MIB);
        expect(rows["dev/+/telemetry"]?.messages).toBeGreaterThanOrEqual(50);
        expect(await node.metric('jangada_store_held_bytes{reason="retention"}')).toBeLessThan(37 * MIB);
      });
      const rounds = (await payloadsOf(at, "dev/1/telemetry")).map((payload) => Number.parseInt(payload, 10));
      expect(rounds).toEqual(rounds.map((_, n) => ROUNDS + 1 - 2 * (rounds.length - n)));
      expect([rounds.length >= 25, rounds.length < 40]).toEqual([true, true]);
      // Keep writing until the audit topic is full again, because compression may have freed some space.
      await eventually(async () => expect(await writeAudit(at)).toBe("507 retention_full"));
      expect(await payloadsOf(at, "audit/log")).toEqual(audit);
    }
    expect([audit.length > 85, audit.length < 135]).toEqual([true, true]);
  };

  await absent.start();
  expect(await absent.metric("jangada_snapshots_installed_total")).toBeGreaterThan(0);
  await expectRulesToHold(cluster);

  await cluster.close();
  await Promise.all(cluster.nodes.map((node) => node.start()));
  await expectRulesToHold(cluster);

  const backup = join(directory, "fleet.backup");
  await said(`backup ${backup} --url ${urlOf(absent)}`);
  await cluster.close();
  for (const id of [1, 2, 3])
    await said(`restore ${backup} --data-dir ${join(directory, "second", `node-${id}`)}`);
  // Restore with a default retention age of one second, so that only the backup's retention rules can keep its messages.
  const restored = await clusterIn(join(directory, "second"), [...SMALL, "--retention-age", "1s"]);
  await expectRulesToHold(restored);
  const last = urlOf(restored.node(3));
  await putRule(last, "audit/#", { age: "forever", bytes: "1MiB", whenFull: "refuse" });
  expect(await writeAudit(last)).toBe("stored");
});

it("the worker processes of a node share one retention size limit", { timeout: 120_000 }, async () => {
  const cluster = await clusterIn(await scratch(), WORKER_FLAGS, 1);
  await waitForWorkers(cluster);
  const node = cluster.node(1);
  await putRule(urlOf(node), "audit/#", { bytes: 100_000, whenFull: "refuse" });
  const clients = await Promise.all(
    numbers(0, 4).map(() => mqttAt(`mqtt://127.0.0.1:${node.mqtt.port}`, { protocolVersion: 5 })),
  );
  const codes = await Promise.all(
    clients.flatMap((client) =>
      numbers(0, 20).map(() =>
        client.publishAsync("audit/log", randomBytes(10_000), { qos: 1 }).then(
          () => 0,
          ({ code }) => code,
        ),
      ),
    ),
  );
  expect([0, 0x97].map((code) => codes.filter((it) => it === code).length)).toEqual([10, 70]);
  expect(await publishTo(urlOf(node), "audit/log", "x")).toBe("507 retention_full");
});
