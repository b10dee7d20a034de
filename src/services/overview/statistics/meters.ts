/**
 * Measures message rates per client and per topic. Meters exist only for active clients and topics, so idle
 * ones use no memory or CPU.
 */

import { highest } from "../../../../common/top-n.ts";
import type { Clock } from "../../../base/runtime/clock.ts";
import type { StoredMessage } from "../../../state-machine/message.ts";
import type { ClientName, Rates } from "../base/report.ts";

/** The sampling interval. Rates are averaged over the current interval and the previous one. */
export const STEP_MS = 5_000;

/** Counts the messages and bytes of one client or topic since the start of the previous sampling interval. */
export class Meter {
  messagesIn = 0;
  bytesIn = 0;
  messagesOut = 0;
  bytesOut = 0;
  /** The time for which a client's writes have waited for their turns. */
  slowedMs = 0;
  #oldSlowedMs = 0;
  #oldMessagesIn = 0;
  #oldBytesIn = 0;
  #oldMessagesOut = 0;
  #oldBytesOut = 0;

  received(messages: number, bytes: number): void {
    this.messagesIn += messages;
    this.bytesIn += bytes;
  }

  sent(messages: number, bytes: number): void {
    this.messagesOut += messages;
    this.bytesOut += bytes;
  }

  slowed(waitedMs: number): void {
    this.slowedMs += Math.round(waitedMs);
  }

  /**
   * Starts a new sampling interval, keeping only the message and byte counts of the interval that just ended.
   * Returns false if that interval had no messages.
   */
  step(): boolean {
    this.messagesIn -= this.#oldMessagesIn;
    this.bytesIn -= this.#oldBytesIn;
    this.messagesOut -= this.#oldMessagesOut;
    this.bytesOut -= this.#oldBytesOut;
    this.slowedMs -= this.#oldSlowedMs;
    this.#oldSlowedMs = this.slowedMs;
    this.#oldMessagesIn = this.messagesIn;
    this.#oldBytesIn = this.bytesIn;
    this.#oldMessagesOut = this.messagesOut;
    this.#oldBytesOut = this.bytesOut;
    return this.messagesIn + this.messagesOut + this.slowedMs > 0;
  }
}

export interface Metered extends Pick<ClientName, "id" | "edge"> {
  /** The client's rate meter, or `null` while the client is idle. Managed by `Meters`. */
  meter: Meter | null;
  view(): ClientName;
}

/**
 * A client that publishes over HTTP. It is identified by user and address, because HTTP has no client ids and
 * a connection may last for only one request.
 */
export interface HttpPublisher extends Metered {
  view(): ClientName & { readonly connectedAtMs: number };
}

const IDLE = new Meter();

export function rounded(value: number): number {
  return Math.round(value * 100) / 100;
}

export class Meters {
  readonly clients = new Set<Metered>();
  readonly httpPublishers = new Map<string, HttpPublisher>();
  /**
   * The meters of active topics, keyed by topic id. They are cluster-wide, since every node applies every
   * message.
   */
  readonly topics = new Map<number, Meter>();
  /** The total number of messages published to all topics since this process started. */
  published = 0;
  readonly #clock: Clock;
  #stepAtMs: number;
  #countedSinceMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#stepAtMs = clock.monotonicMs();
    this.#countedSinceMs = this.#stepAtMs;
  }

  of(client: Metered): Meter {
    if (client.meter === null) {
      client.meter = new Meter();
      this.clients.add(client);
    }
    return client.meter;
  }

  ofHttpPublisher(user: string, address: string): Meter {
    const id = user === "" ? address : `${user}@${address}`;
    let publisher = this.httpPublishers.get(id);
    if (publisher === undefined) {
      const view = { id, edge: "http", user, address, connectedAtMs: this.#clock.nowMs() } as const;
      publisher = { id, edge: "http", meter: null, view: () => view };
      this.httpPublishers.set(id, publisher);
    }
    return this.of(publisher);
  }

  applied(messages: readonly StoredMessage[]): void {
    this.published += messages.length;
    let topicId = 0;
    let meter: Meter | undefined;
    for (const { topic, payload } of messages) {
      if (topic.id !== topicId) meter = this.topics.get(topic.id);
      topicId = topic.id;
      if (meter === undefined) {
        meter = new Meter();
        this.topics.set(topicId, meter);
      }
      meter.received(1, payload.length);
    }
  }

  /**
   * The time in seconds by which the message and byte counts are divided to get rates. It is at least one
   * sampling interval, because the first message after startup would otherwise show as a very high rate.
   */
  get seconds(): number {
    return Math.max(STEP_MS, this.#clock.monotonicMs() - this.#countedSinceMs) / 1_000;
  }

  rates(meter: Meter | null | undefined, seconds = this.seconds): Rates {
    const { messagesIn, bytesIn, messagesOut, bytesOut } = meter ?? IDLE;
    return {
      messagesIn: rounded(messagesIn / seconds),
      bytesIn: rounded(bytesIn / seconds),
      messagesOut: rounded(messagesOut / seconds),
      bytesOut: rounded(bytesOut / seconds),
    };
  }

  /** Returns the fraction of the time for which a client has waited for turns. An HTTP publisher's connections add up. */
  slowedRatio({ meter }: Metered): number {
    return Math.min(1, rounded((meter?.slowedMs ?? 0) / (1_000 * this.seconds)));
  }

  /** Returns the clients that have waited longest for their turns. */
  slowed(count: number): Metered[] {
    return highest(this.clients, count, (client) => this.slowedRatio(client));
  }

  topicRates(topicId: number, seconds = this.seconds): Pick<Rates, "messagesIn" | "bytesIn"> {
    const { messagesIn, bytesIn } = this.rates(this.topics.get(topicId), seconds);
    return { messagesIn, bytesIn };
  }

  /** Starts a new sampling interval and removes the meters that are idle. Must be called every `STEP_MS`. */
  step(): void {
    this.#countedSinceMs = this.#stepAtMs;
    this.#stepAtMs = this.#clock.monotonicMs();
    // These loops run too rarely for V8 to optimize them, so `for...of` would allocate for every meter.
    this.topics.forEach((meter, topicId) => {
      if (!meter.step()) this.topics.delete(topicId);
    });
    this.clients.forEach((client) => {
      if (client.meter?.step()) return;
      client.meter = null;
      this.clients.delete(client);
      if (client.edge === "http") this.httpPublishers.delete(client.id);
    });
  }
}
