/**
 * Implements JSON Merge Patch (RFC 7396) directly on the text. `JSON.parse` would round large numbers,
 * reorder fields with numeric names, and need up to 50 times the text's memory on every node. The limits here
 * affect replicated results, so changing one requires a new cluster version.
 */

const DEPTH_MAX = 128;
const PATCH_FIELDS_MAX = 20_000;

/**
 * Thrown when a merge patch, or the retained message being patched, is invalid JSON or exceeds a limit. The
 * error text has no subject, as in "is not UTF-8", so that the caller can prefix it with the document at
 * fault.
 */
export class JsonFault extends Error {}

/**
 * A parsed merge patch. An object is a map from decoded field names to fields, and any other value is its
 * JSON text.
 */
export type Patch = string | ReadonlyMap<string, PatchField>;

interface PatchField {
  /** The field name as written in the patch, including its quotes. */
  readonly name: string;
  readonly value: Patch;
}

const SCALAR = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;
const ESCAPE = /\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const SPACE = 0x20;

const decoder = new TextDecoder("utf-8", { fatal: true });

/** Scans JSON text and validates it against RFC 8259. Its methods throw `JsonFault` for invalid input. */
class JsonReader {
  readonly text: string;
  at = 0;
  #depth = 0;

  constructor(bytes: Uint8Array) {
    try {
      this.text = decoder.decode(bytes);
    } catch {
      throw new JsonFault("is not UTF-8");
    }
  }

  /** Skips whitespace and returns the next character without consuming it. */
  peek(): string | undefined {
    for (; ; this.at += 1) {
      const next = this.text[this.at];
      if (next !== " " && next !== "\n" && next !== "\r" && next !== "\t") return next;
    }
  }

  /** Skips one JSON value, and returns the index at which it began. */
  skip(): number {
    const next = this.peek();
    const start = this.at;
    if (next === "{") this.fields(() => this.skip());
    else if (next === "[") this.#items("]", () => this.skip());
    else if (next === '"') this.#string();
    else this.#match(SCALAR);
    return start;
  }

  /**
   * Calls `read` for each field of the object at the current position. `read` must consume the field's value.
   */
  fields(read: (name: string, start: number) => void): void {
    this.#items("}", () => {
      if (this.peek() !== '"') this.#fail();
      const start = this.at;
      this.#string();
      const name = this.text.slice(start, this.at);
      if (!this.#take(":")) this.#fail();
      read(name, start);
    });
  }

  end(): void {
    if (this.peek() !== undefined) this.#fail();
  }

  #items(closing: string, read: () => void): void {
    this.#depth += 1;
    if (this.#depth > DEPTH_MAX) throw new JsonFault(`is nested more than ${DEPTH_MAX} levels deep`);
    this.at += 1;
    if (!this.#take(closing)) {
      do read();
      while (this.#take(","));
      if (!this.#take(closing)) this.#fail();
    }
    this.#depth -= 1;
  }

  #string(): void {
    const { text } = this;
    this.at += 1;
    for (let code = text.charCodeAt(this.at); code !== QUOTE; code = text.charCodeAt(this.at)) {
      if (code === BACKSLASH) this.#match(ESCAPE);
      else if (code >= SPACE) this.at += 1;
      else this.#fail();
    }
    this.at += 1;
  }

  #take(character: string): boolean {
    if (this.peek() !== character) return false;
    this.at += 1;
    return true;
  }

  #match(pattern: RegExp): void {
    pattern.lastIndex = this.at;
    if (!pattern.test(this.text)) this.#fail();
    this.at = pattern.lastIndex;
  }

  #fail(): never {
    const where = this.at < this.text.length ? `character ${this.at + 1} is unexpected` : "it ends too early";
    throw new JsonFault(`is not JSON: ${where}`);
  }
}

function decodedName(name: string): string {
  return name.includes("\\") ? JSON.parse(name) : name.slice(1, -1);
}

/** Parses a JSON merge patch. Throws `JsonFault` if it is invalid or exceeds the limits. */
export function readPatch(bytes: Uint8Array): Patch {
  const reader = new JsonReader(bytes);
  let count = 0;
  const read = (): Patch => {
    if (reader.peek() !== "{") return reader.text.slice(reader.skip(), reader.at);
    const fields = new Map<string, PatchField>();
    reader.fields((name) => {
      count += 1;
      if (count > PATCH_FIELDS_MAX)
        throw new JsonFault(`has more than ${PATCH_FIELDS_MAX} fields: send several`);
      fields.set(decodedName(name), { name, value: read() });
    });
    return fields;
  };
  const patch = read();
  reader.end();
  return patch;
}

/**
 * Applies a merge patch and returns the resulting JSON text. Without a document, the result is the patch
 * minus its `null` fields. Throws `JsonFault` if the document is invalid.
 */
export function mergePatch(document: Uint8Array | undefined, patch: Patch): string {
  const reader = document === undefined ? null : new JsonReader(document);
  const result = merged(reader, patch);
  reader?.end();
  return result;
}

/** Consumes the reader's next JSON value, and returns its text with the patch applied. */
function merged(reader: JsonReader | null, patch: Patch): string {
  if (typeof patch === "string") {
    reader?.skip();
    return patch;
  }
  const found = new Set<PatchField>();
  let fields: string[] = [];
  if (reader?.peek() === "{") fields = mergedFields(reader, patch, found);
  else reader?.skip();
  for (const field of patch.values())
    if (field.value !== "null" && !found.has(field))
      fields.push(`${field.name}:${merged(null, field.value)}`);
  return `{${fields.join(",")}}`;
}

/**
 * Returns the texts of an object's fields after patching. Consecutive unchanged fields are returned as one
 * string, so that a large document does not become a million strings.
 */
function mergedFields(reader: JsonReader, patch: Exclude<Patch, string>, found: Set<PatchField>): string[] {
  const fields: string[] = [];
  let keptFrom: number | null = null;
  reader.fields((name, start) => {
    const field = patch.get(decodedName(name));
    if (field === undefined) {
      reader.skip();
      if (keptFrom !== null) fields.pop();
      keptFrom ??= start;
      fields.push(reader.text.slice(keptFrom, reader.at));
      return;
    }
    // Reject a document in which a field to be patched occurs twice, as in `{"a":1,"a":2}`. Patching one
    // occurrence is not enough, because JSON parsers disagree about which counts. Patching all of them could
    // grow the document by many times the size of the patch.
    if (found.has(field))
      throw new JsonFault(`repeats the name of a patched field at character ${start + 1}`);
    found.add(field);
    keptFrom = null;
    const value = merged(reader, field.value);
    if (value !== "null") fields.push(`${name}:${value}`);
  });
  return fields;
}
