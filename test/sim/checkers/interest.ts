/**
 * Checks the live and retained messages that a session receives through its own (not shared) subscriptions. The
 * expected messages are known exactly, with one exception: while a SUBSCRIBE or UNSUBSCRIBE waits for its
 * acknowledgement, the messages that it affects are optional.
 */
import { filterMatches } from "../../../src/base/topic-names/topic-name.ts";
import type { World } from "../world/world.ts";
import type { Fact, Ledger } from "./ledger.ts";

/** The range of the stream that one subscription covers. All fields are stream positions. */
interface Span {
  /** No message at or below this position may be delivered. */
  readonly lowest: number;
  /** Every matching message above this position must be delivered. It is `null` before SUBACK. */
  dueAbove: number | null;
  /** The last position that must be delivered, or `null` while the subscription is active. */
  dueThrough: number | null;
  /** No message above this position may be delivered. */
  highest: number;
  /** Every required message up to this position has been received. */
  hasThrough: number;
}

/** The range of stream positions during which the server may have looked up the retained messages for one SUBSCRIBE. */
interface Pass {
  readonly low: number;
  /** The end of the range, or `null` until it is known. */
  high: number | null;
  isDue: boolean;
}

export interface InterestOptions {
  readonly name: string;
  readonly world: World;
  readonly ledger: Ledger;
  readonly filter: string;
  /** Returns whether the client can distinguish this message from others. */
  readonly isKnown: (fact: Fact) => boolean;
}

export class Interest {
  readonly #options: InterestOptions;
  readonly #spans: Span[] = [];
  readonly #passes: Pass[] = [];
  #asking: Pass | null = null;
  #isHeld = true;
  /** The positions that were received live at least once. */
  readonly #got = new Set<number>();
  #highest = 0;
  /** How often each retained message was received, by position: in total, and without DUP. */
  readonly #retained = new Map<number, { all: number; first: number }>();

  constructor(options: InterestOptions) {
    this.#options = options;
  }

  /** Marks the session as not persistent, so that retention may remove messages that it has not received. */
  isOnItsOwn(): void {
    this.#isHeld = false;
  }

  /** Whether the client is subscribed, according to the last acknowledgement. */
  get isSubscribed(): boolean {
    const span = this.#spans.at(-1);
    return span !== undefined && span.dueAbove !== null && span.dueThrough === null;
  }

  /** Records that SUBSCRIBE is sent. The receiving node has applied at least position `low`. */
  asks(retainHandling: 0 | 1 | 2, low: number): void {
    const last = this.#spans.at(-1);
    const stands = last !== undefined && last.highest === Number.POSITIVE_INFINITY;
    if (!stands) {
      const highest = Number.POSITIVE_INFINITY;
      this.#spans.push({ lowest: low, dueAbove: null, dueThrough: null, highest, hasThrough: 0 });
    }
    const isOld = stands && last.dueAbove !== null;
    if (retainHandling === 2 || (retainHandling === 1 && isOld)) return;
    // An earlier attempt may already have created the subscription.
    this.#asking = { low, high: null, isDue: retainHandling === 0 || !stands };
    this.#passes.push(this.#asking);
  }

