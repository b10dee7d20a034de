/**
 * Measures how long a member's writes have been waiting. Heartbeats are no proof of progress, because they are small
 * and have a connection of their own. The time is counted in ticks, so that a frozen process blames nobody.
 */
import type { LogIndex, RaftEntry } from "./base/types.js";

/** Returns a name that a proposal keeps when the leader appends it, and that other recent proposals do not have. */
export type ProposalNamer = (payload: Uint8Array) => string;

interface Awaited<Value> {
  readonly value: Value;
  readonly sinceTick: number;
}

export class CommitWatch {
  readonly #nameOf: ProposalNamer;
  #ticks = 0;
  /** One of the proposals that this follower has forwarded, until it comes back in an append. */
  #proposal: Awaited<string> | null = null;
  /** The index of an entry that this leader has not committed yet. */
  #entry: Awaited<LogIndex> | null = null;

  constructor(nameOf: ProposalNamer) {
    this.#nameOf = nameOf;
  }

  /** For how many ticks a forwarded proposal has been missing from the leader's appends. */
  get proposalTicks(): number {
    return this.#ticksOf(this.#proposal);
  }

  /** For how many ticks this leader has waited for the commit of `awaitedIndex`. */
  get entryTicks(): number {
    return this.#ticksOf(this.#entry);
  }

  get awaitedIndex(): LogIndex {
    return this.#entry?.value ?? 0;
  }

  forwarded(payload: Uint8Array): void {
    this.#proposal ??= { value: this.#nameOf(payload), sinceTick: this.#ticks };
  }

  received(entries: readonly RaftEntry[]): void {
    const name = this.#proposal?.value;
    if (name !== undefined && entries.some(({ data }) => this.#nameOf(data) === name)) this.#proposal = null;
  }

  /** Stops waiting for the proposal, which a leader may drop. If it is still needed, it will be forwarded again. */
  forgetProposal(): void {
    this.#proposal = null;
  }

  /** Counts a tick. `log` is given only on a leader. */
  tick(log: { readonly commit: LogIndex; readonly lastIndex: LogIndex } | null): void {
    this.#ticks += 1;
    if (log === null || log.commit >= log.lastIndex) this.#entry = null;
    else if (log.commit >= this.awaitedIndex) this.#entry = { value: log.lastIndex, sinceTick: this.#ticks };
  }

  #ticksOf(awaited: Awaited<unknown> | null): number {
    return awaited === null ? 0 : this.#ticks - awaited.sinceTick;
  }
}
