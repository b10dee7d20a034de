/**
 * Finds the topics of a latest-value round in the state machine, which knows the position of each topic's
 * newest message. A search of many topics runs in steps, between which the node does other work.
 */
import type { StoredMessage } from "../state-machine/message.ts";
import type { FilterSet } from "./filter-set.ts";
import { type PresentTopics, selectTopics } from "./topic-selection.ts";

/** The number of topics that one step handles, which takes about a millisecond. */
export const TOPICS_PER_STEP = 4_096;

/** Work that pauses at each `yield`. */
export type Steps<Result> = Generator<void, Result, void>;

/** The topics whose newest message lies after a cursor and at or before `through`. */
export interface ChangedTopics {
  /** The position of each topic's newest message, by topic id. */
  readonly positions: Map<number, number>;
  readonly through: number;
  /** The newest position of the topics that are not listed because they were removed when empty, or 0. */
  readonly endedThrough: number;
}

interface SearchRequest {
  readonly filters: FilterSet;
  readonly after: number;
  /** The position of a pending filter change, at which the round must end, or Infinity. */
  readonly limit: number;
  /** Returns the position at which the round would end if it began now. */
  readonly through: () => number;
}

/** Runs the searches of one group, one at a time. */
export class ChangedTopicSearch {
  readonly #topics: PresentTopics;
  #running: (SearchRequest & Pick<ChangedTopics, "positions">) | null = null;

  constructor(topics: PresentTopics) {
    this.#topics = topics;
  }

  /**
   * Returns the changed topics or, if the filters may match many, the steps that find them. Returns `null`
   * while the topic names are still being sorted.
   */
  find(request: SearchRequest): ChangedTopics | Steps<ChangedTopics> | null {
    const selection = selectTopics(request.filters, this.#topics);
    if (selection === null) return null;
    if (!("ids" in selection)) return this.#scan(request);
    const positions = new Map<number, number>();
    for (const id of selection.ids) this.#add(request, positions, id);
    return this.#result(request, positions);
  }

  /** Records a new message, because the search may have passed its topic already. */
  note({ topic, position }: StoredMessage): void {
    if (this.#running === null) return;
    const { after, filters, limit, positions } = this.#running;
    if (position > after && position <= limit && filters.matches(topic.name))
      positions.set(topic.id, position);
  }

  /** Starts the search in progress again, because a snapshot has replaced the topics. */
  restart(): void {
    this.#running = null;
  }

  *#scan(request: SearchRequest): Steps<ChangedTopics> {
    const positions = new Map<number, number>();
    this.#running = { ...request, positions };
    try {
      let count = 0;
      for (const { id, name } of this.#topics.directory.changedAfter(request.after)) {
        if (request.filters.matches(name)) this.#add(request, positions, id);
        count += 1;
        if (count % TOPICS_PER_STEP === 0) yield;
        if (this.#running === null) {
          positions.clear();
          return yield* this.#scan(request);
        }
      }
      return this.#result(request, positions);
    } finally {
      this.#running = null;
    }
  }

  #add({ after, through }: SearchRequest, positions: Map<number, number>, topicId: number): void {
    const position = this.#topics.directory.newestPosition(topicId);
    if (position > after && position <= through()) positions.set(topicId, position);
  }

  #result({ filters, through }: SearchRequest, positions: Map<number, number>): ChangedTopics {
    return { positions, through: through(), endedThrough: this.#topics.directory.endedThrough(filters) };
  }
}
