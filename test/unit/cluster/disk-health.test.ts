/** Tests how log writes are classified as slow or hung. */
import { beforeEach, expect, it } from "vitest";
import { DiskHealth } from "../../../cluster/disk-health.ts";
import { ElectionTicks } from "../../../cluster/election-ticks.ts";
import { ManualClock } from "../../support/manual-clock.ts";

let clock: ManualClock;
let health: DiskHealth;
let warnings: string[];
/** Time that has passed without any timer firing, as when the event loop is blocked. */
let blockedMs: number;

beforeEach(() => {
  clock = new ManualClock();
  blockedMs = 0;
  warnings = [];
  const monotonicMs = () => clock.monotonicMs() + blockedMs;
  health = new DiskHealth({ every: (ms, task) => clock.every(ms, task), monotonicMs }, 50, (_facts, text) =>
    warnings.push(text),
  );
});

function write(count: number, ms: number): void {
  for (let nth = 0; nth < count; nth += 1) {
    health.begin();
    clock.advance(ms);
    health.end();
  }
}

it("the disk counts as hung from when a write has been pending for ten seconds until that write completes", () => {
  health.begin();
  clock.advance(9_900);
  expect(health.condition().hungMs).toBeNull();
  clock.advance(100);
  expect(health.condition().hungMs).toBe(10_000);
  health.end();
  expect(health.condition()).toMatchObject({ hungMs: null, slowMs: null });
  expect(warnings).toEqual([expect.stringContaining("the disk hangs"), expect.stringContaining("completed")]);
});

it("after three slow writes, the disk counts as slow for 30 seconds", () => {
  write(2, 600);
  expect(health.condition().slowMs).toBeNull();
  write(1, 300);
  expect(health.condition().slowMs).toBe(500);
  clock.advance(30_000);
  expect(health.condition().slowMs).toBeNull();
});

it("the disk does not count as slow if under 1% of its writes are slow", () => {
  write(3, 200);
  write(290, 2);
  expect(health.condition().slowMs).toBe(200);
  write(10, 2);
  expect(health.condition().slowMs).toBeNull();
});

it("delays caused by a blocked event loop do not count as a slow or hung disk", () => {
  for (let nth = 0; nth < 20; nth += 1) {
    health.begin();
    blockedMs += 20_000;
    clock.advance(100);
    expect(health.condition().hungMs).toBeNull();
    health.end();
  }
  expect(health.condition().slowMs).toBeNull();
  expect(health.slowForMs).toBe(0);
});

it("the time for which a disk has been slow does not grow while the disk is idle", () => {
  write(9, 2);
  write(5, 500);
  expect(health.slowForMs).toBe(0);
  write(20, 500);
  clock.advance(60_000);
  expect([health.slowForMs, health.condition().typicalMs]).toEqual([10_000, 500]);
  write(5, 2);
  expect([health.slowForMs, health.condition().typicalMs]).toEqual([0, 2]);
});

/** Returns how many of 100 ticks reach Raft on a member whose election timeout is `electionMs`. */
function raftTicks(electionMs = 1_000): number {
  const ticks = new ElectionTicks(electionMs);
  return Array.from({ length: 100 }, () => ticks.passes(health.currentMs)).filter(Boolean).length;
}

it.each([
  ["fast writes", [5, 5], 100],
  ["writes that take a fifth of the election timeout", [200, 200], 100],
  ["a single stall", [5, 3_000], 100],
  ["a fast write after slow ones", [2_000, 2_000, 5], 100],
  ["stalls with a fast write between them", [2_000, 5, 2_000], 100],
  ["two writes of 400 ms", [400, 400], 50],
  ["a stall among slow writes", [800, 5_000], 25],
])("Raft's ticks after %s", (_, durations, ticks) => {
  for (const ms of durations) write(1, ms);
  expect(raftTicks()).toBe(ticks);
});

it("a pending write extends the election timeout until it completes", () => {
  health.begin();
  clock.advance(800);
  expect(raftTicks()).toBe(25);
  health.end();
  expect(raftTicks()).toBe(100);
});

it("slow writes extend the election timeout to at most ten seconds", () => {
  write(2, 20_000);
  expect(raftTicks(2_500)).toBe(25);
});

it("slow writes neither shorten a long election timeout, nor extend one half a minute later", () => {
  write(2, 2_000);
  expect(raftTicks(20_000)).toBe(100);
  clock.advance(30_000);
  expect(raftTicks()).toBe(100);
});
