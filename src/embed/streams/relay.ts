/**
 * Passes a node's event stream on to one SSE client, only as fast as that client reads. Each event gets a
 * signed id. Messages are parsed only if the app's options require it.
 */
import { type Jangada, TopicMessage } from "jangada";
import type { RawStream, RawStreams } from "../../../clients/js/src/subscribing/raw-streams.ts";
import { sendConflated } from "./conflation.ts";
import {
  appEventText,
  eventText,
  hasSecretRecord,
  parseRecord,
  payloadEvent,
  publicRecords,
} from "./events.ts";
import { isJangadaError } from "./failures.ts";
import { checkPublisher, checkStarts, dateMsOf } from "./options.ts";
import type { EventStreamOutlet } from "./outlet.ts";
import { StreamProgress } from "./progress.ts";
import { keepForwarding } from "./reconnect.ts";
import { signMessages } from "./sign-messages.ts";
import type { SignedIds } from "./signed-ids.ts";
import { freshStart, resumedStart, type StartParts, type StreamStart } from "./start.ts";
import { eventsIn, openUpstream, wholeEvents } from "./upstream.ts";

/** The field with which a node ends a stream to test whether the client that holds a presence reconnects. */
export const RENEWAL = "retry: 250\n";
/** Matches the beginning of a message's event. A retained message has no id. */
const MESSAGE = /^(?:id: (.+)\n)?data: /;

/** The clients for which `suggestUser` has logged its hint. */
const hintedClients = new WeakSet<Jangada>();

export interface RelayParts extends StartParts {
  readonly raw: RawStreams;
  readonly outlet: EventStreamOutlet;
  readonly ids: SignedIds;
  readonly reconnects: boolean;
  readonly note: (level: "warn" | "error", facts: Record<string, unknown>, text: string) => void;
  /** Logs a warning, unless the same text was logged recently for the same `reason`. */
  readonly warn: (facts: Record<string, unknown>, text: string, reason?: string) => void;
  readonly onAway: (reason: string) => void;
}

/**
 * Streams messages to a client, resuming after its last event id `lastId` if that is valid. Throws if the
 * broker rejects the subscription.
 */
export async function relay(parts: RelayParts, lastId: string | undefined): Promise<void> {
  const { ids, options, raw } = parts;
  raw.checkSchema(options.schema);
  raw.checkPresence(options);
  checkStarts(options);
  checkPublisher(options);
  const id = lastId === undefined ? undefined : ids.verify(lastId);
  if (lastId !== undefined && id === undefined) suggestUser(parts);
  const start = await (lastId === undefined ? freshStart(parts) : resumedStart(parts, id));
  try {
    await new Relay(parts, start).run();
  } catch (failure) {
    // The broker's data was replaced, perhaps with the secret. The client reconnects, and then gets a gap.
    if (isJangadaError(failure, "invalid_cursor") && parts.outlet.hasBegun)
      return parts.warn(
        { reason: failure.message },
        "streams start again, because the broker has lost their position",
      );
    // Start again if the id is from another cluster.
    if (!start.isResumed || !isJangadaError(failure, "invalid_cursor")) throw failure;
    await new Relay(parts, await freshStart(parts, "unknown_id")).run();
  }
}

/** Logs once that the option `user` might have let a stream resume. */
function suggestUser({ client, ids, note, options }: RelayParts): void {
  if (ids.hasUser || options.until || hintedClients.has(client)) return;
  hintedClients.add(client);
  note(
    "warn",
    {},
    "a stream could not resume: if a user's topics can change, pass their id as the option user",
  );
}

class Relay {
  readonly #parts: RelayParts;
  readonly #progress: StreamProgress;
  /** Whether the app's options need each message as an object. */
  readonly #converts: boolean;
  /**
   * The bytes to write next, as a Latin-1 string. The first events wait here until the broker has responded,
   * so that a rejected subscription can still get an HTTP error status.
   */
  #unsent = "";
  #isOver = false;

  constructor(parts: RelayParts, start: StreamStart) {
    const { dataOnly, first, schema, since, toEvent } = parts.options;
    this.#parts = parts;
    this.#progress = new StreamProgress(parts.ids, parts.order, start, dateMsOf(since));
    this.#converts = Boolean(toEvent ?? schema ?? dataOnly);
    if (start.gap !== undefined) this.#addGap({ reason: start.gap });
    if (start.needsFirst) for (const event of first ?? []) this.#addText(appEventText(event));
    // Send an id at once, so that the browser can resume even if it disconnects before the first message.
    this.#addNotice("position", "", this.#progress.signedId);
  }

  async run(): Promise<void> {
    const { filters, onAway, options, raw, reconnects, signal } = this.#parts;
    if (filters.length === 0 && options.presence === undefined) {
      this.#flush();
      if (!signal.aborted) await new Promise((resolve) => signal.addEventListener("abort", resolve));
      return;
    }
    await keepForwarding({
      open: (onRetry) => openUpstream(raw, this.#progress, { options, reconnects, signal, onRetry }),
      forward: (stream) => this.#forward(stream),
      isOver: () => this.#isOver,
      flush: () => this.#flush(),
      onAway,
      signal,
    });
  }

  /** Passes on the events of one connection to a node. */
  async #forward(stream: RawStream): Promise<void> {
    const texts = wholeEvents(stream.chunks);
    if (stream.hasEnded) this.#takeNotice("event: end");
    this.#flush();
    if (this.#parts.options.latest === undefined) for await (const text of texts) await this.#send(text);
    else await sendConflated(texts, (text) => this.#send(text));
  }

  /** Passes on whole events. If it returns a promise, the next events must wait for it. */
  #send(text: string): Promise<void> | undefined {
    const { options, outlet } = this.#parts;
    const progress = this.#progress;
    const signed =
      this.#converts || progress.isRestricted
        ? undefined
        : signMessages(text, progress.signer(), options.publisher);
    if (signed === undefined) return this.#sendEach(text);
    outlet.write(signed);
    return outlet.waitForDrain();
  }

  async #sendEach(text: string): Promise<void> {
    const { outlet, signal } = this.#parts;
    for (const event of eventsIn(text)) {
      const converting = this.#take(event);
      if (converting === undefined) continue;
      await converting;
      signal.throwIfAborted();
    }
    this.#flush();
    await outlet.waitForDrain();
  }

