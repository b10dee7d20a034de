/** Records when each batch was first proposed, in simulator time. The log does not show this, but the checks of order and timing need it. */

import { decodeEnvelope } from "../../../src/commands/decode.js";
import type { Serving } from "../../../src/node/serving.js";
import { OLDEST_SERVING_VERSION } from "../../../src/state-machine/cluster-version.js";
import type { Envelope } from "../../../src/state-machine/command.js";
import { intercept } from "../nodes/life.js";
import type { World } from "../world/world.js";

export interface Proposal {
  readonly atMs: number;
  /** Whether the cluster version guaranteed order and deadlines when the batch's commands were submitted. */
  readonly isPromised: boolean;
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
  watch({ submitter, broker }: Serving, way: { propose(payload: Uint8Array): boolean }): void {
    let isPromised = false;
    intercept(submitter, "submit", (submit) => (...args) => {
      isPromised ||= submitter.pendingCommands === 0 && broker.state.clusterVersion >= OLDEST_SERVING_VERSION;
      submit(...args);
    });
    intercept(way, "propose", (propose) => (payload) => {
      const key = keyOf(decodeEnvelope(payload));
      if (!this.#first.has(key)) this.#first.set(key, { atMs: this.#world.nowMs, isPromised });
      return propose(payload);
    });
  }

  of(envelope: Envelope): Proposal {
    const proposal = this.#first.get(keyOf(envelope));
    this.#world.check(proposal !== undefined, () => `the batch ${keyOf(envelope)} was never proposed`);
    return proposal ?? { atMs: 0, isPromised: false };
  }
}
