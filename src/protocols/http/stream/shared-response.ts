/**
 * One response that carries several event streams, because a browser opens only six HTTP/1.1 connections to a server.
 * An event named `stream` says to which of them the following events belong, and when one begins or ends.
 */
import type { Identity } from "../../../base/access/model.ts";
import { chunkOf, type SharedBytes } from "./chunked.ts";
import type { StreamOutlet } from "./outlet.ts";
import { COMMENT, noticeEvent } from "./stream-formats.ts";
import type { OutputOwner, ResponseOutput, StreamHeaders, StreamOutput } from "./stream-output.ts";

/** What a stream would have got as a response of its own. */
export interface PartResponse {
  readonly status: number;
  readonly headers?: StreamHeaders;
  /** The problem, if the stream was refused. */
  readonly body?: string;
}

export class SharedResponse implements OutputOwner {
  readonly identity: Identity;
  readonly output: ResponseOutput;
  /** The open streams. The one that has waited longest for space comes first. */
  readonly #owners = new Map<number, OutputOwner>();
  readonly #onClosed: () => void;
  /** The number of streams that have neither ended nor been refused. */
  #unfinished: number;
  #current = -1;
  #isClosed = false;

  constructor(output: ResponseOutput, identity: Identity, count: number, onClosed: () => void) {
    this.output = output;
    this.identity = identity;
    this.#unfinished = count;
    this.#onClosed = onClosed;
  }

  /** Whether all streams have ended, or the client has disconnected. */
  get isOver(): boolean {
    return this.#isClosed || this.#unfinished <= 0;
  }

  open(headers: StreamHeaders): void {
    this.output.open(this, headers, COMMENT);
  }

  /** Returns the output of the stream with this index. */
  part(index: number): StreamOutput {
    return new PartOutput(this, index);
  }

  begin(index: number, owner: OutputOwner, headers: StreamHeaders): void {
    this.#owners.set(index, owner);
    this.#mark(index, { status: 200, headers });
  }

  write(index: number, bytes: SharedBytes): void {
    if (index !== this.#current) this.#mark(index);
    if (!this.isOver) this.output.write(bytes);
  }

  /** Ends a stream. `response` is given for one that never began. */
  end(index: number, response?: PartResponse): void {
    this.#owners.delete(index);
    this.#mark(index, { ...response, isOver: true });
    this.#unfinished -= 1;
    if (this.#unfinished === 0 && !this.#isClosed) this.output.end();
  }

  readonly drained = (): void => {
    const owners = [...this.#owners];
    for (const [index, owner] of owners.slice(0, 1))
      if (this.#owners.delete(index)) this.#owners.set(index, owner);
    for (const [, owner] of owners) owner.drained();
  };

  finish(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.output.close();
    for (const owner of [...this.#owners.values()]) owner.finish();
    this.#onClosed();
  }

  evict(): void {
    for (const owner of [...this.#owners.values()]) owner.evict();
    this.#unfinished = 0;
    this.output.close();
    process.nextTick(() => this.output.abort());
  }

  #mark(index: number, fields: object = {}): void {
    this.#current = index;
    if (!this.isOver) this.output.write(chunkOf(noticeEvent("stream", { index, ...fields })));
  }
}

class PartOutput implements StreamOutput {
  readonly connections = 0;
  isEnded = false;
  readonly #shared: SharedResponse;
  readonly #index: number;
  #owner: OutputOwner | null = null;

  constructor(shared: SharedResponse, index: number) {
    this.#shared = shared;
    this.#index = index;
  }

  get outlet(): StreamOutlet {
    return this.#shared.output.outlet;
  }

  get backlogBytes(): number {
    return this.#shared.output.backlogBytes;
  }

  open(owner: OutputOwner, headers: StreamHeaders, opening: string): void {
    this.#owner = owner;
    this.#shared.begin(this.#index, owner, headers);
    this.write(chunkOf(opening));
  }

  write(bytes: SharedBytes): void {
    if (!this.isEnded && bytes.bare.length > 0) this.#shared.write(this.#index, bytes);
  }

  end(): void {
    if (this.isEnded) return;
    this.isEnded = true;
    this.#shared.end(this.#index);
    // The stream may be in the middle of a delivery.
    queueMicrotask(() => this.#owner?.finish());
  }

  hangUp(): void {
    if (this.#shared.isOver) this.#shared.output.hangUp();
  }

  abort(): void {
    // The unsent bytes of the streams are mixed, so one stream's can be discarded only together with the others.
    if (this.backlogBytes > 0) this.#shared.output.abort();
    else this.end();
  }

  close(): void {
    // The buffers belong to the shared response.
  }
}