  /** Handles one of the node's events. Returns a promise only if the app's callbacks have to run. */
  #take(event: string): Promise<void> | undefined {
    const progress = this.#progress;
    const head = MESSAGE.exec(event);
    if (head === null) return void this.#takeNotice(event);
    const id = head[1];
    const record = event.slice(head[0].length);
    const isVisible = !hasSecretRecord(record) && (id === undefined || this.#isAllowed(id, record));
    if (id !== undefined) progress.advance(id);
    if (!isVisible) return undefined;
    return this.#converts ? this.#convert(record, id === undefined) : void this.#addRecord(record);
  }

  #isAllowed(id: string, record: string): boolean {
    if (!this.#progress.isRestricted) return true;
    const { topic, timestamp } = parseRecord(record);
    return this.#progress.allows(id, topic, timestamp);
  }

  /** Handles an event that is not a message. Its data is replaced, because it may name hidden topics. */
  #takeNotice(event: string): void {
    const progress = this.#progress;
    const sent = /^event: (.*)/m.exec(event)?.[1];
    // A deleted topic will get no final message, so a client that waits for one must stop.
    const name = sent === "deleted" && this.#parts.options.until ? "end" : sent;
    const cursor = /^id: (.*)/m.exec(event)?.[1] ?? progress.cursor;
    const isRenewal = event.startsWith(RENEWAL);
    const hasMoved = cursor !== progress.cursor;
    if (hasMoved) progress.moveTo(cursor);
    if (isRenewal) this.#unsent += RENEWAL;
    if (name === "gap") {
      const nothingLeft = event.includes('"nothingLeft":true') || undefined;
      this.#addGap({ reason: "retention", nothingLeft }, progress.signedId);
      if (nothingLeft && this.#parts.options.dataOnly) this.#endExpired();
    } else if (name === "end")
      this.#addNotice(name, sent === "deleted" ? '{"deleted":true}' : "{}", this.#parts.ids.ended);
    else if (name === "deleted") this.#addNotice(name, "{}", progress.signedId);
    else if (hasMoved || isRenewal) this.#addNotice("position", "", progress.signedId);
    this.#isOver ||= isRenewal || name === "end" || name === "deleted";
  }

  /**
   * Applies the app's `schema` and `toEvent` to a message, and writes the result. If either fails, the
   * message is logged and skipped. Ending the stream instead would make the browser reconnect and fail on the
   * same message forever.
   */
  async #convert(record: string, isRetained: boolean): Promise<void> {
    const { note, options, outlet, raw, signal } = this.#parts;
    const { schema, dataOnly, toEvent = dataOnly ? payloadEvent : undefined } = options;
    const message = new TopicMessage(parseRecord(record), isRetained);
    const { id, topic } = message;
    try {
      if (schema) await raw.checked(message, { schema, signal });
    } catch (err) {
      signal.throwIfAborted();
      return note("warn", { err, topic }, "a stream leaves out a message that does not fit its schema");
    }
    try {
      const event = await toEvent?.(message);
      if (toEvent === undefined) this.#addRecord(record);
      else if (event !== undefined && event !== null)
        this.#addText(appEventText(event, this.#progress.signedId));
    } catch (err) {
      note("error", { err, topic, id }, "a stream leaves out a message on which toEvent failed");
    }
    this.#flush();
    await outlet.waitForDrain();
  }

  /** Ends a stream whose messages have all expired, for a client that gets no `gap` event to stop at. */
  #endExpired(): void {
    this.#addNotice("end", "{}", this.#parts.ids.ended);
    this.#flush();
    this.#parts.outlet.end();
  }

  #addRecord(record: string): void {
    const data = publicRecords(record, this.#parts.options.publisher);
    this.#unsent += `id: ${this.#progress.signedId}\ndata: ${data}\n\n`;
  }

  #addGap(gap: Record<string, unknown>, id?: string): void {
    if (this.#parts.options.dataOnly)
      this.#parts.warn(gap, "a stream with dataOnly may have missed messages, and cannot tell its client");
    this.#addNotice("gap", JSON.stringify(gap), id);
  }

  /** Adds one of the stream's own events. With `dataOnly`, only its id is sent, which triggers no event. */
  #addNotice(name: string, data: string, id: string | undefined): void {
    if (!this.#parts.options.dataOnly) this.#unsent += eventText(name, data, id);
    else if (id !== undefined) this.#unsent += `id: ${id}\n\n`;
  }

  #addText(text: string): void {
    this.#unsent += Buffer.from(text).toString("latin1");
  }

  #flush(): void {
    this.#parts.outlet.write(this.#unsent);
    this.#unsent = "";
  }
}
