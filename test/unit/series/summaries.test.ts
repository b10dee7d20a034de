/** Tests when summaries are built, used and removed. line.test.ts checks their results on random data. */
import { expect, it, vi } from "vitest";
import { parseCondition } from "../../../src/base/fields/syntax.ts";
import { importedTopicOf } from "../../../src/base/topic-names/imported-topic.ts";
import { KINDS } from "../../../src/store/series/points.ts";
import { SUMMARY_SIZES } from "../../../src/store/summaries/summaries.ts";
import { type Detail, FOREVER, policy } from "../contracts/message-store.stream.ts";
import { DAY_MS, House, IMPORTED, localTimeIn, MINUTE_MS, type Question, timeProperty } from "./house.ts";

const START_MS = Date.parse("2025-03-20");
const INTERVAL_MS = 30 * MINUTE_MS;
const COUNT = 600;
const DAILY = { step: { ms: DAY_MS } };
const timeOf = (nth: number) => START_MS + nth * INTERVAL_MS;
const meter = (nth: number): Detail => ({ payload: `{"v":${5_000 + nth}}` });

/** Stores readings every half hour, and lets the summaries catch up after every hundred. */
async function houseWith(
  detailOf = meter,
  { topicId = 3, count = COUNT, summarizes = true } = {},
): Promise<House> {
  const house = new House();
  await house.home.start();
  for (let nth = 0; nth < count; nth += 1) {
    house.nowMs = timeOf(nth);
    house.stream.timeMs = house.nowMs;
    house.stream.message(topicId, detailOf(nth));
    if (nth % 100 !== 99 && nth !== count - 1) continue;
    await house.home.write(house.stream.from(house.home.store.lastPosition));
    if (summarizes) await house.summarize();
  }
  return house;
}

/** Checks that summaries do not change a series, and returns how many messages it reads with them. */
async function messagesRead(house: House, question: Question = {}): Promise<number> {
  const plain = await house.read({ ...DAILY, ...question }, false);
  expect(await house.read({ ...DAILY, ...question })).toEqual(plain);
  return house.reads.messages + house.reads.scanned;
}

it.each(KINDS)(
  "with precomputed summaries, a %s series reads few messages, also after compression and a restart",
  async (kind) => {
    const house = await houseWith();
    expect(await messagesRead(house, { kind })).toBeLessThan(10);
    await (await house.home.pack()).start();
    expect(await messagesRead(house, { kind })).toBeLessThan(10);
    for (const zone of ["Asia/Kathmandu", "Europe/Berlin"])
      expect(await messagesRead(house, { kind, local: localTimeIn(zone) })).toBeLessThan(COUNT / 6);
  },
);

it("a state needs no more messages for a sensor that often has no value, and counts only its values", async () => {
  const state = { kind: "state" } as const;
  const solar = await houseWith((nth) => ({
    payload: `{"v":${nth % 48 < 28 || nth % 48 === 40 ? '"unavailable"' : 100}}`,
  }));
  expect(await messagesRead(solar, state)).toBeLessThanOrEqual(await messagesRead(await houseWith(), state));
  expect((await solar.read({ ...DAILY, ...state })).points.map(({ integral }) => integral)).toEqual(
    Array(12).fill(950),
  );
});

it.each<[string, (nth: number) => string]>([
  ["says that it has no value at night", (nth) => (nth % 48 < 14 ? "unavailable" : `{"v":${5_000 + nth}}`)],
  ["writes its unit", (nth) => `{"v":"${5_000 + nth} m³"}`],
])("a counter that %s needs few messages", async (_, payloadOf) => {
  const house = await houseWith((nth) => ({ payload: payloadOf(nth) }));
  expect(await messagesRead(house, { kind: "counter" })).toBeLessThan(COUNT / 6);
});

it.each(KINDS)("summaries do not change a %s series whose unit changes", async (kind) => {
  const textOf = (nth: number) =>
    nth === 400 ? "3 °C" : nth < 200 ? `${5_000_000 + 1_000 * nth} Wh` : `${5_000 + nth} kWh`;
  const house = await houseWith((nth) => ({ payload: `{"v":"${textOf(nth)}"}` }));
  for (const sinceMs of [timeOf(200), 0]) await messagesRead(house, { kind, sinceMs });
  const { points, unit, tally } = await house.read({ kind, step: { ms: 1_000 * DAY_MS } });
  expect([unit, tally.converted?.count, tally.otherUnits?.count]).toEqual(["kWh", 200, 1]);
  expect(points).toMatchObject([{ min: 5_000, max: 5_599 }]);
});

