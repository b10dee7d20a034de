/**
 * Records how regularly a topic's messages have a field, to tell a failed probe from a field that is only
 * sent now and then. The constants affect replicated state, so changing one requires a new cluster version.
 */

/**
 * For how many consecutive messages, and for how long, a field must have no value before it can be reported
 * as missing. Both limits must be reached.
 */
const LONG_GAP = { messages: 3, ms: 600_000 } as const;
/**
 * The limits and the initial value of the score that measures how regularly a topic's messages have a field.
 * At `expected` or above, the field is regular enough for its absence to be reported.
 */
const SCORE = { min: 0, initial: 100, expected: 103, max: 120 } as const;
/** What is subtracted from `FieldHistory.score` when a JSON field reappears after messages without it. */
const GAP_PENALTY = { short: 5, long: 100 } as const;

/** Summarizes which of a topic's messages had a value for the field that an alarm rule watches. */
export class FieldHistory {
  /**
   * Measures how regularly messages have the field. Each value adds one, and each gap that ends subtracts a
   * penalty. The score therefore stays low on a topic that alternates between kinds of message.
   */
  score: number = SCORE.initial;
  /** The number of consecutive messages without a value, counted up to `LONG_GAP.messages`. */
  gapMessages = 0;
  /** When the field stopped having a value, on the cluster's replicated clock. */
  gapSinceMs = 0;
  isGapLong = false;
  /** Whether a message in the current gap had the field, but with a placeholder such as null. */
  hasPlaceholder = false;

  /**
   * Whether to report the field as missing. It must have had no value for a long time, and either be sent
   * with a placeholder such as null, or have been in nearly every message before.
   */
  get isMissing(): boolean {
    return this.isGapLong && (this.hasPlaceholder || this.score >= SCORE.expected);
  }

  /** Records a message that has a value. Returns whether anything changed. */
  addValue(): boolean {
    if (this.gapMessages === 0 && this.score === SCORE.max) return false;
    if (this.gapMessages === 0) this.score += 1;
    else this.score = Math.max(SCORE.min, this.score - GAP_PENALTY[this.isGapLong ? "long" : "short"]);
    this.gapMessages = 0;
    this.gapSinceMs = 0;
    this.isGapLong = false;
    this.hasPlaceholder = false;
    return true;
  }

  /** Counts a message without a value for the watched field. Returns false if this history is unchanged. */
  addGap(timeMs: number, isPlaceholder: boolean): boolean {
    if (this.isGapLong && (this.hasPlaceholder || !isPlaceholder)) return false;
    if (this.gapMessages === 0) this.gapSinceMs = timeMs;
    this.gapMessages = Math.min(this.gapMessages + 1, LONG_GAP.messages);
    this.isGapLong = this.gapMessages === LONG_GAP.messages && timeMs - this.gapSinceMs >= LONG_GAP.ms;
    this.hasPlaceholder ||= isPlaceholder;
    return true;
  }
}
