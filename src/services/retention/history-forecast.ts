/** Tells how much history a member has, and how long its size limit lasts at the present publish rate. */

import { DAY_MS } from "../../../common/units.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { ordinaryCapacity } from "../../store/messages/memory/account.ts";
import type { HistoryStats, RetentionLimits, RetentionStore } from "../../store/retention-store.ts";
import type { HistoryView } from "./control.ts";

export interface HistoryForecastOptions {
  readonly store: Pick<RetentionStore, "history" | "bytes" | "held">;
  /** A clock that shows log time, as the timestamps of messages do. */
  readonly clock: Pick<Clock, "nowMs" | "monotonicMs">;
  /** Returns the position of the newest message. */
  readonly head: () => number;
}

/** The rate is averaged over the last day, or the time since startup, from samples that are an hour apart. */
const SAMPLE_PERIOD_MS = 3_600_000;
/** The rate counts as unknown for this long after startup. */
const RATE_SPAN_MS_MIN = 5_000;

export class HistoryForecast {
  readonly #options: HistoryForecastOptions;
  /** The disk bytes that messages have added since startup, up to the position `#countedThrough`. */
  #addedBytes = 0;
  #countedThrough: number | null = null;
  /** Earlier values of `#addedBytes`, oldest first. */
  readonly #samples: { readonly atMs: number; readonly addedBytes: number }[] = [];

  constructor(options: HistoryForecastOptions) {
    this.#options = options;
  }

  /** Counts the new messages. Call it after each run of retention, so that none is evicted uncounted. */
  async measure(): Promise<HistoryStats> {
    const { store, clock, head } = this.#options;
    const through = head();
    const after = this.#countedThrough ?? through;
    this.#countedThrough = through;
    const stats = await store.history(after, through);
    this.#addedBytes += stats.addedBytes;
    const atMs = clock.monotonicMs();
    if (atMs - (this.#samples.at(-1)?.atMs ?? Number.NEGATIVE_INFINITY) >= SAMPLE_PERIOD_MS)
      this.#samples.push({ atMs, addedBytes: this.#addedBytes });
    while (atMs - (this.#samples[0]?.atMs ?? atMs) > DAY_MS) this.#samples.shift();
    return stats;
  }

  /** `limits` are those of a run of retention now. `ageMs` is the node's age limit, which may be Infinity. */
  async view(
    { bytesMax, capacities }: Pick<RetentionLimits, "bytesMax" | "capacities">,
    ageMs: number,
  ): Promise<HistoryView> {
    const { store, clock } = this.#options;
    const { used, oldestMs } = await this.measure();
    const limitBytes = Math.floor(
      capacities ? Math.min(bytesMax, capacities(used).ordinary) : ordinaryCapacity(bytesMax, used.protected),
    );
    const bytesPerMs = this.#bytesPerMs();
    const fills = bytesPerMs !== null && bytesPerMs > 0 && bytesPerMs * ageMs > limitBytes;
    return {
      storedBytes: store.bytes(),
      usedBytes: used.ordinary,
      limitBytes,
      isShortOfSpace: capacities !== undefined && limitBytes < bytesMax,
      reachMs: Number.isFinite(oldestMs) ? whole(clock.nowMs() - oldestMs) : null,
      bytesPerDay: bytesPerMs === null ? null : whole(bytesPerMs * DAY_MS),
      fullInMs: fills ? whole((limitBytes - used.ordinary) / bytesPerMs) : null,
      limitReachMs: fills ? whole(limitBytes / bytesPerMs) : null,
    };
  }

  #bytesPerMs(): number | null {
    const [first] = this.#samples;
    const spanMs = first === undefined ? 0 : this.#options.clock.monotonicMs() - first.atMs;
    return spanMs < RATE_SPAN_MS_MIN ? null : (this.#addedBytes - (first?.addedBytes ?? 0)) / spanMs;
  }
}

/** Rounds to an integer that is not negative and that JSON carries exactly. */
function whole(value: number): number {
  return Math.min(Math.max(0, Math.round(value)), Number.MAX_SAFE_INTEGER);
}
