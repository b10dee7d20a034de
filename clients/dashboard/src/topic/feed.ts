/**
 * The message list of a topic or filter, kept up to date by polling. The caller supplies the function that
 * makes the requests.
 */
import {
  countWithin,
  meanWeightOf,
  newestPage,
  type Page,
  positionOf,
  type ReadPage,
  type Stored,
  weightOf,
} from "./pages.ts";

const PAGE_MESSAGES = 50;
/** The maximum number of messages that a polling request reads, which bounds its cost at any publish rate. */
const POLL_MESSAGES = 100;
const PAGE_BYTES = 512 * 1024;
/**
 * The maximum number of rows in the dashboard's message list. `following` applies while the list only shows
 * messages as they arrive. `paging` applies once the user browses further pages, such as older messages.
 */
const LINES = { following: 200, paging: 1_000 } as const;
const HELD_BYTES_MAX = 32 * 1024 * 1024;

export interface Line {
  readonly message: Stored;
  /** Whether the message was loaded as its topic's retained message. */
  readonly isRetained?: boolean;
  /**
   * The reason for a gap just before this message: the list skipped messages to keep up, or retention removed
   * them.
   */
  readonly missing?: "passed over" | "trimmed";
}

export interface MessageListState {
  /**
   * The messages that the dashboard lists for a topic or filter, one per row, newest first. Messages that
   * were loaded as retained messages come last, in the order in which the node returned them.
   */
  readonly lines: readonly Line[];
  /** The number of new messages received through live updates. */
  readonly received: number;
  readonly hasOlder: boolean;
  /**
   * Whether there are newer messages than the list shows. Live updates stop until the user has paged forward
   * to the newest message.
   */
  readonly hasNewer: boolean;
  readonly isFlooded: boolean;
  /** Whether there are more retained messages to load. */
  readonly hasMoreRetained: boolean;
}

/**
 * Truncates a list of messages to `most` entries and `HELD_BYTES_MAX` of payload. Always keeps the first two,
 * so that the newest message can be compared with the previous one.
 */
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

/** A paginated, live-updating list of messages. Its methods must not be called concurrently. */
export class MessageList {
  readonly #read: ReadPage;
  readonly #from: string;
  #messageBytes: number;
  #linesMax: number = LINES.following;
  /** The event id up to which messages have been read, or `null` before the first poll. */
  #cursor: string | null = null;
  /**
   * The pagination cursor for loading older messages, or `null` if there are none. It is an event id, and the
   * next page ends just before it.
   */
  #before: string | null = null;
  #nextRetained: string | null = null;
  #state: MessageListState = {
    lines: [],
    received: 0,
    hasOlder: false,
    hasNewer: false,
    isFlooded: false,
    hasMoreRetained: false,
  };

  /**
   * Creates a message list that fetches its pages with `read`. `from` sets where it starts: "" (recent
   * messages), `now`, `retained`, `earliest` or an event id. `messageBytes` is the expected message size,
   * from which the page length is chosen.
   */
  constructor(read: ReadPage, from: string, messageBytes = 0) {
    this.#read = read;
    this.#from = from;
    this.#messageBytes = messageBytes;
  }

  /**
   * Polls for new messages, and returns the updated state. If the caller passes the id of the topic's newest
   * message and it has already been read, no request is made.
   */
  async poll(newestId?: string | null): Promise<MessageListState> {
    const cursor = this.#cursor;
    if (cursor === null) await this.#begin();
    else if (this.#state.hasNewer) return this.#state;
    else if (newestId === undefined || positionOf(newestId ?? "0") > positionOf(cursor))
      await this.#follow(cursor);
    else if (this.#state.isFlooded) this.#change({ isFlooded: false });
    return this.#state;
  }

  get state(): MessageListState {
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
    const limit = this.#count(POLL_MESSAGES);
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
    const limit = this.#count(POLL_MESSAGES);
    // Fetch the messages after the last one read. Skip this if they are arriving faster than polling can
    // fetch them (`isFlooded`). In that case, the code below fetches only the newest messages.
    const next = this.#state.isFlooded ? null : await this.#read("messages", { after: cursor, limit });
    if (next?.next === null) {
      this.#prepend(next, next.gap && "trimmed");
      if (next.messages.length > 0) this.#change({ received: this.#state.received + next.messages.length });
      return;
    }
    if (next !== null) this.#measure(next.messages);
    const newest = await newestPage(this.#read, this.#count(POLL_MESSAGES));
    const isNew = ({ id }: Stored): boolean => positionOf(id) > positionOf(cursor);
    const fresh = newest.messages.filter(isNew);
    // Find the oldest unread message, to tell whether the list must show a gap before the newest unread ones
    // (`fresh`). If `fresh` has fewer messages than were requested, it already starts with the oldest.
    // Otherwise, read from where the last poll ended (`cursor`).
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
    // Make the next poll start at the end of this page of messages. Do not move backwards if a lagging node
    // answered, or messages would be listed twice. The exception is `page.gap`: the node could not continue
    // from the old starting point, so that must be replaced.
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

  /**
   * Adds a page of older messages to the bottom of the displayed list. If the list gets too long, its newest
   * messages are dropped. Live updates then stop, because adding new messages would leave a hole where the
   * dropped ones were.
   */
  #append(older: readonly Line[]): void {
    this.#linesMax = LINES.paging;
    // Remove any "messages are missing here" marker from the list's bottom row. The `older` messages that are
    // being added below that row fill the gap.
    const held = this.#state.lines.map((line, at, { length }) =>
      at === length - 1 && older.length > 0 ? { message: line.message } : line,
    );
    const all = [...held, ...older];
    const lines = fitting(all.toReversed(), LINES.paging).toReversed();
    const isCut = lines.length < all.length;
    if (isCut) this.#cursor = lines[0]?.message.id ?? this.#cursor;
    // Decide whether to pause the message list's live updates, now that the user has loaded older messages.
    // Pause if the newest rows were dropped to make room (`isCut`). Also pause on a very busy topic
    // (`isFlooded`), where new messages would quickly push out those just loaded.
    const hasNewer = this.#state.hasNewer || isCut || this.#state.isFlooded;
    this.#change({ lines, hasNewer, isFlooded: false });
  }

  #change(part: Partial<MessageListState>): void {
    const ends = { hasOlder: this.#before !== null, hasMoreRetained: this.#nextRetained !== null };
    this.#state = { ...this.#state, ...part, ...ends };
  }
}
