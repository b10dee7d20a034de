/**
 * A rate-limited log for frequent events. The first event of each kind is logged immediately, and repeats are
 * summarized in one line per period, with a count.
 */

interface WarningLog {
  warn(facts: object, text: string): void;
}

interface Timers {
  after(delayMs: number, task: () => void): unknown;
}

/**
 * The maximum number of distinct `kind` keys for which warnings are rate limited separately, which bounds
 * memory use. Beyond it, warnings with new keys share one rate limit if they have the same message text.
 */
const KINDS_MAX = 1_000;

/**
 * Tracks the suppressed repeats of one recently logged warning, so that they can be summarized in a single
 * log line.
 */
interface Kind {
  /** How many repeats of this warning have been suppressed since it was last logged. */
  more: number;
  facts: object;
  readonly text: string;
}

export class RateLimitedLog {
  readonly #logger: WarningLog;
  readonly #clock: Timers;
  readonly #periodMs: number;
  readonly #kinds = new Map<string, Kind>();

  /** `periodMs` is the minimum interval between two log lines for the same kind of event. */
  constructor(logger: WarningLog, clock: Timers, periodMs = 60_000) {
    this.#logger = logger;
    this.#clock = clock;
    this.#periodMs = periodMs;
  }

  /**
   * Logs a warning with the message `text` and the structured fields `facts`. Warnings with the same `kind`
   * key are logged at most once per rate limit period. Repeats are only counted, and one line at the end of
   * the period reports the count in its `more` field.
   */
  warn(kind: string, facts: object, text: string): void {
    const isApart = this.#kinds.has(kind) || this.#kinds.size < KINDS_MAX;
    const key = isApart ? kind : text;
    const known = this.#kinds.get(key);
    if (known === undefined) {
      this.#logger.warn(facts, text);
      this.#kinds.set(key, { more: 0, facts, text });
      this.#scheduleSummary(key);
      return;
    }
    known.more += 1;
    known.facts = facts;
  }

  /** Logs all pending summaries now. Call it before a shutdown, which would lose their counts. */
  flush(): void {
    for (const { more, facts, text } of this.#kinds.values())
      if (more > 0) this.#logger.warn({ ...facts, more }, text);
    this.#kinds.clear();
  }

  #scheduleSummary(key: string): void {
    this.#clock.after(this.#periodMs, () => {
      const kind = this.#kinds.get(key);
      if (kind === undefined) return;
      const { more, facts, text } = kind;
      if (more === 0) {
        this.#kinds.delete(key);
        return;
      }
      kind.more = 0;
      this.#logger.warn({ ...facts, more }, text);
      this.#scheduleSummary(key);
    });
  }
}
