import { expect, it } from "vitest";
import { ANONYMOUS_IDENTITY } from "../../../src/base/access/model.ts";
import { NEWEST_CLUSTER_VERSION } from "../../../src/state-machine/cluster-version.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { bodyBytes } from "../../../src/state-machine/message.ts";
import { documentOf, patchOf } from "../../support/patches.ts";
import { appended, Driver } from "./driver.ts";

const MIB = 1024 * 1024;

function withDocuments(clusterVersion: number): Driver {
  const driver = new Driver();
  driver.apply({ kind: "genesis", streamTag: "abcd" }, { kind: "adopt-behaviour", clusterVersion });
  driver.apply(documentOf("large", 60_000), documentOf("small", 20));
  return driver;
}

function flood(driver: Driver, users: readonly string[]) {
  const { revision } = driver.machine.access;
  const by = (user: string, topic: string): Command => ({
    ...patchOf(topic),
    actor: { revision, identity: { ...ANONYMOUS_IDENTITY, user } },
  });
  const applied = driver.apply(...users.map((user) => by(user, "large")), by("ana", "small"));
  return {
    bytes: appended(applied).reduce((sum, message) => sum + bodyBytes(message), 0),
    lastTwo: applied.results
      .slice(-2)
      .map((result) => (result.kind === "failed" ? result.code : result.kind)),
  };
}

it("when merge patches in one batch produce too many bytes, only the heaviest user's patches are rejected", () => {
  const { bytes, lastTwo } = flood(withDocuments(NEWEST_CLUSTER_VERSION), Array(400).fill("greedy"));
  expect(lastTwo).toEqual(["overloaded", "published"]);
  expect(bytes).toBeGreaterThanOrEqual(8 * MIB);
  expect(bytes).toBeLessThan(9 * MIB);
});

it("the bytes that merge patches produce in one batch are bounded, even if every patch comes from a different user", () => {
  const users = Array.from({ length: 1_000 }, (_, nth) => `user-${nth}`);
  expect(flood(withDocuments(NEWEST_CLUSTER_VERSION), users).bytes).toBeLessThan(17 * MIB);
});

it("in cluster version 7, the byte limit on merge patches in one batch rejects the patches of all users", () => {
  expect(flood(withDocuments(7), Array(400).fill("greedy")).lastTwo).toEqual(["overloaded", "overloaded"]);
});
