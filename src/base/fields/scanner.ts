/**
 * Finds any number of fields in one pass over a JSON payload. The payload is not parsed, because that would
 * round ids above 2^53, take many times its size in memory, and fail at the NaN or the closing NUL that
 * firmware sends. Only the elements that a step such as `[n=temp]` tests are read a second time.
 *
 * The state machine decides alarms with it, so another result for any payload needs a new cluster version.
 */
import { ANALYSED_CHARACTERS_MAX } from "../../../common/fields.js";
import { FieldValue } from "./field-value.js";
import { type Elements, Interned, PathNode } from "./path-tree.js";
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

/** Returns the value at a path, which must be one of the objects that the scanner was given. */
export type Fields = (path: FieldPath) => FieldValue | undefined;

type Found = ReadonlyMap<FieldPath, FieldValue>;

export class FieldScanner {
  readonly #root = new PathNode();
  /** Maps each path to the first that equals it. Only those are in the tree. */
  readonly #distinct = new Map<FieldPath, FieldPath>();

  constructor(paths: Iterable<FieldPath>) {
    const interned = new Interned<FieldPath>();
    for (const path of paths) this.#distinct.set(path, interned.of(path));
    for (const path of new Set(this.#distinct.values())) this.#root.add(path);
  }

  /**
   * Scans the whole payload when the first field is asked for. A large payload has no fields, and neither
   * has a malformed object or array, so `{"t":3,7}` is no 3. Of a repeated key the last counts, as in
   * `JSON.parse`.
   */
  scan(payload: Uint8Array): Fields {
    let found: Found | undefined;
    return (path) => {
      found ??= Scan.whole(payload, this.#root);
      return found.get(this.#distinct.get(path) ?? path);
    };
  }

  /**
   * Finds the first value at each path, and stops when it has all. The payload may have any size, and its
   * rest may be missing. Of equal paths, the result lists only the first.
   */
  firstValues(payload: Uint8Array): Found {
    return Scan.first(payload, startOf(payload), this.#root);
  }
}

/** The first string or number at one path; see `FieldValue.canonical`. */
export function fieldValueAt(payload: Uint8Array, path: FieldPath): string | null {
  return new FieldScanner([path]).firstValues(payload).get(path)?.canonical() ?? null;
}

/** The text at one path of one payload; see `FieldScanner.scan`. */
export function textAt(payload: Uint8Array, path: FieldPath): string | null {
  return new FieldScanner([path]).scan(payload)(path)?.text ?? null;
}

/** One pass over a value, which descends only where a path leads. */
class Scan {
  readonly #bytes: Uint8Array;
  readonly #isWhole: boolean;
  readonly #number: number;
  /** The scan stops when it has found this many paths. */
  readonly #enough: number;
  readonly #found = new Map<FieldPath, FieldValue>();
  /** The paths that lead through a malformed object or array. A later, valid one does not revive them. */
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
    // Devices in C often send the NUL that ends a string.
    for (const path of root.ending)
      found.set(path, new FieldValue(bytes, start, bytes.length - Number(bytes.at(-1) === 0)));
    return found;
  }

  /** Records the value at `start` and the fields inside it. Returns its end. */
  #visit(start: number, node: PathNode): number {
    const end = node.continuing.length > 0 ? this.#descend(start, node) : afterValue(this.#bytes, start);
    if (node.ending.length === 0) return end;
    const value = new FieldValue(this.#bytes, start, end);
    for (const path of node.ending) this.#found.set(path, value);
    return end;
  }

  /**
   * Records the fields inside the value at `start`. Unless the scan stops, it returns the same end as
   * `afterValue`, also for a malformed value. The result for a path thus never depends on the other paths.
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

  /** Returns the node if its value is to be read. A repeat replaces the earlier value only in a whole scan. */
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
