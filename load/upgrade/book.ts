/**
 * Everything that the clients publish, written down once for all checkers: the history, which stores and streams are held against, and
 * the ledger, which deliveries over MQTT are held against. Pure.
 */
import { type Attempt, History, keyOf, parseKey } from "../harness/history.js";
import { Ledger } from "../harness/deliveries.js";

export class Book {
  readonly history: History;
  readonly ledger = new Ledger();

  /** `onAcknowledged` hears each acknowledgement as it comes. */
  constructor(onAcknowledged: () => void = () => undefined) {
    this.history = new History(onAcknowledged);
  }

  /** A message is about to be published. */
  invoke(publisher: string, sequence: number, topic: string, qos: 1 | 2): Attempt {
    this.ledger.invoke(publisher, sequence, qos);
    return this.history.invoke(publisher, sequence, topic);
  }

  /** It has to be there, once; `id` and `offset` are those of its acknowledgement, where that has any. */
  acknowledged(attempt: Attempt, id: string | null = null, offset: number | null = null): void {
    this.history.ok(attempt, id, offset);
    this.ledger.settle(attempt.key, "acknowledged");
  }

  /** It must not be there. */
  refused(attempt: Attempt): void {
    this.history.refused(attempt);
    this.ledger.settle(attempt.key, "refused");
  }

  /** A connection broke with this publish unanswered at QoS 1: its client sends it again, as a message of its own. */
  sentAgain({ publisher, sequence, topic }: Attempt): void {
    for (let copy = 1; ; copy++) {
      if (this.history.attempt(copyKey(publisher, sequence, copy)) !== undefined) continue;
      this.history.invoke(copyName(publisher, copy), sequence, topic);
      return;
    }
  }

  /** The number of the last message of a topic that was acknowledged; -1 for none. */
  lastOf(topic: string): number {
    let last = -1;
    for (const attempt of this.history.attempts()) {
      if (attempt.topic === topic && attempt.outcome === "ok") last = Math.max(last, attempt.sequence);
    }
    return last;
  }

  /** Records as they were read, where a further copy of a message that was sent again has a key of its own. */
  tellApart<Keyed extends { readonly key: string }>(records: readonly Keyed[]): Keyed[] {
    const copies = new Map<string, number>();
    return records.map((record) => {
      const copy = copies.get(record.key) ?? 0;
      copies.set(record.key, copy + 1);
      const parsed = copy === 0 ? null : parseKey(record.key);
      if (parsed === null) return record;
      const key = copyKey(parsed.publisher, parsed.sequence, copy);
      return this.history.attempt(key) === undefined ? record : { ...record, key };
    });
  }
}

function copyName(publisher: string, copy: number): string {
  return `${publisher}~${copy}`;
}

function copyKey(publisher: string, sequence: number, copy: number): string {
  return keyOf(copyName(publisher, copy), sequence);
}
