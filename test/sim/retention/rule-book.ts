/**
 * Retention rules, as the committed history gives them. A member may remove a message only if, at some time of the message's life,
 * the rule then in force allowed that.
 */

import { filterMatches } from "../../../src/base/topic-names/topic-name.js";
import type { Envelope, RetentionRule } from "../../../src/state-machine/command.js";
import type { Applied, StoredMessage } from "../../../src/state-machine/effects.js";
import type { Machine } from "../../../src/state-machine/machine.js";
import type { MessageStore } from "../../../src/store/message-store.js";
import { PLENTY, type Profile } from "../profile.js";
import type { World } from "../world.js";

/** The most specific first, so that the book needs none of the product's ranking. */
export const RULE_FILTERS = ["audit/b", "audit/#", "keep/b/#", "keep/+", "+/a", "#"] as const;
/** More than a message takes beside its payload, even alone in a segment. */
const OVERHEAD_BYTES = 500;

/** The time between two changes of the rules. */
interface Period {
  readonly rules: ReadonlyMap<string, RetentionRule>;
  /** The newest position, and the latest time that any member's clock has shown. */
  through: number;
  untilMs: number;
}

export class RuleBook {
  readonly #world: World;
  readonly #profile: Profile;
  #now: Period = { rules: new Map(), through: 0, untilMs: 0 };
  readonly #periods = [this.#now];
  readonly #outdated = new Map<object, Period>();
  readonly #messages: StoredMessage[] = [];
  /** By topic id, the messages that no member has removed yet. */
  readonly #kept = new Map<number, StoredMessage[]>();
  /** The book does not follow the settings of single topics. */
  readonly #withOwn = new Set<string>();
  /** By filter, the payload that a refusing rule has taken since it was last set or measured. */
  readonly #taken = new Map<string, number>();

  constructor(world: World, profile: Profile) {
    this.#world = world;
    this.#profile = profile;
  }

  clockShows(nowMs: number): number {
    this.#now.untilMs = Math.max(this.#now.untilMs, nowMs);
    return nowMs;
  }

  /** A paused member without which no majority has room goes on by the rules that it knows (docs/retention.md). */
  agesWhilePaused({ retention: { current }, head }: Machine, nowMs: number): void {
    let period = this.#outdated.get(current);
    if (period === undefined) {
      period = { rules: new Map(current.all.map((rule) => [rule.filter, rule])), through: 0, untilMs: 0 };
      this.#outdated.set(current, period);
      this.#periods.push(period);
    }
    Object.assign(period, { through: head, untilMs: Math.max(period.untilMs, nowMs) });
  }

  applied({ commands, timeMs }: Envelope, { results, effects }: Applied): void {
    if (!this.#profile.hasRules) return;
    this.clockShows(timeMs);
    for (const [at, command] of commands.entries()) {
      const result = results[at];
      if (result?.kind === "failed") continue;
      if (command.kind === "update-topic") this.#withOwn.add(command.topic);
      else if (command.kind === "set-retention") this.#change(command.rule.filter, command.rule);
      else if (command.kind === "remove-retention") this.#change(command.filter);
      else if (command.kind === "measure-budgets") this.#taken.clear();
      else if (command.kind === "publish" && result?.kind === "published" && !result.replayed)
        this.#took(command.topic, command.messages[0]?.payload.length ?? 0);
    }
    for (const message of effects.flatMap((effect) => (effect.kind === "append" ? effect.messages : []))) {
      const kept = this.#kept.get(message.topic.id) ?? [];
      this.#kept.set(message.topic.id, kept);
      kept.push(message);
      this.#messages.push(message);
      this.#now.through = message.position;
    }
  }

  /** Called after a member's round of retention. */
  retained(node: string, store: Pick<MessageStore, "trimmedThrough">): void {
    for (const [id, kept] of this.#kept) {
      const floor = store.trimmedThrough({ ids: [id] }, 0, 0);
      for (let oldest = kept[0]; oldest !== undefined && oldest.position <= floor; oldest = kept[0]) {
        const message = oldest;
        kept.shift();
        this.#world.check(
          this.#withOwn.has(message.topic.name) ||
            this.#periods.some((period) => this.#allows(period, message, kept)),
          () =>
            `retention: node ${node} removes ${message.position} of ${message.topic.name}, which its rule keeps`,
        );
      }
    }
  }

  #change(filter: string, rule?: RetentionRule): void {
    const rules = new Map(this.#now.rules);
    if (rule === undefined) rules.delete(filter);
    else rules.set(filter, rule);
    this.#now = { ...this.#now, rules };
    this.#periods.push(this.#now);
    this.#taken.delete(filter);
  }

  #took(topic: string, payloadBytes: number): void {
    const { filter = "", whenFull, bytes = 0 } = ruleOf(this.#now, topic) ?? {};
    if (whenFull !== "refuse") return;
    const taken = this.#taken.get(filter) ?? 0;
    this.#world.check(taken < bytes, () => `retention: ${filter} takes a message beyond its budget`);
    this.#taken.set(filter, taken + payloadBytes);
  }

  #allows(
    period: Period,
    { position, topic, timestampMs }: StoredMessage,
    later: readonly StoredMessage[],
  ): boolean {
    if (position > period.through) return false;
    const { retentionAgeMs, retentionBytes } = this.#profile;
    const rule = ruleOf(period, topic.name);
    const ageMs = period.untilMs - timestampMs;
    if (rule === undefined) return ageMs > retentionAgeMs || retentionBytes < PLENTY;
    const by = (limit: "age" | "last" | "budget"): true => {
      this.#world.counts[`removed by a rule's ${limit}`] += 1;
      return true;
    };
    if (rule.ageMs !== undefined && ageMs > rule.ageMs) return by("age");
    const successor = rule.last === undefined ? undefined : later[rule.last - 1];
    if (successor !== undefined && successor.position <= period.through) return by("last");
    if (rule.bytes === undefined) return retentionBytes < PLENTY;
    if (rule.whenFull === "refuse") return false;
    const rivals = this.#messages
      .slice(0, period.through)
      .filter(
        (it) =>
          (it.position >= position || this.#withOwn.has(it.topic.name)) &&
          ruleOf(period, it.topic.name) === rule,
      );
    return (
      rivals.reduce((sum, { payload }) => sum + payload.length + OVERHEAD_BYTES, 0) > rule.bytes &&
      by("budget")
    );
  }
}

function ruleOf({ rules }: Period, topic: string): RetentionRule | undefined {
  return rules.get(RULE_FILTERS.find((filter) => rules.has(filter) && filterMatches(filter, topic)) ?? "");
}
