/** Creates the buffers that the protocol servers of a node share. */
import { BufferPool } from "../../src/base/limits/buffer-pool.js";
import type { Clock } from "../../src/base/runtime/clock.js";
import { BufferBudget } from "../../src/protocols/buffer-budget.js";
import { TransferQueue } from "../../src/protocols/transfer-queue.js";

export function buffersOf(clock: Clock, pool = new BufferPool()) {
  return { buffers: new BufferBudget(clock, pool), transfers: new TransferQueue(clock, pool) };
}
