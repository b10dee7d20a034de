/** Tests the cooperative scheduler for long-running work, and its queues, which share the time fairly between users. */

import { setImmediate as settled } from "node:timers/promises";
import { expect, it } from "vitest";
import { FairQueue } from "../../../common/fair-queue.ts";
import type { WorkOwner } from "../../../common/scheduler.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function create() {
  const clock = new ManualClock();
  const { scheduler } = clock;
  const done: string[] = [];
  const work = (name: string, costMs: number): void => {
    clock.spend(costMs);
    done.push(name);
  };
  return {
    clock,
    scheduler,
    done,
    later: (name: string, costMs: number, owner?: WorkOwner) =>
      scheduler.later(() => work(name, costMs), owner),
    async loop(user: string, steps: number, costMs: number) {
      for (let step = 0; step < steps; step += 1) {
        if (scheduler.isDue()) await scheduler.nextTurn({ user });
        work(user, costMs);
      }
    },
    /** Runs one event loop turn after `busyMs` of client work, and returns the scheduled work that ran. */
    async turn(busyMs = 0) {
      done.length = 0;
      clock.spend(busyMs);
      clock.turn();
      await settled();
      return done.join("");
    },
  };
}

it("the scheduler runs short tasks immediately, but spreads a burst of them over several event loop turns", async () => {
  const { clock, scheduler, done, loop, turn } = create();
  void loop("-", 3, 1);
  for (const name of "abcdefgh") scheduler.run(() => clock.spend(done.push(name) && 1), "departures");
  expect(done.join("")).toBe("-abcde");
  expect(await turn()).toBe("--");
  scheduler.run(() => done.push("i"), "departures");
  scheduler.run(() => done.push("X"), "other");
  expect(done.at(-1)).toBe("X");
  expect([await turn(), await turn(), await turn(), await turn(), await turn()].join("")).toBe("fghi");
  expect(clock.hasSoon).toBe(false);
});

it("one user's tasks run in order, and another user's task is interleaved", async () => {
  const { later, turn } = create();
  for (const name of "abc") later(name, 0.25, { user: "greedy" });
  later("X", 0.25, { user: "other" });
  expect(await turn()).toBe("aXbc");
});

it("tasks of many users do not starve another kind of work", async () => {
  const { later, turn } = create();
  for (const user of "abcdefgh") later(user, 0.25, { user });
  for (const name of "XY") later(name, 0.25, "delivery");
  expect(await turn()).toBe("aXbY");
});

it("all long-running loops share one time budget per event loop turn, and their users take turns", async () => {
  const { loop, turn } = create();
  for (const user of "aaaaaaaab") void loop(user, 100, 0.5);
  expect([await turn(), await turn(), await turn(), await turn()]).toEqual(["aa", "bb", "aa", "bb"]);
});

it("each event loop turn resumes as many short jobs as fit in its time budget", async () => {
  const { loop, turn } = create();
  void loop("-", 1, 1);
  for (const user of "abcdef") void loop(user, 1, 0.25);
  expect([await turn(), await turn()]).toEqual(["abcd", "ef"]);
});

it("on a busy thread, long work gets a fifth of the time, up to 10 ms per turn", async () => {
  const { loop, turn } = create();
  void loop("a", 100, 1);
  const lengths = [];
  for (const busyMs of [2, 20, 500]) lengths.push((await turn(busyMs)).length);
  expect(lengths).toEqual([1, 5, 10]);
});

it("a loop that always yields runs one step per event loop turn", async () => {
  const { scheduler, done, turn } = create();
  void (async () => {
    for (const name of "abc") await scheduler.nextTurn().then(() => done.push(name));
  })();
  expect([await turn(), await turn()]).toEqual(["a", "b"]);
});

it("work that a task reports to the scheduler counts against the turn's time budget", () => {
  const { scheduler, done } = create();
  for (let nth = 0; nth < 12; nth += 1) scheduler.run(() => scheduler.charge(done.push("") && 1));
  expect(done).toHaveLength(5);
});

it("a loop yields after a bounded number of steps even if the clock does not advance", async () => {
  const { loop, turn } = create();
  void loop("a", 10_000, 0);
  expect((await turn()).length).toBeLessThan(2_100);
});

it("the fair queue limits how many tasks run at once, both in total and per user", async () => {
  const queue = new FairQueue(3, 2);
  const ends = new Map<string, (error: Error) => void>();
  const task = (name: string) => () => new Promise((_, fail) => ends.set(name, fail));
  const first = queue.run("a", task("a1"));
  void queue.run("a", task("a2"));
  const withdraw = queue.add("a", task("a3"));
  for (const name of ["a4", "b1", "b2"]) void queue.run(name.charAt(0), task(name));
  expect([[...ends.keys()], queue.waiting]).toEqual([["a1", "a2", "b1"], 3]);
  withdraw();
  ends.get("a1")!(new Error("EIO"));
  await expect(first).rejects.toThrow("EIO");
  await settled();
  expect([[...ends.keys()].slice(3), queue.waiting]).toEqual([["a4"], 1]);
});
