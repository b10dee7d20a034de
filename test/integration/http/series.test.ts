/** Tests GET /topic/series, which aggregates a topic's messages into a time series. */
import * as fc from "fast-check";
import { afterAll, afterEach, beforeAll, expect, it, vi } from "vitest";
import type { Series } from "../../../clients/js/src/history/series.ts";
import { numericFieldsOf, parseNumericValue } from "../../../src/base/readings/fields.ts";
import { HistoryReads } from "../../../src/protocols/http/history/history-reads.ts";
import { fieldPathOf } from "../../../src/protocols/http/history/series-query.ts";
import { POINTS_MAX } from "../../../src/store/series/grid.ts";
import { LineReader } from "../../../src/store/series/line.ts";
import { expectProblem, jsonOf, type RecordAnswer } from "../../support/answers.ts";
import { sample } from "../../support/effort.ts";
import { numberAt } from "../../support/fields.ts";
import { type HttpHost, startHttpHost } from "../../support/http-host.ts";
import { as, closedHost, grant, revoke } from "./access/closed-host.ts";

const HOUR_MS = 3_600_000;
let host: HttpHost;
let topics = 0;
beforeAll(async () => {
  host = await startHttpHost();
});
afterEach(() => void vi.restoreAllMocks());
afterAll(() => host.close());

const get = (query: string, init = {}) => fetch(`${host.url}/topic/series?${query}`, init);
const series = async (query: string) => (await (await get(query)).json()) as Series;

async function publish(topic: string, payload: string | readonly string[], query = ""): Promise<void> {
  const headers = typeof payload === "string" ? {} : { "content-type": "application/x-ndjson" };
  const init = { method: "POST", body: [payload].flat().join("\n"), headers };
  expect((await fetch(`${host.url}/topic/messages?topic=${topic}${query}`, init)).status).toBe(201);
}

async function wholeHistory(topic: string, after = ""): Promise<readonly RecordAnswer[]> {
  const { messages, next } = await jsonOf(
    await fetch(`${host.url}/messages?topic=${topic}&limit=1000${after}`),
  );
  return next === null ? messages : [...messages, ...(await wholeHistory(topic, `&after=${next}`))];
}

function sumsOver(records: readonly RecordAnswer[], stepMs: number): Series {
  const steps = new Map<number, number[]>();
  let skipped = 0;
  for (const { payload = "", timestamp } of records) {
    const value = /^\{"a":\[\{"b":(-?[\d.]+)\}\]\}$/.exec(payload)?.[1];
    const time = Math.floor(timestamp / stepMs) * stepMs;
    if (value === undefined) skipped += 1;
    else
      steps
        .set(time, steps.get(time) ?? [])
        .get(time)!
        .push(Number(value));
  }
  const points = [...steps].map(([time, values]) => ({
    time,
    count: values.length,
    min: Math.min(...values),
    max: Math.max(...values),
    mean: values.reduce((sum, value) => sum + value) / values.length,
    last: values.at(-1)!,
  }));
  return { stepMs, points, skipped };
}

