/**
 * The text of an answer, gathered outside the heap. As one string it could take twelve times the size of its data, and that several
 * times over: JSON writes a control character as six, one wide character doubles the whole string, and joining copies it.
 */

/** Text up to this length stays a string, which is quicker to send. */
const PIECE_LENGTH = 64 * 1024;

export class AnswerText {
  readonly #pieces: Buffer[] = [];
  #piecesBytes = 0;
  #rest = "";

  /** About the bytes so far. */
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

  /** Adds plain data as `JSON.stringify` writes it, one item of a list at a time. */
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
