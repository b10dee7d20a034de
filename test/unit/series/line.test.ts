/** Tests that every kind of time series equals a naive computation, both with and without the store's precomputed summaries. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { parseCondition } from "../../../src/base/fields/syntax.ts";
import type { StoredMessage } from "../../../src/state-machine/message.ts";
import { timePropertyIn } from "../../../src/state-machine/message-properties.ts";
import { SeriesCache } from "../../../src/store/series/cache.ts";
import { METERS } from "../../../src/store/series/counter-rules.ts";
import type { AggregatedLine, LinePlan } from "../../../src/store/series/line.ts";
import { KINDS } from "../../../src/store/series/points.ts";
import { sample } from "../../support/effort.ts";
import { FOREVER, policy, readAll } from "../contracts/message-store.stream.ts";
import {
  DAY_MS,
  edgeOf,
  HOUR_MS,
  House,
  IMPORTED,
  localTimeIn,
  MINUTE_MS,
  type Question,
  timeProperty,
} from "./house.ts";
import { naiveSeries, type Report } from "./model.ts";

/** A day before the clocks change in Berlin, in spring and in autumn, and on Lord Howe Island. */
const STARTS = ["2025-03-29", "2025-10-25", "2025-04-04T15:00Z"].map(Date.parse);
const ZONES = [null, "Asia/Kathmandu", "Europe/Berlin", "Australia/Lord_Howe"].map(localTimeIn);
const OTHER_TOPIC = 2;

type Payload = { id: number; v?: number | string | null; at: number };
/** The word that a failing sensor sends as its whole payload. */
const BARE = "unknown";
/** What a failing sensor sends as its value. The last two do not say that there is none. */
const FAILURES = [BARE, null, "unavailable", "UNDEF", "nan", undefined, "warming up"];
const CONDITIONS: Record<string, (payload: Payload) => boolean> = {
  "id = 7": ({ id }) => id === 7,
  "id != 8": ({ id }) => id !== 8,
  "id <= 7": ({ id }) => id <= 7,
  "id > 7": ({ id }) => id > 7,
  "v < 5100": ({ v }) => typeof v !== "number" || v < 5_100,
};

const maybe = <Value>(value: fc.Arbitrary<Value>) => fc.option(value, { nil: null, freq: 2 });
const rarely = <Value>(usual: Value, rare: fc.Arbitrary<Value>) =>
  fc.noBias(fc.oneof({ weight: 25, arbitrary: fc.constant(usual) }, rare));
type ValueOf<Arbitrary> = Arbitrary extends fc.Arbitrary<infer Value> ? Value : never;

const message = fc.record({
  wait: rarely<number>(0, fc.constantFrom(150, 150, 150, 1_600)).chain((pause) =>
    fc.constantFrom(pause, 1, 5, 10, 15, 15, 50),
  ),
  late: rarely(0, fc.integer({ min: -5, max: 900 })),
  rise: fc.noBias(fc.oneof({ weight: 12, arbitrary: fc.constantFrom(0, 0.25, 1, 3) }, fc.constant(-0.5))),
  fault: rarely<string>("none", fc.constantFrom("missing", "missing", "zero", "reset", "replace", "lose")),
  failure: fc.noBias(fc.constantFrom(...FAILURES)),
  /** For how many messages the sensor fails from this one on. */
  outage: rarely<number>(0, fc.constantFrom(1, 2, 5, 12)),
  id: rarely<number>(7, fc.constant(8)),
  lasts: rarely<number>(0, fc.constantFrom(0, 900)),
});
const ask = fc.record({
  kind: fc.constantFrom("counter", "state", ...KINDS),
  meter: fc.constantFrom(undefined, ...METERS),
  maxIncrease: fc.constantFrom(undefined, undefined, 2, 4, 500),
  stepMs: fc.constantFrom(null, 47 * MINUTE_MS, HOUR_MS, 6 * HOUR_MS, DAY_MS, DAY_MS),
  zone: fc.nat(ZONES.length - 1),
  since: maybe(fc.nat(3_000)),
  span: maybe(fc.integer({ min: 1, max: 3_000 })),
  hold: maybe(fc.constant(15)),
  time: fc.constantFrom(null, "stored", "at"),
  where: maybe(fc.constantFrom(...Object.keys(CONDITIONS))),
  hasExpired: fc.boolean(),
});
const DEEDS = ["pack", "trim", "delete", "correct", "downtime", "restart", "damage", "lose"] as const;
const round = fc.record({
  messages: fc.array(message, { minLength: 40, maxLength: 80 }),
  isImport: fc.constantFrom(false, false, false, true),
  hasProperty: fc.boolean(),
  /** How many of the first messages are hours apart. */
  rare: fc.constantFrom(0, 0, 6, 14, 25),
  deeds: fc.array(fc.constantFrom("pack", ...DEEDS), { maxLength: 2 }),
  place: fc.nat(),
  asks: fc.array(ask, { minLength: 6, maxLength: 6 }),
});

