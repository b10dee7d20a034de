/** The list of messages of a topic or filter, kept up to date by short requests. It has no I/O of its own. */
import {
  countWithin,
  meanWeightOf,
  newestPage,
  type Page,
  positionOf,
  type ReadPage,
  type Stored,
  weightOf,
} from "./pages.js";

const PAGE_MESSAGES = 50;
/** What one look reads at most, so that a flood costs no more than a busy topic. */
const LOOK_MESSAGES = 100;
const PAGE_BYTES = 512 * 1024;
/** A list that only follows has the fewer lines; paging lets it grow. */
const LINES = { following: 200, paging: 1_000 } as const;
const HELD_BYTES_MAX = 32 * 1024 * 1024;

export interface Line {
  readonly message: Stored;
  /** It was read as its topic's retained message. */
  readonly isRetained?: boolean;
  /** Why messages are missing just before this one. */
  readonly missing?: "passed over" | "trimmed";
}

export interface FeedState {
  /** Newest first. */
  readonly lines: readonly Line[];
  /** The new messages that were read while following. */
  readonly received: number;
  readonly hasOlder: boolean;
  /** The list stands in the past, and follows again when "Newer" has reached the present. */
  readonly hasNewer: boolean;
  readonly isFlooded: boolean;
  /** More topics have a retained message than the list shows. */
  readonly hasMoreRetained: boolean;
}

/** The first lines that fit. Two always do, so that the newest message can be compared. */
function fitting(lines: readonly Line[], most: number): readonly Line[] {
  let bytes = 0;
  return lines.filter(({ message }, at) => {
    bytes += weightOf(message);
    return at < 2 || (at < most && bytes <= HELD_BYTES_MAX);
  });
}

function linesOf({ messages }: Pick<Page, "messages">, missing?: Line["missing"]): Line[] {
  return messages.map((message, at) => (at === 0 && missing ? { message, missing } : { message })).reverse();
}

