/**
 * One round of latest-value delivery: the newest message of each topic that changed after a cursor.
 *
 * A round chooses its messages at one moment, and sends them in position order even if some are superseded
 * meanwhile. Skipping those would starve a busy topic, whose newest message is always last in line. The round
 * keeps only positions, and reads the messages a page at a time.
 */
import { lowerBound } from "../../common/search.ts";
import { assertInvariant } from "../base/errors.ts";
import { bodyBytes, type StoredMessage } from "../state-machine/message.ts";
import type { ReadPage, ReadQuery } from "../store/message-store.ts";
import type { FilterSet } from "./filter-set.ts";
import type { LatestLists } from "./latest-lists.ts";
import { type ChangedTopics, type Steps, TOPICS_PER_STEP } from "./latest-search.ts";
import type { CatchUpPage, PageSource } from "./page-reader.ts";
import { BatchCache } from "./recent-batches.ts";
import { DeliveryBatch } from "./subscriber.ts";

/** Messages that are at most this many positions apart are fetched with one read of the store. */
const READ_DISTANCE_MAX = 8;
/** The maximum number of concurrent store reads for one page. */
const READS_MAX = 16;
/** A round of up to this many topics is small: it neither counts towards `LatestLists` nor waits for it. */
const SMALL_ROUND_TOPICS = 64;
const BYTES_PER_TOPIC = 2 * Float64Array.BYTES_PER_ELEMENT;

export interface LatestRoundOptions {
  readonly source: PageSource;
  readonly lists: LatestLists;
  readonly filters: FilterSet;
  /** Chooses the round's messages. It is called when they are first needed, and again after a `null`. */
  readonly choose: () => ChangedTopics | Steps<ChangedTopics> | null;
}

/** The messages that were read for a page, which covers the positions up to `through`. */
interface Draft {
  readonly messages: StoredMessage[];
  readonly after: number;
  through: number;
  bytes: number;
  lostThrough: number;
  /** Caches `TopicDirectory.endedThrough`, which is needed only if a topic has disappeared. */
  endedThrough?: number;
}

export class LatestRound {
  /** The pages that were read, which all subscribers of the round share with their encodings. */
  readonly cache = new BatchCache();
  readonly #options: LatestRoundOptions;
  /** The reads in flight, by the cursor at which they start. */
  readonly #reads = new Map<number, Promise<CatchUpPage>>();
  #positions = new Float64Array(0);
  #topicIds = this.#positions;
  #through = Number.POSITIVE_INFINITY;
  #endedThrough = 0;
  #subscribers = 0;
  #listBytes = 0;
  /** Whether the round is known to be large, so that it need not choose again while the memory is full. */
  #isLarge = false;
  #search: Steps<void> | null = null;
  /** The number of concurrent reads for the next page. It stays low if the messages are large. */
  #readsAtOnce = 1;
  /**
   * Whether a stored page is fetched with a single read, however far apart its messages are. That ends once such a
   * read fails or finds mostly superseded messages.
   */
  #readsWholePages = true;

  constructor(options: LatestRoundOptions) {
    this.#options = options;
  }

  /** The cursor at the end of the round. It is Infinity until the messages are chosen. */
  get through(): number {
    return this.#through;
  }

  /** The memory that the round counts towards `LatestLists`. */
  get listBytes(): number {
    return this.#listBytes;
  }

  retain(): void {
    this.#subscribers += 1;
  }

