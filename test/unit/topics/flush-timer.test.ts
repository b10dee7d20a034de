/** Tests the flush policy on a manual clock: how long each flush waits. */
import { describe, expect, test } from "vitest";
import { FlushTimer } from "../../../src/topics/flush-timer.ts";
import { ManualClock } from "../../support/manual-clock.ts";

/** Builds a flush timer whose flushes take `costMs` each. `turns` records when each one ended. */
function script(costMs: number) {
  const clock = new ManualClock();
  const turns: number[] = [];
  const urgent: number[] = [];
  const spend = (into: number[]) => (): void => {
    clock.spend(costMs);
    into.push(clock.monotonicMs());
  };
  const timer = new FlushTimer({
    clock,
    delayMsMax: 50,
    restFactor: 7,
    turn: spend(turns),
    urgentTurn: spend(urgent),
  });
  const publish = (): void => {
    timer.published();
    timer.request();
  };
  return { clock, timer, turns, urgent, publish };
}

describe("the flush timer", () => {
  test("when idle, flushes once and immediately, however many flushes were requested", () => {
    const { clock, publish, turns } = script(0);
    publish();
    publish();
    expect(turns).toEqual([]);
    clock.turn();
    expect(turns).toEqual([0]);
    expect(clock.nextTimerMs).toBe(null);
  });

  test.each([
    [0.03, 0],
    [0.3, 3],
    [1, 7],
    [4, 28],
    [30, 50],
  ])("with busy publishers, follows a flush of %f ms with a wait of %f ms", (costMs, waitMs) => {
    const { clock, publish } = script(costMs);
    publish();
    clock.turn();
    publish();
    expect(clock.hasSoon).toBe(waitMs === 0);
    expect(clock.nextTimerMs ?? 0).toBeCloseTo(waitMs);
  });

  test("measures the wait from the end of the last flush", () => {
    const { clock, publish, turns } = script(4);
    publish();
    clock.turn();
    clock.advance(5);
    publish();
    expect(clock.nextTimerMs).toBe(23);
    clock.advance(23);
    expect(turns).toEqual([4, 36]);
  });

  test("gives fan-out an eighth of the time under steady load", () => {
    const { clock, publish, turns } = script(2);
    while (clock.monotonicMs() < 1_000) {
      publish();
      clock.advance(1);
    }
    const share = (turns.length * 2) / clock.monotonicMs();
    expect(share).toBeGreaterThan(0.1);
    expect(share).toBeLessThanOrEqual(0.13);
  });

  test("does not wait when nothing was published", () => {
    const { clock, timer, turns } = script(9);
    timer.request();
    clock.turn();
    timer.request();
    expect(clock.hasSoon).toBe(true);
    clock.turn();
    expect(turns).toEqual([9, 18]);
  });

  test("runs an urgent flush at once under any load, and lengthens a later wait to make up for it", () => {
    const { clock, publish, timer, turns, urgent } = script(2);
    publish();
    clock.turn();
    publish();
    timer.requestUrgent();
    timer.requestUrgent();
    clock.turn();
    expect(urgent).toEqual([4]);
    // The flush scheduled for 16 ms does not move, because urgent flushes must not delay the others indefinitely.
    expect(clock.nextTimerMs).toBe(12);
    clock.advance(12);
    expect(turns).toEqual([2, 18]);
    // The next wait is seven times the cost of all three flushes, so it ends at 2 + 7 * (2 + 2 + 2) ms.
    publish();
    expect(clock.nextTimerMs).toBe(26);
  });

  test("never waits longer than the maximum delay, whatever cost has accumulated", () => {
    const { clock, timer } = script(0);
    for (let i = 0; i < 10; i += 1) timer.measured(() => clock.spend(20));
    timer.request();
    expect(clock.nextTimerMs).toBe(50);
  });

  test("runs no flush after stop()", () => {
    const { clock, publish, timer, turns, urgent } = script(1);
    publish();
    timer.requestUrgent();
    timer.stop();
    clock.advance(100);
    expect([turns, urgent]).toEqual([[], []]);
  });
});

describe("socket writes that Node performs after a flush", () => {
  function later(writes: number) {
    const clock = new ManualClock();
    const turns: number[] = [];
    const write = (): void => {
      for (let n = 0; n < writes; n += 1) timer.wroteLater();
    };
    const turn = (): void => {
      turns.push(clock.monotonicMs());
      write();
    };
    const timer = new FlushTimer({ clock, delayMsMax: 50, restFactor: 7, turn, urgentTurn: write });
    const publish = (): void => {
      timer.published();
      timer.request();
    };
    return { clock, timer, turns, publish };
  }

  test.each([
    [1_000, 4, 28],
    [1_000, 30, 50],
    // Ten writes are too few to explain 30 ms, so most of that time is not counted as the flush's cost.
    [10, 30, 7],
  ])(
    "delay the next flush: %i writes that block the event loop for %i ms cause a wait of %i ms",
    (writes, spentMs, waitMs) => {
      const { clock, publish, turns } = later(writes);
      publish();
      clock.turn();
      clock.spend(spentMs);
      publish();
      clock.turn();
      expect([turns, clock.hasSoon, clock.nextTimerMs]).toEqual([[0], false, waitMs]);
    },
  );

  test("do not postpone a scheduled flush if they come from urgent flushes", () => {
    const { clock, timer, publish, turns } = later(1_000);
    publish();
    clock.turn();
    clock.spend(4);
    publish();
    clock.turn();
    for (let round = 0; round < 10; round += 1) {
      timer.requestUrgent();
      clock.turn();
      clock.spend(4);
      clock.turn();
      clock.advance(0);
    }
    expect(turns).toEqual([0, 32]);
  });
});
