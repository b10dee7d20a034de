/**
 * Speeds up failover by shortening a follower's election timeout when the leader's connection closes. That
 * usually means that the leader's process has exited.
 *
 * A false alarm is harmless. A live leader's heartbeats still reset the timeout, and members that hear from
 * the leader ignore pre-votes.
 *
 * The timeout is counted in timer ticks, not elapsed time. No ticks occur while this process is frozen, so a
 * freeze does not trigger an election.
 */

import type { NodeId, Term } from "../base/types.ts";
import type { Engine } from "./patches/engine.ts";
import type { EngineState } from "./patches/engine-state.ts";

const SPEEDUP = 4;
/**
 * After losing its connection to the leader, a follower shortens its election timeout for this many normal
 * timeouts. That is long enough to retry the election after several split votes. The shortening must end,
 * because on a slow network every election might time out before it finishes.
 */
const SPEEDUP_TIMEOUTS = 2;

export class ElectionClock {
  #fastTicks = 0;
  /**
   * The Raft term in which this follower last lost its connection to the leader. The follower then shortens
   * its election timeout, to replace that leader quickly. A leader in a later term shows that the election is
   * over, and that the normal timeout can be restored.
   */
  #term: Term = 0;

  hungUp(state: EngineState, peer: NodeId): void {
    if (peer !== state.leaderId) return;
    this.#fastTicks = SPEEDUP_TIMEOUTS * state.electionTicks;
    this.#term = state.term;
  }

  tick(engine: Pick<Engine, "tick">, state: EngineState): void {
    engine.tick();
    if (state.leaderId !== "" && state.term !== this.#term) this.#fastTicks = 0;
    if (this.#fastTicks === 0) return;
    this.#fastTicks -= 1;
    for (let nth = 1; nth < SPEEDUP; nth += 1) engine.tick();
  }
}
