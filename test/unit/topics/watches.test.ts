/** Tests what watches cost: the work for a change, the shared encoding, and the memory of a client that reads nothing. */
import { expect, it, vi } from "vitest";
import { WatchedValues } from "../../../clients/js/src/watching/watched-values.ts";
import type { WatchPage } from "../../../src/services/watches/watch-round.ts";
import { Watches } from "../../../src/services/watches/watches.ts";
import { filterSetOf } from "../../../src/topics/filter-set.ts";
import { FakeBroker } from "../../support/fake-broker.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { publishOf } from "../commands/arbitrary-command.ts";

function setUp(values: number, heldBytesMax = 1e9) {
  const clock = new ManualClock();
  const broker = new FakeBroker(clock);
  const watches = new Watches(broker, clock, heldBytesMax);
  const set = (nth: number, text = "v"): void => {
    broker.performElsewhere("2", publishOf(`t/${nth}`, text, {}, { retain: true }));
  };
  const settle = (): void => {
    for (let turn = 0; turn < 3; turn += 1) clock.advance(100);
  };
  for (let nth = 0; nth < values; nth += 1) set(nth);
  const open = (intervalMs = 0) => {
    const sink = { pages: [] as WatchPage[], isFull: false };
    const watch = watches.open(
      {
        isWritable: () => !sink.isFull,
        show: (page) => void sink.pages.push(page),
        failed: expect.unreachable,
      },
      { filters: filterSetOf(["t/+"]), sinceMs: 0, intervalMs, where: null },
      { after: null },
    );
    watch.resume();
    settle();
    sink.pages.length = 0;
    return Object.assign(sink, { watch });
  };
  return { broker, set, settle, open };
}

it("a change does not list the other values, and all watchers of a filter get the same page", () => {
  const { broker, set, settle, open } = setUp(1_000);
  const [one, other] = [open(), open()];
  const listed = vi.spyOn(broker.messages, "retained");
  set(7, "new");
  settle();
  expect([listed.mock.calls, one.pages.map(({ values }) => values.length)]).toEqual([[], [1]]);
  expect(other.pages[0]).toBe(one.pages[0]);
});

it("a watcher that reads nothing starts again with all values once it holds too much", () => {
  const { set, settle, open } = setUp(100, 5_000);
  const [stuck, fast] = [open(), open()];
  stuck.isFull = true;
  for (let nth = 0; nth < 100; nth += 1) {
    set(nth, "new");
    settle();
  }
  stuck.isFull = false;
  stuck.watch.resume();
  settle();
  expect(stuck.pages.map(({ isReset, values }) => [isReset, values.length])).toEqual([[true, 100]]);
  expect(fast.pages.map(({ isReset }) => isReset)).toEqual(Array(100).fill(false));
});

it("a watcher with a long interval gets all values early, rather than keeping too many changes", () => {
  const { set, settle, open } = setUp(100, 5_000);
  const hourly = open(3_600_000);
  for (let nth = 0; nth < 100; nth += 1) {
    set(nth, "new");
    settle();
  }
  expect(hourly.pages.map(({ isReset, values }) => [isReset, values.length])).toContainEqual([true, 100]);
});

it.each([100, 100_000])(
  "the client's map of %i values copies at most a few entries for each change",
  (size) => {
    const entry = (value: number) => ({ value, message: expect.unreachable });
    const first = WatchedValues.after(
      undefined,
      new Map(Array.from({ length: size }, (_, n) => [`${n}`, entry(0)])),
    );
    const written = vi.spyOn(Map.prototype, "set");
    let values = first;
    for (let n = 1; n <= 300; n += 1) values = WatchedValues.after(values, new Map([["7", entry(n)]]));
    const count = written.mock.calls.length;
    written.mockRestore();
    expect(count / 300).toBeLessThan(6);
    expect([first.get("7"), values.get("7"), values.size]).toEqual([0, 300, size]);
  },
);
