/** Records the publishes during an upgrade. QoS 1 publishers resend after a broken connection, so a message may be stored twice. */

import { type Attempt, History, keyOf, parseKey } from "../harness/history.ts";

const COPY_MARK = "~";

export class Book extends History {
  /** Records that an unacknowledged QoS 1 publish is resent after a reconnect. The copy may be stored as a separate message. */
  sentAgain({ publisher, sequence, topic }: Attempt): void {
    for (let copy = 1; ; copy++) {
      if (this.attempt(copyKey(publisher, sequence, copy)) !== undefined) continue;
      this.invoke(copyName(publisher, copy), sequence, topic);
      return;
    }
  }

  /** The acknowledgement of a resent publish is recorded for its original, so copies are left out here. */
  override get unanswered(): readonly string[] {
    return super.unanswered.filter((key) => !key.includes(COPY_MARK));
  }

  /** Returns the number of a topic's last acknowledged message, or -1 if there is none. */
  lastOf(topic: string): number {
    let last = -1;
    for (const attempt of this.attempts()) {
      if (attempt.topic === topic && attempt.outcome === "ok") last = Math.max(last, attempt.sequence);
    }
    return last;
  }

  /** Gives each stored copy of a resent message its own key, so that the checker does not report it as a duplicate. */
  tellApart<Keyed extends { readonly key: string }>(records: readonly Keyed[]): Keyed[] {
    const copies = new Map<string, number>();
    return records.map((record) => {
      const copy = copies.get(record.key) ?? 0;
      copies.set(record.key, copy + 1);
      const parsed = copy === 0 ? null : parseKey(record.key);
      if (parsed === null) return record;
      const key = copyKey(parsed.publisher, parsed.sequence, copy);
      return this.attempt(key) === undefined ? record : { ...record, key };
    });
  }
}

function copyName(publisher: string, copy: number): string {
  return `${publisher}${COPY_MARK}${copy}`;
}

function copyKey(publisher: string, sequence: number, copy: number): string {
  return keyOf(copyName(publisher, copy), sequence);
}
