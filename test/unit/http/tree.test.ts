/** Compares the topic tree, which is built from a sorted list, with a naive implementation. Also tests the caching of large selections. */
import * as fc from "fast-check";
import { expect, it, onTestFinished, vi } from "vitest";
import { ALL_PERMISSIONS, Permissions } from "../../../src/base/access/permissions.ts";
import { outlineOf } from "../../../src/protocols/http/tree/outline.ts";
import { TreeSelection } from "../../../src/protocols/http/tree/selection.ts";
import { Selections } from "../../../src/protocols/http/tree/selections.ts";
import type { ListedTopic } from "../../../src/replica/broker.ts";
import { Holdings } from "../../../src/state-machine/holdings.ts";
import { type Topic, TopicList, Topics } from "../../../src/state-machine/topics/topics.ts";
import { ManualClock } from "../../support/manual-clock.ts";

const listed = (names: readonly string[]): ListedTopic[] =>
  names.toSorted().map((name) => ({ name, nextOffset: 1 }));

// "-", "." and the space sort before the slash, and "0" right after it.
const level = fc.constantFrom("", "a", "a-", "a-b", "a.b", "a b", "a0", "b", "$c");
const anyName = fc.array(level, { minLength: 1, maxLength: 4 }).map((levels) => levels.join("/"));

function plainRows(
  names: readonly string[],
  prefix: string,
  isOpen: (name: string) => boolean,
  depth = 0,
): object[] {
  const childrenOf = (stem: string): string[] => {
    const within = names.filter((name) => name.startsWith(stem));
    return [...new Set(within.map((name) => stem + name.slice(stem.length).split("/")[0]))].sort();
  };
  return childrenOf(prefix).flatMap((child, place, { length: siblings }) => {
    let name = child;
    while (!names.includes(name) && childrenOf(`${name}/`).length === 1) name = childrenOf(`${name}/`)[0]!;
    const topics = names.filter((one) => one.startsWith(`${name}/`)).length;
    const open = topics > 0 && isOpen(name);
    const row = { name, depth, place, siblings, topics, open, isTopic: names.includes(name) };
    return [row, ...(open ? plainRows(names, `${name}/`, isOpen, depth + 1) : [])];
  });
}

it("the topic tree's rows match a naive implementation, at any offset and with any branches open", async () => {
  const few = fc.array(anyName, { maxLength: 8 });
  const all = fc.uniqueArray(anyName.filter(Boolean), { maxLength: 40, size: "max" });
  await fc.assert(
    fc.property(all, few, few, fc.integer({ min: 1, max: 5 }), async (names, some, closed, limit) => {
      const open = [...some, ...names.slice(0, 5)];
      const isOpen = (name: string): boolean =>
        !closed.includes(name) && open.some((one) => `${one}/`.startsWith(`${name}/`));
      const expected = plainRows(names, "", isOpen);
      const outline = await outlineOf(new TreeSelection(listed(names)), "", {
        open,
        closed: new Set(closed),
        unfold: 0,
      });
      expect(outline.rowCount).toBe(expected.length);
      for (let offset = 0; offset <= expected.length + 1; offset += 1) {
        const rows = outline
          .rows(offset, limit)
          .map(({ name, depth, place, siblings, beneath, isOpen, topic }) => {
            return {
              name,
              depth,
              place,
              siblings,
              topics: beneath.end - beneath.start,
              open: isOpen,
              isTopic: topic !== undefined,
            };
          });
        expect(rows).toEqual(expected.slice(offset, offset + limit));
        if (rows[0] !== undefined) expect(outline.offsetOf(rows[0].name)).toBe(offset);
      }
    }),
    { numRuns: 200 },
  );
});

it("adding topics keeps the topic list sorted, and does not modify a list that was returned earlier", () => {
  const list = new TopicList();
  const add = (...names: string[]): void => {
    for (const name of names) list.add({ name } as Topic);
  };
  add("d", "b");
  const before = list.inOrder(2);
  expect(list.inOrder(2)).toBe(before);
  add("e", "a", "c");
  expect(list.inOrder(2)).toBeNull();
  expect(list.inOrder(2)?.map(({ name }) => name)).toEqual(["a", "b", "c", "d", "e"]);
  expect(before?.map(({ name }) => name)).toEqual(["b", "d"]);
});

const fleet = (count: number): ListedTopic[] => listed(Array.from({ length: count }, (_, n) => `fleet/${n}`));

it("a search over many topics yields to the event loop", async () => {
  const all = fleet(30_000);
  // The scheduler yields by elapsed time, so each reading of its clock takes 10 µs, however fast the machine is.
  let nowMs = performance.now();
  const clock = vi.spyOn(performance, "now").mockImplementation(() => (nowMs += 0.01));
  onTestFinished(() => clock.mockRestore());
  let turns = 0;
  let ticker = setImmediate(function tick() {
    turns += 1;
    ticker = setImmediate(tick);
  });
  const { topics } = await new Selections(
    { inOrder: async () => all, matching: () => null, publishedUnder: () => 0 },
    new ManualClock(),
  ).of(ALL_PERMISSIONS, "29999", false);
  clearImmediate(ticker);
  expect(topics.map(({ name }) => name)).toEqual(["fleet/29999"]);
  expect(turns).toBeGreaterThanOrEqual(5);
});

it("a search by filter examines only the matching topics", async () => {
  const topics = new Topics(new Holdings(), () => undefined);
  const fields = { user: "", retention: {}, createdAtMs: 0, nextOffset: 0, isNamed: false };
  for (let device = 0; device < 3_000; device += 1) topics.create(`tele/${device}/state`, fields);
  const alarms = ["tele/17/alarm", "tele/2/alarm", "tele/900/alarm"];
  for (const name of alarms) topics.create(name, fields);
  const selections = new Selections(
    {
      inOrder: async () => topics.inOrder(Infinity) ?? [],
      matching: (...asked) => topics.matching(...asked),
      publishedUnder: (prefix) => topics.publishedUnder(prefix),
    },
    new ManualClock(),
  );
  const found = await selections.of(ALL_PERMISSIONS, "tele/+/alarm", false);
  expect(found.topics.map(({ name }) => name)).toEqual(alarms);
  expect(found.steps).toBe(3);
  const own = await selections.of(new Permissions(["tele/2/#"], []), "tele/+/alarm", false);
  expect(own.topics.map(({ name }) => name)).toEqual(["tele/2/alarm"]);
});

it("a large topic search result is cached briefly for requests that have the same permissions and accept stale data", async () => {
  const clock = new ManualClock();
  let all = fleet(20_000);
  const selections = new Selections(
    { inOrder: async () => all, matching: () => null, publishedUnder: () => 0 },
    clock,
  );
  const count = async (rights: Permissions, mayBeStale: boolean): Promise<number> =>
    (await selections.of(rights, "fleet", mayBeStale)).topics.length;
  expect(await count(ALL_PERMISSIONS, true)).toBe(20_000);
  all = all.slice(1);
  for (let device = 1; device < 20; device += 1)
    expect(await count(new Permissions([`fleet/1999${device % 10}`, `x${device}`], []), true)).toBe(1);
  expect(await count(ALL_PERMISSIONS, true)).toBe(20_000);
  expect(await count(ALL_PERMISSIONS, false)).toBe(19_999);
  all = all.slice(1);
  clock.advance(1_000);
  expect(await count(ALL_PERMISSIONS, true)).toBe(19_998);
});
