/** Tells when watched values expire. The state machine only hides an expired message, which changes no state. */
import type { Cancel } from "../../base/runtime/clock.ts";
import { DueTimes } from "../../state-machine/due-times.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { WatchHost } from "./watch-host.ts";

/** The longest sleep before an expiry, because the replicated clock can jump ahead of this process's timers. */
const CHECK_MS_MAX = 1_000;

/** What is kept of a message. Its payload is not, because the entry of a replaced message stays for a while. */
export type Expired = Pick<StoredMessage, "topic" | "timestampMs">;

interface Expiry {
  readonly message: Expired;
  readonly number: number;
  dueMs: number;
}

export class Expiries {
  readonly #host: WatchHost;
  readonly #onExpired: (message: Expired) => void;
  readonly #byTopic = new Map<string, Expiry>();
  readonly #due = new DueTimes<Expiry>();
  #cancelCheck: Cancel | null = null;
  #checkAtMs = 0;

  constructor(host: WatchHost, onExpired: (message: Expired) => void) {
    this.#host = host;
    this.#onExpired = onExpired;
  }

  /** Starts waiting for a retained message's expiry, unless it has none or is known. */
  add({ topic, timestampMs, position, expiresAtMs }: StoredMessage): void {
    if (expiresAtMs === 0 || this.#byTopic.has(topic.name)) return;
    const expiry = { message: { topic, timestampMs }, number: position, dueMs: expiresAtMs };
    this.#byTopic.set(topic.name, expiry);
    this.#due.changed(expiry);
    this.#due.tidy(this.#byTopic.values(), this.#byTopic.size);
    if (this.#cancelCheck === null || expiry.dueMs < this.#checkAtMs) this.#planCheck();
  }

  /** Must be called whenever a topic's retained message changes. */
  delete(name: string): void {
    const expiry = this.#byTopic.get(name);
    if (expiry === undefined) return;
    expiry.dueMs = 0;
    this.#byTopic.delete(name);
  }

  stop(): void {
    this.#cancelCheck?.();
  }

  #planCheck(): void {
    const { broker, clock } = this.#host;
    this.#cancelCheck?.();
    this.#cancelCheck = null;
    const dueMs = this.#due.nextMs();
    if (dueMs === 0) return;
    const nowMs = broker.nowMs();
    this.#checkAtMs = Math.min(dueMs, nowMs + CHECK_MS_MAX);
    this.#cancelCheck = clock.after(Math.max(1, this.#checkAtMs - nowMs), () => this.#check());
  }

  #check(): void {
    const nowMs = this.#host.broker.nowMs();
    const expired: Expired[] = [];
    for (let due = this.#due.take(nowMs); due !== undefined; due = this.#due.take(nowMs)) {
      this.#byTopic.delete(due.message.topic.name);
      expired.push(due.message);
    }
    this.#planCheck();
    for (const message of expired) this.#onExpired(message);
  }
}
