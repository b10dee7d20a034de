/** One alarm rule, with the topics that it watches. */
import type { AlarmSettings } from "./commands.js";
import { Criteria } from "./criteria.js";

/** "waiting": a silence or a condition has begun, and has not lasted long enough. So every topic of a rule about silence waits or is raised. */
export const PHASES = ["normal", "waiting", "raised"] as const;
type Phase = (typeof PHASES)[number];

/** One topic under one rule. It goes by the name, since it outlasts a topic that retention has emptied. */
export class Watch {
  readonly number: number;
  readonly rule: AlarmRule;
  readonly topic: string;
  /** The one that made the topic; see holdings.ts. */
  readonly user: string;
  /** Changed by `AlarmRule.move`. */
  phase: Phase = "normal";
  /** When the silence or the condition began, by the log's time and by `Uptime`. */
  sinceMs = 0;
  heardMs = 0;
  /** Orders those that began at the same time; 0 if it began before its rule. */
  turn = 0;
  /** The last value that met the condition or could not be read, or the one that ended the alarm. */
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

/** The order of the queue, which a load must find again. */
export function inQueue(one: Watch, other: Watch): number {
  return one.heardMs - other.heardMs || one.turn - other.turn || other.number - one.number;
}

export class AlarmRule {
  readonly number: number;
  readonly name: string;
  settings: AlarmSettings;
  criteria: Criteria;
  /** Another number after each change of the settings. */
  revision: number;
  /** All topics that were there when it was set are watched. */
  isComplete = false;
  /** Both by the log's time. */
  setMs = 0;
  mutedUntilMs = 0;
  readonly watches = new Map<string, Watch>();
  readonly counts = { normal: 0, waiting: 0, raised: 0, unreadable: 0 };
  /** All wait equally long, so a queue orders them by their due times, and a reading allocates nothing. */
  #first: Watch | null = null;
  #last: Watch | null = null;
  /** A watch in the queue at which the search for the next place begins. */
  #searchFrom: Watch | null = null;

  constructor(number: number, name: string, settings: AlarmSettings) {
    this.number = number;
    this.revision = number;
    this.name = name;
    this.settings = settings;
    this.criteria = new Criteria(settings);
  }

  /** The one that has waited longest. */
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
   * Finds the watch before which this one belongs; `null` for the end, where live readings go. Past readings
   * arrive sorted, so each search continues from the last one, and all together pass the queue once.
   */
  #successorOf(watch: Watch): Watch | null {
    if (this.#last === null || inQueue(this.#last, watch) < 0) return null;
    let next = this.#searchFrom ?? this.#last;
    while (next.next !== null && inQueue(next, watch) < 0) next = next.next;
    while (next.previous !== null && inQueue(watch, next.previous) < 0) next = next.previous;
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
