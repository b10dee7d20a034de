/** Compares the table of in-flight QoS 1 and 2 messages with a plain `Map`. */
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { ExchangeTable, LIVE, Stage } from "../../../../src/protocols/mqtt/delivery/exchange-table.ts";
import { ManualClock } from "../../../support/manual-clock.ts";

const id = fc.oneof(
  fc.integer({ min: 1, max: 40 }),
  fc.integer({ min: 65_500, max: 65_535 }),
  fc.constant(16_384),
);
const step = fc.oneof(
  fc.record({ kind: fc.constant("open" as const), id, source: fc.constantFrom(LIVE, 3, 4) }),
  fc.record({ kind: fc.constant("settle" as const), id }),
  fc.record({ kind: fc.constant("remove" as const), id }),
);

it("the table of in-flight messages matches a simple model after any sequence of operations", async () => {
  await fc.assert(
    fc.property(fc.array(step, { maxLength: 300 }), (steps) => {
      const exchanges = new ExchangeTable(10, new ManualClock());
      const model = new Map<number, { position: number; source: number; stage: Stage; bytes: number }>();
      for (const [index, each] of steps.entries()) {
        const slot = exchanges.find(each.id);
        const known = model.get(each.id);
        expect(slot >= 0).toBe(known !== undefined);
        if (each.kind === "open") {
          const bytes = 100 + index;
          const { id: packetId, source } = each;
          const opened =
            source === LIVE
              ? exchanges.openLive(packetId, index, Stage.AwaitsPuback, bytes)
              : exchanges.open(
                  { source, position: index, packetId, qos: 1, subscriptionId: 7, received: false },
                  Stage.Unsent,
                );
          if (opened && source !== LIVE) exchanges.sent(packetId, bytes);
          expect(opened).toBe(known === undefined);
          if (!opened) continue;
          model.set(each.id, { position: index, source: each.source, stage: Stage.AwaitsPuback, bytes });
        } else if (known === undefined) continue;
        else if (each.kind === "remove") {
          exchanges.remove(slot);
          model.delete(each.id);
        } else if (known.stage !== Stage.Done) {
          exchanges.advance(slot, Stage.Done);
          known.stage = Stage.Done;
          known.bytes = 0;
        }
        const inWindow = [...model.values()].filter(({ stage }) => stage !== Stage.Done).length;
        expect([exchanges.size, exchanges.free]).toEqual([model.size, 10 - inWindow]);
        const unackedBytes = [...model.values()].reduce((sum, { bytes }) => sum + bytes, 0);
        expect(exchanges.unackedBytes).toBe(unackedBytes);
      }
      const open = [...exchanges.openBySource().values()].flat().map(({ packetId }) => packetId);
      expect(open.sort()).toEqual(
        [...model.keys()].filter((it) => model.get(it)?.stage !== Stage.Done).sort(),
      );
      for (const [each, { position, source, stage }] of model) {
        const slot = exchanges.find(each);
        expect([exchanges.positionAt(slot), exchanges.sourceAt(slot), exchanges.stageAt(slot)]).toEqual([
          position,
          source,
          stage,
        ]);
      }
    }),
  );
});

it("the table of in-flight messages releases its memory once it is empty and idle after a burst", () => {
  const clock = new ManualClock();
  const table = new ExchangeTable(1_024, clock);
  const burst = (): void => {
    for (let packetId = 1; packetId <= 1_024; packetId += 1)
      table.openLive(packetId, packetId, Stage.AwaitsPuback, 1);
    for (let packetId = 1; packetId <= 1_024; packetId += 1) table.remove(table.find(packetId));
  };
  burst();
  table.openLive(7, 2_000, Stage.AwaitsPuback, 1);
  clock.advance(5_000);
  expect([table.capacity, table.positionAt(table.find(7))]).toEqual([1_024, 2_000]);
  table.remove(table.find(7));
  clock.advance(5_000);
  expect([table.capacity, clock.nextTimerMs]).toEqual([0, null]);
  burst();
  expect([table.capacity, table.size]).toEqual([1_024, 0]);
  table.close();
  expect(clock.nextTimerMs).toBeNull();
});

it("the table of in-flight messages never has an entry for packet id 0", () => {
  const exchanges = new ExchangeTable(10, new ManualClock());
  expect(exchanges.find(0)).toBe(-1);
  exchanges.openLive(1, 1, Stage.AwaitsPuback, 0);
  expect(exchanges.find(0)).toBe(-1);
});
