/** Compares the sorted pages of topics with a plain sort, and counts the topics that a page examines. */
import { expect, it } from "vitest";
import { Ranking } from "../../../src/protocols/http/routes/ranking.ts";
import { Meters } from "../../../src/services/overview/statistics/meters.ts";
import { searchTopics, type TopicSearch } from "../../../src/services/overview/statistics/topic-ranks.ts";
import { Holdings } from "../../../src/state-machine/holdings.ts";
import { Topics } from "../../../src/state-machine/topics/topics.ts";
import { ManualClock } from "../../support/manual-clock.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { SimulatedDisk } from "../../support/simulated-disk.ts";
import { EMPTY_MARK, FOREVER, policy, Stream, topicOf } from "../contracts/message-store.stream.ts";
import { opened } from "../store/store-on-disk.ts";

type Figure = TopicSearch["figure"];
const FIGURES = ["messages", "bytes", "messagesIn", "bytesIn"] as const;

async function fleet(size: number) {
  const store = await opened(new SimulatedDisk(), EMPTY_MARK, { segmentBytes: 10_000_000 });
  const clock = new ManualClock();
  const [meters, ranking, stream] = [new Meters(clock), new Ranking(clock), new Stream()];
  const topics = new Topics(new Holdings(), () => undefined);
  const fields = { user: "", retention: {}, createdAtMs: 0, nextOffset: 0, isNamed: false };
  for (let id = 1; id <= size; id += 1) topics.create(topicOf(id).name, fields);
  const random = seededRandom(size);
  const below = (end: number) => Math.floor(random.unit() * end);
  const publish = (id: number, bytes = below(4)) => {
    if (topics.byId(id) === undefined) return;
    const messages = [stream.message(id, { payload: Buffer.alloc(bytes) })];
    store.append(messages);
    meters.applied(messages);
  };
  const counts = { examined: 0 };
  const page = (figure: Figure, limit: number, cursor = "", prefix = "") =>
    ranking.searchPage(
      { limit, cursor },
      (visit, isWanted) =>
        searchTopics(
          { machine: () => ({ topics }), meters, store },
          {
            figure,
            prefix,
            isWanted,
            visit: (name, value) => {
              counts.examined += 1;
              visit(name, value);
            },
          },
        ),
      (name) => name.startsWith(prefix),
    );
  const allPages = async (figure: Figure, limit: number, prefix = "", between = () => {}) => {
    const names: string[] = [];
    for (let cursor: string | null = ""; cursor !== null; between()) {
      const { rows, next } = await page(figure, limit, cursor, prefix);
      names.push(...rows);
      cursor = next;
    }
    return names;
  };
  const plainSort = (figure: Figure, prefix = "") => {
    const measure = (id: number) =>
      figure === "messages" || figure === "bytes"
        ? store.stats(id)[figure]
        : (meters.topics.get(id)?.[figure] ?? 0);
    return topics
      .page(prefix, null, Infinity)
      .toSorted((one, other) => measure(other.id) - measure(one.id))
      .map(({ name }) => name);
  };
  return { store, topics, meters, counts, below, publish, page, allPages, plainSort };
}

it("the pages equal a plain sort after publishes, retention and deletions", async () => {
  const { store, topics, meters, below, publish, allPages, plainSort } = await fleet(1_200);
  for (let round = 0; round < 4; round += 1) {
    for (let nth = 0; nth < 500; nth += 1) publish(1 + below(1 + below(1_200)));
    await store.sync();
    const trimmed = round % 2;
    await store.retain(policy({ topic: (id) => (id % 2 === trimmed ? { ...FOREVER, last: 1 } : FOREVER) }));
    for (const name of plainSort("bytes").slice(0, 3)) {
      const topic = topics.byName(name)!;
      topics.delete(topic);
      store.forget(topic.id);
    }
    meters.step();
    for (const figure of FIGURES)
      for (const prefix of ["", "topic/", "topic/11"])
        expect(await allPages(figure, 150, prefix), `${figure} ${prefix}`).toEqual(plainSort(figure, prefix));
  }
});

it.each(FIGURES)("pages by %s neither repeat nor skip a topic while the values change", async (figure) => {
  const { meters, below, publish, allPages, plainSort } = await fleet(300);
  const names = await allPages(figure, 7, "", () => {
    meters.step();
    for (let nth = 0; nth < 30; nth += 1) publish(1 + below(300));
  });
  expect(names.sort()).toEqual(plainSort(figure).sort());
});

it("a repeated cursor gives the same page, and the cursor of another node continues below its row", async () => {
  const [here, there] = [await fleet(50), await fleet(50)];
  for (const { publish } of [here, there]) for (let id = 1; id <= 50; id += 1) publish(id, id);
  const { next } = await here.page("bytes", 5);
  const second = await here.page("bytes", 5, next!);
  expect((await there.page("bytes", 5, next!)).rows).toEqual(second.rows);
  here.publish(1, 1_000);
  expect(await here.page("bytes", 5, next!)).toEqual(second);
  expect((await here.page("bytes", 5, second.next!)).rows[0]).toBe("topic/1");
});

it("a first page examines few of many topics, even if their values are equal", async () => {
  const { store, meters, counts, publish, page, plainSort } = await fleet(10_000);
  for (let id = 1; id <= 10_000; id += 1) publish(id);
  meters.step();
  meters.step();
  publish(77, 1);
  for (const figure of FIGURES) {
    counts.examined = 0;
    expect((await page(figure, 10)).rows).toEqual(plainSort(figure).slice(0, 10));
    expect(counts.examined, figure).toBeLessThan(500);
  }
  let visited = 0;
  await store.visitLargest({
    figure: "messages",
    isWanted: (_, value) => value > 1,
    visit: () => (visited += 1),
  });
  expect(visited).toBe(32);
});
