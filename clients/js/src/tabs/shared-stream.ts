/**
 * One stream that all tabs of a site read: browsers give a site six connections over HTTP/1.1, and every stream holds one. The tab that holds
 * the lock reads from a node and passes on what it gets; when it goes, the next one goes on from there. A reader is a cursor: what is not at
 * hand here it reads from a node itself, until it has come to where the others are. So sharing can save connections and lose nothing.
 */
import type { ConnectionState } from "../follow.js";
import type { Channel, Locks } from "../page.js";
import type { Cursor, StreamItem } from "../stream-item.js";
import { Bell } from "./bell.js";
import { type Mark, Tail } from "./tail.js";
import { Turns } from "./turns.js";

/** What tabs tell each other. */
type Word =
  /** Somebody is new. */
  | { readonly kind: "hello" }
  /** Everything at hand, for who is new. */
  | {
      readonly kind: "content";
      readonly begins: Mark;
      readonly items: readonly StreamItem[];
      readonly isPresent: boolean;
      readonly state: ConnectionState | undefined;
    }
  | { readonly kind: "item"; readonly after: Mark; readonly item: StreamItem }
  | { readonly kind: "state"; readonly state: ConnectionState }
  /** The reading tab is well: nothing came after `after`, up to the present. It speaks every 15 s at least. */
  | { readonly kind: "idle"; readonly after: Mark; readonly upTo: Mark };

/** Reads the stream from a node; with `retained`, matching retained messages come first. */
export type ReadFrom = (
  cursor: Cursor,
  signal: AbortSignal,
  onConnection: (state: ConnectionState) => void,
  retained?: boolean,
) => AsyncGenerator<StreamItem, void, void>;

/** What tabs share their streams by. */
export interface TabPorts {
  readonly locks: Locks;
  /** Joins the channel of that name; `hear` is called with what others post to it. */
  readonly channel: (name: string, hear: (word: unknown) => void) => Channel;
}

/** How long the reading tab may take to answer; who has waited so long reads by itself. */
const HELLO_MS_MAX = 1_000;
/** A reading tab that says nothing for so long is frozen: another takes over. */
const SILENCE_MS_MAX = 40_000;
const SILENCE_CHECK_MS = 5_000;

/** A reader of this tab. */
interface Reader {
  /** `live` until it has got something, or is where others are. */
  cursor: Cursor;
  /** Retained messages are still to come: each reader gets them from a node itself. */
  retained: boolean;
  /** What is at hand here; or from a node, over a connection of its own. */
  reads: "nothing yet" | "along" | "alone";
  /** It cannot go on. */
  refusal?: unknown;
  readonly onConnection: (state: ConnectionState) => void;
  /** Gets the place at which a `live` reader begins, so that it can move to another stream before its first message. */
  readonly onStart: ((place: Cursor) => void) | undefined;
}

export class SharedStream {
  readonly #readFrom: ReadFrom;
  readonly #channel: Channel;
  readonly #turns: Turns;
  readonly #onEnd: () => void;
  readonly #readers = new Set<Reader>();
  readonly #news = new Bell();
  readonly #over = new AbortController();
  readonly #watch: ReturnType<typeof setInterval>;
  #tail: Tail | undefined;
  #state: ConnectionState | undefined;
  #heardAtMs = performance.now();
  /** Since somebody here needs it: being the tab that reads for all, or waiting for that. */
  #turn: Promise<void> | undefined;

  /** `name` is the same in all tabs for the same stream. `onEnd`: it takes no new readers, since the last one has gone or the stream has ended. */
  constructor(name: string, { locks, channel }: TabPorts, readFrom: ReadFrom, onEnd: () => void) {
    this.#readFrom = readFrom;
    this.#onEnd = onEnd;
    this.#channel = channel(name, (word) => this.#hear(word as Word));
    this.#turns = new Turns(locks, name, (signal) => this.#lead(signal));
    this.#watch = setInterval(() => this.#replaceFrozen(), SILENCE_CHECK_MS);
    this.#channel.postMessage({ kind: "hello" } satisfies Word);
  }

