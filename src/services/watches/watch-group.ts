/** Collects the changes for all watchers that see the same retained messages, and sends them in shared rounds. */
import type { Cancel } from "../../base/runtime/clock.js";
import { DueTimes } from "../../state-machine/due-times.js";
import type { StoredMessage } from "../../state-machine/message.js";
import type { RetainedChange } from "../../state-machine/topics/retained.js";
import type { FilterSet } from "../../topics/filter-set.js";
import type { Task, WatchHost } from "./watch-host.js";
import { type Change, WatchRound } from "./watch-round.js";

/** The longest sleep before an expiry, because the replicated clock can jump ahead of this process's timers. */
const EXPIRY_CHECK_MS_MAX = 1_000;

/** What a watcher sees, and how often. */
export interface WatchScope {
  readonly filters: FilterSet;
  /** The time on the replicated clock before which messages are hidden, or 0. */
  readonly sinceMs: number;
  /** The shortest time between two rounds. */
  readonly intervalMs: number;
}

/** A topic's latest change, and the size of the message that it had at the previous round. */
export interface Pending {
  change: Change;
  readonly replacedBytes: number;
}

export interface GroupMember {
  /** Called with each round of the group, and the changes from which it was made. */
  offer(round: WatchRound, pending: ReadonlyMap<string, Pending>): void;
}

interface Expiry {
  readonly name: string;
  readonly number: number;
  dueMs: number;
}

export class WatchGroup implements Task {
  readonly scope: WatchScope;
  readonly members = new Set<GroupMember>();
  readonly #host: WatchHost;
  #pending = new Map<string, Pending>();
  /** The state machine hides an expired message without deleting it, so the group must notice expiries itself. */
  readonly #expiries = new Map<string, Expiry>();
  readonly #due = new DueTimes<Expiry>();
  #cancelExpiryCheck: Cancel | null = null;
  #expiryCheckAtMs = 0;
  #cancelInterval: Cancel | null = null;
  #nextRoundAtMs = 0;

  /** `values` are the retained messages that the group sees at present. */
  constructor(host: WatchHost, scope: WatchScope, values: readonly StoredMessage[]) {
    this.#host = host;
    this.scope = scope;
    for (const value of values) if (value.expiresAtMs !== 0) this.#setExpiry(value.topic.name, value);
  }

  changed({ name, before, after, replacedBytes }: RetainedChange): void {
    const { filters, sinceMs } = this.scope;
    const value = after !== undefined && after.timestampMs >= sinceMs ? after : undefined;
    const wasVisible = before !== undefined && before.timestampMs >= sinceMs;
    if ((value === undefined && !wasVisible) || filters.excludes(name)) return;
    this.#setExpiry(name, value);
    this.#note(name, value ?? name, replacedBytes);
  }

  /** Asks for a round as soon as the interval allows. */
  schedule(): void {
    if (this.#cancelInterval !== null) return;
    const { clock } = this.#host;
    const waitMs = this.#nextRoundAtMs - clock.monotonicMs();
    if (waitMs <= 0) this.#host.wake(this);
    else
      this.#cancelInterval = clock.after(Math.ceil(waitMs), () => {
        this.#cancelInterval = null;
        this.#host.wake(this);
      });
  }

  run(): void {
    const pending = this.#pending;
    this.#pending = new Map();
    if (this.scope.intervalMs > 0)
      this.#nextRoundAtMs = this.#host.clock.monotonicMs() + this.scope.intervalMs;
    const changes = Array.from(pending.values(), ({ change }) => change);
    const round = new WatchRound(changes, { position: this.#host.broker.head });
    for (const member of this.members) member.offer(round, pending);
  }

  close(): void {
    this.#cancelInterval?.();
    this.#cancelExpiryCheck?.();
  }

  #note(name: string, change: Change, replacedBytes: number): void {
    const known = this.#pending.get(name);
    if (known !== undefined) known.change = change;
    else if (this.#pending.set(name, { change, replacedBytes }).size === 1) this.schedule();
  }

  #setExpiry(name: string, value: StoredMessage | undefined): void {
    const old = this.#expiries.get(name);
    if (old !== undefined) old.dueMs = 0;
    this.#expiries.delete(name);
    if (value === undefined || value.expiresAtMs === 0) return;
    const expiry = { name, number: value.position, dueMs: value.expiresAtMs };
    this.#expiries.set(name, expiry);
    this.#due.changed(expiry);
    this.#due.tidy(this.#expiries.values(), this.#expiries.size);
    if (this.#cancelExpiryCheck === null || expiry.dueMs < this.#expiryCheckAtMs) this.#planExpiryCheck();
  }

  #planExpiryCheck(): void {
    const { broker, clock } = this.#host;
    this.#cancelExpiryCheck?.();
    this.#cancelExpiryCheck = null;
    const dueMs = this.#due.nextMs();
    if (dueMs === 0) return;
    const nowMs = broker.nowMs();
    this.#expiryCheckAtMs = Math.min(dueMs, nowMs + EXPIRY_CHECK_MS_MAX);
    this.#cancelExpiryCheck = clock.after(Math.max(1, this.#expiryCheckAtMs - nowMs), () => this.#expire());
  }

  #expire(): void {
    const nowMs = this.#host.broker.nowMs();
    for (let due = this.#due.take(nowMs); due !== undefined; due = this.#due.take(nowMs)) {
      this.#expiries.delete(due.name);
      this.#note(due.name, due.name, 0);
    }
    this.#planExpiryCheck();
  }
}
