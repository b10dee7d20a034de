/**
 * Shortens a follower's election timeout after the leader closes its connection, which usually means that the
 * leader's process has exited. If the leader is alive after all, no harm is done. Its heartbeats still reset
 * the timeout, and members in contact with it ignore pre-votes.
 *
 * The timeout counts timer ticks, not elapsed time. If this process freezes for a while, it therefore does
 * not conclude that its peers have failed.
 */
import type { NodeId, Term } from "./base/types.js";
import type { Engine } from "./engine.js";

const SPEEDUP = 4;
/**
 * After the leader's connection closes, a follower's election timer runs faster for this many normal election
 * timeouts. That is enough for several split votes. The timer then returns to normal speed, in case an
 * election needs more time.
 */
const SPEEDUP_TIMEOUTS = 2;

export class ElectionClock {
  #fastTicks = 0;
  /**
   * The Raft term in which the leader last closed its connection. The election timer stops running fast once
   * a later term has a leader.
   */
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
