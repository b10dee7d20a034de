/** Tests the progress messages that a node logs while it catches up with the cluster. */
import { expect, test, vi } from "vitest";
import type { MemberCatchUp } from "../../../cluster/catch-ups.ts";
import { CatchUpWatch } from "../../../src/replica/watches/catch-up-watch.ts";
import { ManualClock } from "../../support/manual-clock.ts";

test("a node that is catching up logs its progress every five seconds, until a leader confirms that it is done", async () => {
  const [clock, matches, lines] = [new ManualClock(), vi.fn(), [] as string[]];
  const watch = new CatchUpWatch({ matches }, "2", { info: (_facts, text) => lines.push(text) });
  const report = (catchUp?: MemberCatchUp) => new Map([["2", { matchIndex: 5, alive: true, catchUp }]]);
  const pass = async (ms: number): Promise<void> => {
    clock.advance(ms);
    await new Promise(setImmediate);
  };
  watch.start(clock);
  matches.mockResolvedValue(report({ by: "log", bytesLeft: 2 ** 20, bytesTotal: 2 ** 22, secondsLeft: 3 }));
  await pass(6_000);
  expect(watch.addTo("waiting")).toBe("waiting: 1MiB of 4MiB left by log, about 3 s");
  matches.mockRejectedValue(new Error("no leader"));
  await pass(1_000);
  expect(lines).toEqual(Array(2).fill("catching up: 1MiB of 4MiB left by log, about 3 s"));
  matches.mockResolvedValue(report());
  await pass(2_000);
  expect([...lines.slice(2), watch.addTo("waiting")]).toEqual(["caught up", "waiting"]);
});
