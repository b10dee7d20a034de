/**
 * Extracts any number of fields from a JSON payload in one scan of its bytes. Only array elements tested by a
 * selector such as `[n=temp]` are read twice.
 *
 * `JSON.parse` is avoided because it rounds ids above 2^53, and needs many times the payload's size in
 * memory. It also rejects the NaN or trailing NUL that some firmware sends.
 *
 * The replicated state machine raises alarms from these fields, so all nodes must get identical results.
 * Changing the result for any payload requires a new cluster version.
 */
import { ANALYSED_CHARACTERS_MAX } from "../readings/fields.ts";
import { FieldValue } from "./field-value.ts";
import { Interned } from "./interned.ts";
import { type Elements, PathNode } from "./path-tree.ts";
import type { FieldPath } from "./syntax.ts";
import {
  afterKey,
  afterSpace,
  afterValue,
  CLOSE_ARRAY,
  CLOSE_OBJECT,
  COMMA,
  NOWHERE,
  OPEN_ARRAY,
  OPEN_OBJECT,
  startOf,
} from "./tokens.ts";

/**
 * Returns the value of the field at `path` in one JSON payload. Paths are compared by identity, so pass the
 * very object that was given to the `FieldScanner` constructor.
 */
export type FieldLookup = (path: FieldPath) => FieldValue | undefined;

type Found = ReadonlyMap<FieldPath, FieldValue>;
type OnRepeat = (paths: readonly FieldPath[]) => void;

export class FieldScanner {
  readonly #root = new PathNode();
  /**
   * Maps each requested JSON field path to one shared object for all equal paths. A field that was requested
   * several times is thus searched for only once.
   */
  readonly #distinct = new Map<FieldPath, FieldPath>();

