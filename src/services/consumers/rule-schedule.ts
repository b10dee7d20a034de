/**
 * Decides when one alarm rule may send its next notification. Its first change is sent immediately. Further
 * changes wait, and are sent together, so that they do not use up the service's quota.
 *
 * A rule whose topics keep flapping is slowed, which its notifications then say. For a flapping topic of a
 * slowed rule, the delay depends on what its last notification said:
 *
 * - If it said "cleared" and the alarm is raised, there is no further delay.
 * - If it said "raised" and the alarm is cleared, the clear waits until it has lasted `FLAPPING_DELAY_MS`.
 *   Sending it earlier would make the next raise urgent again.
 * - If it is still true, the changes since are repeats, which a token bucket limits.
 */
import { limits } from "../../base/limits/limits.ts";
import { exponentialBackoffMs } from "../../base/runtime/backoff.ts";

/** The pauses after a rule's first and second notification. All later pauses last `PAUSE_MS_MAX`. */
const FIRST_PAUSES_MS = [5_000, 20_000];
const PAUSE_MS_MAX = 60_000;
/** The time without a notification after which the pauses start again from the shortest. */
const QUIET_MS = 2 * PAUSE_MS_MAX;
/** A topic is flapping once it was in this many notifications, until it was in none for `HISTORY_MS`. */
const FLAPPING_COUNT = 2;
const HISTORY_MS = 3_600_000;
/**
 * The token bucket for notifications that contain only flapping topics. It allows about 80 a day, which is a
 * third of the quota of ntfy.sh.
 */
const FLAPPING_BURST = 8;
export const FLAPPING_DELAY_MS = 20 * 60_000;
/** A rule is slowed once it has used this many of its tokens. */
const SLOWED_TOKENS = FLAPPING_BURST / 2;

/** The state of a topic whose messages wait for a notification. */
export interface WaitingTopic {
  readonly id: number;
  /** Whether the topic's alarm is raised now. It is false for a topic that is not an alarm's. */
  readonly isRaised: boolean;
  /** Whether the topic has a newer message, which the webhook has not leased yet. */
  readonly isBehind: boolean;
  /** The position of the newest waiting message. */
  readonly position: number;
}

/** When a rule's next notification is due, and which waiting topics it leaves out. */
export interface Plan {
  readonly dueMs: number;
  readonly heldIds: ReadonlySet<number>;
}

/** What the notifications have said about one topic. */
interface TopicHistory {
  /** The number of notifications that had the topic. The last one was sent at `atMs`. */
  readonly count: number;
  readonly atMs: number;
  /** Whether the last notification said that the alarm is raised. */
  readonly isRaised: boolean;
  /** The clear that is being held, with the time at which it was first seen. */
  clear?: { readonly position: number; readonly sinceMs: number };
}

/** Tracks consecutive error responses, such as 400 Bad Request, that a notification's content may cause. */
interface Rejections {
  readonly sinceMs: number;
  /** The highest job number in the first rejected notification. Later jobs have had fewer attempts. */
  readonly lastJob: number;
  /**
   * The number of rejections that count towards the retry limit. One counts only if the service has accepted
   * another notification since the previous one, which shows that the service works.
   */
  readonly attempts: number;
  /** The number of messages that the webhook had delivered at the last rejection. */
  readonly done: number;
}

export class RuleSchedule {
  /** The monotonic time of the rule's last request. */
  triedAtMs = Number.NEGATIVE_INFINITY;
  #failures = 0;
  #rejections: Rejections | null = null;
  #pausedUntilMs = Number.NEGATIVE_INFINITY;
  #pauses = 0;
  #bucketFullAtMs = Number.NEGATIVE_INFINITY;
  /** Whether the last notification said that the rule is slowed. Otherwise, flapping delays nothing. */
  #isSlowed = false;
  /** The history of each topic by its id, least recently notified first. */
  readonly #history = new Map<number, TopicHistory>();

  get isBackingOff(): boolean {
    return this.#failures > 0;
  }