function messagesOf(
  house: House,
  meter: { value: number },
  { messages, isImport, hasProperty, rare }: ValueOf<typeof round>,
) {
  let failing = 0;
  return messages.flatMap(({ wait, late, rise, fault, failure, outage, id, lasts }, nth) => {
    failing = Math.max(outage, failing - 1);
    house.nowMs += (nth < rare ? 299 + wait : wait) * MINUTE_MS;
    meter.value = { reset: rise, replace: 5_000, lose: meter.value - 30 }[fault] ?? meter.value + rise;
    const v = fault === "missing" || failing > 0 ? failure : fault === "zero" ? 0 : meter.value;
    // The device's clock is a second slow, so that its times are never mistaken for times of storage.
    const at = house.nowMs - (late + (isImport ? 500 : 0)) * MINUTE_MS - 1_000;
    return [isImport ? IMPORTED : house.live, OTHER_TOPIC].map((topicId) => {
      house.stream.timeMs = house.nowMs;
      return house.stream.message(topicId, {
        payload: v === BARE ? v : JSON.stringify({ id, v, at }),
        expiresAtMs: lasts && house.nowMs + lasts * MINUTE_MS,
        ...((isImport || (hasProperty && late >= 0)) && { properties: timeProperty(at) }),
      });
    });
  });
}

async function perform(house: House, deed: (typeof DEEDS)[number], place: number): Promise<void> {
  const { home } = house;
  const files = [...house.files(house.live), ...house.files(IMPORTED)];
  const file = files[place % files.length];
  if (deed === "pack") await home.pack();
  if (deed === "trim")
    await home.store.retain(policy({ topic: () => ({ ...FOREVER, last: 30 + (place % 60) }) }));
  if (deed === "downtime") house.downtimeMs += 5 * HOUR_MS;
  if (deed === "restart") await home.start(home.disk.afterPowerLoss());
  if (deed === "lose" && file !== undefined) await home.disk.unlink(file);
  if (deed === "damage" && file !== undefined)
    home.disk.replace(
      file,
      home.disk.content(file).map((byte, at, all) => byte ^ Number(at === place % all.length)),
    );
  if (deed === "delete") {
    home.deleted.add(house.live);
    home.store.forget(house.live++);
  }
  if (deed === "correct") {
    const fromMs = house.nowMs - 3 * HOUR_MS;
    const offsetMs = (place % 90) * MINUTE_MS;
    house.placed = [
      { fromMs: 0, runMs: 0, offsetMs: 45 * MINUTE_MS, latestMs: fromMs + offsetMs },
      { fromMs, runMs: 0, offsetMs, latestMs: Infinity },
    ];
  }
}

function questionOf(
  startMs: number,
  { kind, meter, maxIncrease, stepMs, zone, since, span, hold, time, where, hasExpired }: ValueOf<typeof ask>,
): Question {
  return {
    kind,
    meter,
    maxIncrease,
    hasExpired,
    step: stepMs === null ? null : { ms: stepMs },
    local: ZONES[zone]!,
    sinceMs: since === null ? 0 : startMs + since * MINUTE_MS,
    beforeMs: startMs + ((since ?? 0) + (span ?? Infinity)) * MINUTE_MS,
    holdMs: (hold ?? Infinity) * MINUTE_MS,
    time: time === "at" ? [time] : time,
    conditions: where === null ? [] : [parseCondition(where, Error)],
  };
}

