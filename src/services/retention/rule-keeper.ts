/**
 * Applies the replicated retention rules to this member's message store. It computes each topic's limits,
 * keeps statistics per rule, and serves operator queries.
 *
 * Some rules reject publishes at their size limit. The leader reports their disk usage to the state machine,
 * which does the rejecting.
 */

import { JangadaError } from "../../base/errors.ts";
import { AUTOMATIC, FOREVER, limits as usualLimits } from "../../base/limits/limits.ts";
import type { Clock } from "../../base/runtime/clock.ts";
import { NO_REMOVALS, type Removals } from "../../base/texts/removals.ts";
import { candidatesFor } from "../../base/topic-names/filter-candidates.ts";
import { filterMatches } from "../../base/topic-names/topic-name.ts";
import type {
  BudgetUse,
  Command,
  Retention,
  RetentionChange,
  RetentionRule,
} from "../../state-machine/command.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import { RuleSet } from "../../state-machine/retention/rule-set.ts";
import { checkRetentionChange } from "../../state-machine/retention/rules/rule-commands.ts";
import type {
  EarlyRemoval,
  RetentionLimits,
  RetentionPolicy,
  RetentionStore,
  RetentionSurvey,
  TopicLimits,
} from "../../store/retention-store.ts";
import type {
  BacklogRelease,
  HistoryView,
  PostponedRemovals,
  RetentionControl,
  RetentionPreview,
  RuleView,
  TopicRetention,
} from "./control.ts";
import { type CutoffOf, countOverdue, type GoneLettersOptions } from "./gone-letters.ts";
import type { Excess, NodeRetentionLimits } from "./grace-period.ts";
import type { HistoryForecast } from "./history-forecast.ts";
import { assertImportQuota } from "./import-quota.ts";
import { type BacklogSources, removedWithBacklogs } from "./released-backlogs.ts";
import { removedBeyond } from "./removals.ts";
import {
  diskWarning,
  limitWarnings,
  type Matched,
  type Overbooked,
  topicWarnings,
  viewOf,
} from "./rule-advice.ts";
import type { SizeLimit } from "./size-limit.ts";

export interface RuleKeeperOptions {
  /**
   * Returns the current state machine. This is a function because installing a snapshot replaces the
   * instance.
   */
  readonly machine: () => Machine;
  readonly store: Pick<RetentionStore, "survey" | "bytes" | "held"> & GoneLettersOptions["store"];
  /**
   * A clock whose `nowMs` returns the cluster-wide time that is recorded in Raft log entries, so that all
   * nodes agree on a message's age.
   */
  readonly clock: Clock;
  /**
   * Returns the node-wide age and size limits that retention should enforce now. They may be higher than
   * `defaults` for 24 hours after the settings were lowered.
   */
  readonly terms: () => NodeRetentionLimits;
  readonly postponed: RetentionControl["postponed"];
  /** Returns this member's retention settings, without regard to a grace period. */
  readonly settings: () => Pick<NodeRetentionLimits, "ageMs" | "bytes" | "heldBytes">;
  readonly sizeLimit: Pick<SizeLimit, "resolve" | "limits" | "lastCapacities">;
  readonly forecast: Pick<HistoryForecast, "view">;
  /** Returns the free disk space of every member, keyed by node id. */
  readonly disks: () => ReadonlyMap<string, { readonly freeBytes: number }>;
  readonly isLeader: () => boolean;
  readonly submit: (command: Command) => void;
}

type RuleOf = (topic: Topic) => RetentionRule | undefined;

/**
 * After running retention or measuring the rules' disk usage, the node waits about this many times as long as
 * that work took before repeating it. Each run may scan very many topics and sessions.
 */
export const REST_FACTOR = 10;
/**
 * If measuring the retention rules' disk usage takes less than this, it is cheap enough to repeat for every
 * query.
 */
