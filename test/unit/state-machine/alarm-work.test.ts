/** The work of alarms with many rules and many topics. */
import fc from "fast-check";
import { expect, it } from "vitest";
import { AlarmRule, inQueue, PHASES, Watch } from "../../../src/state-machine/alarms/alarm-rule.js";
import { ALARMS_SINCE } from "../../../src/state-machine/behaviour.js";
import { countedPayload } from "../../support/counted-payload.js";
import { publishOf } from "../commands/arbitrary-command.js";
import { appended, Driver } from "./driver.js";

const SILENCE = { filter: "#", where: [], when: "", until: "", forMs: 60_000 };

it("200 rules with a where condition read a payload no more than one does", () => {
  const readsWith = (rules: number): number => {
    const driver = new Driver();
    driver.apply({ kind: "adopt-behaviour", behaviour: ALARMS_SINCE });
    for (let id = 0; id < rules; id += 1) {
      const settings = { ...SILENCE, where: [`id = ${id}`], when: "t > 8", forMs: 0 };
      driver.apply({ kind: "set-alarm", name: `hot${id}`, settings });
    }
    const { payload, reads } = countedPayload('{"model":"Acurite","id":0,"t":9}');
    const messages = appended(driver.apply(publishOf("radio", "", {}, { payload })));
    expect(messages.map(({ topic }) => topic.name)).toEqual(["radio", "$alarms/hot0/radio"]);
    return reads();
  };
  expect(readsWith(200)).toBe(readsWith(1));
});

it("widening a silence rule over ten times the topics takes ten times the comparisons", () => {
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
    // The rule watches every other topic. The last readings of the rest arrive newest first.
    for (let ms = 0; ms < topics; ms += 2) enqueue(ms);
    for (let ms = topics - 1; ms > 0; ms -= 2) enqueue(ms);
    return comparisons;
  };
  expect(comparisonsFor(2_000) / comparisonsFor(200)).toBeLessThan(11);
});

it("the queue stays sorted in whatever order watches enter and leave it", () => {
  const move = fc.tuple(fc.nat(9), fc.nat(5), fc.constantFrom(...PHASES, "waiting", "waiting"));
  fc.assert(
    fc.property(fc.array(move, { minLength: 40 }), (moves) => {
      const rule = new AlarmRule(0, "quiet", SILENCE);
      const watches = Array.from({ length: 10 }, (_, n) => new Watch(n, rule, `d/${n}`, ""));
      for (const [n, heardMs, phase] of moves) {
        rule.move(Object.assign(watches[n]!, { heardMs }), phase);
        const queue: number[] = [];
        for (let watch = rule.first; watch !== null; watch = watch.next) queue.push(watch.number);
        const waiting = watches.filter((watch) => watch.phase === "waiting").sort(inQueue);
        expect(queue).toEqual(waiting.map(({ number }) => number));
      }
    }),
    { seed: 1, numRuns: 50 },
  );
});
