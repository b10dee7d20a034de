/**
 * Plans which messages retention removes, in two steps. `propose` selects the messages that exceed a limit of
 * their topic, of a retention rule or of the node. `spare` then takes those out of the plan that sessions and
 * shared subscriptions still need. Writing messages to disk must be paused during each step.
 */

import type { Scheduler } from "../../../common/scheduler.ts";
import type { RetentionRule } from "../../state-machine/command.ts";
import {
  accountOf,
  isBudgeted,
  ordinaryCapacity,
  type RetentionAccount,
  TIERS,
  type Tier,
  tierOf,
} from "../messages/memory/account.ts";
import {
  type StoredTopicState,
  type TopicTable,
  uncompressedSizeOf,
} from "../messages/memory/topic-table.ts";
import type { Segment, SegmentCatalog } from "../messages/segments/segment-catalog.ts";
import type {
  Capacities,
  EarlyRemoval,
  FullBacklog,
  HoldAbove,
  LaterJobs,
  RetentionOutcome,
  RetentionPolicy,
  RetentionRuleStats,
} from "../retention-store.ts";
import type { SegmentDiskUsage } from "./disk-usage.ts";
import { type EvictionPool, evict } from "./eviction.ts";
import type { ExpirySweep } from "./expiry-sweep.ts";
import { cutsOfHeld, type HeldExcess, type HeldRange, startingAbove } from "./held-cuts.ts";
import type { PendingOmissions } from "./omission-choice.ts";
import { type HeldOmission, isGone } from "./omissions.ts";
import type { Qos0Scans } from "./qos0-scan.ts";
import { isWasteful } from "./rewrite-choice.ts";
import { bytesByAccount, liveBytes, type SegmentUsage } from "./segment-usage.ts";
import { type Portion, TrimPlan, type TrimPredicate } from "./trim-plan.ts";

/**
 * A topic that is all backlog counts as history while it is smaller than this fraction of the size limit. Telling the
 * two apart measures each of its segments in every round.
 */
const BACKLOG_TOPIC_RATIO_MIN = 1 / 1000;

export interface Segments {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly usage: SegmentUsage;
  readonly qos0Scans: Qos0Scans;
  readonly expiries: ExpirySweep;
}

export class RetentionRound implements RetentionOutcome {
  plan: TrimPlan;
  readonly lost = new Map<number, number>();
  lostMessages = 0;
  excess: ReadonlyMap<number, number> = new Map();
  /**
   * The ids of the topics in which the planned removals take only QoS 0 messages from offline persistent
   * sessions. Those sessions would not receive such messages anyway, so they are not told of a loss.
   */
  readonly qos0Trimmed = new Set<number>();
  /** What the planned removals take from consumers whose backlog is full, by topic id. */
  readonly laterJobs = new Map<number, LaterJobs>();
  /**
   * The disk bytes that are kept only because sessions or shared subscriptions still need them. They are
   * split by kind of topic: evicted first (`ordinary`), evicted last (`protected`), or with a separate disk
   * budget (`budgeted`).
   */
  readonly held = { ordinary: 0, protected: 0, budgeted: 0 };
  /**
   * The number of topics, messages and disk bytes that each retention rule keeps, keyed by the rule's topic
   * filter.
   */
  readonly rules = new Map<string, RetentionRuleStats>();
  readonly #segments: Segments;
  readonly #policy: RetentionPolicy;
  readonly #scheduler: Scheduler;
  /**
   * How many messages and bytes each topic loses to its own limits on age, size and message count, by topic
   * id. Messages evicted to free disk space are not included.
   */
  #due: ReadonlyMap<number, { readonly messages: number; readonly bytes: number }> = new Map();

  /** What the next rewrite should omit from the backlogs. It is empty unless they exceed their disk limit. */
  #omitted = { held: new Map<number, HeldOmission>(), bytes: new Map() as ReadonlyMap<number, number> };
  /** The limits that `RetentionLimits.capacities` gave for this round, or `null` if it was not asked. */
  #capacities: Capacities | null = null;

  constructor(segments: Segments, policy: RetentionPolicy) {
    this.#segments = segments;
    this.#policy = policy;
    this.#scheduler = segments.catalog.scheduler;
    this.plan = new TrimPlan(segments.catalog, segments.usage, policy.isExact);
  }

