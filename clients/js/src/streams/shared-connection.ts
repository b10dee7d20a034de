/**
 * Lets a page's subscriptions with the same credentials share one connection, because a browser opens only six
 * HTTP/1.1 connections to a server. When they change, a new connection continues each one where it was. Changing the
 * open connection instead would need a second request to reach the same process, which a load balancer prevents.
 */
import { JangadaError } from "../base/errors.ts";
import { pause } from "../base/retry.ts";
import type { Credentials } from "../credentials/credentials.ts";
import { readStream, type StreamRequest } from "./read-stream.ts";
import { type PartEvent, readStreams } from "./read-streams.ts";
import { StreamBuffer } from "./stream-buffer.ts";
import { type Cursor, isLast, type StreamItem } from "./stream-item.ts";

/** How long changes are collected, so that the components of a page that is rendered share one new connection. */
const COLLECT_MS = 5;
/** A node's limit. */
const STREAMS_MAX = 256;
const CREDENTIALS = ["token", "user", "password", "withCredentials", "fetch"] as const;

const connections = new Set<SharedConnection>();

/** Like `readStream`, but on a shared connection. The item `open` is repeated for each new connection. */
export async function* readShared(
  node: URL,
  request: StreamRequest,
  cursor: Cursor,
): AsyncGenerator<StreamItem, void, void> {
  const { credentials, signal = new AbortController().signal } = request;
  signal.throwIfAborted();
  const connection =
    [...connections].find((it) => it.accepts(node, credentials)) ?? new SharedConnection(node, credentials);
  const buffer = new StreamBuffer(request, cursor);
  const leave = (): void => connection.leave(buffer);
  connection.join(buffer);
  signal.addEventListener("abort", leave);
  try {
    for (;;) {
      signal.throwIfAborted();
      const items = buffer.take();
      connection.resume(buffer);
      if (items.length > 0) yield* items;
      else if (buffer.end === undefined) await buffer.changed.wait(signal);
      else break;
    }
    if (buffer.end.failure !== undefined) throw buffer.end.failure;
    const { request: rest, cursor: reached } = buffer.part;
    if (buffer.end.goesOnAlone) yield* readStream(node, { ...request, retained: rest.retained }, reached);
  } finally {
    signal.removeEventListener("abort", leave);
    leave();
  }
}

/** One request, and the subscriptions whose events it still carries, by their index in it. */
interface Attempt {
  readonly controller: AbortController;
  readonly buffers: Map<number, StreamBuffer>;
  /** The subscriptions whose messages are ignored, because they have been paused. */
  readonly paused: Set<StreamBuffer>;
  readonly unanswered: Set<StreamBuffer>;
  /** The error for all that it ends without one of their own. They then reconnect together. */
  readonly ended: JangadaError;
}

class SharedConnection {
  readonly #node: URL;
  readonly #credentials: Credentials;
  readonly #buffers = new Set<StreamBuffer>();
  #attempt: Attempt | undefined;
  /** A replaced connection that stays open until the new one holds its presences. */
  #holding: AbortController | undefined;
  #isOpening = false;
  /** Aborted when the open connection no longer has the right subscriptions. */
  #upToDate = new AbortController();
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(node: URL, credentials: Credentials) {
    this.#node = node;
    this.#credentials = credentials;
    connections.add(this);
  }

