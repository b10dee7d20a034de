/** Recognises a bridge's own messages when a broker sends them back: plain MQTT 3.1.1 has no No Local, and some brokers of 5.0 ignore it. */
import { createHash } from "node:crypto";
import type { Clock } from "../../base/runtime/clock.js";
import type { LinkMessage } from "../../services/consumers/bridge/link.js";

/** An echo that never comes must not hide an equal message of another client for long. */
const KEPT_MS = 30_000;
const KEPT_MAX = 65_536;

export class Echoes {
  /** What a broker of 5.0 does with No Local. */
  noLocal: "unknown" | "kept" | "ignored" = "unknown";
  readonly #clock: Clock;
  /** By fingerprint, oldest first. */
  readonly #expected = new Map<string, { count: number; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#expected.size === 0;
  }

  came(): void {
    this.noLocal = "ignored";
  }

  /** An echo has had the time to come. */
  noneCame(): void {
    if (this.noLocal !== "unknown") return;
    this.noLocal = "kept";
    this.#expected.clear();
  }

  static fingerprintOf({ topic, payload }: LinkMessage): string {
    return createHash("sha256").update(`${topic}\0`).update(payload).digest("base64");
  }

  expect(fingerprint: string): void {
    const count = (this.#live(fingerprint)?.count ?? 0) + 1;
    this.#expected.delete(fingerprint);
    this.#expected.set(fingerprint, { count, untilMs: this.#clock.monotonicMs() + KEPT_MS });
    for (const oldest of this.#expected.keys()) {
      if (this.#expected.size <= KEPT_MAX && this.#live(oldest) !== undefined) return;
      this.#expected.delete(oldest);
    }
  }

  /** Returns whether the message was expected, and then expects it once less. */
  take(fingerprint: string): boolean {
    const expected = this.#live(fingerprint);
    if (expected === undefined) return false;
    expected.count -= 1;
    if (expected.count === 0) this.#expected.delete(fingerprint);
    return true;
  }

  #live(fingerprint: string): { count: number } | undefined {
    const expected = this.#expected.get(fingerprint);
    return expected !== undefined && expected.untilMs > this.#clock.monotonicMs() ? expected : undefined;
  }
}