  /** What the next rewrite has to remove from the middle of topics. */
  get omissions(): PendingOmissions {
    const { gone = new Map(), cutoffOf, onLaterJobs } = this.#policy;
    return { ...this.#omitted, gone, nowMs: cutoffOf(0), onLaterJobs };
  }

  /**
   * Plans the removal of all messages that exceed a retention limit, ignoring for now whether a session or
   * consumer still needs them. Calls `forget` with the id of each stored topic that turns out to be deleted.
   */
  async propose(forget: (topicId: number) => void): Promise<void> {
    const hasRules = await this.#applyTopicLimits(forget);
    if (this.#policy.isByTopicOnly) return;
    if (hasRules) await this.#applyBudgets();
    await this.#applyNodeLimit();
    if (hasRules) await this.#measureRules();
  }

  /**
   * Cancels the planned removal of messages from every topic whose retention rule has changed since the
   * removal was planned.
   */
  async leaveOutChanged(): Promise<void> {
    const { ruleNow } = this.#policy;
    if (ruleNow === undefined) return;
    for (const [id, { state }] of this.plan.trims) {
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
      if (ruleNow(id) === state.account.rule) continue;
      this.plan.trims.delete(id);
      this.lost.delete(id);
      this.laterJobs.delete(id);
      this.#omitted.held.delete(id);
    }
  }

  /**
   * Changes retention's plan so that it keeps the messages that sessions and consumers have yet to read.
   * `holdAbove` returns the position after which a topic's messages are still needed.
   *
   * These messages may use the disk space reserved for them (`heldBytesMax`), plus whatever is unused of the
   * node's limit (`bytesMax`). If they need more, some are removed anyway, but none that a lossless consumer
   * needs.
   */
  async spare(holdAbove: HoldAbove): Promise<void> {
    const { catalog, usage } = this.#segments;
    const proposal = this.plan;
    const heldTopics = new Set<StoredTopicState>();
    const { isExact, gone, fullBacklog } = this.#policy;
    this.plan = new TrimPlan(catalog, usage, isExact, proposal.byMessage);
    const states = [...proposal.trims.values()].map(({ state }) => state);
    await this.plan.advance(states, (portion, { state }) => {
      const { firstPosition, lastPosition } = portion;
      if (lastPosition > proposal.floorOf(state)) return false;
      const { id } = state.ref;
      if (isGone(gone?.get(id), firstPosition, lastPosition)) return true;
      const full = fullBacklog?.(id);
      const sessionsAbove = holdAbove(id, "sessions");
      const consumersAbove = full?.consumersAbove ?? holdAbove(id, "consumers");
      const isHeld =
        (full !== undefined && overlaps(portion, full)) ||
        lastPosition > consumersAbove ||
        (lastPosition > sessionsAbove && lastPosition > this.#endOfQos0(state, sessionsAbove));
      if (isHeld) {
        heldTopics.add(state);
        return false;
      }
      if (lastPosition > sessionsAbove) this.qos0Trimmed.add(id);
      this.#noteLaterJobs(id, portion);
      return true;
    });
    // A session that is behind must be told if it loses an overdue message, whatever else it loses.
    for (const [id, { overdue }] of gone ?? []) if (overdue.length > 0) this.qos0Trimmed.delete(id);
    if (heldTopics.size === 0) return;
    const held = await this.#countHeld(proposal);
    if (held.excessBytes <= 0) return;
    const ranges: HeldRange[] = [];
    await this.#scheduler.each(heldTopics, (state) => {
      ranges.push(this.#heldRange(state, proposal.floorOf(state), holdAbove));
    });
    // QoS 0 messages that lie between needed messages are filtered out while their segment is compressed.
    const excess = { ...held, ranges, mayRemoveQos0: this.#policy.mayCompress !== false };
    const { cuts, kept, omissions, omittedBytes } = await cutsOfHeld(
      this.#segments,
      excess,
      this.#policy.rankHeld,
    );
    this.excess = kept;
    this.#omitted = { held: omissions, bytes: omittedBytes };
    const losers = [...heldTopics].filter(({ ref }) => cuts.has(ref.id));
    await this.plan.advance(losers, (portion, { state }) => {
      const { lastPosition, messages } = portion;
      if (lastPosition > Math.min(cuts.get(state.ref.id) ?? 0, proposal.floorOf(state))) return false;
      this.lost.set(state.ref.id, lastPosition);
      this.lostMessages += messages;
      this.#noteLaterJobs(state.ref.id, portion);
      const sessionsAbove = holdAbove(state.ref.id, "sessions");
      if (lastPosition > this.#endOfQos0(state, sessionsAbove)) this.qos0Trimmed.delete(state.ref.id);
      else if (lastPosition > sessionsAbove) this.qos0Trimmed.add(state.ref.id);
      return true;
    });
    await this.#countHeld(proposal);
  }

  /** Describes who needs the messages that a topic keeps beyond its retention, which ends at `through`. */
  #heldRange(state: StoredTopicState, through: number, holdAbove: HoldAbove): HeldRange {
    const { id } = state.ref;
    const full = this.#policy.fullBacklog?.(id);
    const above = this.plan.floorOf(state);
    const sessionsAbove = this.#endOfQos0(state, holdAbove(id, "sessions"));
    const consumersAbove = full?.consumersAbove ?? holdAbove(id, "consumers");
    const losslessAbove = full?.losslessAbove ?? holdAbove(id, "lossless");
    const range = { state, above, through, sessionsAbove, consumersAbove, losslessAbove };
    if (full === undefined || full.after === full.through || this.plan.firstOf(state) > full.through)
      return startingAbove(range, above);
    const pinned = { after: above, through: Math.min(through, full.through) };
    const unneededThrough = Math.min(through, sessionsAbove, consumersAbove);
    return startingAbove({ ...range, pinned }, Math.max(pinned.through, unneededThrough));
  }

  /** Records the removal of a portion, if it came after the jobs that a full backlog keeps. */
  #noteLaterJobs(topicId: number, { firstPosition, lastPosition, messages }: Portion): void {
    if (lastPosition <= (this.#policy.fullBacklog?.(topicId)?.through ?? lastPosition)) return;
    const known = this.laterJobs.get(topicId) ?? { after: firstPosition - 1, messages: 0 };
    this.laterJobs.set(topicId, {
      ...known,
      topicId,
      through: lastPosition,
      messages: known.messages + messages,
    });
  }

  /**
   * Returns the last position of the unbroken sequence of QoS 0 messages that a topic is known to store after
   * the position `after`. The result is at least `after`.
   */
  #endOfQos0(state: StoredTopicState, after: number): number {
    const { catalog, table } = this.#segments;
    // Find the position up to which the topic certainly has no stored messages. Normally that is just before
    // its oldest known message. But a damaged file without an index (`unlisted`) may hide older ones. In that
    // case, rely only on how far retention has removed messages (`floor`).
    const emptyThrough = catalog.suspects.unlisted.length > 0 ? state.floor : state.firstPosition - 1;
    return table.qos0.endOfRun(state, Math.max(after, emptyThrough));
  }

  /**
   * Returns the planned removals of messages that are still within their topics' own limits, and are evicted
   * only for disk space.
   */
  early(): EarlyRemoval[] {
    const removals: EarlyRemoval[] = [];
    for (const [id, { state, messages, bytes }] of this.plan.trims) {
      const due = this.#due.get(id) ?? { messages: 0, bytes: 0 };
      if (messages <= due.messages) continue;
      removals.push({
        topic: state.ref.name,
        ...state.account,
        messages: messages - due.messages,
        bytes: bytes - due.bytes,
      });
    }
    return removals;
  }

  /**
   * Returns the numbers of the segments that can be deleted, because they will be empty once retention has
   * removed the planned messages. They may include the segment that is being written.
   */
  async drops(): Promise<Set<number>> {
    const drops = new Set<number>();
    const { catalog } = this.#segments;
    for (const segment of catalog.filled()) {
      if ((await catalog.suspects.unlessDamaged(this.#isNeeded(segment))) === false)
        drops.add(segment.number);
    }
    return drops;
  }

  /**
   * Plans to remove the messages that exceed each topic's own limits on age, bytes and message count. Some
   * may remain, because a block of messages is normally removed only as a whole (see `TrimPlan.advance`).
   *
   * Calls `forget` for each deleted topic. Returns whether any topic is covered by a retention rule.
   */
  async #applyTopicLimits(forget: (topicId: number) => void): Promise<boolean> {
    const { table, usage } = this.#segments;
    const old: StoredTopicState[] = [];
    const large: StoredTopicState[] = [];
    let hasRules = false;
    let changedFrom = Number.POSITIVE_INFINITY;
    const { states, assignedBy } = await this.#topicsToCheck();
    table.assignedBy = undefined;
    for (const state of states) {
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
      const limits = this.#policy.topic(state.ref.id);
      if (limits === null) {
        forget(state.ref.id);
        continue;
      }
      const { bytes, ageMs, last = Number.POSITIVE_INFINITY } = limits;
      const account = accountOf(limits);
      if (account !== state.account && state.messages > 0)
        changedFrom = Math.min(changedFrom, state.firstPosition);
      table.setAccount(state, account);
      hasRules ||= account.rule !== undefined;
      if (state.bytes > bytes || state.messages > last) large.push(state);
      else if (state.messages > 0 && state.firstTimestampMs < this.#policy.cutoffOf(ageMs)) old.push(state);
    }
    table.assignedBy = assignedBy;
    usage.outdateFrom(changedFrom);
    const shouldTrim: TrimPredicate = (portion, { state, bytes, messages }) => {
      // Look up the topic's retention limits again instead of caching them. Retention may process every topic
      // at once, and a cached object for each might not fit in the heap.
      const limits = this.#policy.topic(state.ref.id);
      if (limits === null) return false;
      return (
        portion.newestTimestampMs < this.#policy.cutoffOf(limits.ageMs) ||
        state.bytes - bytes - portion.bytes >= limits.bytes ||
        state.messages - messages - portion.messages >= (limits.last ?? Number.POSITIVE_INFINITY)
      );
    };
    // Plan the removals separately for topics over their age limit (`old`) and over their size limit
    // (`large`), for speed. The `large` topics usually have only recent messages. In a combined pass, they
    // would be looked up in vain in every file that the `old` topics need.
    for (const states of [old, large]) await this.plan.advance(states, shouldTrim);
    await this.#applyGone();
    const backlog = table.get(this.#policy.backlogTopicId ?? 0);
    if (
      backlog !== undefined &&
      uncompressedSizeOf(backlog) > BACKLOG_TOPIC_RATIO_MIN * this.#policy.bytesMax
    )
      await this.plan.advance([backlog], () => true);
    // Remember what the topics' own limits remove, to tell it apart later from what is evicted for lack of
    // disk space. A shallow copy suffices, because later planning replaces the map's values instead of
    // modifying them.
    this.#due = new Map(this.plan.trims);
    return hasRules;
  }

  /** Plans to remove each topic's oldest messages as far as they are gone, or expired long ago. */
  async #applyGone(): Promise<void> {
    const { table, expiries } = this.#segments;
    const { gone, expiredBeforeMs } = this.#policy;
    const states = [...(gone?.keys() ?? [])].flatMap((id) => table.get(id) ?? []);
    for (const state of states) this.plan.byMessage.add(state);
    await this.plan.advance(states, ({ firstPosition, lastPosition }, { state }) =>
      isGone(gone?.get(state.ref.id), firstPosition, lastPosition),
    );
    if (expiredBeforeMs !== undefined) await expiries.addTo(this.plan, expiredBeforeMs);
  }

  /**
   * Returns the topics whose limits this round must look up, and what all accounts are based on afterwards. An
   * ordinary topic stays ordinary until a rule or some topic's own retention changes, and only its age can make it due.
   */
  async #topicsToCheck(): Promise<{ states: StoredTopicState[]; assignedBy: TopicTable["assignedBy"] }> {
    const { table } = this.#segments;
    const { ruleSet, isForRules, ordinary } = this.#policy;
    const { assignedBy, buckets } = table;
    const ownVersion = ordinary?.ownVersion();
    if (ruleSet !== undefined && ruleSet === assignedBy?.ruleSet) {
      if (isForRules) return { states: [...buckets.configured()], assignedBy };
      if (ordinary !== undefined && ownVersion === assignedBy.ownVersion) {
        const cutoffMs = this.#policy.cutoffOf(ordinary.ageMs);
        return { states: await buckets.configuredOrOlder(this.#scheduler, cutoffMs), assignedBy };
      }
    }
    return { states: [...table.states()], assignedBy: { ruleSet, ownVersion } };
  }

  /**
   * Plans to evict messages wherever the topics under one retention rule together exceed that rule's disk
   * limit, unless the rule rejects publishes instead. Topics that also have retention settings of their own
   * lose messages last.
   */
  async #applyBudgets(): Promise<void> {
    const used = bytesByAccount((await this.plan.usages()).values());
    const pools = new Map<RetentionAccount, EvictionPool>();
    for (const [account, usedBytes] of used) {
      if (!isBudgeted(account) || account.rule.whenFull === "refuse") continue;
      const { rule, isProtected } = account;
      const protectedBytes = used.get(accountOf({ rule, isProtected: true })) ?? 0;
      const capacity = isProtected ? rule.bytes : ordinaryCapacity(rule.bytes, protectedBytes);
      const bytesIn = ({ accounts }: SegmentDiskUsage): number => accounts.get(account) ?? 0;
      if (usedBytes > capacity) pools.set(account, { capacity, bytesIn, slackBytes: 0 });
    }
    if (pools.size > 0) await this.#evict((account) => pools.get(account));
  }

  async #applyNodeLimit(): Promise<void> {
    const { bytesMax, capacities } = this.#policy;
    if (capacities === undefined && this.#segments.catalog.bytes() <= bytesMax) return;
    const own = await this.#ownCapacities(this.plan);
    const protectedBytes = await this.#applyToTier("protected", {
      capacity: own?.protected ?? bytesMax,
      bytesIn: (usage) => usage.protected,
      slackBytes: 0,
    });
    if (this.#policy.isForRules) return;
    const capacity = own?.ordinary ?? ordinaryCapacity(bytesMax, protectedBytes);
    await this.#applyToTier("ordinary", { capacity, bytesIn: ordinaryCost, slackBytes: capacity / 2 });
  }

  /** Returns the limit of each kind of message, or `null` if they share `bytesMax`. */
  async #ownCapacities(plan: TrimPlan): Promise<Capacities | null> {
    const { capacities } = this.#policy;
    if (capacities === undefined || this.#capacities !== null) return this.#capacities;
    const usages = [...(await plan.usages()).values()];
    this.#capacities = capacities({
      ordinary: sum(usages.map(ordinaryCost)),
      protected: sum(usages.map((usage) => usage.protected)),
      budgeted: sum(usages.map((usage) => usage.budgeted)),
    });
    return this.#capacities;
  }

  /**
   * Plans to evict messages from one class of topics (`tier`) if together they use more disk space than
   * `pool.capacity`. Returns their disk usage before the eviction.
   */
  async #applyToTier(tier: Tier, pool: EvictionPool): Promise<number> {
    const usedBytes = sum([...(await this.plan.usages()).values()].map(pool.bytesIn));
    if (usedBytes > pool.capacity)
      await this.#evict((account) => (tierOf(account) === tier ? pool : undefined));
    return usedBytes;
  }

  async #evict(poolOf: (account: RetentionAccount) => EvictionPool | undefined): Promise<void> {
    const pools = new Map<EvictionPool, StoredTopicState[]>();
    await this.#scheduler.each(this.#segments.table.states(), (state) => {
      const pool = poolOf(state.account);
      if (pool === undefined || state.messages === 0) return;
      pools.getOrInsert(pool, []).push(state);
    });
    await evict(this.#segments.catalog, this.plan, pools);
  }

