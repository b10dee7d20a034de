/** Collects the changes for all watchers that see the same retained messages, and sends them in shared rounds. */

import type { FieldLookup } from "../../base/fields/scanner.ts";
import type { Cancel } from "../../base/runtime/clock.ts";
import type { RetainedChange } from "../../state-machine/topics/retained.ts";
import { CHANGE_BYTES, type Holder, type Task, type WatchHost } from "./watch-host.ts";
import { type Change, WatchRound } from "./watch-round.ts";
import { isVisible, type Seen, type WatchScope } from "./watch-scope.ts";

/** A topic's latest change, and the size of the message that it had at the previous round. */
export interface Pending {
  change: Change;
  readonly replacedBytes: number;
}

export interface TopicChange extends Omit<RetainedChange, "before"> {
  readonly before: Seen | undefined;
}

/** The fields of a change's two messages. All groups share them, so that each payload is scanned once. */
export interface ChangeFields {
  readonly before?: FieldLookup | undefined;
  readonly after?: FieldLookup | undefined;
}

export interface GroupMember extends Holder {
  /** Called with each round of the group, and the changes from which it was made. */
  offer(round: WatchRound, pending: ReadonlyMap<string, Pending>): void;
}

export class WatchGroup implements Holder, Task {
  readonly scope: WatchScope;
  readonly members = new Set<GroupMember>();
  readonly #host: WatchHost;
  #pending = new Map<string, Pending>();
  #cancelInterval: Cancel | null = null;
  #nextRoundAtMs = 0;

  constructor(host: WatchHost, scope: WatchScope) {
    this.#host = host;
    this.scope = scope;
  }

  changed({ name, before, after, replacedBytes }: TopicChange, fields: ChangeFields): void {
    const { scope } = this;
    if (scope.filters.excludes(name) || this.members.size === 0) return;
    const value = after !== undefined && isVisible(scope, after, fields.after) ? after : undefined;
    if (value === undefined && !(before !== undefined && isVisible(scope, before, fields.before))) return;
    const known = this.#pending.get(name);
    if (known !== undefined) {
      known.change = value ?? name;
      return;
    }
    if (this.#pending.set(name, { change: value ?? name, replacedBytes }).size === 1) this.schedule();
    this.#host.hold(this, CHANGE_BYTES + name.length);
  }

  restart(): void {
    for (const member of this.members) member.restart();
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
    this.#host.release(this);
    if (this.scope.intervalMs > 0)
      this.#nextRoundAtMs = this.#host.clock.monotonicMs() + this.scope.intervalMs;
    const changes = Array.from(pending.values(), ({ change }) => change);
    const round = new WatchRound(changes, { position: this.#host.broker.head });
    for (const member of this.members) member.offer(round, pending);
  }

  close(): void {
    this.#cancelInterval?.();
    this.#pending.clear();
    this.#host.release(this);
  }
}
