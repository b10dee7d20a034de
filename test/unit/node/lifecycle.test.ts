/** Whether a node serves: what its parts tell each other, and how long a group may be without a leader. */
import { beforeEach, expect, test } from "vitest";
import { limits } from "../../../src/base/limits/limits.js";
import { Lifecycle, StoppedEarly } from "../../../src/node/lifecycle.js";
import { ManualClock } from "../../support/manual-clock.js";

let clock: ManualClock;
let lifecycle: Lifecycle;

beforeEach(() => {
  clock = new ManualClock();
  lifecycle = new Lifecycle(clock);
});

test("a node that starts is not ready, and takes what its own parts submit", () => {
  expect(lifecycle.readiness()).toEqual({
    ready: false,
    reason: "the node is starting",
    canRead: false,
  });
  expect(lifecycle.refusal()).toBeNull();
});

test("an election is waited for; a group without a majority is not", () => {
  lifecycle.phase = "serving";
  lifecycle.setLeader("2");
  clock.advance(60_000);
  expect([lifecycle.refusal(), lifecycle.readiness()]).toEqual([null, { ready: true }]);
  lifecycle.setLeader("");
  clock.advance(limits.leaderlessMsMax);
  expect([lifecycle.refusal(), lifecycle.readiness()]).toEqual([null, { ready: true }]);
  clock.advance(1);
  expect(lifecycle.refusal()).toBe("no_leader");
  expect(lifecycle.readiness()).toEqual({ ready: false, reason: "the cluster has no leader", canRead: true });
  lifecycle.setLeader("3");
  expect([lifecycle.refusal(), lifecycle.readiness()]).toEqual([null, { ready: true }]);
});

test("a node that never knew a leader is without one from its start on", () => {
  lifecycle.phase = "serving";
  clock.advance(limits.leaderlessMsMax + 1);
  expect(lifecycle.refusal()).toBe("no_leader");
});

test("each time without a leader is counted from its own beginning", () => {
  lifecycle.phase = "serving";
  for (let nth = 0; nth < 5; nth += 1) {
    lifecycle.setLeader("");
    clock.advance(limits.leaderlessMsMax - 1);
    expect(lifecycle.refusal()).toBeNull();
    lifecycle.setLeader("1");
    clock.advance(1_000);
  }
});

test("a node that is leaving is not ready, and takes what its clients have begun", () => {
  lifecycle.setLeader("1");
  lifecycle.phase = "leaving";
  expect(lifecycle.readiness()).toEqual({ ready: false, reason: "the node is stopping", canRead: false });
  expect(lifecycle.refusal()).toBeNull();
});

test("a node that stops refuses, whoever leads, and a failure stops it", async () => {
  lifecycle.phase = "serving";
  lifecycle.setLeader("1");
  const first = new Error("the disk is gone");
  lifecycle.fail(first);
  lifecycle.fail(new Error("and so is everything else"));
  expect(await lifecycle.failed).toBe(first);
  expect(lifecycle.refusal()).toBe("shutting_down");
  expect(lifecycle.readiness()).toEqual({
    ready: false,
    reason: "the node is stopping",
    canRead: false,
  });
});

test("a node that is told to stop ends its start, and nothing once it serves", async () => {
  lifecycle.stopAsked();
  expect(await lifecycle.failed).toBeInstanceOf(StoppedEarly);
  const other = new Lifecycle(clock);
  other.phase = "serving";
  other.stopAsked();
  expect(other.phase).toBe("serving");
});

test("a long election timeout lengthens the wait for a leader", () => {
  const patient = new Lifecycle(clock, 5_000);
  clock.advance(10_000);
  expect(patient.refusal()).toBeNull();
  clock.advance(1);
  expect(patient.refusal()).toBe("no_leader");
});
