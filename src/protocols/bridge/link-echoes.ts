/**
 * Detects echoes: a bridge's own messages that the remote broker sends back to it. Plain MQTT 3.1.1 has no No
 * Local option, and some MQTT 5.0 brokers ignore it.
 */
import { createHash } from "node:crypto";
import type { Clock } from "../../base/runtime/clock.ts";
import type { LinkMessage } from "../../services/consumers/bridge/link.ts";

/**
 * For this long after a bridge publishes a message to the remote broker, it treats an identical incoming
 * message as its own coming back, and discards it. The time is short because another client could publish the
 * same topic and payload, and that message would be discarded by mistake.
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
   * Concludes that the remote broker honours MQTT 5's No Local option, unless it was already seen to ignore
   * it. Call this when a message that the bridge published to a topic that it also subscribes to has not come
   * back in time.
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
   * Removes one message from the list of the bridge's own publishes that the remote broker is expected to
   * send back. Returns false if the message is not listed. `fingerprint` is the hash of its topic and
   * payload.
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
