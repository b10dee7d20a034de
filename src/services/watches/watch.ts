/**
 * Keeps one client's copy of the retained messages equal to the node's. It reads only the current state and never the
 * history, so retention cannot make it miss a change. A slow client gets fewer, larger rounds.
 */
import { JangadaError, NO_MEMORY_FOR_CLIENTS } from "../../base/errors.ts";
import type { StoredMessage } from "../../state-machine/message.ts";
import type { FilterSet } from "../../topics/filter-set.ts";
import type { Subscription } from "../../topics/subscriber.ts";
import type { GroupMember, Pending, WatchGroup } from "./watch-group.ts";
import { CHANGE_BYTES, type Task, type WatchHost } from "./watch-host.ts";
import { type Change, checksumOf, type RoundEnd, type WatchPage, WatchRound } from "./watch-round.ts";
import { visibleValues, type WatchScope } from "./watch-scope.ts";

export interface WatchSink {
  /** After returning false, the sink must call `Watch.resume` when it is writable again. */
  isWritable(): boolean;
  show(page: WatchPage): void;
  /** The sink must close the connection. It is not called again. */
  failed(error: unknown): void;
}

export interface WatchStart extends Pick<RoundEnd, "reach"> {
  /** The position of the last round that the client has, or `null`. */
  readonly after: number | null;
}

export interface Groups extends WatchHost {
  /** Adds a watch to the group for its scope, in which `values` are the current retained messages. */
  join(watch: Watch, scope: WatchScope, values: readonly StoredMessage[]): WatchGroup;
  leave(watch: Watch, group: WatchGroup): void;
}

export class Watch implements Omit<Subscription, "follow">, GroupMember, Task {
  readonly #host: Groups;
  readonly #sink: WatchSink;
  #scope: WatchScope;
  /** It is `null` while the watch has to start again with all values, and after `close`. */
  #group: WatchGroup | null = null;
  #round: WatchRound | null = null;
  #nextChange = 0;
  #releaseList: (() => void) | null = null;
  /** The changes of the rounds that began while the client was still reading an earlier one. */
  #missed: Map<string, Change> | null = null;
  #isClosed = false;

  /** Nothing is sent before the first call of `resume`. Throws `memory_full`. */
  constructor(host: Groups, sink: WatchSink, scope: WatchScope, start: WatchStart) {
    this.#host = host;
    this.#sink = sink;
    this.#scope = scope;
    this.#start(start);
  }

  get cursor(): number {
    return this.#host.broker.head;
  }

  get behind(): boolean {
    return this.#group === null || this.#round !== null || this.#missed !== null;
  }

  resume(): void {
    if (!this.#isClosed && this.behind) this.#host.wake(this);
  }

  change(filters: FilterSet): void {
    this.#scope = { ...this.#scope, filters };
    this.restart();
  }

  /** Frees all that the watch holds, and sends all values again as soon as the client can take them. */
  restart(): void {
    if (this.#group !== null) this.#host.leave(this, this.#group);
    this.#group = null;
    this.#endRound();
    this.#missed = null;
    this.resume();
  }

  close(): void {
    this.#isClosed = true;
    this.restart();
  }

  offer(round: WatchRound, pending: ReadonlyMap<string, Pending>): void {
    if (!this.behind) {
      if (pending.size > 0) this.#beginRound(round);
      return;
    }
    const missed = this.#missed ?? new Map<string, Change>();
    let bytes = 0;
    for (const [name, { change, replacedBytes }] of pending) {
      // The unfinished round may still refer to the replaced message, which keeps it in memory.
      if (!missed.has(name)) bytes += CHANGE_BYTES + name.length + replacedBytes;
      missed.set(name, change);
    }
    if (this.#round !== null) {
      if (missed.size > 0) this.#missed = missed;
      this.#host.hold(this, bytes);
      return;
    }
    this.#missed = null;
    this.#host.release(this);
    this.#beginRound(new WatchRound([...missed.values()], { position: this.cursor }));
  }

  /** Sends the next page. */
  run(): void {
    try {
      if (this.#isClosed || !this.#sink.isWritable()) return;
      if (this.#group === null) this.#start({ after: null });
      const page = this.#round?.pageAt(this.#nextChange);
      if (page !== undefined) this.#send(page);
      // Only a round of the group can include the missed changes, because the group may have newer ones.
      if (this.#round === null && this.#missed !== null) this.#group?.schedule();
    } catch (error) {
      this.close();
      this.#sink.failed(error);
    }
  }

  #send(page: WatchPage): void {
    this.#nextChange = page.next;
    if (page.end === null) this.resume();
    else this.#endRound();
    this.#sink.show(page);
  }

  #start({ after, reach }: WatchStart): void {
    const { broker } = this.#host;
    const values = visibleValues(broker, this.#scope);
    const changes = after === null ? values : values.filter(({ position }) => position > after);
    this.#releaseList = broker.memory.reserveList(changes.length);
    if (this.#releaseList === null) throw new JangadaError("memory_full", NO_MEMORY_FOR_CLIENTS);
    const end = { position: broker.head, reach, ...(after !== null && { checksum: checksumOf(values) }) };
    this.#round = new WatchRound(changes, end, after === null);
    this.#group = this.#host.join(this, this.#scope, values);
  }

  #beginRound(round: WatchRound): void {
    this.#round = round;
    this.resume();
  }

  #endRound(): void {
    this.#round = null;
    this.#nextChange = 0;
    this.#releaseList?.();
    this.#releaseList = null;
  }
}
