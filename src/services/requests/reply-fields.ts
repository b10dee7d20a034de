/**
 * Extracts the payload fields by which replies are matched to requests (the `match` option). Each message is
 * scanned once for all requests whose reply filter matches its topic.
 */
import { FieldScanner } from "../../base/fields/scanner.ts";
import type { FieldPath } from "../../base/fields/syntax.ts";
import { TopicTrie } from "../../base/topic-names/topic-trie.ts";
import type { StoredMessage } from "../../state-machine/message.ts";

/**
 * The fields extracted from a message's JSON payload. Each key is a field's path (see `fieldNameOf`), and
 * each value is normalized so that equal JSON values are equal strings.
 */
type Values = ReadonlyMap<string, string>;
type Reader = (payload: Uint8Array) => Values;

/**
 * A request can recognize its reply by a JSON payload field, such as `id`. This lists the fields used by all
 * requests that are waiting for a reply on the topic filter `filter`.
 */
interface FilterFields {
  readonly filter: string;
  readonly byName: Map<string, { readonly path: FieldPath; requests: number }>;
  /**
   * Increases whenever a request needs a payload field that is not yet in `byName`. The fields extracted from
   * a message are cached, and this number shows when the message must be parsed again to get the new one.
   */
  version: number;
}

/**
 * The maximum number of cached parsers for replies. A parser extracts the JSON fields, such as `id`, that
 * show which request a reply answers. The limit is low because a parser can be large: it covers the fields of
 * all requests that are waiting on a topic.
 */
const READERS_MAX = 8;

export function fieldNameOf(path: FieldPath): string {
  return JSON.stringify(path);
}

export class ReplyFields {
  readonly #byFilter = new Map<string, FilterFields>();
  readonly #trie = new TopicTrie<FilterFields>();
  /**
   * The cached parsers that extract fields from reply payloads. Which fields are needed depends on which
   * requests' topic filters match the reply's topic. So there is one parser for each combination of matching
   * filters.
   */
  readonly #readers = new Map<string, Reader>();
  #scanned = new WeakMap<StoredMessage, { readonly version: number; readonly values: Values }>();
  #version = 0;

  /**
   * Registers the payload field by which a request matches its reply. Returns a function that unregisters it.
   */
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

  /**
   * Returns the version of the list of JSON fields, such as `id`, by which replies on the topic filter
   * `filter` are matched to requests. It rises when a field is added, which tells the caller that replies
   * parsed earlier lack that field. It is 0 if the list is empty.
   */
  versionOf(filter: string): number {
    return this.#byFilter.get(filter)?.version ?? 0;
  }

  /**
   * Extracts the payload fields, such as `id`, that show which request `message` replies to. Yields the name
   * and value of each field that is used by a request waiting on the topic filter `filter`.
   */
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
    // Build the cache key for a parser that extracts the JSON fields that the waiting requests need from a
    // reply. Each item of `matching` is a list of such fields. It gets a new, unique `version` whenever it
    // grows, so a parser that lacks a field is never reused.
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
