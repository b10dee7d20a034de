/**
 * Builds a large response body in buffers outside the JavaScript heap. A single string could take twelve
 * times the size of its data: JSON escapes a control character as six characters, and one wide character
 * doubles the whole string. Concatenation would also copy it several times.
 */

/**
 * The length above which accumulated text is moved into a buffer. Shorter text stays a string, which is
 * faster to send.
 */
const PIECE_LENGTH = 64 * 1024;

export class ResponseText {
  readonly #pieces: Buffer[] = [];
  #piecesBytes = 0;
  #rest = "";

  /** The approximate number of bytes added so far. */
  get length(): number {
    return this.#piecesBytes + this.#rest.length;
  }

  add(text: string): this {
    this.#rest += text;
    if (this.#rest.length <= PIECE_LENGTH) return this;
    const piece = Buffer.from(this.#rest);
    this.#pieces.push(piece);
    this.#piecesBytes += piece.length;
    this.#rest = "";
    return this;
  }

  /**
   * Appends plain data as JSON. The output equals that of `JSON.stringify`, but arrays are serialized one
   * element at a time to avoid a large string.
   */
  addJson(value: unknown): this {
    if (!hasList(value)) return this.add(JSON.stringify(value) ?? "null");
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
    return this.#pieces.length === 0 ? this.#rest : Buffer.concat([...this.#pieces, Buffer.from(this.#rest)]);
  }
}

function hasList(value: unknown): value is object {
  if (Array.isArray(value)) return value.length > 0;
  return typeof value === "object" && value !== null && Object.values(value).some(hasList);
}
