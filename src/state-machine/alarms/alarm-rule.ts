/** Holds the state of one alarm rule and of each topic that it watches. */
import type { ReadingOrder } from "../../base/readings/reading-order.ts";
import type { AlarmSettings } from "./commands.ts";
import { Criteria } from "./criteria.ts";
import type { FieldHistory } from "./field-history.ts";

/**
 * The alarm states of a monitored topic. "waiting" means that a timer is running, and raises the alarm when
 * it ends. An alarm rule that detects missing messages restarts the timer with every message, so its topics
 * are never "normal".
 */
export const PHASES = ["normal", "waiting", "raised"] as const;
type Phase = (typeof PHASES)[number];

/**
 * The state of one topic under one alarm rule. It refers to the topic by name, because it outlives a topic
 * that is removed after retention has emptied it.
 */
export class Watch {
  readonly number: number;
  readonly rule: AlarmRule;
  readonly topic: string;
  /**
   * The user who created the topic. The memory for the topic's alarm state counts against this user's quota
   * (see holdings.ts).
   */
  readonly user: string;
  /** The alarm state of the topic. Change it only through `AlarmRule.move`. */
  phase: Phase = "normal";
  /**
   * When the topic fell silent or began to meet the alarm's condition, on the cluster's replicated clock. The
   * alarm's notification shows this time. The alarm's timer uses the next field instead, which leaves out
   * cluster downtime.
   */
  sinceMs = 0;
  heardMs = 0;
  /**
   * A tie-breaker for alarm timers that started in the same millisecond: the lower number fires first. Timers
   * are numbered as they start. Those that a new or edited alarm rule starts for already existing topics all
   * get 0.
   */
  turn = 0;
  /**
   * The value of the payload field that the alarm rule tests, such as a temperature. It comes from the
   * topic's latest message that met the alarm's condition, cleared the alarm, or could not be evaluated.
   * From cluster version 12, it also follows the values between the thresholds of a raised alarm.
   */
  value = "";
  /**
   * What the device has sent in place of a value that can be compared, such as `unavailable`, or "" if its
   * latest value was usable. This and the next two fields were added in cluster version 12.
   */
  unusable = "";
  /** The unit of the topic's first value that had one. It applies to a threshold that is written without. */
  unit = "";
  /**
   * In the phase "waiting", the first of the consecutive readings that meet the condition. `takenMs` is in
   * milliseconds since 1970, and is the time of storage unless `isOwnTime` is set.
   */
  firstMet: { readonly takenMs: number; readonly isOwnTime: boolean } | null = null;
  /**
   * When the reading that gave `value` was taken, in milliseconds since 1970. It is `null` in the phase
   * "normal", and before cluster version 10.
   */
  takenMs: number | null = null;
  isUnreadable = false;
  /** Detects late readings. It is `null` until the rule evaluates a value at cluster version 9 or later. */
  order: ReadingOrder | null = null;
  /**
   * The timestamp of the newest late reading that met the condition, if the timer is running or the alarm is
   * raised only because of late readings. Otherwise it is `null`.
   */
  lateReadingMs: number | null = null;
  /** Detects a missing field. It is `null` until the field has had a value at cluster version 9 or later. */
  field: FieldHistory | null = null;
  previous: Watch | null = null;
  next: Watch | null = null;

  constructor(number: number, rule: AlarmRule, topic: string, user: string) {
    this.user = user;
    this.number = number;
    this.rule = rule;
    this.topic = topic;
  }

  /**
   * Whether the alarm timer was started by a reading with an out-of-date timestamp. That reading may be from
   * a device's backlog, so the next reading cancels the timer.
   */
  get isUnconfirmed(): boolean {
    return this.phase === "waiting" && this.lateReadingMs !== null;
  }
}

/**
 * Orders the topics of an alarm rule by when their alarm timers started, earliest first. It uses only stored
 * fields, so that the order is the same after a restart.
 */
export function compareWatches(one: Watch, other: Watch): number {
  return one.heardMs - other.heardMs || one.turn - other.turn || other.number - one.number;
}

/** Orders rules, watches or queued notifications by when they were created, oldest first. */
export function inOrder(one: { readonly number: number }, other: { readonly number: number }): number {
  return one.number - other.number;
}

