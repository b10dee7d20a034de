/** Turns the changes of one watch into maps. It converts them only when the loop or `reached` needs a map. */
import { hasCode, type JangadaError } from "../base/errors.ts";
import { type MessageRecord, TopicMessage } from "../messages/message.ts";
import type { OnInvalid } from "../messages/schema.ts";
import type { Changes } from "./retained-copy.ts";
import { type Entry, WatchedValues } from "./watched-values.ts";

/** Converts a retained message to its value. It throws `invalid_payload` for one that is left out. */
export type Convert<Value> = (record: MessageRecord) => Value | Promise<Value>;

export class WatchMaps<Value> {
  readonly #convert: Convert<Value>;
  readonly #onInvalid: OnInvalid;
  readonly #invalid = new Set<string>();
  /** The changes that are in no map yet. It is `undefined` if no round has arrived since the last map. */
  #pending: Map<string, MessageRecord | undefined> | undefined;
  #newest: WatchedValues<Value> | undefined;
  /** Whether the newest map differs from the one that the loop got last. */
  #isNew = false;
  #updating: Promise<void> = Promise.resolve();

  constructor(convert: Convert<Value>, onInvalid: OnInvalid) {
    this.#convert = convert;
    this.#onInvalid = onInvalid;
  }

  /** Whether `take` may return a map. */
  get hasNews(): boolean {
    return this.#isNew || this.#pending !== undefined;
  }

  add(changes: Changes): void {
    this.#pending ??= new Map();
    for (const [topic, record] of changes) this.#pending.set(topic, record);
  }

  /** Returns the map that has all changes so far. It is `undefined` before the first round. */
  async newest(): Promise<WatchedValues<Value> | undefined> {
    this.#updating = this.#updating.then(() => this.#update());
    await this.#updating;
    return this.#newest;
  }

  /** Returns the loop's next map, or `undefined` if nothing has changed. */
  async take(): Promise<WatchedValues<Value> | undefined> {
    await this.newest();
    const isNew = this.#isNew;
    this.#isNew = false;
    return isNew ? this.#newest : undefined;
  }

  /** Makes the next map the loop's first, because it has not got the one that was taken. */
  takeBack(): void {
    const changed = [...(this.#newest?.keys() ?? [])];
    this.#newest = WatchedValues.after(this.#newest, new Map(), { changed });
    this.#isNew = true;
  }

  /** Returns a last map without values, or `undefined` if the loop has seen none. */
  emptied(): WatchedValues<Value> | undefined {
    const newest = this.#newest;
    if (newest === undefined || (newest.size === 0 && !this.#isNew)) return undefined;
    const removals = new Map(Array.from(newest.keys(), (topic) => [topic, undefined]));
    return WatchedValues.after(newest, removals, { changed: this.#isNew ? newest.changed : [], invalid: [] });
  }

  async #update(): Promise<void> {
    const changes = this.#pending;
    if (changes === undefined) return;
    this.#pending = undefined;
    const entries = new Map<string, Entry<Value> | undefined>();
    let hasOtherInvalid = false;
    for (const [topic, record] of changes) {
      const wasInvalid = this.#invalid.delete(topic);
      entries.set(topic, undefined);
      if (record !== undefined) {
        const message = (): TopicMessage => new TopicMessage(record, true);
        try {
          const value = this.#convert(record);
          entries.set(topic, { value: value instanceof Promise ? await value : value, message });
        } catch (failure) {
          if (!hasCode(failure, "invalid_payload")) throw failure;
          this.#invalid.add(topic);
          this.#onInvalid(failure as JangadaError, message());
        }
      }
      hasOtherInvalid ||= wasInvalid !== this.#invalid.has(topic);
    }
    const previous = this.#newest;
    this.#newest = WatchedValues.after(previous, entries, {
      changed: this.#isNew ? previous?.changed : undefined,
      invalid: hasOtherInvalid ? [...this.#invalid] : undefined,
    });
    this.#isNew ||= previous === undefined || hasOtherInvalid || this.#newest.changed.length > 0;
  }
}
