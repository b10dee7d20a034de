/**
 * Frees disk space in the message store: it applies retention, removes the messages of deleted topics, and
 * compacts segments. It records what has been removed in the `.trims` file.
 */

import { writeAtomically } from "../../../common/disk.ts";
import type { Erasure, ErasureStep } from "../erasable-store.ts";
import { diskError, storeFileName } from "../messages/format/segment-format.ts";
import { encodeTrims, type Trims, withDropped } from "../messages/format/trims.ts";
import { isLive, mergedHoles } from "../messages/memory/holes.ts";
import type { TrimsFile } from "../messages/recovery/recovery.ts";
import type { Hole } from "../repairs.ts";
import type {
  HeldBytes,
  HistoryStats,
  HoldAbove,
  RetentionLimits,
  RetentionOutcome,
  RetentionPolicy,
  RetentionSurvey,
  RewriteOutcome,
  RewritePolicy,
} from "../retention-store.ts";
import { ExpirySweep } from "./expiry-sweep.ts";
import { backlogBytes, historyStats } from "./history-stats.ts";
import { OmissionChoice, type PendingOmissions } from "./omission-choice.ts";
import { surveyTopics } from "./partial-survey.ts";
import { Qos0Scans } from "./qos0-scan.ts";
import { RetentionRound } from "./retention.ts";
import { type RewriteParts, RewriteRound } from "./rewrite.ts";
import type { Spared } from "./segment-usage.ts";
import type { TopicTrim } from "./trim-plan.ts";

export const NO_HELD_BYTES: HeldBytes = { retention: 0, topic: 0, rule: 0, sessions: 0, dead: 0 };
const NO_HISTORY: HistoryStats = {
  used: { ordinary: 0, protected: 0, budgeted: 0 },
  addedBytes: 0,
  oldestMs: Number.POSITIVE_INFINITY,
};
const NOTHING_LOST: RetentionOutcome = { lostMessages: 0, lost: new Map() };

export interface ReclaimerParts
  extends Omit<RewriteParts, "qos0Scans" | "expiries" | "omissionChoice" | "record" | "drop" | "saveCounts"> {
  /** The cache that speeds up startup. Its counts must follow every removal. */
  readonly cache: {
    forget(topicId: number): void;
    saveCounts(trimsNumber: number): Promise<void>;
    save(trimsNumber: () => number, isLast: boolean): Promise<void>;
  };
  /** Removes files once no snapshot needs them. */
  readonly remove: (paths: readonly string[]) => void;
  readonly syncLog: () => Promise<void>;
}

export class Reclaimer {
  trimsFile: TrimsFile;
  held = NO_HELD_BYTES;
  /** Whether there is disk space to reclaim, so that the next retention round should run early. */
  hasWork = true;
  readonly #parts: ReclaimerParts & RewriteParts;
  #lastRewrite: RewriteRound | null = null;
  /** What the last round of retention has left for the next rewrite, and whom to tell what full backlogs lose by it. */
  #pending: PendingOmissions | null = null;
  #spared: Spared = { ordinary: 0, protected: 0, budgeted: 0 };

  constructor(parts: ReclaimerParts, trimsFile: TrimsFile) {
    const drop = async (numbers: ReadonlySet<number>): Promise<void> =>
      parts.remove(await this.#persist(new Map(), numbers));
    this.#parts = {
      ...parts,
      saveCounts: () => parts.cache.saveCounts(this.trimsFile.number),
      qos0Scans: new Qos0Scans(parts.catalog.scheduler),
      expiries: new ExpirySweep(parts.table, parts.catalog.scheduler),
      omissionChoice: new OmissionChoice(parts),
      drop,
      record: (holes, dropped) => this.record(holes, dropped),
    };
    this.trimsFile = trimsFile;
  }

  forget(topicId: number): void {
    // Bring the per-topic message counts up to date before deleting the topic's entry. Counting one of its
    // messages afterwards would create the entry again.
    const { table, usage } = this.#counted();
    const state = table.get(topicId);
    if (state === undefined) return;
    usage.outdate(state, state.lastPosition);
    this.hasWork ||= state.messages > 0;
    table.forget(topicId);
    this.#parts.cache.forget(topicId);
  }

