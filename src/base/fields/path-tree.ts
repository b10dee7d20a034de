/**
 * A trie of field paths, in which the scanner looks up each key and array element of a payload. A node's
 * children are built only when a payload reaches it, because a path may have hundreds of steps.
 */
import { type FieldValue, meets } from "./field-value.js";
import type { Condition, FieldPath } from "./syntax.js";
import { afterString, BACKSLASH, decode, QUOTE, stringOf } from "./tokens.js";

/** Bounds the memory of a tree. Further nodes build their children again at each visit. */
const CACHED_NODES_MAX = 1_024;

/** How many more nodes of a tree may cache their children. */
interface CacheBudget {
  nodes: number;
}

const NO_CACHE: CacheBudget = { nodes: 0 };

/** The paths that lead to one value of a payload. */
export class PathNode {
  /** The paths that end at this value, and those that continue inside it. */
  readonly ending: FieldPath[] = [];
  readonly continuing: FieldPath[] = [];
  /** The number of the last scan that reached this node. */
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

  /** The children if the value is an object. */
  members(): Members {
    if (this.#members !== null) return this.#members;
    const members = new Members(this.#childrenBy((step) => (typeof step === "string" ? step : null)));
    if (this.#takeBudget()) this.#members = members;
    return members;
  }

  /** The children if the value is an array. */
  elements(): Elements {
    if (this.#elements !== null) return this.#elements;
    const conditions = new Interned<Condition>();
    const elements = new Elements(
      this.#childrenBy((step) => (typeof step === "string" ? Number(step) : null)),
      this.#childrenBy((step) => (typeof step === "string" ? null : conditions.of(step))),
    );
    if (this.#takeBudget()) this.#elements = elements;
    return elements;
  }

  /** Groups the continuing paths by their next step, and leaves out those whose key is `null`. */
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

/** Gives one object for all equal paths or conditions, so that they can be the keys of a map. */
export class Interned<Item extends FieldPath | Condition> {
  readonly #byJson = new Map<string, Item>();

  of(item: Item): Item {
    const json = JSON.stringify(item);
    if (!this.#byJson.has(json)) this.#byJson.set(json, item);
    return this.#byJson.get(json) ?? item;
  }
}

/** The children of a node by the keys of an object. */
class Members {
  readonly #byKey: ReadonlyMap<string, PathNode>;
  /** One of the keys with each hash. With it, a plain ASCII key is looked up without being decoded. */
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

/** The mask keeps a hash within V8's small integers. */
function nextHash(hash: number, code: number): number {
  return (Math.imul(hash, 31) + code) & 0x3fff_ffff;
}

function spells(bytes: Uint8Array, start: number, end: number, text: string): boolean {
  if (end - start !== text.length) return false;
  for (let at = start; at < end; at += 1) if (bytes[at] !== text.charCodeAt(at - start)) return false;
  return true;
}

type Selector = readonly [Condition, PathNode];

/** The children of a node by the elements of an array, which a step selects by index or as in `[n=temp]`. */
export class Elements {
  readonly byIndex: ReadonlyMap<number, PathNode>;
  /** The fields of an element that the conditions test. */
  readonly tested = new PathNode();
  /** By tested field, then by value. The condition in a step is always an equality. */
  readonly #selectors = new Map<FieldPath, Map<string | number | null, Selector[]>>();

  constructor(byIndex: ReadonlyMap<number, PathNode>, selectors: Iterable<Selector>) {
    this.byIndex = byIndex;
    const paths = new Interned<FieldPath>();
    for (const selector of selectors) {
      const [{ path, number, text }] = selector;
      const field = paths.of(path);
      const byValue = this.#selectors.get(field) ?? new Map<string | number | null, Selector[]>();
      const equal = byValue.get(number ?? text) ?? [];
      equal.push(selector);
      this.#selectors.set(field, byValue.set(number ?? text, equal));
    }
    for (const field of this.#selectors.keys()) this.tested.add(field);
  }

  /** Returns the children whose conditions an element with these `tested` fields meets. */
  selectedBy(fields: ReadonlyMap<FieldPath, FieldValue>): PathNode[] {
    const selected: PathNode[] = [];
    for (const [field, value] of fields) {
      const byValue = this.#selectors.get(field);
      for (const key of [value.text, value.number])
        for (const [condition, child] of byValue?.get(key) ?? [])
          if (meets(value, condition)) selected.push(child);
    }
    return selected;
  }
}
