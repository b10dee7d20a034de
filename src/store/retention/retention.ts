/**
 * Decides one round of retention. `propose` applies each topic's limits and then the node's limit on bytes; `spare` takes
 * back the part that sessions and shares need. No message may be written while either runs.
 */

import { setImmediate as nextTurn } from "node:timers/promises";
import { TurnCounter } from "../../../common/turn-counter.js";
import { levelFor } from "../../limits/limits.js";
import type { EarlyRemoval, HoldAbove, RetentionOutcome, RetentionPolicy } from "../message-store.js";
import { diskBytesOf } from "../messages/block.js";
import type { Segment, SegmentCatalog } from "../messages/segment-catalog.js";
import type { TopicState, TopicTable } from "../messages/topic-table.js";
import { cutsOfHeld, type HeldExcess } from "./held-cuts.js";
import { isWasteful } from "./rewrite-choice.js";
import { liveBytes, type SegmentUsage, type Usage, visitTopics } from "./segment-usage.js";
import { TrimPlan } from "./trim-plan.js";

/** Ordinary topics keep this part of `bytesMax` even if protected ones fill it all, so that their readers can resume. */
const ORDINARY_SHARE_MIN = 1 / 10;

export interface Segments {
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly usage: SegmentUsage;
}

export class RetentionRound implements RetentionOutcome {
  plan: TrimPlan;
  readonly lost = new Map<number, number>();
  lostMessages = 0;
  /** Bytes on disk that stay only for sessions and shares. */
  readonly held = { ordinary: 0, protected: 0 };
  readonly #segments: Segments;
  readonly #policy: RetentionPolicy;
  readonly #turns = new TurnCounter();
  /** By topic id, the part of the proposal that the topic's own limits remove. */
  #due: ReadonlyMap<number, { readonly messages: number; readonly bytes: number }> = new Map();

  constructor(segments: Segments, policy: RetentionPolicy) {
    this.#segments = segments;
    this.#policy = policy;
    this.plan = new TrimPlan(segments.catalog, segments.usage);
  }

  /** Plans as if nothing were held. `forget` is called for each deleted topic. */
  async propose(forget: (topicId: number) => void): Promise<void> {
    await this.#applyTopicLimits(forget);
    const { catalog, table } = this.#segments;
    const { bytesMax } = this.#policy;
    if (catalog.bytes() <= bytesMax) return;
    const usages = [...(await this.plan.usages())];
    const protectedBytes = sum(usages.map(([, usage]) => usage.protected));
    if (protectedBytes > bytesMax) {
      const segments = usages.filter(([, usage]) => usage.protected > 0).map(([segment]) => segment);
      await this.#levelProtected(segments, bytesMax / protectedBytes);
    }
    const ordinary = new Map(usages.map(([segment, usage]) => [segment, ordinaryCost(usage)]));
    const roomBytes = Math.max(bytesMax - protectedBytes, bytesMax * ORDINARY_SHARE_MIN);
    const cut = cutFor(ordinary, sum(ordinary.values()) - roomBytes);
    const oldest = [...table.states()].filter(
      ({ isProtected, messages, firstPosition }) => !isProtected && messages > 0 && firstPosition <= cut,
    );
    await this.plan.advance(oldest, ({ lastPosition }) => lastPosition <= cut);
  }

