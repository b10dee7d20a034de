/** Tests `guessLast`, which finds a topic's last N messages quickly by estimating how far apart they are in the store. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { guessLast } from "../../../src/protocols/http/history/guess-last.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";

const EMPTY = new Uint8Array();

/** Runs guessLast on a topic built from [message count, spacing] pairs. The result's `looks` counts the messages examined. */
async function guessed(runs: readonly (readonly [number, number])[], last: number, pageMax = 2_000) {
  const all: number[] = [];
  for (const [count, distance] of runs)
    for (let i = 0; i < count; i += 1) all.push((all.at(-1) ?? 0) + distance);
  let looks = 0;
  const reader = {
    async search(count: number, through: number) {
      const found = all.filter((at) => at <= through).slice(-count);
      looks += found.length;
      return (found[0] ?? through + 1) - 1;
    },
    async read(after: number, limit: number, through: number) {
      const most = Math.min(limit, pageMax);
      const found = all.filter((at) => at > after && at <= through).slice(0, most);
      looks += found.length;
      const messages = found.map(
        (position) => ({ position, payload: EMPTY, properties: EMPTY }) as StoredMessage,
      );
      return { messages, next: found[most - 1] ?? through, trimmedThrough: 0 };
    },
  };
  const page = await guessLast(reader, last, all.at(-1) ?? 0);
  return { found: page?.messages.map(({ position }) => position), expected: all.slice(-last), looks };
}

it("the quick search for a topic's last N messages returns exactly those messages, or defers to a full search", async () => {
  const runs = fc.array(fc.tuple(fc.nat(150), fc.constantFrom(1, 2, 3, 50, 20_000)), { maxLength: 6 });
  const outcomes = new Set<boolean>();
  await fc.assert(
    fc.property(
      runs,
      fc.integer({ min: 100, max: 200 }),
      fc.constantFrom(60, 2_000),
      async (chosen, last, pageMax) => {
        const { found, expected } = await guessed(chosen, last, pageMax);
        outcomes.add(found === undefined);
        if (found !== undefined) expect(found).toEqual(expected);
      },
    ),
  );
  expect(outcomes.size).toBe(2);
});

it.each([19_000, 20_000, 21_000])(
  "the quick search for the last N messages reads each about once when their spacing changes from 20000 to %d positions",
  async (distance) => {
    const { found, expected, looks } = await guessed(
      [
        [5_000, 20_000],
        [20, distance],
      ],
      1_000,
    );
    expect(found).toEqual(expected);
    expect(looks).toBeLessThan(1_100);
  },
);
