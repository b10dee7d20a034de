/** Decides which retained messages a watcher sees. */
import { meets } from "../../base/fields/field-value.ts";
import { type FieldLookup, FieldScanner } from "../../base/fields/scanner.ts";
import type { FieldCondition } from "../../base/fields/syntax.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { FilterSet } from "../../topics/filter-set.ts";
import type { WatchHost } from "./watch-host.ts";

/** What a watcher sees, and how often. */
export interface WatchScope {
  readonly filters: FilterSet;
  /** The time on the replicated clock before which messages are hidden, or 0. */
  readonly sinceMs: number;
  /** The shortest time between two rounds. */
  readonly intervalMs: number;
  readonly where: Where | null;
}

/** The conditions on its fields that a value must all meet. */
export class Where {
  /** A text that equal conditions share, in any order. */
  readonly key: string;
  readonly conditions: readonly FieldCondition[];
  readonly #scanner: FieldScanner;

  constructor(conditions: readonly FieldCondition[]) {
    this.key = String(conditions.map((condition) => JSON.stringify(condition)).sort());
    this.conditions = conditions;
    this.#scanner = scannerFor([this]);
  }

  matches(message: Seen, fields = fieldsOf(message, this.#scanner)): boolean {
    return this.conditions.every((condition) => meets(fields(condition.path), condition) === true);
  }
}

/** A retained message, or what is known of one that has expired. */
export type Seen = Pick<StoredMessage, "timestampMs"> & Partial<Pick<StoredMessage, "payload">>;

export function scannerFor(all: readonly Where[]): FieldScanner {
  return new FieldScanner(all.flatMap(({ conditions }) => conditions.map(({ path }) => path)));
}

/** Scans a payload when a field is first needed. Its size has no limit, because a large value would vanish. */
export function fieldsOf(message: Seen, scanner: FieldScanner): FieldLookup {
  let fields: FieldLookup | undefined;
  return (path) => {
    fields ??= scanner.scan(message.payload ?? new Uint8Array(), undefined, Number.POSITIVE_INFINITY);
    return fields(path);
  };
}

/** Returns whether a watcher sees a message of its topics. One whose payload is unknown counts as matching. */
export function isVisible({ sinceMs, where }: WatchScope, message: Seen, fields?: FieldLookup): boolean {
  if (message.timestampMs < sinceMs) return false;
  return where === null || !("payload" in message) || where.matches(message, fields);
}

/** Returns the retained messages that a watcher sees now, oldest first. */
export function visibleValues(broker: WatchHost["broker"], scope: WatchScope): readonly StoredMessage[] {
  return broker.messages.retained(scope.filters).filter((message) => isVisible(scope, message));
}

export function keyOf({ filters, sinceMs, intervalMs, where }: WatchScope): string {
  return JSON.stringify([sinceMs, intervalMs, where?.key, filters.key]);
}