it("a series equals the aggregates computed directly from the history", async () => {
  // The values are multiples of 1/8, because floating point adds those exactly in any order.
  const reading = fc.integer({ min: -9_999, max: 9_999 }).map((eighths) => `{"a":[{"b":${eighths / 8}}]}`);
  const junk = fc.constantFrom("7", '{"a":[{"b":null}]}', '{"a":[{"b":"warm"}]}', '{"a":[]}', '{"a":[{"b":1');
  const burst = fc.record({
    waitMs: fc.constantFrom(0, 1, 999, 1_000, 61_000, 600_000),
    payloads: fc.array(fc.oneof(reading, reading, junk), { minLength: 1, maxLength: 4 }),
    times: fc.constantFrom(1, 1, 1, 400),
    query: fc.constantFrom("", "", "&expires=1"),
  });
  const maybe = <Value>(value: fc.Arbitrary<Value>) => fc.option(value, { nil: undefined, freq: 2 });
  const ask = fc.record({
    stepMs: maybe(fc.constantFrom(1_000, 7_001, 60_000, HOUR_MS)),
    from: maybe(fc.nat(15)),
    span: maybe(fc.nat(15)),
    last: maybe(fc.nat(1_500)),
  });
  let [mostPoints, mostRecords] = [0, 0];
  const property = fc.property(
    fc.array(burst, { minLength: 8, maxLength: 8 }),
    fc.array(ask, { minLength: 5, maxLength: 5 }),
    fc.nat(3),
    async (bursts, asks, trimmed) => {
      const topic = `sums/${topics++}`;
      const { broker } = host;
      const begin = broker.head;
      const bounds: number[] = [];
      for (const { waitMs, payloads, times, query } of bursts) {
        broker.timeMs += waitMs;
        bounds.push(broker.timeMs, broker.timeMs + 1);
        await publish(topic, Array(times).fill(payloads).flat(), query);
        await publish("sums/other", payloads);
      }
      bounds.sort((a, b) => a - b);
      broker.store.trim(broker.topics.get(topic)!.id, begin + trimmed);
      const history = await wholeHistory(topic);
      for (const { stepMs, from, span, last } of asks) {
        const [since, before] = [bounds[from ?? -1], span === undefined ? span : bounds[(from ?? 0) + span]];
        const given = Object.entries({
          topic,
          field: "a[0].b",
          step: stepMs && `${stepMs}ms`,
          since,
          before,
          last,
        });
        const { points, skipped, ...found } = await series(
          given.flatMap(([name, value]) => (value === undefined ? [] : `${name}=${value}`)).join("&"),
        );
        const records = history
          .filter(
            ({ timestamp }) => timestamp >= (since ?? 0) && (before === undefined || timestamp < before),
          )
          .filter((_record, at, { length }) => last === undefined || at >= length - last);
        expect({ stepMs: found.stepMs, points, skipped }).toEqual(sumsOver(records, stepMs ?? found.stepMs));
        mostPoints = Math.max(mostPoints, points.length);
        mostRecords = Math.max(mostRecords, records.length);
      }
    },
  );
  await fc.assert(property, { numRuns: sample(10, 100) });
  expect(mostPoints).toBeGreaterThan(3);
  expect(mostRecords).toBeGreaterThan(1_000);
});

it("every field path that the dashboard or a hint offers resolves to the field's value", async () => {
  await fc.assert(
    fc.property(fc.dictionary(fc.string(), fc.jsonValue()), (json) => {
      const text = JSON.stringify(json);
      for (const [path, value] of numericFieldsOf(text))
        expect(numberAt(Buffer.from(text), fieldPathOf(path))).toBe(parseNumericValue(value));
    }),
  );
});

it.each([
  [" 21.5\r\n", undefined, 21.5],
  ["21.5\0", undefined, 21.5],
  ["ON", undefined, 1],
  ["", undefined, null],
  ["nan", undefined, null],
  ['\ufeff{"t":"19.6"}', "t", 19.6],
  ['{"t":false}', "t", 0],
  ['{"t":"None"}', "t", null],
  ['{"t":1e999}', "t", null],
  ['{"h": NaN,"p":-inf,"t":3}', "t", 3],
  ['{"t":nan}', "t", null],
  ['{"room temp":[4,5]}', "room temp.1", 5],
  ['{"air":{"PM2.5":6}}', 'air["PM2.5"]', 6],
  ['{"t":[1]}', "t.length", null],
  ["{}", "constructor.length", null],
  ['{"t":3,7}', "t", null],
  ['{"t":1,"h":', "t", null],
  ['{"t":1}{"t":2}', "t", null],
  ['{"t":1,"t":2}', "t", 2],
  ['{"a":{"t":1},"a":{}}', "a.t", null],
  ['{"t":"238 V"}', "t", 238],
  ['{"e":[{"n":"rh","v":40},{"v":21,"n":"air temp"}]}', 'e[n="air temp"].v', 21],
  ['[{"ch":1,"v":5},{"ch":2.0,"v":6}]', "[ch=2].v", 6],
  ['[{"n":"rh","v":40},7]', "[n=temp].v", null],
])("the payload %j with the field %s is read as %s", (payload, field, number) => {
  expect(numberAt(Buffer.from(payload), fieldPathOf(field))).toBe(number);
});

it("the mean of huge numbers is finite, and the mean of equal numbers is exact", async () => {
  await publish("huge", ["1e308", "1.5e308"]);
  await publish("flat", ["0.1", "0.1", "0.1"]);
  expect((await series("topic=huge")).points).toMatchObject([{ mean: 1.25e308 }]);
  expect((await series("topic=flat")).points).toMatchObject([{ mean: 0.1 }]);
});

