/** Records every publish of a campaign with its outcome. A publish without a response may or may not be committed. */

export type Outcome = "unknown" | "ok" | "refused";

/** One message that a publisher tried to send. */
export interface Attempt {
  /** A key that is unique in the whole campaign. The payload contains it. */
  readonly key: string;
  readonly publisher: string;
  /** The number of this attempt among the publisher's attempts on all topics. */
  readonly sequence: number;
  /** The number of the publisher's connection on which the message was sent. */
  readonly session: number;
  readonly topic: string;
  /** Identifies the NDJSON request, whose messages are committed together or not at all. */
  readonly batch: string | null;
  readonly qos: 1 | 2;
  outcome: Outcome;
  /** The event id from the HTTP acknowledgement. It is null for MQTT, because a PUBACK has no id or offset. */
  ackId: string | null;
  ackOffset: number | null;
}

export function keyOf(publisher: string, sequence: number): string {
  return `${publisher}:${sequence}`;
}

/** Splits a key into its publisher and its sequence number. Returns null if the text is not a key. */
export function parseKey(key: string): { readonly publisher: string; readonly sequence: number } | null {
  const colon = key.lastIndexOf(":");
  const sequence = Number(key.slice(colon + 1));
  if (colon < 1 || !Number.isInteger(sequence)) return null;
  return { publisher: key.slice(0, colon), sequence };
}

/** Builds the payload for a key. Its length varies, so that records end at many different offsets in a block. */
export function payloadOf(key: string, sequence: number): string {
  return JSON.stringify({ key, pad: "x".repeat(20 + (sequence % 97)) });
}

/** Returns the key in a payload, or the whole payload if it has no key. */
export function keyInPayload(payload: string): string {
  try {
    const { key } = JSON.parse(payload) as { key?: unknown };
    return typeof key === "string" ? key : payload;
  } catch {
    return payload;
  }
}

export interface AttemptTraits {
  readonly batch?: string;
  readonly session?: number;
  readonly qos?: 1 | 2;
}

export class History {
  readonly #attempts = new Map<string, Attempt>();
  readonly #onOk: (attempt: Attempt) => void;
  /** The keys of the acknowledged messages, in the order of their acknowledgements. */
  readonly #acknowledged: string[] = [];
  #refused = 0;

  /** `onOk` is called for each acknowledgement. */
  constructor(onOk: (attempt: Attempt) => void = () => undefined) {
    this.#onOk = onOk;
  }

  /** Records that a publish is about to be sent. Throws if its key was used before. */
  invoke(publisher: string, sequence: number, topic: string, traits: AttemptTraits = {}): Attempt {
    const key = keyOf(publisher, sequence);
    if (this.#attempts.has(key)) throw new Error(`${key} was published before`);
    const attempt: Attempt = {
      key,
      publisher,
      sequence,
      session: traits.session ?? 0,
      topic,
      batch: traits.batch ?? null,
      qos: traits.qos ?? 1,
      outcome: "unknown",
      ackId: null,
      ackOffset: null,
    };
    this.#attempts.set(key, attempt);
    return attempt;
  }

  ok(attempt: Attempt, ackId: string | null = null, ackOffset: number | null = null): void {
    attempt.outcome = "ok";
    attempt.ackId = ackId;
    attempt.ackOffset = ackOffset;
    this.#acknowledged.push(attempt.key);
    this.#onOk(attempt);
  }

  /** Records that a publish was refused. Its message must then never be stored. */
  refused(attempt: Attempt): void {
    attempt.outcome = "refused";
    this.#refused += 1;
  }

  /** Marks the messages that were acknowledged after the first `count` as optional, because a restore may have lost them. */
  forgetAcknowledgedAfter(count: number): void {
    for (const key of this.#acknowledged.splice(count)) {
      const attempt = this.#attempts.get(key);
      if (attempt !== undefined) attempt.outcome = "unknown";
    }
  }

  attempt(key: string): Attempt | undefined {
    return this.#attempts.get(key);
  }

  attempts(): Iterable<Attempt> {
    return this.#attempts.values();
  }

  /** The keys acknowledged after the first `count`. */
  acknowledgedAfter(count: number): readonly string[] {
    return this.#acknowledged.slice(count);
  }

  get unanswered(): readonly string[] {
    return [...this.attempts()].filter(({ outcome }) => outcome === "unknown").map(({ key }) => key);
  }

  get attempted(): number {
    return this.#attempts.size;
  }

  get acknowledgedCount(): number {
    return this.#acknowledged.length;
  }

  get refusedCount(): number {
    return this.#refused;
  }
}