/** Its methods must not run at the same time. */
export class Feed {
  readonly #read: ReadPage;
  readonly #from: string;
  #messageBytes: number;
  #linesMax: number = LINES.following;
  /** The event id up to which was read; `null` before the first look. */
  #cursor: string | null = null;
  /** Older messages are those before this event id. */
  #before: string | null = null;
  #nextRetained: string | null = null;
  #state: FeedState = {
    lines: [],
    received: 0,
    hasOlder: false,
    hasNewer: false,
    isFlooded: false,
    hasMoreRetained: false,
  };

  /** `from` is "" for the recent messages, `now`, `retained`, `earliest` or an event id. */
  constructor(read: ReadPage, from: string, messageBytes = 0) {
    this.#read = read;
    this.#from = from;
    this.#messageBytes = messageBytes;
  }

  /** Reads what is new. `newestId` saves the request where the topic's newest message is known. */
  async look(newestId?: string | null): Promise<FeedState> {
    const cursor = this.#cursor;
    if (cursor === null) await this.#begin();
    else if (this.#state.hasNewer) return this.#state;
    else if (newestId === undefined || positionOf(newestId ?? "0") > positionOf(cursor))
      await this.#follow(cursor);
    else if (this.#state.isFlooded) this.#change({ isFlooded: false });
    return this.#state;
  }

  get state(): FeedState {
    return this.#state;
  }

  async older(): Promise<void> {
    if (this.#before === null) return;
    const page = await this.#read("messages", { before: this.#before, limit: this.#count(PAGE_MESSAGES) });
    this.#before = page.previous ?? null;
    this.#append(linesOf(page));
  }

  async newer(): Promise<void> {
    this.#linesMax = LINES.paging;
    const after = this.#cursor ?? (this.#from === "earliest" ? null : this.#from);
    const limit = this.#count(PAGE_MESSAGES);
    const page = await this.#read("messages", after === null ? { limit } : { after, limit });
    this.#prepend(page, page.gap && "trimmed");
    this.#change({ hasNewer: page.next !== null });
  }

  async moreRetained(): Promise<void> {
    const cursor = this.#nextRetained;
    const limit = this.#count(LOOK_MESSAGES);
    const page = await this.#read("retained", { limit, consistency: "local", ...(cursor && { cursor }) });
    this.#cursor ??= page.position;
    this.#nextRetained = page.next;
    this.#linesMax = LINES.paging;
    const lines = [...this.#state.lines, ...page.messages.map((message) => ({ message, isRetained: true }))];
    this.#change({ lines: fitting(lines.toReversed(), LINES.paging).toReversed() });
  }

  async #begin(): Promise<void> {
    if (this.#from === "retained") return this.moreRetained();
    if (this.#from === "now") {
      this.#cursor = (await this.#read("messages", { last: 0 })).position;
    } else if (this.#from === "") {
      const page = await newestPage(this.#read, this.#count(PAGE_MESSAGES));
      if (page.messages.length === page.asked) this.#before = page.messages[0]?.id ?? null;
      this.#prepend(page);
    } else {
      await this.newer();
      if (this.#from !== "earliest") this.#before ??= this.#state.lines.at(-1)?.message.id ?? null;
      this.#change({});
    }
  }

  async #follow(cursor: string): Promise<void> {
    const limit = this.#count(LOOK_MESSAGES);
    // During a flood, the page after the cursor would be read only to be thrown away.
    const next = this.#state.isFlooded ? null : await this.#read("messages", { after: cursor, limit });
    if (next?.next === null) {
      this.#prepend(next, next.gap && "trimmed");
      if (next.messages.length > 0) this.#change({ received: this.#state.received + next.messages.length });
      return;
    }
    if (next !== null) this.#measure(next.messages);
    const newest = await newestPage(this.#read, this.#count(LOOK_MESSAGES));
    const isNew = ({ id }: Stored): boolean => positionOf(id) > positionOf(cursor);
    const fresh = newest.messages.filter(isNew);
    // One message that the list has already proves that none is missing. Without it, only the node can tell.
    const first =
      fresh.length < newest.asked
        ? fresh
        : (next ?? (await this.#read("messages", { after: cursor, limit: 1 }))).messages;
    const isFlooded = first[0]?.id !== fresh[0]?.id;
    this.#prepend({ ...newest, messages: fresh }, isFlooded ? "passed over" : undefined);
    this.#change({ isFlooded, received: this.#state.received + fresh.length });
  }

  #count(most: number): number {
    return countWithin(PAGE_BYTES, this.#messageBytes, most);
  }

  #measure(messages: readonly Stored[]): void {
    if (messages.length > 0) this.#messageBytes = meanWeightOf(messages);
  }

  #prepend(page: Page, missing?: Line["missing"]): void {
    const end = page.next ?? page.position;
    // Behind a load balancer, the node that answers may be behind the one before.
    if (this.#cursor === null || positionOf(end) > positionOf(this.#cursor) || page.gap) this.#cursor = end;
    if (page.messages.length === 0) return;
    this.#measure(page.messages);
    const all = [...linesOf(page, missing), ...this.#state.lines];
    const lines = fitting(all, this.#linesMax);
    const oldest = lines.at(-1);
    if (lines.length < all.length && oldest !== undefined && oldest.isRetained !== true) {
      this.#before = oldest.message.id;
      this.#nextRetained = null;
    }
    this.#change({ lines });
  }

  /** Where the list has no room left, its newest lines give way, and it no longer follows. */
  #append(older: readonly Line[]): void {
    this.#linesMax = LINES.paging;
    // The older page fills the gap before the last line.
    const held = this.#state.lines.map((line, at, { length }) =>
      at === length - 1 && older.length > 0 ? { message: line.message } : line,
    );
    const all = [...held, ...older];
    const lines = fitting(all.toReversed(), LINES.paging).toReversed();
    const isCut = lines.length < all.length;
    if (isCut) this.#cursor = lines[0]?.message.id ?? this.#cursor;
    // A flood would wash the page out of the list before it is read.
    const hasNewer = this.#state.hasNewer || isCut || this.#state.isFlooded;
    this.#change({ lines, hasNewer, isFlooded: false });
  }

  #change(part: Partial<FeedState>): void {
    const ends = { hasOlder: this.#before !== null, hasMoreRetained: this.#nextRetained !== null };
    this.#state = { ...this.#state, ...part, ...ends };
  }
}
