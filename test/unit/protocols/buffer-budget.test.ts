/** Tests which connections are closed when their buffers exceed the shared memory limit, and how a send queue writes. */

import { Writable } from "node:stream";
import { setImmediate as nextTurn } from "node:timers/promises";
import * as fc from "fast-check";
import { expect, it } from "vitest";
import { BufferPool } from "../../../src/base/limits/buffer-pool.ts";
import { BufferAccount, BufferBudget } from "../../../src/protocols/buffer-budget.ts";
import { SendQueue } from "../../../src/protocols/send-queue.ts";
import { ManualClock } from "../../support/manual-clock.ts";

function budgetOf(bytesMax: number) {
  const clock = new ManualClock();
  const budget = new BufferBudget(clock, new BufferPool(bytesMax));
  const evicted: string[] = [];
  /** Simulates a connection that buffers `bytes`. The first word of `name` is its user. */
  function hold(name: string, bytes: number): BufferAccount {
    const account = new BufferAccount({ evict: () => void evicted.push(name) });
    account.user = name.split(" ")[0]!;
    budget.add(account, bytes);
    budget.enforce();
    return account;
  }
  return { clock, budget, evicted, hold };
}

it.each<[string, Record<string, number>, string]>([
  ["a user's newest connection", { "a 1": 50, "a 2": 30, "a 3": 30 }, "a 3"],
  ["the newest connection if no user dominates", { "a 1": 50, "b 1": 30, "c 1": 30 }, "c 1"],
  ["a connection of the user that buffers most", { "a 1": 40, "a 2": 40, "b 1": 40 }, "a 2"],
  ["an older connection rather than one that buffers little", { "a 1": 50, "a 2": 50, "a 3": 1 }, "a 2"],
])("when connection buffers exceed their shared memory limit, the node closes %s", (_, holders, expected) => {
  const { evicted, hold } = budgetOf(100);
  for (const [name, bytes] of Object.entries(holders)) hold(name, bytes);
  expect(evicted).toEqual([expected]);
});

it("at the buffer memory limit, a stalled connection is closed before one that is making progress", () => {
  const { clock, budget, evicted, hold } = budgetOf(100);
  const trickling = hold("a 1", 40);
  const moving = hold("a 2", 40);
  clock.advance(31_000);
  budget.transferred(trickling, 10);
  budget.transferred(moving, 20_000);
  hold("a 3", 40);
  budget.add(trickling, -40);
  budget.close(trickling);
  expect([evicted, budget.bytes]).toEqual([["a 1"], 80]);
});

it("a connection's send queue writes all its data in order before it ends, and then releases its memory", async () => {
  const source = Buffer.alloc(700_000, "abcdefghijk");
  const steps = fc.array(fc.constantFrom(0, 0, 10, 5_000, 70_000, 600_000), { maxLength: 8 });
  const property = fc.property(steps, fc.boolean(), fc.boolean(), async (sizes, isTight, isEncrypted) => {
    const { budget, hold } = budgetOf(1e8);
    const otherBytes = isTight ? 5e7 : 0;
    hold("other", otherBytes);
    const received: Buffer[] = [];
    const stream = new Writable({
      write(chunk, _encoding, done) {
        if (received.push(chunk) % 3 === 0) done();
        else setImmediate(done);
      },
    });
    let isBlocked = false;
    const onDrain = (): void => {
      isBlocked = false;
    };
    const queue = new SendQueue({ stream, budget, account: hold("a", 0), isEncrypted, onDrain });
    queue.open();
    const sent = sizes.map((size, index) => source.subarray(index, index + size));
    for (const bytes of sent) {
      if (bytes.length === 0) await nextTurn();
      else isBlocked = !queue.write(bytes);
      if (isTight) expect(stream.writableLength).toBeLessThanOrEqual(32_768);
    }
    while (queue.backlogBytes > 0) await nextTurn();
    await nextTurn();
    expect(isBlocked).toBe(false);
    queue.write(source);
    await new Promise((resolve) => queue.whenFlushed(() => stream.end(resolve)));
    expect(Buffer.concat(received).equals(Buffer.concat([...sent, source]))).toBe(true);
    expect(budget.bytes).toBe(otherBytes);
  });
  await fc.assert(property, { seed: 1, numRuns: 60 });
});
