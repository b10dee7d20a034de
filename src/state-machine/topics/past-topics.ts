/**
 * Remembers the topics that were removed automatically, because they were empty or were evicted. A topic that
 * is created again thus never reuses a message offset, and a resuming subscriber learns that it missed
 * messages. To bound memory, only recently removed topics are kept by name. For all older ones together, only
 * the highest offset and stream position are kept, and since cluster version 12 that position for a few
 * patterns of names.
 */
import { mayMatchPattern, patternOf } from "../../base/topic-names/name-pattern.ts";
import { COSTS, textCost } from "../footprint.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { recordKey, recordNumberOf, type StateRecord } from "../records/records.ts";
import { decodePastTopic, encodePastTopic, type PastTopic } from "./topic-records.ts";
import { TopicTree } from "./topic-tree.ts";

/**
 * The number of removed empty topics that are remembered by name, at about 350 bytes each. It affects
 * replicated results, so it must be equal on all nodes.
 */
export const PAST_TOPICS_MAX = 10_000;

/**
 * The id of the on-disk record that summarizes old removed topics. Only recently removed topics have a record
 * each. For all the others, this one keeps just the highest message offset and stream position.
 */
const FORGOTTEN = 0;
/** The maximum number of name patterns for those topics. It affects replicated results too. */
const PATTERNS_MAX = 64;
/** The filter that stands for the topics whose pattern is not remembered. No name has it as its pattern. */
const ANY_NAME = "#";
const NOTHING: PastTopic = Object.freeze({ name: "", nextOffset: 0, newestPosition: 0 });

export class PastTopics {
  /** The topics that were recently removed for being empty, numbered from 1 in the order of their removal. */
  readonly #byNumber = new Map<number, PastTopic>();
  readonly #numbers = new Map<string, number>();
  readonly #tree = new TopicTree();
  #forgotten = NOTHING;
  /** See `PastTopic.patterns`. It is `undefined` until a name is forgotten under cluster version 12. */
  #patterns: Map<string, number> | undefined;
  /** No topic has a lower number. Asking the map for its first key is slow after many deletions. */
  #firstNumber = 0;
  #lastNumber = 0;
  #bytes = 0;
  #positionMax = 0;
  readonly #changed = new Set<number>();

  /**
   * The estimated memory use of the list of topics that were recently removed for being empty, in bytes. See
   * footprint.ts.
   */
  get memoryBytes(): number {
    return this.#bytes + this.#tree.memoryBytes;
  }

  /** The highest message position of any removed topic whose name is no longer remembered. */
  get forgottenThrough(): number {
    return this.#forgotten.newestPosition;
  }

