/**
 * The map that `watch` yields. It never changes, and yet a new version costs only as much as its changes: the newest
 * version takes over the table, and the previous one keeps just what is needed to undo them.
 */
import type { FiltersOf, ValueFor } from "../messages/declared-types.ts";
import type { TopicMessage } from "../messages/message.ts";
import type { TopicDeclaration } from "../messages/schema.ts";

/** The number of changes that may be chained before a table is copied, in addition to its size. */
const CHAIN_MIN = 64;

export interface Entry<Value> {
  readonly value: Value;
  /** The message is created on demand, because most pages need only the value. */
  readonly message: () => TopicMessage;
}

type Changes<Value> = ReadonlyMap<string, Entry<Value> | undefined>;
type Table<Value> = Map<string, Entry<Value>>;

/** The map of a watch of the topics `Names`. If some are declared, `get` returns the type of the topic that it is given. */
export type Watched<Declared extends TopicDeclaration, Names> = [FiltersOf<Declared, Names>] extends [
  undefined,
]
  ? WatchedValues
  : ValuesByTopic<Declared, FiltersOf<Declared, Names>> &
      WatchedValues<ValueFor<Declared, FiltersOf<Declared, Names>>>;

interface ValuesByTopic<Declared extends TopicDeclaration, Filters> {
  get<Topic extends string>(
    topic: Topic,
  ): ValueFor<Declared, Extract<FiltersOf<Declared, Topic>, Filters>> | undefined;
}

/** An unchanging map from each topic to its retained value. */
export class WatchedValues<Value = unknown> implements ReadonlyMap<string, Value> {
  /** The topics that were added, changed or removed since the previous map. */
  readonly changed: readonly string[];
  /** The topics that are left out because their values do not fit the schema. */
  readonly invalid: readonly string[];
  #content: Table<Value> | { readonly next: WatchedValues<Value>; readonly undo: Changes<Value> };
  /** The number of changes since the table was last copied. A kept version holds on to all of them. */
  #chained = 0;

  private constructor(table: Table<Value>, changed: readonly string[], invalid: readonly string[]) {
    this.#content = table;
    this.changed = changed;
    this.invalid = invalid;
    // Vue does not wrap a frozen object in a proxy, through which the private fields could not be read.
    Object.freeze(this);
  }

  /**
   * @internal Returns the version after `previous`, which must be the newest, or the first version. `changed` has the
   * changes of earlier versions that the loop has skipped.
   */
  static after<Value>(
    previous: WatchedValues<Value> | undefined,
    changes: Changes<Value>,
    {
      changed = [],
      invalid = previous?.invalid ?? [],
    }: { readonly [List in "changed" | "invalid"]?: readonly string[] | undefined } = {},
  ): WatchedValues<Value> {
    const table: Table<Value> = previous === undefined ? new Map() : previous.#table;
    const chained = previous === undefined ? 0 : previous.#chained + changes.size;
    const isCopied = table.size === 0 || chained > table.size + CHAIN_MIN;
    const own = isCopied ? new Map(table) : table;
    const undo = apply(own, changes);
    const next = new WatchedValues(own, [...new Set([...changed, ...undo.keys()])], invalid);
    if (isCopied || previous === undefined) return next;
    previous.#content = { next, undo };
    next.#chained = chained;
    return next;
  }

  get size(): number {
    return this.#table.size;
  }

  get(topic: string): Value | undefined {
    return this.#table.get(topic)?.value;
  }

  has(topic: string): boolean {
    return this.#table.has(topic);
  }

  /** Returns the topic's retained message, with its time, version, publisher and bytes. */
  message(topic: string): TopicMessage | undefined {
    return this.#table.get(topic)?.message();
  }

  keys(): ReturnType<ReadonlyMap<string, Value>["keys"]> {
    return this.#plain().keys();
  }

  values(): ReturnType<ReadonlyMap<string, Value>["values"]> {
    return this.#plain().values();
  }

  entries(): ReturnType<ReadonlyMap<string, Value>["entries"]> {
    return this.#plain().entries();
  }

  [Symbol.iterator](): ReturnType<ReadonlyMap<string, Value>["entries"]> {
    return this.entries();
  }

  forEach(
    visit: (value: Value, topic: string, map: ReadonlyMap<string, Value>) => void,
    self?: unknown,
  ): void {
    for (const [topic, value] of this) visit.call(self, value, topic, this);
  }

  /** Returns what `JSON.stringify` writes: an object with a field for each topic. */
  toJSON(): Record<string, Value> {
    return Object.fromEntries(this);
  }

  [Symbol.for("nodejs.util.inspect.custom")](): ReadonlyMap<string, Value> {
    return this.#plain();
  }

  /** Returns a copy, because a later version could change the table during an iteration. */
  #plain(): Map<string, Value> {
    const plain = new Map<string, Value>();
    for (const [topic, { value }] of this.#table) plain.set(topic, value);
    return plain;
  }

  /** An older version gets a table of its own when it is first read. */
  get #table(): Table<Value> {
    const undos: Changes<Value>[] = [];
    let content = this.#content;
    for (; "undo" in content; content = content.next.#content) undos.push(content.undo);
    if (undos.length === 0) return content;
    const table = new Map(content);
    for (const undo of undos.reverse()) apply(table, undo);
    this.#content = table;
    return table;
  }
}

/** Returns the changes that undo those that had an effect. */
function apply<Value>(table: Table<Value>, changes: Changes<Value>): Changes<Value> {
  const undo = new Map<string, Entry<Value> | undefined>();
  for (const [topic, entry] of changes) {
    const before = table.get(topic);
    if (before !== entry) undo.set(topic, before);
    if (entry === undefined) table.delete(topic);
    else table.set(topic, entry);
  }
  return undo;
}
