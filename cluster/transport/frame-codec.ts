/**
 * Encodes and decodes the frames that nodes send to each other, without I/O.
 *
 * A frame is a u32 body length, a u32 CRC-32 of the body, and the body, all little-endian. The body starts
 * with a u8 frame type and a u16 Raft group id. The rest depends on the type:
 *
 *     raft:               a Raft message (message-codec.ts)
 *     proposal:           the commands that a follower forwards to the leader
 *     request, response:  an RPC's fields as u32 length + JSON; a response may append binary data
 *     handshake:          JSON (handshake.ts)
 *     ping, pong:         nothing
 *
 * The protocol version is agreed in the handshake, and an unknown frame type closes the connection.
 *
 * An encoded frame is a list of buffers, so that a large payload can be included without copying it. A
 * received frame is copied only if it spans several socket reads.
 */
import { crc32 } from "node:zlib";
import { ClusterError } from "../base/errors.ts";
import type { GroupId } from "../base/types.ts";
import { decodeRaftMessage, encodeRaftMessageParts } from "./message-codec.ts";
import type { CallParams, PeerFrame, RequestFrame, ResponseFrame } from "./transport.ts";

/**
 * The newest version of the peer protocol that this release supports. The version covers the frames and the
 * handshake.
 */
export const PROTOCOL_VERSION = 1;
export const PROTOCOL_VERSION_OLDEST = 1;

/**
 * The maximum size of a frame body from an authenticated peer. It leaves a wide margin over the largest
 * legitimate frame, an append of about 16 MiB.
 */
export const BODY_BYTES_MAX = 64 * 1024 * 1024;

/** The maximum size of a frame body before authentication: twice the longest possible HELLO message. */
export const HANDSHAKE_BODY_BYTES_MAX = 4 * 1024;

/** The frame types of the peer protocol. A number is never reused for a different type. */
export const WireKind = {
  Raft: 1,
  Proposal: 2,
  Request: 3,
  Response: 4,
  Ping: 8,
  Pong: 9,
  Hello: 16,
  Challenge: 17,
  Proof: 18,
  Verdict: 19,
  /**
   * Raft members never send the next four frame types to each other. They are used between a member and an
   * edge node, which keeps a copy of the state without taking part in Raft.
   */
  Notice: 32,
  Entries: 33,
  Records: 34,
  Floors: 35,
} as const;
export type WireKind = (typeof WireKind)[keyof typeof WireKind];

const WIRE_KINDS: ReadonlySet<number> = new Set(Object.values(WireKind));

const FRAME_HEADER_BYTES = 8;
const BODY_HEADER_BYTES = 3;
const HEADERS_BYTES = FRAME_HEADER_BYTES + BODY_HEADER_BYTES;
const METHOD_LENGTH_MAX = 128;
/** The initial buffer size for a frame body that arrives in several chunks. */
const BODY_BEGIN_BYTES = 256 * 1024;

/** An encoded outgoing frame, as a list of buffers to write in order. */
export interface EncodedFrame {
  readonly parts: readonly Uint8Array[];
  readonly byteLength: number;
}

/** A received frame whose checksum has been verified, but whose content has not been decoded yet. */
export interface WireFrame {
  readonly kind: WireKind;
  readonly group: GroupId;
  /**
   * The bytes of the received frame after its headers. The underlying buffer is never overwritten, so the
   * receiver may keep them without copying.
   */
  readonly content: Buffer;
}

/**
 * Encodes a frame for a peer. Large payloads are referenced, not copied, so they must not change until they
 * are sent.
 */
export function encodeFrame(frame: PeerFrame): EncodedFrame {
  switch (frame.kind) {
    case "raft":
      return seal(WireKind.Raft, frame.group, ...encodeRaftMessageParts(frame.message, HEADERS_BYTES));
    case "proposal":
      return seal(WireKind.Proposal, frame.group, Buffer.allocUnsafe(HEADERS_BYTES), frame.payload);
    case "request": {
      const { call, method, params, isBulk } = frame;
      return seal(WireKind.Request, frame.group, factsPart({ call, method, params, isBulk }));
    }
    case "response": {
      const { call, params, error, isBulk } = frame;
      return seal(WireKind.Response, frame.group, factsPart({ call, params, error, isBulk }), frame.bytes);
    }
  }
}

