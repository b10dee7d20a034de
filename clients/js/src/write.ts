/**
 * One call's place in the order of its topics. A write waits for the earlier writes of its user, and then
 * sends its own request, in its own async context. It never waits for a later write, so there is no deadlock.
 */
import { NOBODY, PENDING, UNKNOWN, type User } from "./caller.js";
import type { JangadaError } from "./errors.js";
import { TOKEN_LAG_MS_MAX } from "./opaque-tokens.js";
import { warn } from "./warnings.js";

export interface Placement {
  /** Whether the call has `ordered: true`, so that it is never sent ahead of its turn. */
  readonly isStrict?: boolean;
  /** Whether the write may be in flight together with others that set this too, such as transactions. */
  readonly isConcurrent?: boolean;
  /** Whether later writes ignore this one. */
  readonly isIgnored?: boolean;
}

/** An element of a topic's doubly linked list of unfinished writes, which is in call order. */
export interface Link {
  readonly topic: string;
  readonly write: Write;
  previous: Link | undefined;
  next: Link | undefined;
  /** The nearest earlier write that is not concurrent. It lets a concurrent write skip thousands of its kind. */
  previousSerial: Link | undefined;
}

export class Write {
  readonly placement: Placement;
  /** When the request started. It is `undefined` while the write is waiting. */
  startedAtMs: number | undefined;
  readonly #lastLinks: Map<string, Link>;
  readonly #links: readonly Link[];
  readonly #onEnd: (() => void)[] = [];
  /** The writes to wake when this one changes. */
  readonly #waiters: Write[] = [];
  #wake: (() => void) | undefined;
  #user: User = PENDING;
  #tokenAskedAtMs = performance.now();
  #tokenMs = 0;
  #failures = 0;
  #hasOwnFailure = false;
  #isReleased = false;
  #isOver = false;

  /** Appends the write to each topic's list, whose end is in `lastLinks`. */
  constructor(lastLinks: Map<string, Link>, topics: readonly string[], placement: Placement) {
    this.placement = placement;
    this.#lastLinks = lastLinks;
    this.#links = topics.map((topic) => {
      const previous = lastLinks.get(topic);
      const previousSerial = previous?.write.placement.isConcurrent ? serialBefore(previous) : previous;
      const link: Link = { topic, write: this, previous, previousSerial, next: undefined };
      if (link.previous !== undefined) link.previous.next = link;
      lastLinks.set(topic, link);
      return link;
    });
  }

  get user(): User {
    return this.#user;
  }

  get topics(): readonly string[] {
    return this.#links.map(({ topic }) => topic);
  }

  get isOver(): boolean {
    return this.#isOver;
  }

  get isReleased(): boolean {
    return this.#isReleased;
  }

  /** Whether any user has an earlier, unfinished write to one of the topics. */
  get hasEarlier(): boolean {
    return this.#links.some(({ previous }) => previous !== undefined);
  }

  get mustWait(): boolean {
    return this.startedAtMs === undefined && this.#blocker() !== undefined;
  }

  setUser(user: User): void {
    this.#user = user;
    if (user === PENDING) this.#tokenAskedAtMs = performance.now();
    else this.#tokenMs = performance.now() - this.#tokenAskedAtMs;
    this.#notify();
  }

  /** Resolves when no earlier write has to finish first, or when this one has succeeded or failed. */
  async turn(): Promise<void> {
    for (let blocker = this.#blocker(); blocker !== undefined; blocker = this.#blocker()) {
      const woken = new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      blocker.#waiters.push(this);
      const waitMs = this.#waitMsFor(blocker);
      const timer = Number.isFinite(waitMs) ? setTimeout(() => this.#wake?.(), waitMs) : undefined;
      await woken;
      clearTimeout(timer);
    }
  }

  /** Yields the later writes to this write's first topic that may have the same user. */
  *followers(): Generator<Write, void, void> {
    for (let link = this.#links[0]?.next; link !== undefined; link = link.next)
      if (mayBeSame(this.#user, link.write.#user)) yield link.write;
  }

  /** Lets the write be sent ahead of its turn, unless it is strict. */
  release(): void {
    this.#isReleased = !this.placement.isStrict;
    this.#wake?.();
  }

  /**
   * Lets later writes pass if this one's user is unknown, and it is failing for a reason that need not apply
   * to them: a rate limit, or an application's function that keeps throwing. A network error is a `TypeError`.
   */
  onFailedAttempt({ status, code, cause }: JangadaError): void {
    this.#failures += 1;
    const keepsThrowing = this.#failures > 1 && code === "unreachable" && !(cause instanceof TypeError);
    if (this.#user !== UNKNOWN || !(status === 429 || keepsThrowing)) return;
    warn("a failing write may be overtaken, because its user is unknown: pass ordered: true to prevent that");
    this.#hasOwnFailure = true;
    this.#notify();
  }

  onEnd(listener: () => void): void {
    if (this.#isOver) listener();
    else this.#onEnd.push(listener);
  }

  /** Removes the write from its topics. */
  end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    for (const link of this.#links) {
      const { topic, previous, next } = link;
      if (previous !== undefined) previous.next = next;
      if (next !== undefined) next.previous = previous;
      else if (previous !== undefined) this.#lastLinks.set(topic, previous);
      else this.#lastLinks.delete(topic);
      link.previous = undefined;
      link.next = undefined;
      link.previousSerial = serialBefore(link);
    }
    for (const listener of this.#onEnd) listener();
    this.#wake?.();
    this.#notify();
  }

  #notify(): void {
    for (const waiter of this.#waiters.splice(0)) waiter.#wake?.();
  }

  /** Returns the nearest earlier write that this one must wait for. Concurrent writes skip each other. */
  #blocker(): Write | undefined {
    if (this.#isReleased || this.#isOver) return undefined;
    const { isConcurrent } = this.placement;
    const before = (link: Link): Link | undefined => (isConcurrent ? serialBefore(link) : link.previous);
    for (const own of this.#links)
      for (let link = before(own); link !== undefined; link = before(link))
        if (this.#waitMsFor(link.write) > 0) return link.write;
    return undefined;
  }

  /** Returns how much longer this write may wait for an earlier one. */
  #waitMsFor(earlier: Write): number {
    const { isStrict } = this.placement;
    if (earlier.placement.isIgnored) return 0;
    if (!mayBeSame(this.#user, earlier.#user)) return 0;
    if (isStrict) return Number.POSITIVE_INFINITY;
    if (earlier.#user !== PENDING) return earlier.#hasOwnFailure ? 0 : Number.POSITIVE_INFINITY;
    const leftMs = earlier.#tokenAskedAtMs + this.#tokenMs + TOKEN_LAG_MS_MAX - performance.now();
    if (leftMs <= 0)
      warn("a write whose token function is slow may be overtaken: pass ordered: true to prevent that");
    return leftMs;
  }
}

/** Returns the nearest earlier link whose write is unfinished and not concurrent. */
function serialBefore({ previousSerial }: Link): Link | undefined {
  let link = previousSerial;
  while (link?.write.isOver) link = link.previousSerial;
  return link;
}

function mayBeSame(one: User, other: User): boolean {
  if (typeof one === "string" && typeof other === "string") return one === other;
  return one !== NOBODY && other !== NOBODY;
}
