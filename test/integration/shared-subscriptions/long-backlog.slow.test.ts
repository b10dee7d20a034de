/** Tests on a whole node that the backlog of a shared subscription is not limited by a count. */
import { expect, it, vi } from "vitest";
import { Fleet, isInOrder } from "./fleet.ts";

it("110,000 readings wait for a worker, and arrive in order", { timeout: 180_000 }, async () => {
  const fleet = await Fleet.start();
  await fleet.offlineWorker("w");
  await fleet.publish([..."abcdefghij"], 110_000);
  expect(await fleet.group()).toMatchObject({ backlog: 110_000, drops: { total: 0 } });
  await fleet.worker("w");
  await vi.waitFor(() => expect(fleet.processed).toHaveLength(110_000), { timeout: 120_000 });
  expect([new Set(fleet.processed).size, isInOrder(fleet.processed)]).toEqual([110_000, true]);
});