/** Encodes a connection-level frame, such as a handshake message, a ping or a pong. */
export function encodeLinkFrame(kind: WireKind, content: Uint8Array): Buffer {
  const bytes = Buffer.allocUnsafe(HEADERS_BYTES + content.byteLength);
  bytes.set(content, HEADERS_BYTES);
  seal(kind, 0, bytes);
  return bytes;
}

/**
 * Decodes a Raft, proposal, request or response frame. Returns `null` for other kinds, such as handshake
 * messages and pings. Throws `peer_frame` if the content is malformed.
 */
export function decodeFrame({ kind, group, content }: WireFrame): PeerFrame | null {
  switch (kind) {
    case WireKind.Raft:
      return { kind: "raft", group, message: decodeRaftMessage(content) };
    case WireKind.Proposal:
      return { kind: "proposal", group, payload: content };
    case WireKind.Request:
      return decodeRequest(group, content);
    case WireKind.Response:
      return decodeResponse(group, content);
    default:
      return null;
  }
}

/** Creates the `peer_frame` error for received data that violates the peer protocol. */
export function malformedFrame(what: string): ClusterError {
  return new ClusterError(
    "peer_frame",
    `a peer's frame is malformed (${what}): is something else speaking to the peer port?`,
  );
}

/**
 * Fills in the header of an outgoing frame: its length, checksum, frame type and Raft group id. The frame
 * consists of the buffers `first` and `rest`. The caller must leave room for the header at the start of
 * `first`.
 */
function seal(kind: WireKind, group: GroupId, first: Buffer, ...rest: readonly Uint8Array[]): EncodedFrame {
  first.writeUInt8(kind, FRAME_HEADER_BYTES);
  first.writeUInt16LE(group, FRAME_HEADER_BYTES + 1);
  let crc = crc32(first.subarray(FRAME_HEADER_BYTES));
  let byteLength = first.byteLength;
  for (const part of rest) {
    if (part.byteLength > 0) crc = crc32(part, crc);
    byteLength += part.byteLength;
  }
  first.writeUInt32LE(byteLength - FRAME_HEADER_BYTES, 0);
  first.writeUInt32LE(crc, 4);
  return { parts: [first, ...rest], byteLength };
}

function factsPart(facts: CallParams): Buffer {
  const json = Buffer.from(JSON.stringify(facts), "utf8");
  const part = Buffer.allocUnsafe(HEADERS_BYTES + 4 + json.byteLength);
  part.writeUInt32LE(json.byteLength, HEADERS_BYTES);
  part.set(json, HEADERS_BYTES + 4);
  return part;
}

function decodeRequest(group: GroupId, content: Buffer): RequestFrame {
  const { facts, bytes } = readFacts(content);
  const { call, method, params, isBulk } = facts;
  if (bytes.byteLength > 0) throw malformedFrame("bytes left over");
  if (typeof method !== "string" || method.length > METHOD_LENGTH_MAX) throw malformedFrame("method");
  return {
    kind: "request",
    group,
    call: toCall(call),
    method,
    params: toParams(params),
    isBulk: isBulk === true,
  };
}

function decodeResponse(group: GroupId, content: Buffer): ResponseFrame {
  const { facts, bytes } = readFacts(content);
  const { call, params, error, isBulk } = facts;
  const head = { group, call: toCall(call), params: toParams(params), isBulk: isBulk === true };
  return { kind: "response", ...head, error: toFailure(error), bytes };
}

function readFacts(content: Buffer): { facts: CallParams; bytes: Buffer } {
  const end = content.byteLength < 4 ? Number.POSITIVE_INFINITY : 4 + content.readUInt32LE(0);
  if (end > content.byteLength) throw malformedFrame("it ends too early");
  return { facts: parseFrameJson(content.toString("utf8", 4, end)), bytes: content.subarray(end) };
}

/** Parses the JSON object of a frame. Throws `peer_frame`. */
export function parseFrameJson(text: string): CallParams {
  try {
    return toParams(JSON.parse(text));
  } catch {
    throw malformedFrame("expected a JSON object");
  }
}

function toParams(value: unknown): CallParams {
  if (typeof value !== "object" || value === null || Array.isArray(value)) throw malformedFrame("facts");
  return { ...value };
}

function toCall(value: unknown): number {
  if (typeof value === "number" && Number.isSafeInteger(value) && value >= 0) return value;
  throw malformedFrame("call number");
}

function toFailure(value: unknown): ResponseFrame["error"] {
  if (value === null) return null;
  const { code, text } = toParams(value);
  if (typeof code === "string" && typeof text === "string") return { code, text };
  throw malformedFrame("error of a response");
}

