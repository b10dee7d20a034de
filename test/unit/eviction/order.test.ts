/** Compares the order of eviction with a naive model of the documented rules, on seeded histories. */
import { expect, it } from "vitest";
import { findIdleTopics } from "../../../src/replica/eviction/eviction-order.ts";
import { sample } from "../../support/effort.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { by, withUsers } from "../state-machine/user-script.ts";
import { DAY_MS, HOUR_MS } from "./stage.ts";

const USERS = ["ana", "rui", "eva"];
const FAMILIES = ["jobs", "jobs", "jobs", "jobs", "jobs", "jobs", "replies", "replies"];
const PAUSES_MS = [0, 0, 0, 0, 300, 5_000, 90_000, HOUR_MS / 2, 3 * HOUR_MS];
const SPANS_MS = [1_000, 10_000, 60_000, 600_000, HOUR_MS, DAY_MS, 7 * DAY_MS, 30 * DAY_MS];

interface Modelled {
  readonly name: string;
  readonly family: string;
  readonly user: string;
  readonly firstMs: number;
  lastMs: number;
  position: number;
  isProtected: boolean;
}

/** Evicts one topic at a time, as the manual describes it. */
function naiveOrder(topics: readonly Modelled[], nowMs: number): string[] {
  const spanOf = ({ firstMs, lastMs }: Modelled): number => lastMs - firstMs;
  const isDayOld = ({ lastMs }: Modelled): boolean => nowMs - lastMs >= DAY_MS;
  const quiet = topics
    .filter((it) => !it.isProtected && (isDayOld(it) || nowMs - it.lastMs >= 2 * spanOf(it)))
    .sort((a, b) => b.position - a.position);
  let idle = quiet.filter((it, at) => isDayOld(it) || 10 * at >= quiet.length);
  const kinOf = (topic: Modelled): number => quiet.filter(({ family }) => family === topic.family).length;
  const commonest = Math.max(...quiet.map(kinOf));
  const tiers = new Map(
    quiet.map((it) => [it, spanOf(it) >= DAY_MS ? 2 : Number(10 * kinOf(it) <= commonest)]),
  );
  const classOf = (topic: Modelled): number => SPANS_MS.filter((ms) => spanOf(topic) >= ms).length;
  const order: string[] = [];
  while (idle.length > 0) {
    const held = new Map(USERS.map((user) => [user, idle.filter((it) => it.user === user).length]));
    const [first] = idle.toSorted(
      (a, b) =>
        held.get(b.user)! - held.get(a.user)! ||
        tiers.get(a)! - tiers.get(b)! ||
        classOf(a) - classOf(b) ||
        a.position - b.position,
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
    const driver = withUsers({}, USERS);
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
      const names = step.value.first.map(({ id }) => driver.machine.topics.byId(id)?.name);
      expect(names).toEqual(expected.slice(0, Math.max(countMin, names.length)));
    }
  },
);
