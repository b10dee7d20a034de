/**
 * Collects a request body that arrives in several chunks, or compressed. A large one is read only while its memory is
 * reserved (transfer-queue.ts). What it holds beyond that counts like the buffer of a connection (buffer-budget.ts).
 */
import type { IncomingMessage } from "node:http";
import type { FairQueue } from "../../../../common/fair-queue.ts";
import { JangadaError } from "../../../base/errors.ts";
import { mayAllocateWhole } from "../../../base/limits/announced-length.ts";
import type { Meters } from "../../../services/overview/statistics/meters.ts";
import { BufferAccount, type BufferBudget, type BufferOwner } from "../../buffer-budget.ts";
import {
  SMALL_TRANSFER_BYTES,
  Transfer,
  type TransferOwner,
  type TransferQueue,
} from "../../transfer-queue.ts";
import { type Coding, decompress } from "./body-coding.ts";

/** Receives a complete request body. It may be a part of a larger chunk, so copy a small one to keep it. */
export type BodyTaken = (body: Buffer) => void;
export type BodyRefused = (reason: unknown) => void;

export interface UploadParts {
  readonly buffers: BufferBudget;
  readonly transfers: TransferQueue;
  readonly meters: Pick<Meters, "ofHttpPublisher">;
  readonly decompressions: FairQueue;
}

interface Expected {
  readonly request: IncomingMessage;
  readonly user: string;
  /** The `Content-Length`, unless the body is chunked. */
  readonly length: number | undefined;
  readonly coding: Coding | null;
  readonly bytesMax: number;
  readonly taken: BodyTaken;
  readonly refused: BodyRefused;
}

const EMPTY = Buffer.alloc(0);

export class Upload implements BufferOwner, TransferOwner {
  readonly #parts: UploadParts;
  readonly #expected: Expected;
  readonly #account = new BufferAccount(this);
  readonly #transfer: Transfer;
  #buffer = EMPTY;
  #length = 0;
  /** The bytes of the buffer that no reservation covers. */
  #unreservedBytes = 0;
  #stage: "reading" | "decompressing" | "over" = "reading";

  constructor(parts: UploadParts, expected: Expected) {
    this.#parts = parts;
    this.#expected = expected;
    this.#account.user = expected.user;
    this.#transfer = new Transfer("body", expected.user, this);
  }

  /** Reads the body, whose `first` bytes have arrived. */
  begin(first: Buffer): void {
    this.#expected.request.on("data", this.#take).once("end", this.#end).once("close", this.release);
    this.#take(first);
  }

  /** Frees the memory, and abandons the body if it is not complete. */
  readonly release = (): void => {
    this.#finish();
    this.#parts.transfers.release(this.#transfer);
  };

  start(waitedMs: number): void {
    const { request, user } = this.#expected;
    this.#parts.meters.ofHttpPublisher(user, request.socket.remoteAddress ?? "?").slowed(waitedMs);
    if (this.#stage === "decompressing") void this.#decompress();
    else {
      this.#count(0);
      request.resume();
    }
  }

  drop(): void {
    const detail =
      "the node's memory for uploads is in use, and this one has stalled or does not fit: try again later, or give the node more memory";
    this.#refuse(new JangadaError("overloaded", detail));
  }

  evict(): void {
    this.drop();
  }

  readonly #take = (chunk: Buffer): void => {
    const { request, length, bytesMax } = this.#expected;
    const neededBytes = this.#length + chunk.length;
    if (neededBytes > bytesMax) {
      this.#refuse(new JangadaError("payload_too_large"));
      return;
    }
    if (neededBytes > this.#buffer.length) {
      const doubled = Math.min(length ?? bytesMax, Math.max(neededBytes, 2 * this.#buffer.length));
      if (!this.#reserve(length ?? doubled, length ?? bytesMax)) request.pause();
      const isWhole =
        length !== undefined && this.#transfer.bytes > 0 && mayAllocateWhole(length, neededBytes);
      const larger = Buffer.allocUnsafeSlow(isWhole ? length : doubled);
      this.#buffer.copy(larger, 0, 0, this.#length);
      this.#buffer = larger;
    }
    this.#length += chunk.copy(this.#buffer, this.#length);
    this.#count(chunk.length);
  };

  /** Returns whether this many bytes may be held. If not, `start` is called once `finalBytes` are reserved. */
  #reserve(bytes: number, finalBytes: number): boolean {
    const transfer = this.#transfer;
    if (bytes <= Math.max(SMALL_TRANSFER_BYTES, transfer.bytes)) return true;
    return !transfer.isWaiting && this.#parts.transfers.reserve(transfer, bytes, finalBytes);
  }

  #count(receivedBytes: number): void {
    const { buffers, transfers } = this.#parts;
    const bytes = Math.max(0, this.#buffer.length - this.#transfer.bytes);
    buffers.add(this.#account, bytes - this.#unreservedBytes);
    this.#unreservedBytes = bytes;
    buffers.transferred(this.#account, receivedBytes);
    transfers.progressed(this.#transfer, receivedBytes);
    buffers.enforce();
  }

  readonly #end = (): void => {
    this.#stopReading();
    this.#parts.transfers.completed(this.#transfer);
    if (this.#expected.coding === null) this.#handOn(this.#buffer.subarray(0, this.#length));
    else {
      this.#stage = "decompressing";
      if (!this.#transfer.isWaiting) void this.#decompress();
    }
  };

  /** The size of the output is known only afterwards. If it does not fit, it is discarded and made again later. */
  async #decompress(): Promise<void> {
    const { user, coding, bytesMax } = this.#expected;
    const compressed = this.#buffer.subarray(0, this.#length);
    const body = await this.#parts.decompressions
      .run(user, () => decompress(compressed, coding as Coding, bytesMax))
      .catch((error: unknown) => this.#refuse(error));
    if (body && this.#stage !== "over" && this.#reserve(body.length, body.length)) this.#handOn(body);
  }

  #handOn(body: Buffer): void {
    this.#finish();
    const { transfers } = this.#parts;
    if (body.length > SMALL_TRANSFER_BYTES) transfers.resize(this.#transfer, body.buffer.byteLength);
    else transfers.release(this.#transfer);
    transfers.completed(this.#transfer);
    this.#expected.taken(body);
  }

  #refuse(reason: unknown): void {
    if (this.#stage === "over") return;
    this.release();
    this.#expected.refused(reason);
  }

  #finish(): void {
    this.#stage = "over";
    this.#buffer = EMPTY;
    this.#stopReading();
    this.#parts.buffers.close(this.#account);
  }

  #stopReading(): void {
    this.#expected.request.off("data", this.#take).off("end", this.#end).off("close", this.release);
  }
}