  /** Replaces the proposal with a plan that never goes beyond it, and keeps held messages up to `heldBytesMax`. */
  async spare(holdAbove: HoldAbove): Promise<void> {
    const { catalog, usage } = this.#segments;
    const proposal = this.plan;
    const heldTopics = new Set<TopicState>();
    this.plan = new TrimPlan(catalog, usage);
    const states = [...proposal.trims.values()].map(({ state }) => state);
    await this.plan.advance(states, ({ lastPosition }, { state }) => {
      if (lastPosition > proposal.floorOf(state)) return false;
      if (lastPosition <= holdAbove(state.ref.id)) return true;
      heldTopics.add(state);
      return false;
    });
    if (heldTopics.size === 0) return;
    const held = await this.#countHeld(proposal);
    if (held.excessBytes <= 0) return;
    const ranges = Array.from(heldTopics, (state) => ({
      topicId: state.ref.id,
      above: this.plan.floorOf(state),
      through: proposal.floorOf(state),
    }));
    const cuts = await cutsOfHeld(catalog, { ...held, ranges }, this.#policy.rankHeld);
    const losers = [...heldTopics].filter(({ ref }) => cuts.has(ref.id));
    await this.plan.advance(losers, ({ lastPosition, messages }, { state }) => {
      if (lastPosition > Math.min(cuts.get(state.ref.id) ?? 0, proposal.floorOf(state))) return false;
      this.lost.set(state.ref.id, lastPosition);
      this.lostMessages += messages;
      return true;
    });
    await this.#countHeld(proposal);
  }

  /** The part of the plan that is within the topics' own limits. */
  early(): EarlyRemoval[] {
    const removals: EarlyRemoval[] = [];
    for (const [id, { state, messages, bytes }] of this.plan.trims) {
      const due = this.#due.get(id) ?? { messages: 0, bytes: 0 };
      if (messages <= due.messages) continue;
      const { ref, isProtected } = state;
      removals.push({
        topic: ref.name,
        isProtected,
        messages: messages - due.messages,
        bytes: bytes - due.bytes,
      });
    }
    return removals;
  }

  /** Numbers of the segments in which the plan leaves nothing. The active one may be among them. */
  async drops(): Promise<Set<number>> {
    const drops = new Set<number>();
    for (const segment of this.#segments.catalog.filled()) {
      if (!(await this.#isNeeded(segment))) drops.add(segment.number);
    }
    return drops;
  }

  /** A portion goes when it is wholly too old, or when the topic still reaches its byte limit without it. */
  async #applyTopicLimits(forget: (topicId: number) => void): Promise<void> {
    const { table, usage } = this.#segments;
    const past: TopicState[] = [];
    for (const state of [...table.states()]) {
      if (this.#turns.isDue()) await nextTurn();
      const limits = this.#policy.topic(state.ref.id);
      if (limits === null) {
        forget(state.ref.id);
        continue;
      }
      const { bytes, ageMs, isProtected = false } = limits;
      if (isProtected !== state.isProtected) usage.outdate(state, state.lastPosition);
      state.isProtected = isProtected;
      const cutoffMs = this.#policy.nowMs - ageMs;
      const isDue = state.messages > 0 && (state.firstTimestampMs < cutoffMs || state.bytes > bytes);
      if (isDue) past.push(state);
    }
    await this.plan.advance(past, (portion, { state, bytes }) => {
      // Asked again instead of kept: a round may cover every topic, and must fit into the heap.
      const limits = this.#policy.topic(state.ref.id);
      if (limits === null) return false;
      const cutoffMs = this.#policy.nowMs - limits.ageMs;
      return portion.newestTimestampMs < cutoffMs || state.bytes - bytes - portion.bytes >= limits.bytes;
    });
    // A later `advance` replaces a topic's trim, and leaves this one as it is.
    this.#due = new Map(this.plan.trims);
  }

  /** Cuts the largest protected topics to one size, so that `share` of their bytes stays and small ones lose nothing. */
  async #levelProtected(segments: readonly Segment[], share: number): Promise<void> {
    const { catalog, table } = this.#segments;
    const sizes = new Map<TopicState, number>();
    const isProtected = (id: number): boolean => table.get(id)?.isProtected === true;
    for (const segment of segments) {
      await catalog.use(segment, ({ index }) =>
        visitTopics(index, isProtected, (id, blocks) => {
          const state = table.get(id);
          if (state === undefined) return;
          const floor = this.plan.floorOf(state);
          sizes.set(state, (sizes.get(state) ?? 0) + sum(blocks.map((block) => diskBytesOf(block, floor))));
        }),
      );
    }
    const level = levelFor(sizes.values(), sum(sizes.values()) * share);
    const largest = [...sizes].filter(([, size]) => size > level).map(([state]) => state);
    await this.plan.advance(largest, ({ diskBytes }, { state }) => {
      const size = sizes.get(state) ?? 0;
      if (diskBytes === undefined || size <= level) return false;
      sizes.set(state, size - diskBytes);
      return true;
    });
  }

  /** Counts the bytes that the plan keeps beyond the proposal, and how many of them are too many. */
  async #countHeld(proposal: TrimPlan): Promise<Omit<HeldExcess, "ranges">> {
    const { bytesMax, heldBytesMax = 0 } = this.#policy;
    const proposed = await proposal.usages();
    const parts = [...(await this.plan.usages())].map(([segment, usage]) => {
      const without = proposed.get(segment) ?? usage;
      const ordinary = Math.max(0, usage.ordinary - without.ordinary);
      const bytes = Math.max(0, stayingBytes(usage) - stayingBytes(without));
      return { segment, bytes, ordinary, protected: Math.max(0, usage.protected - without.protected) };
    });
    const unusedBytes = Math.max(0, bytesMax - sum([...proposed.values()].map(stayingBytes)));
    this.held.ordinary = sum(parts.map((part) => part.ordinary));
    this.held.protected = sum(parts.map((part) => part.protected));
    const segments = parts.filter((part) => part.bytes + part.ordinary + part.protected > 0);
    return { segments, excessBytes: sum(parts.map(({ bytes }) => bytes)) - heldBytesMax - unusedBytes };
  }

  /** Whether the segment has a message above its topic's floor. */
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
        if (this.#turns.isDue()) await nextTurn();
        const lastPosition = index.summary(topicId)?.lastPosition ?? 0;
        if (!isVisible(topicId, lastPosition)) continue;
        if (segment.kind === "sealed") segment.witness = { topicId, lastPosition };
        return true;
      }
      return false;
    });
  }
}

/** Dead bytes that are too few for a rewrite stay on disk, so they count against the limit too. */
function stayingBytes(usage: Usage): number {
  return isWasteful(usage, true) ? liveBytes(usage) : usage.total;
}

function ordinaryCost(usage: Usage): number {
  return usage.ordinary === 0 ? 0 : stayingBytes(usage) - usage.protected;
}

function sum(values: Iterable<number>): number {
  let total = 0;
  for (const value of values) total += value;
  return total;
}

/** The last position of the oldest segments whose bytes add up to `excessBytes`; 0 when there is no excess. */
function cutFor(bytesBySegment: ReadonlyMap<Segment, number>, excessBytes: number): number {
  let cut = 0;
  let left = excessBytes;
  for (const [{ lastPosition }, bytes] of bytesBySegment) {
    if (left <= 0) break;
    left -= bytes;
    cut = lastPosition;
  }
  return cut;
}
