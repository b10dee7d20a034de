/** Tests the sums of published messages under a prefix. */
import { expect, it } from "vitest";
import { Holdings } from "../../../src/state-machine/holdings.ts";
import { type MutableTopic, Topics } from "../../../src/state-machine/topics/topics.ts";
import { seededRandom } from "../../support/seeded-random.ts";

const FIELDS = { user: "", retention: {}, createdAtMs: 0, nextOffset: 1, isNamed: false };

it("the sums equal a plain addition while topics are created, written and deleted", () => {
  const topics = new Topics(new Holdings(), () => undefined);
  const random = seededRandom(1);
  const below = (end: number) => Math.floor(random.unit() * end);
  const all: MutableTopic[] = [];
  for (let round = 0; round < 40; round += 1) {
    for (let left = below(600); left > 0; left -= 1)
      all.push(topics.create(`${below(4) ? below(3) : `!${99 - round}`}/${random.tag(9)}`, FIELDS));
    topics.inOrder(below(300) + 1);
    for (let left = 200; left > 0; left -= 1) topics.advance(all[below(all.length)]!, 1 + below(5));
    for (const topic of all.splice(below(all.length), below(200))) topics.delete(topic);
    for (const prefix of ["", "!", "0/", "1/", "2/a", "3/"]) {
      const within = all.filter(({ name }) => name.startsWith(prefix));
      expect(topics.publishedUnder(prefix)).toBe(within.reduce((sum, it) => sum + it.nextOffset, 0));
    }
  }
});

it("a sum reads few of many topics", () => {
  const topics = new Topics(new Holdings(), () => undefined);
  const all = Array.from({ length: 20_000 }, (_, nth) => topics.create(`${nth % 4}/${nth}`, FIELDS));
  topics.inOrder(Infinity);
  let reads = 0;
  const get = () => {
    reads += 1;
    return 1;
  };
  for (const topic of all) Object.defineProperty(topic, "nextOffset", { get });
  expect(topics.publishedUnder("1/")).toBe(5_000);
  expect(reads).toBeLessThan(512);
});
