/**
 * Watches the backlogs of sessions and consumers. It warns while they approach their limit. At the limit, the
 * leader makes the consumers that may lose nothing refuse publishes, until retention could free space again. It
 * also reports the jobs that such a consumer loses, because some publishes cannot be refused.
 */

import { formatBytes } from "../../../common/format.ts";
import type { Scheduler } from "../../../common/scheduler.ts";
import { LATER_JOBS_SINCE } from "../../state-machine/cluster-version.ts";
import type { Command } from "../../state-machine/command.ts";
import type { Consumer } from "../../state-machine/consumers/consumer-view.ts";
import type { Machine } from "../../state-machine/machine.ts";
import type { LaterJobs, RetentionStore } from "../../store/retention-store.ts";
import type { OverviewProblem } from "../overview/base/report.ts";
import { problem } from "../overview/health/problems.ts";
import { NeededMessages, REFUSALS_READER } from "./needed-messages.ts";

export interface BacklogWatchOptions {
  readonly nodeId: string;
  /** Returns the current state machine. This is a function because installing a snapshot replaces it. */
  readonly machine: () => Machine;
  readonly store: Pick<RetentionStore, "backlogBytes" | "bytes" | "held">;
  /** Returns the limit on backlogs that is in force. */
  readonly limitBytes: () => number;
  readonly isLeader: () => boolean;
  readonly submit: (command: Command) => void;
  readonly scheduler: Scheduler;
}

/** Operators are warned when the backlogs reach this fraction of their limit. */
const WARNING_RATIO = 1 / 2;
/** An estimate visits every session, so it is repeated only once this fraction of the limit could be new. */
const ESTIMATE_RATIO = 1 / 16;

export class BacklogWatch {
  readonly #options: BacklogWatchOptions;
  #estimate = { bytes: 0, storedBytes: 0 };
  /** The log index at which the full backlogs were last checked. */
  #checkedIndex = 0;
  /** The jobs that this member has removed since `markFull` last ran, by consumer number. */
  readonly #lost = new Map<number, number>();

  constructor(options: BacklogWatchOptions) {
    this.#options = options;
  }

  /** Whether retention should run soon, because workers may have made room in a full backlog. */
  get wantsRound(): boolean {
    const { machine, isLeader } = this.#options;
    const { retention, appliedIndex } = machine();
    return retention.hasFullBacklog && appliedIndex !== this.#checkedIndex && isLeader();
  }

  /** Counts what full backlogs have lost. `needed` is that of the run of retention that chose these messages. */
  noteLaterJobs(removed: readonly LaterJobs[], needed: NeededMessages): void {
    const byConsumer = new Map<number, LaterJobs[]>();
    for (const range of removed)
      for (const number of needed.losersOf(range)) byConsumer.getOrInsert(number, []).push(range);
    for (const [number, ranges] of byConsumer) {
      const consumer = this.#options.machine().consumers.byNumber(number);
      if (consumer !== undefined)
        this.#lost.set(number, countUnqueued(consumer, ranges) + (this.#lost.get(number) ?? 0));
    }
  }

  /**
   * Takes the result of a run of retention. `full` has the numbers of the consumers that would have lost
   * messages. If a command is lost, the next run repeats it.
   */
  markFull(full: ReadonlySet<number>): void {
    const { machine, isLeader, submit } = this.#options;
    const { consumers, refusals, retention, appliedIndex, clusterVersion } = machine();
    this.#checkedIndex = appliedIndex;
    const losses = new Map(this.#lost);
    this.#lost.clear();
    if (!isLeader()) return;
    if (refusals.isFull !== full.has(REFUSALS_READER))
      submit({ kind: "mark-refusals", isFull: !refusals.isFull });
    if (full.size + losses.size === 0 && !retention.hasFullBacklog) return;
    for (const { number, isFull, kept } of consumers.all()) {
      const lost = losses.get(number);
      // A backlog that became full under an earlier cluster version is marked again, so that it stops growing.
      const isUnbounded = isFull && kept === null && clusterVersion >= LATER_JOBS_SINCE;
      if (isFull !== full.has(number) || isUnbounded || lost !== undefined)
        submit({
          kind: "mark-backlog",
          consumer: number,
          isFull: full.has(number),
          ...(lost !== undefined && { lost }),
        });
    }
  }

  /** Estimates the size of the backlogs again, if it can have changed enough to matter. */
  async estimate(): Promise<void> {
    const { store, limitBytes } = this.#options;
    const storedBytes = store.bytes();
    const { bytes, storedBytes: before } = this.#estimate;
    const limit = limitBytes();
    // A full history replaces its messages, so its size does not show how many are new.
    const isChanged = Math.abs(storedBytes - before) >= ESTIMATE_RATIO * limit || store.held.sessions > 0;
    if (!isChanged && bytes < WARNING_RATIO * limit) return;
    this.#estimate = { bytes: storedBytes < WARNING_RATIO * limit ? 0 : await this.#bytes(), storedBytes };
  }

  *problems(): Iterable<OverviewProblem> {
    const { nodeId: node, store, limitBytes } = this.#options;
    const bytes = Math.max(this.#estimate.bytes, store.held.sessions);
    const limit = limitBytes();
    if (bytes === 0 || bytes < WARNING_RATIO * limit) return;
    yield problem("backlog_filling", false, {
      node,
      cause: `The backlogs of sessions and consumers take about ${formatBytes(bytes)} on node ${node}, which keeps ${formatBytes(limit)} of them beyond their retention. After that, the largest backlog loses its oldest messages, or its consumer refuses publishes.`,
      remedy:
        "Start the subscribers or workers that are behind, remove unused sessions (`jangada sessions ls --sort lag`) and consumers (`jangada consumer ls`), or raise `--session-backlog-bytes`.",
    });
  }

  async #bytes(): Promise<number> {
    const { machine, store, scheduler } = this.#options;
    const needed = new NeededMessages(machine, scheduler);
    await needed.gatherAll();
    return store.backlogBytes((id, holders) => needed.above(id, holders));
  }
}

/**
 * Counts the removed messages that a consumer has not queued yet. A job that is already queued counts itself when a
 * worker pulls it, and workers may have finished others since retention chose them.
 */
function countUnqueued(consumer: Consumer, removed: readonly LaterJobs[]): number {
  const open = removed.filter(
    ({ topicId, through }) => through >= (consumer.bookmarks.get(topicId)?.position ?? consumer.cursor + 1),
  );
  const byTopic = Map.groupBy(open, ({ topicId }) => topicId);
  let count = open.reduce((sum, { messages }) => sum + messages, 0);
  for (const { topicId, position, state } of consumer.jobs()) {
    const isRemoved = byTopic
      .get(topicId)
      ?.some(({ after, through }) => after < position && position <= through);
    if (isRemoved && state !== "bookmark") count -= 1;
  }
  return Math.max(0, count);
}
