/** Tests that hanging DNS lookups occupy only one thread, and delay as few other lookups as possible. */
import { setImmediate as turn } from "node:timers/promises";
import { expect, it } from "vitest";
import { oneAtATime } from "../../../src/base/runtime/resolver.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function stage() {
  const clock = new ManualClock();
  const begun: string[] = [];
  const open: ((address: string | Error) => void)[] = [];
  const resolve = oneAtATime((name) => {
    begun.push(name);
    return new Promise((found, failed) =>
      open.push((it) => (it instanceof Error ? failed(it) : found([it]))),
    );
  }, clock);
  const answer = async (address: string | Error, afterMs = 0): Promise<void> => {
    await turn();
    expect(open).toHaveLength(1);
    clock.advance(afterMs);
    open.pop()?.(address);
    await turn();
  };
  const ask = (name: string, isUrgent = false) =>
    resolve(name, isUrgent).then(String, (error: Error) => error.message);
  return { clock, begun, ask, answer };
}

it("DNS lookups run one at a time, and concurrent requests for the same name share one lookup", async () => {
  const { begun, ask, answer } = stage();
  const asked = Promise.all(["a", "b", "a", "c", "b"].map((name) => ask(name)));
  for (const address of ["10.0.0.1", new Error("none"), "10.0.0.3"]) await answer(address);
  expect(await asked).toEqual(["10.0.0.1", "none", "10.0.0.1", "10.0.0.3", "none"]);
  expect(begun).toEqual(["a", "b", "c"]);
});

it("while a DNS lookup hangs, another known name resolves from the cache", async () => {
  const { clock, ask, answer } = stage();
  await Promise.all([ask("a"), answer("10.0.0.1")]);
  void ask("hangs");
  const meanwhile = ask("a");
  clock.advance(1_000);
  expect(await meanwhile).toBe("10.0.0.1");
  await answer(new Error("late"));
  const later = ask("a");
  await answer("10.0.0.2");
  expect(await later).toBe("10.0.0.2");
});

it("a name whose last DNS lookup hung goes to the back of the queue", async () => {
  const { begun, ask, answer } = stage();
  await Promise.all([ask("hangs"), answer(new Error("late"), 10_000)]);
  for (const name of ["a", "hangs", "b"]) void ask(name);
  for (let left = 3; left > 0; left -= 1) await answer("10.0.0.1");
  expect(begun).toEqual(["hangs", "a", "b", "hangs"]);
});

it("an urgent DNS lookup goes to the front of the queue, unless the last lookup of that name hung", async () => {
  const { begun, ask, answer } = stage();
  await Promise.all([ask("hangs", true), answer(new Error("late"), 10_000)]);
  for (const name of ["a", "b", "c"]) void ask(name);
  for (const name of ["hangs", "login"]) void ask(name, true);
  for (let left = 5; left > 0; left -= 1) await answer("10.0.0.1");
  expect(begun).toEqual(["hangs", "a", "login", "b", "c", "hangs"]);
});
