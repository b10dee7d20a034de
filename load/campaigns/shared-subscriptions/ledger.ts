/**
 * Follows the file to which the workers append, and checks each truck's order. It keeps one number for each truck,
 * because millions of readings pass through.
 */
import { closeSync, openSync, readSync } from "node:fs";
import type { Report } from "../harness/campaign.ts";

/** A reading that no worker can process. Each truck's readings are numbered from 1. */
export interface BadReading {
  readonly topic: string;
  readonly number: number;
}

export class Ledger {
  /** The number of different readings that have arrived. */
  processed = 0;
  repeated = 0;
  readonly byWorker = new Map<string, number>();
  readonly #newest = new Map<string, number>();
  readonly #buffer = Buffer.alloc(2 ** 20);
  readonly #descriptor: number;
  readonly #bad: BadReading;
  readonly #report: Report;
  #partialLine = "";

  constructor(file: string, bad: BadReading, report: Report) {
    this.#descriptor = openSync(file, "a+");
    this.#bad = bad;
    this.#report = report;
  }

  /** Returns the number of a topic's newest reading that has arrived, or 0. */
  newestOf(topic: string): number {
    return this.#newest.get(topic) ?? 0;
  }

  /** Reads the lines that were appended since the last call. */
  update(): void {
    for (;;) {
      const length = readSync(this.#descriptor, this.#buffer);
      if (length === 0) return;
      const lines = (this.#partialLine + this.#buffer.toString("latin1", 0, length)).split("\n");
      this.#partialLine = lines.pop() ?? "";
      for (const line of lines) this.#note(line);
    }
  }

  close(): void {
    closeSync(this.#descriptor);
  }

  #note(line: string): void {
    const [worker = "", topic = "", payload] = line.split(" ");
    const [number, newest] = [Number(payload), this.newestOf(topic)];
    this.byWorker.set(worker, (this.byWorker.get(worker) ?? 0) + 1);
    if (number <= newest) {
      this.repeated += 1;
      return;
    }
    const isAfterBad = topic === this.#bad.topic && newest + 1 === this.#bad.number;
    if (number !== newest + (isAfterBad ? 2 : 1))
      this.#report("gap", `${worker} got ${number} of ${topic} after ${newest}`);
    this.#newest.set(topic, number);
    this.processed += 1;
  }
}
