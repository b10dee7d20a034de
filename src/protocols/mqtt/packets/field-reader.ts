/**
 * Reads a packet's fields in order (MQTT 5.0, 1.5; 3.1.1 has a subset of the types). A missing or invalid
 * field is a malformed packet.
 */
import { isUtf8 } from "node:buffer";
import { isPrintable } from "../../../base/topic-names/topic-name.ts";
import { byteAt, uint16At } from "./protocol.ts";
import { PacketRefused } from "./refusal.ts";

const NUL = 0;

const SHORT_TEXT_BYTES = 64;

/** Returns whether `byte` is an ASCII character other than NUL. */
function isPlain(byte: number): boolean {
  return byte > NUL && byte < 0x80;
}

export class FieldReader {
  readonly #bytes: Buffer;
  readonly #end: number;
  #at: number;

  /** Creates a reader for the range `bytes[at, end)`. */
  constructor(bytes: Buffer, at: number, end: number) {
    this.#bytes = bytes;
    this.#at = at;
    this.#end = end;
  }

  /** The offset of the next field. */
  get at(): number {
    return this.#at;
  }

  get isAtEnd(): boolean {
    return this.#at >= this.#end;
  }

  uint8(): number {
    return byteAt(this.#bytes, this.#move(1));
  }

  uint16(): number {
    return uint16At(this.#bytes, this.#move(2));
  }

  uint32(): number {
    const at = this.#move(4);
    return uint16At(this.#bytes, at) * 0x10000 + uint16At(this.#bytes, at + 2);
  }

  /**
   * Reads a Variable Byte Integer (MQTT 5.0, 1.5.5). It must use the shortest encoding (MQTT-1.5.5-1), of at
   * most four bytes.
   */
  variableInteger(): number {
    let value = 0;
    for (let shift = 0; shift < 28; shift += 7) {
      const digit = this.uint8();
      value |= (digit & 127) << shift;
      if (digit >= 128) continue;
      if (digit === 0 && shift > 0) throw malformed("a variable byte integer that is longer than it needs");
      return value;
    }
    throw malformed("a variable byte integer of more than four bytes");
  }

  /** Reads Binary Data (MQTT 5.0, 1.5.6) and returns it as a view of the packet, without copying. */
  binary(): Buffer {
    const start = this.#prefixed();
    return this.#bytes.subarray(start, this.#at);
  }

  /**
   * Reads a string (MQTT 5.0, 1.5.4), which must be valid UTF-8 (MQTT-1.5.4-1) without U+0000 (MQTT-1.5.4-2).
   */
  text(): string {
    const start = this.#prefixed();
    this.#checkText(start);
    return this.#bytes.toString("utf8", start, this.#at);
  }

  /** Validates a string without decoding it. */
  skipText(): void {
    this.#checkText(this.#prefixed());
  }

  /**
   * Reads a name, such as a topic or user name. Control characters are rejected as malformed, which MQTT 5.0,
   * 1.5.4 allows.
   */
  name(): string {
    const name = this.text();
    if (!isPrintable(name)) throw malformed("a name with a control character");
    return name;
  }

  /** Consumes the next `length` bytes and returns a separate reader for them. */
  section(length: number): FieldReader {
    const at = this.#move(length);
    return new FieldReader(this.#bytes, at, at + length);
  }

  /** A view of the bytes `[from, to)` of the packet's buffer. */
  view(from: number, to: number): Buffer {
    return this.#bytes.subarray(from, to);
  }

  /** Skips a length-prefixed field and returns the offset of its content. */
  #prefixed(): number {
    return this.#move(this.uint16());
  }

  /**
   * Validates the string from `start` to the current offset. Short ASCII strings are checked in a loop, which
   * is cheaper than a native call.
   */
  #checkText(start: number): void {
    const end = this.#at;
    if (end - start <= SHORT_TEXT_BYTES) {
      let at = start;
      while (at < end && isPlain(byteAt(this.#bytes, at))) at += 1;
      if (at === end) return;
    }
    const bytes = this.#bytes.subarray(start, end);
    if (!isUtf8(bytes)) throw malformed("a string that is not UTF-8");
    if (bytes.includes(NUL)) throw malformed("a string with NUL");
  }

  /** Advances by `bytes` and returns the previous offset. Throws if that passes the end of the packet. */
  #move(bytes: number): number {
    const at = this.#at;
    if (at + bytes > this.#end) throw malformed("a field beyond the packet's end");
    this.#at = at + bytes;
    return at;
  }
}

/** Creates the error for a packet that cannot be parsed (MQTT 5.0, 4.13). */
export function malformed(detail: string): PacketRefused {
  return new PacketRefused("malformed_packet", detail);
}

/** Creates the error for a packet that can be parsed but violates the protocol (MQTT 5.0, 4.13). */
export function protocolError(detail: string): PacketRefused {
  return new PacketRefused("protocol_violation", detail);
}
