/** Tests that the cluster version changes for all nodes at the same log entry, and a node that does not support it stops. */
import { expect, it } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import { Machine } from "../../../src/state-machine/machine.ts";
import { fatalCodeOf } from "../../support/fatal-code.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { Driver } from "./driver.ts";

it("the cluster version starts at 1, never decreases, and survives a restart", () => {
  const driver = new Driver();
  expect(driver.machine.clusterVersion).toBe(1);
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 2 });
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 1 });
  expect(driver.machine.clusterVersion).toBe(2);
  driver.checkpoint();
  driver.restart();
  expect(driver.machine.clusterVersion).toBe(2);
});

it("an unsupported cluster version is fatal, both in a log entry and in the stored state", () => {
  const driver = new Driver();
  const next = NEWEST_CLUSTER_VERSION + 1;
  expect(fatalCodeOf(() => driver.apply({ kind: "adopt-behaviour", clusterVersion: next }))).toBe(
    "command_version",
  );
  driver.apply({ kind: "adopt-behaviour", clusterVersion: NEWEST_CLUSTER_VERSION });
  driver.checkpoint();
  const records = driver.records().map(({ key, value }) => {
    if (key !== "m") return { key, value };
    return { key, value: Buffer.concat([value.subarray(0, -2), Buffer.of(next, 0)]) };
  });
  expect(fatalCodeOf(() => Machine.load(records))).toBe("store_version");
});

it("cluster version 2 raises the size limit of retained messages", () => {
  const driver = new Driver();
  const retain = (topic: string, bytes: number) =>
    driver.result({
      ...publishOf(topic, ""),
      messages: publishOf(topic, "x".repeat(bytes), {}, { retain: true }).messages,
    });
  const half = limits.retainedBytesAtFirstMax / 2;
  expect([retain("a", half), retain("b", half), retain("c", 1)]).toMatchObject([
    { kind: "published" },
    { kind: "published" },
    { kind: "failed", code: "retained_full" },
  ]);
  driver.apply({ kind: "adopt-behaviour", clusterVersion: 2 });
  expect(retain("c", 1)).toMatchObject({ kind: "published" });
});
