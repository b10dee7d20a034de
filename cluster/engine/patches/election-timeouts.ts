/**
 * Patch: election timeouts are drawn from the given random number generator.
 *
 * Without it, they come from `Math.random`, so the simulator could not replay a seed.
 *
 * Upstream fix: none.
 */
import type engineRaft from "@coaty/consensus.raft/ported/raft.js";

export function patchElectionTimeouts(
  raft: InstanceType<typeof engineRaft.Raft>,
  random: () => number,
): void {
  raft.resetRandomizedElectionTimeout = () => {
    raft.randomizedElectionTimeout = raft.electionTimeout + Math.floor(random() * raft.electionTimeout);
  };
  // Replace the timeout that the engine drew when it was created.
  raft.resetRandomizedElectionTimeout();
}