export class AlarmRule {
  readonly number: number;
  readonly name: string;
  settings: AlarmSettings;
  criteria: Criteria;
  /** A number that changes whenever the rule's settings change. */
  revision: number;
  /**
   * Whether the alarm rule has finished its initial scan. After a rule is created or edited, the existing
   * topics that match its filter are added to it page by page.
   */
  isComplete = false;
  /**
   * When the alarm rule was created or last replaced. This and `mutedUntilMs` are times on the cluster's
   * replicated clock.
   */
  setMs = 0;
  mutedUntilMs = 0;
  readonly watches = new Map<string, Watch>();
  readonly counts = { normal: 0, waiting: 0, raised: 0, unreadable: 0 };
  /** The topics whose field has gone missing. It is derived from the watches, for the cluster overview. */
  readonly missing = new Set<Watch>();
  /**
   * The head of a linked list of the topics whose alarm timer is running. All timers of one alarm rule have
   * the same length, so a plain queue keeps them sorted by due time without allocating for each message.
   */
  #first: Watch | null = null;
  #last: Watch | null = null;
  /**
   * The element of the sorted list of alarm timers at which the last search for an insertion point ended.
   * `#successorOf` starts its next search here.
   */
  #searchFrom: Watch | null = null;

  constructor(number: number, name: string, settings: AlarmSettings) {
    this.number = number;
    this.revision = number;
    this.name = name;
    this.settings = settings;
    this.criteria = new Criteria(settings);
  }

  /**
   * The topic whose alarm timer has been running longest under this alarm rule, or `null` if no timer is
   * running.
   */
  get first(): Watch | null {
    return this.#first;
  }

  add(watch: Watch): void {
    this.watches.set(watch.topic, watch);
    this.counts.normal += 1;
  }

  remove(watch: Watch): void {
    this.move(watch, "normal");
    this.markUnreadable(watch, false);
    this.watches.delete(watch.topic);
    this.missing.delete(watch);
    this.counts.normal -= 1;
  }

  markUnreadable(watch: Watch, isUnreadable: boolean): void {
    this.counts.unreadable += Number(isUnreadable) - Number(watch.isUnreadable);
    watch.isUnreadable = isUnreadable;
  }

  /** Adds a topic to `missing` or removes it, after its phase or its field's history has changed. */
  indexMissing(watch: Watch): void {
    const isMissing = this.criteria.detectsMissing ? watch.phase === "raised" : watch.field?.isMissing;
    if (isMissing) this.missing.add(watch);
    else this.missing.delete(watch);
  }

  move(watch: Watch, phase: Phase): void {
    if (watch === this.#searchFrom) this.#searchFrom = watch.next;
    if (watch.phase === "waiting") this.#join(watch.previous, watch.next);
    watch.previous = null;
    watch.next = null;
    if (watch.phase !== phase) {
      this.counts[watch.phase] -= 1;
      this.counts[phase] += 1;
      watch.phase = phase;
    }
    if (watch.field !== null) this.indexMissing(watch);
    if (phase === "normal") {
      watch.lateReadingMs = null;
      watch.takenMs = null;
    }
    if (phase !== "waiting") {
      watch.firstMet = null;
      return;
    }
    const next = this.#successorOf(watch);
    this.#join(next === null ? this.#last : next.previous, watch);
    this.#join(watch, next);
  }

  /**
   * Returns the running alarm timer before which `watch` must be inserted to keep the list sorted by start
   * time. Returns `null` if it belongs at the end, as it usually does.
   *
   * The search starts at the previous result, because a new alarm rule inserts many timers next to each
   * other.
   */
  #successorOf(watch: Watch): Watch | null {
    if (this.#last === null || compareWatches(this.#last, watch) < 0) return null;
    let next = this.#searchFrom ?? this.#last;
    while (next.next !== null && compareWatches(next, watch) < 0) next = next.next;
    while (next.previous !== null && compareWatches(watch, next.previous) < 0) next = next.previous;
    this.#searchFrom = next;
    return next;
  }

  #join(previous: Watch | null, next: Watch | null): void {
    if (previous === null) this.#first = next;
    else previous.next = next;
    if (next === null) this.#last = previous;
    else next.previous = previous;
  }
}