  /**
   * A position that no remembered or forgotten topic is above. It only saves searches: a node that has restarted may
   * have a lower one, so no replicated result may depend on it.
   */
  get positionMax(): number {
    return Math.max(this.#positionMax, this.forgottenThrough);
  }

  /**
   * Like `forgottenThrough`, but leaves out topics that `filters` cannot have matched. A flood of topics that
   * are used once then causes no gaps for the subscribers of others.
   */
  forgottenThroughOf(filters: readonly string[]): number {
    if (this.#patterns === undefined) return this.forgottenThrough;
    let through = 0;
    for (const [pattern, position] of this.#patterns)
      if (position > through && (pattern === ANY_NAME || filters.some((it) => mayMatchPattern(it, pattern))))
        through = position;
    return through;
  }

  /**
   * Returns the offset for the first message of a new topic, chosen so that a re-created topic never reuses
   * an offset.
   */
  firstOffsetOf(name: string): number {
    const past = this.#byNumber.get(this.#numbers.get(name) ?? FORGOTTEN);
    return Math.max(past?.nextOffset ?? 0, this.#forgotten.nextOffset);
  }

  /**
   * Searches the topics that were recently removed for being empty. Returns the stream position of the newest
   * message that any topic matching `filters` had, or 0 if none matches. Topics that match `except` do not count.
   */
  newestOf(filters: readonly string[], except: readonly string[] = []): number {
    if (this.#byNumber.size === 0) return 0;
    const found = new Set<number>();
    for (const filter of filters) this.#tree.find(filter, found);
    const denied = new Set<number>();
    for (const filter of except) this.#tree.find(filter, denied);
    let newest = 0;
    for (const number of found)
      if (!denied.has(number)) newest = Math.max(newest, this.#byNumber.get(number)?.newestPosition ?? 0);
    return newest;
  }

  /**
   * Remembers a removed topic. Returns the oldest topic if that was evicted to stay within the limit, and
   * otherwise `null`. `keepsPatterns` says whether the cluster version allows storing its pattern.
   */
  add({ name, nextOffset, newestPosition }: PastTopic, keepsPatterns = false): PastTopic | null {
    const before = this.#numbers.get(name);
    const earlier = before === undefined ? NOTHING : this.#remove(before);
    // A topic that a feature created may never have had a message, so its position is 0. Keep the position
    // that was recorded for an earlier topic of the same name.
    this.#set(this.#lastNumber + 1, {
      name,
      nextOffset,
      newestPosition: newestPosition || earlier.newestPosition,
    });
    this.#changed.add(this.#lastNumber);
    return this.#byNumber.size > PAST_TOPICS_MAX ? this.#forgetOldest(keepsPatterns) : null;
  }

  writeChanges(out: RecordBatch): void {
    for (const number of this.#changed) this.#write(out, number);
    this.#changed.clear();
  }

  writeAll(out: RecordBatch): void {
    if (this.#forgotten !== NOTHING) this.#write(out, FORGOTTEN);
    for (const number of this.#byNumber.keys()) this.#write(out, number);
  }

  /** Loads a record that `writeChanges` wrote. Records must be loaded in order of their numbers. */
  load({ key, value }: StateRecord): void {
    const number = recordNumberOf("e", key);
    const { patterns, ...past } = decodePastTopic(value);
    if (number === FORGOTTEN) {
      this.#forgotten = past;
      this.#patterns = patterns && new Map(patterns);
    } else this.#set(number, past);
  }

  #set(number: number, past: PastTopic): void {
    if (this.#byNumber.size === 0) this.#firstNumber = number;
    this.#lastNumber = number;
    this.#positionMax = Math.max(this.#positionMax, past.newestPosition);
    this.#byNumber.set(number, past);
    this.#numbers.set(past.name, number);
    this.#tree.add({ id: number, name: past.name });
    this.#bytes += COSTS.pastTopic + textCost(past.name);
  }

  #remove(number: number): PastTopic {
    const past = this.#byNumber.get(number) ?? NOTHING;
    this.#byNumber.delete(number);
    this.#numbers.delete(past.name);
    this.#tree.remove(past.name);
    this.#bytes -= COSTS.pastTopic + textCost(past.name);
    // A topic that has not been saved yet has no record to delete.
    if (!this.#changed.delete(number)) this.#changed.add(number);
    return past;
  }

  #forgetOldest(keepsPatterns: boolean): PastTopic {
    while (!this.#byNumber.has(this.#firstNumber)) this.#firstNumber += 1;
    const past = this.#remove(this.#firstNumber);
    if (keepsPatterns) this.#notePattern(past);
    this.#forgotten = {
      name: "",
      nextOffset: Math.max(past.nextOffset, this.#forgotten.nextOffset),
      newestPosition: Math.max(past.newestPosition, this.#forgotten.newestPosition),
    };
    this.#changed.add(FORGOTTEN);
    return past;
  }

  #notePattern({ name, newestPosition }: PastTopic): void {
    const patterns = this.#patterns ?? new Map([[ANY_NAME, this.forgottenThrough]]);
    this.#patterns = patterns;
    const raise = (pattern: string, position: number): void => {
      patterns.set(pattern, Math.max(position, patterns.get(pattern) ?? 0));
    };
    raise(patternOf(name), newestPosition);
    if (patterns.size <= PATTERNS_MAX) return;
    // Give up the pattern with the oldest position, because the fewest subscribers are that far behind.
    const [, ...named] = patterns;
    const [pattern, position] = named.reduce((oldest, it) => (it[1] < oldest[1] ? it : oldest));
    patterns.delete(pattern);
    raise(ANY_NAME, position);
  }

  #write(out: RecordBatch, number: number): void {
    const past =
      number === FORGOTTEN ? { ...this.#forgotten, patterns: this.#patterns } : this.#byNumber.get(number);
    if (past === undefined) {
      out.remove(recordKey("e", number));
      return;
    }
    encodePastTopic(out.writer, past);
    out.put(recordKey("e", number));
  }
}
