/** Writes packets field by field (MQTT 5.0, 1.5). PUBLISH and its acknowledgements have their own encoders. */

/**
 * The maximum number of UTF-16 code units that always fit in an MQTT string. The length prefix has 16 bits,
 * and each code unit needs up to three bytes in UTF-8.
 */
const TEXT_UNITS_MAX = Math.floor(0xffff / 3);

export class PacketWriter {
  /** The fields so far. These packets are short, and a buffer for each field would cost more than the bytes. */
  readonly #bytes: number[] = [];

  get isEmpty(): boolean {
    return this.#bytes.length === 0;
  }

  uint8(value: number): this {
    this.#bytes.push(value);
    return this;
  }

  uint16(value: number): this {
    return this.uint8(value >> 8).uint8(value & 255);
  }

  uint32(value: number): this {
    return this.uint16(value >>> 16).uint16(value & 0xffff);
  }

  variableInteger(value: number): this {
    return this.bytes(digitsOf(value));
  }

  bytes(value: Iterable<number>): this {
    for (const byte of value) this.#bytes.push(byte);
    return this;
  }

  /** Appends binary data with a two-byte length prefix. The data must not exceed 65,535 bytes. */
  binary(value: Uint8Array): this {
    return this.uint16(value.length).bytes(value);
  }

  /** Appends a length-prefixed UTF-8 string, truncated if it might exceed the MQTT limit. */
  text(value: string): this {
    return this.binary(Buffer.from(value.slice(0, TEXT_UNITS_MAX)));
  }

  /**
   * Appends `content` prefixed with its length as a Variable Byte Integer, which is the format of a property
   * list.
   */
  section(content: PacketWriter): this {
    return this.variableInteger(content.#bytes.length).bytes(content.#bytes);
  }

  /**
   * Returns the complete packet: a fixed header that starts with the byte `first`, followed by the appended
   * fields.
   */
  packet(first: number): Buffer {
    return Buffer.from([first, ...digitsOf(this.#bytes.length), ...this.#bytes]);
  }
}

/** Encodes a Variable Byte Integer (MQTT 5.0, 1.5.5). */
export function variableInteger(value: number): Buffer {
  return Buffer.from(digitsOf(value));
}

function digitsOf(value: number): number[] {
  return value < 128 ? [value] : [(value & 127) | 128, ...digitsOf(value >>> 7)];
}