/**
 * Splits a byte stream into frames. Call `push` with a chunk, then call `next` until it returns `null`. The
 * decoder takes ownership of the chunks. Once it has thrown `peer_frame`, the rest of the stream cannot be
 * decoded.
 */
export class FrameDecoder {
  #bodyBytesMax: number;
  #chunk: Buffer = Buffer.alloc(0);
  #at = 0;
  readonly #header = Buffer.alloc(FRAME_HEADER_BYTES);
  #headerBytes = 0;
  /** The buffer that collects a frame body spanning several chunks, or `null` if there is none. */
  #body: Buffer | null = null;
  #bodyBytes = 0;

  constructor(bodyBytesMax: number) {
    this.#bodyBytesMax = bodyBytesMax;
  }

  /** Sets the maximum body size, starting with the next frame. */
  allow(bodyBytesMax: number): void {
    this.#bodyBytesMax = bodyBytesMax;
  }

  push(chunk: Uint8Array): void {
    if (this.#at < this.#chunk.byteLength) throw new RangeError("the previous chunk was not fully decoded");
    this.#chunk = Buffer.isBuffer(chunk)
      ? chunk
      : Buffer.from(chunk.buffer, chunk.byteOffset, chunk.byteLength);
    this.#at = 0;
  }

  next(): WireFrame | null {
    if (this.#at === this.#chunk.byteLength || !this.#readHeader()) return null;
    const body = this.#readBody(this.#header.readUInt32LE(0));
    if (body === null) return null;
    this.#headerBytes = 0;
    if (crc32(body) !== this.#header.readUInt32LE(4)) throw malformedFrame("checksum");
    const kind = body.readUInt8(0);
    if (!isWireKind(kind)) throw malformedFrame(`kind ${kind}`);
    return { kind, group: body.readUInt16LE(1), content: body.subarray(BODY_HEADER_BYTES) };
  }

  /**
   * Consumes frame header bytes from the current chunk, and returns whether the header is complete. Throws
   * `peer_frame` if the header declares an invalid body length.
   */
  #readHeader(): boolean {
    if (this.#headerBytes === FRAME_HEADER_BYTES) return true;
    const copied = this.#chunk.copy(
      this.#header,
      this.#headerBytes,
      this.#at,
      this.#at + FRAME_HEADER_BYTES - this.#headerBytes,
    );
    this.#at += copied;
    this.#headerBytes += copied;
    if (this.#headerBytes < FRAME_HEADER_BYTES) return false;
    const length = this.#header.readUInt32LE(0);
    if (length < BODY_HEADER_BYTES || length > this.#bodyBytesMax) throw malformedFrame(`length ${length}`);
    return true;
  }

  /**
   * Consumes body bytes from the current chunk. Returns the body once it is complete, and `null` until then.
   * A body within a single chunk is returned as a view, without copying.
   */
  #readBody(length: number): Buffer | null {
    const from = this.#at;
    const here = Math.min(length - this.#bodyBytes, this.#chunk.byteLength - from);
    this.#at += here;
    if (here === length) return this.#chunk.subarray(from, from + length);
    if (here === 0) return null;
    const body = this.#ensureCapacity(this.#bodyBytes + here, length);
    this.#chunk.copy(body, this.#bodyBytes, from, from + here);
    this.#bodyBytes += here;
    if (this.#bodyBytes < length) return null;
    this.#body = null;
    this.#bodyBytes = 0;
    return body;
  }

  /**
   * Returns the buffer that collects a partly received frame from a peer, grown to at least `needed` bytes.
   * `length` is the full size that the peer announced. The buffer grows towards that size as data arrives,
   * instead of being allocated up front.
   */
  #ensureCapacity(needed: number, length: number): Buffer {
    const body = this.#body;
    if (body !== null && body.byteLength >= needed) return body;
    const capacity = Math.max(needed, BODY_BEGIN_BYTES, 2 * (body?.byteLength ?? 0));
    // Bypass Node's buffer pool, because the body is large and a receiver may hold views of it for a long
    // time.
    const larger = Buffer.allocUnsafeSlow(Math.min(length, capacity));
    body?.copy(larger, 0, 0, this.#bodyBytes);
    this.#body = larger;
    return larger;
  }
}

function isWireKind(kind: number): kind is WireKind {
  return WIRE_KINDS.has(kind);
}