const QUICK_MS = 50;
/** The maximum number of topics listed in a report or log line. */
export const NAMED_MAX = 10;
const CUT_SHORT_MS = 3_600_000;
const TOPICS_SORTED_PER_TURN = 5_000;
/**
 * The preview of a retention rule change examines only the affected topics if they are at most this fraction
 * of all topics. Above that, it is faster to examine every topic, which can use cached results and needs no
 * copy of the selected topics.
 */
const PARTIAL_RATIO_MAX = 1 / 4;
const UNCOUNTED =
  "What this removes could not be counted, because stored messages on this node are damaged or being replaced. Ask another member.";

export class RuleKeeper implements RetentionControl {
  readonly #options: RuleKeeperOptions;
  #figures: RetentionSurvey["rules"] = new Map();
  /**
   * The retention rules that the last full run of retention used. If the current rules differ, retention
   * should run again soon.
   */
  #applied: RuleSet | null = null;
  /**
   * Tells whether anything was published to a retention rule's topics since their disk usage was last
   * measured. It maps the rule's topic filter to the total bytes published by then. Only rules that reject
   * publishes when full are listed.
   */
  #measuredAt: ReadonlyMap<string, number> = new Map();
  /**
   * For each retention rule, when a size limit last forced its messages to be removed early, and which topics
   * lost the most.
   */
  readonly #cuts = new WeakMap<
    RetentionRule,
    { readonly atMs: number; readonly topics: readonly string[] }
  >();
  #survey: { readonly rules: RuleSet; readonly done: Promise<void>; restsUntilMs: number } | null = null;

  constructor(options: RuleKeeperOptions) {
    this.#options = options;
  }

  get defaults(): RetentionControl["defaults"] {
    const settings = this.#options.settings();
    return {
      ageMs: finiteOrInfinity(settings.ageMs),
      bytes: this.#options.sizeLimit.resolve(settings).bytes,
      isAutomatic: settings.bytes === AUTOMATIC,
    };
  }

  history(): Promise<HistoryView> {
    const { forecast, sizeLimit, settings } = this.#options;
    return forecast.view(sizeLimit.limits(settings()), this.defaults.ageMs);
  }

