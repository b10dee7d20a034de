/**
 * Keeps the timers of revocations, and saves the revocations as key-value records. Added in cluster version 11.
 *
 *     a/r/<issuer>\n<by>\n<key>   issuer by key name revokedAtMs untilMs dueMs
 *
 * `dueMs` is the log time at which the revocation ends, or 0 for never. It is a duration from the moment of the
 * revocation, so that a clock that jumps ahead does not let revoked tokens work again.
 */
import {
  keyOfTarget,
  type Revocation,
  type Revocations,
  type RevocationTarget,
} from "../../base/access/revocations.ts";
import { DueTimes } from "../due-times.ts";
import { COSTS, textCost } from "../footprint.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { corruptStateError, openRecord, type StateRecord } from "../records/records.ts";
import { readRevocation, writeRevocation } from "./codec.ts";

const PREFIX = "a/r/";
const VERSION = 11;

/** A revocation in the table. All that are due end together, so they need no `number` to order them. */
class StoredRevocation implements Revocation {
  readonly issuer: string;
  readonly by: Revocation["by"];
  readonly key: string;
  readonly name: string;
  readonly revokedAtMs: number;
  readonly untilMs: number;
  dueMs: number;

  constructor({ issuer, by, key, name, revokedAtMs, untilMs }: Revocation, dueMs: number) {
    this.issuer = issuer;
    this.by = by;
    this.key = key;
    this.name = name;
    this.revokedAtMs = revokedAtMs;
    this.untilMs = untilMs;
    this.dueMs = dueMs;
  }

  get number(): number {
    return 0;
  }
}

/** Returns the estimated memory of a revocation. Its issuer and key are also part of its key in the table. */
export function revocationCost({ issuer, key, name }: Pick<Revocation, "issuer" | "key" | "name">): number {
  return COSTS.revocation + textCost(issuer) + 2 * textCost(key) + textCost(name);
}

export class RevocationRecords {
  readonly #table: Revocations<StoredRevocation>;
  readonly #due = new DueTimes<StoredRevocation>();
  /** The targets whose records the next checkpoint must write or remove. */
  readonly #changed: RevocationTarget[] = [];
  #memoryBytes = 0;

  constructor(table: Revocations) {
    // Only this class adds to the table.
    this.#table = table as Revocations<StoredRevocation>;
  }

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  get changedCount(): number {
    return this.#changed.length;
  }

  nextDueMs(): number {
    return this.#due.nextMs();
  }

  /** Adds a revocation. If its target is already revoked, the result covers the tokens and the time of both. */
  add(revocation: Revocation, dueMs: number): void {
    const old = this.#table.get(revocation);
    const isOldLonger = old !== undefined && dueMs !== 0 && (old.dueMs === 0 || old.dueMs > dueMs);
    const merged = {
      ...revocation,
      revokedAtMs: Math.max(revocation.revokedAtMs, old?.revokedAtMs ?? 0),
      untilMs: isOldLonger ? old.untilMs : revocation.untilMs,
    };
    const stored = new StoredRevocation(merged, isOldLonger ? old.dueMs : dueMs);
    if (old === undefined) this.#changed.push(stored);
    else this.remove(old);
    this.#insert(stored);
  }

  /** Removes a revocation, and returns whether there was one. */
  remove(target: RevocationTarget): boolean {
    const stored = this.#table.get(target);
    if (stored === undefined) return false;
    stored.dueMs = 0;
    this.#table.delete(stored);
    this.#memoryBytes -= revocationCost(stored);
    this.#changed.push(stored);
    this.#due.tidy(this.#table.all(), this.#table.size);
    return true;
  }

  /** Returns the revocations whose time is over. The caller must pass each to `remove`. */
  takeDue(nowMs: number): readonly Revocation[] {
    const due: Revocation[] = [];
    for (let next = this.#due.take(nowMs); next !== undefined; next = this.#due.take(nowMs)) due.push(next);
    return due;
  }

  writeChanges(out: RecordBatch): void {
    out.drain(this.#changed, (target) => {
      const stored = this.#table.get(target);
      if (stored === undefined) out.remove(PREFIX + keyOfTarget(target));
      else write(out, stored);
    });
  }

  writeAll(out: RecordBatch): void {
    for (const stored of this.#table.all()) write(out, stored);
  }

  /** Loads a revocation's record; returns false for any other record. */
  take({ key, value }: StateRecord): boolean {
    if (!key.startsWith(PREFIX)) return false;
    const reader = openRecord(value, VERSION);
    const stored = new StoredRevocation(readRevocation(reader), reader.varint());
    reader.end();
    if (key !== PREFIX + keyOfTarget(stored))
      throw corruptStateError("a revocation is stored under another name");
    this.#insert(stored);
    return true;
  }

  #insert(stored: StoredRevocation): void {
    this.#table.set(stored);
    this.#memoryBytes += revocationCost(stored);
    this.#due.changed(stored);
  }
}

function write(out: RecordBatch, stored: StoredRevocation): void {
  out.writer.byte(VERSION);
  writeRevocation(out.writer, stored);
  out.writer.varint(stored.dueMs);
  out.put(PREFIX + keyOfTarget(stored));
}
