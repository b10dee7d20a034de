/** Every kind of series, on a real store, equals a computation minute by minute. */
import fc from "fast-check";
import { expect, it } from "vitest";
import { systemScheduler } from "../../../common/scheduler.js";
import { parseCondition } from "../../../src/base/fields/syntax.js";
import type { StoredMessage } from "../../../src/state-machine/effects.js";
import { LineReader, type LineSource } from "../../../src/store/series/line.js";
import { LocalTime } from "../../../src/store/series/local-time.js";
import { KINDS } from "../../../src/store/series/points.js";
import { RunCache } from "../../../src/store/series/run-cache.js";
import { sample } from "../../support/effort.js";
import { FOREVER, policy, query, readAll, Stream } from "../contracts/message-store.stream.js";
import { PackedStore } from "../store/packed-store.js";

const MINUTE_MS = 60_000;
const START = 29_000_000;
const local = new LocalTime(null);
const maybe = <Value>(value: fc.Arbitrary<Value>) => fc.option(value, { nil: null, freq: 2 });

const message = fc.record({
  wait: fc.constantFrom(0, 1, 1, 1, 2, 40),
  late: fc.oneof({ weight: 6, arbitrary: fc.constant(0) }, fc.integer({ min: -5, max: 300 })),
  value: fc.option(fc.nat(400), { freq: 12 }),
  id: fc.constantFrom(7, 7, 7, 8),
  lasts: fc.constantFrom(0, 0, 0, 0, 0, 0, 0, 200),
});
const ask = fc.record({
  kind: fc.constantFrom(...KINDS),
  step: maybe(fc.constantFrom(7, 60)),
  since: maybe(fc.nat(900)),
  span: maybe(fc.nat(900)),
  hold: maybe(fc.constant(15)),
  isOwn: fc.boolean(),
});
const round = fc.record({
  messages: fc.array(message, { minLength: 30, maxLength: 80 }),
  deed: fc.constantFrom("nothing", "pack", "pack", "trim", "delete", "correct"),
  asks: fc.array(ask, { minLength: 10, maxLength: 10 }),
});
type Ask = typeof ask extends fc.Arbitrary<infer Value> ? Value : never;

class House {
  readonly stream = new Stream();
  /** Small enough to lose lines. */
  readonly cache = new RunCache(150_000);
  topicId = 2;
  now = START;
  /** The minutes by which the dates have been corrected. */
  shift = 0;
  reads = 0;
  scans = 0;
  readonly home: PackedStore;

  constructor(home: PackedStore) {
    this.home = home;
  }

  range({ since, span }: Ask): [number, number] {
    return [since === null ? 0 : START + since, span === null ? Infinity : START + (since ?? 0) + span];
  }

  async read(asked: Ask, cache: RunCache) {
    const { store } = this.home;
    const topics = { ids: [this.topicId] };
    const source: LineSource = {
      topicId: this.topicId,
      page: (after, through, use) => {
        this.reads += 1;
        return store.read(query({ topics, after, through, messagesMax: 9 })).then(use);
      },
      scan: async (after, through, plan) => {
        const dates = [{ fromMs: 0, runMs: 0, offsetMs: this.shift * MINUTE_MS, latestMs: Infinity }];
        const pages = await store.scan({ topicId: this.topicId, after, through }, { ...plan, dates });
        this.scans += pages.length;
        return pages;
      },
      startOfLast: (last, through) => store.startOfHistory({ topics, last, through, sinceMs: 0, nowMs: 0 }),
      hasLost: (after, through) => store.trimmedThrough(topics, after, through) > 0,
    };
    const [sinceMs, beforeMs] = this.range(asked).map((minutes) => minutes * MINUTE_MS) as [number, number];
    const [through, shiftMs, nowMs] = [store.lastPosition, this.shift * MINUTE_MS, this.now * MINUTE_MS];
    const plan = {
      ...{
        sinceMs,
        beforeMs,
        through,
        local,
        kind: asked.kind,
        hasSum: true,
        looksBack: true,
        leastStepMs: MINUTE_MS,
      },
      ...{ nowMs: nowMs + shiftMs, lastMs: nowMs, holdMs: (asked.hold ?? Infinity) * MINUTE_MS },
      after: await store.startOfHistory({
        topics,
        last: Infinity,
        through,
        sinceMs: sinceMs - shiftMs,
        nowMs: 0,
      }),
      step: asked.step === null ? null : { ms: asked.step * MINUTE_MS },
      selection: {
        path: ["v"],
        conditions: [parseCondition("id = 7", Error)],
        time: asked.isOwn ? ["at"] : null,
        hasExpired: false,
      },
    };
    const dates = { dateOf: (timeMs: number) => timeMs + shiftMs };
    return new LineReader(
      source,
      plan,
      { local, dates, nowMs, scheduler: systemScheduler, owner: "test" },
      cache,
    ).read();
  }

