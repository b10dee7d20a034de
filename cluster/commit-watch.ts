/**
 * Measures how long a leader keeps writes waiting. Heartbeats are no proof of progress, because they are small and
 * have a connection of their own. A wait ends before the entry is applied, so that a follower does not blame the
 * leader for its own disk.
 */
import { Wait } from "../common/wait.ts";
import type { LogIndex, RaftEntry } from "./base/types.ts";

/** Returns a name that a proposal keeps when the leader appends it, and that other recent proposals do not have. */
export type ProposalNamer = (payload: Uint8Array) => string;

export class CommitWatch {
  readonly #nameOf: ProposalNamer;
  /** One of the proposals that this follower has forwarded, until it comes back in an append. */
  readonly #proposal = new Wait<string>();
  /** The index of an entry that this leader has not committed yet. */
  readonly #entry = new Wait<LogIndex>();

  constructor(nameOf: ProposalNamer) {
    this.#nameOf = nameOf;
  }

  /** For how many ticks a forwarded proposal has been missing from the leader's appends. */
  get proposalTicks(): number {
    return this.#proposal.periods;
  }

  /** For how many ticks this leader has waited for the commit of `awaitedIndex`. */
  get entryTicks(): number {
    return this.#entry.periods;
  }

  get awaitedIndex(): LogIndex {
    return this.#entry.value ?? 0;
  }

  forwarded(payload: Uint8Array): void {
    if (this.#proposal.value === null) this.#proposal.set(this.#nameOf(payload));
  }

  received(entries: readonly RaftEntry[]): void {
    const name = this.#proposal.value;
    if (name !== null && entries.some(({ data }) => this.#nameOf(data) === name)) this.forgetProposal();
  }

  /** Stops waiting for the proposal, which a leader may drop. If it is still needed, it will be forwarded again. */
  forgetProposal(): void {
    this.#proposal.set(null);
  }

  /** Counts a tick. `log` is given only on a leader. */
  tick(log: { readonly commit: LogIndex; readonly lastIndex: LogIndex } | null): void {
    this.#proposal.tick();
    if (log === null || log.commit >= log.lastIndex) this.#entry.tick(null);
    else this.#entry.tick(log.commit >= this.awaitedIndex ? log.lastIndex : this.awaitedIndex);
  }
}
