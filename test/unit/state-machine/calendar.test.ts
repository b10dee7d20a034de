/** Tests the mapping from log time to dates, after common kinds of wall-clock error. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { RecordBatch } from "../../../src/state-machine/records/record-batch.ts";
import { Calendar } from "../../../src/state-machine/stream/calendar.ts";

const START_MS = 1_780_000_000_000;
const [MINUTE, HOUR, DAY] = [60_000, 3_600_000, 86_400_000];
const [WEEK, YEAR] = [7 * DAY, 365 * DAY];

/** A single node that updates the calendar as a leader would. */
class Computer {
  readonly calendar = new Calendar();
  /** The node stores one message at the end of each `run`, with its log time and the true date. */
  readonly messages: { timeMs: number; trueMs: number }[] = [];
  trueMs = START_MS;
  timeMs: number;

  constructor(wrongMs = 0) {
    this.timeMs = START_MS + wrongMs;
    this.calendar.advance(this.timeMs - 1, this.timeMs);
  }

  run(ms: number): this {
    this.messages.push({ timeMs: this.timeMs + ms - 1, trueMs: this.trueMs + ms - 1 });
    this.trueMs += ms;
    this.timeMs += ms;
    return this;
  }

  set(wrongMs: number): this {
    const offsetMs = this.trueMs + wrongMs - this.timeMs;
    if (offsetMs !== this.calendar.offsetMs) this.calendar.correct(this.timeMs, offsetMs);
    return this;
  }

  boot(downMs: number, wrongMs = 0): this {
    this.trueMs += downMs;
    const resumedMs = Math.max(this.timeMs, this.trueMs + wrongMs - this.calendar.offsetMs);
    this.calendar.advance(this.timeMs, resumedMs);
    this.timeMs = resumedMs;
    return this.set(wrongMs);
  }

  /** The error in each message's date. */
  get errors(): number[] {
    return this.messages.map(({ timeMs, trueMs }) => this.calendar.dateOf(timeMs) - trueMs);
  }

  kept(ageMs: number): number {
    const cutoffMs = this.calendar.cutoffOf(this.timeMs, ageMs);
    return this.messages.filter(({ timeMs }) => timeMs >= cutoffMs).length;
  }
}

it("message dates from a period when the clock was a year ahead are corrected, with an error of at most the next downtime", () => {
  const node = new Computer().run(WEEK).boot(HOUR, YEAR).run(DAY).run(DAY);
  expect(node.kept(30 * DAY)).toBe(2);
  node.boot(MINUTE).run(HOUR);
  expect(node.errors).toEqual([0, MINUTE, MINUTE, 0]);
  expect(node.kept(30 * DAY)).toBe(4);
  expect(node.run(24 * DAY).kept(25.5 * DAY)).toBe(4);
  expect(node.kept(24.5 * DAY)).toBe(3);
});

it("message dates are corrected if the clock was ahead from the first start, and again if it jumps ahead later", () => {
  const node = new Computer(YEAR).run(DAY).run(DAY).set(0).run(WEEK);
  expect(node.errors).toEqual([0, 0, 0]);
  expect(node.boot(HOUR, YEAR).run(MINUTE).set(0).run(DAY).errors).toEqual([0, 0, 0, 0, 0]);
});

it("a forward clock correction leaves earlier dates unchanged, and makes no message older", () => {
  const node = new Computer().run(DAY).boot(WEEK, -WEEK).run(5_000).set(0).run(HOUR);
  expect(node.errors).toEqual([0, -WEEK, 0]);
  expect(node.kept(DAY)).toBe(3);
  expect(node.set(YEAR).run(MINUTE).kept(DAY)).toBe(4);
});

it.each(["set", "boot"])(
  "earlier message dates become correct again when a clock that was behind is fixed by a %s",
  (how) => {
    const node = new Computer();
    for (let day = 0; day < 40; day += 1) node.run(8 * HOUR).boot(16 * HOUR);
    node
      .run(HOUR)
      .boot(0, -30 * DAY)
      .run(DAY)
      .boot(0, -30 * DAY)
      .run(DAY);
    expect(node.errors.slice(-3)).toEqual([-30 * DAY, -30 * DAY, -30 * DAY]);
    (how === "set" ? node.set(0) : node.boot(HOUR)).run(HOUR);
    expect(new Set(node.errors)).toEqual(new Set([0]));
  },
);