  /**
   * Whether retention should run soon. It should after a retention rule has changed. On the leader, it also
   * should when a rule rejects publishes because its estimated disk usage has reached its size limit. The run
   * measures the real usage, which may be lower.
   */
  get wantsRound(): boolean {
    const { retention } = this.#options.machine();
    if (retention.size === 0 && !this.#applied?.all.length) return false;
    const isGuessed = ({ filter, usedBytes, addedBytes }: BudgetUse): boolean =>
      usedBytes >= (retention.get(filter)?.bytes ?? 0) && addedBytes !== this.#measuredAt.get(filter);
    return (
      retention.current !== this.#applied || (this.#options.isLeader() && retention.uses().some(isGuessed))
    );
  }

  /**
   * Returns the limits and callbacks for a run of retention that starts now. `isStart` marks the run at node
   * startup. To keep startup fast, that run skips the size limits of retention rules and the default size
   * limit, which require examining every file.
   */
  beginRound(isStart: boolean): RetentionPolicy {
    const { machine } = this.#options;
    const { current: rules, size } = machine().retention;
    const uses = machine().retention.uses();
    if (!isStart) {
      this.#applied = rules;
      this.#measuredAt = new Map(uses.map(({ filter, addedBytes }) => [filter, addedBytes]));
    }
    const terms = this.#options.terms();
    return {
      ...this.#limits((topic) => rules.of(topic), terms),
      ruleSet: rules,
      ordinary: {
        ageMs: this.#limitsOf({}, undefined, terms).ageMs,
        ownVersion: () => machine().topics.retentionVersion,
      },
      isByTopicOnly: isStart && (size > 0 || this.defaults.isAutomatic),
      ruleNow: (id) => {
        const topic = machine().topics.byId(id);
        return topic && machine().retention.current.of(topic);
      },
      onMeasured: (figures) => {
        this.#figures = figures;
        this.#reportBudgetUsage(uses);
      },
    };
  }

  /** Returns the age limits by topic name. A preview passes other `rules`, or a topic with other settings. */
  cutoffs(rules?: RuleSet, changed?: Pick<Topic, "name" | "retention">): CutoffOf {
    const terms = this.#options.terms();
    const { topics, retention } = this.#options.machine();
    return (name) => {
      const own = (name === changed?.name ? changed : topics.byName(name))?.retention ?? {};
      return terms.cutoffOf(this.#limitsOf(own, (rules ?? retention.current).matching(name)[0], terms).ageMs);
    };
  }

  removedEarly(removals: readonly EarlyRemoval[]): void {
    const atMs = this.#options.clock.nowMs();
    const byRule = new Map<RetentionRule, string[]>();
    for (const { rule, topic } of removals.toSorted((a, b) => b.bytes - a.bytes)) {
      if (rule === undefined) continue;
      const topics = byRule.get(rule) ?? [];
      if (topics.length < NAMED_MAX) byRule.set(rule, [...topics, topic]);
    }
    for (const [rule, topics] of byRule) this.#cuts.set(rule, { atMs, topics });
  }

  /** Returns the topics that lost the most bytes in the latest eviction under `rule`. */
  evictedTopics(rule: RetentionRule): readonly string[] {
    return this.#cuts.get(rule)?.topics ?? [];
  }

  of(name: string): TopicRetention {
    const machine = this.#options.machine();
    const own = machine.topics.byName(name)?.retention ?? {};
    const [rule, ...overridden] = machine.retention.current.matching(name);
    const { ageMs, last, isProtected } = this.#limitsOf(own, rule, this.defaults);
    const capacities = this.#options.sizeLimit.lastCapacities(this.#options.settings());
    const capacity = capacities?.[isProtected ? "protected" : "ordinary"] ?? Number.POSITIVE_INFINITY;
    const ageFrom = own.ageMs !== undefined ? "topic" : rule !== undefined ? "rule" : "node";
    const isRefusing = rule !== undefined && machine.retention.isRefusing(rule);
    return {
      ageMs,
      ageFrom,
      bytes: own.bytes,
      last,
      rule,
      overridden,
      nodeBytes: Number.isFinite(capacity) ? Math.ceil(capacity) : this.defaults.bytes,
      isRefusing,
    };
  }

  assertImportQuota(topic: string): Promise<void> {
    const { machine, clock, store } = this.#options;
    const limits = this.#limits((it) => machine().retention.current.of(it));
    return assertImportQuota(
      {
        machine: machine(),
        scheduler: clock.scheduler,
        sortedTopics: () => this.#sortedTopics(),
        survey: (topicIds) => store.survey([{ ...limits, topicIds }]),
      },
      topic,
    );
  }

  async rules(): Promise<readonly RuleView[]> {
    const { machine, clock, store } = this.#options;
    const rules = machine().retention.current;
    if (rules.all.length === 0) return [];
    const startMs = clock.monotonicMs();
    if (this.#survey?.rules !== rules || startMs >= this.#survey.restsUntilMs) {
      const done = store
        .survey([{ ...this.#limits((topic) => rules.of(topic)), ruleSet: rules, isForRules: true }])
        .then(([found]) => {
          this.#figures = found?.rules ?? this.#figures;
        })
        .finally(() => {
          const tookMs = clock.monotonicMs() - startMs;
          survey.restsUntilMs = startMs + REST_FACTOR * (tookMs - QUICK_MS);
        });
      const survey = { rules, done, restsUntilMs: Number.POSITIVE_INFINITY };
      this.#survey = survey;
    }
    await this.#survey.done;
    return this.latest();
  }

  /** Returns all retention rules with their most recently measured statistics, without measuring again. */
  latest(): readonly RuleView[] {
    const { retention } = this.#options.machine();
    const nowMs = this.#options.clock.nowMs();
    return retention.current.all.map((rule) =>
      viewOf(rule, {
        figures: this.#figures.get(rule.filter),
        nowMs,
        isRefusing: retention.isRefusing(rule),
        isCutShort: nowMs - (this.#cuts.get(rule)?.atMs ?? Number.NEGATIVE_INFINITY) < CUT_SHORT_MS,
      }),
    );
  }

  /**
   * Returns the members whose disks cannot hold the size limits of all retention `rules` plus
   * `--retention-bytes`. A member's capacity is estimated as its free space plus the size of the messages
   * stored on this node.
   */
  overbooked(rules: RuleSet = this.#options.machine().retention.current): Overbooked[] {
    const { disks, store } = this.#options;
    const budgets = rules.all.reduce((sum, { bytes = 0 }) => sum + bytes, 0);
    if (budgets === 0) return [];
    // The default size limit gives way to budgets, down to its least value.
    const { bytes, isAutomatic } = this.defaults;
    const neededBytes = budgets + (isAutomatic ? usualLimits.retentionBytesMin : bytes);
    return [...disks()]
      .map(([node, { freeBytes }]) => ({ node, neededBytes, capacityBytes: freeBytes + store.bytes() }))
      .filter(({ capacityBytes }) => capacityBytes < neededBytes);
  }

  async preview(change: RetentionChange): Promise<RetentionPreview> {
    const { machine, store, clock } = this.#options;
    const result = checkRetentionChange(machine(), change);
    if (result.kind === "failed") throw new JangadaError(result.code, result.detail);
    const rule = change.kind === "set-retention" ? change.rule : undefined;
    const { filter } = change.kind === "set-retention" ? change.rule : change;
    const { current } = machine().retention;
    const previous = machine().retention.get(filter);
    const next = new RuleSet(current.all.filter((it) => it !== previous).concat(rule ?? []));
    const before: RuleOf = (topic) => current.of(topic);
    const after: RuleOf = (topic) =>
      filterMatches(filter, topic.name) ? next.matching(topic.name)[0] : before(topic);
    const matched = await this.#matched(filter, rule !== undefined, before, after);
    const limits = { ...this.#limits(before), isExact: true };
    const isIdle = matched.ruled === 0;
    const [changed, unchanged] = isIdle
      ? []
      : await store.survey([
          { ...limits, topic: this.#limits(after).topic, topicIds: matched.topicIds },
          limits,
        ]);
    const facts = {
      figures: changed?.rules.get(filter),
      nowMs: clock.nowMs(),
      isRefusing: false,
      isCutShort: false,
    };
    const node = { defaults: this.defaults, exceedsNode: facts.figures?.isCut === true };
    const warnings = [
      ...(changed === undefined && !isIdle ? [UNCOUNTED] : []),
      ...(rule === undefined ? [] : limitWarnings(viewOf(rule, facts), node)),
      ...topicWarnings(matched, this.defaults),
      ...this.overbooked(next).map(diskWarning),
    ];
    const { ruled: topics, messages } = matched;
    const removes = isIdle ? NO_REMOVALS : removedBeyond(changed, unchanged);
    const letters = await this.#overdueUnder(this.cutoffs(next));
    return { previous, topics, messages, removes: { ...removes, ...letters }, warnings };
  }

  async previewOwn(name: string, own: Retention): Promise<Removals> {
    const { machine, store, terms } = this.#options;
    const topic = machine().topics.byName(name);
    if (topic === undefined) throw new JangadaError("topic_not_found");
    const { current } = machine().retention;
    const limits = { ...this.#limits((it) => current.of(it)), isExact: true };
    const changed = this.#limitsOf(own, current.of(topic), terms());
    const [after, before] = await store.survey([
      { ...limits, topic: (id) => (id === topic.id ? changed : limits.topic(id)) },
      limits,
    ]);
    if (after === undefined) throw new JangadaError("not_ready", UNCOUNTED);
    const letters = await this.#overdueUnder(this.cutoffs(current, { name, retention: own }));
    return { ...removedBeyond(after, before), ...letters };
  }

  #overdueUnder(cutoffs: CutoffOf): ReturnType<typeof countOverdue> {
    const { machine, store, clock } = this.#options;
    return countOverdue({ machine, store, scheduler: clock.scheduler }, this.cutoffs(), cutoffs);
  }

  previewRelease(release: BacklogRelease): Promise<Removals> {
    const { machine, store, clock } = this.#options;
    const { current } = machine().retention;
    // Lift the size limit of backlogs, so that the dry runs differ only in who needs the messages.
    const limits = {
      ...this.#limits((topic) => current.of(topic)),
      heldBytesMax: Number.POSITIVE_INFINITY,
      isExact: true,
    };
    const survey: BacklogSources["survey"] = async (holds) => (await store.survey([limits], holds))[0];
    return removedWithBacklogs({ machine, scheduler: clock.scheduler, survey }, release);
  }

  postponed(goAhead: boolean): Promise<PostponedRemovals> {
    return this.#options.postponed(goAhead);
  }

  /**
   * Counts the messages that the `strict` retention limits would remove but the `lenient` ones would keep.
   * Returns `null` if the message store cannot determine that now.
   */
  async excess(
    strict: NodeRetentionLimits,
    lenient: NodeRetentionLimits,
    { holds, rankHeld }: Pick<RetentionPolicy, "holds" | "rankHeld">,
  ): Promise<Excess | null> {
    const { machine, store } = this.#options;
    const { current } = machine().retention;
    const limitsBy = (terms: NodeRetentionLimits): RetentionLimits => ({
      ...this.#limits((topic) => current.of(topic), terms),
      ...(rankHeld && { rankHeld }),
    });
    const [changed, unchanged] = await store.survey([strict, lenient].map(limitsBy), holds);
    if (changed === undefined) return null;
    let ofMessages = 0;
    const { messages, bytes } = removedBeyond(changed, unchanged, (id, due) => {
      ofMessages += store.stats(id).messages - due;
    });
    return { messages, bytes, ofMessages };
  }

  /**
   * Counts the messages that retention would remove if it ran now. Returns `null` if the message store cannot
   * determine that.
   */
  async due({
    holds,
    rankHeld,
  }: Pick<RetentionPolicy, "holds" | "rankHeld">): Promise<RetentionPreview["removes"] | null> {
    const { machine, store } = this.#options;
    const { current } = machine().retention;
    const limits = { ...this.#limits((topic) => current.of(topic)), ...(rankHeld && { rankHeld }) };
    const [survey] = await store.survey([limits], holds);
    return survey === undefined ? null : removedBeyond(survey);
  }

  /**
   * Counts the topics affected by setting (`isSet`) or removing the retention rule for `filter`. `before` and
   * `after` return a topic's rule before and after the change.
   *
   * The result lists those topics in `topicIds`, so that a preview of the change can skip all others. The
   * list is `undefined` if the preview should examine every topic, which has two possible reasons:
   *
   * - So many topics are affected that skipping the rest saves no time.
   * - The affected topics share a size limit with other topics, which could then lose messages too.
   */
  async #matched(
    filter: string,
    isSet: boolean,
    before: RuleOf,
    after: RuleOf,
  ): Promise<Matched & { messages: number; topicIds: readonly number[] | undefined }> {
    const { clock, machine, store, terms, sizeLimit } = this.#options;
    const matched = { messages: 0, ruled: 0, withOwn: 0, overridden: 0, exposed: 0, unruled: 0 };
    const topics = await this.#sortedTopics();
    const isNodeFull = store.bytes() > (sizeLimit.lastCapacities(terms())?.ordinary ?? terms().bytes);
    const topicIds: number[] = [];
    let competes = false;
    for (const topic of candidatesFor(filter, topics, machine().topics)) {
      if (clock.scheduler.isDue()) await clock.scheduler.nextTurn();
      if (!filterMatches(filter, topic.name)) continue;
      const old = before(topic);
      const next = after(topic);
      if ((isSet ? next : old)?.filter !== filter) {
        if (isSet) matched.overridden += 1;
        continue;
      }
      matched.ruled += 1;
      topicIds.push(topic.id);
      competes ||= next?.bytes === undefined ? isNodeFull : next.filter !== filter;
      matched.messages += store.stats(topic.id).messages;
      if (isSet && isOwn(topic.retention)) matched.withOwn += 1;
      if (next === undefined && topic.retention.ageMs === undefined) matched.unruled += 1;
      else if (old?.whenFull === "refuse" && next?.whenFull !== "refuse") matched.exposed += 1;
    }
    const isPartial = !competes && topicIds.length <= PARTIAL_RATIO_MAX * topics.length;
    return { ...matched, topicIds: isPartial ? topicIds : undefined };
  }

  async #sortedTopics(): Promise<readonly Topic[]> {
    for (;;) {
      const topics = this.#options.machine().topics.inOrder(TOPICS_SORTED_PER_TURN);
      if (topics !== null) return topics;
      await this.#options.clock.scheduler.nextTurn();
    }
  }

  #limits(ruleOf: RuleOf, terms: NodeRetentionLimits = this.#options.terms()): RetentionLimits {
    const { machine, sizeLimit } = this.#options;
    return {
      cutoffOf: terms.cutoffOf,
      ...sizeLimit.limits(terms),
      topic: (id) => {
        const topic = machine().topics.byId(id);
        return topic === undefined ? null : this.#limitsOf(topic.retention, ruleOf(topic), terms);
      },
    };
  }

  /**
   * Computes the retention limits in effect for a topic. Its `own` settings override the matching retention
   * `rule`, which overrides the `node` defaults.
   *
   * The topic always counts towards the rule's size limit, though. Otherwise, giving a topic a longer maximum
   * age could make it lose messages sooner, under the node's smaller size limit.
   */
  #limitsOf(
    own: Retention,
    rule: RetentionRule | undefined,
    node: Pick<NodeRetentionLimits, "ageMs">,
  ): TopicLimits {
    return {
      ageMs: own.ageMs ?? (rule ? rule.ageMs : finiteOrInfinity(node.ageMs)) ?? Number.POSITIVE_INFINITY,
      bytes: own.bytes ?? Number.POSITIVE_INFINITY,
      last: isOwn(own) ? undefined : rule?.last,
      isProtected: isOwn(own) || (rule !== undefined && rule.bytes === undefined),
      rule,
    };
  }

  /**
   * On the leader, tells the state machine the disk usage of each retention rule that rejects publishes when
   * full. Unchanged values are omitted, so an idle cluster writes nothing. If the command is lost, the next
   * run of retention repeats it.
   */
  #reportBudgetUsage(before: readonly BudgetUse[]): void {
    const { isLeader, submit } = this.#options;
    const uses = before.flatMap((use) => {
      const usedBytes = this.#figures.get(use.filter)?.diskBytes ?? 0;
      return usedBytes === use.usedBytes ? [] : [{ ...use, usedBytes }];
    });
    if (uses.length > 0 && isLeader()) submit({ kind: "measure-budgets", uses });
  }
}

/** Converts a value of `--retention-age` to the form of all other age limits. */
function finiteOrInfinity(ageMs: number): number {
  return ageMs === FOREVER ? Number.POSITIVE_INFINITY : ageMs;
}

function isOwn({ ageMs, bytes }: Retention): boolean {
  return ageMs !== undefined || bytes !== undefined;
}
