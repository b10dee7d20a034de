/** Tests that the state machine gives the same results whether it skips unused features or calls them all. */
import { afterEach, expect, it, vi } from "vitest";
import { ActiveFeatures } from "../../../src/state-machine/active-features.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { Consumers } from "../../../src/state-machine/consumers/consumers.ts";
import { FEATURES } from "../../../src/state-machine/features.ts";
import { TOPICS } from "../../../src/state-machine/topics/rules/feature.ts";
import { Chance } from "../../sim/world/chance.ts";
import { sample } from "../../support/effort.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { put, started } from "../consumers/script.ts";
import { type Driver, story } from "./driver.ts";
import { Greedy, RULES } from "./greedy-commands.ts";

afterEach(() => vi.restoreAllMocks());

/** Runs `task` with every hook of every feature called for each log entry. */
function polling<Result>(task: () => Result): Result {
  const begin = vi.spyOn(ActiveFeatures.prototype, "begin").mockImplementation(function (
    this: ActiveFeatures,
  ) {
    this.activateAll();
    return true;
  });
  const result = task();
  begin.mockRestore();
  return result;
}

function outcomeOf(driver: Driver, commands: readonly Command[], afterMs = 0): object {
  driver.timeMs += afterMs;
  const applied = driver.apply(...commands);
  const { machine } = driver;
  return {
    results: JSON.stringify(applied.results),
    effects: story(applied),
    size: machine.size,
    due: [machine.nextDueMs(), machine.nextDueMs(false)],
    troubleMs: machine.alarms.troubleMs,
    changed: driver.checkpoint().join(),
  };
}

it.each(Array.from({ length: sample(12, 400) }, (_, seed) => seed))(
  "skipping unused features gives the same results, sizes and due times as polling them all (seed %i)",
  (seed) => {
    const chance = new Chance(seed);
    const driver = started();
    const reference = polling(started);
    const step = (commands: readonly Command[], afterMs: number): void =>
      expect(outcomeOf(driver, commands, afterMs)).toEqual(
        polling(() => outcomeOf(reference, commands, afterMs)),
      );
    // `Greedy` can generate every kind of command. Each seed leaves some kinds out, so that some features stay unused.
    const makers = Object.values(new Greedy(chance, reference.machine).kinds)
      .flatMap((make) => make ?? [])
      .filter(() => chance.of(0.7));
    step([RULES], 0);
    for (let round = 0; round < 50; round += 1) {
      step([publishOf("t/0", "x")], chance.pick([0, 1, 1_000, 60_000]));
      step([{ kind: "progress", entries: [] }], Math.max(0, reference.machine.nextDueMs() - driver.timeMs));
      step([chance.pick(makers)()], 1);
      if (chance.of(0.05)) step([{ kind: "node-down", node: "1", incarnation: 1 }], 0);
      if (chance.of(0.1)) for (const one of [driver, reference]) one.skip();
    }
    expect(driver.machine.stateHash()).toBe(reference.machine.stateHash());
  },
);

it("a publish is offered only to the features that are in use", () => {
  const offer = vi.spyOn(Consumers.prototype, "offer");
  const driver = started();
  driver.apply(publishOf("a", "x"));
  expect(offer).not.toHaveBeenCalled();
  driver.apply(put(driver.machine, "worker", { filters: ["a"] }), publishOf("a", "x"));
  driver.apply(publishOf("a", "x"));
  expect(offer).toHaveBeenCalledTimes(2);
});

it("a publish calls no hook of an unused feature", () => {
  const driver = started();
  outcomeOf(driver, [publishOf("a", "x")]);
  const hooks = ["memoryBytes", "outsideBytes", "nextDueMs", "expire", "runDue", "settle"] as const;
  const spies = FEATURES.filter(({ isAlwaysActive }) => !isAlwaysActive).flatMap((feature) =>
    hooks.filter((hook) => hook in feature).map((hook) => vi.spyOn(feature, hook)),
  );
  outcomeOf(driver, [publishOf("a", "x")], 1_000);
  for (const spy of spies) expect(spy).not.toHaveBeenCalled();
  outcomeOf(driver, [{ kind: "tick" }]);
  expect(spies.some(({ mock }) => mock.calls.length > 0)).toBe(true);
});

it("only topics are always active", () => {
  expect(FEATURES.filter(({ isAlwaysActive }) => isAlwaysActive)).toEqual([TOPICS]);
});

it("an outage is remembered for a later alarm rule, although alarms are not in use", () => {
  const driver = started();
  const troubleMsAfter = (afterMs: number): number => {
    outcomeOf(driver, [publishOf("a", "x")], afterMs);
    return driver.machine.alarms.troubleMs;
  };
  const startMs = troubleMsAfter(0);
  expect(troubleMsAfter(120_000)).toBe(startMs);
  expect(troubleMsAfter(120_001)).toBe(driver.timeMs);
  driver.skip();
  expect(troubleMsAfter(1_000)).toBe(driver.timeMs);
  expect(troubleMsAfter(1_000)).toBe(driver.timeMs - 1_000);
});

it("every feature that runs timers also reports its next due time", () => {
  expect(FEATURES.filter(({ runDue, nextDueMs }) => runDue && !nextDueMs)).toEqual([]);
});