it("a counter finds its last value behind any number of readings without one", async () => {
  const house = new House();
  for (let nth = 0; nth <= 25_000; nth += 1) {
    house.stream.timeMs = START_MS + 1_000 * nth;
    house.stream.message(house.live, nth % 25_000 === 0 ? meter(nth / 1_000) : { payload: "unavailable" });
  }
  await (await house.home.start()).write(house.stream.all);
  const { points } = await house.read({ ...DAILY, kind: "counter", sinceMs: START_MS + 24_000_000 });
  expect(points).toMatchObject([{ increase: 1, estimated: true }]);
});

it("summaries are built for messages that were stored and compressed without them", async () => {
  const house = await houseWith(meter, { summarizes: false });
  await (await house.home.pack()).start();
  await house.summarize();
  expect(await messagesRead(house)).toBeLessThan(10);
});

it.each<[string, (nth: number) => string, Question]>([
  ["a plain number", (nth) => `${nth}`, { path: [] }],
  ["a switch", (nth) => (nth % 3 ? "ON" : "OFF"), { path: [], kind: "state" }],
  ["a nested field beside NaN", (nth) => `{"a":{"PM2.5":[${nth}]},"b":nan}\0`, { path: ["a", "PM2.5", "0"] }],
  ["payloads with alternating fields", (nth) => `{"${"uvw"[nth % 3]}":${-nth}}`, {}],
  [
    "a timestamp field beside an uptime field",
    (nth) => `{"uptime":${2e8 + nth},"ts":${timeOf(nth)}}`,
    { path: ["uptime"], time: ["ts"] },
  ],
  ["a condition", (nth) => `{"v":1,"w":${nth}}`, { conditions: [parseCondition("w >= 100", Error)] }],
])("summaries avoid most message reads for %s", async (_, payloadOf, question) => {
  const house = await houseWith((nth) => ({ payload: payloadOf(nth) }));
  expect(await messagesRead(house, question)).toBeLessThan(20);
});

it("summaries avoid most message reads for a device's local times, in any zone", async () => {
  const berlin = localTimeIn("Europe/Berlin");
  const house = await houseWith((nth) => ({
    payload: `{"Time":"${berlin.text(timeOf(nth)).slice(0, 19)}","v":${nth}}`,
  }));
  for (const local of [berlin, localTimeIn("Asia/Kathmandu")])
    expect(await messagesRead(house, { time: ["Time"], local, kind: "state" })).toBeLessThan(COUNT / 4);
});

it("a query falls back to the messages for a field without a summary, and for sums that overflow", async () => {
  const house = await houseWith((nth) => ({ payload: nth === 50 ? '{"rare":1}' : '{"v":1.5e308}' }));
  expect((await house.read({ path: ["rare"] })).points).toMatchObject([{ count: 1 }]);
  expect((await house.read(DAILY)).points[0]).toMatchObject({ count: 48, sum: Number.MAX_VALUE });
});

it.each(["w != 3", "w != 4", "w = 3", "w < 4", "w > 4"])(
  "summaries do not change the result of the condition %s when some values are NaN",
  async (where) => {
    const house = await houseWith((nth) => ({ payload: `{"v":1,"w":${["NaN", "null"][nth % 20] ?? 3}}` }), {
      count: 100,
    });
    await messagesRead(house, { conditions: [parseCondition(where, Error)] });
  },
);

it("a selector that matches several elements is reported, also if a condition has the same selector", async () => {
  const house = await houseWith(() => ({ payload: '[{"n":"t","v":1},{"n":"t","v":2}]' }), { count: 10 });
  const condition = parseCondition("[n=t].v > 0", Error);
  const { tally } = await house.read({ path: [...condition.path], conditions: [condition] });
  expect(tally.repeated?.count).toBe(10);
});

it("topics that are short or have no numbers get no summaries", async () => {
  expect((await houseWith(meter, { count: 19 })).files()).toEqual([]);
  expect((await houseWith(() => ({ payload: '{"text":"hello"}' }))).files()).toEqual([]);
});