  /**
   * Runs retention once: plans which messages to remove, asks `policy.holds` which of them sessions still
   * need, and removes the rest. Disk writes are paused while planning and removing, but continue while
   * waiting for the answer.
   */
  async retain(policy: RetentionPolicy): Promise<RetentionOutcome> {
    const { writer } = this.#parts;
    const round = new RetentionRound(this.#parts, policy);
    // Check `isClosed` after every await, because installing a snapshot may reopen the store at any time.
    if (writer.isClosed) return NOTHING_LOST;
    const proposedFloors = await this.#unlessDamaged(null, async () => {
      if (writer.isClosed) return null;
      this.#counted();
      await round.propose((topicId) => this.forget(topicId));
      const moved = round.plan.moved();
      if (policy.holds !== undefined && moved.size > 0) return moved;
      await this.#carryOut(round, policy);
      return null;
    });
    const holdAbove = proposedFloors === null ? undefined : await policy.holds?.(proposedFloors);
    if (holdAbove === undefined || writer.isClosed) return NOTHING_LOST;
    return this.#unlessDamaged(NOTHING_LOST, async () => {
      if (writer.isClosed) return NOTHING_LOST;
      await round.spare(holdAbove);
      await this.#carryOut(round, policy);
      const { lostMessages, lost, qos0Trimmed, excess } = round;
      return {
        lostMessages,
        lost,
        ...(qos0Trimmed.size > 0 && { qos0Trimmed }),
        ...(excess.size > 0 && { excess }),
      };
    });
  }

  async survey(
    all: readonly RetentionLimits[],
    holds?: RetentionPolicy["holds"],
  ): Promise<readonly RetentionSurvey[]> {
    const { writer } = this.#parts;
    if (writer.isClosed) return [];
    const topicIds = all[0]?.topicIds;
    if (topicIds !== undefined && holds === undefined)
      return this.#unlessDamaged([], async () =>
        writer.isClosed ? [] : surveyTopics(this.#counted(), topicIds, all),
      );
    const rounds = all.map((limits) => new RetentionRound(this.#parts, limits));
    const forEach = async (step: (round: RetentionRound) => Promise<void>): Promise<boolean> =>
      !writer.isClosed &&
      this.#unlessDamaged(false, async () => {
        for (const round of rounds) if (!writer.isClosed) await step(round);
        return !writer.isClosed;
      });
    const isProposed = await forEach((round) => {
      this.#counted();
      return round.propose((topicId) => this.forget(topicId));
    });
    if (!isProposed) return [];
    if (holds !== undefined) {
      const proposedFloors = new Map<number, number>();
      for (const { plan } of rounds)
        for (const [id, floor] of plan.moved())
          proposedFloors.set(id, Math.max(floor, proposedFloors.get(id) ?? 0));
      const holdAbove = await holds(proposedFloors);
      if (!(await forEach((round) => round.spare(holdAbove)))) return [];
    }
    return rounds.map(({ rules, plan }) => ({ rules, trims: plan.trims }));
  }

  async history(after: number, through: number): Promise<HistoryStats> {
    const { writer } = this.#parts;
    if (writer.isClosed) return NO_HISTORY;
    return this.#unlessDamaged(NO_HISTORY, async () =>
      writer.isClosed ? NO_HISTORY : historyStats(this.#counted(), { after, through }, this.#spared),
    );
  }

  backlogBytes(holdAbove: HoldAbove): Promise<number> {
    return backlogBytes(this.#counted(), holdAbove);
  }

  async rewrite(policy: RewritePolicy): Promise<RewriteOutcome> {
    const { usage } = this.#parts;
    const round = new RewriteRound(this.#parts, policy, this.#lastRewrite);
    this.#lastRewrite = round;
    this.hasWork = false;
    const pending = this.#pending;
    this.#pending = null;
    try {
      await round.run(pending);
      this.held = await usage.held(this.#spared);
    } catch (error) {
      if (!round.isOvertaken && !this.#parts.catalog.suspects.explains(error))
        throw diskError(error, "rewriting messages");
    }
    this.hasWork ||= round.isUnfinished;
    await this.saveCache();
    return { freedBytes: round.freedBytes, writtenBytes: round.writtenBytes };
  }

  /** Brings the cache of the catalog up to date. Set `isLast` if the store is closing. */
  saveCache(isLast = false): Promise<void> {
    return this.#parts.cache.save(() => this.trimsFile.number, isLast);
  }

  async erase(erasure: Erasure, policy: RewritePolicy): Promise<ErasureStep> {
    const { catalog, recent, writer } = this.#parts;
    const round = new RewriteRound(this.#parts, policy, null);
    try {
      await writer.exclusive(async () => undefined);
      // Evict this range of messages from the in-memory buffer too. It may contain dead letters with copies
      // of the deleted topics' payloads.
      if (erasure.deleted.size > 0) recent.evict(Math.min(erasure.through, writer.writtenThrough), 0);
      return await round.erase(erasure);
    } catch (error) {
      if (round.isOvertaken) return { erasedThrough: erasure.after, obstacle: "busy" };
      if (catalog.suspects.explains(error)) return { erasedThrough: erasure.after, obstacle: "damage" };
      throw diskError(error, "erasing messages");
    }
  }

  /**
   * Durably records in the `.trims` file that the message ranges in `lost` are gone, and deletes the segments
   * numbered in `dropped`. Must be called within `SegmentWriter.exclusive`, which pauses message writes.
   */
  async record(lost: readonly Hole[], dropped: readonly number[]): Promise<void> {
    const needless = await this.#persist(new Map(), new Set(dropped), lost);
    if (dropped.length > 0) this.#parts.catalog.drop(new Set(dropped));
    this.#parts.remove(needless);
  }

  /** Invalidates the cached disk usage after a repair has changed the topics' message counts. */
  recounted(): void {
    this.#parts.usage.outdateAll();
  }

  /**
   * Runs `work`, a step of retention, while message writes are paused. If `work` fails on a damaged file,
   * returns `otherwise` instead of throwing. Nothing has to be undone then, because such a failure happens
   * before `work` makes any change.
   */
  #unlessDamaged<T>(otherwise: T, work: () => Promise<T>): Promise<T> {
    const { writer, catalog } = this.#parts;
    return writer.exclusive(async () => (await catalog.suspects.unlessDamaged(work())) ?? otherwise);
  }

  /**
   * Returns the store's components, after bringing the per-topic message counts up to date with all appended
   * messages.
   */
  #counted(): ReclaimerParts & RewriteParts {
    const { table, recent } = this.#parts;
    table.countThrough(recent, recent.lastPosition);
    return this.#parts;
  }

  async #carryOut(
    round: RetentionRound,
    { onEarly, onMeasured, onLaterJobs, isByTopicOnly }: RetentionPolicy,
  ): Promise<void> {
    const { catalog, writer, remove } = this.#parts;
    const { plan } = round;
    await round.leaveOutChanged();
    const drops = await round.drops();
    // Do not delete a damaged segment whose messages could not be counted correctly. It may look empty but
    // still contain messages that must be kept.
    for (const number of catalog.suspects.miscounted) drops.delete(number);
    if (catalog.active !== null && drops.has(catalog.active.number)) await writer.seal();
    const needless =
      drops.size + plan.moved().size > 0 ? await this.#persist(plan.trims, drops, [], round.qos0Trimmed) : [];
    this.#hide(round);
    if (drops.size > 0) catalog.drop(drops);
    remove(needless);
    this.#spared = round.held;
    this.#pending = round.omissions;
    onLaterJobs?.([...round.laterJobs.values()]);
    const early = round.early();
    if (early.length > 0) onEarly?.(early);
    if (!isByTopicOnly) onMeasured?.(round.rules);
    await this.#parts.saveCounts();
  }

  /**
   * Durably records in a new `.trims` file which messages and segments are about to be removed. Call it
   * before removing them, so that a restart neither brings messages back nor mistakes a deleted segment for
   * damage. Returns the paths of the files that can now be deleted.
   */
  async #persist(
    moved: ReadonlyMap<number, TopicTrim>,
    dropped: ReadonlySet<number>,
    holes: readonly Hole[] = [],
    onlyQos0: ReadonlySet<number> = new Set(),
  ): Promise<string[]> {
    const { catalog, table } = this.#parts;
    const before = this.trimsFile;
    const drops = withDropped(before.trims, dropped);
    const lost = mergedHoles(holes.concat(before.trims.lost ?? [])).filter((hole) => isLive(table, hole));
    lost.sort((a, b) => a.after - b.after);
    const backlogFloors = table.backlogFloors(moved, onlyQos0);
    const trims: Trims = { floors: table.floors(moved), lost, backlogFloors, ...drops };
    const bytes = encodeTrims(trims);
    const number = before.number + 1;
    await this.#parts.syncLog();
    await writeAtomically(catalog.disk, catalog.directory, storeFileName(number, "trims"), bytes);
    this.trimsFile = { trims, number, bytes: bytes.length };
    const segments = [...dropped].flatMap((n) => [catalog.path(n, "idx"), catalog.path(n, "seg")]);
    return before.number > 0 ? [catalog.path(before.number, "trims"), ...segments] : segments;
  }

  #hide({ plan: { trims }, qos0Trimmed }: RetentionRound): void {
    const { table, recent, writer, usage } = this.#counted();
    const unwritten = new Set<number>();
    for (const [topicId, trim] of trims) {
      const { state } = trim;
      if (trim.floor > state.floor) usage.outdate(state, trim.floor);
      table.subtract(state, trim.bytes, trim.messages);
      table.setOldest(state, trim.firstPosition, trim.firstTimestampMs);
      table.setFloor(state, trim.floor, qos0Trimmed.has(topicId));
      if (state.messages > 0 && trim.firstPosition === 0) unwritten.add(topicId);
    }
    // The topics in `unwritten` have no message left on disk, but received new ones while retention ran. Find
    // the oldest message of each in memory.
    for (let at = writer.writtenThrough + 1; at <= recent.lastPosition && unwritten.size > 0; at += 1) {
      const { topic, position, timestampMs } = recent.peek(at);
      const state = unwritten.delete(topic.id) ? table.get(topic.id) : undefined;
      if (state !== undefined) table.setOldest(state, position, timestampMs);
    }
  }
}
