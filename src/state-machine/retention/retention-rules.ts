/**
 * Holds the retention rules. Each Raft member applies them to its own disk. If a rule rejects publishes at
 * its byte limit, the disk usage of its topics is tracked here too. Each rule is saved as one key-value
 * record, with that usage and a running total of the bytes published:
 *
 *     k/NUMBER   the rule as in codec.ts, usedBytes addedBytes
 */
import { COSTS, textCost } from "../footprint.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import {
  corruptStateError,
  openRecord,
  RECORD_VERSION,
  recordKey,
  recordNumberOf,
  type StateRecord,
} from "../records/records.ts";
import { readRetentionRule, writeRetentionRule } from "./codec.ts";
import type { BudgetUse, RetentionRule } from "./commands.ts";
import { FullBacklogs } from "./full-backlogs.ts";
import { RuleSet } from "./rule-set.ts";

interface Entry {
  readonly number: number;
  readonly rule: RetentionRule;
  /**
   * The estimated bytes on disk of the topics under this retention rule. `addedBytes` is a running total of
   * the bytes published to them. Both are tracked only while the rule is set to reject publishes when full.
   */
  usedBytes: number;
  addedBytes: number;
}

export function retentionRuleCost(filter: string): number {
  return COSTS.retentionRule + 2 * textCost(filter);
}

export class RetentionRules {
  /** The estimated memory use of all retention rules, in bytes. See footprint.ts. */
  memoryBytes = 0;
  readonly fullBacklogs = new FullBacklogs();
  readonly #byFilter = new Map<string, Entry>();
  /**
   * The retention rules that have changed since the last checkpoint, keyed by rule id. `null` marks a removed
   * rule.
   */
  readonly #changed = new Map<number, Entry | null>();
  #current: RuleSet | null = null;
  #refusing = 0;

  get size(): number {
    return this.#byFilter.size;
  }

  /**
   * Whether a consumer's backlog is full, or a retention rule is set to reject publishes when its topics reach
   * their size limit. Otherwise a publish need not look up either.
   */
  get mayRefuse(): boolean {
    return this.#refusing > 0 || this.fullBacklogs.size > 0;
  }

  get hasFullBacklog(): boolean {
    return this.fullBacklogs.size > 0;
  }

  /**
   * An immutable snapshot of all retention rules. Any change produces a new snapshot. An unchanged rule is
   * the same object in both, so `===` tells whether a rule has changed.
   */
  get current(): RuleSet {
    this.#current ??= new RuleSet(Array.from(this.#byFilter.values(), ({ rule }) => rule));
    return this.#current;
  }

  get(filter: string): RetentionRule | undefined {
    return this.#byFilter.get(filter)?.rule;
  }

  /**
   * Returns the disk usage of each retention rule that is set to reject publishes when its topics reach their
   * size limit.
   */
  uses(): BudgetUse[] {
    return [...this.#byFilter.values()]
      .filter(({ rule }) => rule.whenFull === "refuse")
      .map(({ rule: { filter }, usedBytes, addedBytes }) => ({ filter, usedBytes, addedBytes }));
  }

  /**
   * Returns whether a retention rule currently rejects publishes, because its topics have reached its byte
   * limit. All messages are then rejected, whatever their size. If small ones were still accepted, they would
   * be stored ahead of an earlier, larger message that has to be retried.
   */
  isRefusing({ filter, whenFull, bytes = 0 }: RetentionRule): boolean {
    return whenFull === "refuse" && (this.#byFilter.get(filter)?.usedBytes ?? 0) >= bytes;
  }

  set(rule: RetentionRule, takeNumber: () => number): void {
    const { number = takeNumber(), usedBytes = 0, addedBytes = 0 } = this.#byFilter.get(rule.filter) ?? {};
    const entry = { number, rule, usedBytes: rule.whenFull === "refuse" ? usedBytes : 0, addedBytes };
    this.remove(rule.filter);
    this.#insert(entry);
    this.#changed.set(number, entry);
  }

  remove(filter: string): void {
    const entry = this.#byFilter.get(filter);
    if (entry === undefined) return;
    this.#byFilter.delete(filter);
    this.#count(entry.rule, -1);
    this.#changed.set(entry.number, null);
  }

  charge(filter: string, bytes: number): void {
    const entry = this.#byFilter.get(filter);
    if (entry === undefined) return;
    entry.usedBytes += bytes;
    entry.addedBytes += bytes;
    this.#changed.set(entry.number, entry);
  }

  /**
   * Replaces the estimated disk usage of a retention rule's topics with the leader's measurement, plus the
   * bytes published since it was taken. Does nothing if the rule has been removed in the meantime.
   */
  measured({ filter, usedBytes, addedBytes }: BudgetUse): void {
    const entry = this.#byFilter.get(filter);
    if (entry?.rule.whenFull !== "refuse" || addedBytes > entry.addedBytes) return;
    entry.usedBytes = usedBytes + entry.addedBytes - addedBytes;
    this.#changed.set(entry.number, entry);
  }

  writeChanges(out: RecordBatch): void {
    for (const [number, entry] of this.#changed) {
      if (entry === null) out.remove(recordKey("k", number));
      else writeEntry(out, entry);
    }
    this.#changed.clear();
  }

  writeAll(out: RecordBatch): void {
    for (const entry of this.#byFilter.values()) writeEntry(out, entry);
  }

  /** Loads the record of a retention rule, or returns false for any other record. See `Loader.take`. */
  take({ key, value }: StateRecord): boolean {
    if (!key.startsWith("k/")) return false;
    const reader = openRecord(value);
    const rule = readRetentionRule(reader);
    if (this.#byFilter.has(rule.filter)) throw corruptStateError("two retention rules have the same filter");
    this.#insert({
      number: recordNumberOf("k", key),
      rule,
      usedBytes: reader.varint(),
      addedBytes: reader.varint(),
    });
    reader.end();
    return true;
  }

  #insert(entry: Entry): void {
    this.#byFilter.set(entry.rule.filter, entry);
    this.#count(entry.rule, 1);
  }

  #count({ filter, whenFull }: RetentionRule, sign: 1 | -1): void {
    this.memoryBytes += sign * retentionRuleCost(filter);
    if (whenFull === "refuse") this.#refusing += sign;
    this.#current = null;
  }
}

function writeEntry(out: RecordBatch, { number, rule, usedBytes, addedBytes }: Entry): void {
  out.writer.byte(RECORD_VERSION);
  writeRetentionRule(out.writer, rule);
  out.writer.varint(usedBytes);
  out.writer.varint(addedBytes);
  out.put(recordKey("k", number));
}
