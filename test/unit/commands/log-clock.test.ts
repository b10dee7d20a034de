/** Tests the clock that timestamps log entries. It advances with the monotonic clock, and ignores wall clock jumps. */
import * as fc from "fast-check";
import { beforeEach, describe, expect, it } from "vitest";
import { boundsOf } from "../../../cluster/wall-clocks.ts";
import type { ClockPoll } from "../../../common/log-time.ts";
import { LogClock } from "../../../src/commands/log-clock.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const START_MS = 1_780_000_000_000;
const HOUR_MS = 3_600_000;

function pollOf(earliestMs: number, more: Partial<ClockPoll> = {}): ClockPoll {
  const usual = { ageMs: 0, term: 1, runningMs: null, isAlone: false };
  return { earliestMs, latestMs: earliestMs, ...usual, ...more };
}

function newLog() {
  return { timeMs: START_MS - 1, lagMs: 0, offsetMs: 0, delays: { nextNumber: 7 } };
}

describe("the clock that keeps log time", () => {
  let own: ManualClock;
  let uptimeGainMs: number;
  let log: ReturnType<typeof newLog>;
  let isReadyLeader: boolean;
  let jumps: number[];
  let clock: LogClock;

  const create = (setBackMs = 0): LogClock =>
    new LogClock({
      clock: own,
      uptimeMs: () => own.monotonicMs() + uptimeGainMs,
      applied: () => log,
      isReadyLeader: () => isReadyLeader,
      setBackMs: () => setBackMs,
      onJump: (jumpMs) => jumps.push(jumpMs),
    });
  const hear = (timeMs: number, ageMs = 0): boolean => clock.heard({ timeMs, lagMs: 0, ageMs, term: 1 });
  const suspend = (ms: number): void => {
    uptimeGainMs += ms;
    own.jump(ms);
  };

  beforeEach(() => {
    own = new ManualClock(START_MS);
    uptimeGainMs = 0;
    log = newLog();
    isReadyLeader = true;
    jumps = [];
    clock = create();
  });

  it("equals the wall clock while the log is empty", () => {
    log.timeMs = 0;
    clock = create();
    own.jump(HOUR_MS);
    expect(clock.nowMs()).toBe(START_MS + HOUR_MS);
    log.timeMs = START_MS + 5;
    expect(clock.nowMs()).toBe(START_MS + 5);
  });

  it("starts from the time of the last log entry, and not from the wall clock", () => {
    own.jump(HOUR_MS);
    clock = create();
    own.advance(2_000);
    expect([clock.nowMs(), clock.logTime(), jumps]).toEqual([log.timeMs + 2_000, null, []]);
  });

  it.each([HOUR_MS, -HOUR_MS])(
    "corrects only the date, not log time, when a majority's clocks jump by %i ms",
    (jumpMs) => {
      clock.polled(pollOf(START_MS));
      own.jump(jumpMs);
      expect(clock.polled(pollOf(own.nowMs()))).toBe(0);
      own.advance(15_000);
      expect([clock.nowMs(), clock.wallOffsetMs, jumps]).toEqual([START_MS + 15_000, jumpMs, [jumpMs]]);
      expect(clock.correction(pollOf(own.nowMs()))?.offsetMs).toBe(jumpMs);
    },
  );

  it("does not set the date back because of a slow poll of the other nodes' clocks", () => {
    clock.polled(pollOf(START_MS));
    expect(clock.correction(pollOf(START_MS - 1_500, { ageMs: 1_500 }))).toBeNull();
  });

  describe("after a stop of the cluster", () => {
    it("jumps forward over the downtime only once", () => {
      log.lagMs = 5_000;
      clock.polled(pollOf(START_MS + HOUR_MS));
      expect(clock.polled(pollOf(START_MS + 2 * HOUR_MS))).toBe(0);
      expect(clock.logTime()).toMatchObject({ timeMs: START_MS + HOUR_MS - 5_000, lagMs: 5_000 });
    });

    it("reports downtime that no majority confirmed as lag, until the date is corrected", () => {
      clock.polled(pollOf(START_MS - HOUR_MS, { latestMs: START_MS + 400 }));
      clock.polled(pollOf(START_MS + 400));
      expect(clock.logTime()).toMatchObject({ timeMs: START_MS, lagMs: 400 });
      log.offsetMs = clock.correction(pollOf(START_MS + 400))!.offsetMs;
      expect(clock.logTime()).toMatchObject({ timeMs: START_MS, lagMs: 0, offsetMs: 400 });
    });

    it.each([1_500, 60_000])(
      "counts no downtime when a wall clock that was %i ms ahead is corrected",
      (aheadMs) => {
        clock = create(HOUR_MS);
        clock.polled(pollOf(START_MS + HOUR_MS - aheadMs));
        expect(clock.nowMs()).toBe(START_MS);
        expect(clock.missedDowntime({ kind: "correct-dates", offsetMs: HOUR_MS })).toBeNull();
      },
    );

    it.each([
      { stepMs: HOUR_MS, afterMs: 30_000, runningMs: null, counts: true },
      { stepMs: 30_000, afterMs: 30_000, runningMs: null, counts: false },
      { stepMs: HOUR_MS, afterMs: 2 * HOUR_MS, runningMs: null, counts: false },
      { stepMs: HOUR_MS, afterMs: 30_000, runningMs: START_MS, counts: false },
    ])(
      "treats a large clock correction soon after the start as downtime: %j",
      ({ stepMs, afterMs, runningMs, counts }) => {
        clock.polled(pollOf(START_MS, { runningMs }));
        own.advance(afterMs);
        expect(clock.missedDowntime(clock.correction(pollOf(own.nowMs() + stepMs))!)).toEqual(
          counts ? { kind: "count-downtime", stoppedMs: log.timeMs, lengthMs: stepMs, nextDelay: 7 } : null,
        );
      },
    );
  });

  it("does not jump past the time of a majority that has kept running", () => {
    clock.polled(pollOf(START_MS + HOUR_MS, { runningMs: START_MS + 42_000 }));
    expect(clock.nowMs()).toBe(START_MS + 42_000);
  });

  it("as a new leader, discards a time that it heard from the previous leader", () => {
    hear(START_MS + 60_000);
    log.offsetMs = 60_000;
    clock.polled(pollOf(START_MS + 60_000, { term: 2 }));
    expect(clock.logTime()).toMatchObject({ timeMs: START_MS, term: 2 });
  });

  it("follows the leader's time, but never goes back before the last entry", () => {
    hear(START_MS + 9_000);
    expect([hear(START_MS + 8_500, 600), clock.nowMs()]).toEqual([false, START_MS + 9_000]);
    expect([hear(START_MS, 9), clock.nowMs()]).toEqual([true, START_MS + 10]);
    hear(START_MS - HOUR_MS);
    expect(clock.nowMs()).toBe(log.timeMs);
  });

  it("ignores a jump in the system's uptime", () => {
    clock.polled(pollOf(START_MS));
    uptimeGainMs = 72 * HOUR_MS;
    own.advance(1_000);
    expect([clock.logTime()?.timeMs, jumps]).toEqual([START_MS + 1_000, []]);
  });

  it.each([
    [0, 0],
    [8, 8],
    [20, 8],
  ])(
    "on a leader that was suspended for 8 h, during which the majority's clocks advanced %i h, advances by %i h",
    (gained, counted) => {
      clock.polled(pollOf(START_MS));
      suspend(8 * HOUR_MS);
      expect(clock.logTime()).toBeNull();
      clock.polled(pollOf(START_MS + gained * HOUR_MS));
      expect([clock.logTime()?.timeMs, jumps]).toEqual([START_MS + counted * HOUR_MS, []]);
    },
  );

  it.each(["an entry", "a report"])(
    "counts a system suspend only once when %s from the leader reveals the gap first",
    (how) => {
      isReadyLeader = false;
      suspend(8 * HOUR_MS);
      if (how === "an entry") log.timeMs = own.nowMs();
      else
        clock.follow({
          timeMs: own.nowMs(),
          lagMs: 0,
          notBeforeMs: own.monotonicMs(),
          ...pollOf(own.nowMs()),
        });
      clock.nowMs();
      own.advance(2_000);
      expect([clock.nowMs(), clock.calendarMs()]).toEqual([own.nowMs(), own.nowMs()]);
    },
  );

  describe("reports the calendar time", () => {
    beforeEach(() => void clock.polled(pollOf(START_MS)));

    it.each([HOUR_MS, -HOUR_MS])(
      "from the other nodes when its own clock is %i ms off, even if one voter does not respond",
      (offMs) => {
        own.jump(offMs);
        expect(clock.calendarMs()).toBe(START_MS);
        clock.polled(pollOf(0, boundsOf([START_MS, own.nowMs()], 3)!));
        expect(clock.calendarMs()).toBe(START_MS);
      },
    );

    it("from a majority's corrected clocks at once", () => {
      clock.polled(pollOf(START_MS + HOUR_MS));
      expect([clock.calendarMs(), clock.nowMs()]).toEqual([START_MS + HOUR_MS, START_MS]);
    });

    it("from its own clock when it is the only node", () => {
      clock.polled(pollOf(START_MS, { isAlone: true }));
      own.jump(HOUR_MS);
      expect(clock.calendarMs()).toBe(START_MS + HOUR_MS);
    });

    it("unaffected by a member's report that was delayed in transit", () => {
      const report = clock.report()!;
      own.advance(50_000);
      clock.follow(report);
      expect(clock.calendarMs()).toBe(START_MS + 50_000);
    });
  });
});

