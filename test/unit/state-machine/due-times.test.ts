/** Tests that the `DueTimes` queue returns due items in time order, after any additions, changes and removals. */
import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import { DueTimes } from "../../../src/state-machine/due-times.ts";

interface Item {
  readonly number: number;
  dueMs: number;
}

/** Takes all due items, and clears the due time of each. */
function drain(due: DueTimes<Item>, nowMs: number): string[] {
  const taken: string[] = [];
  for (let item = due.take(nowMs); item !== undefined; item = due.take(nowMs)) {
    taken.push(`${item.number}@${item.dueMs}`);
    item.dueMs = 0;
  }
  return taken;
}

describe("the queue of due times", () => {
  it("returns the earliest item first, and breaks ties by the lowest number", () => {
    const due = new DueTimes<Item>();
    const at = [30, 10, 20, 10, 10];
    for (const [number, dueMs] of [...at.entries()].reverse()) due.changed({ number, dueMs });
    expect(due.nextMs()).toBe(10);
    expect(drain(due, 20)).toEqual(["1@10", "3@10", "4@10", "2@20"]);
    expect(due.nextMs()).toBe(30);
    expect(drain(due, 29)).toEqual([]);
  });

  it("uses only an item's latest due time", () => {
    const due = new DueTimes<Item>();
    const item = { number: 1, dueMs: 10 };
    due.changed(item);
    item.dueMs = 40;
    due.changed(item);
    expect(due.nextMs()).toBe(40);
    item.dueMs = 0;
    due.changed(item);
    expect([due.nextMs(), drain(due, 99)]).toEqual([0, []]);
  });

  it("returns the same items as sorting does, after any sequence of changes", async () => {
    const change = fc.record({ number: fc.nat(9), dueMs: fc.nat(20) });
    await fc.assert(
      fc.property(fc.array(change, { maxLength: 60 }), fc.nat(20), (changes, nowMs) => {
        const due = new DueTimes<Item>();
        const items = Array.from({ length: 10 }, (_, number): Item => ({ number, dueMs: 0 }));
        for (const { number, dueMs } of changes) {
          items[number]!.dueMs = dueMs;
          due.changed(items[number]!);
        }
        const expected = items
          .filter(({ dueMs }) => dueMs !== 0 && dueMs <= nowMs)
          .sort((a, b) => a.dueMs - b.dueMs || a.number - b.number)
          .map(({ number, dueMs }) => `${number}@${dueMs}`);
        expect(drain(due, nowMs)).toEqual(expected);
      }),
    );
  });

  it("does not accumulate stale entries", () => {
    const due = new DueTimes<Item>();
    const item = { number: 1, dueMs: 0 };
    for (let dueMs = 1; dueMs <= 5_000; dueMs += 1) {
      item.dueMs = dueMs;
      due.changed(item);
      due.tidy([item], 1);
    }
    expect(due.entries).toBeLessThan(2_000);
    expect(drain(due, 9_999)).toEqual(["1@5000"]);
  });
});

it("the earliest items are found in order, past stale entries, without looking at the later ones", () => {
  const due = new DueTimes<{ number: number; dueMs: number }>();
  let reads = 0;
  const times = Array.from({ length: 5_000 }, (_, at) => 1 + ((at * 7_919) % 5_000));
  const items = times.map((_, number) => ({
    number,
    get dueMs() {
      reads += 1;
      return times[number]!;
    },
  }));
  for (const item of items) due.changed(item);
  times[times.indexOf(2)] = 0;
  due.changed(items[times.indexOf(3)]!);
  reads = 0;
  const earliest = due.earliest(4);
  expect(reads).toBeLessThan(10);
  expect(earliest.map(({ dueMs }) => dueMs)).toEqual([1, 3, 4, 5]);
});
