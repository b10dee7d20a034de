/** Scans a payload for a single field. */
import { meets } from "../../src/base/fields/field-value.ts";
import { FieldScanner } from "../../src/base/fields/scanner.ts";
import type { FieldCondition, FieldPath } from "../../src/base/fields/syntax.ts";

const valueAt = (payload: Uint8Array, path: FieldPath) => new FieldScanner([path]).scan(payload)(path);

export function numberAt(payload: Uint8Array, path: FieldPath): number | null {
  return valueAt(payload, path)?.number ?? null;
}

export function holds(payload: Uint8Array, condition: FieldCondition): boolean | null {
  return meets(valueAt(payload, condition.path), condition);
}