describe("boundsOf gives the time that a majority of clocks has reached, or null without a majority", () => {
  it.each<[string, readonly number[], number, number | null]>([
    ["one voter", [7], 1, 7],
    ["two voters, one ahead", [10, 70], 2, 10],
    ["two voters, one silent", [10], 2, null],
    ["three voters, one ahead", [10, 11, 70], 3, 11],
    ["three voters, one behind", [10, 11, -50], 3, 10],
    ["three voters, one silent and one ahead", [10, 70], 3, 10],
    ["three voters, two silent", [70], 3, null],
    ["five voters, two ahead", [10, 11, 12, 70, 80], 5, 12],
    ["three voters, all silent", [], 3, null],
  ])("with %s", (_name, clocks, voters, expected) => {
    expect(boundsOf(clocks, voters)?.earliestMs ?? null).toBe(expected);
  });
});

/** Three nodes that share one log, with manual clocks. */
class Trio {
  realMs = START_MS;
  logMs = START_MS;
  leader = 0;
  readonly owns = [0, 1, 2].map(() => new ManualClock(START_MS));
  readonly clocks: LogClock[];

  constructor() {
    this.clocks = this.owns.map((_own, at) => this.#born(at));
  }

  #own(at: number): ManualClock {
    const own = this.owns[at];
    if (own === undefined) throw new Error(`there is no node ${at}`);
    return own;
  }

