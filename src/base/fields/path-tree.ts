/**
 * A trie of the field paths, such as `a.b[0]`, to extract from JSON payloads. While a payload is scanned, the
 * trie says which keys and array elements are wanted. A path may be hundreds of levels deep, so trie nodes
 * are built only when a payload actually contains that level.
 */
import { EqualityIndex } from "./equality-index.ts";
import type { FieldValue } from "./field-value.ts";
import { Interned } from "./interned.ts";
import type { FieldCondition, FieldPath } from "./syntax.ts";
import { afterString, BACKSLASH, decode, QUOTE, stringOf } from "./tokens.ts";

/**
 * The maximum number of nodes in a trie of JSON field paths that keep their children in memory. This bounds
 * the trie's size. Any further node builds its children again for each payload that needs them.
 */
const CACHED_NODES_MAX = 1_024;

/**
 * A counter that all nodes of one trie share, to bound its memory. It says how many more nodes may cache
 * their children instead of rebuilding them on each visit.
 */
interface CacheBudget {
  nodes: number;
}

const NO_CACHE: CacheBudget = { nodes: 0 };

/**
 * A node in a trie of the JSON field paths to extract from payloads. It stands for one location in the JSON.
 * For example, the node for `a` holds the paths `a`, `a.b` and `a[0]`.
 */
export class PathNode {
  /**
   * The requested JSON field paths that end at this trie node. Longer paths that pass through it are in
   * `continuing`. At the node for `a`, the path `a` ends and `a.b` continues.
   */
  readonly ending: FieldPath[] = [];
  readonly continuing: FieldPath[] = [];
  /**
   * Used to detect duplicate JSON keys, as in `{"a":1,"a":2}`. Each scan of a payload has a serial number,
   * and stores it here when it meets the key that this trie node stands for. If the number is already here,
   * the key is a duplicate.
   */
  lastScan = 0;
  readonly #depth: number;
  readonly #budget: CacheBudget;
  #members: Members | null = null;
  #elements: Elements | null = null;

  constructor(depth = 0, budget: CacheBudget = { nodes: CACHED_NODES_MAX }) {
    this.#depth = depth;
    this.#budget = budget;
  }

  /**
   * Merges several trie nodes into one that holds all their JSON field paths. It is used when different
   * selectors, such as `[0]` and `[n=temp]`, pick the same array element, so that the element is read only
   * once.
   */
  static union(nodes: readonly PathNode[]): PathNode | undefined {
    const first = nodes[0];
    if (first === undefined || nodes.length === 1) return first;
    const union = new PathNode(first.#depth, NO_CACHE);
    for (const { ending, continuing } of nodes)
      for (const path of [...ending, ...continuing]) union.add(path);
    return union;
  }