it("only charted topics are summarized while the node is busy", async () => {
  const house = await houseWith(meter, { summarizes: false });
  await house.summarize({ isBusy: () => true });
  expect(house.files()).toEqual([]);
  await house.read(DAILY);
  await house.summarize({ isBusy: () => true });
  expect(await messagesRead(house)).toBeLessThan(10);
});

it("summarizing pauses within a topic when the node becomes busy, and resumes later", async () => {
  const house = new House({ pageMessages: SUMMARY_SIZES.pageMessages, roundMessages: 2_000 });
  // Store more than the 32,000 or so messages that one background task summarizes, so that the topic needs several tasks.
  for (let nth = 0; nth < 40_000; nth += 1) house.stream.message(4, meter(nth));
  for (let nth = 0; nth < 500; nth += 1) house.stream.message(5, meter(nth));
  await (await house.home.start()).write(house.stream.all);
  const fileCounts = () => [house.files(4).length, house.files(5).length];
  await house.summarize({ isBusy: () => house.files(4).length > 0 });
  expect(fileCounts()).toEqual([1, 0]);
  await house.summarize();
  expect(fileCounts()).toEqual([2, 1]);
});

it("imported readings are summarized even while the node is busy", async () => {
  const house = new House();
  const topic = { id: IMPORTED, name: importedTopicOf("meter") };
  const messages = Array.from({ length: 200 }, (_, nth) => ({
    ...house.stream.message(IMPORTED, { ...meter(nth), properties: timeProperty(timeOf(nth)) }),
    topic,
  }));
  await (await house.home.start()).write(messages);
  await house.summarize({ isBusy: () => true });
  expect(await messagesRead(house)).toBeLessThan(10);
});

it("a charted topic is summarized first, and the others over several rounds", async () => {
  const house = new House();
  const topics = [4, 5, house.live];
  for (const id of topics) for (let nth = 0; nth < 50; nth += 1) house.stream.message(id, meter(nth));
  await (await house.home.start()).write(house.stream.all);
  await house.read(DAILY);
  await house.summarize();
  expect(topics.map((id) => house.files(id).length)).toEqual([1, 0, 1]);
  await house.summarize();
  expect(house.files(5)).toHaveLength(1);
});

it("a daily series in local time reads only the messages that have no summary yet, also when the clocks change", async () => {
  const house = new House({ pageMessages: SUMMARY_SIZES.pageMessages });
  for (let nth = 0; nth < 3_500; nth += 1) {
    house.stream.timeMs = Date.parse("2025-10-25") + nth * MINUTE_MS + (nth % 7);
    house.stream.message(house.live, meter(nth));
  }
  await (await house.home.start()).write(house.stream.all);
  await house.summarize();
  const newest = 3_500 - house.home.store.summaries!.of(house.live).at(-1)!.through;
  for (const zone of ["Asia/Kathmandu", "America/St_Johns", "Europe/Berlin"])
    expect(await messagesRead(house, { kind: "counter", local: localTimeIn(zone) })).toBe(newest);
  // The statistics of each day are merged as they are read, so the query succeeds even with a small memory limit.
  const question = { ...DAILY, kind: "counter", local: localTimeIn("Europe/Berlin") } as const;
  const { points } = await house.read(question, true, { runs: 30, waiting: 1_000 });
  expect(house.reads.messages + house.reads.scanned).toBe(newest);
  expect(points.map(({ count }) => count)).toEqual([22 * 60, 25 * 60, 680]);
});

/** Summarizes 30 messages, and returns their file and a function that extends it by 30 more. */
async function growingFile() {
  const house = new House({ fileBytes: 1e6 });
  await house.home.start();
  const extend = async () => {
    await house.home.write(
      Array.from({ length: 30 }, (_, nth) => house.stream.message(house.live, meter(nth))),
    );
    await house.summarize();
  };
  await extend();
  return { house, extend, file: house.home.store.summaries!.of(house.live)[0]! };
}

it("a summary file that is extended during a query can still be read", async () => {
  const { extend, file } = await growingFile();
  await extend();
  expect(await file.read(file)).toMatchObject([{ through: file.through }]);
});

it("a summary file that a crash left extended but not renamed is rejected and rebuilt", async () => {
  const { house, extend } = await growingFile();
  const [before = ""] = house.files();
  await extend();
  await house.home.disk.rename(house.files()[0]!, before);
  await house.home.start();
  expect(await messagesRead(house)).toBe(60);
  await house.summarize();
  expect(await messagesRead(house)).toBeLessThan(10);
});

