/**
 * Checks what eviction guarantees, on seeded histories in which meters, jobs and orders compete for a small node:
 *
 * 1. A long history is evicted only for a request in its own branch.
 * 2. A request that fails evicts nothing, whether admission control or the state machine refuses it.
 * 3. A new topic is accepted while many jobs are idle, and no meter is evicted for it.
 * 4. The node stays within its limit.
 */
import { expect, it } from "vitest";
import { sample } from "../../support/effort.ts";
import { seededRandom } from "../../support/seeded-random.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { type Kind, NAMINGS } from "./namings.ts";
import { DAY_MS, doomedPublishOf, HOUR_MS, Stage } from "./stage.ts";

const TOPICS_MAX = 150;
const METERS = 25;
const USERS = ["ana", "rui", "eva"];

interface History {
  readonly kind: Kind;
  readonly firstMs: number;
  lastMs: number;
  readonly isRetained: boolean;
}

const CASES = Array.from({ length: sample(1, 40) }, () => Object.entries(NAMINGS))
  .flat()
  .map(([title, nameOf], at) => ({ title, nameOf, seed: at + 1 }));

it.each(CASES)("eviction keeps its guarantees with seed $seed and $title", ({ seed, nameOf }) => {
  const { unit } = seededRandom(seed);
  const pick = <Item>(items: readonly Item[]): Item => items[Math.floor(unit() * items.length)]!;
  const hasUsers = seed % 2 === 0;
  const stage = new Stage({ topicsMax: TOPICS_MAX, ...(hasUsers && { users: USERS }) });
  const histories = new Map<string, History>();
  let evictions = 0;

  const request = (kind: Kind, number: number, { isRetained = false, isDoomed = false } = {}): void => {
    const name = nameOf(kind, number);
    const nowMs = stage.driver.timeMs;
    const idleJobs = histories.values().filter((it) => it.kind === "jobs" && !it.isRetained);
    const hasManyIdleJobs = idleJobs.toArray().length > 2 * METERS;
    const command = isDoomed ? doomedPublishOf(name) : publishOf(name, "x", {}, { retain: isRetained });
    const outcome = stage.perform(command, hasUsers ? USERS[kind === "meters" ? 0 : 1] : undefined);
    const evicted = stage.evicted.splice(0);
    evictions += evicted.length;

    if (isDoomed) expect(outcome).not.toBe("taken");
    else if (hasManyIdleJobs && !hasUsers) expect(outcome, name).toBe("taken");
    if (outcome !== "taken") expect(evicted, `${name} failed`).toEqual([]);
    for (const victim of evicted) {
      const lost = histories.get(victim)!;
      if (lost.lastMs - lost.firstMs >= DAY_MS) expect(lost.kind, `${victim} for ${name}`).toBe(kind);
      if (hasManyIdleJobs) expect(lost.kind, `${victim} for ${name}`).not.toBe("meters");
      histories.delete(victim);
    }
    if (outcome === "taken")
      histories.getOrInsert(name, { kind, firstMs: nowMs, lastMs: nowMs, isRetained }).lastMs = nowMs;
    expect(stage.driver.machine.topics.size).toBeLessThanOrEqual(TOPICS_MAX);
  };

  let jobs = 0;
  let orders = 0;
  const repeat = (count: number, act: (at: number) => void): void => {
    for (let at = 0; at < count; at += 1) act(at);
  };
  const readMeters = (): void => repeat(METERS, (at) => request("meters", at));
  const runJobs = (): void =>
    repeat(pick([20, 150]), () => request("jobs", jobs++, { isDoomed: unit() < 0.1 }));
  const retainJobs = (): void => repeat(40, () => request("jobs", jobs++, { isRetained: true }));
  const takeOrders = (): void => {
    const first = orders;
    repeat(40, () => request("orders", orders++));
    stage.wait(2 * DAY_MS);
    repeat(40, (at) => request("orders", first + at));
  };
  readMeters();
  repeat(25, () => {
    pick([readMeters, runJobs, runJobs, takeOrders, takeOrders, retainJobs])();
    stage.wait(pick([0, HOUR_MS, 2 * DAY_MS, 30 * DAY_MS]));
  });
  expect(evictions).toBeGreaterThan(0);
});
