/**
 * Prevents false "no messages on this topic" alarms while this process rejects writes with `disk_full`.
 * Rejected writes never reach the state machine, so it would conclude that the devices had stopped. This
 * submits commands that restart the alarms' timers for the affected users. It holds no replicated state.
 */
import type { RefusalObserver } from "../../feature.ts";
import type { Needs } from "../../needs.ts";
import type { AlarmsView } from "../alarms.ts";
import type { RestartSilencesCommand } from "../commands.ts";
import { RESTART_AFTER_RATIO, silenceRules, silencesOf } from "../silences.ts";

/** The timers are restarted at least this often. */
const RESTART_PERIOD_MS_MAX = 60_000;
/** If more users than this are affected, the timers of all topics are restarted. */
const USERS_MAX = 1_000;
/** The most topics with rejected writes that are remembered between two reviews. */
const TOPICS_PER_REVIEW_MAX = 256;

type View = () => { readonly alarms: AlarmsView };

export class SilenceRestarter implements RefusalObserver {
  readonly #view: View;
  readonly #submit: (command: RestartSilencesCommand) => void;
  /**
   * For each user who is out of disk space, the users whose timers are restarted: that user, and the creators
   * of the topics that it tried to write to.
   */
  readonly #owners = new Map<string, Set<string>>();
  /** The topics with a rejected write since the last review, each with its writer's entry of `#owners`. */
  readonly #topics = new Map<string, Set<string>>();
  #nextRestartMs = 0;

  constructor(view: View, submit: (command: RestartSilencesCommand) => void) {
    this.#view = view;
    this.#submit = submit;
  }

  refused(user: string, { writes }: Needs): void {
    const owners = this.#owners.getOrInsert(user, new Set());
    this.#addOwner(owners, user);
    for (const { topic } of writes)
      if (this.#topics.size < TOPICS_PER_REVIEW_MAX) this.#topics.set(topic, owners);
  }

  review(nowMs: number, recovered: readonly string[]): void {
    this.#addTopicOwners();
    // Restart the timers once more when a user can write again, to give its devices time to send.
    if (recovered.length > 0 || nowMs >= this.#nextRestartMs) this.#restart(nowMs);
    for (const user of recovered) this.#owners.delete(user);
  }

  #addOwner(owners: Set<string>, owner: string): void {
    if (owners.has(owner) || owners.size > USERS_MAX) return;
    owners.add(owner);
    this.#nextRestartMs = 0;
  }

  #addTopicOwners(): void {
    for (const { watches } of silenceRules(this.#view().alarms)) {
      for (const [topic, owners] of this.#topics) {
        const watch = watches.get(topic);
        if (watch !== undefined) this.#addOwner(owners, watch.user);
      }
    }
    this.#topics.clear();
  }

  #restart(nowMs: number): void {
    const { alarms } = this.#view();
    const periodsMs = silenceRules(alarms).map(({ settings }) => RESTART_AFTER_RATIO * settings.forMs);
    if (periodsMs.length === 0) return;
    this.#nextRestartMs = nowMs + Math.min(RESTART_PERIOD_MS_MAX, ...periodsMs);
    const owners = new Set([...this.#owners.values()].flatMap((ofUser) => [...ofUser]));
    const users = owners.size > USERS_MAX ? [] : [...owners];
    if (silencesOf(alarms, users).next().done !== true) this.#submit({ kind: "restart-silences", users });
  }
}
