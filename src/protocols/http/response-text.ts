/**
 * Builds a large response body in a buffer outside the JavaScript heap. A single string could take twelve
 * times the size of its data: JSON escapes a control character as six characters, and one wide character
 * doubles the whole string. Concatenation would also copy it several times.
 */
import { isSmallJson } from "../../../common/json-size.ts";

/**
 * The length above which accumulated text is moved into a buffer. Shorter text stays a string, which is
 * faster to send.
 */
const PIECE_LENGTH = 64 * 1024;
/** Data of up to this length is serialized in one call, which is several times faster than by its parts. */
const SMALL_JSON_LENGTH = 8 * 1024;

/** The estimated ratio of a message's JSON to its payload. JSON escapes quotes, and binary payloads become base64. */
export const JSON_GROWTH = 1.5;
/** The usual size of a message's other fields in JSON. */
const ENVELOPE_BYTES = 200;

/** Estimates the size of messages in JSON. */
export function jsonBytesOf(messages: number, payloadBytes: number): number {
  return messages * ENVELOPE_BYTES + JSON_GROWTH * payloadBytes;
}

export class ResponseText {
  readonly #expectedBytes: number;
  #buffer: Buffer | null = null;
  #bytes = 0;
  #rest = "";

  /** A generous `expectedBytes` saves copies, and costs nothing because the unused memory is never touched. */
  constructor(expectedBytes = 0) {
    this.#expectedBytes = expectedBytes;
  }

  static forMessages(messages: readonly { readonly payload: Uint8Array }[]): ResponseText {
    const payloadBytes = messages.reduce((bytes, { payload }) => bytes + payload.length, 0);
    return new ResponseText(Math.ceil(jsonBytesOf(messages.length, payloadBytes)));
  }

  /** The approximate number of bytes added so far. */
  get length(): number {
    return this.#bytes + this.#rest.length;
  }

  add(text: string): this {
    this.#rest += text;
    if (this.#rest.length > PIECE_LENGTH) this.#moveRest();
    return this;
  }

  /**
   * Appends plain data as JSON. The output equals that of `JSON.stringify`, but large arrays are serialized
   * one element at a time to avoid a large string.
   */
  addJson(value: unknown): this {
    if (isSmallJson(value, SMALL_JSON_LENGTH) || !hasList(value))
      return this.add(JSON.stringify(value) ?? "null");
    let comma = "";
    if (Array.isArray(value)) {
      this.add("[");
      for (const item of value) {
        this.add(comma).addJson(item);
        comma = ",";
      }
      return this.add("]");
    }
    this.add("{");
    for (const [name, field] of Object.entries(value)) {
      if (field === undefined) continue;
      this.add(`${comma}${JSON.stringify(name)}:`).addJson(field);
      comma = ",";
    }
    return this.add("}");
  }

  whole(): string | Buffer {
    return this.#buffer === null ? this.#rest : this.#moveRest().subarray(0, this.#bytes);
  }

  #moveRest(): Buffer {
    const neededBytes = this.#bytes + Buffer.byteLength(this.#rest);
    if (this.#buffer === null || neededBytes > this.#buffer.length) {
      const larger = Buffer.allocUnsafeSlow(Math.max(neededBytes, 2 * this.#bytes, this.#expectedBytes));
      this.#buffer?.copy(larger, 0, 0, this.#bytes);
      this.#buffer = larger;
    }
    this.#bytes += this.#buffer.write(this.#rest, this.#bytes);
    this.#rest = "";
    return this.#buffer;
  }
}

function hasList(value: unknown): value is object {
  if (Array.isArray(value)) return value.length > 0;
  return typeof value === "object" && value !== null && Object.values(value).some(hasList);
}
