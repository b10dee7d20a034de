/** Imports old readings into a topic's time series, without delivering them to any subscriber. */

import { checkOptions, refuse } from "../base/options.ts";
import { shaped } from "../base/shape.ts";
import { topicPath } from "../requests/address.ts";
import {
  awaitRemoval,
  CANCELLABLE,
  type Cancellable,
  PAGE_ROWS,
  paged,
  type Send,
  signalOf,
} from "../requests/managing.ts";
import type * as Wire from "../wire.ts";

export interface ImportedReading extends Wire.ImportedReading {}

export interface ImportResult extends Wire.ImportResult {}

export interface ImportedTopic extends Wire.ImportedTopic {}

export interface ImportOptions extends Cancellable {
  /**
   * What to do with values in a period for which the topic has live readings of the same field. They are
   * skipped by default, because a sum would count that period twice.
   */
  readonly overlap?: "skip" | "keep" | undefined;
}

const REQUEST_MAX = { readings: 5_000, characters: 384 * 1024 } as const;
/** The response timeout. It is long because the node may first have to read the topic's whole history. */
const IMPORT_MS_MAX = 300_000;

/** A replacer for `JSON.stringify` that rejects the numbers that it would silently turn into `null`. */
function finiteOnly(name: string, value: unknown): unknown {
  return typeof value === "number" && !Number.isFinite(value)
    ? refuse(`${name} is ${value}: give a finite number`)
    : value;
}

/** Serializes readings, and splits them into the lists for one request each. Yields at least one list. */
function* batchesOf(readings: readonly ImportedReading[]): Iterable<readonly string[]> {
  let batch: string[] = [];
  let characters = 0;
  for (const { time, value } of readings) {
    const text = JSON.stringify({ time, value }, finiteOnly);
    const isFull = batch.length === REQUEST_MAX.readings || characters + text.length > REQUEST_MAX.characters;
    if (isFull && batch.length > 0) {
      yield batch;
      batch = [];
      characters = 0;
    }
    batch.push(text);
    characters += text.length;
  }
  yield batch;
}

export class Imports {
  readonly #ask: Send;

  constructor(send: Send) {
    this.#ask = send;
  }

  /**
   * Adds readings to a topic's history, in as many requests as they need. The node skips each value whose
   * time and field it already has, so a failed call can be repeated. Readings sorted by time are fastest.
   */
  async add(
    topic: string,
    readings: readonly ImportedReading[],
    options: ImportOptions = {},
  ): Promise<ImportResult> {
    checkOptions("imports.add", options, { ...CANCELLABLE, overlap: "text" });
    let total: ImportResult = { readings: 0, added: 0, duplicates: 0, conflicts: 0, overlapping: 0 };
    for (const batch of batchesOf(readings)) {
      const response = await this.#ask({
        method: "POST",
        path: topicPath(topic, "/imported"),
        query: { overlap: options.overlap },
        headers: { "content-type": "application/json" },
        body: `{"readings":[${batch.join(",")}]}`,
        signal: options.signal,
        responseMsMax: IMPORT_MS_MAX,
      });
      const result = shaped<ImportResult>(response, { readings: "number", added: "number" });
      total = {
        ...result,
        ...total,
        readings: total.readings + result.readings,
        added: total.added + result.added,
        duplicates: total.duplicates + result.duplicates,
        conflicts: total.conflicts + result.conflicts,
        overlapping: total.overlapping + result.overlapping,
      };
    }
    return total;
  }

  /** Yields the topics that match `filter` and have imported readings, ordered by name. */
  list(filter = "#", { signal }: Cancellable = {}): AsyncGenerator<ImportedTopic, void, void> {
    const request = { path: "imported", query: { topic: filter, limit: PAGE_ROWS }, signal };
    return paged<ImportedTopic>(this.#ask, request, "topics", { topic: "string", readings: "number" });
  }

  /** Yields a topic's imported readings, in the order in which they were stored. Throws `topic_not_found`. */
  read(topic: string, { signal }: Cancellable = {}): AsyncGenerator<ImportedReading, void, void> {
    const request = { path: topicPath(topic, "/imported"), query: { limit: PAGE_ROWS }, signal };
    return paged<ImportedReading>(this.#ask, request, "readings", { time: "number" });
  }

  /** Removes all imported readings of a topic. Throws `topic_not_found` if it has none. */
  async delete(topic: string, options: Cancellable = {}): Promise<void> {
    const signal = signalOf("imports.delete", options, "removes");
    const path = topicPath(topic, "/imported");
    await awaitRemoval(this.#ask({ method: "DELETE", path, signal }), "topic_not_found");
  }
}
