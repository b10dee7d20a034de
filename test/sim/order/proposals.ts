/** Records when each batch was first proposed, in simulator time. The log does not show this, but the checks of order and timing need it. */

import { decodeEnvelope } from "../../../src/commands/decode.ts";
import type { Envelope } from "../../../src/state-machine/command.ts";
import { intercept } from "../nodes/life.ts";
import type { World } from "../world/world.ts";

export interface Proposal {
  readonly atMs: number;
}

function keyOf({ origin, incarnation, sequence }: Envelope): string {
  return `${origin} ${incarnation} ${sequence}`;
}

export class Proposals {
  readonly #world: World;
  readonly #first = new Map<string, Proposal>();

  constructor(world: World) {
    this.#world = world;
  }

  /** Observes a process's proposals. `way` is the object that receives its batches: Raft on a member, or the link to a member on an edge. */
  watch(way: { propose(payload: Uint8Array): boolean }): void {
    intercept(way, "propose", (propose) => (payload) => {
      const key = keyOf(decodeEnvelope(payload));
      if (!this.#first.has(key)) this.#first.set(key, { atMs: this.#world.nowMs });
      return propose(payload);
    });
  }

  of(envelope: Envelope): Proposal {
    const proposal = this.#first.get(keyOf(envelope));
    this.#world.check(proposal !== undefined, () => `the batch ${keyOf(envelope)} was never proposed`);
    return proposal ?? { atMs: 0 };
  }
}
