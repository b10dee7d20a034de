/** Tests that the statistics of retention rules and of the history are exact without a pass over all topics. */
import { expect, it } from "vitest";
import { seededRandom } from "../../support/seeded-random.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, FOREVER, policy, Stream } from "../contracts/message-store.stream.ts";
import { opened } from "./store-on-disk.ts";

const rule = { filter: "some/#", whenFull: "drop" } as const;

it("a survey for the rules examines only their topics and new ones, unless the rules have changed", async () => {
  const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes: 50_000 });
  const stream = new Stream();
  let examined = new Set<number>();
  const limitsFor = (every: number) => ({
    ...policy({
      topic: (id) => {
        examined.add(id);
        return id % every === 0 ? { ...FOREVER, rule, last: 1, isProtected: true } : FOREVER;
      },
    }),
    ruleSet: {},
  });
  const countExamined = async (limits: ReturnType<typeof limitsFor>) => {
    examined = new Set();
    const [quick] = await store.survey([{ ...limits, isForRules: true }]);
    const { size } = examined;
    expect(quick?.rules).toEqual((await store.survey([limits]))[0]?.rules);
    return size;
  };
  for (let id = 1; id <= 2_000; id += 1) store.append(stream.batch(id));
  await store.sync();
  const limits = limitsFor(100);
  await store.retain(limits);
  expect(await countExamined(limits)).toBe(20);
  store.append(stream.batch(100, 7, 2_001, 2_100));
  await store.sync();
  expect(await countExamined(limits)).toBe(22);
  expect(await countExamined(limitsFor(7))).toBe(2_002);
  expect(await countExamined(limits)).toBe(2_002);
});

it("the history's oldest message follows publishes, retention, rules and deletions", async () => {
  const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes: 50_000 });
  const stream = new Stream();
  const random = seededRandom(2);
  const below = (end: number) => Math.floor(random.unit() * end);
  const ids = new Set(Array.from({ length: 100 }, (_, nth) => nth + 1));
  const ruled = new Set<number>();
  const oldestTopic = () => {
    const positions = [...ids].filter((id) => !ruled.has(id)).map((id) => store.stats(id).firstPosition);
    return stream.all[Math.min(...positions.filter(Boolean)) - 1];
  };
  for (let round = 0; round < 40; round += 1) {
    for (const id of new Set(Array.from({ length: 20 }, () => [...ids][below(ids.size)]!)))
      store.append(stream.batch(id));
    await store.sync();
    const id = oldestTopic()!.topic.id;
    if (round % 4 === 0) ruled.add(id);
    if (round % 4 === 1 && ids.delete(id)) store.forget(id);
    if (round % 12 === 2) ruled.clear();
    const last = round % 4 === 3 ? 1 : undefined;
    await store.retain(
      policy({ topic: (it) => ({ ...FOREVER, last, rule: ruled.has(it) ? rule : undefined }) }),
    );
    expect((await store.history(0, 0)).oldestMs).toBe(oldestTopic()?.timestampMs);
  }
});
