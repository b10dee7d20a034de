/**
 * Detects echoes: a bridge's own messages that the remote broker sends back to it. Plain MQTT 3.1.1 has no No
 * Local option, and some MQTT 5.0 brokers ignore it.
 */
import { createHash } from "node:crypto";
import type { Clock } from "../../base/runtime/clock.js";
import type { LinkMessage } from "../../services/consumers/bridge/link.js";

/**
 * How long a bridge expects the remote broker to send back a copy of a message that the bridge published. The
 * bridge discards an identical message that arrives in this time. The time is short, because that message
 * could also come from another client.
 */
const ECHO_TIMEOUT_MS = 30_000;
const EXPECTED_MAX = 65_536;

export class Echoes {
  /** Whether the remote MQTT 5.0 broker honours ("kept") or ignores the No Local subscription option. */
  noLocal: "unknown" | "kept" | "ignored" = "unknown";
  readonly #clock: Clock;
  /** The sent messages that the remote broker may still echo, keyed by fingerprint, oldest first. */
  readonly #expected = new Map<string, { count: number; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isEmpty(): boolean {
    return this.#expected.size === 0;
  }

  echoReceived(): void {
    this.noLocal = "ignored";
  }

  /**
   * Records that a sent message was not echoed in time, which shows that the remote broker honours No Local.
   */
  echoMissed(): void {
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
    this.#expected.set(fingerprint, { count, untilMs: this.#clock.monotonicMs() + ECHO_TIMEOUT_MS });
    for (const oldest of this.#expected.keys()) {
      if (this.#expected.size <= EXPECTED_MAX && this.#live(oldest) !== undefined) return;
      this.#expected.delete(oldest);
    }
  }

  /**
   * Stops expecting the remote broker to send back one copy of a message that the bridge published.
   * `fingerprint` is the hash of the message's topic and payload. Returns false if no copy was expected.
   */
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
