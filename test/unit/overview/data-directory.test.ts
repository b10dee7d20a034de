/** Tests the problems of a data directory that is deleted or has no inodes left. */
import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { directoryProblems, watchDirectory } from "../../../src/services/overview/health/data-directory.ts";
import { emptyFolder } from "../../integration/cli/pseudo-terminal.ts";
import { ManualClock } from "../../support/manual-clock.ts";

it("a deleted directory is a critical problem", async () => {
  const clock = new ManualClock();
  const folder = emptyFolder();
  writeFileSync(join(folder, "node.json"), "{}");
  const examine = watchDirectory(clock, join(folder, "node.json"));
  expect((await examine()).isDeleted).toBe(false);
  rmSync(folder, { recursive: true });
  clock.advance(60_000);
  expect([...directoryProblems("1", await examine())]).toMatchObject([
    { kind: "data_directory_lost", severity: "critical", node: "1" },
  ]);
});

it.each([
  [0, 0, []],
  [200, 1_000, []],
  [199, 1_000, ["warning disk_low"]],
  [0, 1_000, ["critical inodes_exhausted"]],
])("%i free inodes of %i give the problems %j", (freeInodes, totalInodes, expected) => {
  const problems = [...directoryProblems("1", { isDeleted: false, freeInodes, totalInodes })];
  expect(problems.map(({ severity, kind }) => `${severity} ${kind}`)).toEqual(expected);
});
