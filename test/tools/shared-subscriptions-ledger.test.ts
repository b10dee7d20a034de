/** Tests that the campaign `shared-subscriptions` notices readings that reach its workers out of order. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, it } from "vitest";
import { Ledger } from "../../load/campaigns/shared-subscriptions/ledger.ts";
import { testDirectory } from "../support/cleanup.ts";

it.each([
  ["accepts repeated readings", [1, 2, 1, 2, 3], []],
  ["accepts that the bad reading is missing", [1, 2, 3, 5], []],
  ["reports a reading that overtakes another", [1, 3, 2], ["worker got 3 of truck after 1"]],
])("the ledger %s", (_, numbers, expected) => {
  const file = join(testDirectory("ledger"), "arrivals.txt");
  writeFileSync(file, numbers.map((number) => `worker truck ${number}\n`).join(""));
  const reports: string[] = [];
  const ledger = new Ledger(file, { topic: "truck", number: 4 }, (_kind, detail) => reports.push(detail));
  ledger.update();
  ledger.close();
  expect(reports).toEqual(expected);
});
