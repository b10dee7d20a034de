/** Tests when a node whose linearizable reads all fail considers itself cut off from the cluster. */
import { expect, it, vi } from "vitest";
import { silentLogger } from "../../../src/base/runtime/logger.ts";
import { Lifecycle } from "../../../src/node/lifecycle.ts";
import type { Done } from "../../../src/replica/submitting/batch.ts";
import { CommitProgress } from "../../../src/replica/submitting/commit-progress.ts";
import { ContactWatch } from "../../../src/replica/watches/contact-watch.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { statusOf } from "../overview/member-views.ts";

function setUp(isAlone = false) {
  const clock = new ManualClock();
  const lifecycle = Object.assign(new Lifecycle(clock), { phase: "serving", onCutOff: vi.fn() });
  const ticks: Done[] = [];
  lifecycle.setLeader("2");
  new ContactWatch({
    logMs: () => clock.nowMs(),
    barrier: () => Promise.reject(new Error("too slow")),
    status: () => statusOf(3),
    stalls: { overloadMs: () => null },
    submitter: {
      pendingCommands: 0,
      progress: new CommitProgress({ clock, origin: "1", propose: () => true }, () => undefined),
      submit(command, done) {
        const code = lifecycle.refusal(command);
        if (code === null) ticks.push(done);
        else done({ kind: "failed", code });
      },
    },
    isAlone: () => isAlone,
    lifecycle,
    beatMs: 500,
    clock,
    logger: silentLogger,
  }).start();
  return { clock, lifecycle, ticks };
}

it("a slow node is not marked as partitioned while its commands are applied in time", () => {
  const { clock, lifecycle, ticks } = setUp();
  for (let round = 0; round < 5; round += 1) {
    clock.advance(12_000);
    expect(ticks).toHaveLength(1);
    ticks.pop()!({ kind: "done" });
  }
  expect(lifecycle.onCutOff).not.toHaveBeenCalled();
});

it("a partitioned node accepts only clock tick commands, and serves again once one is applied", () => {
  const { clock, lifecycle, ticks } = setUp();
  clock.advance(15_000);
  expect([lifecycle.refusal(), lifecycle.readiness()]).toMatchObject(["no_leader", { canRead: true }]);
  ticks.pop()!({ kind: "failed", code: "outcome_unknown" });
  clock.advance(1_000);
  ticks.pop()!({ kind: "done" });
  expect([lifecycle.refusal(), lifecycle.readiness()]).toEqual([null, { ready: true }]);
});

it("time during which the process was frozen does not count as lost contact", () => {
  const { clock, lifecycle } = setUp();
  clock.spend(60_000);
  clock.advance(2_000);
  expect(lifecycle.readiness()).toEqual({ ready: true });
});

it.each(["alone", "paused"])("a member that is %s is not marked as partitioned", (how) => {
  const { clock, lifecycle, ticks } = setUp(how === "alone");
  lifecycle.pausedIs(how === "paused");
  clock.advance(60_000);
  expect([lifecycle.refusal(), ticks]).toEqual([null, []]);
});
