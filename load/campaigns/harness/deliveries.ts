/** Checks messages as they arrive, without storing them. This suits subscribers that have no event ids or receive a lot of data. */

import type { Report } from "./campaign.ts";
import { PublisherOrder } from "./checker.ts";
import type { History } from "./history.ts";

/** Checks one MQTT session against the history: no loss, no duplicate if both ends use QoS 2, and each publisher's order. */
export class Audit {
  readonly name: string;
  /** The number of duplicates, which QoS 1 allows. */
  again = 0;
  readonly #history: History;
  readonly #qos: 1 | 2;
  readonly #report: Report;
  readonly #seen = new Set<string>();
  readonly #order: PublisherOrder;
  /** The number of acknowledged messages that are already known to have arrived. */
  #settled = 0;

  constructor(history: History, name: string, qos: 1 | 2, report: Report) {
    this.name = name;
    this.#history = history;
    this.#qos = qos;
    this.#order = new PublisherOrder(history);
    this.#report = (kind, detail) => report(kind, `${name}: ${detail}`);
  }

  /** The number of messages delivered, without duplicates. */
  get delivered(): number {
    return this.#seen.size;
  }

  deliver(key: string): void {
    const attempt = this.#history.attempt(key);
    if (attempt?.outcome === "refused") this.#report("refused_but_stored", `${key} had been refused`);
    if (attempt === undefined) this.#report("phantom", `${key} was never published`);
    else if (!this.#seen.has(key)) {
      this.#seen.add(key);
      if (!this.#order.rises(key)) this.#report("reordered", `${key} after a later one of its publisher`);
    } else if (attempt.qos === 2 && this.#qos === 2) this.#report("doubled", `${key} came twice`);
    else this.again += 1;
  }

  /** The keys of acknowledged messages that have not arrived. */
  missing(): readonly string[] {
    const due = this.#history.acknowledgedAfter(this.#settled);
    const missing = due.filter((key) => !this.#seen.has(key));
    if (missing.length === 0) this.#settled += due.length;
    return missing;
  }

  reportMissing(): void {
    const missing = this.missing();
    if (missing.length > 0)
      this.#report("missing", `${missing.length} acknowledged messages: ${missing.slice(0, 5).join(", ")}`);
  }
}

/** Checks, in constant memory, that a subscriber gets one publisher's numbers in order. Numbers may be missing only after a gap event. */
export class Numbering {
  readonly name: string;
  last: number;
  gaps = 0;
  missed = 0;
  readonly #report: Report;
  #maySkip = false;

  constructor(name: string, report: Report, first = 0) {
    this.name = name;
    this.last = first - 1;
    this.#report = (kind, detail) => report(kind, `${name}: ${detail}`);
  }

  takeGap(): void {
    this.#maySkip = true;
    this.gaps += 1;
  }

  take(number: number): void {
    const { last } = this;
    if (!Number.isInteger(number) || number < 0)
      this.#report("phantom", `a payload without a number after ${last}`);
    else if (number <= last)
      this.#report(number === last ? "doubled" : "reordered", `${number} comes after ${last}`);
    else {
      if (number > last + 1 && !this.#maySkip)
        this.#report("missing", `${number} comes after ${last}, and no gap was told`);
      this.missed += number - last - 1;
      this.last = number;
    }
    this.#maySkip = false;
  }
}
