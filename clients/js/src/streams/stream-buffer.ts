/**
 * One subscription on a connection that it shares with others. It holds the items that its loop has not read yet, and
 * knows where they end, so that a new connection continues there whatever the loop is doing.
 */
import { Condition } from "../base/condition.ts";
import type { StreamRequest } from "./read-stream.ts";
import type { Part } from "./read-streams.ts";
import { type Cursor, endsRetained, type StreamItem } from "./stream-item.ts";

const BUFFERED_BYTES_MAX = 1_024 * 1_024;
/** The memory of a message beyond its payload. */
const MESSAGE_BYTES = 256;

export class StreamBuffer {
  /** Notified when items are added or taken, and at the end. */
  readonly changed = new Condition();
  /** Whether it was left out of the connection, because its loop is too slow. */
  isPaused = false;
  /** What follows the last item: the end, an error, or a connection of its own. */
  end: { readonly failure?: unknown; readonly goesOnAlone?: true } | undefined;
  readonly #request: StreamRequest;
  #items: StreamItem[] = [];
  #bytes = 0;
  #cursor: Cursor;
  /** The ids of the retained messages received so far, while more may follow. A new connection repeats them. */
  #retained: Set<string> | undefined;
  #gapThrough: string | undefined;

  constructor(request: StreamRequest, cursor: Cursor) {
    this.#request = request;
    this.#cursor = cursor;
    if (request.retained) this.#retained = new Set();
  }

  get hasPresence(): boolean {
    return this.#request.more?.presence !== undefined;
  }

  /** The retained messages do not count, because a stream cannot resume among them. */
  get isFull(): boolean {
    return this.#bytes > BUFFERED_BYTES_MAX;
  }

  /** What a new connection asks for. A paused subscription keeps only its presence. */
  get part(): Part {
    const { filters, more = {}, tellsPlaces } = this.#request;
    const { presence, info, grace } = more;
    if (this.isPaused)
      return { request: { filters: [], retained: false, more: { presence, info, grace } }, cursor: "live" };
    const retained = this.#retained !== undefined;
    return {
      request: { filters, more, retained, tellsPlaces: tellsPlaces || retained },
      cursor: this.#cursor,
    };
  }

  add(item: StreamItem): void {
    if (this.#isRepeated(item)) return;
    const id = item.kind === "idle" && !this.#request.more?.watch ? item.upTo : item.id;
    if (id !== undefined) this.#cursor = { after: id };
    if (endsRetained(item)) this.#retained = undefined;
    if (item.kind === "message" && item.id !== undefined)
      this.#bytes += MESSAGE_BYTES + (item.record.payload ?? item.record.payloadBase64 ?? "").length;
    if (item.kind === "place" && !this.#request.tellsPlaces) return;
    if (this.#items.push(item) === 1) this.changed.notify();
  }

  take(): readonly StreamItem[] {
    const items = this.#items;
    this.#items = [];
    this.#bytes = 0;
    if (items.length > 0) this.changed.notify();
    return items;
  }

  #isRepeated(item: StreamItem): boolean {
    if (item.kind === "gap") {
      const isKnown = this.#gapThrough === item.gap.resumedAt;
      this.#gapThrough = item.gap.resumedAt;
      return isKnown;
    }
    if (item.kind !== "message" || item.id !== undefined || this.#retained === undefined) return false;
    return this.#retained.size === this.#retained.add(item.record.id).size;
  }
}
