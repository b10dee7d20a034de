/** Checks messages that the cluster publishes after a delay: each comes once and not early, or never if it was cancelled. */
import { waitUntil } from "../../lib/support.ts";
import { PATIENCE_MS, type Report } from "../harness/campaign.ts";

/** The tolerance for early messages. A new leader's log time may lag by the network latency between two nodes. */
const SPREAD_MS = 50;

/** Reports a violation if an event comes too early. Its wait began no earlier than `sinceMs`, a time from `performance.now`. */
export function expectWaited(report: Report, what: string, sinceMs: number, waitMs: number): void {
  const passedMs = performance.now() - sinceMs;
  if (passedMs + SPREAD_MS < waitMs) report("early", `${what} after ${Math.round(passedMs)} of ${waitMs} ms`);
}

export interface Entry {
  readonly payload: string;
  /** The expected fate of the message. It is `open` while the sender does not know whether the cluster has stored the message. */
  fate: "open" | "due" | "cancelled";
}

export class Timetable {
  readonly #report: Report;
  readonly #entries = new Map<string, Entry & { readonly sinceMs: number; readonly waitMs: number }>();
  readonly #came = new Set<string>();

  constructor(report: Report) {
    this.#report = report;
  }

  /** Records a delayed message. Call this before the message is sent. */
  add(payload: string, waitMs: number): Entry {
    const entry = { payload, waitMs, sinceMs: performance.now(), fate: "open" } as const;
    this.#entries.set(payload, entry);
    return entry;
  }

  take(payload: string): void {
    const entry = this.#entries.get(payload);
    if (entry === undefined) this.#report("phantom", `${payload} was never sent`);
    else if (this.#came.has(payload)) this.#report("doubled", `${payload} came twice`);
    else expectWaited(this.#report, `${payload} came`, entry.sinceMs, entry.waitMs);
    this.#came.add(payload);
  }

  get count(): number {
    return this.#came.size;
  }

  get isComplete(): boolean {
    return [...this.#entries.values()].every(
      ({ payload, fate }) => fate !== "due" || this.#came.has(payload),
    );
  }

  /** Waits for the messages that are due, and then checks all recorded messages. */
  async check(): Promise<void> {
    await waitUntil(() => this.isComplete, PATIENCE_MS, 200);
    this.judge();
  }

  judge(): void {
    for (const { payload, fate } of this.#entries.values()) {
      const hasCome = this.#came.has(payload);
      if (fate === "due" && !hasCome) this.#report("missing", `${payload} never came`);
      if (fate === "cancelled" && hasCome)
        this.#report("phantom", `${payload} came, although it was cancelled`);
    }
  }
}
