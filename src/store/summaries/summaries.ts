/**
 * Decides which topics get summaries and when, and removes those that are no longer valid.
 *
 * Summaries refer to stream positions, not to segment files, so compaction and compression do not affect
 * them. They are only an index: whatever they do not cover is read from the messages.
 */
import { isImportedTopic } from "../../base/topic-names/imported-topic.ts";
import { isCacheable } from "../../base/topic-names/topic-name.ts";
import type { ReadableStore } from "../message-store.ts";
import type { StoredTopicState, TopicTable } from "../messages/memory/topic-table.ts";
import { nextBlocks } from "../messages/reading/series-scan.ts";
import type { SegmentCatalog } from "../messages/segments/segment-catalog.ts";
import type { RepairableStore } from "../repairs.ts";
import { overlap } from "../series/scan.ts";
import type { SummaryFile } from "../series/summary-format.ts";
import type { SummaryIndex, SummaryPolicy } from "../series-store.ts";
import { type BuiltPart, layoutOf, SAMPLED_MESSAGES, type SummaryJob } from "./build.ts";
import type { SummaryFiles } from "./files.ts";

export interface SummarySizes {
  /** The number of messages from which a topic gets summaries. Fewer are read in a few milliseconds. */
  readonly topicMessages: number;
  /** The number of new messages at which a topic's summaries are due to be extended. */
  readonly newMessages: number;
  /** How many unsummarized messages, in all topics together, justify starting the background thread. */
  readonly roundMessages: number;
  /** The usual minimum number of messages that are summarized together as one page. */
  readonly pageMessages: number;
  /** The size at which a summary file is no longer extended. */
  readonly fileBytes: number;
}

export const SUMMARY_SIZES: SummarySizes = {
  topicMessages: 8_192,
  newMessages: 4_096,
  roundMessages: 32_768,
  pageMessages: 64,
  fileBytes: 128 * 1024,
};

/** After this many maintenance runs, pending summaries are built even if there are only a few. */
const WAITED_ROUNDS_MAX = 30;
/**
 * The weight of a message in the threshold for building summaries, if its topic is neither charted nor
 * imported. Such topics are summarized in larger batches, because starting the background thread costs as
 * much CPU as summarizing 30,000 messages.
 */
const LOW_PRIORITY_WEIGHT = 1 / 8;
/**
 * Limits how many messages of uncharted topics one maintenance run summarizes, as a multiple of
 * `roundMessages`. After an upgrade, a topic that someone charts thus does not wait for all the others.
 */
const ROUND_FACTOR_MAX = 32;
/** How often a round tries to summarize a topic whose files compaction keeps replacing. */
const ATTEMPTS = 3;
const TOPICS_PER_TURN = 20_000;
/** A topic whose payloads are larger than this on average is taken to hold documents, not readings. */
const PAYLOAD_BYTES_MAX = 8 * 1024;

interface SummaryParts {
  readonly store: Pick<ReadableStore, "read" | "startOfHistory"> & Pick<RepairableStore, "repairs">;
  readonly catalog: SegmentCatalog;
  readonly table: TopicTable;
  readonly files: SummaryFiles;
  readonly sizes: SummarySizes;
  /** Runs `buildSummary` as a maintenance task. */
  readonly build: (job: SummaryJob) => Promise<BuiltPart | null>;
}

export class Summaries implements SummaryIndex {
  readonly #parts: SummaryParts;
  /** Each topic's count of appended messages when its summaries were last brought up to date. */
  readonly #updatedAt = new WeakMap<StoredTopicState, number>();
  /** The topics whose summaries a query has asked for since the store was opened. */
  readonly #queried = new WeakSet<StoredTopicState>();
  #waitedRounds = 0;
  /** How many messages of uncharted topics this maintenance run has summarized. See `ROUND_FACTOR_MAX`. */
  #builtMessages = 0;

  constructor(parts: SummaryParts) {
    this.#parts = parts;
  }

  of(topicId: number): readonly SummaryFile[] {
    const { table, files } = this.#parts;
    const state = table.get(topicId);
    if (state === undefined) return [];
    this.#queried.add(state);
    return files.of(topicId).map((file) => ({
      ...file,
      read: async (range) => {
        const parts = await files.read(file);
        if (parts === null) this.#updatedAt.delete(state);
        return parts?.filter((part) => overlap(part, range)) ?? [];
      },
    }));
  }