  /** As `ReadFrom`, out of what the tabs share as far as that goes. */
  async *read(
    cursor: Cursor,
    signal: AbortSignal,
    onConnection: (state: ConnectionState) => void,
    retained = false,
    onStart?: Reader["onStart"],
  ): AsyncGenerator<StreamItem, void, void> {
    const reader: Reader = { cursor, retained, reads: "nothing yet", onConnection, onStart };
    this.#readers.add(reader);
    try {
      while (!signal.aborted) {
        if (!reader.retained) await this.#beginning(reader, signal);
        if (reader.refusal !== undefined) throw reader.refusal;
        const place = this.#placeOf(reader);
        const items =
          place === undefined ? this.#readAlone(reader, signal) : this.#readAlong(reader, place, signal);
        for await (const item of items) {
          if (item.id !== undefined) reader.cursor = { after: item.id };
          yield item;
          if (item.kind === "deleted") return;
        }
      }
    } finally {
      this.#readers.delete(reader);
      if (this.#readers.size === 0) this.#end();
    }
  }

  /** Waits until something is at hand here, unless it is another tab that keeps us waiting. */
  async #beginning(reader: Reader, signal: AbortSignal): Promise<void> {
    this.#turn ??= this.#turns.take(this.#over.signal);
    let isOver = false;
    const patience = setTimeout(() => {
      isOver = true;
      this.#news.ring();
    }, HELLO_MS_MAX);
    const isLate = (): boolean => !this.#turns.isOurs && isOver;
    while (this.#tail === undefined && reader.refusal === undefined && !signal.aborted && !isLate()) {
      await this.#news.heard(signal);
    }
    clearTimeout(patience);
  }

  /** Where it goes on in what is at hand here; `undefined` when it has to read from a node first. */
  #placeOf(reader: Reader): number | undefined {
    if (this.#tail === undefined || reader.retained) return undefined;
    if (reader.cursor === "live") {
      if (!this.#tail.isPresent) return undefined;
      // From here on it is behind something, and misses nothing should it lose its place.
      reader.cursor = cursorAt(this.#tail.ends);
      reader.onStart?.(reader.cursor);
    }
    return this.#tail.placeAfter(markOf(reader.cursor));
  }

  /** From a node, until it can go on with the others. */
  async *#readAlone(reader: Reader, signal: AbortSignal): AsyncGenerator<StreamItem, void, void> {
    reader.reads = "alone";
    for await (const item of this.#readFrom(reader.cursor, signal, reader.onConnection, reader.retained)) {
      if (item.kind === "idle") {
        if (this.#meetsAtRest(reader, item.upTo)) break;
      } else if (item.kind === "open") {
        if (item.id !== undefined) reader.onStart?.({ after: item.id });
      } else {
        yield item;
        if (item.id !== undefined && this.#meetsAfter(item.id)) break;
      }
    }
    reader.reads = "nothing yet";
    reader.retained = false;
  }

  /**
   * Whether one who reads alone has come to something that is at hand here. Or has had the retained messages, and nobody here stands in line
   * to read for all: then it does.
   */
  #meetsAfter(id: Mark): boolean {
    return this.#turn === undefined || this.#tail?.placeAfter(id) !== undefined;
  }

  /** The same for one who has everything up to `upTo`, and had nothing after its cursor: it is anywhere between the two. */
  #meetsAtRest(reader: Reader, upTo: Mark): boolean {
    if (this.#turn === undefined) {
      if (reader.cursor === "live") reader.cursor = cursorAt(upTo);
      return true;
    }
    const tail = this.#tail;
    if (tail === undefined || tail.endsAfter(upTo) || !tail.isQuietAfter(markOf(reader.cursor))) return false;
    reader.cursor = cursorAt(tail.ends);
    return true;
  }

  /** From what is at hand here, until its place is lost or the stream is refused. */
  async *#readAlong(
    reader: Reader,
    from: number,
    signal: AbortSignal,
  ): AsyncGenerator<StreamItem, void, void> {
    reader.reads = "along";
    if (this.#state !== undefined) reader.onConnection(this.#state);
    for (let place = from; ; place += 1) {
      const item = await this.#tail?.at(place, signal);
      if (item === undefined) return;
      yield item;
    }
  }

  /** Reads from a node for all tabs, from where they are; at first, from where a reader of this one begins. */
  async #lead(signal: AbortSignal): Promise<void> {
    for (const first of this.#readers) {
      try {
        await this.#leadFrom(this.#tail === undefined ? first.cursor : cursorAt(this.#tail.ends), signal);
        return;
      } catch (refusal) {
        // Until there is something for all, it is but one reader's cursor that was refused.
        this.#refuse(refusal, this.#tail === undefined ? [first] : [...this.#readers]);
      }
    }
  }

