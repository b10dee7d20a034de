/**
 * Writes packets field by field (MQTT 5.0, 1.5). It allocates for each field, so the hot path does not use
 * it.
 */
/**
 * The maximum number of UTF-16 code units that always fit in an MQTT string. The length prefix has 16 bits,
 * and each code unit needs up to three bytes in UTF-8.
 */
const TEXT_UNITS_MAX = Math.floor(0xffff / 3);

export class PacketWriter {
  readonly #parts: Buffer[] = [];
  #length = 0;

  get isEmpty(): boolean {
    return this.#length === 0;
  }

  uint8(value: number): this {
    return this.#add(Buffer.from([value]));
  }

  uint16(value: number): this {
    return this.#add(Buffer.from([value >> 8, value & 255]));
  }

  uint32(value: number): this {
    const bytes = Buffer.allocUnsafe(4);
    bytes.writeUInt32BE(value);
    return this.#add(bytes);
  }

  variableInteger(value: number): this {
    return this.#add(variableInteger(value));
  }

  bytes(value: Uint8Array): this {
    return this.#add(Buffer.from(value));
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
    this.variableInteger(content.#length);
    for (const part of content.#parts) this.#add(part);
    return this;
  }

  /**
   * Returns the complete packet: a fixed header that starts with the byte `first`, followed by the appended
   * fields.
   */
  packet(first: number): Buffer {
    return Buffer.concat([Buffer.from([first]), variableInteger(this.#length), ...this.#parts]);
  }

  #add(bytes: Buffer): this {
    this.#parts.push(bytes);
    this.#length += bytes.length;
    return this;
  }
}

/** Encodes a Variable Byte Integer (MQTT 5.0, 1.5.5). */
export function variableInteger(value: number): Buffer {
  const bytes: number[] = [];
  for (let rest = value; ; rest >>>= 7) {
    bytes.push(rest < 128 ? rest : (rest & 127) | 128);
    if (rest < 128) return Buffer.from(bytes);
  }
}
