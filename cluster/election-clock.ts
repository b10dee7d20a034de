/**
 * Runs a follower's election timeout faster after its leader has hung up. Silence may be a pause, but a closed link mostly means that the
 * process has ended. A wrong guess is harmless: heartbeats still reset the timeout, and members that hear the leader ignore a pre-vote.
 *
 * The timeout counts ticks, and missed ticks are not made up for. So a member's own pause never counts against its leader or its followers.
 */
import type { NodeId, Term } from "./base/types.js";
import type { Engine } from "./engine.js";

const HASTE = 4;
/** The haste lasts through several split votes. After it, an election that needs more time gets the whole timeout. */
const HASTE_TIMEOUTS = 2;

export class ElectionClock {
  #hastyTicks = 0;
  /** The term of the leader that hung up. */
  #term: Term = 0;

  hungUp({ raft }: Engine, peer: NodeId): void {
    if (peer !== raft.lead) return;
    this.#hastyTicks = HASTE_TIMEOUTS * raft.electionTimeout;
    this.#term = raft.term;
  }

  tick(engine: Engine): void {
    const { raft } = engine;
    engine.tick();
    if (raft.lead !== "" && raft.term !== this.#term) this.#hastyTicks = 0;
    if (this.#hastyTicks === 0) return;
    this.#hastyTicks -= 1;
    for (let nth = 1; nth < HASTE; nth += 1) engine.tick();
  }
}
