/**
 * Finds the consumers that have work but finish none of it. The replicated state counts finished jobs without
 * recording when they were finished, so each process watches those counts, from its own start.
 */
import type { Clock } from "../../../base/runtime/clock.ts";
import { type Consumer, isBridgeDestination } from "../../../state-machine/consumers/consumer-view.ts";
import type { Machine } from "../../../state-machine/machine.ts";
import { MINUTE_MS } from "./problems.ts";

export const STALLED_MS = 15 * MINUTE_MS;

interface StalledConsumersSources {
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly machine: () => Pick<Machine, "consumers" | "timeMs">;
}

/** A consumer that is paused, unauthorized or down has a problem of its own, which says why it stands still. */
function shouldProgress(consumer: Consumer): boolean {
  const { isPaused, isUnauthorized, downSinceMs } = consumer;
  return hasWork(consumer) && !isPaused && !isUnauthorized && downSinceMs === 0;
}

/**
 * The jobs that a webhook has leased do not count as work. Their requests end by a timeout, or they are
 * notifications that wait on purpose because an alarm is flapping.
 */
function hasWork({ size, backlog, open, settings: { destination } }: Consumer): boolean {
  const isWebhook = destination !== "" && !isBridgeDestination(destination);
  return backlog !== null || size > (isWebhook ? open.size : 0);
}

export class StalledConsumers {
  readonly #sources: StalledConsumersSources;
  /** For each consumer with work, by its number: how many jobs it has finished, and since when. */
  #progress = new Map<number, { readonly done: number; readonly sinceMs: number }>();
  #seenTimeMs: number | null = null;

  constructor(sources: StalledConsumersSources) {
    this.#sources = sources;
  }

  /** Samples the consumers' progress. It does nothing unless a log entry was applied since the last call. */
  step(): void {
    const { consumers, timeMs } = this.#sources.machine();
    if (timeMs === this.#seenTimeMs) return;
    this.#seenTimeMs = timeMs;
    const before = this.#progress;
    const sinceMs = this.#sources.clock.monotonicMs();
    this.#progress = new Map();
    for (const consumer of consumers.all()) {
      if (!shouldProgress(consumer)) continue;
      const { done } = consumer.counts;
      const known = before.get(consumer.number);
      this.#progress.set(consumer.number, known?.done === done ? known : { done, sinceMs });
    }
  }

  has(consumer: Consumer): boolean {
    const known = this.#progress.get(consumer.number);
    if (known?.done !== consumer.counts.done || !shouldProgress(consumer)) return false;
    return this.#sources.clock.monotonicMs() - known.sinceMs > STALLED_MS;
  }
}
