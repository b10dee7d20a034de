/** Tests that a page of retained messages shows one consistent state, although other work runs while it is collected. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { MessageReader, type MessageReaderOptions } from "../../../src/replica/reading/message-reader.ts";
import type { Command } from "../../../src/state-machine/command.ts";
import { FilterSet } from "../../../src/topics/filter-set.ts";
import { publishOf } from "../commands/arbitrary-command.ts";
import { started } from "../consumers/script.ts";
import type { Driver } from "../state-machine/driver.ts";

const retain = (topic: string, text: string, expiresAtMs = 0): Command =>
  publishOf(topic, text, {}, { retain: true, expiresAtMs });

/** Reads a page, and calls `meanwhile` at each point where the reader could let other work go on. */
async function read(
  driver: Driver,
  filters: readonly string[],
  meanwhile: () => unknown,
  { after = null as string | null, limit = 100, historyBytesMax = 1e6 } = {},
) {
  const reader = new MessageReader({
    replica: driver,
    scheduler: { isDue: () => true, nextTurn: async () => void meanwhile() },
    nowMs: () => driver.timeMs,
    historyBytesMax,
  } as unknown as MessageReaderOptions);
  const set = new FilterSet(filters.map((filter) => ({ filter, qos: 0 })));
  const { messages, hasMore } = await reader.retainedPage({ filters: set, after, limit });
  return { values: messages.map(({ topic, payload }) => `${topic.name}=${Buffer.from(payload)}`), hasMore };
}

it("a page of retained messages does not show writes that are applied while it is read", async () => {
  const driver = started();
  driver.apply(retain("x", "1"), retain("z", "1"));
  const { values } = await read(driver, ["x", "z"], () => driver.apply(retain("x", "2"), retain("z", "")));
  expect(values).toEqual(["x=1", "z=1"]);
});

it("a page of retained messages is read again when a snapshot replaces the state", async () => {
  const driver = started();
  driver.apply(retain("x", "1"), retain("z", "1"));
  const changes = [
    () => {
      driver.checkpoint();
      driver.restart();
      driver.apply(retain("x", "2"), retain("z", "2"));
    },
  ];
  expect((await read(driver, ["x", "z"], () => changes.pop()?.())).values).toEqual(["x=2", "z=2"]);
});

it("a page of retained messages is the same with and without concurrent changes", async () => {
  const name = fc.constantFrom("a/1", "a/2", "b", "c/1", "c/2", "d", "other");
  const changes = fc.array(
    fc.oneof(
      fc.tuple(name, fc.stringMatching(/^[a-z]{0,3}$/), fc.constantFrom(0, 0, 1)).map((it) => retain(...it)),
      name.map((topic): Command => ({ kind: "delete-topic", topic })),
    ),
    { minLength: 1, maxLength: 12 },
  );
  const options = fc.record({
    after: fc.option(name),
    limit: fc.integer({ min: 1, max: 7 }),
    historyBytesMax: fc.integer({ min: 1, max: 20 }),
  });
  const filters = ["a/#", "b", "c/+", "d"];
  await fc.assert(
    fc.property(changes, fc.array(changes), options, async (before, steps, options) => {
      const driver = started();
      driver.apply(...before);
      const calm = await read(driver, filters, () => undefined, options);
      const left = [...steps];
      expect(await read(driver, filters, () => driver.apply(...(left.pop() ?? [])), options)).toEqual(calm);
    }),
    { seed: 1, numRuns: 500 },
  );
});
