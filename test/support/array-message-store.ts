/**
 * An in-memory message store that a test controls. Asynchronous reads complete only when the test calls `land`, and any topic can
 * be trimmed through any position.
 */
import type { StoredMessage } from "../../src/state-machine/message.ts";
import type {
  HistoryStartQuery,
  PageStore,
  ReadPage,
  ReadQuery,
  TopicSelection,
  TopicStats,
} from "../../src/store/message-store.ts";
import { everythingOf, naiveStartOfPast } from "./naive-past.ts";

export class ArrayMessageStore implements PageStore {
  readonly messages: StoredMessage[] = [];
  /** The last position that retention has removed, by topic id. */
  readonly trimmed = new Map<number, number>();
  /** `readRecent` serves only the messages above this position. */
  recentAbove = 0;
  /** The number of `read` calls, plus the `readRecent` calls that returned a page. */
  reads = 0;
  #forgotten = new Set<number>();
  #late: (() => void)[] = [];
  #failure: Error | null = null;

  append(messages: readonly StoredMessage[]): void {
    this.messages.push(...messages);
  }

  get lastPosition(): number {
    return this.messages.at(-1)?.position ?? 0;
  }

  trim(topicId: number, through: number): void {
    this.trimmed.set(topicId, Math.max(through, this.trimmed.get(topicId) ?? 0));
  }

  trimmedThrough(topics: TopicSelection, after: number): number {
    const trims = [...this.trimmed].filter(([id, through]) => through > after && selects(topics, id));
    return Math.max(0, ...trims.map(([, through]) => through));
  }

  forget(topicId: number): void {
    this.#forgotten.add(topicId);
  }

  /** Makes the next asynchronous read fail. */
  failNext(error: Error): void {
    this.#failure = error;
  }

  readRecent(query: ReadQuery): ReadPage | null {
    if (query.after < this.recentAbove) return null;
    this.reads += 1;
    return this.#page(query);
  }

  stats(topicId: number): TopicStats {
    const kept = this.messages.filter(({ topic }) => topic.id === topicId);
    const bytes = kept.reduce((sum, { payload }) => sum + payload.length, 0);
    return { messages: kept.length, bytes, firstPosition: kept[0]?.position ?? 0 };
  }

  async startOfHistory(query: HistoryStartQuery): Promise<number> {
    return naiveStartOfPast(this.#page(everythingOf(query)).messages, query);
  }

  pageBytes({ bytesMax }: ReadQuery): number {
    return bytesMax;
  }

  read(query: ReadQuery): Promise<ReadPage> {
    this.reads += 1;
    return new Promise((resolve, reject) => {
      this.#late.push(() => {
        const failure = this.#failure;
        this.#failure = null;
        if (failure === null) resolve(this.#page(query));
        else reject(failure);
      });
    });
  }

  get lateReads(): number {
    return this.#late.length;
  }

  /** Completes one pending read, and lets its promise callbacks run. */
  async land(index = 0): Promise<void> {
    const [read] = this.#late.splice(index, 1);
    read?.();
    for (let i = 0; i < 4; i += 1) await Promise.resolve();
  }

  #page({ topics, after, through, messagesMax, bytesMax }: ReadQuery): ReadPage {
    const asked = this.#between(after, through).filter(
      ({ topic }) => !this.#forgotten.has(topic.id) && selects(topics, topic.id),
    );
    const isTrimmed = ({ topic, position }: StoredMessage): boolean =>
      position <= (this.trimmed.get(topic.id) ?? 0);
    const trimmedThrough = asked.findLast(isTrimmed)?.position ?? 0;
    const messages: StoredMessage[] = [];
    let bytes = 0;
    for (const message of asked) {
      if (isTrimmed(message)) continue;
      if (messages.length === messagesMax || bytes >= bytesMax) {
        return { messages, next: messages.at(-1)?.position ?? after, trimmedThrough };
      }
      messages.push(message);
      bytes += message.payload.byteLength;
    }
    return { messages, next: through, trimmedThrough };
  }

  /** Returns the messages in a range of positions. Positions count up from 1 without gaps, so they index the array. */
  #between(after: number, through: number): StoredMessage[] {
    return this.messages.slice(after, through);
  }
}

function selects(topics: TopicSelection, id: number): boolean {
  return "ids" in topics ? topics.ids.includes(id) : topics.accepts(id);
}
