/** Tests how much a repeated time series reads, on a member and on an edge. line.test.ts checks the results on random data. */
import { expect, it } from "vitest";
import { parseCondition } from "../../../src/base/fields/syntax.ts";
import { SeriesCache } from "../../../src/store/series/cache.ts";
import { KINDS } from "../../../src/store/series/points.ts";
import { seriesHandlers } from "../../../src/store/summaries/remote.ts";
import { type Detail, FOREVER, policy } from "../contracts/message-store.stream.ts";
import { DAY_MS, edgeOf, HOUR_MS, House, MINUTE_MS, type Question, timeProperty } from "./house.ts";

const START_MS = Date.parse("2025-03-20");
const COUNT = 600;
/** A chart with a condition that no summary can decide. */
const FILTERED: Question = { step: { ms: DAY_MS }, conditions: [parseCondition("w = 1", Error)] };
const reading = (nth: number): Detail => ({ payload: `{"v":${5_000 + nth},"w":${nth % 2}}` });

/** Stores a reading every ten minutes. */
async function store(house: House, count: number, detailOf = reading): Promise<void> {
  const from = house.stream.all.length;
  for (let nth = from; nth < from + count; nth += 1) {
    house.nowMs = START_MS + nth * 10 * MINUTE_MS;
    house.stream.timeMs = house.nowMs;
    house.stream.message(house.live, detailOf(nth));
  }
  await house.home.write(house.stream.from(from));
}

async function houseWith(detailOf = reading, cacheBytes = 1e6): Promise<House> {
  const house = Object.assign(new House(), { scans: false, cache: new SeriesCache(cacheBytes) });
  await house.home.start();
  await store(house, COUNT, detailOf);
  return house;
}

/** Checks a series against one that is read from the messages, and returns how many messages it has read. */
async function messagesRead(house: House, question = FILTERED): Promise<number> {
  const { cache, series } = house;
  const plain = await Object.assign(house, { cache: undefined, series: undefined }).read(question, false);
  expect(await Object.assign(house, { cache, series }).read(question)).toEqual(plain);
  return house.reads.messages + house.reads.scanned;
}

it.each(KINDS)("a repeated %s series reads only its newest messages, and no summaries", async (kind) => {
  const house = await houseWith();
  await house.summarize();
  expect(await messagesRead(house, { ...FILTERED, kind })).toBeGreaterThan(COUNT - 10);
  expect(await messagesRead(house, { ...FILTERED, kind })).toBeLessThan(20);
  house.reads.files = 0;
  await house.read({ ...FILTERED, kind, beforeMs: START_MS + 3 * DAY_MS });
  expect(house.reads.files).toBeLessThanOrEqual(1);
});

it.each<Question>([{}, { step: null, leastStepMs: 6 * HOUR_MS }])(
  "a window that slides while readings arrive reads only its two ends, and the cache does not grow with each request: %o",
  async (step) => {
    const house = await houseWith();
    const window = () => ({ ...FILTERED, ...step, sinceMs: house.nowMs - 3 * DAY_MS, beforeMs: house.nowMs });
    await messagesRead(house, window());
    const { bytes } = house.cache!;
    for (let requests = 0; requests < 10; requests += 1) {
      await store(house, 9);
      expect(await messagesRead(house, window())).toBeLessThan(60);
    }
    expect(house.cache!.bytes).toBeLessThan(1.4 * bytes);
  },
);

it("a past reading that arrives later is added to a cached series", async () => {
  const house = await houseWith();
  await messagesRead(house);
  await store(house, 1, () => ({ payload: '{"v":1,"w":1}', properties: timeProperty(START_MS + HOUR_MS) }));
  expect(await messagesRead(house)).toBeLessThan(20);
  expect((await house.read(FILTERED)).points[0]?.min).toBe(1);
});

it.each([false, true])("cached pages are not used after retention (on an edge: %s)", async (isEdge) => {
  const house = await houseWith();
  if (isEdge) house.series = edgeOf(house.home.store);
  await messagesRead(house);
  await house.home.store.retain(policy({ topic: () => ({ ...FOREVER, last: 300 }) }));
  expect(await messagesRead(house)).toBeLessThan(40);
});

it("a cached page is read again when one of its messages has expired, also through downtime", async () => {
  const expiresAtMs = START_MS + 10 * DAY_MS;
  const house = await houseWith((nth) => ({ ...reading(nth), expiresAtMs: nth === 101 ? expiresAtMs : 0 }));
  await messagesRead(house);
  const newest = await messagesRead(house);
  house.downtimeMs = 9 * DAY_MS;
  expect(await messagesRead(house)).toBe(newest + 19);
  expect(await messagesRead(house)).toBe(newest);
});

it("cached pages are not used after a snapshot has replaced the store", async () => {
  const house = await houseWith();
  const { home: other } = await houseWith((nth) => reading(3 * nth));
  await messagesRead(house);
  const { store } = house.home;
  await store.replace(other.store.files(other.mark), async (name, offset, length) =>
    other.disk.content(`/d/messages/${name}`).subarray(offset, offset + length),
  );
  await store.open(other.mark, (id) => ({ id, name: "" }));
  expect(await messagesRead(house)).toBe(COUNT);
});

it("a series that is too large for the cache keeps a part, within the limit", async () => {
  const house = await houseWith(reading, 30_000);
  await messagesRead(house);
  expect(await messagesRead(house)).toBeLessThan(0.7 * COUNT);
  for (const path of ["w", "x", "y"]) await messagesRead(house, { ...FILTERED, path: [path] });
  expect(house.cache!.bytes).toBeLessThanOrEqual(30_000);
});

it("an edge uses its member's summaries and scans", async () => {
  const house = await houseWith();
  await house.summarize();
  Object.assign(house, { scans: true, series: edgeOf(house.home.store) });
  expect(await messagesRead(house, { step: { ms: DAY_MS } })).toBeLessThan(10);
  await messagesRead(house);
  expect(house.reads).toMatchObject({ messages: 0, scanned: COUNT / 2 });
});

it("an edge does not use what it has cached from another connection", async () => {
  const house = await houseWith();
  await messagesRead(Object.assign(house, { series: edgeOf(house.home.store) }));
  house.series = edgeOf(house.home.store, { connection: () => 2 });
  expect(await messagesRead(house)).toBe(COUNT);
});

it.each(["series-index", "series-summary", "series-scan", "another version"])(
  "an edge fetches the messages if its member fails at %s",
  async (fault) => {
    const house = await houseWith();
    await house.summarize();
    const handlers = seriesHandlers(house.home.store);
    house.scans = true;
    house.series = edgeOf(house.home.store, {
      ask: async (method, params) => {
        if (method === fault || (fault === "series-summary" && method === "series-scan"))
          throw new Error("lost");
        return handlers[method]!(fault === "another version" ? { ...params, version: 99 } : params);
      },
    });
    await messagesRead(house, fault === "series-summary" ? { step: { ms: DAY_MS } } : FILTERED);
    expect(house.reads.messages).toBeGreaterThan(COUNT - 10);
  },
);
