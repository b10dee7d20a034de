/** Compares the order of eviction with a naive model of the documented rules, on seeded histories. */
import { expect, it } from "vitest";
import { findIdleTopics, type IdleQueue } from "../../../src/replica/eviction/eviction-order.ts";
import { sample } from "../../support/effort.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { by, withUsers } from "../state-machine/user-script.ts";
import { DAY_MS, HOUR_MS } from "./stage.ts";

const USERS = ["ana", "ana", "ana", "rui", "rui", "eva"];
const FAMILIES = ["jobs", "jobs", "jobs", "replies", "replies"];
const PAUSES_MS = [0, 0, 0, 0, 300, 5_000, 90_000, HOUR_MS / 2, 3 * HOUR_MS];

interface Modelled {
  readonly name: string;
  readonly family: string;
  readonly user: string;
  readonly firstMs: number;
  lastMs: number;
  position: number;
  isProtected: boolean;
}

/** Evicts one topic at a time, as the manual describes it: the short histories, or the long ones of a family. */
function naiveOrder(topics: readonly Modelled[], nowMs: number, longOf?: string): string[] {
  const spanOf = ({ firstMs, lastMs }: Modelled): number => lastMs - firstMs;
  const silenceOf = (topic: Modelled): number => (nowMs - topic.lastMs) / Math.max(1_000, spanOf(topic));
  const userOf = ({ user }: Modelled): string =>
    topics.filter((it) => it.user === user).length > 10 ? user : "";
  const groups = new Map(topics.map((topic) => [topic, `${topic.family} ${userOf(topic)}`]));
  let idle = topics
    .filter((it) => !it.isProtected && nowMs - it.lastMs >= Math.min(2 * spanOf(it), DAY_MS))
    .filter((it) =>
      longOf === undefined ? spanOf(it) < DAY_MS : spanOf(it) >= DAY_MS && it.family === longOf,
    );
  const order: string[] = [];
  while (idle.length > 0) {
    const byGroup = Map.groupBy(idle, (it) => groups.get(it));
    const crowdingOf = (topic: Modelled): number =>
      byGroup.get(groups.get(topic))!.length * (longOf === undefined ? 1 : Math.min(1, silenceOf(topic) / 2));
    const [first] = idle.toSorted(
      (a, b) => crowdingOf(b) - crowdingOf(a) || silenceOf(b) - silenceOf(a) || a.position - b.position,
    );
    order.push(first!.name);
    idle = idle.filter((it) => it !== first);
  }
  return order;
}

it.each(Array.from({ length: sample(20, 500) }, (_, at) => at + 1))(
  "follows the model with seed %i",
  (seed) => {
    const { unit } = seededRandom(seed);
    const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(unit() * items.length)]!;
    const driver = withUsers({}, [...new Set(USERS)]);
    const topics: Modelled[] = [];
    for (let position = 1; position <= 200; position += 1) {
      driver.timeMs += unit() < 0.01 ? 10 * DAY_MS : pick(PAUSES_MS.slice(0, 4 + (seed % 6)));
      const family = unit() < 0.03 ? "meters" : pick(FAMILIES);
      const fresh = { name: `${family}/${position}`, family, user: pick(USERS), firstMs: driver.timeMs };
      if (topics.length === 0 || unit() < 0.6)
        topics.push({ ...fresh, lastMs: 0, position, isProtected: false });
      const topic = topics.at(-1)!.position === position ? topics.at(-1)! : pick(topics.slice(pick([0, -3])));
      const retain = unit() < 0.05;
      driver.apply(by(fresh.user, publishOf(topic.name, "x", {}, { retain })));
      Object.assign(topic, { lastMs: driver.timeMs, position, isProtected: topic.isProtected || retain });
    }
    driver.checkpoint();
    driver.restart();
    const nowMs = driver.timeMs + pick([0, HOUR_MS, DAY_MS]);
    const expected = naiveOrder(topics, nowMs);
    expect(expected.length).toBeGreaterThan(20);
    for (const countMin of [10, 1_000]) {
      const search = findIdleTopics({ machine: driver.machine, nowMs, includes: () => true, countMin });
      let step = search.next();
      while (!step.done) step = search.next();
      const namesOf = (queue?: IdleQueue) =>
        queue?.topics.map(({ id }) => driver.machine.topics.byId(id)?.name) ?? [];
      const names = namesOf(step.value.short);
      expect(names).toEqual(expected.slice(0, Math.max(countMin, names.length)));
      if (countMin < topics.length) continue;
      const long = naiveOrder(topics, nowMs, "jobs");
      const kept = Math.floor(topics.filter(({ family }) => family === "jobs").length / 10);
      const longNames = namesOf(step.value.long.get("jobs/+"));
      expect(longNames).toHaveLength(Math.max(0, long.length - kept));
      // Which of several users keep the last tenth is left open.
      expect(longNames).toEqual(long.filter((name) => longNames.includes(name)));
    }
  },
);
