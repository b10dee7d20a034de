/**
 * Removes auto-created topics that have been empty for a while. The leader proposes a topic's removal once no
 * member stores messages for it. The state machine then removes it only if nothing else is stored for it
 * (state-machine/topics/rules/topic-commands.ts).
 */

import type { Cancel, Clock } from "../../base/runtime/clock.ts";
import type { Command, EmptyTopic } from "../../state-machine/command.ts";
import type { Machine, Topic } from "../../state-machine/machine.ts";
import type { ReadableStore } from "../../store/message-store.ts";
import type { Done } from "../submitting/batch.ts";

export interface EmptyTopicRemoverOptions {
  readonly clock: Clock;
  readonly submit: (command: Command, done: Done) => void;
  readonly isLeader: () => boolean;
  /**
   * Returns the current state machine. This is a getter because installing a snapshot replaces the instance.
   */
  readonly machine: () => Pick<Machine, "topics" | "mayEnd">;
  readonly store: Pick<ReadableStore, "stats" | "emptiedVersion">;
  /**
   * Resolves with the given topics that are empty on every member, or with `null` if all topics must
   * wait for a member that does not respond. Near the topic limit, they do not wait (empty-topics.ts).
   */
  readonly emptyEverywhere: (topics: readonly EmptyTopic[]) => Promise<readonly EmptyTopic[] | null>;
  /** How long a topic must have been empty before it is removed. */
  readonly emptyMs: number;
  readonly periodMs: number;
}

/** An empty topic and the time when it was first seen empty. */
interface Waiting extends EmptyTopic {
  readonly sinceMs: number;
}

/** The topics that had no stored message at the last check, whether or not they may be removed. */
interface Checked {
  readonly emptyIds: readonly number[];
  /** The topics with this or a higher id were created later. */
  readonly nextId: number;
  readonly emptiedVersion: object | undefined;
}

/**
 * The maximum number of empty topics that one Raft command removes. It is small enough that applying the
 * command does not delay publishes.
 */
const ENDED_AT_ONCE_MAX = 1_000;

export class EmptyTopicRemover {
  readonly #options: EmptyTopicRemoverOptions;
  /** The empty topics that are waiting to be removed, keyed by topic id. Only the leader fills this map. */
  #waiting: ReadonlyMap<number, Waiting> = new Map();
  /** The last check of each state machine. Installing a snapshot replaces the instance, whose check is then unused. */
  readonly #checked = new WeakMap<object, Checked>();
  #isBusy = false;
  #isStopped = false;
  #cancel: Cancel = () => undefined;

  constructor(options: EmptyTopicRemoverOptions) {
    this.#options = options;
  }

  start(): void {
    const { clock, periodMs } = this.#options;
    this.#cancel = clock.every(periodMs, () => void this.#check());
  }

  stop(): void {
    this.#isStopped = true;
    this.#cancel();
  }

  async #check(): Promise<void> {
    if (this.#isBusy) return;
    this.#isBusy = true;
    const due = await this.#findDue();
    for (let at = 0; at < due.length && this.#isLeading; at += ENDED_AT_ONCE_MAX) {
      const empty = await this.#options.emptyEverywhere(due.slice(at, at + ENDED_AT_ONCE_MAX));
      if (empty === null) break;
      if (empty.length > 0 && this.#isLeading) await this.#end(empty);
    }
    this.#isBusy = false;
  }

  get #isLeading(): boolean {
    return !this.#isStopped && this.#options.isLeader();
  }

  async #findDue(): Promise<readonly EmptyTopic[]> {
    const { clock, machine, store, emptyMs } = this.#options;
    const nowMs = clock.monotonicMs();
    const waiting = new Map<number, Waiting>();
    const due: EmptyTopic[] = [];
    if (this.#isLeading) {
      const { topics } = machine();
      const emptyIds: number[] = [];
      const checked = { emptyIds, nextId: topics.nextId, emptiedVersion: store.emptiedVersion };
      for (const topic of candidates(topics, this.#checked.get(topics), checked)) {
        if (clock.scheduler.isDue()) await clock.scheduler.nextTurn();
        const { id, newestPosition } = topic;
        if (id >= checked.nextId || store.stats(id).messages > 0) continue;
        emptyIds.push(id);
        if (!machine().mayEnd(topic)) continue;
        const known = this.#waiting.get(id);
        const empty =
          known?.newestPosition === newestPosition ? known : { id, newestPosition, sinceMs: nowMs };
        waiting.set(id, empty);
        if (nowMs - empty.sinceMs >= emptyMs) due.push(empty);
      }
      this.#checked.set(topics, checked);
    }
    this.#waiting = waiting;
    return due;
  }

  #end(topics: readonly EmptyTopic[]): Promise<void> {
    return new Promise((resolve) => {
      this.#options.submit({ kind: "end-topics", topics }, () => resolve());
    });
  }
}

/**
 * Yields the topics that may be empty. Unless a topic has lost its last message since the check `before`, those are
 * only the topics that were empty then, and the new ones.
 */
function* candidates(topics: Machine["topics"], before: Checked | undefined, now: Checked): Iterable<Topic> {
  if (before?.emptiedVersion === undefined || before.emptiedVersion !== now.emptiedVersion) {
    yield* topics.all();
    return;
  }
  for (const id of idsToCheck(before, now.nextId)) {
    const topic = topics.byId(id);
    if (topic !== undefined) yield topic;
  }
}

function* idsToCheck({ emptyIds, nextId }: Checked, end: number): Iterable<number> {
  yield* emptyIds;
  for (let id = nextId; id < end; id += 1) yield id;
}
