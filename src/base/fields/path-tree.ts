/**
 * A trie of field paths, in which the scanner looks up each key and array element of a payload. A node's
 * children are built only when a payload reaches it, because a path may have hundreds of steps.
 */
import { EqualityIndex } from "./equality-index.js";
import type { FieldValue } from "./field-value.js";
import { Interned } from "./interned.js";
import type { FieldCondition, FieldPath } from "./syntax.js";
import { afterString, BACKSLASH, decode, QUOTE, stringOf } from "./tokens.js";

/**
 * The maximum number of trie nodes that cache their children, which bounds memory use. Other nodes rebuild
 * their children at each visit.
 */
const CACHED_NODES_MAX = 1_024;

/** How many more nodes of a tree may cache their children. */
interface CacheBudget {
  nodes: number;
}

const NO_CACHE: CacheBudget = { nodes: 0 };

/** A node in the trie of field paths. It holds the paths that lead to, or through, one value of a payload. */
export class PathNode {
  /** The paths that end at this value, and those that continue inside it. */
  readonly ending: FieldPath[] = [];
  readonly continuing: FieldPath[] = [];
  /** The sequence number of the last scan that reached this node. It is used to detect duplicate keys. */
  lastScan = 0;
  readonly #depth: number;
  readonly #budget: CacheBudget;
  #members: Members | null = null;
  #elements: Elements | null = null;

  constructor(depth = 0, budget: CacheBudget = { nodes: CACHED_NODES_MAX }) {
    this.#depth = depth;
    this.#budget = budget;
  }

  /** Joins the nodes that select the same array element, so that the element is read once. */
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

  /** Returns the child nodes to use when the JSON value at this node is an object. */
  members(): Members {
    if (this.#members !== null) return this.#members;
    const members = new Members(this.#childrenBy((step) => (typeof step === "string" ? step : null)));
    if (this.#takeBudget()) this.#members = members;
    return members;
  }

  /** Returns the child nodes to use when the JSON value at this node is an array. */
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
   * Builds the child nodes by grouping the continuing paths by their next step. Skips paths for which `keyOf`
   * returns `null`.
   */
  #childrenBy<Key>(keyOf: (step: FieldPath[number]) => Key | null): Map<Key, PathNode> {
    const children = new Map<Key, PathNode>();
    for (const path of this.continuing) {
      const key = keyOf(path[this.#depth] ?? "");
      if (key === null) continue;
      const child = children.get(key) ?? new PathNode(this.#depth + 1, this.#budget);
      children.set(key, child);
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

/** The children of a trie node, indexed by JSON object key. */
class Members {
  readonly #byKey: ReadonlyMap<string, PathNode>;
  /**
   * Maps a hash to one of the keys that have it, so that an ASCII key in a payload can be looked up without
   * decoding it.
   */
  readonly #keysByHash = new Map<number, string>();

  constructor(byKey: ReadonlyMap<string, PathNode>) {
    this.#byKey = byKey;
    for (const key of byKey.keys()) {
      let hash = 0;
      for (let at = 0; at < key.length; at += 1) hash = nextHash(hash, key.charCodeAt(at));
      this.#keysByHash.set(hash, key);
    }
  }

  /** Returns the child for the key whose opening quote is at `start`. */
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
    return this.#byKey.get(spells(bytes, start + 1, end, key) ? key : decode(bytes, start + 1, end));
  }
}

/** Adds one character code to a string hash. The mask keeps the hash within V8's small integer range. */
function nextHash(hash: number, code: number): number {
  return (Math.imul(hash, 31) + code) & 0x3fff_ffff;
}

function spells(bytes: Uint8Array, start: number, end: number, text: string): boolean {
  if (end - start !== text.length) return false;
  for (let at = start; at < end; at += 1) if (bytes[at] !== text.charCodeAt(at - start)) return false;
  return true;
}

/**
 * The children of a trie node for a JSON array. A path step selects an element by index, or by a condition
 * such as `[n=temp]`.
 */
export class Elements {
  readonly byIndex: ReadonlyMap<number, PathNode>;
  /** The trie of the fields that conditions such as `[n=temp]` test in each array element. */
  readonly tested = new PathNode();
  readonly #byCondition: EqualityIndex<PathNode>;

  constructor(byIndex: ReadonlyMap<number, PathNode>, byCondition: ReadonlyMap<FieldCondition, PathNode>) {
    this.byIndex = byIndex;
    this.#byCondition = new EqualityIndex(byCondition);
    for (const field of this.#byCondition.fields()) this.tested.add(field);
  }

  /**
   * Returns the child nodes whose conditions an array element meets, given the values of its `tested` fields.
   */
  selectedBy(fields: ReadonlyMap<FieldPath, FieldValue>): PathNode[] {
    const selected: PathNode[] = [];
    for (const [field, value] of fields) this.#byCondition.collect(field, value, selected);
    return selected;
  }
}
