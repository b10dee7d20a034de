/** Tests the order of a client's queued writes, and the limits on how many may wait. */
import { expect, it, vi } from "vitest";
import { queueFull, WAITING_MAX, WriteOrder } from "../../../clients/js/src/write-order.js";

it.each([
  ["writes", WAITING_MAX, 0],
  ["bytes", 2, 128 * 1_024 * 1_024],
])("the number of queued %s is limited per user and topic", (_, count, bytes) => {
  const order = new WriteOrder(vi.fn(), {});
  const add = (user: string, name: string) => {
    const { write } = order.enter([name], {}, {});
    write.setUser(user);
    order.reserve(write, bytes);
    return write;
  };
  const [first] = Array.from({ length: count }, () => add("ana", "full"));
  expect(() => add("ana", "full")).toThrow(queueFull());
  expect(() => [add("ana", "free"), add("bia", "full")]).not.toThrow();
  first?.end();
  expect(() => add("ana", "full")).not.toThrow();
});

it("a write that may run concurrently still waits for all earlier ordered writes to finish", () => {
  const order = new WriteOrder(vi.fn(), {});
  const writes = [false, true, false, true, true].map(
    (isConcurrent) => order.enter(["a"], { isConcurrent }, {}).write,
  );
  writes[2]!.end();
  expect(writes[4]!.mustWait).toBe(true);
  writes[0]!.end();
  expect(writes[4]!.mustWait).toBe(false);
});
