/**
 * Tests that acknowledged messages survive kill -9. The built program runs in its own process, and is checked through
 * its public interfaces. `npm run campaign crash` is the long version.
 */
import { describe, expect, it } from "vitest";
import { runCampaign } from "../../../load/campaigns/crash/campaign.ts";
import { removeDirectory, temporaryDirectory } from "../../../load/lib/support.ts";

const ROUNDS = 2;
const PUBLISHES = 2_000;

describe("kill -9 in the middle of publishes over HTTP and MQTT", () => {
  it("keeps every acknowledged message once and in order, and subscribers resume where they stopped", async () => {
    const dataDir = temporaryDirectory("kill-test");
    const lines: string[] = [];
    const report = await runCampaign({
      rounds: ROUNDS,
      publishes: PUBLISHES,
      seed: 2,
      dataDir,
      log: (line) => lines.push(line),
    });
    expect(report.violations, lines.join("\n")).toEqual([]);
    expect(report.restartMs).toHaveLength(ROUNDS);
    expect(report.refused).toBe(0);
    expect(report.acknowledged).toBeGreaterThanOrEqual(ROUNDS * PUBLISHES);
    expect(report.stored).toBe(report.acknowledged + report.storedUnanswered);
    removeDirectory(dataDir);
  });
});
