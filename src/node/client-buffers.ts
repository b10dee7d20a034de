/** Creates the two users of the pool of buffers that all protocol servers share, and their metrics. */
import { systemClock } from "../base/runtime/clock.ts";
import { BufferBudget } from "../protocols/buffer-budget.ts";
import { TransferQueue } from "../protocols/transfer-queue.ts";
import type { FrontParts } from "./ports.ts";

export function clientBuffers({ metrics, pool }: FrontParts): {
  readonly buffers: BufferBudget;
  readonly transfers: TransferQueue;
} {
  const buffers = new BufferBudget(systemClock, pool);
  const transfers = new TransferQueue(systemClock, pool);
  metrics.gauge(
    "buffers_used_bytes",
    "Unsent output and unhandled input of connections, including the memory reserved for large MQTT packets",
    () => buffers.bytes + transfers.bytes.packet,
  );
  metrics.gauge(
    "buffers_limit_bytes",
    "Size of the pool that connections, request bodies, responses and uncommitted commands share",
    () => pool.bytesMax,
  );
  metrics.gauge(
    "buffers_upload_bytes",
    "Memory reserved for large HTTP request bodies that are being received, or wait to be handled",
    () => transfers.bytes.body,
  );
  metrics.gauge(
    "buffers_response_bytes",
    "Size of the large HTTP responses that are being built, or that clients have not read yet",
    () => transfers.bytes.response,
  );
  return { buffers, transfers };
}
