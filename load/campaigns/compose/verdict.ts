/** Compares the writers' acknowledgements with the messages that a reader received. It does no I/O. */

/** One message, as received from the event stream. */
export interface Received {
  readonly id: string;
  readonly topic: string;
  readonly offset: number;
  readonly payload: string;
}

/** Checks that each topic's offsets count up from 0, and that no event id repeats. Returns the first few violations. */
export function streamComplaints(received: readonly Received[]): string[] {
  const complaints: string[] = [];
  const due = new Map<string, number>();
  const ids = new Set<string>();
  for (const { id, topic, offset } of received) {
    const expected = due.get(topic) ?? 0;
    if (offset !== expected) complaints.push(`${topic}: offset ${offset} where ${expected} is due`);
    if (ids.has(id)) complaints.push(`${topic}: event id ${id} came twice`);
    ids.add(id);
    due.set(topic, offset + 1);
  }
  return summary(complaints);
}

/** Checks a writer that retries with an idempotency key. Each of its messages must arrive exactly once and in order. */
export function exactlyOnceComplaints(payloads: readonly string[], written: readonly string[]): string[] {
  const complaints: string[] = [];
  for (let at = 0; at < Math.max(payloads.length, written.length); at++) {
    if (payloads[at] !== written[at]) {
      complaints.push(
        `message ${at} is ${payloads[at] ?? "missing"}, published was ${written[at] ?? "none"}`,
      );
    }
  }
  return summary(complaints);
}

/** Checks a writer that resends unacknowledged messages after a reconnect. Each of its messages must arrive at least once. */
export function atLeastOnce(payloads: readonly string[], written: readonly string[]): string[] {
  const got = new Set(payloads);
  return summary(written.flatMap((one) => (got.has(one) ? [] : `${one} was acknowledged and is missing`)));
}

/** Returns the longest interval in milliseconds between two successive times, starting at `fromMs`. */
export function longestPause(momentsMs: readonly number[], fromMs: number): number {
  let longest = 0;
  let before = fromMs;
  for (const moment of momentsMs) {
    if (moment < fromMs) continue;
    longest = Math.max(longest, moment - before);
    before = moment;
  }
  return longest;
}

const SHOWN_MAX = 3;

function summary(complaints: readonly string[]): string[] {
  const rest = complaints.length - SHOWN_MAX;
  return rest > 0 ? [...complaints.slice(0, SHOWN_MAX), `and ${rest} more`] : [...complaints];
}
