/** The flush policy by script: what waits how long. */
import { describe, expect, test } from "vitest";
import { FlushTimer } from "../../../src/topics/flush-timer.js";
import { ManualClock } from "../../support/manual-clock.js";

/** A timer whose turns take `costMs` each; `turns` says when they ended. */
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

describe("when turns come", () => {
  test("idle: at the end of the present turn, one for however many asked", () => {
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
  ])("publishers busy: after a turn of %f ms the next waits %f ms", (costMs, waitMs) => {
    const { clock, publish } = script(costMs);
    publish();
    clock.turn();
    publish();
    expect(clock.hasSoon).toBe(waitMs === 0);
    expect(clock.nextTimerMs ?? 0).toBeCloseTo(waitMs);
  });

  test("the wait is counted from the turn's end, and what has passed of it counts", () => {
    const { clock, publish, turns } = script(4);
    publish();
    clock.turn();
    clock.advance(5);
    publish();
    expect(clock.nextTimerMs).toBe(23);
    clock.advance(23);
    expect(turns).toEqual([4, 36]);
  });

  test("under steady load fan-out has an eighth of the time", () => {
    const { clock, publish, turns } = script(2);
    while (clock.monotonicMs() < 1_000) {
      publish();
      clock.advance(1);
    }
    const share = (turns.length * 2) / clock.monotonicMs();
    expect(share).toBeGreaterThan(0.1);
    expect(share).toBeLessThanOrEqual(0.13);
  });

  test("without publishers there is nobody to wait for", () => {
    const { clock, timer, turns } = script(9);
    timer.request();
    clock.turn();
    timer.request();
    expect(clock.hasSoon).toBe(true);
    clock.turn();
    expect(turns).toEqual([9, 18]);
  });

  test("urgent: at the end of the present turn whatever the load, and its time is counted", () => {
    const { clock, publish, timer, turns, urgent } = script(2);
    publish();
    clock.turn();
    publish();
    timer.requestUrgent();
    timer.requestUrgent();
    clock.turn();
    expect(urgent).toEqual([4]);
    // The turn that was set for 16 ms stays there: urgent ones must not put off everybody else for ever.
    expect(clock.nextTimerMs).toBe(12);
    clock.advance(12);
    expect(turns).toEqual([2, 18]);
    // But the one after it rests for all three: until 2 + 7 * (2 + 2 + 2) ms.
    publish();
    expect(clock.nextTimerMs).toBe(26);
  });

  test("debts never add up to more than the longest wait", () => {
    const { clock, timer } = script(0);
    for (let i = 0; i < 10; i += 1) timer.measured(() => clock.spend(20));
    timer.request();
    expect(clock.nextTimerMs).toBe(50);
  });

  test("stopped: nothing comes any more", () => {
    const { clock, publish, timer, turns, urgent } = script(1);
    publish();
    timer.requestUrgent();
    timer.stop();
    clock.advance(100);
    expect([turns, urgent]).toEqual([[], []]);
  });
});

describe("writes that Node sends after the turn", () => {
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
    // Ten writes cannot have taken 30 ms.
    [10, 30, 7],
  ])(
    "%i of them and %i ms until the loop comes back: the next turn waits %i ms",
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

  test("those of urgent turns do not put off a turn that waits", () => {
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