  async #measureRules(): Promise<void> {
    const statsOf = ({ filter }: RetentionRule): RetentionRuleStats => {
      return this.rules.getOrInsert(filter, {
        topics: 0,
        messages: 0,
        diskBytes: 0,
        oldestMs: Number.POSITIVE_INFINITY,
        isCut: false,
      });
    };
    for (const [{ rule }, bytes] of bytesByAccount((await this.plan.usages()).values()))
      if (rule !== undefined) statsOf(rule).diskBytes += Math.round(bytes);
    for (const state of this.#segments.table.buckets.configured()) {
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
      if (state.account.rule === undefined) continue;
      const stats = statsOf(state.account.rule);
      const trim = this.plan.trims.get(state.ref.id);
      const trimmed = trim?.messages ?? 0;
      stats.isCut ||= trimmed > (this.#due.get(state.ref.id)?.messages ?? 0);
      if (state.messages === trimmed) continue;
      stats.topics += 1;
      stats.messages += state.messages - trimmed;
      const { firstPosition, firstTimestampMs } = trim ?? state;
      if (firstPosition > 0) stats.oldestMs = Math.min(stats.oldestMs, firstTimestampMs);
    }
  }

  /**
   * Measures the disk space used by messages that are kept only for sessions and consumers, and by how much
   * it exceeds its limit. The baseline is `proposal`: what retention would remove if nobody needed any
   * message.
   */
  async #countHeld(proposal: TrimPlan): Promise<Pick<HeldExcess, "segments" | "excessBytes">> {
    const { bytesMax, heldBytesMax = 0 } = this.#policy;
    const proposed = await proposal.usages();
    const parts = [...(await this.plan.usages())].map(([segment, usage]) => {
      const without = proposed.get(segment) ?? usage;
      const more = (tier: Tier): number => Math.max(0, usage[tier] - without[tier]);
      const bytes = Math.max(0, stayingBytes(usage) - stayingBytes(without));
      return {
        segment,
        bytes,
        ordinary: more("ordinary"),
        protected: more("protected"),
        budgeted: more("budgeted"),
      };
    });
    const own = await this.#ownCapacities(proposal);
    const usedBytes = sum([...proposed.values()].map(own === null ? nodeCost : ordinaryCost));
    const allowedBytes = (own?.held ?? heldBytesMax) + Math.max(0, (own?.ordinary ?? bytesMax) - usedBytes);
    for (const tier of TIERS) this.held[tier] = sum(parts.map((part) => part[tier]));
    const segments = parts.filter((part) => part.bytes + liveBytes(part) > 0);
    return { segments, excessBytes: sum(parts.map(({ bytes }) => bytes)) - allowedBytes };
  }

  /**
   * Returns whether a segment must be kept, because it will still contain a message after retention has made
   * its planned removals.
   */
  async #isNeeded(segment: Segment): Promise<boolean> {
    const { catalog, table } = this.#segments;
    const isVisible = (topicId: number, lastPosition: number): boolean => {
      const state = table.get(topicId);
      return state !== undefined && this.plan.floorOf(state) < lastPosition;
    };
    const witness = segment.kind === "sealed" ? segment.witness : null;
    if (witness !== null && isVisible(witness.topicId, witness.lastPosition)) return true;
    return catalog.use(segment, async ({ index }) => {
      for (const topicId of index.topicIds()) {
        if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
        const lastPosition = index.summary(topicId)?.lastPosition ?? 0;
        if (!isVisible(topicId, lastPosition)) continue;
        if (segment.kind === "sealed") segment.witness = { topicId, lastPosition };
        return true;
      }
      return false;
    });
  }
}