  constructor(paths: Iterable<FieldPath>) {
    const interned = new Interned<FieldPath>();
    for (const path of paths) this.#distinct.set(path, interned.of(path));
    for (const path of new Set(this.#distinct.values())) this.#root.add(path);
  }

  /**
   * Returns a function that looks up the requested fields in a JSON payload. The whole payload is scanned on
   * the first lookup.
   *
   * - A payload of more than `bytesMax` has no fields.
   * - A malformed object or array has none either, so `t` in `{"t":3,7}` is not read as 3.
   * - If a key occurs twice, the last value wins, as in `JSON.parse`. So does the last array element that a
   *   selector matches. `onRepeat` is called with the paths that this affects.
   */
  scan(payload: Uint8Array, onRepeat?: OnRepeat, bytesMax = ANALYSED_CHARACTERS_MAX): FieldLookup {
    let found: Found | undefined;
    return (path) => {
      found ??= Scan.whole(payload, this.#root, bytesMax, onRepeat);
      return found.get(this.#distinct.get(path) ?? path);
    };
  }

  /**
   * Extracts the fields that were given to the constructor from a JSON payload, and returns their values by
   * field path. It takes the first occurrence of each field, and stops once it has all. The payload may have
   * any size, and may be truncated.
   *
   * If the constructor was given the same path twice, look up the value with the first of the two path
   * objects.
   */
  firstValues(payload: Uint8Array): Found {
    return Scan.first(payload, startOf(payload), this.#root);
  }
}

/**
 * Returns the first string or number at `path` in a JSON payload, or `null` if there is none. The result is
 * normalized for comparison, so that `1500` and `1.5e3` give the same string.
 */
export function fieldValueAt(payload: Uint8Array, path: FieldPath): string | null {
  return new FieldScanner([path]).firstValues(payload).get(path)?.canonical() ?? null;
}

/**
 * Returns the text of the payload's field at `path`, or `null` if there is none. The rules of
 * `FieldScanner.scan` apply.
 */
export function textAt(payload: Uint8Array, path: FieldPath): string | null {
  return new FieldScanner([path]).scan(payload)(path)?.text ?? null;
}

/**
 * Reads through one JSON value once, and collects the requested fields. Nested objects and arrays that cannot
 * contain a requested field are skipped.
 */
class Scan {
  readonly #bytes: Uint8Array;
  readonly #isWhole: boolean;
  readonly #number: number;
  /**
   * The number of JSON fields to find before the scan may stop early, or -1 to always scan the whole payload.
   */
  readonly #enough: number;
  readonly #found = new Map<FieldPath, FieldValue>();
  /**
   * The requested JSON fields that were inside a malformed object or array, such as `a.t` in
   * `{"a":{"t":3,7}}`. Their values cannot be trusted, so they are removed from the result when the scan
   * ends. That happens even if a duplicate key has supplied a well-formed value.
   */
  #invalid: Set<FieldPath> | null = null;
  #onRepeat: OnRepeat | undefined;

  private constructor(bytes: Uint8Array, root: PathNode, isWhole: boolean) {
    root.lastScan += 1;
    this.#bytes = bytes;
    this.#isWhole = isWhole;
    this.#number = root.lastScan;
    this.#enough = isWhole ? NOWHERE : root.continuing.length;
  }

  static first(bytes: Uint8Array, start: number, root: PathNode): Found {
    const scan = new Scan(bytes, root, false);
    scan.#descend(start, root);
    return scan.#found;
  }

  static whole(bytes: Uint8Array, root: PathNode, bytesMax: number, onRepeat?: OnRepeat): Found {
    const scan = new Scan(bytes, root, true);
    scan.#onRepeat = onRepeat;
    const found = scan.#found;
    if (bytes.length > bytesMax) return found;
    const start = startOf(bytes);
    if (root.continuing.length > 0 && afterSpace(bytes, scan.#descend(start, root)) < bytes.length)
      found.clear();
    if (scan.#invalid !== null) for (const path of scan.#invalid) found.delete(path);
    // An empty field path asks for the whole payload as one value, such as `21.5`. Leave out a trailing NUL
    // byte, which firmware written in C often sends as a string terminator.
    for (const path of root.ending)
      found.set(path, new FieldValue(bytes, start, bytes.length - Number(bytes.at(-1) === 0)));
    return found;
  }

  /**
   * Extracts the requested fields from the JSON value at offset `start` into `#found`, and returns the offset
   * after the value. `node` lists the fields to extract here. For the value of the key `a`, those might be
   * `a` itself and the nested `a.b`.
   */
  #visit(start: number, node: PathNode): number {
    const end = node.continuing.length > 0 ? this.#descend(start, node) : afterValue(this.#bytes, start);
    if (node.ending.length === 0) return end;
    const value = new FieldValue(this.#bytes, start, end);
    for (const path of node.ending) this.#found.set(path, value);
    return end;
  }

  /**
   * Extracts the fields listed in `node` from the JSON object or array at offset `start`. Returns the offset
   * of its end, or an earlier one if all fields have been found.
   *
   * Even in malformed JSON, this must find the same end as `afterValue`, which skips unwanted values.
   * Otherwise a field's value could depend on which other fields were requested.
   */
  #descend(start: number, node: PathNode): number {
    const bytes = this.#bytes;
    const members = bytes[start] === OPEN_OBJECT ? node.members() : null;
    const elements = bytes[start] === OPEN_ARRAY ? node.elements() : null;
    if (members === null && elements === null) return afterValue(bytes, start);
    const close = members === null ? CLOSE_ARRAY : CLOSE_OBJECT;
    let at = afterSpace(bytes, start + 1);
    for (let index = 0; bytes[at] !== close; index += 1) {
      const value = members === null ? at : afterKey(bytes, at);
      if (value === NOWHERE) break;
      const child =
        elements === null ? this.#enter(members?.find(bytes, at)) : this.#enterElement(elements, index, at);
      at = afterSpace(bytes, child === undefined ? afterValue(bytes, value) : this.#visit(value, child));
      if (this.#found.size === this.#enough) return at;
      if (bytes[at] !== COMMA) break;
      at = afterSpace(bytes, at + 1);
    }
    const end = afterValue(bytes, at, 1);
    if (this.#isWhole && (bytes[at] !== close || end !== at + 1)) this.#invalidate(node);
    return end;
  }

  /**
   * Decides whether to read the JSON value that the scan has just reached. `node` lists the fields wanted
   * from it. Returns `node` to read the value, or `undefined` to skip it.
   *
   * If an object has the same key twice, a scan of the whole payload uses the last value, like `JSON.parse`.
   * A scan that may stop early uses the first.
   */
  #enter(node: PathNode | undefined): PathNode | undefined {
    if (node === undefined) return undefined;
    if (node.lastScan === this.#number) {
      if (!this.#isWhole) return undefined;
      this.#onRepeat?.(node.continuing);
      for (const path of node.continuing) this.#found.delete(path);
    }
    node.lastScan = this.#number;
    return node;
  }

  #enterElement(elements: Elements, index: number, start: number): PathNode | undefined {
    const indexed = elements.byIndex.get(index);
    if (elements.tested.continuing.length === 0) return this.#enter(indexed);
    const nodes = elements.selectedBy(Scan.first(this.#bytes, start, elements.tested));
    if (indexed !== undefined) nodes.push(indexed);
    return PathNode.union(nodes.filter((node) => this.#enter(node) !== undefined));
  }

  #invalidate(node: PathNode): void {
    this.#invalid ??= new Set();
    for (const path of node.continuing) this.#invalid.add(path);
  }
}