function naiveReadings(house: House, history: readonly StoredMessage[], asked: ValueOf<typeof ask>) {
  const readings = history.flatMap((stored) => {
    const { position, topic, properties, timestampMs, expiresAtMs } = stored;
    const text = `${Buffer.from(stored.payload)}`;
    if (!asked.hasExpired && expiresAtMs !== 0 && house.expiryOf(stored) <= house.nowMs) return [];
    if (text === BARE) {
      const own = topic.id === IMPORTED || asked.time !== "stored" ? timePropertyIn(properties) : null;
      return [{ position, value: null, timeMs: own === null ? house.dateOf(timestampMs) : Number(own) }];
    }
    const payload: Payload = JSON.parse(text);
    if (payload.v === undefined || payload.v === "warming up") return [];
    if (asked.where !== null && !CONDITIONS[asked.where]!(payload)) return [];
    const isOwn =
      topic.id === IMPORTED || asked.time === "at" || (asked.time === null && properties.length > 0);
    return [
      {
        position,
        value: typeof payload.v === "number" ? payload.v : null,
        timeMs: isOwn ? payload.at : house.dateOf(timestampMs),
      },
    ];
  });
  return readings.sort((a, b) => a.timeMs - b.timeMs || a.position - b.position);
}

function expectAsModel(
  { points, counter, stepMs, silence }: AggregatedLine,
  readings: Report[],
  plan: LinePlan,
) {
  const naive = naiveSeries(readings, { ...plan, stepMs, zone: plan.local.zone?.name ?? "UTC" });
  const { resets, glitches } = counter?.lists ?? {};
  expect({ points, silence, resets: resets?.count, glitches: glitches?.count }).toEqual({
    ...naive,
    points: naive.points.map((point) =>
      "estimated" in point && point.estimated
        ? { ...point, increase: expect.closeTo(point.increase, 8) }
        : point,
    ),
  });
}

it("a time series is the same with and without precomputed summaries, and equals a naive computation", async () => {
  const saved = { reading: 0, counter: 0, state: 0 };
  const seen = { points: 0, scanned: 0, compressedBytes: 0 };
  let estimates = 0;
  const lives = fc.array(round, { minLength: 5, maxLength: 5 });
  const property = fc.property(fc.constantFrom(...STARTS), lives, async (startMs, rounds) => {
    const house = Object.assign(new House(), { nowMs: startMs });
    const home = await house.home.start();
    const meter = { value: 5_000 };
    for (const one of rounds) {
      await home.write(messagesOf(house, meter, one));
      await house.summarize();
      for (const deed of one.deeds) await perform(house, deed, one.place);
      seen.compressedBytes += home.store.figures.compressedBytes;
      const history = (await readAll(home.store, { topics: { ids: [house.live, IMPORTED] } })).messages;
      for (const asked of one.asks) {
        const question = questionOf(startMs, asked);
        const plan = house.planOf(question);
        const plain = await house.read(question, false);
        const { messages, scanned } = house.reads;
        expectAsModel(plain, naiveReadings(house, history, asked), plan);
        expect(await house.read(question)).toEqual(plain);
        saved[asked.kind] += messages + scanned - house.reads.messages - house.reads.scanned;
        expect(await house.read(question, true, { runs: 10, waiting: 12 })).toEqual(plain);
        seen.points += plain.points.length;
        seen.scanned += scanned;
        estimates += plain.points.filter((point) => point.estimated).length;
      }
    }
  });
  await fc.assert(property, { numRuns: sample(12, 300), endOnFailure: true });
  for (const figure of Object.values({ ...saved, ...seen })) expect(figure).toBeGreaterThan(1_000);
  expect(estimates).toBeGreaterThan(50);
});

it("a repeated time series is the same from the cache, and through the RPCs of an edge, whatever happens in between", async () => {
  let saved = 0;
  const lives = fc.array(round, { minLength: 5, maxLength: 5 });
  const setups = fc.record({ isEdge: fc.boolean(), hasSummaries: fc.boolean(), scans: fc.boolean() });
  const property = fc.property(fc.constantFrom(...STARTS), lives, setups, async (startMs, rounds, setup) => {
    const house = Object.assign(new House(), { nowMs: startMs, scans: setup.scans });
    const home = await house.home.start();
    const meter = { value: 5_000 };
    const cache = new SeriesCache(1e6);
    for (const one of rounds) {
      await home.write(messagesOf(house, meter, one));
      if (setup.hasSummaries) await house.summarize();
      for (const deed of one.deeds) await perform(house, deed, one.place);
      for (const [nth, first] of rounds[0]!.asks.entries()) {
        // Ask the first round's questions again, in part for another period or as another kind.
        const { since, span, kind } = nth % 2 === 0 ? first : one.asks[nth]!;
        const question = questionOf(startMs, { ...first, since, span, kind });
        Object.assign(house, { cache: undefined, series: undefined });
        const plain = await house.read(question, setup.hasSummaries);
        saved += house.reads.messages + house.reads.scanned;
        Object.assign(house, { cache, series: setup.isEdge ? edgeOf(home.store) : undefined });
        expect(await house.read(question)).toEqual(plain);
        saved -= house.reads.messages + house.reads.scanned;
      }
    }
  });
  await fc.assert(property, { numRuns: sample(8, 400), endOnFailure: true });
  expect(saved).toBeGreaterThan(500);
});

