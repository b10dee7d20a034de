/**
 * Speeds up a follower's election timeout after the leader closes its connection. A silent leader may only be
 * paused, but a closed connection usually means that its process has exited. A wrong guess is harmless:
 * heartbeats still reset the timeout, and members in contact with the leader ignore pre-votes.
 *
 * The timeout counts ticks, and missed ticks are not made up. A pause of this process therefore never makes
 * it suspect its leader or its followers.
 */
import type { NodeId, Term } from "./base/types.js";
import type { Engine } from "./engine.js";

const SPEEDUP = 4;
/**
 * How long the election timer runs fast, in normal election timeouts. This covers several split votes.
 * Afterwards the full timeout applies again, in case an election needs more time.
 */
const SPEEDUP_TIMEOUTS = 2;

export class ElectionClock {
  #fastTicks = 0;
  /** The term of the leader that closed its connection. */
  #term: Term = 0;

  hungUp({ raft }: Engine, peer: NodeId): void {
    if (peer !== raft.lead) return;
    this.#fastTicks = SPEEDUP_TIMEOUTS * raft.electionTimeout;
    this.#term = raft.term;
  }

  tick(engine: Engine): void {
    const { raft } = engine;
    engine.tick();
    if (raft.lead !== "" && raft.term !== this.#term) this.#fastTicks = 0;
    if (this.#fastTicks === 0) return;
    this.#fastTicks -= 1;
    for (let nth = 1; nth < SPEEDUP; nth += 1) engine.tick();
  }
}