it.each(["missing", "truncated", "swapped"])("a summary file that is %s is rebuilt", async (fault) => {
  const house = await houseWith();
  const { disk } = house.home;
  const [file = "", other = ""] = house.files();
  if (fault === "missing") await disk.unlink(file);
  else disk.replace(file, fault === "swapped" ? disk.content(other) : disk.content(file).subarray(0, -1));
  expect(await messagesRead(house)).toBeGreaterThan(90);
  await house.summarize();
  expect(await messagesRead(house)).toBeLessThan(20);
});

it("queries work without summaries while the disk is full", async () => {
  const house = await houseWith(meter, { summarizes: false });
  const open = house.home.disk.open.bind(house.home.disk);
  const full = vi.spyOn(house.home.disk, "open").mockImplementation(async (path, mode) => ({
    ...(await open(path, mode)),
    write: () => Promise.reject(Object.assign(new Error("full"), { code: "ENOSPC" })),
  }));
  await house.summarize();
  expect(await messagesRead(house)).toBe(COUNT);
  full.mockRestore();
  await house.summarize();
  expect(await messagesRead(house)).toBeLessThan(10);
});

it("summaries are removed with the messages that retention removes", async () => {
  const house = await houseWith();
  const [oldest] = house.files();
  await house.home.store.retain(policy({ topic: () => ({ ...FOREVER, last: 50 }) }));
  expect(await messagesRead(house)).toBeLessThan(20);
  await house.summarize();
  expect(house.files()).not.toContain(oldest);
  expect(await messagesRead(house)).toBeLessThan(20);
});

it.each([true, false])(
  "a topic's summaries are deleted when the topic is deleted (already built: %s)",
  async (summarizes) => {
    const house = await houseWith(meter, { summarizes });
    const { store } = house.home;
    let checks = 0;
    const isWanted = () => {
      if (++checks === 2) store.forget(house.live);
      return true;
    };
    await house.summarize({ isWanted });
    store.forget(house.live);
    await store.erase(
      { after: 0, through: COUNT, deleted: new Map() },
      {
        freeSpaceBytes: 1e9,
        bytesMax: 0,
        mayCompress: false,
        atCheckpoint: async (work) => work(await store.sync()),
      },
    );
    house.home.disk = house.home.disk.afterPowerLoss();
    expect(house.files()).toEqual([]);
  },
);

it("summaries are ignored for positions that are reused after a crash", async () => {
  const house = await houseWith();
  const { home, stream } = house;
  const { mark } = home;
  const lost = Array.from({ length: 50 }, () => stream.message(house.live, meter(0)));
  await home.write(lost);
  await house.summarize();
  await Object.assign(home, { mark }).start();
  await home.write(lost.map((message) => ({ ...message, payload: Buffer.from('{"v":1}') })));
  expect(await messagesRead(house)).toBeGreaterThanOrEqual(50);
});

it("summaries are left out of snapshots, and dropped when one is installed", async () => {
  const house = await houseWith();
  const { home: other } = await houseWith((nth) => meter(2 * nth));
  await house.home.store.replace(other.store.files(other.mark), async (name, offset, length) =>
    other.disk.content(`/d/messages/${name}`).subarray(offset, offset + length),
  );
  await Object.assign(house.home, { mark: other.mark }).start();
  expect(house.files()).toEqual([]);
});

it("a query for a range after all imported readings opens only the nearest of their summary files", async () => {
  const house = await houseWith((nth) => ({ ...meter(nth), properties: timeProperty(timeOf(-nth)) }), {
    topicId: IMPORTED,
  });
  expect(await messagesRead(house, { kind: "state", sinceMs: timeOf(1) })).toBeLessThan(20);
  expect([house.reads.files, house.files().length > 2]).toEqual([1, true]);
});

it("a query sorts readings that were stored in random order, and fails only if its memory limit is far too small", async () => {
  const house = await houseWith((nth) => ({
    ...meter(nth),
    properties: timeProperty(timeOf((nth * 277) % COUNT)),
  }));
  const question = { ...DAILY, kind: "state" } as const;
  expect(await house.read(question, true, { runs: 0, waiting: 200 })).toEqual(
    await house.read(question, false),
  );
  await expect(house.read(question, true, { runs: 0, waiting: 1 })).rejects.toThrow("out of order");
});
