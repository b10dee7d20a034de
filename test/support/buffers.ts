/** Creates the buffers that the protocol servers of a node share. */
import { BufferPool } from "../../src/base/limits/buffer-pool.ts";
import type { Clock } from "../../src/base/runtime/clock.ts";
import { BufferBudget } from "../../src/protocols/buffer-budget.ts";
import { TransferQueue } from "../../src/protocols/transfer-queue.ts";

export function buffersOf(clock: Clock, pool = new BufferPool()) {
  return { buffers: new BufferBudget(clock, pool), transfers: new TransferQueue(clock, pool) };
}
