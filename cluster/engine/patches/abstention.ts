/**
 * Patch: a voter can be kept from campaigning, and can give up its vote in a term.
 *
 * Without it, a member whose data directory is an older copy could lead, or vote twice in one term
 * (copy-guard.ts).
 *
 * Upstream fix: none.
 */
import type { HardState, Term } from "../../base/types.ts";
import type { Engine, EngineReady } from "./engine.ts";

export class Abstention {
  readonly #raft: Engine["raft"];
  /** The term and vote that are on disk. */
  #saved: Pick<HardState, "term" | "vote">;

  constructor({ raft }: Engine, isAbstaining: () => boolean) {
    this.#raft = raft;
    this.#saved = { term: raft.term, vote: raft.vote };
    const isPromotable = raft.promotable.bind(raft);
    raft.promotable = () => !isAbstaining() && isPromotable();
  }

  /** Moves on to `term`, and votes for itself without campaigning, so that no candidate gets its vote. */
  giveUpVoteIn(term: Term): void {
    const raft = this.#raft;
    raft.becomeFollower(Math.max(term, raft.term), "");
    if (term === raft.term && raft.vote === "") raft.vote = raft.id;
  }

  /** Returns whether this member could not vote again in `term`, even after a crash. */
  hasSavedVoteIn(term: Term): boolean {
    return this.#saved.term > term || (this.#saved.term === term && this.#saved.vote !== "");
  }

  /** Records that a Ready has been persisted. */
  saved({ hardState }: EngineReady): void {
    if (!hardState.isEmptyHardState()) this.#saved = hardState;
  }
}
