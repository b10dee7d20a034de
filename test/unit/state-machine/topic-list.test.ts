import * as fc from "fast-check";
import { describe, expect, it } from "vitest";
import type { Command } from "../../../src/state-machine/command.ts";
import { type Topic, TopicList } from "../../../src/state-machine/topics/topics.ts";
import { collect } from "../../support/garbage.ts";
import { Driver } from "./driver.ts";

const create = (topic: string): Command => ({
  kind: "create-topic",
  topic,
  retention: {},
  ifMissing: true,
});
const remove = (topic: string): Command => ({ kind: "delete-topic", topic });

function names(driver: Driver, prefix: string, after: string | null, limit = 100): string[] {
  return driver.machine.topics.page(prefix, after, limit).map(({ name }) => name);
}

describe("listing topics", () => {
  const driver = new Driver();
  driver.apply(...["b/2", "a", "b/10", "b", "c", "b/1", "B", "é"].map(create));

  it.each([
    ["all", "", null, ["B", "a", "b", "b/1", "b/10", "b/2", "c", "é"]],
    ["by prefix", "b/", null, ["b/1", "b/10", "b/2"]],
    ["after a name", "", "b/1", ["b/10", "b/2", "c", "é"]],
    ["after a name that is not there", "", "b/11", ["b/2", "c", "é"]],
    ["by prefix after a name", "b/", "b/1", ["b/10", "b/2"]],
    ["by prefix, after a name that sorts before the prefix", "b/", "a", ["b/1", "b/10", "b/2"]],
    ["by prefix, after a name that sorts after all matches", "b/", "c", []],
    ["by prefix after the prefix itself", "b", "b", ["b/1", "b/10", "b/2"]],
    ["none for an unknown prefix", "x", null, []],
    ["none after the last name", "", "é", []],
  ])("returns the sorted names: %s", (_, prefix, after, expected) => {
    expect(names(driver, prefix, after)).toEqual(expected);
  });

  it("stops at the limit", () => {
    expect(names(driver, "b", null, 2)).toEqual(["b", "b/1"]);
    expect(names(driver, "b", null, 0)).toEqual([]);
  });

  it("holds no reference to topics that are added and removed between listings", async () => {
    const list = new TopicList();
    const pass = (id: number): WeakRef<Topic> => {
      const ref = { id, name: `t${id}` };
      const fields = { createdAtMs: 0, retention: {}, nextOffset: 0, newestPosition: 0, isNamed: false };
      const topic = { ...ref, ref, ...fields, user: "", writtenAtMs: 0, reliablePosition: null };
      list.add(topic);
      list.remove(topic);
      return new WeakRef(topic);
    };
    const passed = Array.from({ length: 100 }, (_, id) => pass(id));
    // A WeakRef keeps its target alive until the end of the current event loop turn.
    await new Promise((resolve) => setImmediate(resolve));
    collect();
    expect(passed.filter((topic) => topic.deref() !== undefined)).toEqual([]);
    expect(list.page("", null, 10)).toEqual([]);
  });

  it("equals the sorted names after any sequence of creations and deletions", async () => {
    const name = fc.constantFrom("a", "a/b", "ab", "b", "b/a", "c");
    const step = fc.record({ name, isRemoved: fc.boolean(), isListed: fc.boolean() });
    await fc.assert(
      fc.property(fc.array(step), fc.constantFrom("", "a", "b/"), fc.option(name), (steps, prefix, after) => {
        const machine = new Driver();
        const alive = new Set<string>();
        for (const step of steps) {
          machine.apply(step.isRemoved ? remove(step.name) : create(step.name));
          if (step.isRemoved) alive.delete(step.name);
          else alive.add(step.name);
          if (step.isListed) expect(names(machine, "", null)).toEqual([...alive].sort());
        }
        const expected = [...alive]
          .sort()
          .filter((it) => it.startsWith(prefix) && (after === null || it > after));
        expect(names(machine, prefix, after)).toEqual(expected);
      }),
    );
  });
});
