/** Holds the state of one alarm rule and of each topic that it watches. */
import type { AlarmSettings } from "./commands.js";
import { Criteria } from "./criteria.js";

/**
 * The states of a watched topic. "waiting" means that a silence or condition has begun but has not lasted
 * long enough to raise the alarm. Under a silence rule, a topic is therefore always "waiting" or "raised".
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
  /** The user who created the topic, and who is charged for this watch's memory. See holdings.ts. */
  readonly user: string;
  /** The alarm state of the topic. Change it only through `AlarmRule.move`. */
  phase: Phase = "normal";
  /**
   * When the silence or condition began. `sinceMs` is in log time, and `heardMs` is the same moment on the
   * `Uptime` clock.
   */
  sinceMs = 0;
  heardMs = 0;
  /**
   * A sequence number that orders watches whose waits began at the same time. It is 0 if the wait began
   * before the rule was set.
   */
  turn = 0;
  /** The most recent field value that met the condition, was unreadable, or cleared the alarm. */
  value = "";
  isUnreadable = false;
  previous: Watch | null = null;
  next: Watch | null = null;

  constructor(number: number, rule: AlarmRule, topic: string, user: string) {
    this.user = user;
    this.number = number;
    this.rule = rule;
    this.topic = topic;
  }
}

/**
 * Sorts waiting watches by the start of their wait. It uses only stored fields, so that loading the state
 * restores the same queue order.
 */
export function compareWatches(one: Watch, other: Watch): number {
  return one.heardMs - other.heardMs || one.turn - other.turn || other.number - one.number;
}

export class AlarmRule {
  readonly number: number;
  readonly name: string;
  settings: AlarmSettings;
  criteria: Criteria;
  /** A number that changes whenever the rule's settings change. */
  revision: number;
  /** Whether the rule already watches all matching topics that existed when it was set. */
  isComplete = false;
  /** When the rule was last set. This and `mutedUntilMs` are in log time. */
  setMs = 0;
  mutedUntilMs = 0;
  readonly watches = new Map<string, Watch>();
  readonly counts = { normal: 0, waiting: 0, raised: 0, unreadable: 0 };
  /**
   * The head of the linked list of waiting watches. All watches of a rule wait equally long, so a plain queue
   * keeps them sorted by due time without allocating for each message.
   */
  #first: Watch | null = null;
  #last: Watch | null = null;
  /** The queued watch at which `#successorOf` starts its next search for an insertion point. */
  #searchFrom: Watch | null = null;

  constructor(number: number, name: string, settings: AlarmSettings) {
    this.number = number;
    this.revision = number;
    this.name = name;
    this.settings = settings;
    this.criteria = new Criteria(settings);
  }

  /** The watch that has been waiting longest, or `null` if none is waiting. */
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
    this.counts.normal -= 1;
  }

  markUnreadable(watch: Watch, isUnreadable: boolean): void {
    this.counts.unreadable += Number(isUnreadable) - Number(watch.isUnreadable);
    watch.isUnreadable = isUnreadable;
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
    if (phase !== "waiting") return;
    const next = this.#successorOf(watch);
    this.#join(next === null ? this.#last : next.previous, watch);
    this.#join(watch, next);
  }

  /**
   * Returns the queued watch before which `watch` must be inserted, or `null` to append it, as for any live
   * message. Historical readings arrive sorted, so each search resumes where the last one stopped, and
   * together they traverse the queue only once.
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
