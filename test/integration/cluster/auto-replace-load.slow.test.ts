/** Runs one round of `npm run campaign faults -- --only auto-replaced`, in which members lose their disks under load. */
import { expect, it } from "vitest";
import { runAutoReplaced } from "../../../load/campaigns/faults/members.ts";
import { seededRandom } from "../../../load/lib/support.ts";
import { LoopbackTestbed } from "../../../load/lib/testbed.ts";
import { testDirectory } from "../../support/cleanup.ts";

it("no acknowledged message is lost while each member in turn loses its disk", {
  timeout: 240_000,
}, async () => {
  const lines: string[] = [];
  const report = await runAutoReplaced({
    testbed: LoopbackTestbed.withSecret(testDirectory("auto-replaced")),
    rounds: 1,
    random: seededRandom(1),
    log: (line) => lines.push(line),
    holdMs: 0,
    aftermathMs: 0,
    pauseMs: 50,
  });
  expect(report.violations, lines.join("\n")).toEqual([]);
  expect(lines.join("\n")).toContain("members 1001, 1002, 1003");
  expect(report.acknowledged).toBeGreaterThan(0);
});
