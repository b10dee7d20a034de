/** Tests the CPU cost of alarms with many rules and many topics. */

import * as fc from "fast-check";
import { expect, it, vi } from "vitest";
import { parseCondition } from "../../../src/base/fields/syntax.ts";
import { AlarmRule, compareWatches, PHASES, Watch } from "../../../src/state-machine/alarms/alarm-rule.ts";
import { CORRECTIONS_SINCE } from "../../../src/state-machine/replay-rules.ts";
import { countedPayload } from "../../support/counted-payload.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { holds } from "../fields/reference-scanner.ts";
import { appended, Driver } from "./driver.ts";

const SILENCE = { filter: "#", where: [], when: "", until: "", forMs: 60_000 };

it("200 alarm rules with a 'where' condition read a payload less than twice as often as one rule does", () => {
  const readsWith = (rules: number): number => {
    const driver = new Driver();
    driver.apply({ kind: "adopt-behaviour", clusterVersion: CORRECTIONS_SINCE });
    for (let id = 0; id < rules; id += 1) {
      const settings = { ...SILENCE, where: ["model = Acurite", `id = ${id}`], when: "t > 8", forMs: 0 };
      driver.apply({ kind: "set-alarm", name: `hot${id}`, settings });
    }
    const spies = [...driver.machine.alarms.all()].map(({ criteria }) => vi.spyOn(criteria, "read"));
    const { payload, reads } = countedPayload('{"model":"Acurite","id":0,"t":9}');
    const messages = appended(driver.apply(publishOf("radio", "", {}, { payload })));
    expect(messages.map(({ topic }) => topic.name)).toEqual(["radio", "$alarms/hot0/radio"]);
    expect(spies.flatMap(({ mock }) => mock.calls)).toHaveLength(1);
    return reads();
  };
  expect(readsWith(200)).toBeLessThan(2 * readsWith(1));
});

it("many alarm rules together raise the same alarms, in the same order, as when each is tested alone", async () => {
  const value = fc.constantFrom(
    "1",
    "1.0",
    '"1"',
    "on",
    "-0",
    "0",
    '"x"',
    "null",
    "9007199254740992",
    "9007199254740993",
  );
  const condition = fc.tuple(fc.constantFrom("a =", "b =", "a !="), value).map((parts) => parts.join(" "));
  const wheres = fc.array(fc.array(condition, { maxLength: 2 }), { minLength: 12 });
  await fc.assert(
    fc.property(fc.tuple(wheres, wheres), value, value, (revisions, a, b) => {
      const driver = new Driver();
      driver.apply({ kind: "adopt-behaviour", clusterVersion: CORRECTIONS_SINCE });
      const text = `{"a":${a},"b":${b},"t":9}`;
      for (const [revision, rules] of revisions.entries()) {
        const filter = `radio${revision}`;
        for (const [n, where] of rules.entries())
          driver.apply({
            kind: "set-alarm",
            name: `r${n}`,
            settings: { filter, where, when: "t > 8", until: "", forMs: 0 },
          });
        const isMet = (one: string) => holds(Buffer.from(text), parseCondition(one, Error));
        const raised = rules.flatMap((where, n) => (where.every(isMet) ? [`$alarms/r${n}/${filter}`] : []));
        const messages = appended(driver.apply(publishOf(filter, text)));
        expect(messages.map(({ topic }) => topic.name)).toEqual([filter, ...raised]);
      }
    }),
    { seed: 1, numRuns: 60 },
  );
});

it("widening a silence alarm's rule to ten times as many topics takes about ten times as many comparisons", () => {
  const comparisonsFor = (topics: number): number => {
    const rule = new AlarmRule(0, "quiet", SILENCE);
    let comparisons = 0;
    const enqueue = (heardMs: number): void => {
      const watch = new Watch(heardMs, rule, `d/${heardMs}`, "");
      const get = (): number => {
        comparisons += 1;
        return heardMs;
      };
      rule.move(Object.defineProperty(watch, "heardMs", { get }), "waiting");
    };
    // Add every second topic in time order, and then the others in reverse time order.
    for (let ms = 0; ms < topics; ms += 2) enqueue(ms);
    for (let ms = topics - 1; ms > 0; ms -= 2) enqueue(ms);
    return comparisons;
  };
  expect(comparisonsFor(2_000) / comparisonsFor(200)).toBeLessThan(11);
});

it("an alarm rule's queue of watched topics stays sorted when topics are added and removed in any order", async () => {
  const move = fc.tuple(fc.nat(9), fc.nat(5), fc.constantFrom(...PHASES, "waiting", "waiting"));
  await fc.assert(
    fc.property(fc.array(move, { minLength: 40 }), (moves) => {
      const rule = new AlarmRule(0, "quiet", SILENCE);
      const watches = Array.from({ length: 10 }, (_, n) => new Watch(n, rule, `d/${n}`, ""));
      for (const [n, heardMs, phase] of moves) {
        rule.move(Object.assign(watches[n]!, { heardMs }), phase);
        const queue: number[] = [];
        for (let watch = rule.first; watch !== null; watch = watch.next) queue.push(watch.number);
        const waiting = watches.filter((watch) => watch.phase === "waiting").sort(compareWatches);
        expect(queue).toEqual(waiting.map(({ number }) => number));
      }
    }),
    { seed: 1, numRuns: 50 },
  );
});
