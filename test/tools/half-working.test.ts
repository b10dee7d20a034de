import { describe, expect, it } from "vitest";
import { blamesHealthy, healthyToRemove, namesVictim } from "../../load/campaigns/half-working/blame.ts";
import { progressOf, type Write } from "../../load/campaigns/half-working/progress.ts";
import type { Problem } from "../../load/campaigns/health/diagnosis.ts";

/** Returns ten seconds of publishes, one every 100 ms at each of two nodes. Each takes 10 ms unless `change` says otherwise. */
function writes(change: (write: Write) => Partial<Write> | false = () => false): Write[] {
  return Array.from({ length: 200 }, (_, at) => {
    const sentMs = 100 * Math.floor(at / 2);
    const write = { node: 1 + (at % 2), sentMs, doneMs: sentMs + 10, status: 201 };
    return { ...write, ...change(write) };
  });
}

describe("the progress of writes", () => {
  it("is timely from the start if no publish is late", () => {
    expect(progressOf(writes(), 0, 10_000)).toEqual({ longestGapMs: 100, timelyAfterMs: 0, failed: 0 });
  });

  it("is timely again when a stall ends", () => {
    const stalled = writes(({ sentMs }) => sentMs < 3_000 && { doneMs: 3_000 });
    expect(progressOf(stalled, 0, 10_000)).toEqual({ longestGapMs: 3_000, timelyAfterMs: 3_000, failed: 0 });
  });

  it("is not timely while acknowledgements trickle in without a long gap", () => {
    const trickle = writes(({ sentMs }) => ({
      doneMs: null,
      status: 0,
      ...(sentMs < 2_000 && { doneMs: 5 * sentMs, status: 201 }),
    }));
    expect(progressOf(trickle, 0, 10_000)).toMatchObject({ longestGapMs: 500, timelyAfterMs: null });
  });

  it("counts from the last failure, also after a recovery", () => {
    const relapse = writes(({ sentMs }) => (sentMs === 0 || sentMs === 8_000) && { status: 503 });
    expect(progressOf(relapse, 0, 10_000)).toMatchObject({ timelyAfterMs: 8_110, failed: 4 });
  });

  it("shows a node that acknowledges nothing, although the other one does", () => {
    const progress = progressOf(
      writes(({ node }) => node === 2 && { status: 503 }),
      0,
      10_000,
    );
    expect(progress).toMatchObject({ longestGapMs: 10_000, timelyAfterMs: null });
  });

  it("ignores the publishes before the fault", () => {
    const early = writes(({ sentMs }) => sentMs < 1_000 && { status: 503 });
    expect(progressOf(early, 1_000, 10_000)).toMatchObject({ timelyAfterMs: 0, failed: 0 });
  });
});

describe("with a fault at node 3", () => {
  it.each([
    ["member_down", "3", "", true, false],
    ["member_down", "1", "", false, true],
    ["link_broken", "1", "3", true, false],
    ["link_broken", "1", "2", false, true],
    ["slow_client", "1", "3", false, true],
    ["quorum_at_risk", null, "", false, false],
    ["busy", "1", "", false, false],
    ["busy", "3", "", false, false],
  ])(
    "%s about %s and '%s' names it: %s, blames a healthy member: %s",
    (kind, node, subject, names, blames) => {
      const problem: Problem = { kind, node, subject, severity: "warning", cause: "", remedy: "" };
      expect([namesVictim(problem, 3, false), blamesHealthy(problem, 3)]).toEqual([names, blames]);
    },
  );

  it("only the advice to remove another member is wrong", () => {
    expect(healthyToRemove("Run `jangada cluster remove 3`. Run `jangada cluster remove 1`.", 3)).toEqual([
      "1",
    ]);
  });
});