  expected(history: readonly StoredMessage[], asked: Ask, step: number) {
    const [since, before] = this.range(asked);
    const all = history
      .filter(({ expiresAtMs }) => expiresAtMs === 0 || expiresAtMs > this.now * MINUTE_MS)
      .map(({ payload, timestampMs }) => ({
        ...JSON.parse(`${Buffer.from(payload)}`),
        stored: timestampMs / MINUTE_MS + this.shift,
      }))
      .filter(({ id, v }) => id === 7 && v !== null)
      .map(({ v, at, stored }) => ({
        value: v as number,
        minute: (asked.isOwn ? at / 60 : stored) as number,
      }))
      .filter(({ minute }) => minute < before)
      .sort((a, b) => a.minute - b.minute);
    const steps = new Map<number, { values: number[]; held: number[]; increase: number }>();
    const stepOf = (minute: number) => {
      const time = Math.floor(minute / step) * step;
      return steps.set(time, steps.get(time) ?? { values: [], held: [], increase: 0 }).get(time)!;
    };
    const end = Math.min(
      before,
      Math.max(this.now + this.shift, all.findLast(({ minute }) => minute >= since)?.minute ?? 0),
    );
    for (const [at, { value, minute }] of all.entries()) {
      const until = Math.min(all[at + 1]?.minute ?? end, minute + (asked.hold ?? Infinity));
      for (let next = Math.max(minute, since); asked.kind === "state" && next < until; next += 1)
        stepOf(next).held.push(value);
      if (minute < since) continue;
      const previous = all[at - 1]?.value ?? value;
      stepOf(minute).values.push(value);
      stepOf(minute).increase += value < 0.9 * previous ? value : value - previous;
    }
    const sum = (values: number[]) => values.reduce((total, value) => total + value, 0);
    return [...steps]
      .sort(([a], [b]) => a - b)
      .map(([time, { values, held, increase }]) => {
        const [both, last] = [[...values, ...held], values.at(-1) ?? held[0]!];
        const point = {
          time: time * MINUTE_MS,
          count: values.length,
          min: Math.min(...both),
          max: Math.max(...both),
          last,
        };
        if (asked.kind === "state")
          return {
            ...point,
            mean: held.length > 0 ? sum(held) / held.length : last,
            integral: sum(held) / 60,
          };
        return {
          ...point,
          mean: sum(values) / values.length,
          ...(asked.kind === "counter" ? { increase } : { sum: sum(values) }),
        };
      });
  }
}

it("equals a plain computation, with late readings, packed or not, cached or not, and after removals", async () => {
  const seen = { points: 0, readsSaved: 0, compressedBytes: 0, scans: 0 };
  const property = fc.asyncProperty(fc.array(round, { minLength: 5, maxLength: 5 }), async (rounds) => {
    const house = new House(
      await new PackedStore({
        segmentBytes: 6_000,
        compressionSizes: { groupBytesMax: 4_000, pieceBytes: 100 },
      }).start(),
    );
    const { stream, home, cache } = house;
    for (const { messages, deed, asks } of rounds) {
      const made = messages.flatMap(({ wait, late, value, id, lasts }) => {
        house.now += wait;
        const payload = JSON.stringify({ id, v: value, at: 60 * (house.now - late) });
        return [house.topicId, 1].map((topicId) => {
          stream.timeMs = house.now * MINUTE_MS;
          return stream.message(topicId, { payload, expiresAtMs: lasts && (house.now + lasts) * MINUTE_MS });
        });
      });
      await home.write(made);
      if (deed === "pack") await home.pack();
      if (deed === "trim") await home.store.retain(policy({ topic: () => ({ ...FOREVER, last: 50 }) }));
      if (deed === "delete") home.store.forget(house.topicId++);
      if (deed === "correct") house.shift += 3;
      seen.compressedBytes += home.store.figures.compressedBytes;
      const history = (await readAll(home.store, { topics: { ids: [house.topicId] } })).messages;
      for (const asked of asks) {
        house.reads = 0;
        const fresh = await house.read(asked, new RunCache(0));
        const freshReads = house.reads;
        expect(fresh.points).toEqual(house.expected(history, asked, fresh.stepMs / MINUTE_MS));
        expect(await house.read(asked, cache)).toEqual(fresh);
        house.reads = 0;
        expect(await house.read(asked, cache)).toEqual(fresh);
        seen.readsSaved += freshReads - house.reads;
        seen.points += fresh.points.length;
      }
      expect(cache.bytes).toBeLessThanOrEqual(150_000);
    }
    seen.scans += house.scans;
  });
  await fc.assert(property, { numRuns: sample(15, 300) });
  for (const figure of Object.values(seen)) expect(figure).toBeGreaterThan(1_000);
});
