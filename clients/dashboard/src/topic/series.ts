/** The points of a chart, kept up to date: the node sums the whole range once, and then only the last step. It has no I/O of its own. */

import type * as Api from "../answers.js";
import { RANGES, type Range, stepFor } from "../ranges.js";

export type Point = Api.Series["points"][number];

export interface Span {
  readonly sinceMs: number;
  readonly beforeMs: number;
  readonly stepMs: number;
}

export interface Charted extends Span {
  /** Oldest first. A step without a value has none. */
  readonly points: readonly Point[];
}

export interface SeriesSource {
  points(span: Span): Promise<readonly Point[]>;
  /** The time of the oldest kept message. */
  oldestMs(): Promise<number | undefined>;
}

/** After this time the whole range is read again, so that the chart loses what retention has removed. */
const RENEW_MS = 600_000;

/** Its looks must not run at the same time. */
export class Series {
  readonly #source: SeriesSource;
  readonly #range: Range;
  #oldestMs = 0;
  #renewedMs = Number.NEGATIVE_INFINITY;
  #held: (Charted & { readonly newestId: string; readonly newestMs: number }) | null = null;

  constructor(source: SeriesSource, range: Range) {
    this.#source = source;
    this.#range = range;
  }

  /** `nowMs` is the node's time, since a browser's clock may be wrong. */
  async look(newest: { readonly id: string; readonly timestamp: number }, nowMs: number): Promise<Charted> {
    if (nowMs - this.#renewedMs >= RENEW_MS) {
      if (this.#range === "all") this.#oldestMs = (await this.#source.oldestMs()) ?? newest.timestamp;
      this.#renewedMs = nowMs;
      this.#held = null;
    }
    const span = this.#spanOf(newest.timestamp, nowMs);
    const held = this.#held?.stepMs === span.stepMs ? this.#held : null;
    // The same object saves drawing it again.
    if (held?.newestId === newest.id && held.sinceMs === span.sinceMs) return held;
    let points = held?.points.filter(({ time }) => time >= span.sinceMs) ?? [];
    if (held?.newestId !== newest.id) {
      const readMs = Math.min(held?.newestMs ?? 0, newest.timestamp);
      const sinceMs = Math.max(span.sinceMs, readMs - (readMs % span.stepMs));
      const fresh = await this.#source.points({ ...span, sinceMs });
      points = [...points.filter(({ time }) => time < sinceMs), ...fresh];
    }
    this.#held = { ...span, points, newestId: newest.id, newestMs: newest.timestamp };
    return this.#held;
  }

  /** "All" ends at the newest message, or a short history would shrink to a dot once its device is silent. */
  #spanOf(newestMs: number, nowMs: number): Span {
    const isAll = this.#range === "all";
    const endMs = isAll ? newestMs : Math.max(newestMs, nowMs);
    const startMs = isAll ? Math.min(this.#oldestMs, endMs) : Math.max(0, endMs - RANGES[this.#range].ms);
    const stepMs = stepFor(endMs - startMs);
    return { sinceMs: startMs - (startMs % stepMs), beforeMs: endMs + 1, stepMs };
  }
}
