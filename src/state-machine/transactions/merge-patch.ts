/**
 * JSON Merge Patch (RFC 7396) on the text itself. `JSON.parse` would round large numbers, reorder fields whose names are numbers, and
 * need up to fifty times the text's memory on every node. The limits here decide results, so only a new behaviour may change them.
 */

const DEPTH_MAX = 128;
const PATCH_FIELDS_MAX = 20_000;

/** The message follows "the patch" or "the retained message". */
export class JsonFault extends Error {}

/** An object's fields by their decoded names, or the text of any other value. */
export type Patch = string | ReadonlyMap<string, PatchField>;

interface PatchField {
  /** With its quotes, as it was written. */
  readonly name: string;
  readonly value: Patch;
}

const SCALAR = /-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?|true|false|null/y;
const ESCAPE = /\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;
const QUOTE = 0x22;
const BACKSLASH = 0x5c;
const SPACE = 0x20;

const decoder = new TextDecoder("utf-8", { fatal: true });

/** Walks a text and checks it against RFC 8259. Every method throws `JsonFault`. */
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

  /** The next character after white space. */
  peek(): string | undefined {
    for (; ; this.at += 1) {
      const next = this.text[this.at];
      if (next !== " " && next !== "\n" && next !== "\r" && next !== "\t") return next;
    }
  }

  /** Passes over a value, and returns where it began. */
  skip(): number {
    const next = this.peek();
    const start = this.at;
    if (next === "{") this.fields(() => this.skip());
    else if (next === "[") this.#items("]", () => this.skip());
    else if (next === '"') this.#string();
    else this.#match(SCALAR);
    return start;
  }

  /** Walks the object that `peek` has found. `read` has to pass over the field's value. */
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

/** Throws `JsonFault`. */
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

/** The patched document, or the patch without its removals if there is no document. Throws `JsonFault` about the document. */
export function mergePatch(document: Uint8Array | undefined, patch: Patch): string {
  const reader = document === undefined ? null : new JsonReader(document);
  const result = merged(reader, patch);
  reader?.end();
  return result;
}

/** Passes over the reader's next value, which is the target. */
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

/** Neighbours that the patch leaves alone are one item, so that a large document does not become a million strings. */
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
    // Parsers disagree about which of them counts, and patching each would multiply the patch.
    if (found.has(field))
      throw new JsonFault(`repeats the name of a patched field at character ${start + 1}`);
    found.add(field);
    keptFrom = null;
    const value = merged(reader, field.value);
    if (value !== "null") fields.push(`${name}:${value}`);
  });
  return fields;
}