  async maintain(policy: SummaryPolicy): Promise<void> {
    const { table, sizes, catalog } = this.#parts;
    const isBusy = policy.isBusy();
    await this.prune().catch(() => undefined);
    const priority: StoredTopicState[] = [];
    const others: StoredTopicState[] = [];
    let topics = 0;
    for (const state of table.states()) {
      if (++topics % TOPICS_PER_TURN === 0) await catalog.scheduler.nextTurn();
      if (this.#dueMessages(state) === 0) continue;
      if (this.#queried.has(state) || isImportedTopic(state.ref.name)) priority.push(state);
      else if (!isBusy) others.push(state);
    }
    const dueIn = (states: readonly StoredTopicState[]): number =>
      states.reduce((sum, state) => sum + this.#dueMessages(state), 0);
    const messages = dueIn(priority) + LOW_PRIORITY_WEIGHT * dueIn(others);
    this.#waitedRounds += 1;
    if (messages < sizes.roundMessages && this.#waitedRounds < WAITED_ROUNDS_MAX) return;
    this.#waitedRounds = 0;
    for (const state of priority) await this.#update(state, { ...policy, isBusy: () => false });
    this.#builtMessages = 0;
    for (const state of others) {
      if (this.#builtMessages >= ROUND_FACTOR_MAX * sizes.roundMessages || policy.isBusy()) return;
      await this.#update(state, policy);
    }
  }

  /**
   * Deletes the summaries of deleted topics, and each file of which retention has removed over half. The rest
   * of such a file is summarized again.
   */
  prune(): Promise<void> {
    const { table, files } = this.#parts;
    return files.remove(({ topicId, after, through }) => {
      const state = table.get(topicId);
      if (state === undefined || state.messages === 0) return true;
      if (state.floor <= (after + through) / 2) return false;
      this.#updatedAt.delete(state);
      return true;
    });
  }

  close(): Promise<void> {
    return this.#parts.files.close();
  }

  /** Brings a topic's summaries up to date. If that fails or is interrupted, a later round tries again. */
  async #update(state: StoredTopicState, policy: SummaryPolicy): Promise<void> {
    this.#updatedAt.set(state, state.appended);
    // An error means that compaction replaced a segment meanwhile, that one is damaged, or that the disk is
    // full. Ordinary reads and writes report the last two.
    for (let attempt = 0; attempt < ATTEMPTS; attempt += 1)
      if (await this.#fillGaps(state, policy).catch(() => false)) return;
    this.#updatedAt.delete(state);
  }

  /** Returns how many of a topic's messages may lack a summary, or 0 if building one is not worthwhile. */
  #dueMessages(state: StoredTopicState): number {
    const { topicMessages, newMessages } = this.#parts.sizes;
    const { messages, bytes, ref, appended } = state;
    if (messages < topicMessages || bytes > messages * PAYLOAD_BYTES_MAX || !isCacheable(ref)) return 0;
    const updatedAt = this.#updatedAt.get(state);
    if (updatedAt === undefined) return messages;
    return appended - updatedAt < newMessages ? 0 : appended - updatedAt;
  }

  /** Summarizes the topic's messages on disk that no file covers. Returns false if it had to stop early. */
  async #fillGaps(state: StoredTopicState, { isBusy, isWanted }: SummaryPolicy): Promise<boolean> {
    const { store, catalog, table, files, sizes, build } = this.#parts;
    const { ref, lastPosition: dueThrough } = state;
    const isImported = isImportedTopic(ref.name);
    // A damaged store may lack messages that a repair will bring back, so it is not summarized.
    const mayContinue = (): boolean =>
      !files.isClosed && table.get(ref.id) === state && store.repairs?.isIntact === true && isWanted();
    if (!mayContinue()) return false;
    if (!(await this.#hasNumbers(state))) return true;
    // `isBusy` is not part of `mayContinue`, so that a summary that is already built is saved despite the load.
    for (let after = 0; mayContinue() && !isBusy();) {
      after = Math.max(after, state.firstPosition - 1, state.floor);
      for (const file of files.of(ref.id)) if (file.after <= after) after = Math.max(after, file.through);
      const next = files.of(ref.id).find((file) => file.after > after);
      // Keep up with a running import, so that its chart is fast as soon as it ends.
      const lastPosition = isImported ? state.lastPosition : dueThrough;
      const list = await nextBlocks(catalog, ref.id, [{ after, through: next?.after ?? lastPosition }]);
      if (next === undefined && !list.isFull && list.messages < sizes.newMessages / 4) return true;
      const leavesRest = next === undefined || list.isFull;
      const job = { list, pageMessages: sizes.pageMessages, leavesRest, isImported };
      this.#builtMessages += list.messages;
      const part = list.blocks === 0 ? null : await build(job);
      if (part !== null && mayContinue()) await files.add(part, sizes.fileBytes);
      if (next === undefined && !list.isFull) return mayContinue();
      after = part?.through ?? next?.after ?? lastPosition;
    }
    return false;
  }

  /** Returns whether any of the topic's newest messages has a numeric field. */
  async #hasNumbers({ ref, lastPosition: through }: StoredTopicState): Promise<boolean> {
    const { store } = this.#parts;
    const topics = { ids: [ref.id] };
    const after = await store.startOfHistory({
      topics,
      through,
      last: SAMPLED_MESSAGES,
      sinceMs: 0,
      nowMs: 0,
    });
    const query = { topics, after, through, messagesMax: SAMPLED_MESSAGES, bytesMax: PAYLOAD_BYTES_MAX };
    return layoutOf((await store.read(query)).messages).fields.length > 0;
  }
}
