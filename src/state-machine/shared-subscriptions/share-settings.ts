/**
 * Holds the settings of share names, and saves each as a record.
 *
 *     b/<name>   name order levels
 */
import { COSTS, textCost } from "../footprint.ts";
import type { RecordBatch } from "../records/record-batch.ts";
import { corruptStateError, openRecord, RECORD_VERSION_ORDER, type StateRecord } from "../records/records.ts";
import { readShareSettings, writeShareSettings } from "./codec.ts";
import type { ShareSettings } from "./commands.ts";

const PREFIX = "b/";

export function shareSettingsCost(name: string): number {
  return COSTS.shareSettings + textCost(name);
}

export class ShareSettingsTable {
  readonly #byName = new Map<string, ShareSettings>();
  readonly #changed = new Set<string>();
  #memoryBytes = 0;

  /** The settings of the share names that keep an order. */
  get byName(): ReadonlyMap<string, ShareSettings> {
    return this.#byName;
  }

  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  set(settings: ShareSettings): void {
    this.#put(settings);
    this.#changed.add(settings.name);
  }

  writeChanges(out: RecordBatch): void {
    for (const name of this.#changed) {
      const settings = this.#byName.get(name);
      if (settings === undefined) out.remove(PREFIX + name);
      else write(out, settings);
    }
    this.#changed.clear();
  }

  writeAll(out: RecordBatch): void {
    for (const settings of this.#byName.values()) write(out, settings);
  }

  /** Loads a record of settings; returns false for any other record. */
  take({ key, value }: StateRecord): boolean {
    if (!key.startsWith(PREFIX)) return false;
    const reader = openRecord(value, RECORD_VERSION_ORDER);
    const settings = readShareSettings(reader);
    reader.end();
    if (key !== PREFIX + settings.name)
      throw corruptStateError("a share's settings are stored under another name");
    this.#put(settings);
    return true;
  }

  #put({ name, order, levels }: ShareSettings): void {
    if (this.#byName.delete(name)) this.#memoryBytes -= shareSettingsCost(name);
    if (order === "none") return;
    this.#byName.set(name, { name, order, levels });
    this.#memoryBytes += shareSettingsCost(name);
  }
}

function write(out: RecordBatch, settings: ShareSettings): void {
  out.writer.byte(RECORD_VERSION_ORDER);
  writeShareSettings(out.writer, settings);
  out.put(PREFIX + settings.name);
}