  add(path: FieldPath): void {
    (path.length === this.#depth ? this.ending : this.continuing).push(path);
  }

  /**
   * Returns this trie node's children by JSON object key. At the node for `a`, the field paths `a.b` and
   * `a.c` give children for the keys `b` and `c`.
   */
  members(): Members {
    if (this.#members !== null) return this.#members;
    const members = new Members(this.#childrenBy((step) => (typeof step === "string" ? step : null)));
    if (this.#takeBudget()) this.#members = members;
    return members;
  }

  /**
   * Returns this trie node's children for the elements of a JSON array. At the node for `a`, the field paths
   * `a[0]` and `a[n=temp]` each give one child.
   */
  elements(): Elements {
    if (this.#elements !== null) return this.#elements;
    const conditions = new Interned<FieldCondition>();
    const elements = new Elements(
      this.#childrenBy((step) => (typeof step === "string" ? Number(step) : null)),
      this.#childrenBy((step) => (typeof step === "string" ? null : conditions.of(step))),
    );
    if (this.#takeBudget()) this.#elements = elements;
    return elements;
  }

  /**
   * Builds this trie node's children, one for each distinct next step of its JSON field paths. At the node
   * for `a`, the paths `a.b` and `a.c` give the children `b` and `c`. `keyOf` converts a step to the child's
   * key, or returns `null` to skip the path.
   */
  #childrenBy<Key>(keyOf: (step: FieldPath[number]) => Key | null): Map<Key, PathNode> {
    const children = new Map<Key, PathNode>();
    for (const path of this.continuing) {
      const key = keyOf(path[this.#depth] ?? "");
      if (key === null) continue;
      const child = children.getOrInsertComputed(key, () => new PathNode(this.#depth + 1, this.#budget));
      child.add(path);
    }
    return children;
  }

  #takeBudget(): boolean {
    if (this.#budget.nodes === 0) return false;
    this.#budget.nodes -= 1;
    return true;
  }
}

/**
 * The keys to look for in one JSON object. It maps each key to the trie node of the requested field paths
 * that use that key.
 */
class Members {
  readonly #byKey: ReadonlyMap<string, PathNode>;
  /**
   * The JSON object keys to look for, indexed by their hash. This lets an ASCII key in a payload be matched
   * from its raw bytes, without creating a string. If two keys have the same hash, one is stored here, and
   * the other is found by the slower lookup by string.
   */
  readonly #keysByHash = new Map<number, { readonly codes: Uint16Array; readonly node: PathNode }>();

  constructor(byKey: ReadonlyMap<string, PathNode>) {
    this.#byKey = byKey;
    for (const [key, node] of byKey) {
      const codes = new Uint16Array(key.length).map((_, at) => key.charCodeAt(at));
      this.#keysByHash.set(codes.reduce(nextHash, 0), { codes, node });
    }
  }

  /**
   * Looks up the JSON object key whose opening quote is at `bytes[start]`. Returns the trie node for that
   * key, or `undefined` if no requested field path uses it.
   */
  find(bytes: Uint8Array, start: number): PathNode | undefined {
    let hash = 0;
    let end = start + 1;
    for (let byte = bytes[end] ?? QUOTE; byte !== QUOTE; byte = bytes[++end] ?? QUOTE) {
      if (byte === BACKSLASH || byte >= 0x80) {
        const decoded = stringOf(decode(bytes, start, afterString(bytes, start)));
        return decoded === null ? undefined : this.#byKey.get(decoded);
      }
      hash = nextHash(hash, byte);
    }
    const key = this.#keysByHash.get(hash);
    if (key === undefined) return undefined;
    return spells(bytes, start + 1, end, key.codes)
      ? key.node
      : this.#byKey.get(decode(bytes, start + 1, end));
  }
}

/** Adds one character code to a string hash. The mask keeps the hash within V8's small integer range. */
function nextHash(hash: number, code: number): number {
  return (Math.imul(hash, 31) + code) & 0x3fff_ffff;
}

function spells(bytes: Uint8Array, start: number, end: number, codes: Uint16Array): boolean {
  if (end - start !== codes.length) return false;
  for (let at = start; at < end; at += 1) if (bytes[at] !== codes[at - start]) return false;
  return true;
}

/**
 * The elements to look for in one JSON array, each mapped to the trie node of the field paths that select it.
 * A path selects an element by index, as in `a[0]`, or by the value of one of its fields, as in `a[n=temp]`.
 */
export class Elements {
  readonly byIndex: ReadonlyMap<number, PathNode>;
  /**
   * The fields to read from each element of a JSON array, to decide whether the element is wanted. For the
   * path `a[n=temp]`, which selects the element of `a` whose `n` is "temp", this holds `n`.
   */
  readonly tested = new PathNode();
  readonly #byCondition: EqualityIndex<PathNode>;

  constructor(byIndex: ReadonlyMap<number, PathNode>, byCondition: ReadonlyMap<FieldCondition, PathNode>) {
    this.byIndex = byIndex;
    this.#byCondition = new EqualityIndex(byCondition);
    for (const field of this.#byCondition.fields()) this.tested.add(field);
  }

  /**
   * Finds the requested JSON paths that select an array element, given some of the element's `fields`. For
   * example, if its field `n` is "temp", the path `a[n=temp].v` selects it. Each returned node says what to
   * read from the element, here `v`.
   */
  selectedBy(fields: ReadonlyMap<FieldPath, FieldValue>): PathNode[] {
    const selected: PathNode[] = [];
    for (const [field, value] of fields) this.#byCondition.collect(field, value, selected);
    return selected;
  }
}
