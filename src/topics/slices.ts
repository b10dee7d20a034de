/**
 * Caches the remainder of a batch of messages from a given position on. Subscribers whose cursors are at the
 * same point within a batch thus get the same object, which is encoded only once. The cache is cleared
 * whenever delivery returns to the event loop.
 */
import type { DeliveryBatch } from "./subscriber.ts";

export class Slices {
  readonly #parts = new Map<DeliveryBatch, Map<number, DeliveryBatch>>();

  /**
   * Returns the part of the batch above `after` and up to `through`, or the batch itself if that is all of
   * it.
   */
  of(batch: DeliveryBatch, after: number, through: number): DeliveryBatch {
    if (through < batch.through) return batch.part(after, through);
    const first = batch.messages[0];
    if (first === undefined || first.position > after) return batch;
    let parts = this.#parts.get(batch);
    if (parts === undefined) {
      parts = new Map();
      this.#parts.set(batch, parts);
    }
    let part = parts.get(after);
    if (part === undefined) {
      part = batch.part(after, batch.through);
      parts.set(after, part);
    }
    return part;
  }

  clear(): void {
    if (this.#parts.size > 0) this.#parts.clear();
  }
}
