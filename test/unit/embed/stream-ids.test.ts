/** Tests the event ids that an embedding application issues, without starting a broker. */
import { createHash } from "node:crypto";
import { expect, it } from "vitest";
import { IdOrder } from "../../../src/embed/streams/id-order.ts";
import { digestOf, membershipTest } from "../../../src/embed/streams/set-digest.ts";

const hashes = (seed: string, length: number): number[] =>
  Array.from({ length }, (_, n) => createHash("sha256").update(`${seed} ${n}`).digest().readInt32BE());

it.each([0, 1, 16, 17, 200])(
  "an event id's filter digest identifies %i unchanged filters, unless too many other filters changed",
  (count) => {
    for (const removed of [0, 1, 8, 16, 17, 100])
      for (const added of [0, 1, 2, 8, 9, 15, 16, 17, 18, 100]) {
        const all = hashes(`${count} ${removed} ${added}`, removed + count + added);
        const wasMember = membershipTest(digestOf(all.slice(0, removed + count)), all.slice(removed));
        const isKnown = removed + count <= 16 || removed + added <= 16;
        expect(wasMember && all.filter(wasMember)).toEqual(
          isKnown ? all.slice(0, removed + count) : undefined,
        );
      }
  },
);

it("an event id from before a restore is ordered before newer ids, whatever its position", () => {
  const order = new IdOrder("400-0-next");
  expect(order.atLeast("999-0-past", "320-0-next")).toBe("320-0-next");
  expect(order.atLeast("1-0-next", "200-0-past")).toBe("200-0-past");
  expect(order.atLeast("320-0-next", "200-0-past")).toBe("320-0-next");
  expect(order.first(["320-0-next", "999-0-past"])).toBe("999-0-past");
});