  /** Records a SUBACK. */
  granted(): void {
    const { head } = this.#options.ledger;
    const span = this.#spans.at(-1);
    if (span !== undefined) span.dueAbove ??= head;
    if (this.#asking !== null) this.#asking.high = head;
    this.#asking = null;
  }

  /** Records that UNSUBSCRIBE is sent. Messages not yet received need not be delivered (MQTT 5.0, 3.10.4). */
  leaves(): void {
    const span = this.#spans.at(-1);
    if (span !== undefined) span.dueThrough ??= this.#highest;
    for (const pass of this.#passes) pass.isDue = false;
  }

  /** Records an UNSUBACK. */
  left(): void {
    const span = this.#spans.at(-1);
    if (span !== undefined) span.highest = this.#options.ledger.head;
  }

  /** Records a reconnection. An unacknowledged SUBSCRIBE of the previous connection has taken effect by now, or never will. */
  goesOn(): void {
    if (this.#asking === null) return;
    this.#asking.high = this.#options.ledger.head;
    this.#asking.isDue = false;
    this.#asking = null;
  }

  /** Checks a live message that is not a QoS 2 retransmission. */
  tookLive(fact: Fact, qos: number, dup: boolean): void {
    const { world, name, ledger } = this.#options;
    const { id, position } = fact;
    const isRepeat = this.#got.has(position);
    const isOf = (span: Span): boolean => position > span.lowest && position <= span.highest;
    world.check(
      position > (this.#spans[0]?.lowest ?? Number.POSITIVE_INFINITY),
      () => `${name} gets ${id}, older than what it asked for`,
    );
    world.check(this.#spans.some(isOf), () => `${name} gets ${id}, for which it is not subscribed`);
    world.check(!isRepeat || qos === 1, () => `${name} gets ${id} twice at QoS ${qos}`);
    world.check(!isRepeat || dup, () => `${name} gets ${id} again, without DUP`);
    // Allow a late resend of an expired or deleted message. One node may have skipped it while another still has it queued.
    const isLate = dup && ledger.mayStayAway(fact);
    world.check(
      isRepeat || isLate || position > this.#highest,
      () => `${name} gets ${id} after ${this.#highest}`,
    );
    this.#got.add(position);
    this.#highest = Math.max(this.#highest, position);
    if (isRepeat || qos === 0) return;
    const missed = this.#missed(position - 1);
    world.check(missed === null, () => `${name} gets ${id}, and never got position ${missed}`);
  }

  /** Checks a message that has the RETAIN flag. */
  tookRetained(fact: Fact, dup: boolean): void {
    const { world, name, ledger } = this.#options;
    const { id, position } = fact;
    const until = ledger.retainedUntil(fact);
    const asked = this.#passes.filter(
      ({ low, high }) => position <= (high ?? ledger.head) && until >= low,
    ).length;
    world.check(this.#passes.length > 0, () => `${name} gets ${id} as retained, and never asked for such`);
    world.check(asked > 0, () => `${name} gets ${id} as retained, which it was not when it was asked for`);
    const times = this.#retained.getOrInsert(position, { all: 0, first: 0 });
    times.all += 1;
    if (!dup) times.first += 1;
    world.check(times.first <= asked, () => `${name} gets ${id} as retained once more than it asked for it`);
    world.counts["retained on subscribing"] += 1;
  }

  /** Describes a required message that has not been received, or is `null` if there is none. */
  get lacks(): string | null {
    const { ledger } = this.#options;
    const missed = this.#missed(ledger.head);
    if (missed !== null) return `position ${missed}`;
    if (this.#passes.every(({ isDue }) => !isDue)) return null;
    for (const position of ledger.retained().values()) {
      const fact = ledger.at(position);
      if (fact === undefined || fact.qos === 0 || ledger.mayStayAway(fact)) continue;
      if (!filterMatches(this.#options.filter, fact.topic) || !this.#options.isKnown(fact)) continue;
      const due = this.#passes.filter(({ isDue, low }) => isDue && position <= low).length;
      if ((this.#retained.get(position)?.all ?? 0) < due) return `${fact.id}, which is retained`;
    }
    return null;
  }

  #missed(through: number): number | null {
    if (!this.#isHeld) return null;
    for (const span of this.#spans) {
      if (span.dueAbove === null) continue;
      const last = Math.min(through, span.dueThrough ?? through);
      for (let at = Math.max(span.hasThrough, span.dueAbove) + 1; at <= last; at += 1) {
        if (!this.#has(at)) return at;
        span.hasThrough = at;
      }
    }
    return null;
  }

  #has(position: number): boolean {
    const { ledger, filter } = this.#options;
    const fact = ledger.at(position);
    if (fact === undefined || fact.qos === 0 || this.#got.has(position)) return true;
    return !filterMatches(filter, fact.topic) || !this.#options.isKnown(fact) || ledger.mayStayAway(fact);
  }
}