it("daily corrections of a fast clock do not add up to an error in earlier message dates", () => {
  const node = new Computer();
  for (let day = 0; day < 100; day += 1)
    node
      .run(DAY - 10_000)
      .run(10_000)
      .set(-5_000 * (day + 1));
  const drifts = node.errors.filter((_, at) => at % 2 === 0).map((errorMs, day) => errorMs + 5_000 * day);
  expect(new Set(drifts)).toEqual(new Set([0]));
});

it("after 4,200 restarts, the calendar's record stays bounded and its dates stay correct", () => {
  const node = new Computer().run(DAY).boot(WEEK, -WEEK).set(0).run(YEAR);
  for (let boots = 0; boots < 4_200; boots += 1) node.boot(HOUR).run(HOUR);
  const out = new RecordBatch();
  node.calendar.writeAll(out);
  expect(out.take()[0]?.value?.length).toBeLessThan(4_096 * 17);
  expect(new Set(node.errors)).toEqual(new Set([0]));
});

it("after any clock changes, dates are monotonic, map back to log time, and survive a reload", async () => {
  const span = fc.constantFrom(1_000, MINUTE, HOUR, DAY, WEEK, YEAR);
  const wrong = fc.constantFrom(0, 0, 5_000, -5_000, HOUR, -HOUR, -WEEK, YEAR, -YEAR);
  const steps = fc.array(fc.tuple(fc.boolean(), span, wrong, span), { maxLength: 12 });
  await fc.assert(
    fc.property(steps, (all) => {
      const node = new Computer().run(DAY);
      for (const [boots, downMs, wrongMs, runMs] of all)
        (boots ? node.boot(downMs, wrongMs) : node.set(wrongMs)).run(runMs);
      const out = new RecordBatch();
      node.calendar.writeAll(out);
      const calendar = new Calendar();
      for (const { key, value } of out.take()) calendar.take({ key, value: value! });
      const dates = node.messages.map(({ timeMs }) => calendar.dateOf(timeMs));
      expect(dates).toEqual(
        node.messages.map(({ timeMs }) => node.calendar.dateOf(timeMs)).sort((a, b) => a - b),
      );
      expect(calendar.dateOf(node.timeMs)).toBe(node.trueMs + (all.at(-1)?.[2] ?? 0));
      for (const dateMs of dates.flatMap((ms) => [ms, ms + 1])) {
        const timeMs = calendar.logTimeOf(dateMs);
        expect(calendar.dateOf(timeMs)).toBeGreaterThanOrEqual(dateMs);
        expect(calendar.dateOf(timeMs - 1)).toBeLessThan(dateMs);
      }
    }),
  );
});

it("messages from a short period with a correct clock keep their dates, even if the clock was behind before and after", () => {
  const node = new Computer().run(WEEK).boot(HOUR, -YEAR).run(HOUR).set(0).run(MINUTE);
  node
    .boot(0, -YEAR)
    .run(2 * MINUTE)
    .set(0);
  expect(node.errors.slice(2)).toEqual([0, 0]);
});

it.each([3_000, 10 * MINUTE])(
  "earlier message dates are restored after a clock correction, even if the clock was %i ms fast when they were stored",
  (fastMs) => {
    const node = new Computer(fastMs).run(WEEK).run(HOUR).boot(0, -YEAR).run(MINUTE).set(0).run(HOUR);
    // The second message is only 1 ms off, because its date cannot be later than the start of the node's next run.
    expect(node.errors).toEqual([fastMs, 1, 0, 0]);
  },
);

it("earlier message dates are restored when a clock that was behind is corrected in two steps", () => {
  const node = new Computer().run(WEEK).set(-YEAR).run(MINUTE).set(-DAY).run(HOUR).set(0).run(HOUR);
  expect(node.errors).toEqual([0, 0, 0, 0]);
});
