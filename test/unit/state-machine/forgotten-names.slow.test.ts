import { expect, it } from "vitest";
import { ForgottenNames } from "../../../src/state-machine/topics/forgotten-names.ts";

it("the name hashes of long-removed topics use bounded memory, and the oldest are dropped", () => {
  const forgotten = new ForgottenNames();
  for (let nth = 1; nth <= 1_400_000; nth += 1) forgotten.add(`answers/${nth}`, nth);
  expect(forgotten.outsideBytes).toBeLessThanOrEqual(10 * 2 ** 20);
  const found = [1, 700_000, 1_400_000].map((nth) => forgotten.positionOf(`answers/${nth}`));
  expect(found).toEqual([0, 700_000, 1_400_000]);
});
