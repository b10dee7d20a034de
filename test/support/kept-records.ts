/** A map of records by key that replaces the state store in tests. */
import type { Machine, StateRecord } from "../../src/state-machine/machine.ts";

/** Writes the state machine's changes to `records`, as a checkpoint does. Returns the changed keys, with "-" before deleted ones. */
export function keepChanges(machine: Machine, records: Map<string, Uint8Array>): string[] {
  const keys: string[] = [];
  for (const { key, value } of machine.takeChanges()) {
    keys.push(value === null ? `-${key}` : key);
    // Copy the value, as a real store does.
    if (value === null) records.delete(key);
    else records.set(key, Buffer.from(value));
  }
  return keys;
}

export function recordsOf(records: ReadonlyMap<string, Uint8Array>): StateRecord[] {
  return [...records].map(([key, value]) => ({ key, value }));
}