it.each([
  [1 / 60, 1_000],
  [1, 10_000],
  [24, 300_000],
  [30 * 24, 3 * HOUR_MS],
  [365 * 24, 24 * HOUR_MS],
])("a series over values that span %d hours gets a default step of %d ms", async (hours, stepMs) => {
  const topic = `span/${topics++}`;
  await publish(topic, "1");
  host.broker.timeMs += hours * HOUR_MS;
  await publish(topic, "2");
  expect(await series(`topic=${topic}&since=2y`)).toMatchObject({
    stepMs,
    points: [{ last: 1 }, { last: 2 }],
  });
});

it("a series is available as CSV, with the number of skipped messages in a header", async () => {
  host.broker.timeMs = Date.parse("2030-01-31T18:20:00Z");
  await publish("csv", ["3", "=cmd()", "-2"]);
  const accepted = await get("topic=csv&step=1h", { headers: { accept: "text/csv" } });
  for (const response of [accepted, await get("topic=csv&step=1h&format=csv")]) {
    expect(await response.text()).toBe(
      "time,count,min,max,mean,last\n2030-01-31T18:00:00.000Z,2,-2,3,0.5,-2\n",
    );
    expect(Object.fromEntries(response.headers)).toMatchObject({
      "content-type": "text/csv; charset=utf-8",
      "jangada-skipped": "1",
      "jangada-position": host.broker.eventId(host.broker.head),
    });
  }
  await expectProblem(await get("topic=csv", { headers: { accept: "image/png" } }), 406, "not_acceptable");
});

it.each([
  ["&field=air.PM2.5", 'the fields air["PM2.5"]', '{"air":{"PM2.5":6}}'],
  ["&field=$.t", "the fields t", '{"t":1}'],
  ["", "the fields t, h", '{"t":1,"h":2}'],
  ["&field=t", "leave the field out", "5"],
  ["&field=t", "neither a number nor JSON", "[".repeat(200_000)],
  ["&field=t", 'it has "1,234" in this one', '{"t":"1,234","h":2}'],
  ["&field=t", "larger than the 256KiB", '{"t":1}'.padEnd(300_000)],
])(
  "when the series query %j finds no number, the response's hint contains %j",
  async (query, hint, payload) => {
    const topic = `hint/${topics++}`;
    await publish(topic, payload);
    expect(await series(`topic=${topic}${query}`)).toMatchObject({
      points: [],
      skipped: 1,
      hint: expect.stringContaining(hint),
    });
  },
);

it.each([
  ["field=t", "?topic= is missing"],
  ["topic=dev/+/t", "one topic, not a filter"],
  ["topic=dev/%23/t", "one topic, not a filter"],
  ["topic=a&topic=b", "?topic= is given more than once"],
  ["topic=a&field=", "?field= is empty"],
  ["topic=a&field=a..b", "?field= is malformed at character 2"],
  ["topic=a&field=.a", "?field= is malformed at character 1"],
  ["topic=a&field=a[x]", "?field= is malformed at character 2"],
  ['topic=a&field=["%5Cx"]', "?field= is malformed at character 1"],
  ["topic=a&field=a&field=b", "?field= is given more than once"],
  ["topic=a&step=60", "?step= needs a unit, such as 60s"],
  ["topic=a&step=0s", "?step= is at least 1ms"],
  ["topic=a&step=-1h", "?step= is a duration"],
  ["topic=a&step=1M", "write 30d if you mean"],
  ["topic=a&step=1s&since=30d", "too many points: this range has 2592001 steps of 1s"],
  ["topic=a&step=1m&since=30d", "ask for a step of 5m"],
  ["topic=a&since=1h&before=2h", "?before= is earlier than ?since="],
  ["topic=a&step=1M", "a month of the calendar is 1mo"],
  ["topic=a&step=0mo", "?step= has 1 to 1200 months"],
  ["topic=a&step=99999999d&zone=UTC", "?step= has at most 1200 months"],
  ["topic=a&zone=Lisbon", "zone is UTC or the IANA name"],
  ["topic=a&zone=Europe/Lisboa", "does not know the zone Europe/Lisboa"],
  ["topic=a&kind=gauge", "?kind= is one of reading, counter, state"],
  ["topic=a&hold=1h", "add kind=state"],
  ["topic=a&kind=state&hold=60", "?hold= is a duration with a unit"],
  ["topic=a&meter=net", "?meter= is for a counter"],
  ["topic=a&kind=state&maxIncrease=5", "?maxIncrease= is for a counter"],
  ["topic=a&kind=counter&meter=up", "?meter= is one of rising, resetting, net"],
  ["topic=a&kind=counter&maxIncrease=0", "a number above 0"],
  ["topic=a&kind=counter&maxIncrease=2,5", "such as 50 or 2.5"],
  ["topic=a&kind=counter&maxIncrease=5kWh", "without a unit"],
  ["topic=a&kind=counter&maxIncrease=1e999", "a number above 0"],
  ["topic=a&kind=counter&sum=true", "a counter has its increase"],
  ["topic=a&time=a..b", "?time= is malformed at character 2"],
  ["topic=a&where=id", "?where= is malformed"],
  ["topic=a&where=id=", "?where= has no value"],
  ["topic=a&where=a..b=1", "?where= has a field that is malformed"],
  ["topic=a&where=t<warm", "?where= needs a number after <"],
  ["topic=a&where=id=7 and t<80", "?where= has several comparisons"],
  [`topic=a${"&where=t<1".repeat(9)}`, "?where= is given at most 8 times"],
  ["topic=a&format=xml", "?format= is one of json, csv"],
])("refuses %s", async (query, cause) => {
  expect(await jsonOf(await get(query))).toMatchObject({
    status: 400,
    detail: expect.stringContaining(cause),
  });
});