/** The moments at which the clocks go back, and by how much. */
const CHANGES = [
  { zone: "Europe/Berlin", changeMs: Date.parse("2025-10-26T01:00Z"), shiftMs: HOUR_MS },
  { zone: "Australia/Lord_Howe", changeMs: Date.parse("2025-04-05T15:00Z"), shiftMs: HOUR_MS / 2 },
];
const backlog = fc.record({
  change: fc.constantFrom(...CHANGES),
  everyMs: fc.constantFrom(20_000, MINUTE_MS, 7 * MINUTE_MS),
  // The device records nothing for a while, which starts this many minutes after the change.
  gap: fc.record({ from: fc.integer({ min: -70, max: 50 }), minutes: fc.constantFrom(0, 20, 70, 200) }),
  // Another device's messages arrive in the middle of the upload. With 100 or more, the two halves count as separate uploads.
  others: fc.record({ at: fc.nat(), count: fc.constantFrom(0, 30, 99, 100, 130) }),
  isPacked: fc.boolean(),
  stepMs: fc.constantFrom(10 * MINUTE_MS, HOUR_MS, DAY_MS),
  since: fc.integer({ min: -150, max: 30 }),
});

it("buffered readings with local timestamps get the right time in the hour that repeats when the clocks go back", async () => {
  let exact = 0;
  const property = fc.property(
    fc.noBias(backlog),
    async ({ change, everyMs, gap, others, isPacked, stepMs, since }) => {
      const { zone, changeMs, shiftMs } = change;
      const local = localTimeIn(zone);
      const house = Object.assign(new House(), { nowMs: changeMs + 9 * DAY_MS });
      const gapMs = changeMs + gap.from * MINUTE_MS;
      const times = Array.from(
        { length: (150 * MINUTE_MS) / everyMs },
        (_, nth) => changeMs - 75 * MINUTE_MS + nth * everyMs,
      ).filter((timeMs) => timeMs < gapMs || timeMs >= gapMs + gap.minutes * MINUTE_MS);
      const store = (timeMs: number, v: number | undefined) =>
        house.stream.message(house.live, {
          payload: JSON.stringify({ v, at: local.text(timeMs).slice(0, 19) }),
        });
      house.stream.timeMs = house.nowMs;
      const truth = times.map((timeMs, nth) => {
        if (nth === others.at % times.length)
          for (let other = 0; other < others.count; other += 1) store(house.nowMs, undefined);
        return { timeMs, value: 5_000 + nth, position: store(timeMs, 5_000 + nth).position };
      });
      await (await house.home.start()).write(house.stream.all);
      await house.summarize();
      if (isPacked) await house.home.pack();
      const stepsBack = times.some(
        (timeMs, nth) =>
          timeMs >= changeMs && times[nth - 1]! < changeMs && timeMs - times[nth - 1]! < shiftMs - MINUTE_MS,
      );
      for (const kind of KINDS) {
        const period = { sinceMs: changeMs + since * MINUTE_MS, beforeMs: changeMs + 2 * HOUR_MS };
        const question = { ...period, kind, local, time: ["at"], step: { ms: stepMs } };
        const plain = await house.read(question, false);
        expect(await house.read(question)).toEqual(plain);
        expect(await house.read(question, true, { runs: 3, waiting: 40 })).toEqual(plain);
        if (!stepsBack || others.count >= 100) continue;
        expectAsModel(plain, truth, house.planOf(question));
        expect(plain.tally.guessedTimes).toBeUndefined();
        exact += 1;
      }
    },
  );
  await fc.assert(property, { numRuns: sample(20, 400), endOnFailure: true });
  expect(exact).toBeGreaterThan(0);
});
