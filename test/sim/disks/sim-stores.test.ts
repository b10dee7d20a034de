/** Tests that the simulator can compute the disk contents after a crash, even if the process died while waiting for something. */
import { expect, test } from "vitest";
import { Chance } from "../world/chance.ts";
import { Scope } from "../world/event-queue.ts";
import { emptyImages, SimDisk } from "./sim-disk.ts";
import { SimStateStore } from "./sim-stores.ts";

test("a crash while a snapshot is still being read leaves none of that snapshot on disk", async () => {
  const disk = new SimDisk(emptyImages(), new Scope(), async () => undefined);
  const never = new Promise<never>(() => undefined);
  const chunks = async function* (): AsyncGenerator<{ key: string; value: Uint8Array }[]> {
    yield [{ key: "a", value: new Uint8Array(1) }];
    await never;
  };
  void new SimStateStore(disk).replace(chunks());
  await new Promise((resolve) => setImmediate(resolve));
  for (let seed = 1; seed <= 8; seed += 1) {
    const { state } = await disk.afterCrash(new Chance(seed), false);
    expect(state.entries.size).toBe(0);
  }
});

test("a crash can complete a write in progress, but not one that the crashed process begins afterwards", async () => {
  const scope = new Scope();
  const disk = new SimDisk(emptyImages(), scope, () => new Promise(() => undefined));
  const completed = new Set();
  void disk.write(() => void completed.add("before"));
  scope.alive = false;
  void disk.write(() => void completed.add("after"));
  for (let seed = 1; seed <= 8; seed += 1) await disk.afterCrash(new Chance(seed), false);
  expect([...completed]).toEqual(["before"]);
});
