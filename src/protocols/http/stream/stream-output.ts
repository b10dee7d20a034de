/**
 * Writes an event stream's bytes to its client. The headers go through Node's response object. Everything else is
 * written directly to the socket or HTTP/2 stream, so that clients with the same format can share the encoded bytes.
 */
import type { ServerResponse } from "node:http";
import { BufferAccount, type BufferBudget } from "../../buffer-budget.ts";
import { SendQueue } from "../../send-queue.ts";
import { framedText, type SharedBytes } from "./chunked.ts";
import type { StreamOutlet } from "./outlet.ts";

export type StreamHeaders = Readonly<Record<string, string>>;

export interface OutputOwner {
  readonly identity: { readonly user: string };
  /** Called when the output can take more bytes again. */
  readonly drained: () => void;
  /** Called when either side has ended the output, possibly more than once. */
  finish(): void;
  /** Called when the output must stop at once, because connections together have exceeded the buffer limit. */
  evict(): void;
}

/** A whole response, or one stream's share of a response that carries several. */
export interface StreamOutput {
  readonly outlet: StreamOutlet;
  /** The number of connections that the stream counts as in its user's quota. */
  readonly connections: 0 | 1;
  /** The number of bytes not yet handed to the operating system. */
  readonly backlogBytes: number;
  /** Whether the server has ended the output, as opposed to losing the connection. */
  readonly isEnded: boolean;
  /** Sends the headers and the stream's first text. Call it while the outlet is corked. */
  open(owner: OutputOwner, headers: StreamHeaders, opening: string): void;
  write(bytes: SharedBytes): void;
  /** Ends the output after the bytes that are queued. */
  end(): void;
  /** Closes the connection if it serves nothing else. Call it after `end`. */
  hangUp(): void;
  /** Ends the output, and discards its unsent bytes. */
  abort(): void;
  /** Frees the output's buffers. Nothing is written afterwards. */
  close(): void;
}

export class ResponseOutput implements StreamOutput {
  readonly outlet: StreamOutlet;
  readonly #response: ServerResponse;
  readonly #budget: BufferBudget;
  #queue: SendQueue | null = null;

  constructor(response: ServerResponse, outlet: StreamOutlet, budget: BufferBudget) {
    this.#response = response;
    this.outlet = outlet;
    this.#budget = budget;
  }

  get connections(): 1 {
    return 1;
  }

  get backlogBytes(): number {
    return this.#queue?.backlogBytes ?? 0;
  }

  get isEnded(): boolean {
    return this.#response.writableEnded;
  }

  open(owner: OutputOwner, headers: StreamHeaders, opening: string): void {
    const { wire, isChunked, isEncrypted } = this.outlet;
    const account = new BufferAccount(owner);
    account.user = owner.identity.user;
    this.#queue = new SendQueue({
      stream: wire,
      budget: this.#budget,
      account,
      isEncrypted,
      onDrain: owner.drained,
    });
    this.#queue.open();
    this.#response.once("close", () => owner.finish());
    this.#response.writeHead(200, headers);
    this.#response.flushHeaders();
    // These few bytes bypass the send queue, which would take the corked headers for a backlog.
    if (opening !== "") wire.write(isChunked ? framedText(opening, Buffer.byteLength(opening)) : opening);
  }

  write(bytes: SharedBytes): void {
    this.#queue?.write(this.outlet.isChunked ? bytes.framed : bytes.bare);
  }

  end(): void {
    this.#queue?.whenFlushed(() => this.#response.end());
  }

  hangUp(): void {
    this.outlet.hangUp();
  }

  abort(): void {
    this.outlet.abort();
  }

  close(): void {
    this.#queue?.close();
  }
}
