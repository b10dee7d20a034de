/** Scans a message once for the `match` fields of all the requests whose reply filters cover its topic. */
import { FieldScanner } from "../../base/fields/scanner.js";
import type { FieldPath } from "../../base/fields/syntax.js";
import { TopicTrie } from "../../base/topic-names/topic-trie.js";
import type { StoredMessage } from "../../state-machine/effects.js";

/** The canonical values of a message's fields, by `fieldNameOf`. */
type Values = ReadonlyMap<string, string>;
type Reader = (payload: Uint8Array) => Values;

/** The fields that the requests with one reply filter match by. */
interface FilterFields {
  readonly filter: string;
  readonly byName: Map<string, { readonly path: FieldPath; requests: number }>;
  /** The version at which the latest field was added. An earlier scan may lack it. */
  version: number;
}

/** Bounds the cache of readers, each of which may repeat all the fields of a wide filter. */
const READERS_MAX = 8;

export function fieldNameOf(path: FieldPath): string {
  return JSON.stringify(path);
}

export class ReplyFields {
  readonly #byFilter = new Map<string, FilterFields>();
  readonly #trie = new TopicTrie<FilterFields>();
  /** By the versions of the filters that match a topic. */
  readonly #readers = new Map<string, Reader>();
  #scanned = new WeakMap<StoredMessage, { readonly version: number; readonly values: Values }>();
  #version = 0;

  /** Registers the field of a request. Returns the function that unregisters it. */
  add(filter: string, path: FieldPath): () => void {
    const fields: FilterFields = this.#byFilter.get(filter) ?? { filter, byName: new Map(), version: 0 };
    if (fields.byName.size === 0) {
      this.#byFilter.set(filter, fields);
      this.#trie.add(filter, fields);
    }
    const name = fieldNameOf(path);
    const field = fields.byName.get(name) ?? { path, requests: 0 };
    if (field.requests === 0) {
      fields.byName.set(name, field);
      this.#version += 1;
      fields.version = this.#version;
    }
    field.requests += 1;
    return () => {
      field.requests -= 1;
      if (field.requests === 0) this.#remove(fields, name);
    };
  }

  /** A number that grows when the filter gets a new field; 0 while it has none. */
  versionOf(filter: string): number {
    return this.#byFilter.get(filter)?.version ?? 0;
  }

  /** Yields the names and values of the filter's fields that the message has. */
  *valuesOf(filter: string, message: StoredMessage): Iterable<readonly [string, string]> {
    const fields = this.#byFilter.get(filter);
    if (fields === undefined) return;
    let scanned = this.#scanned.get(message);
    if (scanned === undefined || scanned.version < fields.version) {
      scanned = { version: this.#version, values: this.#readerOf(message.topic.name)(message.payload) };
      this.#scanned.set(message, scanned);
    }
    for (const entry of scanned.values) if (fields.byName.has(entry[0])) yield entry;
  }

  #remove(fields: FilterFields, name: string): void {
    fields.byName.delete(name);
    if (fields.byName.size > 0) return;
    this.#byFilter.delete(fields.filter);
    this.#trie.remove(fields.filter, fields);
    if (this.#byFilter.size > 0) return;
    this.#readers.clear();
    this.#scanned = new WeakMap();
  }

  #readerOf(topic: string): Reader {
    const matching = [...this.#trie.match(topic)];
    // No two filters have the same version.
    const key = matching.map(({ version }) => version).join();
    let reader = this.#readers.get(key);
    if (reader === undefined) {
      if (this.#readers.size >= READERS_MAX) this.#readers.clear();
      reader = newReader(matching);
      this.#readers.set(key, reader);
    }
    return reader;
  }
}

function newReader(filters: readonly FilterFields[]): Reader {
  const names = new Map<FieldPath, string>();
  for (const { byName } of filters) for (const [name, { path }] of byName) names.set(path, name);
  const scanner = new FieldScanner(names.keys());
  return (payload) => {
    const values = new Map<string, string>();
    for (const [path, found] of scanner.firstValues(payload)) {
      const value = found.canonical();
      if (value !== null) values.set(names.get(path) ?? "", value);
    }
    return values;
  };
}