it("a series without a start time is rejected as soon as it exceeds the limit on points", async () => {
  const readings = Array.from({ length: POINTS_MAX + 1 }, (_, at) => `[${1.7e12 + at},1]`);
  await publish("many", readings.slice(1, 6_000));
  await publish("many", readings.slice(6_000));
  const query = `topic=many&time=0&field=1&step=1ms&before=${1.7e12 + HOUR_MS}`;
  expect((await series(query)).points).toHaveLength(POINTS_MAX);
  await publish("many", readings.slice(0, 1));
  expect((await jsonOf(await get(query))).detail).toMatch(/too many points.*a step of 1s/);
});

/** Runs `deed` in the middle of a series request, after the first page of messages has been read. */
function duringRead({ broker }: Pick<HttpHost, "broker">, deed: () => unknown) {
  const history = broker.messages.history.bind(broker.messages);
  return vi.spyOn(broker.messages, "history").mockImplementationOnce(async (...query) => {
    const page = await history(...query);
    await deed();
    return page;
  });
}

it("a series request stops reading messages when its client disconnects", async () => {
  await publish("left", Array(5_000).fill("1"));
  const leaving = new AbortController();
  const [turns, lines] = [vi.spyOn(HistoryReads.prototype, "run"), vi.spyOn(LineReader.prototype, "read")];
  const reads = duringRead(host, async () => {
    leaving.abort();
    await expect.poll(() => turns.mock.lastCall?.[1].destroyed).toBe(true);
  });
  await expect(get("topic=left", { signal: leaving.signal })).rejects.toThrow("aborted");
  await expect.poll(() => lines.mock.settledResults.at(-1)?.type).toBe("rejected");
  expect(reads).toHaveBeenCalledOnce();
});

it("a topic that is deleted during the read gives a 404, not a partial series", async () => {
  await publish("gone", Array(2_000).fill("1"));
  duringRead(host, () => host.broker.perform({ kind: "delete-topic", topic: "gone" }));
  await expectProblem(await get("topic=gone"), 404, "topic_not_found");
});

it("a series is refused if the read permission is missing, or is revoked during the read", async () => {
  const closed = await closedHost([grant("ann", "read", "a")]);
  await closed.admin("POST /topic/messages?topic=a", "1");
  const outcome = async (topic: string) =>
    (await closed.ask(`GET /topic/series?topic=${topic}`, as("ann"))).outcome;
  expect([await outcome("a"), await outcome("unknown")]).toEqual([200, "not_authorized"]);
  duringRead(closed, () => closed.change(revoke("ann", "read", "a")));
  expect(await outcome("a")).toBe("not_authorized");
});
