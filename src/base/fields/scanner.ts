/**
 * Finds any number of fields in one pass over a JSON payload. The payload is not parsed, because that would
 * round ids above 2^53, take many times its size in memory, and fail at the NaN or the closing NUL that
 * firmware sends. Only the elements that a step such as `[n=temp]` tests are read a second time.
 *
 * The state machine decides alarms with it, so another result for any payload needs a new cluster version.
 */
import { ANALYSED_CHARACTERS_MAX } from "../../../common/fields.js";
import { FieldValue } from "./field-value.js";
import { Interned } from "./interned.js";
import { type Elements, PathNode } from "./path-tree.js";
import type { FieldPath } from "./syntax.js";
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
} from "./tokens.js";

/**
 * Returns a payload's value at `path`. The path must be one of the same objects that were passed to the
 * `FieldScanner`.
 */
export type FieldLookup = (path: FieldPath) => FieldValue | undefined;

type Found = ReadonlyMap<FieldPath, FieldValue>;

export class FieldScanner {
  readonly #root = new PathNode();
  /** Maps each path to the first path that equals it. Only these deduplicated paths are in the trie. */
  readonly #distinct = new Map<FieldPath, FieldPath>();

  constructor(paths: Iterable<FieldPath>) {
    const interned = new Interned<FieldPath>();
    for (const path of paths) this.#distinct.set(path, interned.of(path));
    for (const path of new Set(this.#distinct.values())) this.#root.add(path);
  }

  /**
   * Returns a lookup function that scans the whole payload on its first call. An oversized payload yields no
   * fields, and neither does a malformed object or array, so `{"t":3,7}` is not read as 3. For a duplicate
   * key the last value wins, as in `JSON.parse`.
   */
  scan(payload: Uint8Array): FieldLookup {
    let found: Found | undefined;
    return (path) => {
      found ??= Scan.whole(payload, this.#root);
      return found.get(this.#distinct.get(path) ?? path);
    };
  }

  /**
   * Returns the first value at each path, and stops scanning once all are found. The payload may have any
   * size, and may be truncated. If several paths are equal, the result contains only the first.
   */
  firstValues(payload: Uint8Array): Found {
    return Scan.first(payload, startOf(payload), this.#root);
  }
}

/**
 * Returns the first string or number at `path` in canonical form (see `FieldValue.canonical`), or `null` if
 * there is none.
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

/** A single pass over a JSON value. It descends only into objects and arrays that lie on a requested path. */
class Scan {
  readonly #bytes: Uint8Array;
  readonly #isWhole: boolean;
  readonly #number: number;
  /** The scan stops when it has found this many paths. */
  readonly #enough: number;
  readonly #found = new Map<FieldPath, FieldValue>();
  /**
   * The paths that lead through a malformed object or array. They stay invalid even if a later duplicate is
   * well-formed.
   */
  #invalid: Set<FieldPath> | null = null;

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

  static whole(bytes: Uint8Array, root: PathNode): Found {
    const scan = new Scan(bytes, root, true);
    const found = scan.#found;
    if (bytes.length > ANALYSED_CHARACTERS_MAX) return found;
    const start = startOf(bytes);
    if (root.continuing.length > 0 && afterSpace(bytes, scan.#descend(start, root)) < bytes.length)
      found.clear();
    if (scan.#invalid !== null) for (const path of scan.#invalid) found.delete(path);
    // An empty path selects the whole payload. Drop a trailing NUL, which firmware written in C often sends.
    for (const path of root.ending)
      found.set(path, new FieldValue(bytes, start, bytes.length - Number(bytes.at(-1) === 0)));
    return found;
  }

  /**
   * Records the JSON value at offset `start` and the requested fields inside it. Returns the value's end
   * offset.
   */
  #visit(start: number, node: PathNode): number {
    const end = node.continuing.length > 0 ? this.#descend(start, node) : afterValue(this.#bytes, start);
    if (node.ending.length === 0) return end;
    const value = new FieldValue(this.#bytes, start, end);
    for (const path of node.ending) this.#found.set(path, value);
    return end;
  }

  /**
   * Records the requested fields inside the JSON value at `start`. Unless the scan stops early, it returns
   * the same end offset as `afterValue`, even for malformed input. The result for one path therefore never
   * depends on which other paths were requested.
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
   * Marks a trie node as visited, and returns it if its value should be read. On a duplicate key, a
   * whole-payload scan replaces the earlier value, and a first-value scan keeps it.
   */
  #enter(node: PathNode | undefined): PathNode | undefined {
    if (node === undefined) return undefined;
    if (node.lastScan === this.#number) {
      if (!this.#isWhole) return undefined;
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