  plan(topics: Iterable<WaitingTopic>, nowMs: number): Plan {
    const tokenMs = this.#bucketFullAtMs - (FLAPPING_BURST - 1) * FLAPPING_DELAY_MS;
    const heldIds = new Set<number>();
    let dueMs = Number.POSITIVE_INFINITY;
    for (const { id, isRaised, isBehind, position } of topics) {
      const history = this.#isSlowed && this.#isFlapping(id, nowMs) ? this.#history.get(id) : undefined;
      if (history === undefined || (isRaised && !history.isRaised)) dueMs = Number.NEGATIVE_INFINITY;
      // While a topic is behind, its newest waiting message may be a clear although the alarm is raised.
      else if (!history.isRaised || (isRaised && !isBehind)) dueMs = Math.min(dueMs, tokenMs);
      else {
        if (history.clear?.position !== position) history.clear = { position, sinceMs: nowMs };
        const releaseMs = history.clear.sinceMs + FLAPPING_DELAY_MS;
        if (releaseMs > nowMs) heldIds.add(id);
        dueMs = Math.min(dueMs, releaseMs);
      }
    }
    return { dueMs: Math.max(dueMs, this.#pausedUntilMs), heldIds };
  }

  /** Returns whether the rule is slowed after a notification about these topics. */
  isSlowedBy(topicIds: readonly number[], nowMs: number): boolean {
    return this.#bucketFullAfter(topicIds, nowMs) - nowMs > SLOWED_TOKENS * FLAPPING_DELAY_MS;
  }

  /** Returns whether the rule has been idle for so long that this schedule can be dropped. */
  hasExpired(nowMs: number): boolean {
    return nowMs - this.triedAtMs > HISTORY_MS;
  }

  /**
   * Records a notification that the service accepted. `states` has, by topic id, whether it said that the
   * alarm is raised. `isSlowed` is whether it said that the rule is slowed.
   */
  sent(states: ReadonlyMap<number, boolean>, isSlowed: boolean, nowMs: number): void {
    this.#bucketFullAtMs = this.#bucketFullAfter([...states.keys()], nowMs);
    this.#isSlowed = isSlowed;
    if (nowMs - this.triedAtMs > QUIET_MS) this.#pauses = 0;
    this.#pausedUntilMs = nowMs + (FIRST_PAUSES_MS[this.#pauses] ?? PAUSE_MS_MAX);
    this.#pauses += 1;
    this.triedAtMs = nowMs;
    this.#failures = 0;
    this.#rejections = null;
    this.#remember(states, nowMs);
  }

  backOff(nowMs: number): void {
    this.#pausedUntilMs =
      nowMs + exponentialBackoffMs(this.#failures, limits.outageFirstMs, limits.outageMsMax);
    this.#failures += 1;
  }

  /** Records that the service rejected this rule's notification, and returns the updated counts. */
  rejected(done: number, lastJob: number, nowMs: number): Rejections {
    const before = this.#rejections ?? { sinceMs: nowMs, lastJob, attempts: 0, done };
    this.#rejections = { ...before, attempts: before.attempts + Number(done > before.done), done };
    return this.#rejections;
  }

  /** Returns when the token bucket is full again after a notification about these topics. */
  #bucketFullAfter(topicIds: readonly number[], nowMs: number): number {
    if (!topicIds.every((id) => this.#isFlapping(id, nowMs))) return this.#bucketFullAtMs;
    const fullAtMs = Math.max(this.#bucketFullAtMs, nowMs) + FLAPPING_DELAY_MS;
    return Math.min(fullAtMs, nowMs + FLAPPING_BURST * FLAPPING_DELAY_MS);
  }

  #isFlapping(topicId: number, nowMs: number): boolean {
    return this.#countOf(topicId, nowMs) >= FLAPPING_COUNT;
  }

  #countOf(topicId: number, nowMs: number): number {
    const entry = this.#history.get(topicId);
    return entry !== undefined && nowMs - entry.atMs <= HISTORY_MS ? entry.count : 0;
  }

  #remember(states: ReadonlyMap<number, boolean>, nowMs: number): void {
    for (const [id, isRaised] of states) {
      const count = this.#countOf(id, nowMs) + 1;
      this.#history.delete(id);
      this.#history.set(id, { count, atMs: nowMs, isRaised });
    }
    for (const id of this.#history.keys()) {
      if (this.#history.size <= limits.consumerOpenMax && this.#countOf(id, nowMs) > 0) return;
      this.#history.delete(id);
    }
  }
}