  accepts({ href }: URL, credentials: Credentials): boolean {
    const isSame = CREDENTIALS.every((name) => credentials[name] === this.#credentials[name]);
    return isSame && href === this.#node.href && this.#buffers.size < STREAMS_MAX;
  }

  join(buffer: StreamBuffer): void {
    this.#buffers.add(buffer);
    this.#replaceSoon();
  }

  leave(buffer: StreamBuffer): void {
    if (this.#remove(buffer)) this.#replaceSoon();
  }

  resume(buffer: StreamBuffer): void {
    if (!buffer.isPaused) return;
    buffer.isPaused = false;
    if (this.#buffers.has(buffer)) this.#replaceSoon();
  }

  /** Returns whether a subscription was removed, and others remain. */
  #remove(buffer: StreamBuffer): boolean {
    if (!this.#buffers.delete(buffer)) return false;
    if (this.#buffers.size > 0) return true;
    connections.delete(this);
    clearTimeout(this.#timer);
    this.#attempt?.controller.abort();
    this.#upToDate.abort();
    this.#release();
    return false;
  }

  #end(buffer: StreamBuffer, end: NonNullable<StreamBuffer["end"]>): void {
    buffer.end ??= end;
    buffer.changed.notify();
    this.#remove(buffer);
  }

  #release(): void {
    this.#holding?.abort();
    this.#holding = undefined;
  }

  /** Waits for the response to the previous request first, so that many changes cause few requests. */
  #replaceSoon(): void {
    this.#upToDate.abort();
    if (this.#isOpening || this.#buffers.size === 0) return;
    this.#timer ??= setTimeout(() => void this.#connect(), COLLECT_MS);
  }

  #onResponse(): void {
    if (!this.#isOpening) return;
    this.#isOpening = false;
    if (this.#upToDate.signal.aborted) this.#replaceSoon();
  }

  async #connect(): Promise<void> {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    this.#upToDate = new AbortController();
    const buffers = [...this.#buffers].filter(({ isPaused, hasPresence }) => !isPaused || hasPresence);
    const previous = this.#attempt?.controller;
    if (this.#holding === undefined && buffers.some(({ hasPresence }) => hasPresence))
      this.#holding = previous;
    else previous?.abort();
    this.#attempt = undefined;
    if (buffers.length === 0) return this.#release();
    const attempt: Attempt = {
      controller: new AbortController(),
      buffers: new Map(buffers.entries()),
      paused: new Set(buffers.filter(({ isPaused }) => isPaused)),
      unanswered: new Set(buffers),
      ended: new JangadaError("unreachable", `the node at ${this.#node.origin} ended the stream`),
    };
    this.#attempt = attempt;
    this.#isOpening = true;
    const failure = await this.#read(attempt).then(
      () => attempt.ended,
      (thrown: unknown) => thrown,
    );
    if (this.#attempt !== attempt) return;
    const end = buffers.length > 1 && isRouteRefused(failure) ? { goesOnAlone: true as const } : { failure };
    for (const buffer of attempt.buffers.values()) this.#end(buffer, end);
    this.#release();
    this.#onResponse();
  }

  async #read(attempt: Attempt): Promise<void> {
    const parts = Array.from(attempt.buffers.values(), ({ part }) => part);
    const common = { credentials: this.#credentials, signal: attempt.controller.signal };
    for await (const events of readStreams(this.#node, parts, common)) {
      if (this.#attempt !== attempt) continue;
      this.#onResponse();
      const full = new Set<StreamBuffer>();
      for (const event of events) {
        const buffer = this.#attempt === attempt ? this.#take(attempt, event) : undefined;
        if (buffer?.isFull) full.add(buffer);
      }
      if (this.#attempt === attempt && attempt.unanswered.size === 0) this.#release();
      for (const buffer of full) await this.#relieve(buffer);
    }
  }

  /** Passes an event to its subscription, which it returns if that has got an item. */
  #take(attempt: Attempt, [index, item]: PartEvent): StreamBuffer | undefined {
    const buffer = attempt.buffers.get(index);
    if (buffer === undefined) return undefined;
    attempt.unanswered.delete(buffer);
    // A node tests a presence by ending its stream. A timer could delay the reply by a minute in a background tab.
    if (item.kind === "renewal") void this.#connect();
    else if (item.kind === "closed") {
      attempt.buffers.delete(index);
      this.#end(buffer, { failure: item.failure ?? attempt.ended });
    } else if (!attempt.paused.has(buffer)) {
      buffer.add(item);
      if (isLast(item)) this.#end(buffer, {});
      return buffer;
    }
    return undefined;
  }

  /** Waits for a slow loop as long as that delays no other, and otherwise leaves it out until it has caught up. */
  async #relieve(buffer: StreamBuffer): Promise<void> {
    const { signal } = this.#upToDate;
    const isAlone = (): boolean => this.#buffers.size === 1 && this.#buffers.has(buffer) && !signal.aborted;
    while (buffer.isFull && isAlone()) await buffer.changed.wait(signal);
    // A fast loop has only been waiting for its turn.
    if (buffer.isFull) await pause(0, undefined, buffer.changed.wait(signal));
    if (!buffer.isFull || !this.#buffers.has(buffer)) return;
    buffer.isPaused = true;
    this.#attempt?.paused.add(buffer);
    this.#replaceSoon();
  }
}

/** Returns whether a node or a proxy has refused `POST /streams` as such, so that single streams may still work. */
function isRouteRefused(failure: unknown): boolean {
  const { status = 500 } = failure instanceof JangadaError ? failure : {};
  return status < 500 && status !== 401 && status !== 429;
}
