/**
 * Finds the topics whose oldest messages expired long ago. The index does not record expiry, so the oldest message of
 * each topic has to be read. That is done in a pass over all topics once an hour, a few of them in each round.
 */

import type { Scheduler } from "../../../common/scheduler.ts";
import {
  type StoredTopicState,
  type TopicTable,
  uncompressedSizeOf,
} from "../messages/memory/topic-table.ts";
import type { TrimPlan } from "./trim-plan.ts";

const PASS_PERIOD_MS = 3_600_000;
/** The limits on what one round reads. New messages cannot be written to disk meanwhile. */
const ROUND_TOPICS = 1_000;
const ROUND_BYTES = 32 * 1024 * 1024;

export class ExpirySweep {
  readonly #table: TopicTable;
  readonly #scheduler: Scheduler;
  #pass: Iterator<StoredTopicState> = [].values();
  /** The value of `beforeMs` when the pass began. */
  #passMs = Number.NEGATIVE_INFINITY;
  /**
   * The topics that the last round could not finish. Each is continued only if its floor has passed the given
   * position, because otherwise a backlog keeps its messages.
   */
  readonly #unfinished = new Map<StoredTopicState, number>();

  constructor(table: TopicTable, scheduler: Scheduler) {
    this.#table = table;
    this.#scheduler = scheduler;
  }

  /** Adds to `plan` the oldest messages of the next topics, as far as they expired before `beforeMs`. */
  async addTo(plan: TrimPlan, beforeMs: number): Promise<void> {
    const states = await this.#nextTopics(beforeMs);
    for (const state of states) plan.byMessage.add(state);
    let bytesLeft = ROUND_BYTES;
    await plan.advance(states, (portion, { state, messages }) => {
      const { expiresAtMs, lastPosition } = portion;
      if (expiresAtMs === 0) state.lastingPosition = lastPosition;
      if (!expiresAtMs || expiresAtMs >= beforeMs) return false;
      if (bytesLeft <= 0) {
        this.#unfinished.set(state, messages > 0 ? state.floor : -1);
        return false;
      }
      bytesLeft -= uncompressedSizeOf(portion);
      return true;
    });
  }

  async #nextTopics(beforeMs: number): Promise<StoredTopicState[]> {
    const states = new Set<StoredTopicState>();
    for (const [state, floor] of this.#unfinished)
      if (state.floor > floor && this.#table.get(state.ref.id) === state) states.add(state);
    this.#unfinished.clear();
    while (states.size < ROUND_TOPICS) {
      if (this.#scheduler.isDue()) await this.#scheduler.nextTurn();
      const { done, value: state } = this.#pass.next();
      if (!done) {
        const isOld = state.messages > 0 && state.firstTimestampMs < beforeMs;
        if (isOld && state.lastingPosition !== state.firstPosition) states.add(state);
      } else if (Math.abs(beforeMs - this.#passMs) >= PASS_PERIOD_MS) {
        this.#pass = this.#table.states();
        this.#passMs = beforeMs;
      } else break;
    }
    return [...states];
  }
}