/**
 * Returns whether a portion may have jobs that a full backlog keeps. If it keeps none, a portion that reaches across
 * its cursor is only divided, so that the finished jobs in it are not counted as lost.
 */
function overlaps(
  { firstPosition, lastPosition, isIndivisible }: Portion,
  { after, through }: FullBacklog,
): boolean {
  return lastPosition > after && firstPosition <= through && (after < through || !isIndivisible);
}

/**
 * Returns the size that a segment will have on disk after compaction. If too few of its messages are removed
 * to justify compacting it, that is its full current size.
 */
function stayingBytes(usage: SegmentDiskUsage): number {
  return isWasteful(usage, true) ? liveBytes(usage) : usage.total;
}

/**
 * Returns how many bytes of a segment count against the node's disk limit. Topics whose retention rule has
 * its own disk limit are excluded proportionally. If they have a third of the remaining message bytes, two
 * thirds of the segment count.
 */
function nodeCost(usage: SegmentDiskUsage): number {
  return stayingBytes(usage) * (1 - usage.budgeted / Math.max(1, liveBytes(usage)));
}

function ordinaryCost(usage: SegmentDiskUsage): number {
  return usage.ordinary === 0 ? 0 : nodeCost(usage) - usage.protected;
}

function sum(values: Iterable<number>): number {
  let total = 0;
  for (const value of values) total += value;
  return total;
}
