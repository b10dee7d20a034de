/** Tracks which alarm records the next checkpoint must write, and collects the records that are loaded. */
import type { RecordBatch } from "../records/record-batch.ts";
import {
  corruptStateError,
  openRecord,
  recordKey,
  recordNumberOf,
  type StateRecord,
} from "../records/records.ts";
import * as records from "./alarm-records.ts";
import { type AlarmRule, inOrder, Watch } from "./alarm-rule.ts";
import type { Uptime } from "./uptime.ts";

const UPTIME_KEY = recordKey("w", 0);

/** The contents of the loaded alarm records. Each list is sorted oldest first. */
interface LoadedAlarms {
  readonly rules: AlarmRule[];
  /** The watched topics, each with the phase to which it must be moved once it is added to its rule. */
  readonly watches: { readonly watch: Watch; readonly phase: Watch["phase"] }[];
  readonly unsent: records.UnsentAlarms[];
}

export class AlarmStorage {
  isUptimeChanged = false;
  readonly #changed = new Set<records.AlarmRecordItem>();
  readonly #removed: number[] = [];
  readonly #loadedRules: AlarmRule[] = [];
  readonly #loadedWatches: records.WatchRecord[] = [];
  readonly #loadedUnsent: records.UnsentAlarms[] = [];

  get changedCount(): number {
    return this.#changed.size + this.#removed.length;
  }

  touch(item: records.AlarmRecordItem): void {
    this.#changed.add(item);
  }

  drop(item: records.AlarmRecordItem): void {
    this.#changed.delete(item);
    this.#removed.push(item.number);
  }

  clearChanges(): void {
    this.#changed.clear();
    this.isUptimeChanged = false;
  }

  /** Writes changed records until `out` is full. `uptime` is `null` if no alarm rule exists. */
  writeChanges(out: RecordBatch, uptime: Uptime | null): void {
    if (this.isUptimeChanged) {
      if (uptime === null) out.remove(UPTIME_KEY);
      else putUptime(out, uptime);
    }
    this.isUptimeChanged = false;
    out.drain(this.#removed, (number) => out.remove(recordKey("w", number)));
    for (const item of this.#changed) {
      if (out.isFull) return;
      if (!out.isDropped) putItem(out, item);
      this.#changed.delete(item);
    }
  }

  /** Decodes an alarm record, or returns false for any other. The timers' clock is read into `uptime`. */
  load({ key, value }: StateRecord, uptime: Uptime): boolean {
    if (!key.startsWith("w/")) return false;
    const number = recordNumberOf("w", key);
    const reader = openRecord(value, records.NEWEST_WATCH_VERSION);
    const version = value[0] ?? 0;
    const kind = reader.oneOf(records.RECORD_KINDS);
    if (kind === "rule") this.#loadedRules.push(records.readAlarmRule(number, reader));
    else if (kind === "watch") this.#loadedWatches.push(records.readWatch(number, reader, version));
    else if (kind === "unsent") this.#loadedUnsent.push(records.readUnsent(number, reader));
    else {
      uptime.turn = reader.varint();
      uptime.read(reader);
    }
    reader.end();
    return true;
  }

  /** Removes and returns what was loaded. Throws `store_corrupt` if the records are inconsistent. */
  takeLoaded(): LoadedAlarms {
    const rules = this.#loadedRules.splice(0).sort(inOrder);
    const byNumber = new Map(rules.map((rule) => [rule.number, rule]));
    const watchRecords = this.#loadedWatches.splice(0).sort(inOrder);
    const watches = watchRecords.map(({ rule: number, phase, isUnreadable, ...fields }) => {
      const rule = byNumber.get(number);
      if (rule === undefined) throw corruptStateError(`a watched topic has no alarm rule ${number}`);
      const watch = Object.assign(new Watch(fields.number, rule, fields.topic, fields.user), fields);
      rule.markUnreadable(watch, isUnreadable);
      return { watch, phase };
    });
    return { rules, watches, unsent: this.#loadedUnsent.splice(0).sort(inOrder) };
  }
}

export function putItem(out: RecordBatch, item: records.AlarmRecordItem): void {
  records.writeStored(out.writer, item);
  out.put(recordKey("w", item.number));
}

export function putUptime(out: RecordBatch, uptime: Uptime): void {
  records.writeKind(out.writer, "uptime");
  out.writer.varint(uptime.turn);
  uptime.write(out.writer);
  out.put(UPTIME_KEY);
}
