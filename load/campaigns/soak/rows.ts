/**
 * Checks the soak test's event streams in bounded memory. Each publisher numbers its messages in one sequence, called a
 * row. Every subscriber must see each sequence complete and in order. An event id must name the same message for all
 * subscribers.
 */

import { letters } from "../../lib/noise.ts";
import type { Report } from "../harness/campaign.ts";
import { Numbering } from "../harness/deliveries.ts";

/** Matches the start of a payload: the name of its sequence, a colon, its number and a space. */
const KEY = /^([\w-]+):(\d+) /;
/** The number of event ids that are remembered to compare the subscribers. */
const AGREED_IDS = 200_000;

export function payloadOf(row: string, number: number, bytes: number): string {
  const key = `${row}:${number} `;
  return `${key}${letters(Math.max(0, bytes - key.length))}`;
}

export class Rows {
  /** The last acknowledged number of each publisher's sequence. */
  readonly #acknowledged = new Map<string, number>();
  readonly #agreed = new Map<string, string>();
  readonly report: Report;

  constructor(report: Report) {
    this.report = report;
  }

  acknowledged(row: string, number: number): void {
    this.#acknowledged.set(row, number);
  }

  get acknowledgedCount(): number {
    let sum = 0;
    for (const last of this.#acknowledged.values()) sum += last + 1;
    return sum;
  }

  /** Checks that an event id names the same message for every subscriber. */
  agree(watcher: string, id: string, key: string): void {
    const known = this.#agreed.get(id);
    if (known !== undefined) {
      if (known !== key)
        this.report("diverged", `${watcher}: id ${id} is ${key}, and was ${known} elsewhere`);
      return;
    }
    this.#agreed.set(id, key);
    if (this.#agreed.size <= AGREED_IDS) return;
    const oldest = this.#agreed.keys().next().value;
    if (oldest !== undefined) this.#agreed.delete(oldest);
  }

  /** Returns the sequences in which a subscriber has not yet received the last acknowledged message. */
  lacking(seen: ReadonlyMap<string, Numbering>): readonly string[] {
    return [...this.#acknowledged].flatMap(([row, last]) => {
      const has = seen.get(row)?.last ?? -1;
      return has >= last ? [] : [`${row}: ${has} of ${last}`];
    });
  }
}

/** One subscriber's position in every sequence. */
export class RowReader {
  readonly seen = new Map<string, Numbering>();
  readonly #name: string;
  readonly #rows: Rows;
  /** Whether the subscriber may miss messages after a gap event. Retention can remove messages while a subscriber is not reading. */
  readonly #mayMiss: boolean;

  constructor(name: string, rows: Rows, mayMiss: boolean) {
    this.#name = name;
    this.#rows = rows;
    this.#mayMiss = mayMiss;
  }

  tellGap(detail: string): void {
    if (!this.#mayMiss) this.#rows.report("gap", `${this.#name}: a gap: ${detail}`);
    for (const row of this.seen.values()) row.takeGap();
  }

  take(id: string, payload: string): void {
    const [, row, digits] = KEY.exec(payload) ?? [];
    if (row === undefined) {
      this.#rows.report("phantom", `${this.#name}: nobody published "${payload.slice(0, 40)}"`);
      return;
    }
    const number = Number(digits);
    this.#rows.agree(this.#name, id, `${row}:${number}`);
    // Accept any first number, because the subscriber may have joined after the sequence began.
    const numbering = this.seen.getOrInsertComputed(
      row,
      () => new Numbering(`${this.#name}: ${row}`, this.#rows.report, number),
    );
    numbering.take(number);
  }
}