  release(): void {
    this.#subscribers -= 1;
    if (this.#subscribers > 0) return;
    this.#search?.return();
    this.cache.close();
    this.#options.lists.free(this.#listBytes);
  }

  /**
   * Returns the page with the next messages after `cursor`. Returns "full" if the caller must retry later, and
   * "no-memory" if it must wait for `LatestLists`.
   */
  pageAfter(cursor: number): CatchUpPage | Promise<CatchUpPage> | "full" | "no-memory" {
    if (this.#through === Number.POSITIVE_INFINITY && !this.#choose())
      return this.#lacksMemory && this.#options.lists.search === null ? "no-memory" : "full";
    const cached = this.cache.find(cursor);
    if (cached !== null) {
      if (this.#options.source.topics.hasAllTopicsOf(cached)) return cached;
      this.cache.remove(cached);
    }
    return this.#reads.get(cursor) ?? this.#read(cursor);
  }

  get #lacksMemory(): boolean {
    return this.#isLarge && this.#listBytes === 0 && this.#options.lists.isFull;
  }

  /** Chooses the round's messages, or takes one step towards that. Returns whether they are chosen. */
  #choose(): boolean {
    const { choose, lists } = this.#options;
    if (this.#search === null && !this.#lacksMemory) {
      const changed = choose();
      if (changed === null) return false;
      this.#isLarge = !("positions" in changed) || changed.positions.size > SMALL_ROUND_TOPICS;
      if (this.#lacksMemory) return false;
      this.#search = this.#list(changed);
      if ("positions" in changed && this.#search.next().done) return true;
    }
    // One search runs at a time, which bounds their memory. Every waiting round advances it, because the
    // subscribers of its own round may have stopped reading.
    if (!this.#lacksMemory) lists.search ??= this.#search;
    if (lists.search?.next().done) lists.search = null;
    return this.#through !== Number.POSITIVE_INFINITY;
  }

  /** Lists the changed topics in the order of their positions. */
  *#list(source: ChangedTopics | Steps<ChangedTopics>): Steps<void> {
    const changed = "positions" in source ? source : yield* source;
    const { positions, through } = changed;
    this.#positions = new Float64Array([...positions.values()]).sort();
    this.#topicIds = new Float64Array(positions.size);
    if (positions.size > SMALL_ROUND_TOPICS) this.#listBytes = positions.size * BYTES_PER_TOPIC;
    this.#options.lists.add(this.#listBytes);
    let count = 0;
    for (const [topicId, position] of positions) {
      if (count > 0 && count % TOPICS_PER_STEP === 0) yield;
      count += 1;
      if (position <= through) this.#topicIds[this.#indexAbove(position - 1)] = topicId;
    }
    this.#endedThrough = Math.min(changed.endedThrough, through);
    this.#through = through;
  }

  #read(after: number): CatchUpPage | Promise<CatchUpPage> | "full" {
    const { store, limits, canRead } = this.#options.source;
    const draft: Draft = { messages: [], after, through: after, bytes: 0, lostThrough: this.#endedThrough };
    for (const query of this.#queries(after, limits.catchUpPageBytesMax)) {
      const page = store.readRecent(query);
      if (page === null && draft.through === after) {
        if (this.#addShared(draft)) break;
        if (!canRead) return "full";
        const reading = this.#readStored(draft)
          .then((read) => this.#share(read))
          .finally(() => this.#reads.delete(after));
        this.#reads.set(after, reading);
        return reading;
      }
      if (page === null || !this.#add(draft, query, page)) break;
    }
    return this.#finish(draft);
  }

  /** Fills an empty page with the next messages, as far as another round has read them. Returns whether it has any. */
  #addShared(draft: Draft): boolean {
    const { lists, source } = this.#options;
    const { catchUpPageMessagesMax: messagesMax, catchUpPageBytesMax: bytesMax } = source.limits;
    const first = this.#indexAbove(draft.after);
    for (let index = first; index < first + messagesMax && draft.bytes < bytesMax; index += 1) {
      const message = lists.messages.at(this.#positionAt(index));
      if (message === undefined) break;
      draft.through = message.position;
      this.#addMessage(draft, message.topic.id, message);
    }
    return draft.through > draft.after;
  }

  #share(page: CatchUpPage): CatchUpPage {
    const { lists } = this.#options;
    if (this.#subscribers > 0 && lists.hasOthersBeside(this.#listBytes))
      for (const message of page.batch.messages) lists.messages.add(message);
    return page;
  }

  /** Reads a page from disk or, on an edge, from a member. */
  async #readStored(draft: Draft): Promise<CatchUpPage> {
    const { source } = this.#options;
    const bytes = source.limits.catchUpPageBytesMax;
    source.readBegan(bytes);
    try {
      if (this.#readsWholePages && (await this.#readWholePage(draft, bytes))) return this.#finish(draft);
      const queries: ReadQuery[] = [];
      for (const query of this.#queries(draft.after, Math.ceil(bytes / this.#readsAtOnce)))
        if (queries.push(query) === this.#readsAtOnce) break;
      const reads = await Promise.all(
        queries.map(async (query) => ({ query, page: await source.store.read(query) })),
      );
      const hasFitted = reads.every(({ query, page }) => this.#add(draft, query, page));
      this.#readsAtOnce = hasFitted ? Math.min(READS_MAX, 4 * this.#readsAtOnce) : 1;
      return this.#finish(draft);
    } finally {
      source.readEnded(bytes);
    }
  }

  /** Fills a page with one read of all its topics. Returns false if its messages must be read separately. */
  async #readWholePage(draft: Draft, bytesMax: number): Promise<boolean> {
    const [whole] = this.#queries(draft.after, bytesMax, Number.POSITIVE_INFINITY);
    const [first] = this.#queries(draft.after, bytesMax);
    if (whole === undefined || whole.through === first?.through) return false;
    const topics = this.#indexAbove(whole.through) - this.#indexAbove(whole.after);
    const query = { ...whole, messagesMax: Math.min(whole.messagesMax, 2 * topics) };
    // The read can fail at a damaged message that the round does not need. Any other error occurs again.
    const page = await this.#options.source.store.read(query).catch(() => null);
    if (page !== null) this.#add(draft, query, page);
    this.#readsWholePages &&= page !== null && page.messages.length < 2 * draft.messages.length;
    return page !== null;
  }

  /** Yields the store queries for one page. Each covers messages that are at most `distanceMax` apart. */
  *#queries(after: number, bytesMax: number, distanceMax = READ_DISTANCE_MAX): Iterable<ReadQuery> {
    const messagesMax = this.#options.source.limits.catchUpPageMessagesMax;
    let from = this.#indexAbove(after);
    const end = Math.min(this.#positions.length, from + messagesMax);
    for (let to = from + 1; to <= end; to += 1) {
      const through = this.#positionAt(to - 1);
      if (to < end && this.#positionAt(to) - through <= distanceMax) continue;
      const topics = { ids: [...this.#topicIds.subarray(from, to)] };
      yield { topics, after: this.#positionAt(from) - 1, through, messagesMax, bytesMax };
      from = to;
    }
  }

  /** Adds the round's messages from one read to a page. Returns whether the next query's may follow. */
  #add(draft: Draft, query: ReadQuery, page: ReadPage): boolean {
    assertInvariant(page.next > query.after, "the store must give pages that go on");
    const through = Math.min(page.next, query.through);
    const stored = new Map(page.messages.map((message) => [message.position, message]));
    for (let index = this.#indexAbove(query.after); this.#positionAt(index) <= through; index += 1) {
      draft.through = this.#positionAt(index);
      this.#addMessage(draft, this.#topicIds[index] ?? 0, stored.get(draft.through));
      if (draft.bytes >= this.#options.source.limits.catchUpPageBytesMax) return false;
    }
    return through === query.through;
  }

  /** Adds the message at `draft.through`, or records its loss if the subscriber would keep a stale value. */
  #addMessage(draft: Draft, topicId: number, stored: StoredMessage | undefined): void {
    const { source, filters } = this.#options;
    const { directory } = source.topics;
    const position = draft.through;
    const exists = directory.byId(topicId) !== undefined;
    // A retained message outlives the history that retention has removed.
    const message = stored ?? directory.retained(topicId);
    if (exists && message?.position === position) {
      draft.messages.push(message);
      draft.bytes += bodyBytes(message);
      return;
    }
    if (!exists) draft.endedThrough ??= directory.endedThrough(filters);
    const isLost = exists
      ? directory.newestPosition(topicId) === position
      : (draft.endedThrough ?? 0) >= position;
    if (isLost) draft.lostThrough = Math.max(draft.lostThrough, position);
  }

  #finish({ messages, after, through, lostThrough }: Draft): CatchUpPage {
    const { source, filters } = this.#options;
    const isLast = this.#indexAbove(through) === this.#positions.length;
    const batch = new DeliveryBatch(filters, messages, after, isLast ? this.#through : through);
    this.cache.add(batch, lostThrough, source.budget);
    return { batch, trimmedThrough: lostThrough };
  }

  #positionAt(index: number): number {
    return this.#positions[index] ?? Number.POSITIVE_INFINITY;
  }

  #indexAbove(position: number): number {
    return lowerBound(this.#positions.length, (index) => this.#positionAt(index) > position);
  }
}