  async #leadFrom(start: Cursor, signal: AbortSignal): Promise<void> {
    // Not what the tail says later: a tab that was frozen may still say things that are long past.
    let after = markOf(start);
    const items = this.#readFrom(start, signal, (state) => this.#tell({ kind: "state", state }));
    for await (const item of items) {
      if (item.kind === "idle") this.#tell({ kind: "idle", after, upTo: item.upTo });
      else if (item.kind !== "open") this.#tell({ kind: "item", after, item });
      after = item.id ?? after;
      if (item.kind === "open" && this.#tail === undefined) {
        this.#begin(new Tail(after, [], start === "live"));
        this.#welcome();
      }
    }
  }

  #refuse(refusal: unknown, readers: readonly Reader[]): void {
    for (const reader of readers) {
      reader.refusal = refusal;
      this.#readers.delete(reader);
    }
    this.#news.ring();
    if (this.#readers.size > 0) return;
    this.#tail?.close();
    this.#end();
  }

  #begin(tail: Tail): void {
    if (this.#tail !== undefined) return;
    this.#tail = tail;
    this.#news.ring();
  }

  /** Says something to all tabs, this one too. */
  #tell(word: Word): void {
    if (this.#over.signal.aborted) return;
    this.#channel.postMessage(word);
    this.#hear(word);
  }

  #hear(word: Word): void {
    if (word.kind !== "hello") this.#heardAtMs = performance.now();
    switch (word.kind) {
      case "hello":
        this.#welcome();
        break;
      case "content":
        if (this.#tail !== undefined) break;
        if (word.state !== undefined) this.#show(word.state);
        this.#begin(new Tail(word.begins, word.items, word.isPresent));
        break;
      case "item":
        this.#begin(new Tail(word.after));
        this.#tail?.append(word.after, word.item);
        if (word.item.kind === "deleted") this.#end();
        break;
      case "state":
        this.#show(word.state);
        break;
      case "idle":
        this.#tail?.rest(word.after, word.upTo);
    }
  }

  #show(state: ConnectionState): void {
    this.#state = state;
    for (const { onConnection, reads } of this.#readers) {
      // Who has no place yet may have to read alone: for that one nothing is open.
      if (reads === "along" || (reads === "nothing yet" && state.state === "lost")) onConnection(state);
    }
  }

  /** Gives everything at hand to those who have nothing yet. */
  #welcome(): void {
    if (!this.#turns.isOurs || this.#tail === undefined) return;
    const { begins, items, isPresent } = this.#tail;
    const word: Word = { kind: "content", begins, items, isPresent, state: this.#state };
    this.#channel.postMessage(word);
  }

  #replaceFrozen(): void {
    if (this.#turn === undefined || this.#turns.isOurs) return;
    if (performance.now() - this.#heardAtMs < SILENCE_MS_MAX) return;
    this.#heardAtMs = performance.now();
    this.#turns.takeOver();
  }

  #end(): void {
    if (this.#over.signal.aborted) return;
    this.#over.abort();
    clearInterval(this.#watch);
    this.#channel.close();
    this.#onEnd();
  }
}

function cursorAt(mark: Mark): Cursor {
  return mark === "earliest" || mark === "live" ? mark : { after: mark };
}

function markOf(cursor: Cursor): Mark {
  return typeof cursor === "object" ? cursor.after : cursor;
}
