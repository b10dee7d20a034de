import { expect, it } from "vitest";
import { HistorySearches } from "../../../src/protocols/mqtt/history-searches.ts";

it("a long history search waits only for the same user's long searches, even if one fails", async () => {
  const lanes = new HistorySearches();
  const begun = new Map<string, (error: Error) => void>();
  const run = (user: string, last: number): Promise<number> =>
    lanes.run(user, last, () => new Promise((_, fail) => begun.set(`${user} ${last}`, fail)));
  const first = run("a", 1_000);
  for (const last of [2_000, 3_000, Number.POSITIVE_INFINITY, 1, 2, 3, 4]) void run("a", last);
  void run("b", 1_000);
  expect([...begun.keys()]).toEqual(["a 1000", "a Infinity", "a 1", "a 2", "a 3", "b 1000"]);
  begun.get("a 1000")!(new Error("EIO"));
  await expect(first).rejects.toThrow("EIO");
  await new Promise(setImmediate);
  expect([...begun.keys()].slice(6)).toEqual(["a 2000"]);
});