  #born(at: number): LogClock {
    const own = this.#own(at);
    return new LogClock({
      clock: own,
      uptimeMs: () => own.monotonicMs(),
      applied: () => ({ ...newLog(), timeMs: this.logMs }),
      setBackMs: () => 0,
      isReadyLeader: () => this.leader === at,
      onJump: () => undefined,
    });
  }

  pass(ms: number): void {
    this.realMs += ms;
    for (const own of this.owns) own.advance(ms);
    for (const clock of this.clocks) clock.nowMs();
  }

  stamp(at: number): void {
    this.logMs = Math.max(this.logMs, this.clocks[at]?.nowMs() ?? 0);
  }

  restart(at: number): void {
    this.clocks[at] = this.#born(at);
  }

  lead(at: number): void {
    this.pass(1);
    this.leader = at;
    const agreed = boundsOf(
      this.owns.map((own) => own.nowMs()),
      3,
    );
    this.clocks[at]?.polled(pollOf(0, agreed!));
    this.stamp(at);
  }

  set(at: number, offsetMs: number): void {
    const own = this.#own(at);
    own.jump(this.realMs + offsetMs - own.nowMs());
  }
}

type Stroke =
  | { readonly kind: "pass"; readonly ms: number }
  | { readonly kind: "stamp" | "restart" | "lead"; readonly at: number }
  | { readonly kind: "set"; readonly offsetMs: number };

const at = fc.integer({ min: 0, max: 2 });
const stroke: fc.Arbitrary<Stroke> = fc.oneof(
  { weight: 3, arbitrary: fc.record({ kind: fc.constant("pass"), ms: fc.integer({ min: 1, max: 30_000 }) }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constantFrom("stamp", "restart", "lead"), at }) },
  {
    weight: 1,
    arbitrary: fc.record({ kind: fc.constant("set"), offsetMs: fc.constantFrom(0, HOUR_MS, -HOUR_MS) }),
  },
) as fc.Arbitrary<Stroke>;

describe("the log time of three nodes, one of whose clocks jumps by an hour", () => {
  it("never runs ahead of real time, and catches up once each node has been leader", async () => {
    await fc.assert(
      fc.property(at, fc.array(stroke, { minLength: 5, maxLength: 60 }), (faulty, strokes) => {
        const trio = new Trio();
        for (const one of strokes) {
          if (one.kind === "pass") trio.pass(one.ms);
          else if (one.kind === "set") trio.set(faulty, one.offsetMs);
          else trio[one.kind](one.at);
          expect(trio.logMs - trio.realMs).toBeLessThanOrEqual(0);
        }
        // Let every node lead once, so that log time catches up on any time that it missed.
        for (const next of [0, 1, 2]) trio.lead(next);
        expect(trio.realMs - trio.logMs).toBe(0);
      }),
      { numRuns: 300, seed: 1 },
    );
  });
});
