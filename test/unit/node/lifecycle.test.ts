/** Tests when a node is ready and accepts requests, and how long it tolerates having no leader. */
import { beforeEach, expect, test } from "vitest";
import { limits } from "../../../src/base/limits/limits.ts";
import { Lifecycle, StoppedEarly } from "../../../src/node/lifecycle.ts";
import { ManualClock } from "../../support/manual-clock.ts";

let clock: ManualClock;
let lifecycle: Lifecycle;

beforeEach(() => {
  clock = new ManualClock();
  lifecycle = new Lifecycle(clock);
});

test("a starting node is not ready, but accepts commands from its own components", () => {
  expect(lifecycle.readiness()).toEqual({
    ready: false,
    reason: "the node is starting",
    canRead: false,
  });
  expect(lifecycle.refusal()).toBeNull();
});

test("a node stays ready during a short election, but rejects requests with no_leader during a long one", () => {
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

test("a node that never had a leader counts the leaderless time from its start", () => {
  lifecycle.phase = "serving";
  clock.advance(limits.leaderlessMsMax + 1);
  expect(lifecycle.refusal()).toBe("no_leader");
});

test("the time without a leader is counted from zero each time the node loses its leader", () => {
  lifecycle.phase = "serving";
  for (let nth = 0; nth < 5; nth += 1) {
    lifecycle.setLeader("");
    clock.advance(limits.leaderlessMsMax - 1);
    expect(lifecycle.refusal()).toBeNull();
    lifecycle.setLeader("1");
    clock.advance(1_000);
  }
});

test("a draining node is not ready, but still accepts its clients' commands", () => {
  lifecycle.setLeader("1");
  lifecycle.phase = "leaving";
  expect(lifecycle.readiness()).toEqual({ ready: false, reason: "the node is stopping", canRead: false });
  expect(lifecycle.refusal()).toBeNull();
});

test("a failed node rejects requests with shutting_down, and remembers its first error", async () => {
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

test("a stop request aborts a node's startup, but leaves a running node's lifecycle state unchanged", async () => {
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
